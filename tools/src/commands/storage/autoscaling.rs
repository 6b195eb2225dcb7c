//! `weir storage autoscaling`: shows the disk usage of brokers, the time until disks are full, and volume expansions.

use admin::client::Client;
use admin::cluster_state;
use admin::log_dirs::log_dirs_of;
use protocol::ErrorCode;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde_json::Value;

use crate::output::Output;

pub(super) async fn run(client: &Client, history: bool, dry_run: bool) -> Result<Output, String> {
    let mut output = Output::new(match (history, dry_run) {
        (true, _) => &["broker", "log_dir", "seconds_ago", "from_bytes", "to_bytes", "reason", "failure"],
        (_, true) => &["broker", "log_dir", "total_bytes", "would_grow_to_bytes"],
        _ => &[
            "broker",
            "log_dir",
            "total_bytes",
            "used_percent",
            "full_in_seconds",
            "target_percent",
            "max_bytes",
            "last_growth_seconds_ago",
            "obstacle",
        ],
    });
    client.metadata(Some(&[])).await?; // Loads the brokers' addresses.
    let brokers = cluster_state::brokers(client).await?;
    let mut is_on = false;
    for (broker, _) in brokers.iter().filter(|(_, broker)| !broker.is_fenced) {
        let dirs = log_dirs_of(client, *broker).await?;
        let works = |dir: &&DescribeLogDirsResult| ErrorCode::from_code(dir.error_code) == ErrorCode::None;
        for dir in dirs.iter().filter(works) {
            is_on |= dir.growth_target_percent >= 0;
            match (history, dry_run) {
                (true, _) => dir.growths.iter().for_each(|growth| {
                    output.row(vec![
                        (*broker).into(),
                        dir.log_dir.as_str().into(),
                        (growth.began_ms_ago / 1000).into(),
                        growth.from_bytes.into(),
                        growth.to_bytes.into(),
                        growth.reason.as_str().into(),
                        text(&growth.failure),
                    ]);
                }),
                (_, true) => output.row(vec![
                    (*broker).into(),
                    dir.log_dir.as_str().into(),
                    known(dir.total_bytes),
                    known(dir.next_growth_bytes),
                ]),
                _ => output.row(state(*broker, dir)),
            }
        }
    }
    for (broker, _) in brokers.iter().filter(|(_, broker)| broker.is_fenced) {
        output.note(format!("the volumes of broker {broker} are missing: it is down or still starting"));
    }
    if !is_on {
        output.note(
            "storage autoscaling is off: no broker sets weir.storage.autoscaling.command or, on Kubernetes, weir.storage.autoscaling.claim",
        );
    }
    Ok(output)
}

fn state(broker: i32, dir: &DescribeLogDirsResult) -> Vec<Value> {
    let used = dir.total_bytes - dir.usable_bytes;
    let used_percent =
        (dir.total_bytes > 0).then(|| (used as f64 / dir.total_bytes as f64 * 1000.0).round() / 10.0);
    vec![
        broker.into(),
        dir.log_dir.as_str().into(),
        known(dir.total_bytes),
        used_percent.into(),
        if dir.full_in_ms < 0 { "never".into() } else { (dir.full_in_ms / 1000).into() },
        known(i64::from(dir.growth_target_percent)),
        known(dir.growth_max_bytes),
        dir.growths.last().map(|growth| growth.began_ms_ago / 1000).into(),
        text(&dir.growth_obstacle),
    ]
}

fn known(number: i64) -> Value {
    (number >= 0).then_some(number).into()
}

fn text(text: &str) -> Value {
    (!text.is_empty()).then_some(text).into()
}
