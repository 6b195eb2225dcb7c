//! `weir topic restore`: finds a deleted topic or an earlier state of a topic in the bucket, and keeps it there while it is copied.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::Remarks;
use admin::client::Client;
use admin::wait_limit::WaitLimit;
use protocol::Uuid;
use protocol::calendar::in_utc;
use tiered::backup::{PURGING, has_backup, is_in_bucket, is_tiered};
use tiered::restore::{self, PointQuery, Selection, Source, TopicDir};
use tiered::{Layout, RemoteError, TopicEntry};

use super::topics::{self, Restored, Wanted};
use super::{Destination, RETENTION, point, report, to_message};
use crate::cli::TopicRestoreArgs;
use crate::output::Output;

/// How often a running restore restarts the grace period.
const POSTPONE_EVERY: Duration = Duration::from_secs(10);

/// The topics in the bucket that a command may mean, and the errors of unreadable entries.
#[derive(Default)]
struct Candidates {
    found: Vec<(TopicDir, TopicEntry)>,
    errors: Vec<RemoteError>,
}

pub(crate) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: TopicRestoreArgs,
) -> Result<Output, String> {
    let id =
        args.id.as_deref().map(str::parse::<Uuid>).transpose().map_err(|error| format!("--id: {error}"))?;
    let selection = match args.set_aside {
        Some(number) => Selection::SetAside(number.get()),
        None if args.expired => Selection::Expired,
        None => Selection::Live,
    };
    let destination = Destination::open(client, wait_limit, &args.bucket).await?;
    let candidates = candidates(&destination, &args, id, selection).await?;
    let name = match &args.name {
        Some(name) if !args.list => name,
        _ => return Ok(list(&destination, candidates)),
    };
    let (dir, entry) = select(name, candidates)?;
    let (is_own, lineage) = (is_own(&destination, &dir, &entry), entry.lineage.clone().unwrap_or_default());
    let mut output = Output::new(report::COLUMNS);
    let mut wanted = [wanted(&destination, &args, (dir, entry), selection).await?];
    if let Some(time) = &args.time {
        let point = (time.as_str(), lineage.as_str());
        Box::pin(go_back(&destination, &args, point, &mut wanted[0], &mut output.remarks)).await?;
    }
    if let Selection::SetAside(number) = selection
        && !topics::has_records(&destination, &wanted[0]).await?
    {
        return Err(format!(
            "topic {name} has no records that were set aside with the number {number}; see `weir topic set-aside`"
        ));
    }
    let (dir, now_ms) = (&wanted[0].source.dir, client.host.clock().wall_ms());
    let mut results = if args.dry_run {
        topics::preview(&destination, &wanted, (true, true)).await
    } else if !is_own {
        // The objects of another cluster are only read.
        topics::run(&destination, &wanted).await
    } else if restore::postpone_purge(&destination.bucket, dir, now_ms).await.map_err(to_message)? {
        vec![copy(&destination, &wanted).await]
    } else {
        return Err(format!("topic {name} cannot be restored: its grace period has ended ({RETENTION})"));
    };
    let restored = results.remove(0).map_err(|why| match why == wanted[0].exists() {
        true => format!("{why}; choose another name with --as"),
        false => why,
    })?;
    if !is_own {
        output.note(format!("topic {name} is from the cluster {}/{lineage}", dir.layout.root()));
    }
    if args.dry_run {
        output.note("this is a dry run; nothing was changed");
    }
    report::add(&mut output, &destination, &wanted, &[Ok(restored)]);
    Ok(output)
}

async fn wanted(
    destination: &Destination,
    args: &TopicRestoreArgs,
    (dir, mut entry): (TopicDir, TopicEntry),
    selection: Selection,
) -> Result<Wanted, String> {
    if !is_in_bucket(&entry.configs) {
        let name = if entry.backup_ended_ms.is_some() {
            "weir.remote.backup.enable"
        } else {
            "remote.storage.enable"
        };
        entry.configs.insert(name.to_owned(), "true".to_owned());
    }
    let source = Source { dir, selection, time_ms: None, is_compacted: has_backup(&entry.configs) };
    topics::lift_retention(&mut entry.configs, selection);
    for text in &args.configs {
        let (name, value) =
            text.split_once('=').ok_or_else(|| format!("--config expects name=value, not {text:?}"))?;
        entry.configs.insert(name.trim().to_owned(), value.to_owned());
    }
    if source.is_compacted && !has_backup(&entry.configs) {
        return Err(
            "a restored compacted topic needs weir.remote.backup.enable=true; change it afterwards".into()
        );
    } else if !source.is_compacted && !is_tiered(&entry.configs) {
        return Err(
            "a restored topic needs remote.storage.enable=true, because its records are in the bucket".into(),
        );
    }
    let catalog = destination.catalog(&source.dir.layout);
    let partitions =
        restore::partition_count(&destination.bucket, &catalog, &source.dir).await.map_err(to_message)?;
    Ok(Wanted {
        name: args.new_name.clone().unwrap_or(entry.name),
        partitions: partitions.max(entry.partitions),
        replication_factor: entry.replication_factor,
        configs: entry.configs,
        source,
        inherited: Default::default(),
        plans: None,
        waits_for_objects: true,
    })
}

/// Limits a topic to the partitions and records that it had at a time.
async fn go_back(
    destination: &Destination,
    args: &TopicRestoreArgs,
    (time, lineage): (&str, &str),
    topic: &mut Wanted,
    remarks: &mut Remarks,
) -> Result<(), String> {
    let (dir, id) = (&topic.source.dir, topic.source.dir.id.to_string());
    let query = PointQuery {
        time_ms: point::time_ms(time, destination.client.host.clock().wall_ms())?,
        includes_expired: args.expired,
        topic_id: Some(id.clone()),
        ..PointQuery::default()
    };
    let mut found =
        point::find(&destination.bucket, (&dir.layout, lineage), &query, args.dry_run, remarks).await?;
    let plans = found.plans.remove(&id).filter(|plans| !plans.is_empty()).ok_or_else(|| {
        let time = in_utc(found.time_ms);
        format!(
            "the topic with id {id} was not in the bucket at {time}; --list and --id select an earlier one"
        )
    })?;
    if !found.ignored_topics.is_empty() {
        remarks.note("the topic may end before that point, and its transactions may be incomplete");
    }
    topic.source.time_ms = Some(found.time_ms);
    topic.partitions = plans.len() as i32;
    topic.plans = Some(plans);
    Ok(())
}

/// Restores the topic, and postpones the purge of its source meanwhile.
async fn copy(destination: &Destination, wanted: &[Wanted; 1]) -> Result<Restored, String> {
    let ([topic], clock) = (wanted, destination.client.host.clock());
    let postpone = || restore::postpone_purge(&destination.bucket, &topic.source.dir, clock.wall_ms());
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
    let restored = result?;
    // A manifest that was purged looks like one that never existed.
    let has_empty = restored.receipts.iter().any(|receipt| receipt.until_ms.is_none());
    if has_empty && !postpone().await.map_err(to_message)? { Err(ended) } else { Ok(restored) }
}

/// Whether tiering or the backup was turned off. The bucket may still have records.
fn was_in_bucket(entry: &TopicEntry) -> bool {
    entry.backup_ended_ms.is_some() || entry.configs.contains_key("remote.log.delete.on.disable")
}

fn is_own(destination: &Destination, dir: &TopicDir, entry: &TopicEntry) -> bool {
    dir.layout == destination.layout && (entry.lineage.is_none() || entry.lineage == destination.lineage())
}

/// With `--source`, all topics of that cluster. Otherwise this cluster's topics that are not in the metadata. If none
/// has the name, the deleted topics of the other clusters count: they may have been deleted just before their cluster.
async fn candidates(
    destination: &Destination,
    args: &TopicRestoreArgs,
    id: Option<Uuid>,
    selection: Selection,
) -> Result<Candidates, String> {
    let live: BTreeSet<Uuid> = destination.topics.values().map(|(id, _)| *id).collect();
    let may_exist = selection != Selection::Live || args.time.is_some();
    let is_wanted = |found| id.is_none_or(|id| id == found) && (may_exist || !live.contains(&found));
    let read = async |layout: Layout, all: &mut Candidates| {
        let mut entries =
            restore::entries(&destination.bucket, &layout, is_wanted).await.map_err(to_message)?;
        entries.found.retain(|(_, entry)| {
            args.name.as_ref().is_none_or(|name| *name == entry.name)
                && entry.deleted_ms != Some(PURGING)
                && (is_in_bucket(&entry.configs) || selection != Selection::Live && was_in_bucket(entry))
        });
        let found = entries.found.into_iter();
        all.found.extend(found.map(|(id, entry)| (TopicDir { layout: layout.clone(), id }, entry)));
        all.errors.extend(entries.errors);
        Ok::<_, String>(())
    };
    let roots = async || destination.bucket.list_dirs("").await.map_err(|error| error.to_string());
    let mut all = Candidates::default();
    if let Some(source) = &args.source {
        let roots = roots().await?;
        let full_name = source.rsplit_once('/').filter(|(root, _)| roots.iter().any(|one| one == root));
        let layout = full_name.map_or_else(|| Layout::new(source), |(root, _)| Layout::of_dir(root));
        if !roots.iter().any(|root| root == layout.root()) {
            return Err(format!(
                "--source: the bucket has no cluster {source}; it has: {}",
                roots.join(", ")
            ));
        }
        read(layout, &mut all).await?;
        all.found.retain(|(_, entry)| {
            full_name.is_none_or(|(_, lineage)| entry.lineage.as_deref() == Some(lineage))
        });
    } else {
        read(destination.layout.clone(), &mut all).await?;
        if args.name.is_none() || all.found.iter().any(|(dir, entry)| is_own(destination, dir, entry)) {
            all.found.retain(|(dir, entry)| is_own(destination, dir, entry));
        } else {
            for root in roots().await?.iter().filter(|root| *root != destination.layout.root()) {
                read(Layout::of_dir(root), &mut all).await?;
            }
            all.found.retain(|(dir, entry)| entry.deleted_ms.is_some() || dir.layout == destination.layout);
        }
    }
    if all.found.iter().any(|(dir, _)| live.contains(&dir.id)) {
        all.found.retain(|(dir, _)| live.contains(&dir.id));
    }
    all.found.sort_by_key(|(_, entry)| (entry.name.clone(), entry.deleted_ms.unwrap_or(i64::MAX)));
    Ok(all)
}

fn list(destination: &Destination, candidates: Candidates) -> Output {
    let retention_ms = destination.settings.get(RETENTION).and_then(|text| text.parse::<i64>().ok());
    let mut output = Output::new(&["topic", "id", "partitions", "deleted", "kept_until"]);
    for (dir, entry) in candidates.found {
        let retention_ms = retention_ms.filter(|_| is_own(destination, &dir, &entry));
        let kept_until_ms = entry.deleted_ms.zip(retention_ms).and_then(|(at, ms)| at.checked_add(ms));
        output.row(vec![
            entry.name.into(),
            dir.id.to_string().into(),
            entry.partitions.into(),
            entry.deleted_ms.map(in_utc).into(),
            kept_until_ms.map(in_utc).into(),
        ]);
    }
    candidates.errors.into_iter().for_each(|error| output.failure(error.to_string()));
    output
}

fn select(name: &str, mut candidates: Candidates) -> Result<(TopicDir, TopicEntry), String> {
    if candidates.found.len() > 1 {
        let ids: Vec<String> = candidates.found.iter().map(|(dir, _)| dir.id.to_string()).collect();
        return Err(format!(
            "several deleted topics had the name {name}; select one with --id (oldest first): {}",
            ids.join(", ")
        ));
    }
    candidates.found.pop().ok_or_else(|| match candidates.errors.pop() {
        Some(error) => format!("topic {name} was not found, and an entry is unreadable: {error}"),
        None => format!(
            "the bucket has no such deleted topic {name}: only tiered topics and those with weir.remote.backup.enable stay \
             there, for {RETENTION}; see `weir topic restore --list`, with --source for another cluster"
        ),
    })
}
