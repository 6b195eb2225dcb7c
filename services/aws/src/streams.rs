//! Finds streams in the metadata, and writes and reads their shards at the leaders.

mod leaders;
mod outcome;
mod producers;
mod put;
mod read;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::streams::{Shard, ShardMap, shard_id};
use host::{Host, Mutex};
use metadata::config_layers::TopicConfigs;
use metadata::documents::{DocumentKind, Transaction};
use metadata::ownership::Owner;
use metadata::{Image, Topic};
use prometheus::IntGauge;
use protocol::Uuid;
use web::Budget;

use self::leaders::Leaders;
use self::producers::Producers;
pub(crate) use self::put::{NewRecord, OVERHEAD_BYTES};
pub(crate) use self::read::{Cursor, Limits, Page, Start};
use crate::error::{ApiError, Kind, Result};
use crate::kinesis::Subscriptions;
use crate::listener::ListenerConfig;
use crate::store::{Document, Store};

const CACHED_MAPS_MAX: usize = 1000;

/// A stream in one image.
#[derive(Clone)]
pub(crate) struct Stream {
    pub(crate) topic: Arc<Topic>,
    pub(crate) document: Document,
    pub(crate) map: Arc<ShardMap>,
}

/// The topics of coordinators and of the schema registry are not streams.
pub(crate) fn is_internal(name: &str) -> bool {
    Owner::of_topic_name(name).is_some()
}

/// Whether the Kinesis API leaves a topic out. The buffer of Firehose is a stream only for the puts of Firehose.
pub(crate) fn is_hidden(image: &Image, name: &str) -> bool {
    is_internal(name) || Owner::of_topic(image, name).is_some()
}

pub(crate) fn not_found(name: &str) -> ApiError {
    Kind::NotFound.error(format!("Stream {name} not found"))
}

impl Stream {
    pub(crate) fn read(image: &Image, name: &str) -> Result<Stream> {
        Stream::with_known_map(image, name, |_| None)
    }

    fn with_known_map(
        image: &Image,
        name: &str,
        known: impl FnOnce(Uuid) -> Option<Arc<ShardMap>>,
    ) -> Result<Stream> {
        let topic = image
            .topics
            .by_name(name)
            .filter(|_| !is_internal(name))
            .cloned()
            .ok_or_else(|| not_found(name))?;
        let document = Document::read(image, DocumentKind::Stream, name);
        let partitions = topic.partition_count();
        let map = match known(topic.id)
            .filter(|map| (map.version, map.partitions()) == (document.version, partitions))
        {
            Some(map) => map,
            None => Arc::new(ShardMap::read(name, partitions, document.version, &document.values)?),
        };
        Ok(Stream { topic, document, map })
    }

    /// Fails if the topic was deleted, also if it was created again.
    pub(crate) fn read_again(&self, image: &Image) -> Result<Stream> {
        image.topics.by_id(self.topic.id).ok_or_else(|| not_found(self.name()))?;
        Stream::with_known_map(image, self.name(), |_| Some(Arc::clone(&self.map)))
    }

    pub(crate) fn name(&self) -> &str {
        &self.topic.name
    }

    pub(crate) fn shard(&self, number: i32) -> Result<&Shard> {
        let missing = || {
            Kind::NotFound.error(format!(
                "Shard {} in stream {} does not exist",
                shard_id(number),
                self.name()
            ))
        };
        self.map.shards.get(&number).ok_or_else(missing)
    }

    /// A numeric config of the topic.
    pub(crate) fn config(&self, store: &Store, name: &str) -> i64 {
        TopicConfigs::new(&store.image(), &store.server, store.node_id, self.name())
            .value(name)
            .to_string()
            .parse()
            .unwrap_or(-1)
    }

    /// None if records do not expire by time.
    pub(crate) fn retention_ms(&self, store: &Store) -> Option<i64> {
        Some(self.config(store, "retention.ms"))
            .filter(|ms| *ms >= 0 && self.has_cleanup_policy(store, "delete"))
    }

    pub(crate) fn has_cleanup_policy(&self, store: &Store, policy: &str) -> bool {
        TopicConfigs::new(&store.image(), &store.server, store.node_id, self.name())
            .value("cleanup.policy")
            .to_string()
            .contains(policy)
    }

    /// The transaction also adds the partitions that the new map needs.
    pub(crate) fn change_map(&self, change: impl FnOnce(&mut ShardMap)) -> Transaction {
        let mut map = ShardMap::clone(&self.map);
        change(&mut map);
        let mut transaction = self.document.change(map.changes_to(&self.document.values));
        transaction
            .topic
            .iter_mut()
            .for_each(|topic| topic.added_partitions = map.partitions() - topic.partitions);
        transaction
    }
}

/// What the requests of a listener share.
pub(crate) struct Streams {
    pub(crate) host: Host,
    store: Arc<Store>,
    maps: Mutex<BTreeMap<Uuid, Arc<ShardMap>>>,
    pub(crate) leaders: Leaders,
    producers: Producers,
    pub(crate) responses: Budget,
    pub(crate) subscriptions: Subscriptions,
}

impl Streams {
    pub(crate) fn new(
        store: &Arc<Store>,
        config: &ListenerConfig,
        memory_bytes: usize,
        subscriptions: IntGauge,
    ) -> Streams {
        Streams {
            host: config.host.clone(),
            store: Arc::clone(store),
            maps: Mutex::default(),
            leaders: Leaders::new(config),
            producers: Producers::default(),
            responses: Budget::new(memory_bytes),
            subscriptions: Subscriptions::new(memory_bytes, subscriptions),
        }
    }

    pub(crate) fn known(&self, name: &str) -> Result<Stream> {
        let stream =
            Stream::with_known_map(&self.store.image(), name, |id| self.maps.lock().get(&id).cloned())?;
        let mut maps = self.maps.lock();
        if maps.insert(stream.topic.id, Arc::clone(&stream.map)).is_none() && maps.len() > CACHED_MAPS_MAX {
            maps.clear();
        }
        Ok(stream)
    }

    /// The current state of the same topic.
    pub(crate) fn renew(&self, stream: &Stream) -> Result<Stream> {
        Some(self.known(stream.name())?)
            .filter(|it| it.topic.id == stream.topic.id)
            .ok_or_else(|| not_found(stream.name()))
    }

    /// Something is missing only if it is still missing when this broker has caught up with the controller.
    pub(crate) async fn find(&self, look: &(dyn Fn() -> Result<Stream> + Sync)) -> Result<Stream> {
        match look() {
            Err(error) if error.kind == Kind::NotFound => self.store.catch_up().await.and_then(|()| look()),
            found => found,
        }
    }
}
