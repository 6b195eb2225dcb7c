//! Fetches the metadata log, builds and publishes the next image, and applies it to the replicas.
//!
//! ```text
//!   Fetch at end_offset --> batches    --> Delta --> image --> cache --> replicas --> "applied"
//!                       \-> snapshot id --> FetchSnapshot, piece by piece --> image --> ...
//! ```
//!
//! **Invariant:** the image is the result of applying all records up to its end offset in order. The broker reads only
//! committed records, so it never rolls back. If it cannot decode a record, it keeps the last valid image and logs an
//! error.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Instant;
use metadata::{Changes, Delta, Image, Record};
use protocol::batch::batches;
use protocol::bounds;
use protocol::config::address_of;
use protocol::ids::PartitionId;
use protocol::messages::VotersRecord;
use protocol::messages::voters_record::Endpoint;
use wire::client::{CallError, MetadataFetched, MetadataLog, MetadataLogError};

use super::ControllerLink;
use crate::cluster::metadata_cache::MetadataCache;
use crate::cluster::past_removals::PastRemovals;

/// An isolated former leader also has a shorter log, until it detects that it was replaced.
const LOSS_CONFIRMATION_WAIT: Duration = Duration::from_secs(10);
const LOST_METADATA: &str = "the controllers have lost metadata that this broker has applied; check whether they were restored \
     from an older copy. After a restart, this broker reloads the metadata and keeps logs of unknown \
     topics as `-stray` directories";

/// Why an attempt to fetch or apply metadata failed.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Log(#[from] MetadataLogError),
    #[error("the metadata log cannot be read: {0}")]
    Batch(#[from] protocol::batch::BatchError),
    #[error(transparent)]
    Record(#[from] metadata::record::Error),
}

/// The first and the latest time at which a controller had a shorter metadata log than this broker.
#[derive(Default)]
struct Loss(Option<(Instant, Instant)>);

impl Loss {
    /// Records another occurrence. Returns true if the condition has lasted too long to be temporary.
    fn is_lasting(&mut self, now: Instant) -> bool {
        let recent = self.0.filter(|(_, last)| now - *last < LOSS_CONFIRMATION_WAIT);
        let since = recent.map_or(now, |(since, _)| since);
        self.0 = Some((since, now));
        now - since > LOSS_CONFIRMATION_WAIT
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Error {
        Error::Log(error.into())
    }
}

/// The read position in the metadata log.
struct MetadataPosition {
    /// The image of all records read, including an open metadata transaction.
    image: Image,
    /// Epoch of the last record, or -1.
    epoch: i32,
    changes: Changes,
    removals: PastRemovals,
}

/// Follows the metadata log until it is dropped. Cancellation is safe between images. Otherwise the replicas may have
/// applied part of an image, which happens only when the broker stops.
/// `apply` receives the previous image, the new one and their difference. The new image counts as applied when it
/// returns. `postponed` returns partitions that `apply` could not handle earlier. They count as changed again.
pub async fn follow<F: Future<Output = ()>>(
    link: Arc<ControllerLink>,
    metadata: Arc<MetadataCache>,
    apply: impl Fn(Arc<Image>, Arc<Image>, Changes, PastRemovals) -> F,
    postponed: impl Fn() -> Vec<PartitionId>,
) {
    let mut position = MetadataPosition {
        image: Image::default(),
        epoch: -1,
        changes: Changes::default(),
        removals: PastRemovals::default(),
    };
    let mut last_error = String::new();
    let mut loss = Loss::default();
    loop {
        let id = link.active();
        let sent_ms = link.host.clock().wall_ms();
        match step(&link, id, &mut position).await {
            Ok(committed_end) => {
                loss = Loss::default();
                for id in postponed() {
                    position.changes.topics.entry(id.topic_id).or_default().insert(id.partition);
                }
                publish(&link, &metadata, &apply, &mut position).await;
                if metadata.applied().end_offset >= committed_end {
                    metadata.confirm(sent_ms);
                }
            }
            Err(error) => {
                match &error {
                    Error::Log(MetadataLogError::NotActive { hint, address }) => {
                        if let (Some(leader), Some(address)) = (hint, address) {
                            link.learn(*leader, address);
                        }
                        link.is_not_active(id, *hint);
                    }
                    Error::Log(MetadataLogError::Lost) => {
                        if loss.is_lasting(link.host.clock().now()) {
                            link.refused.send_replace(Some(LOST_METADATA.to_owned()));
                        }
                        link.is_not_active(id, None);
                    }
                    Error::Log(MetadataLogError::Call(_)) => link.is_not_active(id, None),
                    // Log once, because this is retried many times a second.
                    other if other.to_string() != last_error => {
                        logging::error!(error = %other, "cannot apply the metadata log");
                        last_error = other.to_string();
                    }
                    _ => {}
                }
                logging::debug!(%error, controller = id, "metadata fetch failed");
                link.host.clock().sleep(link.retry_wait()).await;
            }
        }
    }
}

/// Publishes what was read, unless it ends inside a metadata transaction.
async fn publish<F: Future<Output = ()>>(
    link: &ControllerLink,
    metadata: &MetadataCache,
    apply: &impl Fn(Arc<Image>, Arc<Image>, Changes, PastRemovals) -> F,
    position: &mut MetadataPosition,
) {
    let before = metadata.applied();
    let is_unchanged = position.image.end_offset == before.end_offset && position.changes.topics.is_empty();
    if position.image.is_in_transaction() || is_unchanged {
        return;
    }
    if !link.knows_registration(position.image.end_offset) {
        // Until then, the image describes the previous incarnation. Applying it would make this broker lead partitions
        // that have new leaders, and treat uncommitted records as committed.
        link.detect_duplicate_log_dir(&position.image);
        return;
    }
    let changes = std::mem::take(&mut position.changes);
    let image = Arc::new(position.image.clone());
    let deleted = changes.removed_topics.iter().filter_map(|id| before.topics.by_id(*id));
    metadata.publish(Arc::clone(&image), deleted.map(Arc::as_ref));
    let is_leaving =
        |id: &i32| image.cluster.broker(*id).is_some_and(|b| b.in_controlled_shutdown && !b.fenced);
    let someone_leaves = changes.brokers.iter().any(is_leaving);
    let lacks_leader = has_leaderless_partition(&image, &changes);
    apply(before, Arc::clone(&image), changes, std::mem::take(&mut position.removals)).await;
    let end_offset = image.end_offset;
    metadata.set_applied(image);
    link.applied(end_offset);
    // A leaving broker waits until the heartbeats of all others confirm that they know the new leaders. An unclean
    // recovery waits for the logs that heartbeats describe.
    if someone_leaves || lacks_leader {
        link.beat_now();
    }
}

fn has_leaderless_partition(image: &Image, changes: &Changes) -> bool {
    changes.topics.iter().any(|(id, indexes)| {
        let mut changed = indexes.iter().filter_map(|index| image.topics.by_id(*id)?.partition(*index));
        changed.any(|partition| !partition.has_leader() && partition.replicas.len() > 1)
    })
}

/// Returns the end of the controller's committed records, or `i64::MAX` if it is not known.
async fn step(link: &ControllerLink, id: i32, position: &mut MetadataPosition) -> Result<i64, Error> {
    let (read, committed_end) = link.unless_replaced(id, read(link, id, position)).await?;
    match read {
        Read::Snapshot { bytes, end_offset, epoch } => {
            let image = read_snapshot(link, bytes, end_offset)?;
            // A removed replica may have returned in the records that the snapshot skips.
            position.removals = PastRemovals::default();
            position.changes = everything(&position.image, &image);
            position.image = image;
            position.epoch = epoch;
        }
        Read::Batches(records) if records.is_empty() => {}
        Read::Batches(records) => {
            let mut delta = Delta::new(&position.image);
            let epoch = apply_batches(link, &mut delta, &mut position.removals, records)?;
            let (_, image, changes) = delta.into_parts();
            merge(&mut position.changes, changes);
            position.image = image;
            position.epoch = epoch.unwrap_or(position.epoch);
        }
    }
    Ok(committed_end)
}

/// The raw data that follows a position.
enum Read {
    Batches(Bytes),
    Snapshot { bytes: Bytes, end_offset: i64, epoch: i32 },
}

async fn read(
    link: &ControllerLink,
    id: i32,
    position: &MetadataPosition,
) -> Result<(Read, i64), MetadataLogError> {
    let lines = link.lines(id);
    let offset = position.image.end_offset;
    let epoch = position.epoch;
    // At startup, the registration response may arrive after its record was read, with no other notification.
    let is_known = link.knows_registration(offset);
    let wait = if is_known {
        bounds::METADATA_FETCH_WAIT
    } else {
        link.retry_wait().min(bounds::METADATA_START_WAIT)
    };
    let fetching = async {
        let identity = &link.identity;
        let log = MetadataLog::new(lines.follow.session().await?, Some(identity.cluster_id.clone()));
        let log = log.as_replica(identity.node_id);
        let fetched = log.fetch(offset, epoch, wait).await?;
        Ok::<_, MetadataLogError>((log, fetched))
    };
    match with_heartbeat_if_overdue(link, wait, fetching).await? {
        (_, MetadataFetched::Batches { records, high_watermark }) => {
            Ok((Read::Batches(records), high_watermark))
        }
        (log, MetadataFetched::Snapshot { end_offset, epoch }) => {
            let bytes = log.fetch_snapshot(end_offset, epoch).await?;
            Ok((Read::Snapshot { bytes, end_offset, epoch }, i64::MAX))
        }
    }
}

/// An overdue fetch triggers a heartbeat, whose response identifies the active controller.
async fn with_heartbeat_if_overdue<T>(
    link: &ControllerLink,
    wait: Duration,
    fetch: impl Future<Output = T>,
) -> T {
    let mut fetch = pin!(fetch);
    match link.host.clock().timeout(wait + bounds::METADATA_SILENCE_MAX, &mut fetch).await {
        Ok(fetched) => fetched,
        Err(_) => {
            link.beat_now();
            fetch.await
        }
    }
}

/// Applies batches to a delta; returns the epoch of the last one.
fn apply_batches(
    link: &ControllerLink,
    delta: &mut Delta,
    removals: &mut PastRemovals,
    records: Bytes,
) -> Result<Option<i32>, Error> {
    let mut epoch = None;
    for batch in batches(records) {
        let batch = batch?;
        let first = batch.header.base_offset.0;
        let next = batch.header.next_offset().0;
        let end = delta.image().end_offset;
        if next <= end {
            continue;
        }
        if first > end {
            return Err(MetadataLogError::Malformed("there is a gap between its batches").into());
        }
        batch.check_crc()?;
        epoch = Some(batch.header.leader_epoch.0);
        if batch.header.is_control() {
            let (level, voters) = metadata::record::quorum(&batch)?;
            level.into_iter().for_each(|level| delta.set_kraft_version(level));
            voters.into_iter().for_each(|voters| learn_voters(link, &voters));
            delta.skip_offsets(next - end);
            continue;
        }
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            let record = record?;
            if record.offset.0 >= end {
                let record = decode(record.value)?;
                removals.observe(link.identity.node_id, delta.image(), &record);
                delta.apply(&record);
            }
        }
        delta.skip_offsets((next - delta.image().end_offset).max(0));
    }
    Ok(epoch)
}

fn decode(value: Option<Bytes>) -> Result<Record, Error> {
    Ok(metadata::record::decode(value.ok_or(MetadataLogError::Malformed("a record has no value"))?)?)
}

/// Records the voters' addresses. The next active controller may be missing from the configuration.
fn learn_voters(link: &ControllerLink, voters: &VotersRecord) {
    for voter in &voters.voters {
        if let Some(Endpoint { host, port, .. }) = voter.endpoints.first() {
            link.learn(voter.voter_id, &address_of(host, port));
        }
    }
}

fn read_snapshot(link: &ControllerLink, bytes: Bytes, end_offset: i64) -> Result<Image, Error> {
    let mut records = Vec::new();
    let mut kraft_version = 0;
    for batch in batches(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        if batch.header.is_control() {
            let (level, voters) = metadata::record::quorum(&batch)?;
            kraft_version = level.unwrap_or(kraft_version);
            voters.into_iter().for_each(|voters| learn_voters(link, &voters));
            continue;
        }
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            records.push(decode(record?.value)?);
        }
    }
    Ok(Image::from_snapshot(&records, end_offset).with_kraft_version(kraft_version))
}

/// The changes to assume between images with no records between them: all topics, streams and brokers. Other config
/// changes are detected by the image version.
fn everything(before: &Image, after: &Image) -> Changes {
    let mut changes = Changes { features: true, has_snapshot: true, ..Changes::default() };
    for topic in after.topics.iter() {
        changes.topics.insert(topic.id, topic.partitions.iter().map(|(index, _)| *index).collect());
    }
    let streams = metadata::documents::DocumentKind::Stream;
    changes.configs = streams.all(&after.configs).map(|(name, _)| streams.resource(name)).collect();
    let gone = before.topics.iter().filter(|topic| after.topics.by_id(topic.id).is_none());
    changes.removed_topics = gone.map(|topic| topic.id).collect();
    changes.brokers =
        before.cluster.brokers().chain(after.cluster.brokers()).map(|broker| broker.id).collect();
    changes
}

/// Merges later changes into earlier ones that are not published yet.
fn merge(changes: &mut Changes, later: Changes) {
    for id in &later.removed_topics {
        changes.topics.remove(id);
    }
    changes.removed_topics.extend(later.removed_topics);
    for (id, indexes) in later.topics {
        changes.topics.entry(id).or_default().extend(indexes);
    }
    changes.brokers.extend(later.brokers);
    changes.configs.extend(later.configs);
    changes.features |= later.features;
    changes.has_snapshot |= later.has_snapshot;
}
