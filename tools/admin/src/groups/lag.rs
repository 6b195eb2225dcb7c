//! The lag and verdict of groups, which coordinators report in Weir-specific fields of ListGroups.

use protocol::Str;
use protocol::messages::ListGroupsRequest;
use protocol::messages::list_groups_response::{ListedGroup, PartitionLag};

use super::describe::Described;
use super::not_found;
use crate::client::{Client, told};
use crate::words::time_in_words;

/// The verdict of a group without a problem.
pub const FINE: &str = "fine";

/// Requests the lag of these groups, or of all groups if there are no names.
pub fn request(names: &[String]) -> ListGroupsRequest {
    let groups_filter = names.iter().map(|name| Str::from(name.as_str())).collect();
    ListGroupsRequest { tells_lag: true, groups_filter, ..Default::default() }
}

/// Asks only the coordinator of the group.
pub async fn of_group(client: &Client, group: &Described) -> Result<ListedGroup, String> {
    client.metadata(Some(&[])).await?; // Loads the coordinator's address.
    let mut response =
        client.call_broker(group.coordinator, &request(std::slice::from_ref(&group.name))).await?;
    told(&format!("cannot read the lag of group {}", group.name), response.error_code, None)?;
    response.groups.retain(|listed| listed.group_id.as_str() == group.name);
    response.groups.pop().ok_or_else(|| not_found(&group.name))
}

/// Whether the coordinator has filled in the Weir-specific fields.
pub fn is_reported(group: &ListedGroup) -> bool {
    group.members >= 0
}

/// The lag of a whole group. Unknown values are None.
#[derive(Clone, Copy, Debug, Default)]
pub struct Total {
    pub records: Option<i64>,
    /// The age of the oldest unread record.
    pub age_ms: Option<i64>,
    /// The time until the group has caught up. It may be infinite.
    pub drain_seconds: Option<f64>,
    /// The time until retention deletes an unread record.
    pub loss_ms: Option<i64>,
}

impl Total {
    pub fn of(lags: &[PartitionLag]) -> Total {
        Total {
            records: lags.iter().filter_map(records).reduce(i64::saturating_add),
            age_ms: lags.iter().map(|lag| lag.unread_for_ms).filter(|ms| *ms >= 0).max(),
            drain_seconds: lags.iter().map(|lag| lag.drain_seconds).filter(|s| *s >= 0.0).reduce(f64::max),
            loss_ms: lags.iter().map(|lag| lag.expires_in_ms).filter(|ms| *ms >= 0).min(),
        }
    }
}

/// The lag of a partition in records, or `None` if its end offset is unknown.
pub fn records(lag: &PartitionLag) -> Option<i64> {
    // Brokers of earlier releases report only the offsets.
    let told =
        || if lag.lag >= 0 { lag.lag } else { lag.end_offset.saturating_sub(lag.committed_offset).max(0) };
    (lag.end_offset >= 0).then(told)
}

/// Explains the problem of a group, if any, using its worst partition.
pub fn explain(group: &ListedGroup) -> Option<String> {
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
}
