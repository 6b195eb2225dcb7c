//! Fetch (key 1): returns records to consumers. `followers.rs` serves the fetches of followers.
//!
//! ```text
//!   begin      the fetch session gives the list of partitions, without the idle ones
//!   read_set   resolves and authorizes them once, against one Image, and sets the byte budget
//!   ReadSet    reads them through `read_partition`, and waits for min_bytes or max_wait_ms
//!   response   charges the quotas; the session omits partitions that have not changed
//! ```
//! A consumer may read from any replica. If it sends its rack, the leader may redirect it to a replica in that rack
//! (KIP-392, `replica.selector.class`). Unless `weir.fetch.check.crcs` is set, it does not read the records: a response holds regions of segment
//! files, which the connection sends from the page cache. As in Kafka, an unknown or unauthorized partition does not
//! end the wait.

mod entries;
mod followers;
mod quotas;
mod response;
mod session;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::Instant;
use metadata::{Image, Topic};
use metrics::Held;
use protocol::config::Value;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, Records, Str, Uuid, bounds};
use replica::errors::Coded;
use replica::fetch_sessions::{FetchContext, PartitionRequest, PartitionResponse, TopicRef};
use replica::partition::read_set::{Budget, Limits, PartitionRead, ReadOutcome, ReadSet, Reader};
use replica::partition::waiters::Isolation;
use replica::partition::{Fetched, LeaderError, Offsets, Partition, ReadError, ReadRequest, Tier};
use wire::{Context, Operation, Reply, Resource};

use self::response::{partition_response, refused_all};
use self::session::{name_of, session_request};
use super::relay;
use crate::broker::Broker;

/// Two fetches of metadata take up to a second.
const METADATA_WAIT: Duration = Duration::from_secs(2);

pub async fn handle(broker: Arc<Broker>, cx: Context, request: FetchRequest) -> Reply<FetchResponse> {
    let follower = match cx.version {
        15.. => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        _ => (request.replica_id, -1),
    };
    if follower.0 >= 0 {
        return followers::handle(broker, cx, &request, follower).await;
    }
    let limit = wait_limit(&request);
    let (mut fetch, requested) = match Fetch::begin(broker, cx, &request) {
        Ok(begun) => begun,
        Err(error) => {
            return Reply::Now(FetchResponse { error_code: error.code(), ..Default::default() });
        }
    };
    let mut set = match fetch.read_set(&request, requested) {
        Ok(set) => set,
        Err(error) => return Reply::Now(refused_all(&request, fetch.cx.version, error)),
    };
    let began = fetch.broker.host.clock().now();
    set.read_all(&fetch).await;
    let limit = if set.is_downloading() { limit.max(fetch.remote_wait()) } else { limit };
    let deadline = began + limit.min(bounds::CLIENT_WAIT_MAX);
    if set.is_enough() || limit.is_zero() {
        return Reply::Now(fetch.response(set));
    }
    // `Reply::later` would store this large future twice.
    Reply::later_reply(async move {
        let _held = Held::new(&fetch.broker.metrics.waiting.fetch);
        set.wait(&fetch, fetch.broker.host.clock(), deadline).await;
        Reply::Now(fetch.response(set))
    })
}

fn wait_limit(request: &FetchRequest) -> Duration {
    Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(bounds::CLIENT_WAIT_MAX)
}

/// Counts and reports a failed read. Returns its code.
fn read_failed(
    broker: &Broker,
    partition: &Partition,
    request: &ReadRequest,
    error: &ReadError,
) -> ErrorCode {
    partition.metrics.failed_fetch_requests.inc();
    if let ReadError::Io(io) = error {
        partition.operation_failed(&broker.log_dirs, io);
    }
    if let (ReadError::OutOfRange, Some(follower)) = (error, request.follower)
        && partition.is_newly_ahead(follower, request.offset, request.last_fetched_epoch)
    {
        let topic = &partition.topic;
        let index = partition.id.partition;
        logging::warn!(%topic, index, follower, offset = %request.offset, "follower is ahead of the leader's log");
    }
    error.code()
}

/// One Fetch request of a consumer. Its partitions are in a [`ReadSet`].
struct Fetch {
    broker: Arc<Broker>,
    cx: Context,
    image: Arc<Image>,
    session: FetchContext,
    /// A follower sends this request for one of its consumers.
    is_relayed: bool,
    /// When this request stops waiting for leaders. The first call to one sets it.
    relay_deadline: OnceLock<Instant>,
    /// Whether the metadata became current during this request. Only a read beyond the end of a log waits for that.
    has_current_metadata: OnceLock<bool>,
    /// The rack of a consumer that should read from a nearby replica.
    rack: Option<Str>,
    /// The request has a negative `max_bytes`, so its reads fail.
    has_invalid_bytes_max: bool,
    has_quota: bool,
    /// The responses for partitions that are unknown or not authorized.
    refused: Vec<PartitionResponse>,
}

/// The fields of [`Fetched`] that decide whether the request waits.
struct Availability {
    offsets: Offsets,
    tier: Tier,
    left_out_bytes: u64,
    is_final: bool,
}

impl Availability {
    fn of(fetched: &Fetched) -> Availability {
        let Fetched { offsets, left_out_bytes, is_final, .. } = *fetched;
        Availability { offsets, tier: fetched.tier.clone(), left_out_bytes, is_final }
    }
}

impl Reader for Fetch {
    type Request = PartitionRequest;
    type Response = PartitionData;

    async fn read(
        &self,
        wanted: &PartitionRead<PartitionRequest>,
        limits: Limits,
    ) -> ReadOutcome<PartitionData> {
        let PartitionRead { request, partition } = wanted;
        let read = match partition {
            Ok(partition) => self.read_partition(partition, request, limits).await,
            Err(error) => Err(*error),
        };
        match read {
            Ok((response, Availability { offsets, tier, left_out_bytes, is_final })) => {
                // A client that must truncate its log or switch to another replica needs the response immediately.
                let may_wait = response.diverging_epoch.end_offset < 0 && response.preferred_read_replica < 0;
                let bytes = response.records.as_ref().map_or(0, Records::len);
                let (may_wait, download) = match tier {
                    Tier::Local => (may_wait && !is_final, None),
                    // As in Kafka, `min_bytes` does not apply to remote records.
                    Tier::Remote => (bytes == 0, None),
                    Tier::Downloading(download) => (true, Some(download)),
                };
                ReadOutcome {
                    response,
                    bytes,
                    left_out_bytes,
                    wait_from: may_wait.then_some(offsets),
                    download,
                }
            }
            Err(error) => ReadOutcome {
                response: self.failed(request, partition, error),
                bytes: 0,
                left_out_bytes: 0,
                wait_from: None,
                download: None,
            },
        }
    }

    fn take_changed(&self) -> Vec<PartitionRead<PartitionRequest>> {
        self.session.take_changed()
    }
}

impl Fetch {
    /// Identifies the client and applies the request to its fetch session. Also returns the partitions to read.
    fn begin(
        broker: Arc<Broker>,
        cx: Context,
        request: &FetchRequest,
    ) -> Result<(Fetch, Vec<PartitionRequest>), ErrorCode> {
        let image = broker.metadata.current();
        if request.session_epoch > 0 {
            // The client must name all partitions, so that each of them gets an error.
            broker.check_access(&cx).map_err(|_| ErrorCode::FetchSessionIdNotFound)?;
        }
        let requested = session_request(&image, &cx, None, request);
        let has_invalid_bytes_max = requested.terms.has_invalid_bytes_max;
        let (session, requested) = broker.fetch_sessions.begin(requested, |id| name_of(&image, id))?;
        let has_rack = cx.version >= 11 && !request.rack_id.is_empty();
        if has_rack {
            zones::note_consumer(&broker.config, &image, &cx, &request.rack_id);
        }
        let rack = (has_rack && broker.config.selects_by_rack_in(&image)).then(|| request.rack_id.detached());
        let fetch = Fetch {
            is_relayed: relay::is_relayed(&broker, &cx),
            relay_deadline: OnceLock::new(),
            has_current_metadata: OnceLock::new(),
            broker,
            cx,
            image,
            session,
            rack,
            has_invalid_bytes_max,
            has_quota: false,
            refused: Vec::new(),
        };
        Ok((fetch, requested))
    }

    /// Decides which partitions are read, and within which limits. An error rejects the whole request.
    fn read_set(
        &mut self,
        request: &FetchRequest,
        requested: Vec<PartitionRequest>,
    ) -> Result<ReadSet<Fetch>, ErrorCode> {
        let reads = self.resolve(requested);
        let isolation = match request.isolation_level {
            0 => Isolation::ReadUncommitted,
            1 => Isolation::ReadCommitted,
            // An invalid level is an error only if there is a partition to read.
            _ if reads.is_empty() => Isolation::ReadUncommitted,
            _ => return Err(ErrorCode::UnknownServerError),
        };
        // Kafka compares the topic of each partition with the previous one, by name if that one has no id. It fails if
        // the previous topic has neither (`FetchResponse.matchingTopic`).
        let mut before_last = self.refused.iter().rev().skip(1);
        if before_last.any(|response| response.requested.topic.id() == Some(Uuid::ZERO)) {
            return Err(ErrorCode::UnknownServerError);
        }
        let quota = self.quota_bytes(&reads);
        self.has_quota = quota.is_some();
        let allowed = self.broker.config.fetch_bytes_max.min(quota.unwrap_or(u64::MAX));
        let bytes_max = u64::try_from(request.max_bytes).unwrap_or(0).min(allowed);
        let bytes_min = u64::try_from(request.min_bytes).unwrap_or(0).min(bytes_max);
        Ok(ReadSet::new(reads, self.session.idle(), isolation, Budget { bytes_min, bytes_max }))
    }

    /// `remote.fetch.max.wait.ms`: how long a fetch waits for a download at least.
    fn remote_wait(&self) -> Duration {
        match self.broker.logs.configs(&self.image).value("remote.fetch.max.wait.ms") {
            Value::Int(millis) => Duration::from_millis(millis.unsigned_abs().into()),
            _ => Duration::ZERO,
        }
    }

    /// Finds the local replicas. Partitions that are unknown or not authorized go to `refused`.
    fn resolve(&mut self, requested: Vec<PartitionRequest>) -> Vec<PartitionRead<PartitionRequest>> {
        let mut reads = Vec::with_capacity(requested.len());
        let mut last: Option<(TopicRef, Result<Arc<Topic>, ErrorCode>)> = None;
        for wanted in requested {
            let topic = match &last {
                Some((topic, found)) if topic.is_same(&wanted.topic) => found.clone(),
                _ => self.topic(&wanted.topic),
            };
            last = Some((wanted.topic.clone(), topic.clone()));
            match topic {
                Ok(topic) if topic.partition(wanted.partition).is_some() => {
                    let partition = self.partition(&topic, &wanted);
                    reads.push(PartitionRead { request: wanted, partition });
                }
                Ok(_) => self.refuse(wanted, ErrorCode::UnknownTopicOrPartition),
                Err(error) => self.refuse(wanted, error),
            }
        }
        // Kafka resolves topic ids first, so these errors come first (`handleFetchRequest`).
        self.refused.sort_by_key(|response| response.data.error_code != ErrorCode::UnknownTopicId.code());
        reads
    }

    fn topic(&self, topic: &TopicRef) -> Result<Arc<Topic>, ErrorCode> {
        let name = topic.name().ok_or(ErrorCode::UnknownTopicId)?;
        if !self.is_relayed && !self.cx.allowed(Operation::Read, Resource::topic(name)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        self.image.topics.by_name(name).cloned().ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn partition(&self, topic: &Topic, requested: &PartitionRequest) -> Result<Arc<Partition>, ErrorCode> {
        if requested.topic.id().is_some_and(|id| id != topic.id) {
            // The requested topic was deleted, and a new topic has its name.
            return Err(ErrorCode::InconsistentTopicId);
        }
        self.broker.check_access(&self.cx)?;
        let id = PartitionId { topic_id: topic.id, partition: requested.partition };
        self.broker.replicas.find(id).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    async fn read_partition(
        &self,
        partition: &Arc<Partition>,
        requested: &PartitionRequest,
        limits: Limits,
    ) -> Result<(PartitionData, Availability), ErrorCode> {
        let isolation = limits.isolation;
        let of_partition =
            u64::try_from(requested.partition_bytes_max).map_err(|_| ErrorCode::UnknownServerError)?;
        if self.has_invalid_bytes_max {
            return Err(ErrorCode::UnknownServerError);
        }
        let request = ReadRequest {
            offset: Offset(requested.fetch_offset),
            leader_epoch: requested.current_leader_epoch,
            last_fetched_epoch: requested.last_fetched_epoch,
            isolation,
            follower: None,
            leader_only: self.needs_leader(partition),
            bytes_max: of_partition.min(limits.bytes_max),
            at_least_one: limits.at_least_one,
            whole_batches: self.has_quota,
            checks_crcs: self.checks_crcs(partition),
            takes_references: false,
        };
        partition.metrics.fetch_requests.inc();
        if let Some((redirect, offsets)) = self.redirect(partition, requested) {
            return Ok((redirect, Availability::of(&Fetched::nothing(offsets))));
        }
        let mut read = partition.read(request).await;
        if matches!(read, Err(ReadError::OutOfRange))
            && request.offset > partition.offsets().log_end
            && partition.has_other_replicas()
            && !self.broker.config.broken.follower_decides_truncation
        {
            read = Box::pin(self.read_if_still_leader(partition, request)).await;
        }
        match read {
            Ok(fetched) => {
                let availability = Availability::of(&fetched);
                Ok((partition_response(requested.partition, fetched, isolation), availability))
            }
            Err(ReadError::Leader(LeaderError::NotLeader)) if !request.leader_only => {
                Box::pin(self.read_at_leader(partition, &request)).await
            }
            Err(error) => Err(read_failed(&self.broker, partition, &request, &error)),
        }
    }

    /// A replaced leader lacks the newest offsets. If it called them out of range, the consumer would reset its
    /// position, and read the whole log again or skip records.
    async fn read_if_still_leader(
        &self,
        partition: &Arc<Partition>,
        request: ReadRequest,
    ) -> Result<Fetched, ReadError> {
        if self.has_current_metadata.get().is_none() {
            let clock = self.broker.host.clock();
            let waited = clock.timeout(METADATA_WAIT, self.broker.metadata.become_current(clock)).await;
            self.has_current_metadata.get_or_init(|| waited.is_ok());
        }
        match self.has_current_metadata.get() {
            Some(true) => partition.read(request).await,
            _ => Err(LeaderError::NotLeader.into()),
        }
    }

    fn checks_crcs(&self, partition: &Partition) -> bool {
        let config = &self.broker.config;
        partition.settings(&self.image, &config.server, config.node_id).checks_fetched_crcs
    }

    /// The response that sends a consumer to its preferred read replica, if it has one.
    fn redirect(
        &self,
        partition: &Partition,
        requested: &PartitionRequest,
    ) -> Option<(PartitionData, Offsets)> {
        let rack = self.rack.as_ref()?;
        let listener = &self.cx.listener().name;
        let near = |id: i32| {
            let broker = self.image.cluster.broker(id);
            broker
                .is_some_and(|b| b.rack.as_ref() == Some(rack) && !b.fenced && b.listener(listener).is_some())
        };
        let preferred = partition.preferred_reader(Offset(requested.fetch_offset), near)?;
        // If the consumer expects another epoch, the read returns the error.
        let is_current = [-1, partition.leader_epoch()].contains(&requested.current_leader_epoch);
        let offsets = is_current.then_some(partition.offsets())?;
        let data = PartitionData {
            preferred_read_replica: preferred,
            aborted_transactions: None,
            ..partition_response(requested.partition, Fetched::nothing(offsets), Isolation::ReadUncommitted)
        };
        Some((data, offsets))
    }
}
