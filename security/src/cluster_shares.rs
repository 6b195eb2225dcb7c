//! This broker's share of the cluster-wide rate limits of quotas and mirrors.
//!
//! ```text
//!   charge ─► usage, and whether the share was too small ─► heartbeat: demand ─► controller ─► new share ─► charge
//! ```
//!
//! A client whose partitions move, or that writes to only one broker, gets its full rate within a few heartbeats. Until
//! the controller assigns a share, a broker uses an equal part of the rate. A client that starts using another broker
//! can therefore exceed its rate by that part for one heartbeat interval.

use std::collections::BTreeMap;

use host::{Instant, Mutex};
use protocol::messages::broker_heartbeat_request::QuotaUse;
use protocol::messages::broker_heartbeat_response::QuotaShare;
use protocol::{CollectMap, Str};

/// The maximum number of accounts per heartbeat. Further accounts keep an equal share.
const USES_MAX: usize = 2000;
/// An account is removed after this many idle heartbeats, which frees its share for other brokers.
const IDLE_MAX: u32 = 3;
/// A throttled client's demand is unknown, so it is doubled until throttling stops or other brokers need as much.
const LACKING_FACTOR: f64 = 2.0;
const CONTENT_FACTOR: f64 = 1.25;

/// The usage of one account since the last heartbeat.
#[derive(Clone, Copy, Debug, Default)]
struct Use {
    limit: f64,
    share: Option<f64>,
    used: f64,
    lacks: bool,
    idle: u32,
}

#[derive(Debug, Default)]
struct State {
    /// The number of live brokers at the last heartbeat.
    brokers: usize,
    reported_at: Option<Instant>,
    /// Usage by account name.
    uses: BTreeMap<Str, Use>,
}

#[derive(Debug, Default)]
pub struct ClusterShares(Mutex<State>);

impl ClusterShares {
    /// Records usage and returns this broker's share of the limit, per second.
    pub fn rate(&self, account: &Str, limit: f64, amount: f64) -> f64 {
        let mut state = self.0.lock();
        let equal = limit / state.brokers.max(1) as f64;
        let account = state.uses.entry(account.clone()).or_default();
        if account.limit != limit {
            (account.limit, account.share) = (limit, None);
        }
        account.used += amount;
        account.share.unwrap_or(equal)
    }

    /// Records that a client of this account was throttled.
    pub fn lacks(&self, account: &Str) {
        if let Some(account) = self.0.lock().uses.get_mut(account) {
            account.lacks = true;
        }
    }

    /// The demand per second for each account, to be sent in a heartbeat.
    pub fn wanted(&self, now: Instant) -> Vec<QuotaUse> {
        let mut state = self.0.lock();
        let since = state
            .reported_at
            .replace(now)
            .map_or(1.0, |reported_at| (now - reported_at).as_secs_f64().max(0.001));
        state.uses.retain(|_, account| account.used > 0.0 || account.idle < IDLE_MAX);
        let mut wanted = Vec::new();
        for (name, account) in state.uses.iter_mut().take(USES_MAX) {
            let rate = account.used / since;
            let wants = if account.lacks {
                rate.max(account.share.unwrap_or_default()) * LACKING_FACTOR
            } else {
                rate * CONTENT_FACTOR
            };
            account.idle = if account.used > 0.0 { 0 } else { account.idle + 1 };
            (account.used, account.lacks) = (0.0, false);
            wanted.push(QuotaUse {
                account: name.clone(),
                limit: account.limit as i64,
                wanted: wants as i64,
                ..Default::default()
            });
        }
        wanted
    }

    /// Applies the shares that the controller assigned, and the current number of brokers.
    pub fn set(&self, shares: &[QuotaShare], brokers: usize) {
        let shares = shares.iter().map(|share| (&share.account, share.share)).collect_map();
        let mut state = self.0.lock();
        state.brokers = brokers;
        for (name, account) in &mut state.uses {
            if let Some(share) = shares.get(name) {
                account.share = Some(*share as f64);
            }
        }
    }
}
