//! `weir cluster size`: estimates the resources for a load, and shows them as a table or as values for the chart.

use admin::balance::sizing::DISK_GIB_MAX;
use admin::client::Client;
use serde_json::Value;

use crate::cli::ClusterSizeArgs;
use crate::output::{Format, Output};
use estimate::{CONTROLLER_DISK_GIB, CONTROLLERS, Estimate};
use load::Load;

mod estimate;
mod load;
mod observation;

pub(super) async fn run(client: &Client, args: &ClusterSizeArgs) -> Result<Output, String> {
    let mut output = Output::new(&["name", "value", "unit", "formula"]);
    let defaults = match args.from_cluster {
        true => observation::read(client, args, &mut output.remarks).await?,
        false => Load::DEFAULT,
    };
    let load = defaults.with_options(args)?;
    let estimate = Estimate::new(load, args)?;
    for row in &estimate.rows {
        let value = (row.value * 1000.0).round() / 1000.0;
        let value = if value.fract() == 0.0 { Value::from(value as u64) } else { value.into() };
        output.row(vec![row.name.into(), value, row.unit.into(), row.formula.as_str().into()]);
    }
    if load.zones < 3 || load.replication_factor < 3 {
        output.note("the loss of a zone can stop this cluster; use at least three zones and three replicas");
    }
    Ok(if args.format == Format::Helm { output.with_text(helm_values(&estimate, args)) } else { output })
}

fn helm_values(estimate: &Estimate, args: &ClusterSizeArgs) -> String {
    let requests = |cpu, memory| {
        format!("{{cpu: {:.0}m, memory: {}Mi}}", estimate.get(cpu) * 1000.0, estimate.get(memory))
    };
    let (disk, factor) = (estimate.get("broker_disk"), estimate.get("replication_factor"));
    let mut text = format!(
        "controller:
  replicas: {CONTROLLERS}
  volume:
    size: {CONTROLLER_DISK_GIB}Gi
  resources:
    requests: {controller}
broker:
  replicas: {brokers}
  volume:
    size: {disk}Gi
    autoscaling:
      targetPercent: {target:.0}
      maxSize: {disk_max}Gi
  resources:
    requests: {broker}
settings:
  default.replication.factor: {factor}
  min.insync.replicas: {min_isr}
",
        controller = requests("controller_cpu", "controller_memory"),
        brokers = estimate.get("brokers"),
        target = (args.disk_usage * 100.0 + 10.0).min(80.0),
        disk_max = (2.0 * disk).min(DISK_GIB_MAX),
        broker = requests("broker_cpu", "broker_memory"),
        min_isr = (factor - 1.0).clamp(1.0, 2.0),
    );
    if args.fetch_from_follower {
        text += "  replica.selector.class: org.apache.kafka.common.replica.RackAwareReplicaSelector\n";
    }
    if args.replication_via != "network" {
        text += "  # This requires tieredStorage.url, and weir.zone.subnets or another source of the clients' zones.\n";
        text += &format!("  weir.replication.via: {}\n", args.replication_via);
    }
    text.extend(
        args.copy_delay.map(|it| format!("  weir.remote.copy.max.delay.ms: \"{:.0}\"\n", it * 1000.0)),
    );
    // A retention that was read from a cluster is an average. As a setting, it could delete records too early.
    for (name, seconds) in [("retention", args.retention), ("local.retention", args.local_retention)] {
        text.extend(seconds.map(|seconds| format!("  log.{name}.ms: \"{:.0}\"\n", seconds * 1000.0)));
    }
    if args.local_retention.is_some() {
        text += "# These volumes require tieredStorage.url, and remote.storage.enable=true on the topics.\n";
    }
    text
}
