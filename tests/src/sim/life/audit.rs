//! Reads every replica of a topic as a consumer, and compares it with the model.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::{ErrorCode, Uuid};

use super::Topic;
use super::model::{Contents, Record, UNEXPECTED};
use crate::sim::tiered::requests::{self, EARLIEST, Read};

/// Open transactions must time out, and followers must learn the high watermark. A lost record stays lost.
const ATTEMPTS: usize = 20;
const FETCHES_MAX: usize = 4000;

impl Topic {
    /// Returns the first broken promise. The writers must have ended.
    pub async fn audit(self) -> Result<(), String> {
        for _ in 1..ATTEMPTS {
            match self.audit_once().await {
                Err(fault) if !fault.starts_with(UNEXPECTED) => {
                    tracing::debug!("the audit of {} is repeated: {fault}", self.name);
                    self.client().pause(Duration::from_secs(1)).await
                }
                // A consumer has already got the wrong record, even if other sizes of fetches hide it.
                result => return result.map_err(|fault| format!("{fault} ({})", self.name)),
            }
        }
        self.audit_once().await.map_err(|fault| format!("{fault} ({})", self.name))
    }

    async fn audit_once(&self) -> Result<(), String> {
        let topic = self.client().topic(self.name).await.ok_or("no broker responds")?;
        let is_expected = {
            let model = self.model.lock();
            model.id == Some(topic.topic_id) && topic.partitions.len() >= model.partition_count as usize
        };
        if !is_expected {
            return Err(format!("lost or changed: {topic:?}"));
        }
        for partition in &topic.partitions {
            let audited = self.audit_partition(topic.topic_id, partition).await;
            audited.map_err(|fault| {
                format!("{fault}, in partition {} led by {}", partition.partition_index, partition.leader_id)
            })?;
        }
        if self.mix.has_claims { self.audit_claim().await } else { Ok(()) }
    }

    async fn audit_partition(&self, id: Uuid, partition: &MetadataResponsePartition) -> Result<(), String> {
        let index = partition.partition_index;
        let leader = self.client().node(partition.leader_id).ok_or("no leader")?;
        let offset_at = async |timestamp| {
            let found = requests::list_offset(&leader, (self.name, index), timestamp).await;
            found.map(|found| found.offset).map_err(|code| format!("no offset for {timestamp}: {code}"))
        };
        let start = offset_at(EARLIEST).await?;
        for broker in &partition.replica_nodes {
            let read = self.read(*broker, Read { is_committed: true, ..Read::at(id, index, start) }).await;
            let (contents, timestamps) =
                read.map_err(|code| format!("lost or unreadable: {code} on {broker}, from {start}"))?;
            self.model.lock().check(id, index, &contents).map_err(|fault| format!("{fault}, on {broker}"))?;
            let samples: Vec<(i64, i64)> =
                timestamps.into_iter().step_by(16).filter(|_| *broker == partition.leader_id).collect();
            for (offset, timestamp) in samples {
                let found = offset_at(timestamp).await?;
                if !(start..=offset).contains(&found) {
                    return Err(format!(
                        "a look-up by time skips records: {found} instead of at most {offset}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Also returns the timestamp of each offset.
    pub(super) async fn read(
        &self,
        broker: i32,
        mut read: Read,
    ) -> Result<(Contents, BTreeMap<i64, i64>), ErrorCode> {
        let node = self.client().node(broker).expect("a replica is on a broker");
        // A follower relays a read below its own start. The result would mix two logs that compact at their own pace.
        read.offset = read.offset.max(requests::own_log_start(&node, (self.name, read.partition)).await?);
        let mut contents = Contents { start: read.offset, ..Contents::default() };
        let mut timestamps = BTreeMap::new();
        let text = |bytes: bytes::Bytes| String::from_utf8_lossy(&bytes).into_owned();
        for _ in 0..FETCHES_MAX {
            // Each response must list the aborted transactions of its own range.
            read.bytes_max = 100 << self.client().below(6);
            let fetched = requests::fetch(&node, read).await?;
            let batches = fetched
                .batches
                .iter()
                .map(|it| (it.header.base_offset.0..it.header.next_offset().0, it.header.leader_epoch.0));
            tracing::debug!(
                broker,
                read.partition,
                read.offset,
                fetched.end,
                "read {:?} of {}",
                Vec::from_iter(batches),
                self.name
            );
            let stored = fetched.batches.iter().flat_map(|batch| batch.records(1 << 20)).flatten().flatten();
            for one in
                stored.filter(|one| fetched.records.iter().any(|(visible, _)| *visible == one.offset.0))
            {
                timestamps.insert(one.offset.0, one.timestamp);
                contents.records.insert(
                    one.offset.0,
                    Record { key: one.key.map(text).unwrap_or_default(), value: one.value.map(text) },
                );
            }
            if fetched.next >= fetched.end {
                return Ok((contents, timestamps));
            }
            read.offset = fetched.next;
        }
        Err(ErrorCode::RequestTimedOut)
    }
}
