//! Who may write to a partition. Mirrors, pairs and Kinesis streams all restrict writes here, and nowhere else in a replica.
//!
//! | the topic is | records of producers | transaction markers |
//! |---|---|---|
//! | ordinary | accepted | accepted |
//! | in a pair that does not write | retried | accepted while the pair waits or is deposed |
//! | a copy | rejected; retried in the last step of a cut-over | accepted for an open transaction after copying has stopped |
//! | a stream | as the gate of the partition says | accepted |
//!
//! **Invariant:** the decisions are pure. A replica calls them under the lock of its log.

use std::sync::Arc;

use metadata::Image;
use metadata::config_layers::TopicConfigs;
use metadata::configs::Values;
use metadata::documents::{DocumentKind, Gate};
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR};
use metadata::pair::{self, Phase};
use protocol::config::Configs;
use protocol::ids::Offset;
use protocol::{ErrorCode, InternalTopic, Str};

/// When a copy of another cluster's topic ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyEnd {
    #[default]
    Never,
    /// Copying continues and producers are paused, because a cut-over is about to deny writes at the source.
    Waiting,
    /// Like `Complete`, but transactions stay open, so that copying can resume.
    Freezing,
    /// Like `Now`, but transactions stay open.
    Frozen,
    /// The copy ends when it has all records of the source.
    Complete,
    /// The copy ends at its current offset, because the source may be lost.
    Now,
    /// The cut-over is being reversed: locally written records are being copied to the source.
    Returning,
    /// The source is authoritative again and copying is suspended: its newer epochs would conflict with the copy's.
    Returned,
}

impl CopyEnd {
    /// The value of `weir.mirror.end`.
    pub fn parse(text: &str) -> CopyEnd {
        match text {
            "waiting" => CopyEnd::Waiting,
            "freezing" => CopyEnd::Freezing,
            "frozen" => CopyEnd::Frozen,
            "complete" => CopyEnd::Complete,
            "now" => CopyEnd::Now,
            "returning" => CopyEnd::Returning,
            "returned" => CopyEnd::Returned,
            _ => CopyEnd::Never,
        }
    }

    pub fn is_return(self) -> bool {
        matches!(self, CopyEnd::Returning | CopyEnd::Returned)
    }
}

/// The default accepts all writes.
#[derive(Clone, Debug, Default)]
pub struct WritePolicy {
    /// `weir.mirror`: the mirror that writes this topic; None for an ordinary topic.
    pub mirror: Option<Str>,
    /// `weir.mirror.end`
    pub copy_end: CopyEnd,
    /// The phase of the pair. None without a pair, and if the cluster writes the topic regardless of its phase.
    pub phase: Option<Phase>,
    /// The document that has the gates of a Kinesis stream.
    stream: Option<Arc<Values>>,
}

/// What a producer demands of the partition. Kafka's producers demand nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteConditions {
    /// The log must end here.
    pub expected_offset: Option<Offset>,
    /// This shard of a Kinesis stream must be open in the partition.
    stream_shard: Option<i32>,
}

impl WriteConditions {
    /// Decodes the fields of a request.
    #[inline]
    pub fn new(expected_offset: i64, stream_shard: i32) -> WriteConditions {
        WriteConditions {
            expected_offset: (expected_offset != -1).then_some(Offset(expected_offset)),
            stream_shard: (stream_shard >= 0).then_some(stream_shard),
        }
    }
}

/// A batch, and the state of the leader that receives it.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub kind: WriteKind,
    pub conditions: WriteConditions,
    pub partition: i32,
    pub leader_epoch: i32,
    pub is_copy_complete: bool,
    pub has_uncommitted_records: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    Records,
    /// The retry of a batch that the log has.
    Duplicate,
    Marker {
        ends_open_transaction: bool,
    },
}

/// Why the policy rejects a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteRefusal {
    /// To clients, the partition has no leader.
    #[error("this broker does not lead the partition")]
    Paused,
    #[error("{}", refusal_of_copy(.mirror))]
    Mirrored { mirror: Str },
    #[error("the shard is not open in this partition")]
    ClosedShard { leader_epoch: i32 },
    #[error(
        "no shard of the Kinesis stream uses this partition: write to another, or add shards with UpdateShardCount"
    )]
    IdlePartition,
}

fn refusal_of_copy(mirror: &str) -> String {
    match mirror.starts_with(pair::objects::DELETED_AT) {
        true => "the former primary has deleted this topic, and this cluster keeps it read-only: delete the topic, or \
                 delete its config weir.mirror to keep it"
            .to_owned(),
        false => format!(
            "this topic is a copy, which mirror {mirror} writes: produce to its source until the cut-over; if that \
             mirror is deleted, delete the topic's config weir.mirror to make it writable"
        ),
    }
}

impl WriteRefusal {
    pub fn code(&self) -> ErrorCode {
        match self {
            WriteRefusal::Paused => ErrorCode::NotLeaderOrFollower,
            WriteRefusal::Mirrored { .. } | WriteRefusal::IdlePartition => ErrorCode::PolicyViolation,
            WriteRefusal::ClosedShard { .. } => ErrorCode::FencedLeaderEpoch,
        }
    }

    /// Whether a retry cannot succeed, so that the producer needs an explanation.
    pub fn is_final(&self) -> bool {
        matches!(self, WriteRefusal::Mirrored { .. } | WriteRefusal::IdlePartition)
    }
}

impl WritePolicy {
    pub(super) fn of(
        image: &Image,
        server: &Configs,
        topic: &str,
        configs: &TopicConfigs<'_>,
    ) -> WritePolicy {
        if InternalTopic::of(topic).is_some() {
            // Only its coordinator writes to it.
            return WritePolicy::default();
        }
        let mirror = configs.own().and_then(|own| own.get(TOPIC_MIRROR)).filter(|name| !name.is_empty());
        let phase = image.configs.pair().and_then(|pair| {
            let takes_cut_records =
                pair.phase == Phase::Promoting && topic == pair::saved_topic(pair.promotion);
            let is_own = takes_cut_records || topic == server.string("weir.audit.topic");
            (!is_own || mirror.is_some()).then_some(pair.phase)
        });
        WritePolicy {
            mirror: mirror.cloned(),
            copy_end: CopyEnd::parse(&configs.value(TOPIC_END).to_string()),
            phase,
            stream: DocumentKind::Stream.find(&image.configs, topic).cloned(),
        }
    }

    /// Whether `decide` accepts every batch with these conditions, so that the caller need not describe it.
    #[inline]
    pub fn accepts_all(&self, conditions: WriteConditions) -> bool {
        !self.is_copy()
            && self.phase.is_none_or(Phase::accepts_writes)
            && self.stream.is_none()
            && conditions.stream_shard.is_none()
    }

    pub fn decide(&self, write: &Write) -> Result<(), WriteRefusal> {
        match write.kind {
            WriteKind::Records => {
                self.decide_producer(write.is_copy_complete).and_then(|()| self.decide_gate(write))
            }
            // It gets its offset although its shard has closed. It would otherwise go to a child too.
            WriteKind::Duplicate => self.decide_producer(write.is_copy_complete),
            WriteKind::Marker { ends_open_transaction } => self.decide_marker(write, ends_open_transaction),
        }
    }

    /// Whether producers may write at all.
    pub fn decide_producer(&self, is_copy_complete: bool) -> Result<(), WriteRefusal> {
        if self.phase.is_some_and(|phase| !phase.accepts_writes()) {
            return Err(WriteRefusal::Paused);
        }
        match &self.mirror {
            None => Ok(()),
            // If the return to the source fails, this partition accepts writes again.
            Some(_) if self.copy_end == CopyEnd::Returning => Err(WriteRefusal::Paused),
            // The last step of a cut-over may have finished for the rest of the cluster.
            Some(_) if is_copy_complete && self.copy_end != CopyEnd::Returned => Err(WriteRefusal::Paused),
            Some(mirror) => Err(WriteRefusal::Mirrored { mirror: mirror.clone() }),
        }
    }

    fn decide_marker(&self, write: &Write, ends_open_transaction: bool) -> Result<(), WriteRefusal> {
        match &self.mirror {
            // Decided transactions end, so that their records can be saved with their result.
            None if matches!(self.phase, Some(Phase::Waiting | Phase::Deposed)) => Ok(()),
            None => self.decide_producer(write.is_copy_complete),
            Some(_) if ends_open_transaction && (write.is_copy_complete || self.copy_end.is_return()) => {
                Ok(())
            }
            // This may be the retry of a marker that is not replicated yet, and that a new leader could still lose.
            Some(_) if self.copy_end == CopyEnd::Returning && write.has_uncommitted_records => {
                Err(WriteRefusal::Paused)
            }
            // The marker would take an offset that belongs to the source. Coordinators do not retry this error.
            Some(mirror) => Err(WriteRefusal::Mirrored { mirror: mirror.clone() }),
        }
    }

    fn decide_gate(&self, write: &Write) -> Result<(), WriteRefusal> {
        let gate = Gate::of(self.stream.as_deref(), write.partition);
        match write.conditions.stream_shard {
            Some(shard) if gate != Gate::Open(shard) => {
                Err(WriteRefusal::ClosedShard { leader_epoch: write.leader_epoch })
            }
            None if gate == Gate::Idle => Err(WriteRefusal::IdlePartition),
            _ => Ok(()),
        }
    }

    /// Whether the records come from the log of another cluster, with their offsets and leader epochs.
    #[inline]
    pub fn is_copy(&self) -> bool {
        self.mirror.is_some()
    }

    pub fn is_copy_ending(&self) -> bool {
        self.copy_end != CopyEnd::Never
    }

    /// Whether consumers may have read offsets in the other cluster that this copy will still get.
    pub fn has_consumers_ahead(&self) -> bool {
        self.phase.is_some_and(|phase| !phase.is_primary())
    }

    /// Whether the leader may remove committed records, after it has saved them in another topic.
    pub fn allows_cuts(&self) -> bool {
        matches!(self.phase, Some(Phase::Rejoining | Phase::Promoting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outcomes for records, a duplicate, the marker of an open transaction, and another marker.
    fn outcomes(policy: &WritePolicy, is_copy_complete: bool, shard: i32) -> String {
        let marker = |ends_open_transaction| WriteKind::Marker { ends_open_transaction };
        let conditions = WriteConditions::new(-1, shard);
        let outcome = |kind| {
            let write = Write {
                kind,
                conditions,
                partition: 0,
                leader_epoch: 3,
                is_copy_complete,
                has_uncommitted_records: true,
            };
            let Err(refusal) = policy.decide(&write) else { return "ok" };
            assert!(!policy.accepts_all(conditions), "{policy:?}");
            if refusal.is_final() { "never" } else { "retry" }
        };
        [WriteKind::Records, WriteKind::Duplicate, marker(true), marker(false)].map(outcome).join(" ")
    }

    #[test]
    fn a_pair_stops_records_before_markers() {
        for (phase, expected) in [
            (Phase::Primary, "ok ok ok ok"),
            (Phase::Draining, "ok ok ok ok"),
            (Phase::Waiting, "retry retry ok ok"),
            (Phase::Deposed, "retry retry ok ok"),
            (Phase::Sealed, "retry retry retry retry"),
            (Phase::Standby, "retry retry retry retry"),
        ] {
            let policy = WritePolicy { phase: Some(phase), ..WritePolicy::default() };
            assert_eq!(outcomes(&policy, false, -1), expected, "{phase:?}");
        }
    }

    #[test]
    fn a_copy_accepts_only_the_markers_that_its_source_will_not_send() {
        for (copy_end, is_complete, expected) in [
            (CopyEnd::Never, false, "never never never never"),
            (CopyEnd::Frozen, true, "retry retry ok never"),
            (CopyEnd::Returning, false, "retry retry ok retry"),
            (CopyEnd::Returned, true, "never never ok never"),
        ] {
            let policy = WritePolicy { mirror: Some("m".into()), copy_end, ..WritePolicy::default() };
            assert_eq!(outcomes(&policy, is_complete, -1), expected, "{copy_end:?}");
        }
    }

    #[test]
    fn a_closed_shard_rejects_only_new_records() {
        assert_eq!(outcomes(&WritePolicy::default(), false, 0), "ok ok ok ok");
        assert_eq!(outcomes(&WritePolicy::default(), false, 1), "retry ok ok ok");
    }
}
