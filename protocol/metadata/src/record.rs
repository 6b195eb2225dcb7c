//! Metadata records: the types and versions that a cluster may write, and their encoding in the log.
//!
//! ```text
//!  value of a log record:  uvarint 1 (frame version) │ uvarint type │ uvarint version │ message
//! ```
//!
//! Invariant: `decode` returns only known, complete records. An unknown type or version is an error, and a node that
//! reads one must refuse to start. If it skipped the record, its image would differ from those of the other nodes.

use bytes::Bytes;
use protocol::batch::{Batch, BatchError, ControlRecord};
pub use protocol::messages::MetadataRecord as Record;
use protocol::messages::VotersRecord;
use protocol::{DecodeError, EncodeError, Str, bounds, record_frame};

use crate::{MetadataVersion, features};

/// A log record that this release cannot apply. The node must not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot read a metadata record: {0}; if a newer release wrote it, start this node with that release"
    )]
    Unreadable(#[from] DecodeError),
    #[error("cannot read a batch of quorum control records: {0}")]
    Batch(#[from] BatchError),
    #[error(
        "the metadata log finalizes {name} at level {level}, which this release does not support; start this \
         node with a newer release"
    )]
    UnsupportedLevel { name: Str, level: i16 },
}

/// The message version to write: the lowest that has every field supported by the finalized level.
pub fn version(record: &Record, level: MetadataVersion) -> i16 {
    match record {
        Record::RegisterBroker(_) => level.register_broker_record_version(),
        Record::Partition(_) | Record::PartitionChange(_) => level.partition_record_version(),
        // Kafka writes a registration change in the lowest version that has the field that changes.
        Record::BrokerRegistrationChange(change) if change.cordoned_log_dirs.is_some() => 3,
        Record::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => 2,
        Record::BrokerRegistrationChange(change) if change.in_controlled_shutdown != 0 => 1,
        _ => 0,
    }
}

/// Whether a log of this finalized level may contain the record. `decide` must not produce others.
pub fn is_known_at(record: &Record, level: MetadataVersion) -> bool {
    match record {
        Record::UserScramCredential(_) | Record::RemoveUserScramCredential(_) => level.has_scram(),
        Record::DelegationToken(_) | Record::RemoveDelegationToken(_) => level.has_delegation_tokens(),
        Record::ZkMigrationState(_) => level.has_migration_state(),
        Record::BeginTransaction(_) | Record::EndTransaction(_) | Record::AbortTransaction(_) => {
            level.has_transactions()
        }
        Record::RegisterController(_) => level.has_controller_registration(),
        Record::UnregisterController(_) => level.has_controller_unregistration(),
        Record::ClearElr(_) => level.has_eligible_leader_replicas(),
        Record::BrokerRegistrationChange(change) if change.cordoned_log_dirs.is_some() => {
            level.has_cordoned_log_dirs()
        }
        Record::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => {
            level.has_directory_assignment()
        }
        _ => true,
    }
}

/// Encodes the value of a log record. Fails if a field is set that the level does not support.
///
/// # Panics
/// If the level does not support the record type. Such a record must never be proposed.
pub fn encode(record: &Record, level: MetadataVersion) -> Result<Bytes, EncodeError> {
    assert!(
        is_known_at(record, level),
        "record type {} does not exist at metadata.version {}",
        record.key(),
        level.name()
    );
    record_frame::encode_metadata(record, version(record, level))
}

/// Reads the value of a log record.
pub fn decode(value: Bytes) -> Result<Record, Error> {
    let (record, _version) = record_frame::decode_metadata(value)?;
    match &record {
        Record::FeatureLevel(r) if !features::is_supported(&r.name, r.feature_level) => {
            Err(Error::UnsupportedLevel { name: r.name.detached(), level: r.feature_level })
        }
        _ => Ok(record),
    }
}

/// The last level of `kraft.version` in a control batch.
pub fn kraft_version(batch: &Batch) -> Result<Option<i16>, Error> {
    Ok(quorum(batch)?.0)
}

/// The last `kraft.version` and the last voter set in a control batch.
pub fn quorum(batch: &Batch) -> Result<(Option<i16>, Option<VotersRecord>), Error> {
    let (mut level, mut voters) = (None, None);
    for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
        match ControlRecord::read(&record?)? {
            Some(ControlRecord::KRaftVersion(found)) => level = Some(found.k_raft_version),
            Some(ControlRecord::KRaftVoters(found)) => voters = Some(found),
            _ => {}
        }
    }
    match level {
        Some(level) if !features::is_supported(features::KRAFT_VERSION, level) => {
            Err(Error::UnsupportedLevel { name: Str::from_static(features::KRAFT_VERSION), level })
        }
        level => Ok((level, voters)),
    }
}

#[cfg(test)]
mod tests;
