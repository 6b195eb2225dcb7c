//! Runs any simulation in three zones, with replication through the bucket and clients that stay in their zones.

use std::time::Duration;

use bucket::Operation;
use bucket::sim::{Faults, Outage, SimStore};
use metadata::zones::VIA;

use super::Cluster;
use super::client::Client;
use super::connections::Endpoints;
use super::tiered::requests::configure;

pub const COUNT: i32 = 3;
/// A seed with this bit selects `Replication::Changing`.
pub const CHANGING: u64 = 1 << 62;
/// A seed with this bit selects `Replication::Bucket`, as `WEIR_SIM_VIA=bucket` does for all seeds.
pub const BUCKET: u64 = 1 << 61;
/// The resource of the configs that all brokers share.
pub const CLUSTER_DEFAULT: (i8, &str) = (4, "");

/// Events in `Outcome::happened`.
pub const THROUGH_BUCKET: &str = "a byte went through the bucket";
pub const FELL_BACK: &str = "a byte fell back to the network";

const SETTINGS: &[(&str, &str)] = &[
    (VIA, "bucket"),
    ("weir.replication.bucket.window.ms", "5"),
    ("weir.replication.bucket.timeout.ms", "100"),
    ("weir.replication.bucket.break.even.bytes", "50"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    OfLayout,
    Bucket,
    /// The store has faults, and the default of `weir.replication.via` changes.
    Changing,
}

impl Replication {
    pub(super) fn of(seed: u64) -> Replication {
        if seed & CHANGING != 0 {
            Replication::Changing
        } else if seed & BUCKET != 0 || std::env::var("WEIR_SIM_VIA").is_ok_and(|via| via == "bucket") {
            Replication::Bucket
        } else {
            Replication::OfLayout
        }
    }

    pub(super) fn settings(self) -> &'static [(&'static str, &'static str)] {
        if self == Replication::OfLayout { &[] } else { SETTINGS }
    }
}

impl Cluster {
    /// All bytes that brokers have sent to brokers in other racks.
    pub fn bytes_between_zones(&self) -> u64 {
        let pairs = self.brokers.iter().flat_map(|from| self.brokers.iter().map(move |to| (from, to)));
        let apart = pairs.filter(|(from, to)| (from.0 - to.0) % self.layout.racks != 0);
        apart.map(|(from, to)| self.world.delivered_bytes(&from.1, &to.1)).sum()
    }

    /// Starts the faults of `Replication::Changing`. They end when the client is stopped.
    pub(super) fn disturb_replication(&self, client: &Client) {
        if self.replication == Replication::Changing {
            let (host, client) = (self.world.host(), client.through(Endpoints::of(self).connect().client));
            drop(host.spawn("switcher", switch(client.clone())));
            drop(host.spawn("faults of the store", disturb(client.clone(), self.parcel_store.clone())));
            drop(host.spawn("damage of parcels", damage(client, self.parcel_store.clone())));
        }
    }

    /// The counts of the brokers that run now.
    pub(super) fn replication_events(&self) -> Vec<(&'static str, usize)> {
        let (mut carried, mut fell_back) = (0, 0);
        for broker in self.live_brokers().values() {
            carried += broker.metrics.parcels.bucket_bytes.get() as usize;
            fell_back += broker.metrics.parcels.fallback_bytes.get() as usize;
        }
        match self.replication {
            Replication::OfLayout => Vec::new(),
            Replication::Bucket => vec![(THROUGH_BUCKET, carried)],
            Replication::Changing => vec![(THROUGH_BUCKET, carried), (FELL_BACK, fell_back)],
        }
    }
}

async fn switch(client: Client) {
    loop {
        client.pause_up_to(5000).await;
        if client.is_stopped() {
            return;
        }
        let via = ["network", "auto", "bucket", "bucket", "bucket"][client.below(5) as usize];
        // The next change may succeed.
        let _ = configure(&client.any(), CLUSTER_DEFAULT, &[(VIA, via)]).await;
    }
}

async fn disturb(client: Client, store: SimStore) {
    while !client.is_stopped() {
        let delay_max = Duration::from_millis(1 << client.below(6));
        store.set_faults(Faults { delay_max, ..Faults::all(500 << client.below(6)) });
        let outage = if client.below(2) == 0 { Outage::Silent } else { Outage::Rejecting };
        match client.below(10) {
            0 => store.set_outage(Some(outage)),
            1 => store.cut_off(11 + client.below(3) as i32, outage),
            _ => {}
        }
        client.pause_up_to(3000).await;
        store.end_outages();
    }
    store.set_faults(Faults::default());
}

/// Deletes or changes some parcels just before their download.
async fn damage(client: Client, store: SimStore) {
    let mut steps = store.steps();
    while !client.is_stopped() {
        let Ok(step) = steps.recv().await else { continue };
        if step.operation == Operation::Get
            && client.below(20) == 0
            && let Some(bytes) = store.remove(&step.key).filter(|bytes| !bytes.is_empty())
            && client.below(2) == 0
        {
            let (mut changed, at) = (bytes.to_vec(), client.below(bytes.len() as u64) as usize);
            changed[at] ^= 1;
            store.insert(&step.key, changed);
        }
    }
}
