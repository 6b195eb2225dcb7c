//! Reads the records of a shard.
//!
//! **Invariant:** records are cut at the end of their shard with a map that is at least as new as that of the leader
//! after the fetch. With an older one, the records of a child would appear in its parent.

use std::time::Duration;

use admin::service::{self, Shards, reply_in};
use admin::streams::Shard;
use client::consumer::data_batches;
use metadata::documents::DocumentKind;
use protocol::batch::{BatchError, Record};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use protocol::messages::fetch_request::FetchPartition;
use protocol::{ApiKey, ErrorCode};
use wire::client::{ClusterError, EARLIEST, FetchOptions, Fetched, LATEST, fetch_request};

use super::leaders::leader_of;
use super::{Stream, Streams};
use crate::error::{ApiError, Kind, Result};
use crate::user::User;

const METADATA_WAIT: Duration = Duration::from_secs(2);
/// For records that the leader must first download.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(1);
/// A new leader may need a moment to open its log.
const RETRY_TIME: Duration = Duration::from_secs(2);
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// A read with a low limit of records fetches less.
const EXPECTED_RECORD_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) shard: i32,
    pub(crate) offset: i64,
}

#[derive(Clone, Copy)]
pub(crate) enum Start {
    Offset(i64),
    Time(i64),
    Latest,
}

/// The first record may exceed `bytes`.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

pub(crate) struct Page {
    pub(crate) stream: Stream,
    pub(crate) records: Vec<Record>,
    pub(crate) next: Cursor,
    pub(crate) behind_ms: i64,
}

impl Page {
    pub(crate) fn empty(stream: Stream, next: Cursor, behind_ms: i64) -> Result<Page> {
        stream.shard(next.shard)?;
        Ok(Page { stream, records: Vec::new(), next, behind_ms })
    }

    pub(crate) fn shard(&self) -> &Shard {
        &self.stream.map.shards[&self.next.shard]
    }

    pub(crate) fn is_last(&self) -> bool {
        self.shard().closed_ms.is_some() && self.next.offset >= self.stream.map.readable_end(self.shard())
    }

    fn fill(&mut self, fetched: &Fetched, limits: Limits) -> std::result::Result<(), BatchError> {
        let (end, (batches, fetched_end)) =
            (self.stream.map.readable_end(self.shard()), data_batches(fetched, true)?);
        let mut bytes = 0;
        for batch in batches.iter().take_while(|batch| batch.header.base_offset.0 < end) {
            batch.check_crc()?;
            for record in batch.records(DECOMPRESSED_BATCH_BYTES_MAX)? {
                let record = record?;
                if !(self.next.offset..end).contains(&record.offset.0) {
                    continue;
                }
                let fields = record
                    .headers
                    .iter()
                    .flat_map(|it| it.value.iter().chain([&it.key]))
                    .chain(&record.key)
                    .chain(&record.value);
                bytes += fields.map(|field| field.len() + 1).sum::<usize>();
                if self.records.len() == limits.records || bytes > limits.bytes && !self.records.is_empty() {
                    return Ok(());
                }
                self.next.offset = record.offset.0 + 1;
                self.records.push(Record { headers: Vec::new(), ..record });
            }
        }
        self.next.offset = self.next.offset.max(fetched_end.unwrap_or(0).min(end));
        Ok(())
    }
}

impl Streams {
    pub(crate) async fn seek(
        &self,
        user: &User,
        stream: &Stream,
        shard: &Shard,
        start: Start,
    ) -> Result<Cursor> {
        let offset = match start {
            Start::Offset(offset) => offset,
            Start::Latest => self.offset_at(user, stream, shard.partition, LATEST).await?,
            Start::Time(time_ms) => {
                // In the other order, a record that arrives between the two calls would be skipped.
                let end = self.offset_at(user, stream, shard.partition, LATEST).await?;
                Some(self.offset_at(user, stream, shard.partition, time_ms).await?)
                    .filter(|it| *it >= 0)
                    .unwrap_or(end)
            }
        };
        Ok(Cursor {
            shard: shard.number,
            offset: offset.min(shard.end_offset.unwrap_or(i64::MAX)).max(shard.start_offset),
        })
    }

    async fn offset_at(&self, user: &User, stream: &Stream, partition: i32, time_ms: i64) -> Result<i64> {
        let (deadline, key) = (self.host.clock().now() + RETRY_TIME, (stream.topic.name.clone(), partition));
        loop {
            let attempt = async {
                let leader = leader_of(&self.renew(stream)?, partition);
                let _turn = self.leaders.wait_for_turn(leader, ApiKey::ListOffsets).await?;
                let lease = self.leaders.lease(user, leader)?;
                let mut listed = lease.node.list_offsets(std::slice::from_ref(&key), time_ms, true).await?;
                self.leaders.release(lease);
                Ok(listed.remove(&key).ok_or_else(incomplete)??.0)
            };
            match Box::pin(attempt).await {
                Err(error) if self.pauses_for(&error, deadline).await => {}
                result => return result,
            }
        }
    }

    async fn pauses_for(&self, error: &ApiError, deadline: host::Instant) -> bool {
        let retries = error.kind == Kind::Unavailable && self.host.clock().now() < deadline;
        if retries {
            self.host.clock().sleep(RETRY_WAIT).await;
        }
        retries
    }

    pub(crate) async fn read(
        &self,
        user: &User,
        stream: &Stream,
        mut cursor: Cursor,
        limits: Limits,
    ) -> Result<Page> {
        let deadline = self.host.clock().now() + RETRY_TIME;
        loop {
            match Box::pin(self.read_once(user, self.renew(stream)?, &mut cursor, limits)).await {
                Err(error) if self.pauses_for(&error, deadline).await => {}
                result => return result,
            }
        }
    }

    async fn read_once(
        &self,
        user: &User,
        stream: Stream,
        cursor: &mut Cursor,
        limits: Limits,
    ) -> Result<Page> {
        let shard = stream.shard(cursor.shard)?;
        cursor.offset = cursor.offset.max(shard.start_offset);
        if cursor.offset >= stream.map.readable_end(shard) {
            let behind_ms = shard.end_offset.is_none().into();
            return Page::empty(stream, *cursor, behind_ms);
        }
        let (leader, bytes) =
            (leader_of(&stream, shard.partition), (limits.records * EXPECTED_RECORD_BYTES).min(limits.bytes));
        let turn = self.leaders.wait_for_turn(leader, ApiKey::Fetch).await?;
        let Some(fetched) = self.fetch(user, &stream, *cursor, bytes, Duration::ZERO).await? else {
            drop(turn);
            let (before, nearest) =
                (cursor.offset, self.nearest_offset(user, &stream, shard.partition, cursor.offset).await?);
            cursor.offset = nearest.max(shard.start_offset);
            return if nearest > before {
                Kind::Unavailable.fail("Records are being deleted")
            } else {
                Page::empty(stream, *cursor, 0)
            };
        };
        if fetched.records.is_empty() {
            drop(turn);
            let is_behind = cursor.offset < fetched.last_stable_offset;
            if is_behind
                && self
                    .fetch(user, &stream, *cursor, 1, DOWNLOAD_WAIT)
                    .await?
                    .is_some_and(|it| !it.records.is_empty())
            {
                return Kind::Unavailable.fail("The records are being downloaded from the object store");
            }
            return Page::empty(stream, *cursor, is_behind.into());
        }
        if shard.end_offset.is_none() && leader != self.store.node_id {
            self.catch_up_with(user, &stream, leader).await?;
        }
        let mut page = Page::empty(self.renew(&stream)?, *cursor, 0)?;
        if let Some(error) = page.fill(&fetched, limits).err().filter(|_| page.records.is_empty()) {
            return Kind::Named(500, "InternalFailureException")
                .fail(format!("The records at offset {} are damaged: {error}", cursor.offset));
        }
        if page.next.offset < fetched.last_stable_offset && !page.is_last() {
            page.behind_ms = page
                .records
                .last()
                .map_or(0, |last| self.store.now_ms().saturating_sub(last.timestamp))
                .max(1);
        }
        Ok(page)
    }

    /// None if the offset is not in the log.
    pub(crate) async fn fetch(
        &self,
        user: &User,
        stream: &Stream,
        cursor: Cursor,
        bytes: usize,
        max_wait: Duration,
    ) -> Result<Option<Fetched>> {
        self.leaders.check_quota(user, stream, ApiKey::Fetch)?;
        let (topic, partition, max_bytes) =
            (&stream.topic, stream.shard(cursor.shard)?.partition, bytes as i32);
        let current_leader_epoch = topic.partition(partition).map_or(-1, |it| it.leader_epoch);
        let wanted = FetchPartition {
            partition,
            current_leader_epoch,
            fetch_offset: cursor.offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let request = fetch_request(
            [(&topic.name, topic.id, wanted)],
            FetchOptions { max_wait, min_bytes: 1, max_bytes, read_committed: true },
        );
        let lease = self.leaders.lease(user, leader_of(stream, partition))?;
        let response = lease.node.call(&request).await?;
        self.leaders.finish(lease, stream, ApiKey::Fetch, response.throttle_time_ms);
        ClusterError::check(|| topic.name.to_string(), response.error_code, None)?;
        match response.responses.into_iter().flat_map(|topic| topic.partitions).next() {
            Some(data) if data.error_code == ErrorCode::OffsetOutOfRange.code() => Ok(None),
            Some(data) => Ok(Some(Fetched::new(&topic.name, cursor.offset, data)?)),
            None => self.leaders.check_quota(user, stream, ApiKey::Fetch).and(Err(incomplete())),
        }
    }

    /// The log ends before a reader only after a restore. A former leader also says so, and must not send the reader back.
    async fn nearest_offset(&self, user: &User, stream: &Stream, partition: i32, offset: i64) -> Result<i64> {
        let earliest = self.offset_at(user, stream, partition, EARLIEST).await?;
        if offset < earliest {
            return Ok(earliest);
        }
        self.store.catch_up().await?;
        Ok(self.offset_at(user, stream, partition, LATEST).await?.min(offset))
    }

    async fn catch_up_with(&self, user: &User, stream: &Stream, leader: i32) -> Result<()> {
        let lease = self.leaders.lease(user, leader)?;
        let call = Shards { topic: stream.name().to_owned(), known_version: i64::MAX };
        let response = lease.node.call(&service::request(&call)).await?;
        self.leaders.release(lease);
        // An earlier release has no shard maps.
        let version = if response.service_reply.is_empty() { 0 } else { reply_in(&call, &response)?.version };
        let is_as_new =
            |image: &metadata::Image| DocumentKind::Stream.version(&image.configs, stream.name()) >= version;
        match version <= stream.map.version || self.store.wait_for(METADATA_WAIT, &is_as_new).await.is_some()
        {
            true => Ok(()),
            false => Kind::Unavailable.fail("The metadata of this node is behind that of the leader"),
        }
    }
}

fn incomplete() -> ApiError {
    Kind::Unavailable.error("The leader's response lacks the shard")
}
