//! The fixture for streams groups: a word count topology, and clients that behave like Kafka Streams.

mod membership;
mod offsets;
mod random;
mod topology;
mod warmup;

use metadata::Record;
use metadata::configs::ConfigResource;
use protocol::messages::streams_group_describe_response::DescribedGroup;
use protocol::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use protocol::messages::{ConfigRecord, StreamsGroupHeartbeatRequest as Request};

use super::consumer::topics;
use super::*;
use crate::groups::streams::status::StatusCode;
use crate::groups::streams::tasks::{Role, TaskId, Tasks, from_lists, to_lists, with_role};
use crate::groups::streams::{StreamsHeartbeat, StreamsOperation, StreamsResponse, check_streams_topics};

type Outcome = Result<StreamsResponse, ErrorCode>;

const END_OFFSET: i64 = 1_000_000;

fn internal(name: &str) -> TopicInfo {
    TopicInfo { name: name.into(), ..Default::default() }
}

fn subtopology(id: &str, sources: &[&str], repartitioned: &[&str], sinks: &[&str]) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: sources.iter().copied().map(Str::from).collect(),
        repartition_source_topics: repartitioned.iter().copied().map(internal).collect(),
        repartition_sink_topics: sinks.iter().copied().map(Str::from).collect(),
        ..Default::default()
    }
}

/// Subtopology 0 is stateless, and 1 is stateful.
fn word_count() -> Vec<Subtopology> {
    let count = Subtopology {
        state_changelog_topics: vec![internal("log")],
        ..subtopology("1", &[], &["words"], &[])
    };
    vec![subtopology("0", &["lines"], &[], &["words"]), count]
}

fn statuses(outcome: &Outcome) -> Vec<i8> {
    outcome.as_ref().unwrap().response.status.iter().flatten().map(|status| status.status_code).collect()
}

/// A stream thread. It opens and closes tasks immediately.
#[derive(Clone, Debug, Default, PartialEq)]
struct StreamThread {
    id: Str,
    process: Str,
    instance: Option<Str>,
    epoch: i32,
    tasks: Tasks,
    /// The offset and end offset that it reports for its standby and warm-up tasks. None for an older client.
    restored: Option<(i64, i64)>,
}

impl StreamThread {
    /// The first letter of the id names the process.
    fn new(id: &str) -> StreamThread {
        StreamThread { id: id.into(), process: id[..1].into(), ..Default::default() }
    }

    fn request(&self) -> Request {
        let element =
            |subtopology_id, partitions| TaskIds { subtopology_id, partitions, ..Default::default() };
        let [active_tasks, standby_tasks, warmup_tasks] = to_lists(&self.tasks, element).map(Some);
        let offsets = |offset| {
            let copies =
                self.tasks.iter().filter(|(_, role)| **role != Role::Active).map(|(task, _)| task.clone());
            let report = |TaskId { subtopology, partition }| TaskOffset {
                subtopology_id: subtopology,
                partition,
                offset,
                ..Default::default()
            };
            copies.map(report).collect::<Vec<_>>()
        };
        Request {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone(),
            process_id: Some(self.process.clone()),
            rebalance_timeout_ms: REBALANCE_MS as i32,
            topology: (self.epoch == 0)
                .then(|| Topology { subtopologies: word_count(), ..Default::default() }),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            task_offsets: self.restored.map(|(offset, _)| offsets(offset)),
            task_end_offsets: self.restored.map(|(_, end_offset)| offsets(end_offset)),
            ..Default::default()
        }
    }

    fn beat(&mut self, app: &mut App) -> Outcome {
        self.send(app, self.request())
    }

    fn send(&mut self, app: &mut App, request: Request) -> Outcome {
        let outcome = app.send(request);
        match &outcome {
            Ok(StreamsResponse { response, .. }) if response.member_epoch > 0 => {
                self.epoch = response.member_epoch;
                if response.active_tasks.is_some() {
                    let lists = [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks];
                    self.tasks = from_lists(lists.map(|list| list.as_ref().unwrap()), |ids| {
                        (&ids.subtopology_id, &ids.partitions)
                    });
                }
            }
            _ => (self.epoch, self.tasks) = (0, Tasks::new()),
        }
        outcome
    }

    fn leave(&mut self, app: &mut App, member_epoch: i32) -> Outcome {
        self.send(app, Request { member_epoch, topology: None, ..self.request() })
    }

    /// The numbers of active, standby and warm-up tasks.
    fn counts(&self) -> [usize; 3] {
        [Role::Active, Role::Standby, Role::Warmup].map(|role| with_role(&self.tasks, role).count())
    }
}

/// A shard with the topics of the word count. Its group assigns without delays.
struct App(Bench);

impl App {
    fn new(partitions: i32) -> App {
        let mut app = App(Bench::new());
        app.resize(partitions);
        app.set("streams.initial.rebalance.delay.ms", "0");
        app.set("streams.assignment.interval.ms", "0");
        app
    }

    fn resize(&mut self, partitions: i32) {
        self.set_topics(&[("lines", partitions), ("words", partitions), ("log", partitions)]);
    }

    fn set_topics(&mut self, all: &[(&str, i32)]) {
        Arc::make_mut(&mut self.0.image).topics = topics(all);
    }

    fn set(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: ConfigResource::group(GROUP).kind.0,
            resource_name: GROUP.into(),
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        self.0.image = Arc::new(self.0.image.with(&[Record::from(record)]));
    }

    /// Does what the handler does. Also asserts that a rejected heartbeat writes nothing, and that all records fit.
    fn send(&mut self, request: Request) -> Outcome {
        check_streams_topics(&request).map_err(|refusal| refusal.code)?;
        let beat =
            StreamsHeartbeat::new(request, 1, "client".into(), "/127.0.0.1".into()).map_err(|r| r.code)?;
        let before = self.0.log.len();
        let outcome = self
            .0
            .call(|ticket| GroupOperation::Streams(StreamsOperation::Heartbeat(Box::new(beat), ticket)));
        let written = &self.0.log[before..];
        assert!(outcome.is_ok() || written.is_empty());
        assert!(written.iter().all(|entry| entry.size_bytes() <= self.0.shard.config.batch_bytes_max));
        outcome.map_err(|refusal| refusal.code)
    }

    fn describe(&mut self) -> DescribedGroup {
        let operation =
            |ticket| StreamsOperation::Describe { group: GROUP.into(), with_description: true, ticket };
        self.0.call(|ticket| GroupOperation::Streams(operation(ticket))).unwrap()
    }

    /// Sends heartbeats until they change nothing.
    fn settle(&mut self, threads: &mut [StreamThread]) {
        for _ in 0..100 {
            let (written, before) = (self.0.log.len(), threads.to_vec());
            let failures = threads.iter_mut().filter_map(|thread| thread.beat(self).err()).count();
            if self.0.log.len() == written && failures == 0 && before == threads {
                return assert_eq!(self.describe().group_state, "Stable");
            }
        }
        panic!("the group does not settle: {threads:#?}");
    }

    fn start<const N: usize>(&mut self, ids: [&str; N]) -> [StreamThread; N] {
        let mut threads = ids.map(StreamThread::new);
        self.settle(&mut threads);
        threads
    }

    /// Removes the replaced records of the log, and optionally the tombstones.
    fn compact(&mut self, keeps_tombstones: bool) {
        let mut seen = std::collections::BTreeSet::new();
        self.0.log.reverse();
        self.0
            .log
            .retain(|entry| seen.insert(entry.key.clone()) && (keeps_tombstones || entry.value.is_some()));
        self.0.log.reverse();
    }
}
