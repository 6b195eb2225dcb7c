//! `weir topic offsets` and `weir topic delete-records`.

use std::collections::BTreeMap;

use admin::client::{Client, check_code, to_message};
use admin::moment;
use admin::offsets::{EARLIEST, LATEST, MAX_TIMESTAMP};
use admin::topics::delete_records_request;
use protocol::Str;
use serde_json::Value;
use wire::client::{ClusterError, NamedPartition};

use crate::output::Output;

/// The DeleteRecords offset that means the high watermark.
const UP_TO_HIGH_WATERMARK: i64 = -1;

/// Deletes the records before an offset, in some or all partitions.
pub(super) async fn delete(
    client: &Client,
    name: &str,
    before: &str,
    partitions: &[i32],
) -> Result<Output, String> {
    let offset = match (before, before.parse::<i64>()) {
        ("latest", _) => UP_TO_HIGH_WATERMARK,
        (_, Ok(offset)) if offset >= 0 => offset,
        _ => return Err(format!("invalid --before {before:?}; expected a non-negative offset or latest")),
    };
    let topic = client.topic(name).await?;
    let all = || topic.partitions.iter().map(|p| p.partition_index).collect();
    let wanted: Vec<i32> = if partitions.is_empty() { all() } else { partitions.to_vec() };
    let keys: Vec<NamedPartition> = wanted.iter().map(|p| (Str::from(name), *p)).collect();
    let mut responses: BTreeMap<NamedPartition, Result<i64, ClusterError>> = BTreeMap::new();
    let by_leader = client.cluster.by_leader(keys, false, &mut responses).await;
    let mut output = Output::new(&["topic", "partition", "log_start_offset"]);
    for (leader, led) in by_leader.into_values() {
        let request = delete_records_request(client, name, &led, |_| offset);
        let response = leader.node.call(&request).await.map_err(to_message)?;
        for p in response.topics.iter().flat_map(|t| &t.partitions) {
            match check_code(&format!("{name}-{}", p.partition_index), p.error_code, None) {
                Ok(()) => output.row(vec![name.into(), p.partition_index.into(), p.low_watermark.into()]),
                Err(why) => output.failure(why),
            }
        }
    }
    for error in responses.into_values().filter_map(Result::err) {
        output.failure(to_message(error));
    }
    Ok(output)
}

/// Shows the earliest and latest offset of every partition, and the offset for `at` if given.
pub(super) async fn offsets(client: &Client, names: &[String], at: Option<&str>) -> Result<Output, String> {
    let at = at.map(timestamp).transpose()?;
    let topics = client.topics(names).await?;
    let keys: Vec<NamedPartition> = topics
        .iter()
        .flat_map(|t| {
            let name = t.name.clone().unwrap_or_default();
            t.partitions.iter().map(move |p| (name.clone(), p.partition_index))
        })
        .collect();
    let mut earliest = client.cluster.offsets_for(keys.clone(), EARLIEST).await;
    let mut latest = client.cluster.offsets_for(keys.clone(), LATEST).await;
    let mut there = match at {
        Some(timestamp) => client.cluster.offsets_for(keys.clone(), timestamp).await,
        None => BTreeMap::new(),
    };
    let mut columns = vec!["topic", "partition", "earliest", "latest", "offsets"];
    columns.extend(at.map(|_| "at"));
    let mut output = Output::new(&columns);
    for key in keys {
        let mut take =
            |from: &mut BTreeMap<NamedPartition, Result<i64, ClusterError>>| match from.remove(&key) {
                Some(Ok(offset)) => Some(offset),
                Some(Err(error)) => {
                    output.failure(to_message(error));
                    None
                }
                None => None,
            };
        let (first, end) = (take(&mut earliest), take(&mut latest));
        let there = at.map(|_| take(&mut there).filter(|offset| *offset >= 0));
        let count = first.zip(end).map(|(first, end)| end - first);
        let mut row: Vec<Value> =
            vec![key.0.as_str().into(), key.1.into(), first.into(), end.into(), count.into()];
        row.extend(there.map(Value::from));
        output.row(row);
    }
    Ok(output)
}

/// Parses a log position into a ListOffsets timestamp.
pub fn timestamp(text: &str) -> Result<i64, String> {
    Ok(match text {
        "earliest" | "beginning" => EARLIEST,
        "latest" | "end" => LATEST,
        "max-timestamp" => MAX_TIMESTAMP,
        text => moment::time_ms(text)?,
    })
}
