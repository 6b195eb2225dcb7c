//! How many partitions a client may still create or delete (KIP-599, `controller_mutation_rate`).

use protocol::ErrorCode;

use super::Refusal;

/// The mutation quota available to one request. The client is charged afterwards.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    /// The number of partitions that the client may still create or delete; negative if it is over its quota. None if
    /// there is no quota, or if the request version has no error code for it.
    pub left: Option<f64>,
    /// Partitions created or deleted by this request.
    pub used: usize,
    /// Whether a topic was rejected because of the quota.
    pub has_refused: bool,
}

impl Allowance {
    /// Charges for creating or deleting a topic. One topic may exceed the quota; later ones are then rejected.
    pub(super) fn take(&mut self, partitions: usize) -> Result<(), Refusal> {
        if self.left.is_some_and(|left| left < self.used as f64) {
            self.has_refused = true;
            let message = "The throttling quota has been exceeded.";
            return Err(Refusal::new(ErrorCode::ThrottlingQuotaExceeded, message));
        }
        self.used += partitions;
        Ok(())
    }
}
