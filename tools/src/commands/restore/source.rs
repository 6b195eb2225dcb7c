//! Selects the backup that `weir cluster restore` reads, and lists the backups if that is ambiguous.

use protocol::calendar::in_utc;
use tiered::Layout;
use tiered::backup::is_in_bucket;
use tiered::restore::{self, ClusterSource};

use super::{Destination, URL, to_message};
use crate::cli::ClusterRestoreArgs;

/// The value of `--source` that selects exactly this backup.
fn full_name(source: &ClusterSource) -> String {
    format!("{}/{}", source.layout.root(), source.lineage)
}

/// Returns the backup, and whether it is that of the running cluster.
pub(super) async fn select(
    destination: &Destination,
    args: &ClusterRestoreArgs,
    url: &str,
) -> Result<(ClusterSource, bool), String> {
    let mut all = restore::cluster_sources(&destination.bucket).await.map_err(to_message)?;
    let (requested, lineage) = (args.source.as_deref(), destination.lineage());
    let is_requested = |source: &ClusterSource| {
        requested
            .is_none_or(|requested| Layout::new(requested) == source.layout || requested == full_name(source))
    };
    let own = all.iter().position(|source| Some(&source.lineage) == lineage.as_ref());
    let others: Vec<usize> = (0..all.len()).filter(|at| Some(*at) != own).collect();
    let selected: Vec<usize> = others.iter().copied().filter(|at| is_requested(&all[*at])).collect();
    // A new cluster with a wrong URL must not pass the check of its own empty backup.
    let has_records = |at: &usize| {
        all[*at]
            .backup
            .as_ref()
            .is_ok_and(|it| it.state.topics.iter().any(|topic| is_in_bucket(&topic.configs)))
    };
    let is_meant =
        |at: &usize| args.dry_run && selected.is_empty() && is_requested(&all[*at]) && has_records(at);
    let (what, listed) = match (own.filter(|at| args.own || is_meant(at)), &selected[..]) {
        (Some(at), _) => return Ok((all.swap_remove(at), true)),
        (None, _) if args.own => {
            return Err(format!(
                "{url} has no backup of this cluster; see the logs of the brokers, and check {URL}"
            ));
        }
        (None, [at]) => return Ok((all.swap_remove(*at), false)),
        (None, []) if others.is_empty() => {
            let hint =
                if own.is_some() { ". `--dry-run --own` checks the backup of this cluster" } else { "" };
            return Err(format!("{url} has no backup of another cluster; check {URL}{hint}"));
        }
        (None, []) => {
            (format!("no backup of cluster {}; select one of these", requested.unwrap_or_default()), &others)
        }
        (None, _) => ("the backups of several clusters; select one".to_owned(), &selected),
    };
    let mut text = format!("{url} has {what}:");
    for source in listed.iter().map(|at| &all[*at]) {
        let description = describe(destination, source, &all).await.unwrap_or_else(|error| error.to_string());
        text.push_str(&format!("\n  --source {}  ({description})", full_name(source)));
    }
    Err(text)
}

async fn describe(
    destination: &Destination,
    source: &ClusterSource,
    all: &[ClusterSource],
) -> Result<String, tiered::RemoteError> {
    let backup = source.backup.as_ref().map_err(Clone::clone)?;
    let summary = source.summary(&destination.bucket).await?;
    let is_origin = |other: &&ClusterSource| {
        let mut topics = other.backup.iter().flat_map(|backup| &backup.state.topics);
        other.lineage != source.lineage && topics.any(|topic| summary.restored_from.contains(&topic.id))
    };
    let origin = match all.iter().find(is_origin) {
        Some(origin) => format!("restored from {}", full_name(origin)),
        None if summary.restored_from.is_empty() => "original".to_owned(),
        None => "has restored topics".to_owned(),
    };
    let records = summary
        .records_until_ms
        .map_or("no records".to_owned(), |ms| format!("records until {}", in_utc(ms)));
    let running =
        summary.running_until_ms.map(|ms| format!(", last running {}", in_utc(ms))).unwrap_or_default();
    let (topics, saved) = (backup.state.topics.len(), in_utc(backup.written_ms));
    Ok(format!("{origin}; topics: {topics}, {records}{running}, settings saved {saved}"))
}
