//! What the topics of one running task have in common.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::consumer::Connections;
use futures_util::future::BoxFuture;
use tokio::sync::{RwLock, Semaphore, watch};

use super::journal::Journal;
use super::{Broken, Status, Task};
use crate::changes::Changes;
use crate::decoding::{Decoding, SchemaSource};
use crate::definition::Definition;
use crate::destination::Destination;
use crate::destinations::Routes;
use crate::function::Function;
use crate::function::transform::Transform;
use crate::service::Budget;

/// How many tables a task writes at the same time.
const TURNS: usize = 8;
/// Work that takes longer no longer counts, so that tables that hang do not block the others.
const TURN_TIME_MAX: Duration = Duration::from_secs(5);
/// How many tables that fields have named stay open between batches.
const OPEN_TABLES_MAX: usize = 1000;

/// See `Task` for the fields of the same name.
pub(super) struct Shared {
    pub(super) kafka: Connections,
    pub(super) definition: Definition,
    pub(super) version: u64,
    pub(super) failover: u32,
    pub(super) index: u32,
    pub(super) transform: Option<Transform>,
    pub(super) status: watch::Sender<Status>,
    pub(super) gate: Arc<RwLock<()>>,
    pub(super) broken: Broken,
    pub(super) budget: Budget,
    pub(super) routes: Option<Arc<Routes>>,
    pub(super) function: Option<Arc<Function>>,
    /// None for appends.
    changes: Option<Changes>,
    pub(super) open_tables: Arc<Semaphore>,
    schemas: Option<Arc<dyn SchemaSource>>,
    turns: Semaphore,
    /// By task. After `tasks` was lowered, this task also finishes the lanes of former ones.
    journals: host::Mutex<BTreeMap<u32, Arc<Journal>>>,
}

impl Shared {
    pub(super) fn new(task: Task) -> (Arc<Shared>, Box<dyn Destination>) {
        let shared = Shared {
            routes: task.destination.routes(),
            function: task.destination.function(),
            changes: task.definition.keyed_changes(),
            kafka: task.kafka,
            definition: task.definition,
            version: task.version,
            failover: task.failover,
            index: task.index,
            transform: task.transform,
            status: task.status,
            budget: task.budget,
            gate: task.gate,
            broken: task.broken,
            open_tables: Arc::new(Semaphore::new(OPEN_TABLES_MAX)),
            schemas: task.schemas,
            turns: Semaphore::new(TURNS),
            journals: host::Mutex::default(),
        };
        (Arc::new(shared), task.destination)
    }

    /// All calls must name the same group.
    pub(super) fn journal(&self, group: &str, task: u32) -> Arc<Journal> {
        Arc::clone(self.journals.lock().entry(task).or_insert_with(|| Journal::new(&self.kafka, group, task)))
    }

    pub(super) fn decoding(&self, topic: &str) -> Decoding {
        let settings =
            self.definition.by_topic.get(topic).map_or(&self.definition.decoding, |it| &it.decoding);
        Decoding::new(topic, settings.clone(), self.schemas.clone())
    }

    /// None for appends.
    pub(super) fn changes(&self, topic: &str) -> Option<&Changes> {
        self.definition.by_topic.get(topic).map_or(&self.changes, |it| &it.changes).as_ref()
    }

    /// Empty if the delivery has only one table.
    pub(super) fn table_name(&self, topic: &str, fields: &[String]) -> String {
        let label = self.routes.as_ref().and_then(|routes| routes.label(topic, fields));
        label.or_else(|| self.definition.has_pattern().then(|| format!("topic {topic}"))).unwrap_or_default()
    }

    pub(super) fn splits_batches(&self) -> bool {
        self.routes.as_ref().is_some_and(|routes| routes.splits_batches())
    }

    /// Limits how many topics and tables use connections and buffers at the same time.
    pub(super) async fn in_turn<T>(&self, mut work: BoxFuture<'_, T>) -> T {
        let turn = self.turns.acquire().await;
        if let Ok(result) = self.kafka.host.clock().timeout(TURN_TIME_MAX, &mut work).await {
            return result;
        }
        drop(turn);
        work.await
    }
}
