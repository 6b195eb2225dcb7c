//! Produces rejected and undeliverable records to the dead-letter topic of their group (KIP-1191).
//!
//! Waiting records stay in their own log, and the queue remembers only their offsets. A topic that is missing or full
//! therefore uses no memory; it stops its share-partitions at their lock limit.

mod batch;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use coordinator::share_partition::DeadLetters;
use host::Mutex;
use metadata::Topic;
use metadata::config_layers::TopicConfigs;
use protocol::batch::{Batch, BatchError, NO_TIMESTAMP};
use protocol::config::Value;
use protocol::messages::create_topics_request::CreatableTopicConfig;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::{CreateTopicsRequest, ProduceRequest};
use protocol::{ErrorCode, Str, bounds};
use replica::cluster::auto_creation;
use replica::cluster::change_error::ChangeError;
use replica::cluster::controller_link::ControllerLink;
use replica::partition::ReplayError;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::{PeerError, Peers};
use settings::topic_settings::TopicSettings;
use tokio::sync::Semaphore;
use wire::client::ClientSecurity;

use super::Queue;

const ENABLE: &str = "errors.deadletterqueue.group.enable";
/// Limits the batches in memory, and the connections that one slow topic occupies.
const WRITES_PER_TOPIC_MAX: usize = 4;
const PRODUCE_TIMEOUT_MS: i32 = 10_000;

#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error("the name must start with errors.deadletterqueue.topic.name.prefix ({0}) and not with __")]
    Name(String),
    #[error("the topic does not exist; create it or set errors.deadletterqueue.auto.create.topics.enable")]
    Missing,
    #[error("cannot create the topic: {0}")]
    Creation(ChangeError),
    #[error("the topic needs errors.deadletterqueue.group.enable=true")]
    NotEnabled,
    #[error("a topic with cleanup.policy=compact rejects letters without a key; set cleanup.policy=delete")]
    Compacted,
    #[error("cannot read the record: {0}")]
    Read(#[from] ReplayError),
    #[error("cannot decode the record: {0}")]
    Decode(#[from] BatchError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the leader responded with {0}")]
    Rejected(ErrorCode),
}

pub(super) struct Written {
    pub(super) records: u64,
    /// The letters below this offset are done.
    pub(super) end_offset: i64,
}

pub(super) struct DeadLetterWriter {
    logs: LocalLogs,
    link: Arc<ControllerLink>,
    peers: Peers,
    permits_by_topic: Mutex<BTreeMap<Str, Weak<Semaphore>>>,
}

impl DeadLetterWriter {
    pub(super) fn new(
        logs: &LocalLogs,
        link: &Arc<ControllerLink>,
        security: Option<ClientSecurity>,
    ) -> DeadLetterWriter {
        let peers = Peers::new(logs, security);
        DeadLetterWriter {
            logs: logs.clone(),
            link: Arc::clone(link),
            peers,
            permits_by_topic: Mutex::default(),
        }
    }

    /// Writes one batch with the first of the letters, and waits for its commit.
    pub(super) async fn write(
        &self,
        queue: &Queue,
        letters: &[DeadLetters],
        name: &Str,
        copies_records: bool,
    ) -> Result<Written, WriteError> {
        let permits = self.permits(name);
        let _permit = permits.acquire().await;
        self.prepare_topic(name).await?;
        let image = self.logs.metadata.current();
        let config = &self.logs.config;
        let topic = image.topics.by_name(name).ok_or(WriteError::Missing)?;
        if TopicConfigs::new(&image, &config.server, config.node_id, name).value(ENABLE)
            != Value::Boolean(true)
        {
            return Err(WriteError::NotEnabled);
        }
        let settings = TopicSettings::of(&image, &config.server, config.node_id, name);
        let mut format = batch::Format {
            copies_records,
            bytes_max: settings.batch_bytes_max.min(settings.log.segment_bytes as usize),
            record_bytes_max: settings.decompressed_record_bytes_max,
            compression: settings.compression.map(|codec| (codec, settings.compression_level)),
            timestamp: self.logs.host.clock().latest_ms(),
        };
        let mut result = self.write_batch(queue, letters, topic, format).await;
        if matches!(result, Err(WriteError::Rejected(ErrorCode::InvalidTimestamp))) {
            // The leader's clock differs from ours, so a retry with a timestamp would fail too.
            format.timestamp = NO_TIMESTAMP;
            result = self.write_batch(queue, letters, topic, format).await;
        }
        match result {
            Err(WriteError::Rejected(ErrorCode::InvalidRecord)) if settings.compacted => {
                Err(WriteError::Compacted)
            }
            result => result,
        }
    }

    async fn write_batch(
        &self,
        queue: &Queue,
        letters: &[DeadLetters],
        topic: &Topic,
        format: batch::Format,
    ) -> Result<Written, WriteError> {
        let (batch, end_offset) = batch::build(queue, letters, format).await?;
        let records = batch.as_ref().map_or(0, |batch| batch.header.record_count as u64);
        if let Some(batch) = batch {
            self.produce(topic, queue.key.partition % topic.partition_count().max(1), batch).await?;
        }
        Ok(Written { records, end_offset })
    }

    fn permits(&self, topic: &Str) -> Arc<Semaphore> {
        let mut by_topic = self.permits_by_topic.lock();
        by_topic.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let permits = Arc::new(Semaphore::new(WRITES_PER_TOPIC_MAX));
            by_topic.retain(|_, permits| permits.strong_count() > 0);
            by_topic.insert(topic.clone(), Arc::downgrade(&permits));
            permits
        })
    }

    /// Checks the name, and creates a missing topic if the broker's settings allow that.
    async fn prepare_topic(&self, name: &Str) -> Result<(), WriteError> {
        let image = self.logs.metadata.current();
        let configs = self.logs.configs(&image);
        let prefix = configs.value("errors.deadletterqueue.topic.name.prefix").to_string();
        if name.starts_with("__") || !name.starts_with(&prefix) {
            return Err(WriteError::Name(prefix));
        }
        let may_create =
            configs.value("errors.deadletterqueue.auto.create.topics.enable") == Value::Boolean(true);
        if may_create && image.topics.by_name(name).is_none() {
            self.create_topic(name).await.map_err(WriteError::Creation)?;
        }
        Ok(())
    }

    async fn create_topic(&self, name: &Str) -> Result<(), ChangeError> {
        let mut topic = auto_creation::shape(&self.logs.metadata.current(), &self.logs.config.server, name);
        topic.configs.push(CreatableTopicConfig {
            name: ENABLE.into(),
            value: Some("true".into()),
            ..Default::default()
        });
        let timeout_ms = bounds::FORWARD_TIMEOUT.as_millis() as i32;
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
        let response = self.link.call_once(&request).await?;
        let error = ErrorCode::from_code(response.topics.first().map_or(0, |topic| topic.error_code));
        if !matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
            return Err(ChangeError::Refused { code: error, message: None });
        }
        let clock = self.logs.host.clock();
        let deadline = clock.now() + bounds::FORWARD_TIMEOUT;
        self.logs.metadata.wait_for(clock, deadline, |image| image.topics.by_name(name).is_some()).await;
        Ok(())
    }

    async fn produce(&self, topic: &Topic, index: i32, batch: Batch) -> Result<(), WriteError> {
        let leader = topic.partition(index).ok_or(WriteError::Missing)?.leader;
        let partitions = vec![PartitionProduceData::new(index, &batch)];
        let request =
            ProduceRequest::new(-1, PRODUCE_TIMEOUT_MS, [(topic.name.clone(), topic.id, partitions)]);
        let result = self.peers.call(leader, &request).await?.into_partitions().next();
        match result.map_or(ErrorCode::UnknownServerError, |result| ErrorCode::from_code(result.error_code)) {
            ErrorCode::None => Ok(()),
            error => Err(WriteError::Rejected(error)),
        }
    }
}
