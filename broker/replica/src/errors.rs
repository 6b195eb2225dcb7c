//! Maps the errors of replicas and logs to Kafka's error codes.
//!
//! **Invariant:** the matches are exhaustive, so a new error does not compile until it has a code here.

use protocol::ErrorCode;
use protocol::batch::BatchError;
use storage::ProducerError;
use tiered::FindError;

use crate::cluster::producer_ids::NoProducerId;
use crate::partition::{AppendError, DeleteRecordsError, LeaderError, OffsetError, ReadError};

/// An error that has a Kafka error code.
pub trait Coded {
    fn code(&self) -> ErrorCode;
}

impl Coded for LeaderError {
    fn code(&self) -> ErrorCode {
        match self {
            LeaderError::NotLeader => ErrorCode::NotLeaderOrFollower,
            LeaderError::Fenced { .. } => ErrorCode::FencedLeaderEpoch,
            LeaderError::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
        }
    }
}

impl Coded for storage::AppendError {
    fn code(&self) -> ErrorCode {
        match self {
            storage::AppendError::Producer(error) => error.code(),
            storage::AppendError::Corrupt(_) => ErrorCode::CorruptMessage,
            storage::AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            storage::AppendError::OffsetsOutOfOrder { .. } | storage::AppendError::OffsetsExhausted => {
                ErrorCode::UnknownServerError
            }
            storage::AppendError::Io(_) => ErrorCode::KafkaStorageError,
            // The batch is in the log after a restart. See `Flush` below.
            storage::AppendError::AfterWrite(_) => ErrorCode::NotEnoughReplicasAfterAppend,
        }
    }
}

impl Coded for ProducerError {
    fn code(&self) -> ErrorCode {
        match self {
            ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            ProducerError::InvalidEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerError::InvalidTransactionState { .. } | ProducerError::NotInTransaction { .. } => {
                ErrorCode::InvalidTxnState
            }
            // Producers of all versions retry after this error.
            ProducerError::VerificationExpired { .. } => ErrorCode::NotEnoughReplicas,
            ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

impl Coded for AppendError {
    fn code(&self) -> ErrorCode {
        match self {
            AppendError::Leader(error) => error.code(),
            AppendError::Refused(refusal) => refusal.code(),
            AppendError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            AppendError::UnexpectedOffset { .. } => ErrorCode::OffsetOutOfRange,
            AppendError::Log(error) => error.code(),
            // The batch is in the log, and followers may have it. librdkafka takes KAFKA_STORAGE_ERROR to mean that the
            // batch was not written.
            AppendError::Flush(_) => ErrorCode::NotEnoughReplicasAfterAppend,
            AppendError::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl Coded for ReadError {
    fn code(&self) -> ErrorCode {
        match self {
            ReadError::Leader(error) => error.code(),
            ReadError::NotReplica(_) => ErrorCode::NotLeaderOrFollower,
            ReadError::OutOfRange => ErrorCode::OffsetOutOfRange,
            ReadError::MovedToBucket => ErrorCode::OffsetMovedToTieredStorage,
            ReadError::Io(error) if storage::Damage::of(error).is_some() => ErrorCode::CorruptMessage,
            // Kafka returns UNKNOWN_SERVER_ERROR, after which several clients stop.
            ReadError::Remote(_) => ErrorCode::KafkaStorageError,
            ReadError::Io(_) | ReadError::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl Coded for OffsetError {
    fn code(&self) -> ErrorCode {
        match self {
            OffsetError::Leader(error) => error.code(),
            OffsetError::NotAvailable => ErrorCode::OffsetNotAvailable,
            OffsetError::Io(error) if storage::Damage::of(error).is_some() => ErrorCode::CorruptMessage,
            OffsetError::Io(error) => match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(BatchError::RecordTooLarge { .. }) => ErrorCode::InvalidRecord,
                _ => ErrorCode::KafkaStorageError,
            },
            OffsetError::Remote(FindError::Batch(BatchError::RecordTooLarge { .. })) => {
                ErrorCode::InvalidRecord
            }
            OffsetError::Remote(_) | OffsetError::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl Coded for DeleteRecordsError {
    fn code(&self) -> ErrorCode {
        match self {
            DeleteRecordsError::Leader(error) => error.code(),
            DeleteRecordsError::OutOfRange => ErrorCode::OffsetOutOfRange,
            DeleteRecordsError::Io(_) => ErrorCode::KafkaStorageError,
            DeleteRecordsError::Disk(error) => error.code(),
        }
    }
}

impl Coded for host::DiskGone {
    fn code(&self) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}

impl Coded for NoProducerId {
    fn code(&self) -> ErrorCode {
        match self {
            // Kafka returns this while it waits for a block of ids. Clients retry.
            NoProducerId::NotYet => ErrorCode::CoordinatorLoadInProgress,
        }
    }
}
