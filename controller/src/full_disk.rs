//! Waits for space on the disk of the metadata log. The node keeps running meanwhile, and the other voters continue.

use std::time::Duration;

use host::{Clock, WarningLimiter};

const RETRY_WAIT: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct SpaceWait {
    clock: Clock,
    warnings: WarningLimiter,
}

impl SpaceWait {
    pub(crate) fn new(clock: &Clock) -> SpaceWait {
        SpaceWait { clock: clock.clone(), warnings: WarningLimiter::new(clock, 1, WARNING_INTERVAL) }
    }

    /// Returns when the next attempt is due.
    pub(crate) async fn pause(&self) {
        if self.warnings.admit().is_some() {
            tracing::error!(
                "the disk of the metadata log is full; this controller waits for free space (metadata.log.dir)"
            );
        }
        self.clock.sleep(RETRY_WAIT).await;
    }
}
