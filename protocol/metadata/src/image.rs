//! The metadata image: the state that results from applying the metadata log up to an offset.
//!
//! An image is immutable and cheap to clone: each part is shared until a `Delta` changes it. A request uses one image
//! throughout, so it never sees a partial change.

use std::sync::Arc;

use protocol::messages::{FeatureLevelRecord, ProducerIdsRecord};

use crate::features::{KRAFT_VERSION, METADATA_VERSION};
use crate::{
    Acls, ClientQuotas, Cluster, Configs, DelegationTokens, Delta, Features, Record, ScramCredentials, Topics,
};

/// The cluster metadata at one offset. Equality compares the state and ignores the offset.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The offset of the next record to apply.
    pub end_offset: i64,
    pub features: Arc<Features>,
    pub cluster: Arc<Cluster>,
    pub topics: Arc<Topics>,
    pub configs: Arc<Configs>,
    pub client_quotas: Arc<ClientQuotas>,
    /// The first producer id that no broker has been given.
    pub next_producer_id: i64,
    pub acls: Arc<Acls>,
    pub scram: Arc<ScramCredentials>,
    pub delegation_tokens: Arc<DelegationTokens>,
    /// The state before the open metadata transaction (KIP-868). Publishers wait for the transaction to end.
    pub(crate) before_transaction: Option<Arc<Image>>,
}

impl PartialEq for Image {
    fn eq(&self, other: &Image) -> bool {
        self.features == other.features
            && self.cluster == other.cluster
            && self.topics == other.topics
            && self.configs == other.configs
            && self.client_quotas == other.client_quotas
            && self.next_producer_id == other.next_producer_id
            && self.acls == other.acls
            && self.scram == other.scram
            && self.delegation_tokens == other.delegation_tokens
            && self.before_transaction == other.before_transaction
    }
}

impl Image {
    /// Returns a copy with `records` applied. Unchanged data is shared.
    pub fn with<'a>(&self, records: impl IntoIterator<Item = &'a Record>) -> Image {
        let mut delta = Delta::new(self);
        for record in records {
            delta.apply(record);
        }
        delta.finish()
    }

    /// The image of a snapshot that covers the log up to `end_offset`.
    pub fn from_snapshot<'a>(records: impl IntoIterator<Item = &'a Record>, end_offset: i64) -> Image {
        Image { end_offset, ..Image::default().with(records) }
    }

    /// The same state with a different `kraft.version`, which a snapshot's metadata records do not contain.
    #[must_use]
    pub fn with_kraft_version(&self, level: i16) -> Image {
        let mut delta = Delta::new(self);
        delta.set_kraft_version(level);
        delta.finish()
    }

    /// Whether a metadata transaction is open. If so, callers must not act on this state.
    pub fn is_in_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }

    /// The records of a snapshot of this image, in Kafka's order and without `kraft.version`. Feature levels come
    /// first, because they determine how the other records are read.
    ///
    /// # Panics
    /// If a metadata transaction is open, because it may still be aborted.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        assert!(!self.is_in_transaction(), "no snapshot is taken inside a metadata transaction");
        let level = self.features.metadata_version();
        let feature = |(name, feature_level): (&protocol::Str, i16)| FeatureLevelRecord {
            name: name.clone(),
            feature_level,
            ..FeatureLevelRecord::default()
        };
        // A quorum control record carries the level of `kraft.version`.
        let (metadata, others): (Vec<_>, Vec<_>) = self
            .features
            .iter()
            .filter(|(name, _)| **name != *KRAFT_VERSION)
            .partition(|(name, _)| **name == *METADATA_VERSION);
        let features = metadata.into_iter().chain(others).map(feature).map(Record::from);
        let producer_ids = (self.next_producer_id > 0).then(|| {
            let record = ProducerIdsRecord {
                broker_id: -1,
                broker_epoch: -1,
                next_producer_id: self.next_producer_id,
                ..ProducerIdsRecord::default()
            };
            Record::from(record)
        });
        features
            .chain(self.cluster.records(level))
            .chain(self.topics.records(level))
            .chain(self.configs.records())
            .chain(self.client_quotas.records())
            .chain(producer_ids)
            .chain(self.acls.records())
            .chain(self.scram.records())
            .chain(self.delegation_tokens.records())
    }
}
