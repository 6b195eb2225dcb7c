//! Lists shards, and starts splits and merges.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::streams::{FIRST_PLAN_FIELD, Position, Shard, shard_id};
use metadata::documents::DocumentKind;
use metadata::{Image, Mirror};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wire::Operation;

use super::{find, hash_key, iterator, name_in, properties, shard_number, stream_arn, stream_of};
use crate::error::{Kind, Result};
use crate::request::Request;
use crate::store::Document;
use crate::streams::Stream;

const OPEN_MAX: i64 = 1000;
const CLOSED_MAX: usize = 10_000;
/// Most reshards end within this time, so their callers never see UPDATING.
const RESHARD_WAIT: Duration = Duration::from_secs(2);

/// The shards that were open at some time in this range.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Selection(i64, i64);

impl Selection {
    pub(super) const ALL: Selection = Selection(0, i64::MAX);
}

pub(super) fn check_count(count: i64) -> Result<i32> {
    if count <= OPEN_MAX {
        Ok(count as i32)
    } else {
        Kind::Limit.fail(format!("A stream can have at most {OPEN_MAX} open shards"))
    }
}

pub(super) fn hash_range(shard: &Shard) -> Value {
    json!({"StartingHashKey": shard.first_hash.to_string(), "EndingHashKey": shard.last_hash.to_string()})
}

/// Shards that were closed until this time have expired.
fn horizon_ms(request: &Request, stream: &Stream) -> i64 {
    let all = &stream.map.shards;
    let orphans = all.values().filter(|shard| shard.parents.iter().any(|parent| !all.contains_key(parent)));
    orphans
        .map(|shard| shard.opened_ms)
        .fold(request.now_ms().saturating_sub(properties::retention_ms(request, stream)), i64::max)
}

/// Also returns the number of the last shard, if others follow.
pub(super) fn page(
    request: &Request,
    stream: &Stream,
    Selection(from_ms, to_ms): Selection,
    after: i32,
    limit: i64,
) -> (Value, Option<i32>) {
    let (map, horizon_ms) = (&stream.map, horizon_ms(request, stream));
    let mut selected = map.shards.values().filter(|it| {
        let was_opened = it.parents.is_empty() || it.opened_ms <= to_ms.max(horizon_ms);
        it.number > after && was_opened && it.closed_ms.is_none_or(|ms| ms > from_ms.max(horizon_ms))
    });
    let shards: Vec<&Shard> = selected.by_ref().take(limit as usize).collect();
    let json = |shard: &&Shard| {
        let number = |offset| map.sequence_number(shard, Position::before(offset));
        json!({
            "ShardId": shard_id(shard.number),
            "ParentShardId": shard.parents.first().map(|it| shard_id(*it)),
            "AdjacentParentShardId": shard.parents.get(1).map(|it| shard_id(*it)),
            "HashKeyRange": hash_range(shard),
            "SequenceNumberRange": {
                "StartingSequenceNumber": number(shard.start_offset),
                "EndingSequenceNumber": shard.closed_ms.and(shard.end_offset).map(number),
            },
        })
    };
    (shards.iter().map(json).collect(), selected.next().and(shards.last()).map(|shard| shard.number))
}

/// Also returns the shard after which the list starts.
fn read_filter(request: &Request) -> Result<(Selection, i32)> {
    let after = request.get("ExclusiveStartShardId").given().map_or(Ok(-1), shard_number)?;
    let Some(filter) = request.get("ShardFilter").given() else { return Ok((Selection::ALL, after)) };
    let kinds = [
        "AFTER_SHARD_ID",
        "AT_TRIM_HORIZON",
        "FROM_TRIM_HORIZON",
        "AT_LATEST",
        "AT_TIMESTAMP",
        "FROM_TIMESTAMP",
    ];
    let time_ms = || filter.get("Timestamp").time_ms();
    Ok(match filter.get("Type").choice(&kinds)? {
        "AFTER_SHARD_ID" => {
            let id = filter
                .get("ShardId")
                .given()
                .ok_or_else(|| Kind::Invalid.error("AFTER_SHARD_ID needs ShardId"))?;
            (Selection::ALL, after.max(shard_number(id)?))
        }
        "AT_TRIM_HORIZON" => (Selection(0, 0), after),
        "AT_LATEST" => (Selection(i64::MAX, i64::MAX), after),
        // A parent may have records from the millisecond in which it was closed.
        "AT_TIMESTAMP" => (Selection(time_ms()? - 1, time_ms()? - 1), after),
        "FROM_TIMESTAMP" => (Selection(time_ms()? - 1, i64::MAX), after),
        _ => (Selection::ALL, after),
    })
}

pub(super) async fn list(request: &Request) -> Result<Value> {
    let (limit, token) =
        (request.get("MaxResults").number_or(1000, 1..=10_000)?.min(1000), iterator::next_token(request)?);
    let (selection, after) = Deserialize::deserialize(&token[1]).or_else(|_| read_filter(request))?;
    let stream = find(request, name_in(request, token[0].as_str())?, Operation::Describe, None).await?;
    let (shards, last) = page(request, &stream, selection, after, limit);
    let next =
        last.map(|last| iterator::token(request, "NextToken", &json!([stream.name(), (selection, last)])));
    Ok(json!({"Shards": shards, "NextToken": next}))
}

/// The first hashes of the shards after the request.
fn decide_hashes(request: &Request, stream: &Stream) -> Result<BTreeSet<u128>> {
    let open = |field| match stream.shard(shard_number(request.get(field))?)? {
        shard if shard.closed_ms.is_none() => Ok(shard),
        shard => {
            Kind::Invalid.fail(format!("Shard {} has already been merged or split", shard_id(shard.number)))
        }
    };
    let mut hashes = stream.map.first_hashes();
    match request.user.operation.as_str() {
        "SplitShard" => {
            let (hash, shard) = (hash_key(request.get("NewStartingHashKey"))?, open("ShardToSplit")?);
            if hash <= shard.first_hash || hash > shard.last_hash {
                return Kind::Invalid.fail(format!(
                    "NewStartingHashKey must be above {} and at most {}",
                    shard.first_hash, shard.last_hash
                ));
            }
            hashes.insert(hash);
        }
        "MergeShards" => {
            let lower = open("ShardToMerge")?;
            let bound = open("AdjacentShardToMerge")?.first_hash;
            if lower.last_hash.checked_add(1) != Some(bound) {
                return Kind::Invalid.fail(
                    "The shards are not adjacent, or ShardToMerge is not the one with the lower hashes",
                );
            }
            hashes.remove(&bound);
        }
        _ => {
            request.get("ScalingType").choice(&["UNIFORM_SCALING"])?;
            let (target, present) =
                (check_count(request.get("TargetShardCount").number(1..=i64::MAX)?)?, hashes.len() as i32);
            if target > 2 * present || 2 * target < present {
                return Kind::Invalid
                    .fail(format!("TargetShardCount must be from half to double the {present} open shards"));
            }
            hashes = stream.map.uniform_hashes(target);
        }
    }
    check_count(hashes.len().max(stream.map.current().len()) as i64).map(|_| hashes)
}

fn check_ready(image: &Image, stream: &Stream, horizon_ms: i64) -> Result<()> {
    let name = stream.name();
    if stream.map.is_changing() {
        Kind::InUse.fail(format!("Stream {name} is not ACTIVE, but UPDATING"))
    } else if Mirror::of_topic(image, name).is_some() {
        Kind::Invalid.fail(format!("A mirror writes {name}, so it cannot be resharded"))
    } else if stream.topic.partitions.values().any(|partition| !partition.has_leader()) {
        Kind::InUse.fail(format!("A partition of {name} has no leader"))
    } else if stream.map.shards.values().filter(|it| it.closed_ms > Some(horizon_ms)).count() >= CLOSED_MAX {
        Kind::Limit.fail(format!("Stream {name} has {CLOSED_MAX} closed shards that have not expired"))
    } else {
        Ok(())
    }
}

pub(super) async fn reshard(request: &Request) -> Result<Value> {
    let before = stream_of(request, Operation::Alter).await?;
    let min_isr = before.config(&request.user.store, "min.insync.replicas") as usize;
    if before.topic.partitions.values().any(|it| it.isr.len() < min_isr.min(it.replicas.len())) {
        return Kind::InUse.fail("A partition of the stream has fewer than min.insync.replicas");
    }
    if before.has_cleanup_policy(&request.user.store, "compact") {
        return Kind::Invalid
            .fail("A compacted topic cannot be resharded, because its keys would move to other partitions");
    }
    check_ready(&request.image(), &before, horizon_ms(request, &before))?;
    let (name, target) = (before.name(), decide_hashes(request, &before)?.len());
    let decide = &mut |image: &Image| {
        let stream = before.read_again(image)?;
        let horizon_ms = horizon_ms(request, &stream);
        let hashes =
            check_ready(image, &stream, horizon_ms).and_then(|()| decide_hashes(request, &stream))?;
        Ok(stream.change_map(|map| {
            map.forget_closed_before(horizon_ms);
            map.begin(&hashes);
        }))
    };
    request.user.update(json!({"stream": name, "shards": target}), decide).await?;
    request
        .user
        .store
        .wait_for(RESHARD_WAIT, &|image| {
            Document::read(image, DocumentKind::Stream, name).text(FIRST_PLAN_FIELD).is_none()
        })
        .await;
    Ok(match request.user.operation.as_str() {
        "UpdateShardCount" => json!({
            "StreamName": name,
            "StreamARN": stream_arn(request, name),
            "CurrentShardCount": before.map.current().len(),
            "TargetShardCount": target,
        }),
        _ => Value::Null,
    })
}
