//! Automatic topic creation (`auto.create.topics.enable`), and the creation of the topics of streams groups.
//!
//! Any client can trigger the creation of an internal topic. For example, a monitor that reads `__consumer_offsets`
//! creates the topic that groups use.
//!
//! **Invariant:** at most one creation per name is in flight, and the total is bounded. Clients retry while the topic
//! does not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host::{Host, Instant, Mutex};
use metadata::{ConfigResource, Image};
use protocol::config::Configs;
use protocol::header::decode_response_header;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{ApiKey, Decoder, Encoder, ErrorCode, InternalTopic, Message, Str, bounds};
use wire::Context;

use crate::cluster::change_error::ChangeError;
use crate::cluster::controller_link::ControllerLink;
use crate::cluster::envelope::envelope;
use crate::cluster::metadata_cache::MetadataCache;

/// The most topics that one heartbeat of a streams group requests, so that it leaves room for other clients.
const STREAMS_TOPICS_MAX: usize = bounds::AUTO_CREATIONS_MAX / 4;

/// Tracks the topics whose creation is in progress.
pub struct AutoCreation {
    host: Host,
    server: Arc<Configs>,
    metadata: Arc<MetadataCache>,
    link: Arc<ControllerLink>,
    pending: Mutex<BTreeSet<Str>>,
    /// Internal topics that could not be created, and why. Their clients retry many times a second and see only a
    /// retriable error.
    refused: Mutex<BTreeMap<Str, String>>,
    /// The time and the reason of the last attempt for each topic, if it failed.
    failures: Mutex<BTreeMap<Str, (Instant, String)>>,
}

impl AutoCreation {
    pub fn new(
        host: &Host,
        server: &Arc<Configs>,
        metadata: &Arc<MetadataCache>,
        link: &Arc<ControllerLink>,
    ) -> AutoCreation {
        AutoCreation {
            host: host.clone(),
            server: Arc::clone(server),
            metadata: Arc::clone(metadata),
            link: Arc::clone(link),
            pending: Mutex::default(),
            refused: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Sends a CreateTopics request to the controller. Returns immediately.
    pub fn start(self: &Arc<Self>, requester: &Requester<'_>, names: Vec<Str>) {
        let image = self.metadata.current();
        self.spawn(requester, names.iter().map(|name| shape(&image, &self.server, &name.detached())));
    }

    /// Starts to create the repartition and changelog topics of a streams group, as many as fit one request. Returns
    /// the topics whose last attempt failed, with the reasons. They are tried again after `retry_after`.
    pub fn start_for_streams(
        self: &Arc<Self>,
        cx: &Context,
        topics: &[CreatableTopic],
        retry_after: Duration,
    ) -> Vec<String> {
        let now = self.host.clock().now();
        let failures = self.failures.lock();
        let mut due = Vec::new();
        let mut reasons = Vec::new();
        let mut partitions = 0;
        for topic in topics.iter().take(STREAMS_TOPICS_MAX) {
            let failure = failures.get(&topic.name);
            reasons.extend(failure.map(|(_, reason)| format!("{} ({reason})", topic.name)));
            partitions += i64::from(topic.num_partitions);
            let fits = due.is_empty() || partitions <= bounds::PARTITIONS_PER_REQUEST_MAX;
            if fits && failure.is_none_or(|(at, _)| now >= *at + retry_after) {
                due.push(CreatableTopic { name: topic.name.detached(), ..topic.clone() });
            }
        }
        drop(failures);
        self.spawn(&Requester::Client(cx), due.into_iter());
        reasons
    }

    fn spawn(self: &Arc<Self>, requester: &Requester<'_>, topics: impl Iterator<Item = CreatableTopic>) {
        let topics = self.claim(topics);
        if topics.is_empty() {
            return;
        }
        let client = match requester {
            Requester::Client(cx) => Some((*cx).clone()),
            Requester::Broker => None,
        };
        let this = Arc::clone(self);
        self.host.spawn_isolated("create topics", async move {
            let request = CreateTopicsRequest {
                topics,
                timeout_ms: bounds::FORWARD_TIMEOUT.as_millis() as i32,
                ..Default::default()
            };
            // The metadata shows the result. If the creation failed, the client retries.
            match this.create(client.as_ref(), &request).await {
                Ok(response) => {
                    let refusals = refusals(&response);
                    this.note_failures(&request.topics, &refusals);
                    this.warn_of_refusals(refusals);
                }
                Err(error) => logging::debug!(%error, "topics were not created automatically"),
            }
            this.release(&request.topics);
        });
    }

    async fn create(
        &self,
        client: Option<&Context>,
        request: &CreateTopicsRequest,
    ) -> Result<CreateTopicsResponse, ChangeError> {
        let Some(cx) = client else {
            return self.link.call_once(request).await.map_err(ChangeError::from);
        };
        let version = *ApiKey::CreateTopics.stable_versions().end();
        let mut body = Encoder::new();
        request.encode(&mut body, version).expect("the newest version carries everything");
        let body = body.into_bytes().expect("it has no file regions");
        let envelope = envelope(cx, ApiKey::CreateTopics, version, body).expect("a header can be encoded");
        let deadline = self.host.clock().now() + bounds::FORWARD_TIMEOUT;
        let response = self.link.forward(&envelope, deadline).await?;
        let mut input = Decoder::new(response);
        decode_response_header(&mut input, ApiKey::CreateTopics, version)
            .and_then(|_| CreateTopicsResponse::decode(&mut input, version))
            .map_err(ChangeError::from)
    }

    /// Marks topics as pending; returns those that were not.
    fn claim(&self, topics: impl Iterator<Item = CreatableTopic>) -> Vec<CreatableTopic> {
        let mut pending = self.pending.lock();
        let room = bounds::AUTO_CREATIONS_MAX - pending.len();
        topics.filter(|topic| pending.insert(topic.name.clone())).take(room).collect()
    }

    fn release(&self, topics: &[CreatableTopic]) {
        let mut pending = self.pending.lock();
        for topic in topics {
            pending.remove(&topic.name);
        }
    }

    fn note_failures(&self, attempted: &[CreatableTopic], refusals: &[(Str, String)]) {
        let mut failures = self.failures.lock();
        for topic in attempted {
            failures.remove(&topic.name);
        }
        if failures.len() + refusals.len() > bounds::AUTO_CREATIONS_MAX {
            // A topic that is still needed fails again with the next heartbeat.
            failures.clear();
        }
        let now = self.host.clock().now();
        failures.extend(refusals.iter().map(|(name, reason)| (name.clone(), (now, reason.clone()))));
    }

    /// Warns once per reason if an internal topic cannot be created. Groups and transactions need these topics.
    fn warn_of_refusals(&self, refusals: Vec<(Str, String)>) {
        for (name, reason) in refusals {
            let Some(internal) = InternalTopic::of(&name) else { continue };
            let mut refused = self.refused.lock();
            if refused.insert(name, reason.clone()).as_ref() != Some(&reason) {
                let setting = internal.replication_factor_setting();
                let factor = self.server.int(setting);
                logging::warn!(
                    "cannot create topic {}; its clients are waiting: {reason} ({setting}={factor})",
                    internal.name()
                );
            }
        }
    }
}

/// The principal that creates a topic and needs the permission to do so.
pub enum Requester<'a> {
    Client(&'a Context),
    /// This broker. Permission to use a group is enough to trigger creation of the offsets topic.
    Broker,
}

/// The creation request for this topic, according to the configuration.
pub fn shape(image: &Image, server: &Configs, name: &Str) -> CreatableTopic {
    let number = |setting: &str| {
        let applied = image.configs.value(&ConfigResource::cluster_default(), setting);
        applied.and_then(|text| text.parse().ok()).unwrap_or_else(|| server.int(setting))
    };
    let Some(internal) = InternalTopic::of(name) else {
        return CreatableTopic {
            name: name.clone(),
            num_partitions: number("num.partitions"),
            replication_factor: number("default.replication.factor") as i16,
            ..Default::default()
        };
    };
    let configs = internal.configs(|setting| server.value(setting).to_string());
    let config = |(name, value)| CreatableTopicConfig {
        name: Str::from_static(name),
        value: Some(Str::from(value)),
        ..Default::default()
    };
    CreatableTopic {
        name: name.clone(),
        num_partitions: server.int(internal.partitions_setting()),
        replication_factor: server.int(internal.replication_factor_setting()) as i16,
        configs: configs.into_iter().map(config).collect(),
        ..Default::default()
    }
}

/// Name and reason of each topic that the controller did not create.
fn refusals(response: &CreateTopicsResponse) -> Vec<(Str, String)> {
    let refusal = |topic: &CreatableTopicResult| {
        let error = ErrorCode::from_code(topic.error_code);
        // The topic already exists if another broker requested it concurrently.
        let is_refused = !matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists);
        let reason = || topic.error_message.as_ref().map_or_else(|| error.to_string(), Str::to_string);
        is_refused.then(|| (topic.name.detached(), reason()))
    };
    response.topics.iter().filter_map(refusal).collect()
}
