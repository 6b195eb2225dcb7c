//! The topic settings that the data path needs, in parsed form.
//!
//! **Invariant:** all values come from one Image. They are recomputed when its configs change, so a change applies to
//! the next request.

use std::sync::Arc;
use std::time::Duration;

use host::TimeBounds;
use metadata::config_layers::{ConfigLayers, TopicConfigs};
use metadata::configs::ResourceType;
use metadata::pair::Phase;
use metadata::zones::{VIA, Via};
use metadata::{Image, Mirror, steering};
use protocol::batch::{AppendRules, Compression, TimestampType};
use protocol::config::{Configs, Value};
use protocol::{InternalTopic, bounds};
use storage::{CleaningLags, LogConfig, Retention};

use crate::throttled_partitions::ThrottledPartitions;
use crate::tiering::{self, LogBackup, Tiering};
use crate::validation::Validation;
use crate::write_policy::WritePolicy;

/// A lag that no record reaches, and that cannot overflow.
const ENDLESS_LAG_MS: i64 = 1 << 50;
/// Kafka's default limit on the duration of a transaction.
const STANDBY_LAG_MS: i64 = 15 * 60 * 1000;

/// The effective settings of a topic on this broker.
#[derive(Clone, Debug)]
pub struct TopicSettings {
    pub batch_bytes_max: usize,
    /// `max.decompressed.message.bytes`
    pub decompressed_record_bytes_max: usize,
    pub compacted: bool,
    /// None if `cleanup.policy` lacks `delete`, and for internal topics, whose state stays valid regardless of age.
    pub retention: Option<Retention>,
    /// None without `remote.storage.enable`, and for internal topics.
    pub tiering: Option<Tiering>,
    /// None without `weir.remote.backup.enable` or without a store. `__consumer_offsets` needs no setting.
    pub backup: Option<LogBackup>,
    /// Tiering is off, and `remote.log.delete.on.disable` allows the deletion of the records in the bucket.
    pub deletes_remote: bool,
    /// `min.cleanable.dirty.ratio`
    pub cleanable_ratio_min: f64,
    pub cleaning_lags: CleaningLags,
    /// `delete.retention.ms`
    pub delete_retention_ms: i64,
    pub timestamp_type: TimestampType,
    pub timestamp_before_ms_max: i64,
    pub timestamp_after_ms_max: i64,
    /// None keeps the producer's compression.
    pub compression: Option<Compression>,
    pub compression_level: Option<i32>,
    pub min_insync_replicas: usize,
    /// `weir.replication.via`
    pub via: Via,
    /// The topic has the mode `auto`, and the size of its batches decides `via`.
    pub follows_savings: bool,
    /// `unclean.leader.election.enable`
    pub allows_unclean_election: bool,
    /// `weir.flush.on.acknowledge`: records are flushed before they are acknowledged.
    pub flush_on_acknowledge: bool,
    /// `weir.fetch.check.crcs`: batches are verified before they are sent to consumers.
    pub checks_fetched_crcs: bool,
    /// This broker's entries in `leader.replication.throttled.replicas`.
    pub leader_throttled: ThrottledPartitions,
    /// `follower.replication.throttled.replicas`
    pub follower_throttled: ThrottledPartitions,
    /// The partitions that the balancer moves to this broker.
    pub balancer_throttled: Vec<i32>,
    pub writes: WritePolicy,
    /// `file.delete.delay.ms`
    pub file_delete_delay: Duration,
    /// How long purged records stay on the disk. It is zero except in the copies of a standby.
    pub purge_grace: Duration,
    /// None if the topic does not validate schemas.
    pub validation: Option<Arc<Validation>>,
    pub log: LogConfig,
}

impl TopicSettings {
    /// The resources that have the name of a topic, and from which its settings are derived.
    pub const RESOURCE_TYPES: [ResourceType; 3] =
        [ResourceType::STREAM, ResourceType::TOPIC, ResourceType::STEERING];

    /// Whether the write policies of all topics may have changed.
    pub fn are_all_outdated(before: &Image, image: &Image) -> bool {
        before.configs.pair() != image.configs.pair()
    }

    pub fn of(image: &Image, server: &Configs, node_id: i32, topic: &str) -> TopicSettings {
        TopicLookup::new(image, server, node_id, topic).settings(topic)
    }

    /// Whether producers may send their batches to an in-sync follower, and wait there for the commit.
    #[inline]
    pub fn followers_take_writes(&self) -> bool {
        self.via != Via::Network
    }

    /// Whether those producers may depend on a low latency.
    #[inline]
    pub fn has_urgent_followers(&self) -> bool {
        self.via == Via::Auto
    }

    /// The validation rules for a produced batch.
    pub fn rules(&self, produce_version: i16, time: TimeBounds) -> AppendRules {
        AppendRules {
            produce_version,
            batch_bytes_max: self.batch_bytes_max,
            compacted: self.compacted,
            timestamp_type: self.timestamp_type,
            timestamp_before_ms_max: self.timestamp_before_ms_max,
            // The broker cannot detect future timestamps while its time is not confirmed.
            timestamp_after_ms_max: if time.is_known() { self.timestamp_after_ms_max } else { i64::MAX },
            now_ms: time.latest_ms,
            compression: self.compression,
            compression_level: self.compression_level,
            decompressed_bytes_max: bounds::DECOMPRESSED_BATCH_BYTES_MAX,
            decompressed_record_bytes_max: self.decompressed_record_bytes_max,
        }
    }
}

/// Reads the values of one topic as numbers.
struct TopicLookup<'a> {
    image: &'a Image,
    internal: Option<InternalTopic>,
    topic: TopicConfigs<'a>,
    broker: ConfigLayers<'a>,
    server: &'a Configs,
    node_id: i32,
}

impl<'a> TopicLookup<'a> {
    fn new(image: &'a Image, server: &'a Configs, node_id: i32, topic: &str) -> TopicLookup<'a> {
        TopicLookup {
            image,
            internal: InternalTopic::of(topic),
            topic: TopicConfigs::new(image, server, node_id, topic),
            broker: ConfigLayers::new(image, server, node_id),
            server,
            node_id,
        }
    }

    fn value(&self, name: &str) -> Value {
        self.topic.value(name)
    }

    fn long(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Long(value) => value,
            Value::Int(value) => i64::from(value),
            other => panic!("topic config {name} is not a number: {other:?}"),
        }
    }

    fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Value::Double(value) => value,
            other => panic!("topic config {name} is not a number: {other:?}"),
        }
    }

    fn text(&self, name: &str) -> String {
        self.value(name).to_string()
    }

    fn is_on(&self, name: &str) -> bool {
        self.value(name) == Value::Boolean(true)
    }

    fn settings(&self, topic: &str) -> TopicSettings {
        let compression = match self.text("compression.type").as_str() {
            "uncompressed" => Some(Compression::None),
            "gzip" => Some(Compression::Gzip),
            "snappy" => Some(Compression::Snappy),
            "lz4" => Some(Compression::Lz4),
            "zstd" => Some(Compression::Zstd),
            _ => None,
        };
        let level = match compression {
            Some(Compression::Gzip) => Some("compression.gzip.level"),
            Some(Compression::Lz4) => Some("compression.lz4.level"),
            Some(Compression::Zstd) => Some("compression.zstd.level"),
            _ => None,
        };
        let timestamp_type = match self.text("message.timestamp.type").as_str() {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        };
        let backup = self.backup();
        let via_of_file = Via::parse(&self.server.string(VIA));
        TopicSettings {
            batch_bytes_max: self.size("max.message.bytes") as usize,
            decompressed_record_bytes_max: self.size("max.decompressed.message.bytes") as usize,
            compacted: self.has_policy("compact"),
            retention: (self.internal.is_none() && self.has_policy("delete")).then(|| self.retention()),
            tiering: self.tiering(),
            backup,
            deletes_remote: !self.is_on("remote.storage.enable")
                && self.is_on("remote.log.delete.on.disable"),
            cleanable_ratio_min: self.double("min.cleanable.dirty.ratio"),
            cleaning_lags: CleaningLags {
                min_ms: self
                    .long("min.compaction.lag.ms")
                    .max(backup.map_or(0, LogBackup::compaction_lag_ms))
                    .max(self.pair_compaction_lag_ms(topic)),
                max_ms: self.long("max.compaction.lag.ms"),
            },
            delete_retention_ms: self.long("delete.retention.ms"),
            timestamp_type,
            timestamp_before_ms_max: self.long("message.timestamp.before.max.ms"),
            timestamp_after_ms_max: self.long("message.timestamp.after.max.ms"),
            compression,
            compression_level: level.map(|name| self.long(name) as i32),
            min_insync_replicas: self.size("min.insync.replicas").max(1) as usize,
            via: Via::of(self.image, topic, via_of_file),
            follows_savings: Via::configured(self.image, topic, via_of_file) == Via::Auto
                && steering::follows_savings(self.image, topic),
            allows_unclean_election: self.is_on("unclean.leader.election.enable"),
            flush_on_acknowledge: self.is_on("weir.flush.on.acknowledge"),
            checks_fetched_crcs: self.is_on("weir.fetch.check.crcs"),
            leader_throttled: self.throttled("leader.replication.throttled.replicas"),
            follower_throttled: self.throttled("follower.replication.throttled.replicas"),
            balancer_throttled: self.moved_here(topic),
            writes: WritePolicy::of(self.image, self.server, topic, &self.topic),
            file_delete_delay: Duration::from_millis(self.size("file.delete.delay.ms")),
            purge_grace: Mirror::purge_grace(self.image, topic).unwrap_or_default(),
            validation: self.topic.own().and_then(|values| Validation::of(topic, values)).map(Arc::new),
            log: self.log(),
        }
    }

    /// A fail-over may undo the last transactions of a copy, so they must not have replaced earlier values.
    fn pair_compaction_lag_ms(&self, topic: &str) -> i64 {
        let is_copy = self.image.configs.pair().is_some() && Mirror::of_topic(self.image, topic).is_some();
        match self.may_have_unsaved_records() {
            true => ENDLESS_LAG_MS,
            false if is_copy => STANDBY_LAG_MS.min(self.long("max.compaction.lag.ms")),
            false => 0,
        }
    }

    /// Whether the other cluster of a pair may be the primary without having all records of this one.
    fn may_have_unsaved_records(&self) -> bool {
        let phase = self.image.configs.pair().map(|pair| pair.phase);
        self.internal.is_none() && matches!(phase, Some(Phase::Waiting | Phase::Deposed | Phase::Rejoining))
    }

    fn moved_here(&self, topic: &str) -> Vec<i32> {
        let mut moves = metadata::balancer::moves_of(&self.image.configs, topic);
        moves.retain(|_, note| note.is_fetched_by(self.node_id));
        moves.into_keys().collect()
    }

    fn throttled(&self, name: &str) -> ThrottledPartitions {
        ThrottledPartitions::parse(&self.text(name), self.node_id)
    }

    fn has_policy(&self, wanted: &str) -> bool {
        match self.internal {
            Some(internal) => internal.cleanup_policy() == wanted,
            None => self.text("cleanup.policy").split(',').any(|policy| policy == wanted),
        }
    }

    fn size(&self, name: &str) -> u64 {
        u64::try_from(self.long(name)).unwrap_or(0)
    }

    fn retention(&self) -> Retention {
        if self.may_have_unsaved_records() {
            return tiering::limits(-1, -1);
        }
        tiering::limits(self.long("retention.ms"), self.long("retention.bytes"))
    }

    /// The controller rejects compaction for a tiered topic, but the default of the brokers can change later.
    fn tiering(&self) -> Option<Tiering> {
        (self.internal.is_none() && self.is_on("remote.storage.enable")).then(|| {
            let copies = !self.is_on("remote.log.copy.disable") && !self.has_policy("compact");
            Tiering::new(|name| self.long(name), copies, !self.text("weir.remote.restored.from").is_empty())
        })
    }

    fn backup(&self) -> Option<LogBackup> {
        let is_wanted = match self.internal {
            Some(internal) => internal == InternalTopic::ConsumerOffsets,
            None => self.is_on("weir.remote.backup.enable") && !self.is_on("remote.storage.enable"),
        };
        (is_wanted && self.server.bool("remote.log.storage.system.enable")).then(|| {
            let regular =
                Duration::from_millis(self.server.long("weir.remote.backup.interval.ms").unsigned_abs());
            let copy_delay_ms_max = Some(self.long("weir.remote.copy.max.delay.ms")).filter(|ms| *ms >= 0);
            LogBackup {
                interval: LogBackup::interval(regular, copy_delay_ms_max),
                has_copy_delay: copy_delay_ms_max.is_some(),
                is_restored: self.internal.is_none() && !self.text("weir.remote.restored.from").is_empty(),
            }
        })
    }

    /// A compacted log rolls segments within `max.compaction.lag.ms`, because the active segment is not compacted.
    fn segment_ms(&self) -> i64 {
        let segment_ms = self.long("segment.ms");
        let lag_ms = self.long("max.compaction.lag.ms");
        if self.has_policy("compact") && lag_ms > 0 { segment_ms.min(lag_ms) } else { segment_ms }
    }

    /// Reads a dynamic broker setting.
    fn producer_expiration(&self) -> Duration {
        match self.broker.value("producer.id.expiration.ms") {
            Value::Int(millis) => Duration::from_millis(u64::try_from(millis).unwrap_or(0)),
            other => panic!("producer.id.expiration.ms is not a number: {other:?}"),
        }
    }

    fn log(&self) -> LogConfig {
        LogConfig {
            segment_bytes: match self.value("internal.segment.bytes") {
                Value::Int(bytes) => u64::try_from(bytes).unwrap_or(0),
                _ => self.size("segment.bytes"),
            },
            segment_ms: self.segment_ms(),
            segment_jitter_ms: self.long("segment.jitter.ms"),
            preallocate: self.is_on("preallocate"),
            segment_index_bytes: self.size("segment.index.bytes"),
            index_interval_bytes: self.size("index.interval.bytes"),
            flush_messages: self.long("flush.messages"),
            flush_ms: self.long("flush.ms"),
            producer_expiration: self.producer_expiration(),
            failover_epoch: self.image.configs.pair().map_or(0, |pair| pair.failover_epoch),
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::Record;
    use protocol::messages::ConfigRecord;
    use protocol::{Str, config};

    use super::*;

    fn config(kind: i8, resource: &str, name: &str, value: &str) -> Record {
        Record::from(ConfigRecord {
            resource_type: kind,
            resource_name: Str::from(resource),
            name: Str::from(name),
            value: Some(Str::from(value)),
            ..Default::default()
        })
    }

    #[test]
    fn the_most_specific_config_applies_and_changes_take_effect() {
        let server = Configs::parse(config::server(), [("message.max.bytes", "5000")]).expect("valid");
        let image = Image::default();
        let of = |image: &Image| TopicSettings::of(image, &server, 1, "t");
        assert_eq!(of(&image).batch_bytes_max, 5000);
        assert_eq!(of(&image).log.segment_ms, 7 * 24 * 3_600_000, "log.roll.hours, in ms");
        let image =
            image.with(&[config(4, "", "message.max.bytes", "6000"), config(4, "", "log.roll.hours", "2")]);
        assert_eq!(of(&image).batch_bytes_max, 6000, "the dynamic default of all brokers");
        assert_eq!(of(&image).log.segment_ms, 2 * 3_600_000);
        let image = image
            .with(&[config(4, "1", "message.max.bytes", "7000"), config(4, "2", "message.max.bytes", "1")]);
        assert_eq!(of(&image).batch_bytes_max, 7000, "this broker's own");
        let topic = [
            config(2, "t", "max.message.bytes", "8000"),
            config(2, "t", "message.timestamp.type", "LogAppendTime"),
            config(2, "t", "cleanup.policy", "delete,compact"),
            config(2, "t", "compression.type", "zstd"),
            config(2, "t", "weir.flush.on.acknowledge", "true"),
        ];
        let settings = of(&image.with(&topic));
        assert_eq!(settings.batch_bytes_max, 8000);
        assert_eq!(settings.timestamp_type, TimestampType::LogAppendTime);
        assert!(settings.compacted && settings.flush_on_acknowledge);
        assert_eq!((settings.compression, settings.compression_level), (Some(Compression::Zstd), Some(3)));
    }
}
