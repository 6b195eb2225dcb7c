//! `weir cluster pre-stop`: the hook of a broker's pod. A rollout counts as maintenance, and an eviction does not.

use std::time::Duration;

use admin::balancer::{self, BalancerMaintenance};
use admin::client::Client;
use node::stateful_set::StatefulSet;

use crate::cli::PreStopArgs;
use crate::output::Output;

/// The hook delays the shutdown of the broker, and uses up its grace period.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(client: &Client, args: &PreStopArgs) -> Result<Output, String> {
    // Cancellation is safe: the command ends.
    let result = client.host.clock().timeout(TIMEOUT, Box::pin(begin_maintenance(client, args))).await;
    let has_begun =
        result.map_err(|_| format!("the maintenance did not begin within {} s", TIMEOUT.as_secs()))??;
    let mut output = Output::new(&["broker", "maintenance"]);
    output.row(vec![args.broker.into(), has_begun.into()]);
    Ok(output)
}

async fn begin_maintenance(client: &Client, args: &PreStopArgs) -> Result<bool, String> {
    let set = StatefulSet::read(&client.host, &args.stateful_set).await.map_err(|error| error.to_string())?;
    let call = BalancerMaintenance {
        ends_with_restart: true,
        only_validates: client.is_dry_run,
        ..BalancerMaintenance::new(&[args.broker], Some(args.duration))
    };
    // The Service of the brokers may still lead to a pod that is gone.
    Ok(set.replaces(args.broker, &args.revision)
        && balancer::set_maintenance(&client.reconnecting(), &call).await?)
}
