//! `weir delivery worker`.

use std::time::Duration;

use admin::Client;
use node::WorkerOptions;

use crate::cli::{DeliveryWorkerArgs, Target};
use crate::client_config;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// Runs until a signal.
pub(crate) async fn run(client: Client, target: Target, args: DeliveryWorkerArgs) -> Result<(), String> {
    crate::server::log_to_stderr();
    client.host.spawn("worker security", renew_security(client.clone(), target));
    let DeliveryWorkerArgs { name, threads, memory_bytes, credentials_dir } = args;
    let options = WorkerOptions { name, threads: threads.map(usize::from), memory_bytes, credentials_dir };
    node::run_delivery_worker(client, options).await.map_err(|error| error.to_string())
}

/// A long command outlasts its certificates. A file that is a pipe can be read only once.
#[allow(clippy::disallowed_methods)] // Commands are not simulated.
pub(crate) async fn renew_security(client: Client, target: Target) {
    let Some(security) = &client.cluster.options().node.security else { return };
    while target.command_config.as_ref().is_some_and(|path| path.is_file()) {
        client.host.clock().sleep(RENEWAL_INTERVAL).await;
        match client_config::of(&target) {
            Ok(config) => config.security.iter().for_each(|renewed| security.renew(renewed)),
            Err(why) => {
                tracing::warn!(why, "cannot read the certificates again; keeping the current ones")
            }
        }
    }
}
