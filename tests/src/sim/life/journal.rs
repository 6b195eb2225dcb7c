//! A topic that keeps all its records, so that its clients can demand more than those of the changing topics: no repeated
//! record after a retry, no skipped record, no lost offset, and whole transactions. The same model judges its records.

mod readers;
mod transactions;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host::{Mutex, Task};

use self::transactions::{Promise, check_transactions};
use super::model::Contents;
use super::{JOURNAL, Mix, Saved, Topic};
use crate::sim::client::Client;
use crate::sim::connections::Endpoints;
use crate::sim::findings::Findings;

pub use self::transactions::{PIPELINES, TORN};

pub const ACKNOWLEDGED: &str = "a record of an idempotent producer was acknowledged";
pub const COMMITTED: &str = "a pipeline committed a transaction";
pub const OFFSET_COMMITTED: &str = "a group committed an offset";
pub const SKIPPED: &str = "a consumer skipped a record";
pub const LOST_OFFSET: &str = "a committed offset is lost";

pub const PARTITIONS: i32 = 2;
const PAUSE_MS_MAX: u64 = 400;
const READS_MAX: usize = 60;

#[derive(Clone)]
pub struct Journal {
    pub topic: Topic,
    notes: Arc<Mutex<Notes>>,
}

#[derive(Default)]
struct Notes {
    /// The primary that was given up, until it is deposed.
    lost: Option<usize>,
    had_disaster: bool,
    /// The writers and the group, if they have succeeded at the primary.
    working: BTreeSet<String>,
    /// The values that each consumer has read, by its name and partition.
    read: BTreeMap<(&'static str, i32), BTreeSet<String>>,
    /// The offset of the last fetch of each consumer.
    positions: BTreeMap<(&'static str, i32), i64>,
    /// The group's last acknowledged commit, and the commits without a response.
    committed_offset: i64,
    doubtful_offsets: BTreeSet<i64>,
    findings: Findings,
}

impl Journal {
    /// Of a `mix`, only its use of the bucket counts.
    pub fn new(mix: &Mix, endpoints: Endpoints, client: &Client) -> Journal {
        Journal { topic: Topic::new(JOURNAL, mix, endpoints, client), notes: Arc::default() }
    }

    pub async fn create(self) {
        self.topic.create(&[]).await;
    }

    /// The writers end when the client is stopped.
    pub fn start_writers(&self) -> Vec<Task<()>> {
        let host = &self.topic.endpoints().host;
        let producers = (0..PARTITIONS).map(|index| host.spawn("producer", self.connect().produce(index)));
        let pipelines = PIPELINES.map(|name| host.spawn("pipeline", self.connect().run_pipeline(name)));
        producers.chain(pipelines).collect()
    }

    /// The readers run until they are aborted.
    pub fn start_readers(&self) -> Vec<Task<()>> {
        let host = &self.topic.endpoints().host;
        let consumer = |index| host.spawn("consumer", self.connect().consume_with_epochs(index));
        (0..PARTITIONS)
            .map(consumer)
            .chain([host.spawn("group", self.connect().consume_with_commits())])
            .collect()
    }

    fn connect(&self) -> Journal {
        Journal { topic: self.topic.connect(), notes: Arc::clone(&self.notes) }
    }

    /// Points the bootstrap name to `primary`. `lost` is a primary that was given up and is not deposed yet.
    pub fn follow(&self, primary: usize, lost: Option<usize>) {
        self.topic.switch_to(primary);
        let mut notes = self.notes.lock();
        notes.lost = lost;
        notes.had_disaster |= lost.is_some();
    }

    fn client_at(&self, site: usize) -> &Client {
        &self.topic.sites[site].client
    }

    /// A writer tries the other cluster after each failure, so it writes wherever it is allowed to.
    fn site_after_failure(&self, site: usize) -> usize {
        (self.notes.lock().lost.unwrap_or(site) + 1) % self.topic.sites.len()
    }

    fn note_success(&self, client: &str, site: usize, event: &'static str) {
        self.topic.count(event);
        self.notes.lock().working.extend((site == self.topic.site()).then(|| client.to_owned()));
    }

    pub fn forget_successes(&self) {
        self.notes.lock().working.clear();
    }

    /// Whether the producers, the pipelines and the group have all succeeded at the primary.
    pub fn works(&self) -> bool {
        self.notes.lock().working.len() == PARTITIONS as usize + PIPELINES.len() + 1
    }

    /// The promises that the clients have seen broken since the last call.
    pub fn take_faults(&self) -> Vec<String> {
        std::mem::take(&mut self.notes.lock().findings.broken)
    }

    /// After a disaster, the records that a rejoin has saved need not be in the log. Returns their number.
    pub fn excuse_saved(&self, saved: &Saved) -> usize {
        if self.notes.lock().had_disaster { self.topic.model.lock().excuse_saved(saved) } else { 0 }
    }

    /// What the leaders of a topic have.
    async fn read(&self, name: &'static str) -> Result<Vec<Contents>, String> {
        let topic = Topic { name, ..self.topic.connect() };
        for _ in 0..READS_MAX {
            match topic.read_leaders().await.flatten() {
                Some((_, logs)) => return Ok(logs),
                None => topic.client().pause(Duration::from_secs(1)).await,
            }
        }
        Err(format!("{name} is unreadable"))
    }

    /// Checks that the running readers get all records that the journal has now.
    pub async fn check_readers(self) -> Result<(), String> {
        let logs = self.read(self.topic.name).await?;
        let first_unread = || {
            let notes = self.notes.lock();
            notes.read.iter().find_map(|(key @ (reader, index), read)| {
                let mut records = logs[*index as usize].records.iter();
                let unread =
                    records.find(|(_, it)| it.value.as_ref().is_some_and(|it| !read.contains(it)))?;
                let position = notes.positions[key].min(*unread.0);
                Some(format!(
                    "{SKIPPED}: {reader} lacks {unread:?} of partition {index}, and has reached {position}"
                ))
            })
        };
        // A reader with a long backlog gets more time while it approaches the record.
        let (mut previous, mut reads) = (None, 0);
        while let Some(fault) = first_unread() {
            reads = if previous.as_ref() == Some(&fault) { reads + 1 } else { 0 };
            if reads == READS_MAX {
                return Err(fault);
            }
            tracing::debug!(fault, "waiting for a reader");
            previous = Some(fault);
            self.topic.client().pause(Duration::from_secs(1) / 2).await;
        }
        Ok(())
    }

    /// The writers must have ended. `has_cut` says that a fail-over had the option to leave only whole transactions.
    pub async fn check_transactions(self, has_cut: bool) -> Result<(), String> {
        let promise = match self.notes.lock().had_disaster {
            false => Promise::ExactlyOnce,
            true if has_cut => Promise::Whole,
            true => return Ok(()),
        };
        check_transactions(&self.read(self.topic.name).await?, promise).map(drop)
    }

    /// Checks topics that were restored to points in time. Each comes with the offsets of the pipelines at its point.
    pub async fn check_points(
        self,
        points: Vec<(&'static str, BTreeMap<String, i64>)>,
    ) -> Result<(), String> {
        let original = self.read(self.topic.name).await?;
        for (name, offsets) in points {
            let checked = transactions::check_point(&original, &self.read(name).await?, &offsets);
            checked.map_err(|fault| format!("{fault}, in {name}"))?;
        }
        Ok(())
    }
}
