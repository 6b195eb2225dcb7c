//! The commands that the chart runs before a broker stops, before an upgrade, and before a rollback.

use std::time::Duration;

use admin::balancer::{self, BalancerMaintenance};
use admin::client::Client;
use admin::wait_limit::WaitLimit;

use super::autoscale::{find_set, read_set};
use super::reconcile::{PAIR_IS_CREATED, RECONCILED};
use crate::cli::{BrokerIds, DrainArgs, PreRollbackArgs, PreStopArgs, PreUpgradeArgs, ReleaseArgs};
use crate::commands::broker::drain;
use crate::output::Output;

/// The hook delays the shutdown of the broker, and uses up its grace period.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A rollout counts as maintenance, and an eviction does not.
pub(super) async fn pre_stop(client: &Client, args: &PreStopArgs) -> Result<Output, String> {
    // Cancellation is safe: the command ends.
    let result = client.host.clock().timeout(TIMEOUT, Box::pin(begin_maintenance(client, args))).await;
    let has_begun =
        result.map_err(|_| format!("the maintenance did not begin within {} s", TIMEOUT.as_secs()))??;
    let mut output = Output::new(&["broker", "maintenance"]);
    output.row(vec![args.broker.into(), has_begun.into()]);
    Ok(output)
}

async fn begin_maintenance(client: &Client, args: &PreStopArgs) -> Result<bool, String> {
    let set = read_set(client, &args.stateful_set).await?;
    let call = BalancerMaintenance {
        ends_with_restart: true,
        only_validates: client.is_dry_run,
        ..BalancerMaintenance::new(&[args.broker], Some(args.duration))
    };
    // The Service of the brokers may still lead to a pod that is gone.
    Ok(set.replaces(args.broker, &args.revision)
        && balancer::set_maintenance(&client.reconnecting(), &call).await?)
}

/// It needs no running cluster. Argo CD also runs it before the installation.
pub(super) async fn pre_upgrade(client: &Client, args: &PreUpgradeArgs) -> Result<Output, String> {
    let release = &args.release;
    let other = ReleaseArgs { name: release.name.clone(), combined: !release.combined, ..*release };
    if find_set(client, &other.controller_set()).await?.is_some() {
        return Err(format!(
            "combined cannot change after the installation: set combined={}",
            other.combined
        ));
    }
    let settings =
        node::find_object(&client.host, "configmaps", &release.name).await.map_err(|it| it.to_string())?;
    let settings = settings.unwrap_or_default();
    if let Some(id) =
        settings["metadata"]["annotations"]["weir/cluster-id"].as_str().filter(|id| *id != args.cluster_id)
    {
        return Err(format!("clusterId cannot change after the installation: set clusterId={id}"));
    }
    let Some(controllers) = find_set(client, &release.controller_set()).await? else {
        return Ok(Output::single(&[("installed", false.into())]));
    };
    // An operator may have stopped them.
    if ![0, release.controllers.into()].contains(&controllers.replicas()) {
        let count = controllers.replicas();
        return Err(format!(
            "controller.replicas cannot change after the installation: set controller.replicas={count}"
        ));
    }
    if controllers.annotation(RECONCILED).is_none() && !client.is_dry_run {
        // Release 0.3 created a pair only at its installation.
        controllers.annotate(PAIR_IS_CREATED, "true").await.map_err(|it| it.to_string())?;
    }
    if let Some(brokers) =
        find_set(client, &release.broker_set()).await?.filter(|_| args.omits_replicas && !client.is_dry_run)
    {
        brokers.keep_replicas().await.map_err(|it| it.to_string())?;
    }
    Ok(Output::single(&[("installed", true.into())]))
}

/// A rollback that removes no broker needs no running cluster.
pub(super) async fn pre_rollback(
    client: &Client,
    wait_limit: WaitLimit,
    args: &PreRollbackArgs,
) -> Result<Output, String> {
    let set = find_set(client, &args.stateful_set).await?.filter(|it| it.replicas() > args.pods.into());
    let Some(set) = set else { return Ok(Output::new(&["broker"])) };
    let drained = DrainArgs {
        brokers: BrokerIds { ids: Vec::new(), all_from: Some(set.first_id() + i32::from(args.pods)) },
        execute: !client.is_dry_run,
        pace: Default::default(),
        preview: Default::default(),
        cancel: false,
    };
    drain::run(client, wait_limit, &drained).await
}
