//! Validates the batches that need a schema or another compression, and chooses the error for the client.
//!
//! This runs in the ordered part of the request, so the next batch of the connection cannot overtake it.

use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::{AppendError, AppendRules, Batch, validate_for_append};
use protocol::{ErrorCode, Str};
use replica::partition::Partition;
use settings::validation::Validation;

use super::Produce;
use super::verification::Refusal;
use crate::validation::{Produced, ValidationError, is_recompressed};

const RECOMPRESSION_BUSY: &str = "the broker is too busy to recompress the batch: retry, or use the topic's compression.type in the producer";

impl Produce<'_> {
    /// None if the batch needs the registry or another thread. Then `validate` decides.
    pub(super) fn validate_now(
        &self,
        validation: Option<&Arc<Validation>>,
        records: &Bytes,
        rules: &AppendRules,
    ) -> Option<Result<Batch, AppendError>> {
        match validation {
            _ if is_recompressed(records, rules) => None,
            None => Some(validate_for_append(records, rules)),
            Some(validation) => self.broker.validator.accept_now(validation, records, rules).map(Ok),
        }
    }

    /// The inner result is that of `batch::validate_for_append`.
    pub(super) async fn validate(
        &self,
        partition: &Partition,
        validation: Option<&Arc<Validation>>,
        records: &Bytes,
        rules: &AppendRules,
    ) -> Result<Result<Batch, AppendError>, Refusal> {
        let Some(validation) = validation else {
            let batch = (records.clone(), *rules);
            let checked = self.broker.validator.recompress(&partition.topic, batch, partition.disk()).await;
            // See below for the choice of the error.
            return checked.ok_or((ErrorCode::NotEnoughReplicas, Some(Str::from_static(RECOMPRESSION_BUSY))));
        };
        let produced = Produced {
            validation: Arc::clone(validation),
            records: records.clone(),
            rules: *rules,
            received: *self.received.get_or_init(|| self.broker.host.clock().now()),
        };
        let (code, error) = match self.broker.validator.validate(produced, partition.disk()).await {
            Ok(batch) => return Ok(Ok(batch)),
            Err(ValidationError::Batch(error)) => {
                self.broker.validator.log_rejection(&validation.topic, self.cx, &error);
                return Ok(Err(error));
            }
            Err(error @ ValidationError::RecordTooLarge { .. }) => {
                partition.metrics.invalid_schema.inc();
                self.broker.validator.log_rejection(&validation.topic, self.cx, &error);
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
