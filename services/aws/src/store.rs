//! Reads documents from this broker's metadata, and changes them through the controller.
//!
//! **Invariant:** a change applies only to the versions that it has read, and returns when this broker has seen it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Instant};
use metadata::acls::Authorizer;
use metadata::config_layers::ConfigLayers;
use metadata::configs::Values;
use metadata::documents::{DocumentChange, DocumentKind, Fields, Outcome, TopicChange, Transaction};
use metadata::{Image, Topic};
use protocol::config::Configs;
use protocol::ids::PartitionId;
use security::AuditLog;
use serde::de::DeserializeOwned;
use wire::BoxFuture;

use crate::error::{ApiError, Kind, Result};

/// Long enough for the election of another controller.
const CHANGE_WAIT: Duration = Duration::from_secs(8);
const CATCH_UP_WAIT: Duration = Duration::from_secs(3);
const RETRY_WAIT: Duration = Duration::from_millis(100);

pub type Condition<'a> = &'a (dyn Fn(&Image) -> bool + Sync);

/// The broker of this process.
pub trait LocalBroker: Send + Sync {
    /// No replica has newer settings.
    fn image(&self) -> Arc<Image>;

    /// Waits for an image that is applied to the replicas. None after the deadline.
    fn wait_for<'a>(
        &'a self,
        deadline: Instant,
        condition: Condition<'a>,
    ) -> BoxFuture<'a, Option<Arc<Image>>>;

    /// None if the outcome is unknown.
    fn commit<'a>(
        &'a self,
        transaction: &'a Transaction,
        deadline: Instant,
    ) -> BoxFuture<'a, Option<Outcome>>;

    /// The committed end of a log after all appends that have passed an earlier gate. None unless this broker leads.
    fn durable_end(&self, partition: PartitionId) -> BoxFuture<'_, Option<i64>>;

    /// When the log directory of this broker was formatted.
    fn formatted_ms(&self) -> BoxFuture<'_, Option<i64>>;

    fn is_ready(&self) -> bool;

    fn reboot(&self);
}

/// What the service has on every broker, with or without the listener.
pub struct Store {
    pub host: Host,
    pub broker: Box<dyn LocalBroker>,
    pub node_id: i32,
    pub cluster_id: String,
    pub server: Arc<Configs>,
    /// The same with the settings that have no definition.
    pub properties: BTreeMap<String, String>,
    pub authorizer: Authorizer,
    pub audit_log: Option<Arc<AuditLog>>,
    /// When the last successful request for the controller's offset was sent.
    pub caught_up: tokio::sync::Mutex<Instant>,
    /// Set when the schema registry of this broker has opened its port.
    pub registry_port: std::sync::OnceLock<admin::service::RegistryPort>,
}

/// Computes a transaction from an image. It runs again after a concurrent change.
pub(crate) type Decide<'a> = &'a mut (dyn FnMut(&Image) -> Result<Transaction> + Send);

fn no_controller() -> ApiError {
    Kind::Unavailable.error("No controller has responded in time; a change may or may not be stored")
}

impl Store {
    pub(crate) fn image(&self) -> Arc<Image> {
        self.broker.image()
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.host.clock().wall_ms()
    }

    pub(crate) fn layers<'a>(&'a self, image: &'a Image) -> ConfigLayers<'a> {
        ConfigLayers::new(image, &self.server, self.node_id)
    }

    pub(crate) async fn wait_for(&self, limit: Duration, condition: Condition<'_>) -> Option<Arc<Image>> {
        self.broker.wait_for(self.host.clock().now() + limit, condition).await
    }

    pub(crate) fn new_uuid(&self) -> String {
        uuid(&format!("{:032x}", self.host.entropy().u128()))
    }

    /// Waits until this broker has all changes that any node has confirmed before. Concurrent callers share a request.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        if !self.image().features.has_weir_formats_2() {
            return Ok(());
        }
        let (clock, called) = (self.host.clock(), self.host.clock().now());
        let work = async {
            let mut last = self.caught_up.lock().await;
            if *last <= called {
                let sent = clock.now();
                self.commit(&Transaction::default(), sent + CATCH_UP_WAIT).await?;
                *last = sent;
            }
            Ok(())
        };
        let result = clock.timeout(CATCH_UP_WAIT, Box::pin(work)).await.ok().and_then(Result::ok);
        result.ok_or_else(|| {
            Kind::Unavailable.error(
                "This node cannot reach a controller, or that runs an earlier release, or this node is still \
                 applying changes",
            )
        })
    }

    pub(crate) async fn update(&self, decide: Decide<'_>) -> Result<()> {
        let deadline = self.host.clock().now() + CHANGE_WAIT;
        loop {
            let transaction =
                Transaction { transaction_id: self.host.entropy().u64(), ..decide(&self.image())? };
            match self.commit(&transaction, deadline).await? {
                Outcome::Done(_) => return Ok(()),
                Outcome::Outdated(_) => {}
                Outcome::Invalid(why) => return Kind::Invalid.fail(why),
            }
        }
    }

    async fn commit(&self, transaction: &Transaction, deadline: Instant) -> Result<Outcome> {
        while self.host.clock().now() < deadline {
            let Some(outcome) = self.broker.commit(transaction, deadline).await else {
                self.host.clock().sleep(RETRY_WAIT).await;
                continue;
            };
            if let Outcome::Done(end) | Outcome::Outdated(end) = outcome {
                self.broker
                    .wait_for(deadline, &|image| image.end_offset >= end)
                    .await
                    .ok_or_else(no_controller)?;
            }
            return Ok(outcome);
        }
        Err(no_controller())
    }
}

/// Takes at least 32 hexadecimal digits.
pub(crate) fn uuid(hex: &str) -> String {
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32]].join("-")
}

pub(crate) fn set(name: impl Into<String>, value: impl ToString) -> (String, Option<String>) {
    (name.into(), Some(value.to_string()))
}

/// One version of a document. It is empty if the document does not exist.
#[derive(Clone)]
pub(crate) struct Document {
    kind: DocumentKind,
    pub(crate) name: String,
    pub(crate) version: i64,
    pub(crate) values: Arc<Values>,
    topic: Option<Arc<Topic>>,
}

impl Document {
    pub(crate) fn read(image: &Image, kind: DocumentKind, name: &str) -> Document {
        let values = kind.find(&image.configs, name).cloned().unwrap_or_default();
        let topic = image.topics.by_name(name).filter(|_| kind == DocumentKind::Stream).cloned();
        Document { kind, name: name.to_owned(), version: kind.version(&image.configs, name), values, topic }
    }

    pub(crate) fn other(image: &Image, name: &str) -> Document {
        Document::read(image, DocumentKind::Other, name)
    }

    /// The names of such documents that start with `prefix`, without it.
    pub(crate) fn names<'a>(image: &'a Image, prefix: &str) -> Vec<&'a str> {
        DocumentKind::Other.all(&image.configs).filter_map(|(name, _)| name.strip_prefix(prefix)).collect()
    }

    pub(crate) fn exists(&self) -> bool {
        self.version > 0
    }

    pub(crate) fn text(&self, field: &str) -> Option<&str> {
        self.values.get(field).map(|value| value.as_str())
    }

    /// The default if the field is missing.
    pub(crate) fn json<T: DeserializeOwned + Default>(&self, field: &str) -> T {
        self.text(field).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// The fields that start with `prefix`, without it.
    pub(crate) fn with_prefix(&self, prefix: &str) -> Vec<(&str, &str)> {
        self.values
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
            .collect()
    }

    pub(crate) fn change(&self, fields: Fields) -> Transaction {
        let topic = self.topic.as_ref().map(|topic| TopicChange {
            name: self.name.clone(),
            id: topic.id.to_string(),
            partitions: topic.partition_count(),
            added_partitions: 0,
        });
        let change =
            DocumentChange { kind: self.kind, name: self.name.clone(), version: self.version, fields };
        Transaction { documents: vec![change], topic, ..Transaction::default() }
    }

    /// Without fields, it deletes the document.
    pub(crate) fn replace(&self, fields: Fields) -> Transaction {
        self.change(self.values.keys().map(|name| (name.to_string(), None)).chain(fields).collect())
    }
}
