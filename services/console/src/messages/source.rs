//! Requests offsets and batches of one topic from all its leaders in parallel. Each partition has its own result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ::client::consumer::{Fetch, Outcome, Outcomes, Wanted, data_batches};
use admin::client::{check_code, to_message};
use futures_util::future::join_all;
use protocol::CollectMap;
use protocol::batch::{Batch, BatchError, Record};
use wire::client::{ClusterError, DOWNLOAD_POLL_INTERVAL, FetchOptions};

use crate::prelude::*;
use crate::topic::Topic;
use crate::workers;

/// How long one fetch waits for a download from tiered storage.
const DOWNLOAD_WAIT: Duration = Duration::from_millis(250);
/// How long a page waits for it. The broker continues the download, so the next attempt profits from it.
const DOWNLOAD_WAIT_MAX: Duration = Duration::from_secs(5);
const CANNOT_READ: &str = "cannot read records";
const DOWNLOADING: &str = "the broker is still downloading the records from tiered storage; try again";

pub(crate) type ByPartition<T> = BTreeMap<i32, Result<T, String>>;

/// What to fetch from a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) offset: i64,
    pub(super) bytes_max: i32,
}

/// The data batches of a window.
#[derive(Default)]
pub(super) struct Chunk {
    pub(super) batches: Vec<Batch>,
    /// The chunk contains all messages from the window's offset up to this one. None if no batch fitted.
    pub(super) end: Option<i64>,
    /// By the base offset of the batch.
    pub(super) uncommitted: BTreeMap<i64, Uncommitted>,
}

/// Why consumers with `read_committed` do not receive a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Uncommitted {
    Aborted,
    /// Its transaction or an earlier one is open. Brokers report the outcome only after all of them have ended.
    Open,
}

/// Messages of one batch.
pub(crate) struct Selected {
    /// Never empty.
    pub(crate) records: Vec<Record>,
    pub(crate) uncommitted: Option<Uncommitted>,
}

impl Chunk {
    fn transactional_offsets(&self) -> impl Iterator<Item = i64> {
        let transactional = self.batches.iter().filter(|batch| batch.header.is_transactional());
        transactional.map(|batch| batch.header.base_offset.0)
    }

    /// Marks the batches that `committed`, which is the same window with `read_committed`, lacks.
    fn compared_with(self, committed: &Chunk) -> Chunk {
        let kept: BTreeSet<i64> = committed.transactional_offsets().collect();
        let state = |offset| match committed.end.is_some_and(|end| offset < end) {
            true => (offset, Uncommitted::Aborted),
            false => (offset, Uncommitted::Open),
        };
        let uncommitted =
            self.transactional_offsets().filter(|offset| !kept.contains(offset)).map(state).collect();
        Chunk { uncommitted, ..self }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) visit: &'a Visit,
    pub(crate) topic: &'a Topic,
    pub(crate) read_committed: bool,
}

impl<'a> Source<'a> {
    pub(crate) fn uncommitted(visit: &'a Visit, topic: &'a Topic) -> Source<'a> {
        Source { visit, topic, read_committed: false }
    }

    /// The offsets at a time, or at `EARLIEST` or `LATEST`. An offset is -1 if all messages are older.
    pub(crate) async fn offsets(self, partitions: &[i32], timestamp: i64) -> ByPartition<i64> {
        let found = self.offsets_with_times(partitions, timestamp).await;
        found.into_iter().map(|(partition, found)| (partition, found.map(|(offset, _)| offset))).collect_map()
    }

    /// Like `offsets`, with the timestamp of the message at each offset.
    pub(super) async fn offsets_with_times(
        self,
        partitions: &[i32],
        timestamp: i64,
    ) -> ByPartition<(i64, i64)> {
        self.call_leaders(partitions, |leader, partitions| self.offsets_from(leader, partitions, timestamp))
            .await
    }

    pub(super) async fn fetch(self, windows: &BTreeMap<i32, Window>) -> ByPartition<Chunk> {
        let mut chunks = Box::pin(self.fetch_once(windows)).await;
        if self.read_committed {
            return chunks;
        }
        // Brokers name aborted transactions only to a fetch with `read_committed`.
        let mut unclear = windows.clone();
        unclear.retain(|partition, _| {
            chunks[partition].as_ref().is_ok_and(|chunk| chunk.transactional_offsets().next().is_some())
        });
        for (partition, committed) in
            Box::pin(Source { read_committed: true, ..self }.fetch_once(&unclear)).await
        {
            if let Some(Ok(chunk)) = chunks.remove(&partition) {
                chunks.insert(partition, committed.map(|committed| chunk.compared_with(&committed)));
            }
        }
        chunks
    }

    async fn fetch_once(self, windows: &BTreeMap<i32, Window>) -> ByPartition<Chunk> {
        let partitions: Vec<i32> = windows.keys().copied().collect();
        self.call_leaders(&partitions, |leader, partitions| self.fetch_from(leader, partitions, windows))
            .await
    }

    /// The message at the first of these sorted offsets, and the others that are in the same batch. The caller must
    /// hold a reader's permit.
    pub(crate) async fn records(self, partition: i32, offsets: &[i64]) -> Result<Selected, Problem> {
        let (first, offsets) = (offsets[0], offsets.to_vec());
        // A leader returns the first batch even if it exceeds the limit.
        let windows = [(partition, Window { offset: first, bytes_max: 1 })].into();
        let chunk = self.fetch(&windows).await.remove(&partition).expect("each partition has a result")?;
        let uncommitted = chunk
            .batches
            .first()
            .and_then(|batch| chunk.uncommitted.get(&batch.header.base_offset.0))
            .copied();
        let select = move || -> Result<Vec<Record>, BatchError> {
            let Some(batch) = chunk.batches.first() else { return Ok(Vec::new()) };
            let is_unwanted = |record: &Record| offsets.binary_search(&record.offset.0).is_err();
            super::records(batch)?
                .filter(|record| !record.as_ref().is_ok_and(is_unwanted))
                .take(offsets.len())
                .collect()
        };
        let records = workers::run(self.visit, select).await?.map_err(|error| error.to_string())?;
        if records.first().is_none_or(|record| record.offset.0 != first) {
            let name = &self.topic.name;
            return Err(Problem::not_found(format!(
                "Partition {partition} of {name} has no record at offset {first}."
            )));
        }
        Ok(Selected { records, uncommitted })
    }

    async fn call_leaders<T, F>(self, partitions: &[i32], call: impl Fn(i32, Vec<i32>) -> F) -> ByPartition<T>
    where
        F: Future<Output = Result<ByPartition<T>, String>>,
    {
        let (mut by_leader, mut results) = (BTreeMap::<i32, Vec<i32>>::new(), ByPartition::new());
        for &index in partitions {
            match self.topic.partition(index).filter(|partition| partition.leader_id >= 0) {
                Some(partition) => by_leader.entry(partition.leader_id).or_default().push(index),
                None => drop(results.insert(index, Err("there is no leader".to_owned()))),
            }
        }
        let requests: Vec<F> = by_leader.iter().map(|(leader, led)| call(*leader, led.clone())).collect();
        let responses = join_all(requests).await;
        for ((leader, led), mut response) in by_leader.into_iter().zip(responses) {
            for index in led {
                let result = match &mut response {
                    Ok(found) => {
                        found.remove(&index).unwrap_or_else(|| Err(format!("broker {leader} sent no data")))
                    }
                    Err(why) => Err(format!("broker {leader}: {why}")),
                };
                results.insert(index, result);
            }
        }
        results
    }

    async fn offsets_from(
        self,
        leader: i32,
        partitions: Vec<i32>,
        timestamp: i64,
    ) -> Result<ByPartition<(i64, i64)>, String> {
        let node = self.visit.client().broker(leader)?;
        let partitions: Vec<_> =
            partitions.into_iter().map(|index| (self.topic.name.clone(), index)).collect();
        let listed =
            node.list_offsets(&partitions, timestamp, self.read_committed).await.map_err(to_message)?;
        let mut found = ByPartition::new();
        for ((_, index), result) in listed {
            found.insert(index, result.map_err(|error| explain("cannot list offsets", error)));
        }
        Ok(found)
    }

    async fn fetch_from(
        self,
        leader: i32,
        partitions: Vec<i32>,
        windows: &BTreeMap<i32, Window>,
    ) -> Result<ByPartition<Chunk>, String> {
        let wanted = |index: &i32| {
            let Window { offset, bytes_max } = windows[index];
            Wanted::new((self.topic.name.clone(), *index), self.topic.id, offset, bytes_max)
        };
        let mut fetch = Fetch {
            node: self.visit.client().broker(leader)?,
            wanted: partitions.iter().map(wanted).collect(),
            options: FetchOptions {
                max_wait: Duration::ZERO,
                min_bytes: 0,
                max_bytes: partitions.iter().map(|partition| windows[partition].bytes_max).sum(),
                read_committed: self.read_committed,
            },
            timeout: self.visit.client().timeout,
        };
        let clock = self.visit.host().clock();
        let deadline = clock.now() + DOWNLOAD_WAIT_MAX;
        loop {
            let Outcomes { partitions: outcomes, throttle } =
                fetch.send().await.map_err(|error| explain(CANNOT_READ, error))?;
            if let Some(throttle) = throttle {
                let wait = format::duration(throttle.as_millis());
                return Err(format!("a quota is exceeded; continue in {wait}"));
            }
            let is_downloading = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Downloading));
            if !is_downloading || clock.now() >= deadline {
                let found = partitions.into_iter().zip(outcomes);
                return Ok(found
                    .filter_map(|(index, outcome)| Some((index, self.chunk(outcome)?)))
                    .collect());
            }
            fetch.options = FetchOptions { max_wait: DOWNLOAD_WAIT, min_bytes: 1, ..fetch.options };
            clock.sleep(DOWNLOAD_POLL_INTERVAL).await;
        }
    }

    /// None if the response omits the partition.
    fn chunk(self, outcome: Outcome) -> Option<Result<Chunk, String>> {
        Some(match outcome {
            Outcome::Fetched(fetched) => data_batches(&fetched, self.read_committed)
                .map(|(batches, end)| Chunk { batches, end, ..Chunk::default() })
                .map_err(|error| error.to_string()),
            // The size limits did not apply, so the rest of the log has no batches.
            Outcome::Idle(fetched) => {
                Ok(Chunk { end: Some(fetched.readable_end(self.read_committed)), ..Chunk::default() })
            }
            Outcome::Downloading => Err(DOWNLOADING.to_owned()),
            Outcome::Failed(error) => Err(explain(CANNOT_READ, error)),
            Outcome::Omitted => return None,
        })
    }
}

/// An error code is shown with `operation`, because the page already names the partition.
fn explain(operation: &str, error: ClusterError) -> String {
    let refusal = error.code().and_then(|code| check_code(operation, code.code(), None).err());
    refusal.unwrap_or_else(|| to_message(error))
}

/// Adds one note to the page for each reason why partitions are missing.
pub(crate) fn report_missing(visit: &Visit, failures: &BTreeMap<i32, String>) {
    const NAMED_MAX: usize = 10;
    let by_reason = admin::by_key(failures.iter().map(|(index, why)| (why.as_str(), index.to_string())));
    for (why, partitions) in by_reason {
        let what = match partitions.len() {
            1 => format!("Partition {}", partitions[0]),
            2..=NAMED_MAX => format!("Partitions {}", partitions.join(", ")),
            count => format!("{} partitions", format::count(count)),
        };
        visit.missing(&what, why);
    }
}
