//! `weir mirror verify`: compares a mirror's topics, groups and permissions with the source, and reports the differences.

mod records;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use admin::AdminError;
use admin::client::{Client, to_message};
use admin::configs::{self, Entity, EntityKind};
use admin::mirrors::comparison::{self, Comparison, Kind, Scope, Sides};
use admin::mirrors::source::NotCopied;
use admin::mirrors::{all_known, mirror, source};
use admin::offsets::LATEST;
use admin::wait_limit::{Deadline, WaitLimit};
use metadata::Mirror;
use protocol::bounds;
use protocol::{CLEANUP_POLICY, Str, Uuid};
use wire::client::{Cluster, NamedPartition};

use self::records::{Compared, compare};
use super::connect_source;
use super::progress_file::{ProgressFile, Verified};
use crate::cli::MirrorVerifyArgs;
use crate::commands::config::described;
use crate::output::Output;
use crate::progress::Progress;

const COLUMNS: [&str; 10] =
    ["topic", "partition", "from", "to", "batches", "bytes", "equal", "difference", "not_copied", "hash"];
/// More than a round of copying offsets. A group that still consumes at the source always differs.
const GROUPS_WITHIN: Duration = bounds::MIRROR_GROUPS_INTERVAL.saturating_add(comparison::SETTLED_WITHIN);
/// Without `--wait`, the records that are on their way get this long to arrive.
const RECORDS_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: MirrorVerifyArgs,
) -> Result<Output, String> {
    let clock = client.host.clock();
    let source = connect_source(client, &args.from).await?;
    let deadline = wait_limit.deadline(clock.now());
    // The topics of a deleted mirror remain.
    let mirror = match configs::set_values(client, EntityKind::Mirror, &args.name).await?.is_empty() {
        true => None,
        false => Some(mirror(client, &args.name).await?),
    };
    let replaced_by = if args.wait { deadline } else { deadline.at_most(RECORDS_WITHIN, clock.now()) };
    let recreated = source::await_recreated(client, &source, &args.topics, &replaced_by).await?;
    let (known, not_copied) = match &mirror {
        None => (all_known(client, &deadline).await?, NotCopied::default()),
        Some(mirror) => source::compare(client, &source, mirror, &args.topics, &deadline).await?,
    };
    let mut output = Output::new(&COLUMNS).only_in_json(1);
    let mut partitions = known.partitions(&args.name, &args.topics)?;
    for (topic, why) in source::remove_unknown(&source, &mut partitions).await? {
        let remedy = (!args.accept_differences).then_some("delete the copy, or add --accept-differences");
        report_risk(&mut output, format!("topic {topic} is not compared: {why}"), remedy);
    }
    let ends = wait_for_copies(client, &source.cluster, &partitions, args.wait.then_some(deadline)).await?;
    let mut file = match &args.resume {
        Some(path) => Some(ProgressFile::open(&client.host, path, &args.name).await?),
        None => None,
    };
    let mut progress = Progress::new(clock, "comparing partitions", Some(partitions.len() as u64));
    not_copied.missing.into_iter().for_each(|why| output.failure(why));
    not_copied.clashes.into_iter().for_each(|why| output.note(why));
    let topics = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    let has_group = |group: &str| mirror.as_ref().is_some_and(|it| it.has_group(group));
    let scope =
        Scope { topics: &topics, has_contents: true, groups: mirror.as_ref().map(|_| &has_group as _) };
    let found = compare_clusters(client, &source, scope, mirror.as_ref(), args.wait).await?;
    let remedy = (!args.accept_differences).then(|| comparison::remedy(&found, mirror.as_ref()));
    let mut lacking = report(found, remedy, &mut output);
    let mut compacted = BTreeMap::new();
    for (key, end) in partitions.into_iter().zip(ends) {
        if !compacted.contains_key(&key.0) {
            compacted.insert(key.0.clone(), has_compaction(client, &key.0).await?);
        }
        let is_compacted = compacted[&key.0];
        let topic_ids = topic_ids(&source.cluster, &client.cluster, &key.0);
        // Compaction also changes old records, so a compacted topic is always compared in full.
        let before = file.as_ref().and_then(|file| file.of(&key, &topic_ids)).filter(|_| !is_compacted);
        let before = before.cloned().unwrap_or_default();
        let mut compared = compare(&source.cluster, &client.cluster, &key, is_compacted, &before).await?;
        if recreated.contains(&key.0) {
            compared.difference = Some("because the topic was deleted and created again there".to_owned());
        }
        if let Some(difference) = &compared.difference {
            output.failure(format!("{}-{} differs from the source {difference}", key.0, key.1));
        } else if let Some(file) = &mut file {
            file.set(&key, Verified { next: compared.to, hash: compared.hash.clone(), topic_ids }).await?;
        }
        if let Some(copy) = known.copies.get(&key).filter(|copy| *copy.state == *"diverged") {
            output.failure(format!("{}-{} is not copied any more: {}", key.0, key.1, copy.obstacle));
        }
        note_deleted(&mut output, &key, &before, &compared);
        let lag = report_lag(&mut output, &key, compared.copied_to..end, args.accept_differences);
        compared.difference = compared.difference.or(lacking.remove(&key)).or(lag);
        output.row(compared.row(&key));
        progress.add(1);
    }
    Ok(output)
}

/// A mirror copies the offsets of a group after their records, so `waits` gives it time for that.
async fn compare_clusters(
    client: &Client,
    source: &Client,
    scope: Scope<'_>,
    mirror: Option<&Mirror>,
    waits: bool,
) -> Result<Comparison, AdminError> {
    let clock = client.host.clock();
    let until = clock.now() + GROUPS_WITHIN;
    loop {
        let found = Box::pin(comparison::of_copies(client, source, scope, mirror)).await?;
        let is_behind =
            found.differences.iter().any(|it| it.kind == Kind::GroupOffset && it.source.is_some());
        if !waits || !is_behind || clock.now() >= until {
            return Ok(found);
        }
        clock.sleep(comparison::SETTLED_WITHIN).await;
    }
}

/// Identifies a topic and its copy, because either can be created again under the same name.
fn topic_ids(source: &Cluster, copy: &Cluster, topic: &Str) -> String {
    let id = |cluster: &Cluster| cluster.view().topics.get(topic).map_or(Uuid::ZERO, |it| it.id);
    format!("{} {}", id(source), id(copy))
}

async fn has_compaction(client: &Client, topic: &Str) -> Result<bool, String> {
    let topic = Entity { kind: EntityKind::Topic, name: topic.to_string() };
    let policy = described(client, &topic, &[CLEANUP_POLICY]).await?.pop().and_then(|it| it.value);
    Ok(policy.is_some_and(|it| it.as_str().contains("compact")))
}

/// Returns the partitions whose copies lack the first records of the source. Without `remedy`, nothing fails.
fn report(
    mut found: Comparison,
    remedy: Option<&str>,
    output: &mut Output,
) -> BTreeMap<NamedPartition, String> {
    // `note_deleted` names these offsets.
    found.differences.retain(|it| it.kind != Kind::StartOffset || it.risk.is_some());
    for failure in found.failures(Sides::MIRROR) {
        report_risk(output, failure, remedy);
    }
    output.remarks.notes.extend(found.notes(Sides::MIRROR));
    let lacking = found.differences.iter().filter(|it| it.kind == Kind::StartOffset);
    lacking
        .filter_map(|it| Some(((it.owner.clone(), it.name.parse().ok()?), it.describe(Sides::MIRROR))))
        .collect()
}

/// Without `remedy`, the user has accepted the risk.
fn report_risk(output: &mut Output, what: String, remedy: Option<&str>) {
    match remedy {
        None => output.note(what),
        Some(remedy) => output.failure(format!("{what}; {remedy}")),
    }
}

/// Reports the offsets that the source had when the command began, and that are not copied yet.
fn report_lag(
    output: &mut Output,
    (topic, partition): &NamedPartition,
    lacking: Range<i64>,
    is_accepted: bool,
) -> Option<String> {
    if lacking.is_empty() {
        return None;
    }
    let lag = format!("offsets {} to {} are not copied yet", lacking.start, lacking.end - 1);
    let remedy = (!is_accepted).then_some("see `weir mirror describe`, or add --wait");
    report_risk(output, format!("{topic}-{partition}: {lag}"), remedy);
    Some(lag)
}

fn note_deleted(output: &mut Output, key: &NamedPartition, before: &Verified, compared: &Compared) {
    if before.next > 0 && compared.from > before.next {
        output.note(format!(
            "{}-{}: offsets {} to {} were deleted before they were compared",
            key.0,
            key.1,
            before.next,
            compared.from - 1
        ));
    }
    if let Some(kept) = compared.only_in_copy.as_ref().filter(|_| compared.difference.is_none()) {
        let (first, last) = (kept.start, kept.end - 1);
        output.note(format!(
            "{}-{}: the copy has offsets {first} to {last}, which the source has deleted",
            key.0, key.1
        ));
    }
}

/// Returns the ends of the source. It reads each once, so that the wait ends although the producers continue. Fails only
/// if a copy is still behind at the `deadline` of `--wait`.
async fn wait_for_copies(
    client: &Client,
    source: &Cluster,
    partitions: &[NamedPartition],
    deadline: Option<Deadline>,
) -> Result<Vec<i64>, String> {
    let clock = client.host.clock();
    let mut ends = Vec::new();
    for (topic, partition) in partitions {
        ends.push(source.offset_for(topic, *partition, LATEST).await.map_err(to_message)?);
    }
    let mut progress = Progress::new(clock, "waiting for partitions", Some(partitions.len() as u64));
    let until = deadline.unwrap_or_else(|| WaitLimit { timeout: Some(RECORDS_WITHIN) }.deadline(clock.now()));
    for ((topic, partition), &end) in partitions.iter().zip(&ends) {
        while let copied = client.cluster.offset_for(topic, *partition, LATEST).await.map_err(to_message)?
            && copied < end
        {
            if !until.pause(clock, Duration::ZERO).await {
                let Some(deadline) = deadline else { return Ok(ends) };
                return Err(format!(
                    "the copy of {topic}-{partition} has reached offset {copied} of {end} after {} s: see \
                     `weir mirror describe`, or raise --timeout",
                    deadline.limit.as_secs()
                ));
            }
        }
        progress.add(1);
    }
    Ok(ends)
}
