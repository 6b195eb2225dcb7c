//! The `request_percentage` quota, which throttles clients that use too much CPU time.
//!
//! A value of 100 is one processor. Followers are exempt.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;
use replica::cluster::metadata_cache::MetadataCache;
use security::{ClientQuotas, Rate};
use wire::Context;

pub struct RequestTimeQuotas {
    pub clock: Clock,
    pub metadata: Arc<MetadataCache>,
    pub quotas: Arc<ClientQuotas>,
}

impl wire::RequestTimeQuotas for RequestTimeQuotas {
    fn is_limited(&self, context: &Context) -> bool {
        if !self.metadata.has_request_time_quotas() || context.peer().is_follower() {
            return false;
        }
        let quotas = &self.metadata.current().client_quotas;
        let now = self.clock.now();
        self.quotas.limit(quotas, context, now, Rate::RequestPercentage).is_some()
    }

    fn charge(&self, context: &Context, taken: Duration) -> Duration {
        let quotas = &self.metadata.current().client_quotas;
        let now = self.clock.now();
        self.quotas.charge(quotas, context, now, Rate::RequestPercentage, taken.as_secs_f64() * 100.0)
    }
}
