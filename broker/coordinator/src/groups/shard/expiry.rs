//! Deletes expired offsets and the offsets of deleted topics.
//!
//! | offsets of | retention starts |
//! |---|---|
//! | an empty group | when the last member left, or at the commit if that is later |
//! | a topic that the members no longer subscribe to | when the shard detected that, or at the commit if later |
//! | clients that are not members of a group | at the commit |
//!
//! A member that restarts therefore keeps its offsets, however old they are. Kafka counts from the commit in the second
//! case, and for consumer groups (KIP-848) also in the first.
//!
//! The offsets of a delivery do not expire while it exists, because it cannot continue without them.

use std::collections::BTreeMap;

use metadata::Image;
use metadata::deliveries::{self, Delivery};
use protocol::Str;

use super::GroupShard;
use crate::groups::group::Group;
use crate::groups::offsets::{OffsetAndMetadata, TopicPartition};
use crate::groups::turn::{Deadline, Effects};
use crate::machine::Moment;

/// By group and topic: the `timer_ms` since which a group with members has not read a topic that it has offsets for. A
/// load resets it.
pub(super) type UnreadTopics = BTreeMap<(Str, Str), i64>;

/// Whether a delivery reads this topic with this group, or sends its dead letters again with it. A pattern keeps all
/// its offsets, because it can change without a reset.
fn is_of_delivery(image: &Image, group: &str, topic: &str) -> bool {
    let Some(name) = group.strip_prefix(&deliveries::group_of("")) else { return false };
    match name.strip_suffix(".resend") {
        Some(name) => Delivery::named(image, name).is_some(),
        None => Delivery::named(image, name).is_some_and(|it| {
            it.value(deliveries::TOPIC).trim() == topic || !it.value(deliveries::TOPIC_PATTERN).is_empty()
        }),
    }
}

impl GroupShard {
    /// Deletes as many expired offsets as fit one batch. The rest is due immediately.
    pub(super) fn expire_offsets(&mut self, now: Moment, effects: &mut Effects) {
        self.note_unread(now);
        // The shard has missed the topics that were deleted before it loaded.
        self.forget_share_topics(now, |_| true, effects);
        let ids: Vec<Str> = self.groups.keys().cloned().collect();
        let mut is_cut_short = false;
        for id in ids {
            if effects.size_bytes() >= self.config.batch_bytes_max / 2 {
                is_cut_short = true;
                break;
            }
            let group = &self.groups[&id];
            let is_unused = group.is_unused();
            let expired = self.offsets.of_group(&id).filter(|(partition, committed)| {
                self.is_expired((&id, group), &partition.0, committed, now)
                    && !is_of_delivery(&self.image, &id, &partition.0)
                    && !self.offsets.is_unstable(&id, partition)
            });
            let expired: Vec<TopicPartition> = expired.map(|(partition, _)| partition.clone()).collect();
            self.forget_offsets(&id, &expired, effects);
            if is_unused && !self.offsets.has_any(&id) {
                self.forget_group(now, &id, effects);
            }
        }
        let wait_ms = if is_cut_short { 0 } else { self.config.retention_check_interval_ms };
        self.timers.set(Deadline::Expiry, now.timer_ms.saturating_add(wait_ms));
    }

    fn note_unread(&mut self, now: Moment) {
        let mut unread = UnreadTopics::new();
        for (id, group) in self.groups.iter().filter(|(_, group)| !group.is_empty()) {
            for ((topic, _), _) in
                self.offsets.of_group(id).filter(|((topic, _), _)| !group.is_reading(topic))
            {
                let key = (id.clone(), topic.clone());
                let since_ms = self.unread.get(&key).copied().unwrap_or(now.timer_ms);
                unread.insert(key, since_ms);
            }
        }
        self.unread = unread;
    }

    fn is_expired(
        &self,
        (id, group): (&Str, &Group),
        topic: &Str,
        committed: &OffsetAndMetadata,
        now: Moment,
    ) -> bool {
        let retention_ms = self.config.retention_ms;
        if !group.is_empty() {
            let since_ms = self.unread.get(&(id.clone(), topic.clone()));
            if since_ms.is_none_or(|since_ms| now.timer_ms.saturating_sub(*since_ms) < retention_ms) {
                return false;
            }
        }
        let since_ms = group.empty_since_ms().unwrap_or(i64::MIN).max(committed.commit_timestamp_ms);
        match committed.expire_timestamp_ms {
            Some(expires_ms) => now.earliest_ms >= expires_ms,
            None => now.earliest_ms.saturating_sub(since_ms) >= retention_ms,
        }
    }

    pub(super) fn forget_topics(&mut self, now: Moment, topics: &[Str], effects: &mut Effects) {
        self.forget_share_topics(now, |name| topics.contains(name), effects);
        let ids: Vec<Str> = self.offsets.groups().cloned().collect();
        for id in ids {
            let of_topics = self.offsets.partitions(&id).filter(|(topic, _)| topics.contains(topic));
            let gone: Vec<TopicPartition> = of_topics.cloned().collect();
            self.forget_offsets(&id, &gone, effects);
        }
    }
}
