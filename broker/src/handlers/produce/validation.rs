//! Validates the batches of topics with schema validation, and chooses the error for the client.
//!
//! This runs in the ordered part of the request, so the next batch of the connection cannot overtake it.

use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::{AppendError, AppendRules, Batch};
use protocol::{ErrorCode, Str};

use super::Produce;
use super::verification::Refusal;
use crate::partition::Partition;
use crate::settings::validation::Validation;
use crate::validation::{Produced, ValidationError};

impl Produce<'_> {
    /// The inner result is that of `batch::validate_for_append`.
    pub(super) async fn validate(
        &self,
        partition: &Partition,
        validation: &Arc<Validation>,
        records: &Bytes,
        rules: &AppendRules,
    ) -> Result<Result<Batch, AppendError>, Refusal> {
        let produced = Produced {
            validation: Arc::clone(validation),
            records: records.clone(),
            rules: *rules,
            received: *self.received.get_or_init(|| self.broker.host.clock().now()),
        };
        let (code, error) = match self.broker.validator.validate(produced, partition.disk()).await {
            Ok(batch) => return Ok(Ok(batch)),
            Err(ValidationError::Batch(error)) => return Ok(Err(error)),
            Err(error @ ValidationError::RecordTooLarge { .. }) => {
                partition.metrics.invalid_schema.inc();
                (ErrorCode::InvalidRecord, error)
            }
            Err(error @ (ValidationError::Unavailable(_) | ValidationError::TimedOut)) => {
                partition.metrics.postponed_validations.inc();
                self.broker.validator.warn(&validation.topic, &error);
                // All clients retry after this error, and know that nothing was written. Kafka uses it in the same way
                // if it cannot verify a transaction.
                (ErrorCode::NotEnoughReplicas, error)
            }
        };
        Err((code, Some(Str::from(error.to_string()))))
    }
}
