//! Starts the transactional clients of a run, restarts failed ones, and collects their history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Task;
use protocol::messages::UpdateFeaturesRequest;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::{ErrorCode, Uuid};
use tokio::sync::Notify;

use super::consumer::{self, BYTES_MAX};
use super::member::Member;
use super::producer::{Library, Producer};
use super::worker::{TIMEOUT, Worker};
use crate::group_sim::member::Protocol;
use crate::group_sim::{GROUP, PARTITIONS, TOPIC};
use crate::history::transactions::Event;
use crate::sim::connections::{Endpoints, RETRY_TIMEOUT, Route};

pub const COMMITTED: [&str; 2] =
    ["a version 1 transaction was committed", "a version 2 transaction was committed"];
pub const PROCESSED: &str = "a transaction committed offsets";
pub const POLLED: &str = "a consumer read committed records";
pub(super) const ABORTED: &str = "a producer aborted a transaction";
pub(super) const STALLED: &str = "a producer stalled until its time-out";
pub(super) const ZOMBIE: &str = "a producer continued after its replacement";
const FENCED: &str = "a producer was fenced";
const MEMBER_FENCED: &str = "a group rejected the offsets of a former member";
const ABANDONED: &str = "a transaction was abandoned";
const VERSION_CHANGED: &str = "transaction.version was changed";

/// A group without members.
const STANDALONE: &str = "standalone";
pub const GROUPS: [&str; 2] = [GROUP, STANDALONE];
/// The transactional id, library and group of each application. None: each restart selects a library.
const APPLICATIONS: [(&str, Option<Library>, Option<&str>); 4] = [
    ("a", Some(Library::Java), Some(GROUP)),
    ("b", Some(Library::Librdkafka), Some(GROUP)),
    ("c", None, Some(STANDALONE)),
    ("d", None, None),
];

#[derive(Default)]
pub struct Notes {
    pub events: Vec<Event>,
    pub happened: BTreeMap<&'static str, usize>,
    /// Errors that no fault explains.
    pub broken: Vec<String>,
    /// The applications that have not committed since `expect_progress`.
    pub waiting: BTreeSet<&'static str>,
    /// The newest worker of each transactional id: its index in `tasks`, and its `Worker::replace`.
    workers: BTreeMap<&'static str, (usize, Arc<Notify>)>,
    tasks: Vec<Task<()>>,
}

pub struct Workload {
    pub endpoints: Endpoints,
    pub topic_id: Uuid,
    protocol: Protocol,
    notes: Mutex<Notes>,
}

impl Workload {
    pub fn start(
        endpoints: Endpoints,
        topic_id: Uuid,
        protocol: Protocol,
        changes_version: bool,
    ) -> Arc<Workload> {
        let workload = Arc::new(Workload { endpoints, topic_id, protocol, notes: Mutex::default() });
        let counted =
            [PROCESSED, POLLED, ABORTED, STALLED, ZOMBIE, FENCED, MEMBER_FENCED, ABANDONED, VERSION_CHANGED];
        workload.notes().happened.extend(counted.into_iter().chain(COMMITTED).map(|what| (what, 0)));
        for (id, library, group) in APPLICATIONS {
            workload.spawn(Arc::clone(&workload).supervise(id, library, group));
        }
        for partition in 0..PARTITIONS {
            workload.spawn(Arc::clone(&workload).read(partition));
        }
        workload.spawn(Arc::clone(&workload).watch_offsets());
        workload.spawn(Arc::clone(&workload).abandon_transactions());
        if changes_version {
            workload.spawn(Arc::clone(&workload).change_version());
        }
        workload
    }

    /// Kills all clients. Their transactions stay open.
    pub fn stop(&self) {
        self.notes().tasks.iter().for_each(Task::abort);
    }

    /// Kills the newest worker of an application, and starts another one.
    pub fn restart(&self, transactional_id: &str) {
        let notes = self.notes();
        if let Some((task, replace)) = notes.workers.get(transactional_id) {
            notes.tasks[*task].abort();
            replace.notify_one();
        }
    }

    pub fn expect_progress(&self) {
        self.notes().waiting = APPLICATIONS.map(|(id, ..)| id).into();
    }

    pub fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_progress(&self, worker: &str) {
        self.notes().waiting.retain(|id| !worker.starts_with(id));
    }

    pub(super) fn note_error(&self, worker: &str, code: ErrorCode) {
        tracing::debug!("{:?} {worker} got {code:?}", self.endpoints.host.clock().now());
        match code {
            ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => self.count(FENCED),
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::StaleMemberEpoch => {
                self.count(MEMBER_FENCED)
            }
            // A time-out causes these, or a coordinator that has not yet learned of its replacement.
            ErrorCode::InvalidTxnState
            | ErrorCode::TransactionAbortable
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::GroupIdNotFound => {}
            _ if code.is_retriable() => {}
            _ => self.notes().broken.push(format!("{worker} got {code:?}")),
        }
    }

    pub(super) fn record(&self, event: Event) {
        tracing::debug!("{:?} {event:?}", self.endpoints.host.clock().now());
        self.notes().events.push(event);
    }

    pub(super) fn count(&self, what: &'static str) {
        *self.notes().happened.entry(what).or_default() += 1;
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.endpoints.host.entropy().below(limit)
    }

    pub(super) fn one_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub(super) async fn pause_up_to(&self, limit_ms: u64) {
        self.endpoints.host.clock().sleep(Duration::from_millis(self.below(limit_ms))).await;
    }

    fn spawn(&self, client: impl Future<Output = ()> + Send + 'static) -> usize {
        let mut notes = self.notes();
        notes.tasks.push(self.endpoints.host.spawn("transactional client", client));
        notes.tasks.len() - 1
    }

    async fn producer(&self, id: &str, library: Option<Library>, timeout: Duration) -> Producer {
        let library =
            library.unwrap_or_else(|| if self.one_in(2) { Library::Java } else { Library::Librdkafka });
        loop {
            match Producer::init(&self.endpoints, id, library, timeout).await {
                Ok(producer) => return producer,
                Err(code) => self.note_error(id, code),
            }
            self.pause_up_to(500).await;
        }
    }

    async fn supervise(
        self: Arc<Self>,
        id: &'static str,
        library: Option<Library>,
        group: Option<&'static str>,
    ) {
        for instance in 0..u32::MAX {
            let producer = self.producer(id, library, TIMEOUT).await;
            if instance > 0 {
                self.record(Event::Fenced { producer: format!("{id}{}", instance - 1) });
            }
            let protocol = (group == Some(GROUP)).then_some(self.protocol);
            let member =
                group.map(|group| Member::new(self.endpoints.connect(), self.topic_id, group, protocol));
            let (name, replace) = (format!("{id}{instance}"), Arc::new(Notify::new()));
            let worker =
                Worker { workload: Arc::clone(&self), name, producer, member, replace: Arc::clone(&replace) };
            let task = self.spawn(worker.run());
            self.notes().workers.insert(id, (task, Arc::clone(&replace)));
            replace.notified().await;
        }
    }

    /// Opens transactions that only their time-out can end.
    async fn abandon_transactions(self: Arc<Self>) {
        for number in 0..u32::MAX {
            self.pause_up_to(8000).await;
            let (name, partition) = (format!("gone{number}"), self.below(PARTITIONS as u64) as i32);
            let mut producer = self.producer(&name, None, TIMEOUT / 3).await;
            self.record(Event::Began { transaction: name.clone(), producer: name.clone() });
            self.record(Event::Sent { transaction: name.clone(), partition, value: name.clone() });
            if producer.send(TOPIC, &[(partition, vec![name])].into()).await.is_ok() {
                self.count(ABANDONED);
            }
        }
    }

    /// Sends each fetch to a random broker, so followers serve most of them. Small fetches end inside transactions.
    async fn read(self: Arc<Self>, partition: i32) {
        let (client, mut offset) = (self.endpoints.connect().client, 0);
        loop {
            let bytes_max = if self.one_in(3) { 300 } else { BYTES_MAX };
            if let Ok(fetched) =
                consumer::fetch(&client.any(), self.topic_id, (partition, offset), bytes_max, 500).await
            {
                offset = fetched.next;
                for record in fetched.records {
                    self.count(POLLED);
                    self.record(Event::Polled { consumer: "reader".to_owned(), record });
                }
            }
            self.pause_up_to(400).await;
        }
    }

    async fn watch_offsets(self: Arc<Self>) {
        let connections = self.endpoints.connect();
        for group in GROUPS.into_iter().cycle() {
            self.pause_up_to(200).await;
            let attempt = |node, _| {
                consumer::offsets(node, group, self.topic_id, (0..PARTITIONS).collect(), self.one_in(3))
            };
            for (partition, offset) in connections
                .retry(&Route::Group(group.into()), RETRY_TIMEOUT, attempt)
                .await
                .unwrap_or_default()
            {
                if let Some(offset) = offset {
                    self.record(Event::OffsetFetched { group: group.to_owned(), partition, offset });
                }
            }
        }
    }

    async fn change_version(self: Arc<Self>) {
        const UPGRADE: i8 = 1;
        const SAFE_DOWNGRADE: i8 = 2;
        let client = self.endpoints.connect().client;
        for upgrade_type in [SAFE_DOWNGRADE, UPGRADE].into_iter().cycle() {
            self.pause_up_to(8000).await;
            let max_version_level = if upgrade_type == UPGRADE { 2 } else { self.below(2) as i16 };
            let update = FeatureUpdateKey {
                feature: "transaction.version".into(),
                max_version_level,
                upgrade_type,
                ..Default::default()
            };
            let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
            if client.any().call(&request).await.is_ok_and(|response| response.error_code == 0)
                && upgrade_type == SAFE_DOWNGRADE
            {
                self.count(VERSION_CHANGED);
            }
        }
    }
}
