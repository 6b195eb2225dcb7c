//! Checks that the advertised listeners are reachable. Clients and followers use only these addresses.
//!
//! The broker connects to itself. A failure is only a warning, because some routers do not route a machine's traffic
//! back to it.
//!
//! **Invariant:** a failure is logged once, and so is the recovery.

use std::time::Duration;

use host::{Backoff, Host};
use metadata::Endpoint;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const FIRST_WAIT: Duration = Duration::from_secs(1);
/// A host name may become resolvable only some time after the broker starts.
const ATTEMPTS_BEFORE_WARNING: u64 = 3;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Checks the advertised listeners of a running broker until all are reachable.
pub async fn check(host: &Host, advertised: &[Endpoint]) {
    let mut missing = advertised.to_vec();
    let mut backoff = Backoff::new(host.entropy(), FIRST_WAIT, WAIT_MAX);
    for attempt in 1.. {
        let mut still = Vec::new();
        for endpoint in missing {
            match find(host, &endpoint).await {
                Err(why) => still.push((endpoint, why)),
                Ok(()) if attempt > ATTEMPTS_BEFORE_WARNING => {
                    logging::info!(listener = %endpoint.name, "advertised listener is reachable again")
                }
                Ok(()) => {}
            }
        }
        if still.is_empty() {
            return;
        }
        if attempt == ATTEMPTS_BEFORE_WARNING {
            for (endpoint, why) in &still {
                let Endpoint { name, host, port, .. } = endpoint;
                logging::warn!(
                    "advertised listener {name} is not reachable from this broker at {host}:{port}: \
                     {why}; check advertised.listeners"
                );
            }
        }
        missing = still.into_iter().map(|(endpoint, _)| endpoint).collect();
        host.clock().sleep(backoff.next_wait()).await;
    }
}

async fn find(host: &Host, endpoint: &Endpoint) -> std::io::Result<()> {
    let address = protocol::config::address_of(&endpoint.host, endpoint.port);
    match host.clock().timeout(CONNECT_TIMEOUT, host.net().connect(&address)).await {
        Ok(connected) => connected.map(drop),
        Err(_) => Err(std::io::Error::other("no answer")),
    }
}
