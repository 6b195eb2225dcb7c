//! `weir group lag`: shows the lag of groups as records and as age, and explains why a group is falling behind.
//!
//! Coordinators report this in Weir-specific fields of ListGroups, so the command works only with Weir brokers.

use std::collections::BTreeSet;

use admin::client::{Client, told};
use admin::words::time_in_words;
use protocol::Str;
use protocol::messages::ListGroupsRequest;
use protocol::messages::list_groups_response::{ListedGroup, PartitionLag};
use serde_json::Value;

use crate::output::Output;

const FINE: &str = "fine";

pub(super) async fn run(client: &Client, names: &[String], why: bool) -> Result<Output, String> {
    let groups = read(client, names).await?;
    let found: BTreeSet<&str> = groups.iter().map(|group| group.group_id.as_str()).collect();
    let mut output = if why { partitions(&groups) } else { overview(&groups) };
    for name in names.iter().filter(|name| !found.contains(name.as_str())) {
        output.failure(format!("group {name} does not exist; see `weir group list`"));
    }
    Ok(output)
}

async fn read(client: &Client, names: &[String]) -> Result<Vec<ListedGroup>, String> {
    let brokers: Vec<i32> = client.metadata(Some(&[])).await?.brokers.iter().map(|b| b.node_id).collect();
    let groups_filter = names.iter().map(|name| Str::from(name.as_str())).collect();
    let request = ListGroupsRequest { tells_lag: true, groups_filter, ..Default::default() };
    let mut groups = Vec::new();
    for broker in brokers {
        let answer = client.call_broker(broker, &request).await?;
        told(&format!("cannot list the groups of broker {broker}"), answer.error_code, None)?;
        groups.extend(answer.groups);
    }
    if groups.iter().any(|group| group.members < 0) {
        return Err(
            "the brokers of this cluster do not report lag as age; `weir group describe` shows the lag in \
         records"
                .to_owned(),
        );
    }
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    Ok(groups)
}

fn known(milliseconds: i64) -> Option<f64> {
    (milliseconds >= 0).then_some(milliseconds as f64 / 1e3)
}

/// The lag of a partition in records, or `None` if its end offset is unknown.
fn records(lag: &PartitionLag) -> Option<i64> {
    // Brokers of earlier releases report only the offsets.
    let told = || if lag.lag >= 0 { lag.lag } else { (lag.end_offset - lag.committed_offset).max(0) };
    (lag.end_offset >= 0).then(told)
}

fn drain(seconds: f64) -> Value {
    match seconds {
        seconds if seconds < 0.0 => Value::Null,
        seconds if seconds.is_infinite() => "never".into(),
        seconds => seconds.round().into(),
    }
}

fn overview(groups: &[ListedGroup]) -> Output {
    let columns =
        ["group", "verdict", "state", "members", "lag", "age_seconds", "drain_seconds", "loss_seconds"];
    let mut output = Output::new(&columns);
    for group in groups {
        let ages = group.lags.iter().filter_map(|lag| known(lag.unread_for_ms));
        let drains = group.lags.iter().map(|lag| lag.drain_seconds).reduce(f64::max);
        let losses = group.lags.iter().filter_map(|lag| known(lag.expires_in_ms));
        output.row(vec![
            group.group_id.as_str().into(),
            group.verdict.as_str().into(),
            group.group_state.as_str().into(),
            group.members.into(),
            group.lags.iter().filter_map(records).reduce(|a, b| a + b).into(),
            ages.reduce(f64::max).into(),
            drain(drains.unwrap_or(-1.0)),
            losses.reduce(f64::min).into(),
        ]);
    }
    if groups.iter().any(|group| group.verdict != *FINE) {
        output.note("`weir group lag --why` explains the problems");
    }
    output
}

fn partitions(groups: &[ListedGroup]) -> Output {
    let columns = [
        "group",
        "topic",
        "partition",
        "verdict",
        "committed_offset",
        "end_offset",
        "lag",
        "age_seconds",
        "drain_seconds",
        "loss_seconds",
        "consumed_per_second",
        "produced_per_second",
    ];
    let mut output = Output::new(&columns);
    let tenths = |rate: f64| (rate * 10.0).round() / 10.0;
    for group in groups {
        for lag in &group.lags {
            output.row(vec![
                group.group_id.as_str().into(),
                lag.topic.as_str().into(),
                lag.partition_index.into(),
                lag.verdict.as_str().into(),
                lag.committed_offset.into(),
                records(lag).map(|_| lag.end_offset).into(),
                records(lag).into(),
                known(lag.unread_for_ms).into(),
                drain(lag.drain_seconds),
                known(lag.expires_in_ms).into(),
                tenths(lag.consumed_per_second).into(),
                tenths(lag.produced_per_second).into(),
            ]);
        }
        if let Some(why) = explain(group) {
            output.note(why);
        }
    }
    output
}

/// Explains the problem of a group, if any, using its worst partition.
fn explain(group: &ListedGroup) -> Option<String> {
    let same = || group.lags.iter().filter(|lag| lag.verdict == group.verdict);
    let worst = same().max_by_key(|lag| lag.unread_for_ms)?;
    let (name, place) = (&group.group_id, format!("{}-{}", worst.topic, worst.partition_index));
    let others = match same().count() - 1 {
        0 => String::new(),
        1 => " (and 1 other partition)".to_owned(),
        count => format!(" (and {count} other partitions)"),
    };
    let age = time_in_words(worst.unread_for_ms);
    Some(match group.verdict.as_str() {
        "slow" => format!(
            "{name} is slow: on {place}{others} it consumes {:.0} records per second while producers write \
             {:.0}; add consumers or make them faster",
            worst.consumed_per_second, worst.produced_per_second
        ),
        "blocked" => format!(
            "{name} is blocked: read_committed consumers are waiting for an open transaction on {place}{others}"
        ),
        "stalled" => format!(
            "{name} is stalled: its {} members have not committed progress on {place}{others} for {}, and \
             the oldest unread record is {age} old; check whether they can process the record at offset {}",
            group.members,
            time_in_words(worst.unmoved_for_ms),
            worst.committed_offset
        ),
        "stopped" => {
            format!(
                "{name} has stopped: it has no members, and records of {place}{others} have been unread for {age}"
            )
        }
        "out-of-range" => format!(
            "{name} has committed offset {} of {place}{others}, but that partition ends at {}: the next \
             consumer will apply its auto.offset.reset; `weir group reset-offsets` sets another offset",
            worst.committed_offset, worst.end_offset
        ),
        "losing-data" if worst.expires_in_ms > 0 => format!(
            "{name} is losing data: in {} retention will delete records of {place}{others} that it has not \
             read; increase retention.ms or retention.bytes to keep them",
            time_in_words(worst.expires_in_ms)
        ),
        "losing-data" => format!(
            "{name} has lost data: retention deleted unread records of {place}{others} from offset {}",
            worst.committed_offset
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(verdict: &'static str, lags: &[(&'static str, i64)]) -> ListedGroup {
        let lag = |(at, (verdict, unread_for_ms)): (usize, &(&'static str, i64))| PartitionLag {
            topic: Str::from_static("t"),
            partition_index: at as i32,
            committed_offset: 100,
            end_offset: 150,
            verdict: Str::from_static(verdict),
            unread_for_ms: *unread_for_ms,
            unmoved_for_ms: 120_000,
            expires_in_ms: 90_000,
            drain_seconds: f64::INFINITY,
            ..Default::default()
        };
        ListedGroup {
            group_id: Str::from_static("g"),
            verdict: Str::from_static(verdict),
            members: 2,
            lags: lags.iter().enumerate().map(lag).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_worst_partition_says_what_is_wrong() {
        let stalled =
            explain(&group("stalled", &[("fine", 900_000), ("stalled", 60_000), ("stalled", 300_000)]));
        let stalled = stalled.expect("something is wrong");
        assert!(
            stalled.contains("t-2 (and 1 other partition) for 2 min") && stalled.contains("offset 100"),
            "{stalled}"
        );
        let losing = explain(&group("losing-data", &[("losing-data", 60_000)])).expect("something is wrong");
        assert!(losing.contains("in 90 s retention will delete records of t-0 that"), "{losing}");
        let beyond = explain(&group("out-of-range", &[("out-of-range", 0)])).expect("something is wrong");
        assert!(beyond.contains("offset 100 of t-0, but that partition ends at 150"), "{beyond}");
        assert_eq!(explain(&group("fine", &[("fine", 10)])), None);
    }

    #[test]
    fn what_is_not_known_is_left_open_and_what_never_ends_is_said() {
        assert_eq!(
            (drain(-1.0), drain(f64::INFINITY), drain(12.4)),
            (Value::Null, "never".into(), 12.0.into())
        );
        assert_eq!((known(-1), known(1500)), (None, Some(1.5)));
    }
}
