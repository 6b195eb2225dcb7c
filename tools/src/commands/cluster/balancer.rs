//! `weir cluster balancer` and `weir cluster maintenance`.

use admin::Client;
use admin::balancer::{self, BalancerMaintenance, Status};
use admin::words::{format_bytes, format_duration};
use serde_json::{Value, json};

use crate::cli::MaintenanceArgs;
use crate::output::{Output, tables};

pub(super) async fn describe(client: &Client) -> Result<Output, String> {
    let status = balancer::status(client).await?;
    let facts = vec![
        ("mode", status.mode.name().into()),
        ("state", status.state().into()),
        ("broker", status.broker.into()),
        ("age_ms", status.age_ms.into()),
        ("running", status.running.into()),
        ("queued", status.queued.into()),
        ("proposed", status.proposed.into()),
        ("bytes_left", status.bytes_left.into()),
        ("done_in_ms", status.done_in_ms.into()),
        ("lost_replicas", counted(&status, status.lost_replicas)),
        ("rack_violations", counted(&status, status.rack_violations)),
        ("skew_percent", status.skew_percent.into()),
        ("slow_broker", status.slow_broker.into()),
        ("wanted_brokers", status.wanted_brokers.into()),
        ("maintenance", json!(status.maintenance)),
        ("obstacles", json!(status.obstacles)),
    ];
    let columns = ["topic", "partition", "from", "to", "log_dir", "state", "bytes_left", "reason"];
    let mut output = Output::about("moves", facts, &columns).with_text(text(&status));
    for one in &status.moves {
        let fields = json!(one);
        output.row(columns.iter().map(|column| fields[*column].clone()).collect());
    }
    let all = status.running + status.queued + status.proposed;
    if all > status.moves.len() {
        output.note(format!("only the first {} of {all} moves are listed", status.moves.len()));
    }
    if status.proposed > 0 {
        output.note("the balancer makes these moves with `weir config set broker default weir.balancer.mode=balance`; with `heal`, it only heals");
    }
    Ok(output)
}

/// A balancer that is off does not keep its counts current.
fn counted(status: &Status, count: usize) -> Value {
    (status.mode != balancer::Mode::Off).then_some(count).into()
}

fn text(status: &Status) -> String {
    let duration = |ms: u64| format_duration(ms as i64);
    let mut facts: Vec<(&str, Value)> = vec![
        ("mode", status.mode.name().into()),
        ("state", status.state().into()),
        ("checked", format!("{} ago, by broker {}", duration(status.age_ms), status.broker).into()),
        ("lost_replicas", counted(status, status.lost_replicas)),
        ("rack_violations", counted(status, status.rack_violations)),
        ("skew", status.skew_percent.map(|percent| format!("{percent} %")).into()),
        ("wanted_brokers", status.wanted_brokers.into()),
    ];
    if status.running + status.queued > 0 {
        facts.push(("moves", format!("{} running, {} queued", status.running, status.queued).into()));
        facts.push(("left", status.bytes_left.map(format_bytes).into()));
        facts.push(("done_in", status.done_in_ms.map(duration).into()));
    }
    for obstacle in &status.obstacles {
        facts.push((
            if obstacle.blocks_healing { "blocked" } else { "obstacle" },
            obstacle.to_string().into(),
        ));
    }
    let mut moves = Output::new(&["topic", "partition", "from", "to", "state", "left", "reason"]);
    for one in &status.moves {
        moves.row(vec![
            one.topic.as_str().into(),
            one.partition.into(),
            json!(one.from),
            one.log_dir.as_ref().map_or(json!(one.to), |(broker, dir)| format!("{broker}:{dir}").into()),
            one.state.name().into(),
            one.bytes_left.map(format_bytes).into(),
            one.reason.as_str().into(),
        ]);
    }
    tables(&Output::about("moves", facts, &[]), &[moves])
}

pub(super) async fn maintenance(client: &Client, args: &MaintenanceArgs) -> Result<Output, String> {
    let call = BalancerMaintenance {
        ends_with_restart: args.until_restart,
        only_validates: args.dry_run,
        ..BalancerMaintenance::new(&args.brokers, args.duration)
    };
    let is_stored = balancer::set_maintenance(client, &call).await?;
    let mut ids = args.brokers.clone();
    if ids.is_empty() {
        ids.extend(admin::cluster_state::brokers(client).await?.keys());
    }
    let mut output = Output::new(&["broker", "maintenance"]);
    ids.into_iter().for_each(|id| output.row(vec![id.into(), (is_stored && !args.end).into()]));
    if !is_stored {
        output.note("nothing is stored: a cluster moves replicas by itself only from weir.version 3 on");
    }
    if args.dry_run {
        output.note_dry_run();
    }
    Ok(output)
}
