//! `weir topic restore`: finds a deleted topic in the bucket, and keeps it there while it is copied.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::client::Client;
use admin::patience::Patience;
use protocol::Uuid;
use protocol::calendar::in_utc;
use tiered::TopicEntry;
use tiered::backup::{PURGING, is_tiered};
use tiered::restore::{self, Entries, TopicDir};

use super::topics::{self, Restored, Wanted};
use super::{Destination, RETENTION, in_words, report};
use crate::cli::TopicRestoreArgs;
use crate::output::Output;

/// How often a running restore restarts the grace period.
const POSTPONE_EVERY: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    client: &Client,
    patience: Patience,
    args: TopicRestoreArgs,
) -> Result<Output, String> {
    let id =
        args.id.as_deref().map(str::parse::<Uuid>).transpose().map_err(|error| format!("--id: {error}"))?;
    let destination = Destination::open(client, patience, &args.bucket).await?;
    let mut deleted = deleted_topics(&destination).await?;
    deleted.found.retain(|(found, entry)| {
        args.name.as_ref().is_none_or(|name| *name == entry.name) && id.is_none_or(|id| id == *found)
    });
    let name = match &args.name {
        Some(name) if !args.list => name,
        _ => return Ok(list(&destination, deleted)),
    };
    let (id, mut entry) = select(name, deleted)?;
    for text in &args.configs {
        let (name, value) =
            text.split_once('=').ok_or_else(|| format!("--config expects name=value, not {text:?}"))?;
        entry.configs.insert(name.trim().to_owned(), value.to_owned());
    }
    if !is_tiered(&entry.configs) {
        return Err(
            "a restored topic needs remote.storage.enable=true, because its records are in the bucket".into(),
        );
    }
    let source = TopicDir { layout: destination.layout.clone(), id };
    let (bucket, clock) = (&destination.bucket, client.host.clock());
    if !restore::postpone_purge(bucket, &source, clock.wall_ms()).await.map_err(in_words)? {
        return Err(format!("topic {name} cannot be restored: its grace period has ended ({RETENTION})"));
    }
    let wanted = [Wanted {
        name: args.new_name.unwrap_or(entry.name),
        partitions: restore::partition_count(bucket, &source).await.map_err(in_words)?.max(entry.partitions),
        replication_factor: entry.replication_factor,
        configs: entry.configs,
        source,
    }];
    let results = [Ok(copy(&destination, &wanted).await?)];
    let mut output = Output::new(report::COLUMNS);
    report::add(&mut output, &destination, &wanted, &results);
    Ok(output)
}

/// Restores the topic, and postpones the purge of its source meanwhile.
async fn copy(destination: &Destination, wanted: &[Wanted; 1]) -> Result<Restored, String> {
    let ([topic], clock) = (wanted, destination.client.host.clock());
    let postpone = || restore::postpone_purge(&destination.bucket, &topic.source, clock.wall_ms());
    let ended = format!(
        "topic {} may be incomplete: the grace period ended during the restore ({RETENTION})",
        topic.name
    );
    let keep_postponing = async {
        loop {
            clock.sleep(POSTPONE_EVERY).await;
            // After a failure, the next attempt is usually in time.
            if postpone().await == Ok(false) {
                break;
            }
        }
    };
    // Cancellation is safe: every step of a restore can be repeated.
    let result = tokio::select! {
        biased;
        mut results = topics::run(destination, wanted) => results.remove(0),
        () = keep_postponing => return Err(ended),
    };
    let restored = result.map_err(|why| match why == topic.exists() {
        true => format!("{why}; choose another name with --as"),
        false => why,
    })?;
    // A manifest that was purged looks like one that never existed.
    let has_empty = restored.receipts.iter().any(|receipt| receipt.until_ms.is_none());
    if has_empty && !postpone().await.map_err(in_words)? { Err(ended) } else { Ok(restored) }
}

/// The tiered topics of this cluster's lineage that are in the bucket, but not in the metadata.
async fn deleted_topics(destination: &Destination) -> Result<Entries, String> {
    let live: BTreeSet<Uuid> = destination.topics.values().map(|(id, _)| *id).collect();
    let entries = restore::entries(&destination.bucket, &destination.layout, |id| !live.contains(&id));
    let (mut entries, lineage) = (entries.await.map_err(in_words)?, destination.lineage());
    entries.found.retain(|(_, entry)| {
        (entry.lineage.is_none() || entry.lineage == lineage)
            && entry.deleted_ms != Some(PURGING)
            && is_tiered(&entry.configs)
    });
    entries.found.sort_by_key(|(_, entry)| (entry.name.clone(), entry.deleted_ms.unwrap_or(i64::MAX)));
    Ok(entries)
}

fn list(destination: &Destination, deleted: Entries) -> Output {
    let retention_ms = destination.settings.get(RETENTION).and_then(|text| text.parse::<i64>().ok());
    let mut output = Output::new(&["topic", "id", "partitions", "deleted", "kept_until"]);
    for (id, entry) in deleted.found {
        let kept_until_ms = entry.deleted_ms.zip(retention_ms).and_then(|(at, ms)| at.checked_add(ms));
        output.row(vec![
            entry.name.into(),
            id.to_string().into(),
            entry.partitions.into(),
            entry.deleted_ms.map(in_utc).into(),
            kept_until_ms.map(in_utc).into(),
        ]);
    }
    deleted.errors.into_iter().for_each(|error| output.failure(error.to_string()));
    output
}

fn select(name: &str, mut deleted: Entries) -> Result<(Uuid, TopicEntry), String> {
    if deleted.found.len() > 1 {
        let ids: Vec<String> = deleted.found.iter().map(|(id, _)| id.to_string()).collect();
        return Err(format!(
            "several deleted topics had the name {name}; select one with --id (oldest first): {}",
            ids.join(", ")
        ));
    }
    deleted.found.pop().ok_or_else(|| match deleted.errors.pop() {
        Some(error) => format!("topic {name} was not found, and an entry is unreadable: {error}"),
        None => format!(
            "the bucket has no such deleted topic {name}: only tiered topics stay there, for {RETENTION}; see \
             `weir topic restore --list`"
        ),
    })
}
