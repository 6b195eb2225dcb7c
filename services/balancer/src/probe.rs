//! Times a request that passes the network, the threads and the disks of a broker.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use admin::service::{self, Refusal};
use admin::{Call, Client};
use futures_util::future::join_all;
use host::{Fs, OpenMode};
use protocol::CollectMap;

use crate::Balancer;

const FILE: &str = ".balancer-probe";
/// A slower disk or broker counts with this time.
const TIME_MAX: Duration = Duration::from_secs(2);

/// By broker.
type Times = BTreeMap<i32, Duration>;

admin::calls! {
    /// Syncs a file in each log directory.
    pub(crate) BalancerProbe -> Result<(), Refusal>;
    /// Probes all other brokers.
    pub(crate) BalancerProbePeers -> Result<Times, Refusal>;
}

impl Balancer {
    /// A broker cannot time its own network, so its fastest peer also measures.
    pub(crate) async fn probe_brokers(&self) -> Times {
        let times = self.probe_peers().await;
        let Some(peer) = times.iter().min_by_key(|(_, time)| **time).map(|(id, _)| *id) else { return times };
        let others = call(self.client(), peer, &BalancerProbePeers).await.unwrap_or_default();
        combine(times, peer, others)
    }

    pub(crate) async fn probe_peers(&self) -> Times {
        let image = self.config.broker.image();
        let peers = image.cluster.brokers().filter(|it| it.is_active() && it.id != self.config.node_id);
        let ids: Vec<i32> = peers.map(|it| it.id).collect();
        let client = self.connect().await;
        let probes: Vec<_> = ids.iter().map(|id| probe(client, *id)).collect();
        let times = join_all(probes).await;
        ids.into_iter().zip(times).filter_map(|(id, time)| Some((id, time?))).collect_map()
    }

    pub(crate) async fn probe_disks(&self) {
        let clock = self.config.host.clock();
        let probes: Vec<_> =
            self.config.broker.log_dirs().into_iter().map(|dir| self.probe_disk(dir)).collect();
        // Cancellation is safe: a disk job is never run by half.
        let _ = clock.timeout(TIME_MAX, join_all(probes)).await;
    }

    /// The broker itself handles disks that fail or stall.
    async fn probe_disk(&self, dir: PathBuf) {
        let disk = self.config.host.disk(&dir);
        let job = move |fs: &Fs| {
            let path = dir.join(FILE);
            let file = fs.open(&path, OpenMode::Create)?;
            let synced = file.write_all_at(&[0], 0).and_then(|()| file.sync());
            fs.remove_file(&path).and(synced)
        };
        if !disk.is_stalled() {
            let _ = disk.run_beside(job).await;
        }
    }
}

/// None if the broker refuses the probe.
async fn probe(client: &Client, broker: i32) -> Option<Duration> {
    let clock = client.host.clock();
    let began = clock.now();
    let result = call(client, broker, &BalancerProbe).await;
    Some(clock.now() - began).filter(|time| result.is_some() || *time >= TIME_MAX)
}

async fn call<C: Call<Refusal = Refusal>>(client: &Client, broker: i32, call: &C) -> Option<C::Reply> {
    service::reply_in(call, &client.call_broker(broker, &service::request(call)).await.ok()?).ok()
}

/// Prefers the times that `peer` has measured, because this broker may be the slow one. The peer has been the fastest.
fn combine(mut times: Times, peer: i32, of_peer: Times) -> Times {
    times.extend(of_peer);
    times.extend(times.values().min().copied().map(|fastest| (peer, fastest)));
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_network_of_the_measuring_broker_counts_only_for_that_broker() {
        let times = |all: &[(i32, u64)]| {
            all.iter().map(|(id, ms)| (*id, Duration::from_millis(*ms))).collect::<Times>()
        };
        let combined = combine(times(&[(2, 300), (3, 301)]), 2, times(&[(1, 300), (3, 2)]));
        assert_eq!(combined, times(&[(1, 300), (2, 2), (3, 2)]));
    }
}
