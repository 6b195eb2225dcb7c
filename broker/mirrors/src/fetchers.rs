//! Assigns mirrored partitions to source brokers and runs the fetcher tasks.
//!
//! ```text
//!   due copies ──► Fetch (long poll) ──► responses ──► append, or see `realignment.rs` ──► repeat
//! ```
//!
//! A partition belongs to at most one fetcher, under its local leader epoch. The disk job that appends a response
//! rejects it if that epoch has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use host::Instant;
use metadata::configs::ResourceType;
use metadata::mirrors::TOPIC_SOURCE_ID;
use metadata::{ConfigResource, Image};
use protocol::ids::{Offset, PartitionId};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Uuid, bounds};
use replica::partition::Partition;
use replica::replication::isr_changes::raise_leader_epoch;
use replica::replication::replica_fetchers::Fetcher;
use tracing::Instrument;
use wire::client::{Node, Target, TopicView, View};

use super::OwnedTask;
use super::copying::{self, Copying, LedCopy, Standby};
use super::divergence::Divergence;
use super::fetch::{self, CopyItem, SourceFailure, SourceLink};
use super::log_start::LogStarts;
use super::missed_tombstones::is_outdated;
use super::rate_limit::{self, Turn};
use super::realignment::{NotCopied, Skip, copy_again, mend, out_of_range};
use super::replaced_records::ComparedCopies;
use super::source::is_denied;
use super::status::CopyState;
use crate::local_copy::{self, MirrorError, MirroredRecords};

/// For a copy that has not received records yet.
const ASSUMED_RECORD_BYTES: f64 = 1_000.0;

/// The fetchers of a mirror, by source broker id.
#[derive(Default)]
pub(super) struct SourceFetchers {
    running: BTreeMap<i32, (Arc<Fetcher>, OwnedTask)>,
    assigned: BTreeMap<PartitionId, i32>,
}

impl SourceFetchers {
    /// Updates the fetchers with the copies that this broker leads and their leaders at the source.
    pub(super) fn follow(&mut self, copying: &Arc<Copying>, image: &Image, led: &[LedCopy]) {
        let view = copying.source.view();
        let mut wanted = BTreeMap::new();
        let is_fetched = |(partition, _): &&LedCopy| {
            local_copy::ending(partition).is_some_and(|(end, is_complete)| !is_complete && !end.is_return())
        };
        let obstacle = copying.standby.as_ref().and_then(Standby::source_obstacle).map(CopyState::Waiting);
        for (partition, epoch) in led.iter().filter(is_fetched) {
            match obstacle.clone().map_or_else(|| source_leader(&view, image, partition), Err) {
                Ok(leader) => {
                    wanted.insert(partition.id, leader);
                }
                Err(state) => {
                    // The offsets of a recreated topic have nothing to do with those of the copy.
                    if matches!(state, CopyState::Diverged(_)) {
                        partition.set_diverged_at(*epoch, Some(Offset::ZERO));
                    }
                    copying.status.set(partition.id, state);
                }
            }
        }
        for (id, former) in &self.assigned {
            if wanted.get(id) != Some(former)
                && let Some((fetcher, _)) = self.running.get(former)
            {
                fetcher.remove(*id);
            }
        }
        for (partition, epoch) in led {
            let Some(leader) = wanted.get(&partition.id) else { continue };
            let (fetcher, _) = self.running.entry(*leader).or_insert_with(|| {
                let fetcher = Arc::new(Fetcher::default());
                let span = logging::debug_span!("mirror_fetcher", source_leader = *leader);
                let run = run(Arc::clone(copying), Arc::clone(&fetcher), *leader).instrument(span);
                (fetcher, OwnedTask(copying.context.host.spawn("mirror fetcher", run)))
            });
            fetcher.add(Arc::clone(partition), *epoch);
        }
        self.running.retain(|_, (fetcher, _)| !fetcher.is_empty());
        self.assigned = wanted;
        let led: BTreeSet<PartitionId> = led.iter().map(|(partition, _)| partition.id).collect();
        copying.status.retain(|id| led.contains(&id));
    }
}

fn waiting<T>(why: &str) -> Result<T, CopyState> {
    Err(CopyState::Waiting(why.to_owned()))
}

/// The topic that a copy was made of.
pub(super) fn source_topic<'v>(
    view: &'v View,
    image: &Image,
    partition: &Partition,
) -> Result<&'v TopicView, CopyState> {
    let Some(topic) = view.topics.get(&partition.topic) else {
        return match view.brokers.is_empty() {
            true => waiting("the source was not reached yet"),
            false => waiting("the source has no topic of this name, or this user may not describe it"),
        };
    };
    let recorded = image.configs.value(&ConfigResource::topic(&partition.topic), TOPIC_SOURCE_ID);
    let recorded = recorded.and_then(|id| id.parse::<Uuid>().ok()).filter(|id| !id.is_zero());
    // A source before Kafka 2.8 has no ids.
    if let Some(recorded) = recorded
        && !topic.id.is_zero()
        && recorded != topic.id
    {
        return Err(CopyState::Diverged(format!(
            "the topic was deleted and recreated at the source (id {recorded}, now {}): delete the \
             copy so that the mirror recreates it; as at the source, groups then lose their offsets in it",
            topic.id
        )));
    }
    Ok(topic)
}

/// The leader of a copy's source partition.
fn source_leader(view: &View, image: &Image, partition: &Partition) -> Result<i32, CopyState> {
    match source_topic(view, image, partition)?.partitions.get(&partition.id.partition) {
        Some(found) if found.leader >= 0 => Ok(found.leader),
        Some(_) => waiting("it has no leader at the source"),
        None => waiting("the source has no such partition; `weir topic alter --partitions` adds it there"),
    }
}

/// Runs until it is aborted. Cancellation is safe: each append or truncation is one indivisible disk job.
async fn run(copying: Arc<Copying>, fetcher: Arc<Fetcher>, leader: i32) {
    let clock = copying.context.host.clock();
    let mut line: Option<SourceLink> = None;
    // Where copies resume after a gap. An entry applies while the log ends before it.
    let mut skips: BTreeMap<PartitionId, Offset> = BTreeMap::new();
    let mut starts = LogStarts::default();
    let mut last_turn_ended_at = clock.now();
    loop {
        let now = clock.now();
        let mut due = ready(&copying, &fetcher, &skips);
        if due.is_empty() {
            let changed = fetcher.changed.notified();
            match fetcher.next_due(now) {
                Some(next) => drop(clock.timeout_at(next, changed).await),
                None => changed.await,
            }
            continue;
        }
        let turn = copying.turn(last_turn_ended_at);
        due.retain(|item| {
            turn == Turn::All || (turn == Turn::WithoutBacklog && item.backlog_since.is_none())
        });
        if due.is_empty() {
            clock.sleep(bounds::REPLICATION_THROTTLE_WAIT).await;
            continue;
        }
        let Some(line) = connect(&copying, leader, &mut line) else {
            copying.is_stale.notify_one();
            clock.sleep(bounds::MIRROR_RETRY_WAIT_MIN).await;
            continue;
        };
        match fetch::fetch(line, &due, copying.bytes_per_second_max()).await {
            // This task is about to be aborted, but `weir mirror pause` may already have returned.
            Ok(_) if is_paused(&copying) => {
                line.session.restart();
                clock.sleep(bounds::MIRROR_RETRY_WAIT_MIN).await;
            }
            Ok(responses) => {
                note_responses(&copying, &due, &responses, &mut starts);
                skips.extend(apply_responses(&copying, &fetcher, line, responses).await);
                starts.follow(&copying, &due).await;
            }
            Err(SourceFailure::SessionLost(_)) => {}
            Err(error) => {
                // The source omits unchanged partitions, so these copies would appear to wait forever.
                line.session.restart();
                let why = error.into_message();
                for item in &due {
                    copying.status.set(item.id(), CopyState::Waiting(why.clone()));
                    fetcher.failed(&item.followed, clock.now(), copying::waits());
                }
                copying.is_stale.notify_one();
            }
        }
        if turn == Turn::All {
            last_turn_ended_at = clock.now();
        }
    }
}

/// Returns where copies resume after a gap.
async fn apply_responses(
    copying: &Copying,
    fetcher: &Fetcher,
    line: &mut SourceLink,
    responses: Vec<(CopyItem, PartitionData)>,
) -> Vec<(PartitionId, Offset)> {
    let apply = |(item, data)| apply_response(copying, fetcher, &line.compared, item, data);
    let work = responses.into_iter().map(apply);
    let done = join_all(work).await;
    if done.iter().any(|(_, is_done)| !is_done) {
        line.session.restart();
    }
    done.into_iter().filter_map(|(skip, _)| skip).collect()
}

/// Whether the newest metadata pauses the mirror.
fn is_paused(copying: &Copying) -> bool {
    let resource = ConfigResource { kind: ResourceType::MIRROR, name: copying.mirror.name.clone() };
    let image = copying.context.metadata.current();
    image.configs.value(&resource, "paused").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Records the status of the partitions in the response, and of those that it omits.
fn note_responses(
    copying: &Copying,
    due: &[CopyItem],
    responses: &[(CopyItem, PartitionData)],
    starts: &mut LogStarts,
) {
    let response: BTreeSet<PartitionId> = responses.iter().map(|(item, _)| item.id()).collect();
    let now = copying.context.host.clock().now();
    due.iter().filter(|item| !response.contains(&item.id())).for_each(|item| {
        copying.status.unchanged(item.id(), item.requested_at, now);
    });
    for (item, data) in responses.iter().filter(|(_, data)| data.error_code == ErrorCode::None.code()) {
        starts.note(&item.followed.partition, Offset(data.log_start_offset), now);
    }
}

/// The connection to a source broker, replaced if its address changed. Not shared, because responses are ordered.
fn connect<'a>(
    copying: &Copying,
    leader: i32,
    line: &'a mut Option<SourceLink>,
) -> Option<&'a mut SourceLink> {
    let view = copying.source.view();
    let address = view.brokers.get(&leader)?;
    if line.as_ref().is_none_or(|line| line.node.name() != address) {
        let node = Node::new(&copying.context.host, Target::address(address), copying.node_options.clone());
        *line = Some(SourceLink::new(node));
    }
    line.as_mut()
}

/// The copies that are due, with their fetch positions.
fn ready(copying: &Copying, fetcher: &Fetcher, skips: &BTreeMap<PartitionId, Offset>) -> Vec<CopyItem> {
    let view = copying.source.view();
    let now = copying.context.host.clock().now();
    let mut ready = Vec::new();
    for followed in fetcher.due(now) {
        let partition = &followed.partition;
        if let Some(why) = copying.context.log_dirs.write_refusal(&partition.place().log_dir) {
            copying.status.set(partition.id, CopyState::Waiting(why));
            fetcher.waits(&followed, now + bounds::MIRROR_RETRY_WAIT_MAX);
            continue;
        }
        if partition.awaits_followers() || partition.awaits_manifest() {
            fetcher.waits(&followed, now + bounds::MIRROR_RETRY_WAIT_MIN);
            continue;
        }
        let Some(mut position) = local_copy::position(partition, followed.leader_epoch) else {
            // The role or the leader epoch changed. The metadata update decides whether fetching resumes.
            fetcher.gives_up(&followed);
            continue;
        };
        let log_end = position.offset;
        position.offset = skips.get(&partition.id).copied().unwrap_or(log_end).max(log_end);
        let source_id = view.topics.get(&partition.topic).map_or(Uuid::ZERO, |topic| topic.id);
        let backlog_since = backlog_since(copying, partition.id, log_end);
        ready.push(CopyItem { followed, position, log_end, source_id, requested_at: now, backlog_since });
    }
    ready
}

/// When a copy with a backlog last received records. None if it keeps up, or if the mirror has no rate limit.
fn backlog_since(copying: &Copying, id: PartitionId, log_end: Offset) -> Option<Instant> {
    let limit = copying.mirror.bytes_per_second_max?;
    let progress = copying.status.progress(id)?;
    let (lag_bytes, since) = match &progress.current {
        Some(fetch) => (progress.lag_bytes(log_end), fetch.end),
        None => ((progress.source_end.0 - log_end.0) as f64 * ASSUMED_RECORD_BYTES, copying.status.started),
    };
    rate_limit::is_backlog(lag_bytes, limit).then_some(since)
}

/// Applies the source's response for one partition. Returns false if it was not applied.
async fn apply_response(
    copying: &Copying,
    fetcher: &Fetcher,
    compared: &ComparedCopies,
    item: CopyItem,
    data: PartitionData,
) -> (Skip, bool) {
    let followed = &item.followed;
    let partition = &item.followed.partition;
    let now = copying.context.host.clock().now();
    let bytes = data.records.as_ref().map_or(0, |records| records.len());
    let done = match ErrorCode::from_code(data.error_code) {
        ErrorCode::None if data.diverging_epoch.end_offset >= 0 => {
            let response = (data.diverging_epoch.epoch, Offset(data.diverging_epoch.end_offset));
            match local_copy::find_divergence(partition, followed.leader_epoch, response).await {
                Ok(end) => {
                    mend(copying, &item, Divergence::Cut { end, here: item.log_end }, Offset::ZERO).await
                }
                Err(error) => Err(error.into()),
            }
        }
        ErrorCode::None => continue_copy(copying, compared, &item, data).await,
        ErrorCode::OffsetOutOfRange => out_of_range(copying, &item).await,
        error => Err(NotCopied::Refused(error)),
    };
    // This response may be the first that shows the backlog.
    let new_backlog = || backlog_since(copying, partition.id, partition.offsets().log_end);
    copying.count(bytes, item.backlog_since.or_else(new_backlog).is_some());
    match done {
        Ok(skip) => {
            fetcher.succeeded(followed);
            if skip.is_some() {
                // Back off, because realigning may take several steps and each is logged.
                fetcher.waits(followed, now + bounds::MIRROR_RETRY_WAIT_MIN);
            }
            return (skip, true);
        }
        // The response belongs to an earlier role or leader epoch.
        Err(NotCopied::Local(MirrorError::Stale | MirrorError::Disk(_))) => {}
        Err(NotCopied::Local(MirrorError::EpochBehind { newest })) => {
            raise_leader_epoch(&copying.context.link, partition, newest).await;
            fetcher.waits(followed, now + bounds::MIRROR_RETRY_WAIT_MIN);
        }
        Err(NotCopied::Local(error)) if error.is_failure() => {
            partition.log_failed(&copying.context.log_dirs, &error.to_string());
            fetcher.gives_up(followed);
        }
        Err(NotCopied::Stopped(state, wait)) => {
            let why = state.obstacle().to_owned();
            if copying.status.set(partition.id, state) {
                let mirror = &copying.mirror.name;
                let topic = &partition.topic;
                let index = partition.id.partition;
                logging::warn!(%mirror, %topic, index, why, "mirror stopped copying a partition");
            }
            fetcher.waits(followed, now + wait);
        }
        Err(error) => {
            if matches!(error, NotCopied::Refused(code) if !is_denied(code)) {
                copying.is_stale.notify_one();
            }
            copying.status.set(partition.id, CopyState::Waiting(error.to_string()));
            fetcher.failed(followed, now, copying::waits());
        }
    }
    (None, false)
}

/// Appends the records of a response, if they continue the copy.
async fn continue_copy(
    copying: &Copying,
    compared: &ComparedCopies,
    item: &CopyItem,
    data: PartitionData,
) -> Result<Skip, NotCopied> {
    let source_start = Offset(data.log_start_offset.max(0));
    let partition = &item.followed.partition;
    // Other idle partitions are left out, because their last batches may have to be downloaded.
    if partition.diverged_at().is_some() || data.records.as_ref().is_some_and(|records| !records.is_empty()) {
        if let Some(at) = compared.check(&copying.source, partition).await? {
            return mend(copying, item, Divergence::Replaced { at }, source_start).await;
        }
        partition.set_diverged_at(item.followed.leader_epoch, None);
    }
    match is_outdated(copying, item, &data).await {
        Some(true) => copy_again(copying, item, source_start).await,
        Some(false) => append(copying, item, data).await.map(|()| None),
        None => Err(NotCopied::UnknownPause),
    }
}

async fn append(copying: &Copying, item: &CopyItem, data: PartitionData) -> Result<(), NotCopied> {
    let context = &copying.context;
    let partition = &item.followed.partition;
    let image = context.metadata.current();
    let records = data.records.unwrap_or_default().to_bytes().expect("fetched records are in memory");
    let bytes = records.len() as u64;
    if !records.is_empty() {
        if partition.offsets().log_start == item.log_end {
            copying.status.note_beginning(partition.id);
        }
        // The defaults of the cluster may have changed.
        partition.settings(&image, &context.config.server, context.config.node_id);
        let mirrored = MirroredRecords {
            leader_epoch: item.followed.leader_epoch,
            log_end: item.log_end,
            records,
            now_ms: context.host.clock().latest_ms(),
        };
        local_copy::append(partition, mirrored).await?;
    }
    let source_end = Offset(data.high_watermark);
    let end = partition.offsets().log_end;
    let came = (bytes, (end.0 - item.log_end.0).max(0));
    copying.status.copied(
        partition.id,
        (source_end, end),
        came,
        item.requested_at,
        context.host.clock().now(),
    );
    Ok(())
}
