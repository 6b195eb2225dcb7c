//! Chooses between the bucket and the network for each batch.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use metadata::zones::Via;
use metadata::{Image, steering};
use protocol::batch::Batch;
use protocol::ids::PartitionId;
use protocol::messages::alter_partition_request::TopicData;
use settings::parcels::ParcelSettings;
use settings::topic_settings::TopicSettings;
use wire::Context;

use super::policy::{Arrival, Policy};
use super::queues::connection_key;
use super::savings::{Savings, gain_bytes};
use super::{EntryState, Parcels};

/// The part of a request's time-out that must remain for the append and the commit.
const COMMIT_TIME_MIN: Duration = Duration::from_millis(250);
/// `weir.replication.bucket.break.even.bytes` assumes replicas in this number of other zones.
const BREAK_EVEN_ZONES: usize = 2;

pub enum Transport {
    /// The batch travels in the append call.
    Direct,
    Bucket {
        receivers: Vec<i32>,
        saved_bytes: usize,
        is_forced: bool,
    },
}

impl Parcels {
    /// Whether this broker accepts batches for the partition as an entry.
    pub fn is_entry(&self, image: &Image, id: PartitionId, settings: &TopicSettings) -> bool {
        let own = self.logs.config.node_id;
        settings.via != Via::Network
            && settings.writes.mirror.is_none()
            && image.topics.partition(id.topic_id, id.partition).is_some_and(|it| it.isr.contains(&own))
    }

    /// Whether the connection's next batch for the partition must pass through its queue to stay in order.
    pub fn has_queue(&self, cx: &Context, id: PartitionId) -> bool {
        self.state.lock().queues.contains(&(connection_key(cx), id))
    }

    /// Locks the state, with settings that are at least as new as `image`.
    pub(super) fn state_at(&self, image: &Image) -> MutexGuard<'_, EntryState> {
        let mut state = self.state.lock();
        if state.settings_offset < image.end_offset {
            state.settings = ParcelSettings::of(image, &self.logs.config.server, self.logs.config.node_id);
            state.settings_offset = image.end_offset;
        }
        state
    }

    /// Counts a batch of a topic in the mode `auto`. Returns a change of its steering that the controller should make.
    pub fn steering_change(&self, image: &Image, id: PartitionId, batch: &Batch) -> Option<TopicData> {
        let topic = image.topics.by_id(id.topic_id)?;
        let (now, is_steered) = (self.logs.host.clock().now(), steering::saves(image, &topic.name));
        let break_even_bytes = self.state_at(image).settings.break_even_bytes;
        let mut all = self.savings.lock();
        if all.len() > 2 * image.topics.len() {
            all.retain(|id, _| image.topics.by_id(*id).is_some());
        }
        let savings = all.entry(topic.id).or_insert_with(|| Savings::new(now, is_steered));
        savings.observe(now, is_steered, gain_bytes(batch.size_bytes(), break_even_bytes)).then(|| {
            TopicData {
                topic_id: topic.id,
                steering_saves: if is_steered { -1 } else { 1 },
                ..Default::default()
            }
        })
    }

    /// Routes a batch, which may wait for at most `timeout`.
    pub fn route(
        self: &Arc<Self>,
        cx: &Context,
        image: &Image,
        (id, via): (PartitionId, Via),
        batch: &Batch,
        timeout: Duration,
    ) -> Transport {
        let (config, bytes) = (&self.logs.config, batch.size_bytes());
        let now = self.logs.host.clock().now();
        let isr = image.topics.partition(id.topic_id, id.partition).map_or(&[][..], |it| &it.isr[..]);
        let mut receivers: Vec<i32> = isr.iter().copied().filter(|id| *id != config.node_id).collect();
        receivers.sort_unstable();
        let racks = receivers.iter().filter_map(|id| image.cluster.broker(*id)?.rack.as_deref());
        let saved_bytes =
            bytes * racks.filter(|rack| Some(*rack) != config.rack.as_deref()).count() / BREAK_EVEN_ZONES;
        let is_forced = via == Via::Bucket;
        let mut guard = self.state_at(image);
        let settings = guard.settings;
        let state = &mut *guard;
        if self.bucket.is_none() && is_forced && !receivers.is_empty() {
            self.metrics.fallback_bytes.inc_by(bytes as u64);
            return Transport::Direct;
        }
        if self.bucket.is_none()
            || receivers.is_empty()
            || state.is_stopping
            || (!is_forced && saved_bytes == 0)
        {
            self.metrics.direct_bytes.inc_by(bytes as u64);
            return Transport::Direct;
        }
        let (uses_bucket, is_slowed) = if timeout < delay_max(&settings) + COMMIT_TIME_MIN {
            (false, true)
        } else {
            let policy = self.observe(state, cx, batch, is_forced);
            (policy.uses_bucket(), policy.is_slowed())
        };
        if is_slowed {
            self.metrics.count_direct_client(cx.client_id.as_deref().unwrap_or(""), bytes as u64);
        } else {
            state.demand.add(now, saved_bytes);
        }
        if !uses_bucket {
            self.metrics.direct_bytes.inc_by(bytes as u64);
            return Transport::Direct;
        }
        if state.uploads.is_bypassed() {
            if state.uploads.begin_probe(now) {
                drop(self.logs.host.spawn("parcel probe", Arc::clone(self).probe(settings.delivery_timeout)));
            }
            self.metrics.fallback_bytes.inc_by(bytes as u64);
            return Transport::Direct;
        }
        Transport::Bucket { receivers, saved_bytes, is_forced }
    }

    /// Shows a batch to the policy of its connection.
    fn observe<'a>(
        &self,
        state: &'a mut EntryState,
        cx: &Context,
        batch: &Batch,
        is_forced: bool,
    ) -> &'a Policy {
        let (clock, settings) = (self.logs.host.clock(), state.settings);
        let (now, delay_max) = (clock.now(), delay_max(&settings));
        let pays = state.demand.rate(now) * settings.window.as_secs_f64() >= settings.break_even_bytes as f64;
        let arrival = Arrival {
            bytes: batch.size_bytes(),
            has_queued: Parcels::are_queued(cx),
            is_late: clock.wall_ms().saturating_sub(batch.header.base_timestamp)
                > delay_max.as_millis() as i64,
        };
        let policy = state.policies.entry((connection_key(cx), is_forced)).or_insert_with(|| {
            self.changed.notify_one();
            if is_forced { Policy::forced(now, arrival) } else { Policy::new(now) }
        });
        policy.observe(now, arrival, delay_max, pays);
        policy
    }
}

/// The longest time for which the bucket delays a batch.
fn delay_max(settings: &ParcelSettings) -> Duration {
    settings.window + settings.delivery_timeout
}
