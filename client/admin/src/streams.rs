//! A topic as a Kinesis stream. A shard is a range of offsets in one partition, and a range of hashes.
//!
//! **Invariant:** the shards that are not closed cover each hash once, and no two of them have the same partition.

pub mod aggregate;
mod listing;
mod reshard;
mod sequence;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use metadata::configs::Values;
use metadata::documents::{Fields, Gate};
use protocol::Str;
use serde::{Deserialize, Serialize};
use wire::client::Cluster;

pub use self::listing::{FanOutConsumer, StreamSummary, describe, list};
use self::reshard::Planned;
pub use self::sequence::Position;
use crate::service::{self, Shards, reply_in};
use crate::{AdminError, ErrorKind};

pub const KEY_CHARS_MAX: usize = 256;
/// A stream that has this field is being resharded.
pub const FIRST_PLAN_FIELD: &str = "plan.0";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    pub number: i32,
    pub partition: i32,
    pub start_offset: i64,
    /// The leader sets it during a reshard.
    pub end_offset: Option<i64>,
    pub first_hash: u128,
    pub last_hash: u128,
    pub parents: Vec<i32>,
    /// In seconds. Sequence numbers start with it, so it is above that of each parent.
    pub generation: i64,
    pub opened_ms: i64,
    /// Set together with the children.
    pub closed_ms: Option<i64>,
}

pub fn shard_id(number: i32) -> String {
    format!("shardId-{number:012}")
}

/// The partition key of a record. A null or empty key has none, a binary one is in base64, and a long one is cut.
pub fn partition_key(key: Option<&[u8]>) -> Option<Cow<'_, str>> {
    let key = key.filter(|key| !key.is_empty())?;
    Some(match str::from_utf8(key) {
        Ok(text) if text.len() <= KEY_CHARS_MAX => text.into(),
        Ok(text) => text.chars().take(KEY_CHARS_MAX).collect(),
        Err(_) => STANDARD.encode(&key[..key.len().min(KEY_CHARS_MAX / 4 * 3)]).into(),
    })
}

/// Stands for a missing key, because many programs fail without one.
pub const NO_KEY: &str = "null";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMap {
    /// That of the stream's document.
    pub version: i64,
    pub shards: BTreeMap<i32, Shard>,
    /// By partition.
    gates: Vec<Gate>,
    /// The shards that open when all closing ones have their end, in the order of their hashes.
    plan: Vec<Planned>,
    /// The numbers of the shards that are not closed, by their first hash.
    current: BTreeMap<u128, i32>,
    /// A hash of the topic's name. Unlike its id, that stays the same in a restore.
    tag: u64,
}

/// A broker's state of a stream.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredShards {
    pub version: i64,
    pub partitions: i32,
    /// Empty unless the version is above the known one.
    pub fields: BTreeMap<String, String>,
}

/// The first hashes of shards of the same width. The last takes the rest.
pub fn even_hashes(count: i32) -> Vec<u128> {
    let count = u128::from(count.max(1).unsigned_abs());
    let width = (u128::MAX / count).saturating_add(count.is_power_of_two().into());
    (0..count).map(|index| index * width).collect()
}

/// The first and the last hash of each range.
fn ranges(first_hashes: &[u128]) -> impl Iterator<Item = (u128, u128)> {
    first_hashes.iter().copied().zip(first_hashes[1..].iter().map(|next| next - 1).chain([u128::MAX]))
}

/// Whether a field of a stream's document belongs to its shard map.
pub fn is_of_map(field: &str) -> bool {
    ["shard.", "gate.", "plan."].iter().any(|prefix| field.starts_with(prefix))
}

pub fn values_of(fields: &BTreeMap<String, String>) -> Values {
    fields.iter().map(|(name, value)| (Str::from(name.as_str()), Str::from(value.as_str()))).collect()
}

impl ShardMap {
    /// One shard for each partition.
    pub fn even(topic: &str, partitions: i32, opened_ms: i64) -> ShardMap {
        let tag = topic
            .bytes()
            .fold(0, |hash: u64, byte| (hash * 16_777_619 + u64::from(byte)) % sequence::TAG_MODULUS);
        let mut map =
            ShardMap { tag, gates: (0..partitions).map(Gate::Open).collect(), ..ShardMap::default() };
        for ((first_hash, last_hash), number) in ranges(&even_hashes(partitions)).zip(0..) {
            let generation = opened_ms / 1000;
            map.insert(Shard {
                number,
                partition: number,
                first_hash,
                last_hash,
                generation,
                opened_ms,
                ..Shard::default()
            });
        }
        map
    }

    /// A topic without a stored map has an even one.
    pub fn read(topic: &str, partitions: i32, version: i64, values: &Values) -> Result<ShardMap, AdminError> {
        let mut map = ShardMap { version, ..ShardMap::even(topic, partitions, 0) };
        if !values.contains_key(Gate::field(0).as_str()) {
            return Ok(map);
        }
        let damaged =
            || AdminError::new(ErrorKind::Corrupt, format!("the shard map of {topic} is not valid"));
        (map.shards, map.current) = Default::default();
        map.gates = (0..partitions).map(|partition| Gate::of(Some(values), partition)).collect();
        for (field, value) in values {
            if field.starts_with("shard.") {
                map.insert(serde_json::from_str(value).map_err(|_| damaged())?);
            } else if field.starts_with("plan.") {
                map.plan.push(serde_json::from_str(value).map_err(|_| damaged())?);
            }
        }
        map.plan.sort_by_key(|planned| planned.first_hash);
        let used: BTreeSet<i32> = map
            .shards
            .values()
            .map(|it| it.partition)
            .chain(map.plan.iter().map(|it| it.partition))
            .collect();
        (used.into_iter().eq(0..partitions) && map.current.contains_key(&0))
            .then_some(map)
            .ok_or_else(damaged)
    }

    /// Asks the leader of a partition, which knows the shards of all records that it has returned. None if `known` is as new.
    pub async fn fetch(
        cluster: &Cluster,
        topic: &str,
        partition: i32,
        known: &ShardMap,
    ) -> Result<Option<ShardMap>, AdminError> {
        let call = Shards { topic: topic.to_owned(), known_version: known.version };
        let mut stored = None;
        for is_retry in [false, true] {
            match cluster
                .leader(&topic.into(), partition, is_retry)
                .await?
                .node
                .call(&service::request(&call))
                .await
            {
                Err(_) if !is_retry => continue,
                response => stored = Some(reply_in(&call, &response?)?),
            }
            break;
        }
        // Only a topic without a stored map grows without a new version.
        let is_newer = |it: &StoredShards| (it.version, it.partitions) > (known.version, known.partitions());
        stored
            .filter(is_newer)
            .map(|it| ShardMap::read(topic, it.partitions, it.version, &values_of(&it.fields)))
            .transpose()
    }

    /// The changes that make a document contain this map.
    pub fn changes_to(&self, stored: &Values) -> Fields {
        const PLAIN: &str = "it has only numbers";
        let shards = self
            .shards
            .values()
            .map(|it| (format!("shard.{}", it.number), serde_json::to_string(it).expect(PLAIN)));
        let plan = self
            .plan
            .iter()
            .enumerate()
            .map(|(at, it)| (format!("plan.{at}"), serde_json::to_string(it).expect(PLAIN)));
        let gates =
            self.gates.iter().zip(0..).map(|(gate, partition)| (Gate::field(partition), gate.value()));
        let mut fields: Fields =
            stored.keys().filter(|it| is_of_map(it)).map(|it| (it.to_string(), None)).collect();
        fields.extend(shards.chain(plan).chain(gates).map(|(name, value)| (name, Some(value))));
        fields.retain(|name, value| stored.get(name.as_str()).map(Str::as_str) != value.as_deref());
        fields
    }

    fn insert(&mut self, shard: Shard) {
        self.current.extend(shard.closed_ms.is_none().then_some((shard.first_hash, shard.number)));
        self.shards.insert(shard.number, shard);
    }

    pub fn partitions(&self) -> i32 {
        self.gates.len() as i32
    }

    /// The shards that are not closed, in the order of their hashes.
    pub fn current(&self) -> impl ExactSizeIterator<Item = &Shard> {
        self.current.values().map(|number| &self.shards[number])
    }

    pub fn shard_for(&self, hash: u128) -> &Shard {
        &self.shards[self.current.range(..=hash).next_back().expect("a shard starts at 0").1]
    }

    pub fn is_open(&self, shard: &Shard) -> bool {
        self.gates[shard.partition as usize] == Gate::Open(shard.number)
    }

    /// The offset up to which records certainly belong to the shard.
    pub fn readable_end(&self, shard: &Shard) -> i64 {
        shard.end_offset.unwrap_or(if self.is_open(shard) { i64::MAX } else { shard.start_offset })
    }

    /// The shard of a record. None while a reshard leaves that undecided. A record outside of all shards counts for the
    /// nearest one.
    pub fn shard_at(&self, partition: i32, offset: i64) -> Option<&Shard> {
        let mut own = self.shards.values().filter(|shard| shard.partition == partition);
        own.clone()
            .find(|shard| offset < self.readable_end(shard))
            .or_else(|| own.next_back().filter(|_| !self.is_changing()))
    }

    pub fn children(&self, parent: i32) -> impl Iterator<Item = &Shard> {
        self.shards
            .range(parent..)
            .map(|(_, shard)| shard)
            .filter(move |shard| shard.parents.contains(&parent))
    }

    /// By partition, the offset after the last record of the shard's ancestors.
    pub fn ends_of_ancestors(&self, shard: &Shard) -> BTreeMap<i32, i64> {
        let (mut open, mut ends) = (BTreeSet::from_iter(shard.parents.clone()), BTreeMap::new());
        while let Some(number) = open.pop_last() {
            let Some(ancestor) = self.shards.get(&number) else { continue };
            open.extend(ancestor.parents.iter().filter(|parent| **parent < number));
            if let Some(end) = ancestor.end_offset.filter(|end| *end > ancestor.start_offset) {
                ends.entry(ancestor.partition).or_insert(end);
            }
        }
        ends
    }

    /// Fits the map to restored partitions, which may end before some shards do.
    fn cut_at(&mut self, log_ends: &[i64]) {
        for shard in self.shards.values_mut() {
            let end = log_ends.get(shard.partition as usize).copied().unwrap_or(0);
            (shard.start_offset, shard.end_offset) =
                (shard.start_offset.min(end), shard.end_offset.map(|it| it.min(end)));
        }
        // The logs may also be newer than the map.
        for (partition, end) in
            (0..self.partitions()).zip(log_ends).filter(|(it, _)| self.gates[*it as usize] == Gate::Idle)
        {
            let last = self.shards.values_mut().rfind(|shard| shard.partition == partition);
            last.and_then(|shard| shard.end_offset.as_mut()).into_iter().for_each(|it| *it = *end);
        }
    }
}

#[cfg(test)]
mod tests;
