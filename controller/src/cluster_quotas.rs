//! Cluster-wide quotas. The active controller divides each quota among the brokers according to client demand.
//!
//! Brokers report demand in their heartbeats and receive their share in the response. Nothing is persisted: a new
//! active controller collects the demand again, and brokers keep their current shares until then.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;
use protocol::messages::broker_heartbeat_request::QuotaUse;
use protocol::messages::broker_heartbeat_response::QuotaShare;
use protocol::{CollectMap, Str};

/// How long a broker's reported demand remains valid.
const REPORT_VALIDITY: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct DemandReport {
    at: Instant,
    /// The demand per second, by account.
    wanted: BTreeMap<Str, i64>,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterQuotas(BTreeMap<i32, DemandReport>);

impl ClusterQuotas {
    /// Records a broker's demand and returns its shares.
    pub(crate) fn beat(&mut self, broker: i32, uses: &[QuotaUse], now: Instant) -> Vec<QuotaShare> {
        self.0.retain(|_, report| now - report.at < REPORT_VALIDITY);
        if uses.is_empty() {
            self.0.remove(&broker);
            return Vec::new();
        }
        let wanted = uses.iter().map(|own| (own.account.detached(), own.wanted)).collect();
        self.0.insert(broker, DemandReport { at: now, wanted });
        let share = |own: &QuotaUse| {
            let wanted = |(id, report): (&i32, &DemandReport)| Some((*id, *report.wanted.get(&own.account)?));
            let all: BTreeMap<i32, i64> = self.0.iter().filter_map(wanted).collect_map();
            let share = distribute(own.limit, &all).get(&broker).copied().unwrap_or_default();
            QuotaShare { account: own.account.clone(), share, ..Default::default() }
        };
        uses.iter().map(share).collect()
    }
}

/// While any demand is unmet, no broker gets more than its demand, except for a quarter of an equal share: an idle
/// broker may get traffic before its next heartbeat. Any surplus is divided equally.
fn distribute(limit: i64, wanted: &BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
    let mut by_want: Vec<(i64, i32)> = wanted.iter().map(|(id, wanted)| (*wanted, *id)).collect();
    by_want.sort_unstable();
    let mut left = limit.max(0);
    let mut shares = BTreeMap::new();
    let count = by_want.len() as i64;
    let least = left / (4 * count.max(1));
    for (others, (wanted, id)) in (0..count).rev().zip(by_want) {
        let share = wanted.max(least).min(left / (others + 1));
        left -= share;
        shares.insert(id, share);
    }
    shares.values_mut().for_each(|share| *share += left / count.max(1));
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_budget_is_distributed_fairly() {
        let shares = |wanted: &[i64]| {
            let wanted = (1..).zip(wanted.iter().copied()).collect();
            distribute(900, &wanted).into_values().collect::<Vec<_>>()
        };
        assert_eq!(shares(&[5000]), [900]);
        assert_eq!(shares(&[5000, 5000, 5000]), [300, 300, 300]);
        assert_eq!(shares(&[100, 5000, 5000]), [100, 400, 400]);
        assert_eq!(shares(&[120, 200]), [410, 490], "what is left over is everybody's");
        assert_eq!(shares(&[0, 5000]), [112, 788], "an idle broker keeps a share");
    }

    #[test]
    fn the_share_of_a_departed_broker_is_redistributed() {
        let mut quotas = ClusterQuotas::default();
        let uses =
            |wanted| [QuotaUse { account: Str::from_static("a"), limit: 1000, wanted, ..Default::default() }];
        let mut beat = |broker, wanted, at| {
            let now = Instant::from_start(Duration::from_secs(at));
            quotas.beat(broker, &uses(wanted), now).iter().map(|share| share.share).sum::<i64>()
        };
        assert_eq!(beat(1, 9000, 0), 1000);
        assert_eq!((beat(2, 9000, 1), beat(1, 9000, 2)), (500, 500));
        assert_eq!(beat(1, 9000, 12), 1000);
    }
}
