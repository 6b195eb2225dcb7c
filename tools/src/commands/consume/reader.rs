//! Fetches and decodes one partition in a task of its own.

use admin::client::{Client, to_message};
use admin::fetched::decode;
use admin::offsets::LATEST;
use protocol::batch::Record;
use protocol::{ErrorCode, Str};
use tokio::sync::mpsc;
use wire::client::FetchOptions;

use crate::cli::ConsumeArgs;
use crate::commands::topic;

/// The maximum number of batches queued for standard output.
pub(super) const BATCHES_AHEAD: usize = 16;
/// The fetch size per partition.
pub(super) const FETCH_BYTES_MAX: i32 = 4 << 20;

/// The records of one fetch.
pub(super) struct Decoded {
    pub(super) partition: i32,
    pub(super) records: std::vec::IntoIter<Record>,
    /// The offset after the records, and after any markers that follow them.
    pub(super) next: i64,
}

type Sender = mpsc::Sender<Result<Decoded, String>>;

pub(super) struct Reader {
    client: Client,
    topic: Str,
    partition: i32,
    read_committed: bool,
}

impl Reader {
    pub(super) fn new(client: &Client, args: &ConsumeArgs, partition: i32) -> Reader {
        let topic = Str::from(args.topic.as_str());
        Reader { client: client.clone(), topic, partition, read_committed: args.read_committed }
    }

    /// Reads until the offset `until`, until an error, or until the receiver is dropped.
    pub(super) fn spawn(self, from: i64, until: Option<i64>, sender: Sender) {
        drop(self.client.host.clone().spawn("consume", async move {
            if let Err(why) = self.read(from, until, &sender).await {
                let _ = sender.send(Err(why)).await;
            }
        }));
    }

    /// The offset that a value of `--from` selects.
    pub(super) async fn start(&self, from: &str) -> Result<i64, String> {
        if let Ok(offset) = from.parse() {
            return Ok(offset);
        }
        let timestamp = topic::timestamp(from)
            .map_err(|why| format!("--from must be earliest, latest, an offset or a time: {why}"))?;
        match self.offset_at(timestamp).await? {
            end if timestamp == LATEST && self.read_committed => self.last_stable_offset(end).await,
            // All records are older than the requested time.
            -1 => self.offset_at(LATEST).await,
            offset => Ok(offset),
        }
    }

    /// A reader that started at `end` would miss the first records of open transactions.
    async fn last_stable_offset(&self, end: i64) -> Result<i64, String> {
        let options = FetchOptions { min_bytes: 0, read_committed: true, ..FetchOptions::default() };
        let fetched =
            self.client.cluster.fetch(&self.topic, self.partition, end, options).await.map_err(to_message)?;
        Ok(fetched.last_stable_offset.min(end))
    }

    pub(super) async fn offset_at(&self, timestamp: i64) -> Result<i64, String> {
        self.client.cluster.offset_for(&self.topic, self.partition, timestamp).await.map_err(to_message)
    }

    async fn read(self, mut from: i64, until: Option<i64>, sender: &Sender) -> Result<(), String> {
        let options = FetchOptions {
            max_bytes: FETCH_BYTES_MAX,
            read_committed: self.read_committed,
            ..FetchOptions::default()
        };
        while !sender.is_closed() && until.is_none_or(|until| from < until) {
            let fetched =
                self.client.cluster.fetch_existing(&self.topic, self.partition, from, options).await;
            let fetched = fetched.map_err(|error| match error.code() {
                Some(ErrorCode::OffsetOutOfRange) => format!(
                    "{}-{} has no offset {from}; use `--from earliest` to start at the first record",
                    self.topic, self.partition
                ),
                _ => to_message(error),
            })?;
            let (records, next) = decode(&fetched, from, self.read_committed)
                .map_err(|e| format!("{}-{} at {from}: {e}", self.topic, self.partition))?;
            let is_at_end = until.is_some_and(|until| fetched.high_watermark >= until);
            if next == from && is_at_end && self.read_committed {
                return Ok(()); // The remaining records are not committed.
            }
            let batch = Decoded { partition: self.partition, records: records.into_iter(), next };
            if next > from && sender.send(Ok(batch)).await.is_err() {
                return Ok(());
            }
            from = next;
        }
        Ok(())
    }
}
