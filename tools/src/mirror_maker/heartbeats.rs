//! Writes heartbeats, from which RemoteClusterUtils finds the upstream clusters and their distance in hops.

use std::sync::atomic::Ordering;
use std::time::Duration;

use admin::client::{Client, ClientConfig};
use host::Host;

use super::policy::Policy;
use super::{Stopping, internal};

/// The heartbeat of the flow from `source` to `target`. It is written to the target.
pub(super) struct Heartbeat {
    pub(super) source: String,
    pub(super) target: String,
    pub(super) client: ClientConfig,
    pub(super) every: Duration,
    pub(super) replicas: i16,
}

pub(super) async fn run(host: Host, beat: Heartbeat, stopping: Stopping) {
    let client = Client::new(host.clone(), &beat.client, false);
    let mut is_there = false;
    while !stopping.load(Ordering::Relaxed) {
        if let Err(why) = Box::pin(write(&client, &beat, &mut is_there)).await {
            tracing::warn!(source = beat.source, target = beat.target, why, "cannot write a heartbeat");
        }
        host.clock().sleep(beat.every).await;
    }
}

async fn write(client: &Client, beat: &Heartbeat, is_there: &mut bool) -> Result<(), String> {
    const TOPIC: &str = Policy::heartbeats_topic();
    if !*is_there {
        internal::ensure(client, TOPIC, 1, beat.replicas).await?;
        *is_there = true;
    }
    let mut key = Vec::new();
    internal::put_text(&mut key, &beat.source);
    internal::put_text(&mut key, &beat.target);
    let version = 0_i16.to_be_bytes();
    let value = [&version[..], &client.host.clock().wall_ms().to_be_bytes()].concat();
    internal::write(client, TOPIC, 0, &[(key, value)]).await
}
