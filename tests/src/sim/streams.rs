//! A Kafka Streams application in a simulated cluster. `chaos::streams` runs it under faults.
//!
//! The application has processes with one or two threads, each a `member` of the group. A stateless subtopology feeds a
//! stateful one through a repartition topic. `ledger` has the invariants.

pub mod ledger;
mod member;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::Uuid;
use protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};

use super::connections::Endpoints;
use ledger::{Ledger, Thread};

const GROUP: &str = "app";
pub(super) const TOPIC: &str = "words";
pub(super) const PARTITIONS: i32 = 4;
const SUBTOPOLOGIES: [&str; 2] = ["0", STATEFUL];
const STATEFUL: &str = "1";
pub(super) const PROCESSES: usize = 4;
/// The first processes have static members.
pub(super) const STATIC_PROCESSES: usize = 2;
/// `group.streams.session.timeout.ms`
pub(super) const SESSION: Duration = Duration::from_secs(4);

/// The requested state of a process. Its threads read it between heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    /// The members leave the group. Static members leave temporarily.
    Closed,
    Killed,
}

/// The threads of all processes. Every second process has two.
fn threads() -> impl Iterator<Item = Thread> {
    (0..PROCESSES).flat_map(|process| (0..=process % 2).map(move |index| Thread { process, index }))
}

pub(super) struct Application {
    endpoints: Endpoints,
    topic_id: Uuid,
    processes: Mutex<[ProcessState; PROCESSES]>,
    ledger: Mutex<Ledger>,
}

impl Application {
    pub(super) fn start(endpoints: Endpoints, topic_id: Uuid) -> Arc<Application> {
        let processes = Mutex::new([ProcessState::Running; PROCESSES]);
        let application = Arc::new(Application { endpoints, topic_id, processes, ledger: Mutex::default() });
        for thread in threads() {
            let member = member::run(Arc::clone(&application), thread);
            drop(application.endpoints.host.spawn("stream thread", member));
        }
        application
    }

    pub(super) fn processes(&self) -> MutexGuard<'_, [ProcessState; PROCESSES]> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn topology() -> Topology {
    const REPARTITION: &str = "app-counts-repartition";
    let internal =
        |name: &str| vec![TopicInfo { name: name.into(), replication_factor: 3, ..Default::default() }];
    let split = Subtopology {
        subtopology_id: SUBTOPOLOGIES[0].into(),
        source_topics: vec![TOPIC.into()],
        repartition_sink_topics: vec![REPARTITION.into()],
        ..Default::default()
    };
    let count = Subtopology {
        subtopology_id: STATEFUL.into(),
        repartition_source_topics: internal(REPARTITION),
        state_changelog_topics: internal("app-counts-changelog"),
        ..Default::default()
    };
    Topology { subtopologies: vec![split, count], ..Default::default() }
}
