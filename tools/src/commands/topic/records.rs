//! `weir topic offsets` and `weir topic delete-records`.

use std::collections::BTreeMap;

use admin::client::{Client, check_code, to_message};
use admin::configs::{Entity, EntityKind};
use admin::offsets::{EARLIEST, LATEST, Offsets, at, partitions_of};
use admin::ownership;
use admin::position::Position;
use admin::topics::delete_records_request;
use protocol::Str;
use serde_json::Value;
use wire::client::{ClusterError, NamedPartition};

use crate::commands::config;
use crate::output::Output;

/// The DeleteRecords offset that means the high watermark.
const UP_TO_HIGH_WATERMARK: i64 = -1;

/// Deletes the records before a position, in some or all partitions.
pub(super) async fn delete(
    client: &Client,
    name: &str,
    before: &Position,
    partitions: &[i32],
    force: bool,
) -> Result<Output, String> {
    super::check_deletion(client, &ownership::read(client, &[]).await?, name, "topic delete-records", force)
        .await?;
    let topic = client.topic(name).await?;
    let all = || topic.partitions.iter().map(|p| p.partition_index).collect();
    let wanted: Vec<i32> = if partitions.is_empty() { all() } else { partitions.to_vec() };
    let keys: Vec<NamedPartition> = wanted.iter().map(|p| (Str::from(name), *p)).collect();
    let all_at = |offset: i64| -> Offsets { keys.iter().map(|key| (key.clone(), offset)).collect() };
    let starts = match before {
        Position::Latest => all_at(UP_TO_HIGH_WATERMARK),
        // A mistyped offset must not be read as a time.
        Position::Offset(offset) => all_at(*offset),
        position => Box::pin(position.offsets(client, &keys)).await?,
    };
    let warning = before.warning(client, &keys).await;
    let mut output = match client.is_dry_run {
        true => preview(client, name, &starts).await?,
        false => delete_before(client, name, &starts, force).await?,
    };
    output.remarks.notes.extend(warning);
    Ok(output)
}

async fn delete_before(client: &Client, name: &str, starts: &Offsets, force: bool) -> Result<Output, String> {
    let keys: Vec<NamedPartition> = starts.keys().cloned().collect();
    let mut responses: BTreeMap<NamedPartition, Result<i64, ClusterError>> = BTreeMap::new();
    let by_leader = client.cluster.by_leader(keys, false, &mut responses).await;
    let mut output = Output::new(&["topic", "partition", "log_start_offset"]);
    for (leader, led) in by_leader.into_values() {
        let mut request =
            delete_records_request(client, name, &led, |index| starts[&(Str::from(name), index)]);
        request.force = force;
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

async fn preview(client: &Client, name: &str, starts: &Offsets) -> Result<Output, String> {
    let topic = Entity { kind: EntityKind::Topic, name: name.to_owned() };
    // Deleting does not need the permission to read this.
    let policy = config::described(client, &topic, &["cleanup.policy"]).await.unwrap_or_default();
    if policy.iter().any(|it| it.value.as_deref() == Some("compact")) {
        return Err(format!(
            "the records of {topic} cannot be deleted, because its cleanup.policy is compact"
        ));
    }
    let keys: Vec<NamedPartition> = starts.keys().cloned().collect();
    let begins = at(client, &keys, EARLIEST).await?;
    let mut output = Output::new(&["topic", "partition", "log_start_offset", "deleted_offsets"]);
    for (key, end) in at(client, &keys, LATEST).await? {
        let start = if starts[&key] == UP_TO_HIGH_WATERMARK { end } else { starts[&key].max(begins[&key]) };
        match start <= end {
            true => output.row(vec![name.into(), key.1.into(), start.into(), (start - begins[&key]).into()]),
            false => output.failure(format!("{name}-{} has no offset {start}; it ends at {end}", key.1)),
        }
    }
    Ok(output)
}

/// Shows the earliest and latest offset of every partition, and the offset for `at` if given.
pub(super) async fn offsets(
    client: &Client,
    names: &[String],
    at: Option<&Position>,
) -> Result<Output, String> {
    let keys = partitions_of(&client.topics(names).await?);
    let mut earliest = client.cluster.offsets_for(keys.clone(), EARLIEST).await;
    let mut latest = client.cluster.offsets_for(keys.clone(), LATEST).await;
    let mut there = match at.map(|position| (position, position.timestamp(client.host.clock().wall_ms()))) {
        Some((position, None)) => Box::pin(position.offsets(client, &keys))
            .await?
            .into_iter()
            .map(|(key, at)| (key, Ok(at)))
            .collect(),
        Some((_, Some(timestamp))) => client.cluster.offsets_for(keys.clone(), timestamp).await,
        None => BTreeMap::new(),
    };
    let mut columns = vec!["topic", "partition", "earliest", "latest", "offsets"];
    columns.extend(at.map(|_| "at"));
    let mut output = Output::new(&columns);
    if let Some(position) = at {
        output.remarks.notes.extend(position.warning(client, &keys).await);
    }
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
        let first = take(&mut earliest);
        let end = take(&mut latest);
        let there = at.map(|_| take(&mut there).filter(|offset| *offset >= 0));
        let count = first.zip(end).map(|(first, end)| end - first);
        let mut row: Vec<Value> =
            vec![key.0.as_str().into(), key.1.into(), first.into(), end.into(), count.into()];
        row.extend(there.map(Value::from));
        output.row(row);
    }
    Ok(output)
}
