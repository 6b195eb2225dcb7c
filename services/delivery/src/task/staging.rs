//! Keeps the results of a transform in a compacted topic, so that a repeated batch does not call the function again.
//!
//! The verdicts of a batch are one run of bytes, in pieces with the keys `GROUP/LANE/NUMBER`, or with a pattern
//! `GROUP/LANE/TOPIC/NUMBER`. The next batch of the lane replaces them, so they neither expire nor accumulate.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use client::consumer::Connections;
use client::producer::{NewRecord, Producer};
use protocol::Str;
use serde::{Deserialize, Serialize};

use super::ledger::digest;
use super::source::Source;
use super::{TaskError, describe};
use crate::batch::Record;
use crate::function::transform::Verdict;

const PIECE_BYTES: usize = 512 << 10;

/// Where the verdicts of the open plan are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Staged {
    topic_id: u128,
    offsets: Range<i64>,
    pub(super) digest: u64,
}

/// The verdicts by partition and offset. The records of an aggregate have the same offset.
pub(super) type Verdicts = BTreeMap<(i32, i64), VecDeque<Verdict>>;

pub(super) fn encode(record: &Record, verdict: &Verdict, out: &mut Vec<u8>) {
    let keyed;
    let (kind, content): (u8, &[u8]) = match verdict {
        Verdict::Value(value, keys) if keys.is_empty() => (0, value),
        Verdict::Value(value, keys) => {
            keyed = [serde_json::json!(keys).to_string().as_bytes(), b"\n", value].concat();
            (4, &keyed)
        }
        Verdict::Unchanged => (1, &[]),
        Verdict::Dropped => (2, &[]),
        Verdict::Failed(reason) => (3, reason.as_bytes()),
    };
    out.put_i32(record.partition);
    out.put_i64(record.offset);
    out.put_u8(kind);
    out.put_u32(content.len() as u32);
    out.put_slice(content);
}

pub(super) fn decode(mut bytes: Bytes) -> Verdicts {
    let next = || {
        let position = (bytes.try_get_i32().ok()?, bytes.try_get_i64().ok()?);
        let (kind, length) = (bytes.try_get_u8().ok()?, bytes.try_get_u32().ok()? as usize);
        let content = (length <= bytes.len()).then(|| bytes.split_to(length))?;
        let verdict = match kind {
            0 => Verdict::Value(content, BTreeMap::new()),
            1 => Verdict::Unchanged,
            2 => Verdict::Dropped,
            4 => {
                let end = content.iter().position(|byte| *byte == b'\n')?;
                Verdict::Value(content.slice(end + 1..), serde_json::from_slice(&content[..end]).ok()?)
            }
            _ => Verdict::Failed(String::from_utf8_lossy(&content).into_owned()),
        };
        Some((position, verdict))
    };
    let mut verdicts = Verdicts::new();
    for (position, verdict) in std::iter::from_fn(next) {
        verdicts.entry(position).or_insert_with(|| VecDeque::with_capacity(1)).push_back(verdict);
    }
    verdicts
}

pub(super) struct Staging {
    pub(super) kafka: Connections,
    pub(super) topic: Str,
    pub(super) key_prefix: String,
}

impl Staging {
    /// Uses a transaction of the task, so that a former owner cannot replace the pieces.
    pub(super) async fn write(&self, producer: &mut Producer, bytes: &[u8]) -> Result<Staged, TaskError> {
        let (topic_id, _) = describe(&self.kafka, &self.topic).await?;
        let (mut tickets, timestamp_ms) = (Vec::new(), self.kafka.host.clock().wall_ms());
        for (number, piece) in bytes.chunks(PIECE_BYTES).enumerate() {
            let key = format!("{}{number}", self.key_prefix);
            let record =
                NewRecord { timestamp_ms, key: Some(key.as_bytes()), value: Some(piece), headers: &[] };
            tickets.push(producer.send(&self.topic, 0, record).await?);
        }
        producer.commit().await?;
        let unknown = || TaskError::Unavailable(format!("topic {} has not returned an offset", self.topic));
        let start = tickets[0].offset().await?.ok_or_else(unknown)?;
        let last = tickets[tickets.len() - 1].offset().await?.ok_or_else(unknown)?;
        Ok(Staged { topic_id: topic_id.0, offsets: start..last + 1, digest: digest(bytes) })
    }

    /// None if the topic no longer has them.
    pub(super) async fn read(&self, staged: &Staged) -> Result<Option<Bytes>, TaskError> {
        let (topic_id, _) = describe(&self.kafka, &self.topic).await?;
        if topic_id.0 != staged.topic_id {
            return Ok(None);
        }
        let mut source = Source::of_range(&self.kafka, (&self.topic, topic_id), 0, staged.offsets.clone());
        let mut bytes = Vec::new();
        while !source.is_finished() {
            for Record { key, value, .. } in source.read_some(1, PIECE_BYTES).await?.records {
                if key.is_some_and(|key| key.starts_with(self.key_prefix.as_bytes())) {
                    bytes.extend_from_slice(&value.unwrap_or_default());
                }
            }
        }
        Ok((digest(&bytes) == staged.digest).then(|| bytes.into()))
    }
}
