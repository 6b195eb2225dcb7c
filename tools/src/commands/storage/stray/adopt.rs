//! `weir storage stray adopt`.
//!
//! ```text
//!   create the topic if needed --> make the stray's broker the only replica --> adopt --> add the replicas again
//! ```
//! Two logs can have the same offsets and leader epochs with different records, and replication would not notice it. The
//! other replicas therefore start empty. The broker that adopts is in sync before they go, and sets its log aside.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use admin::client::{Client, check_code};
use admin::cluster_state::{self, ClusterState};
use admin::configs::{self, EntityKind};
use admin::offsets::{self, EARLIEST, LATEST};
use admin::reassignments;
use admin::topics::{creatable, create_request};
use admin::wait_limit::WaitLimit;
use metadata::mirrors::TOPIC_SOURCE_ID;
use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::create_topics_request::CreatableReplicaAssignment;
use protocol::{ErrorCode, InternalTopic, Str, bounds};

use super::{ADOPT, Stray};
use crate::output::Output;

/// The settings of a new topic. The defaults could delete the adopted records at once.
pub(super) const KEEP_EVERYTHING: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

/// One stray log and its partition.
struct Step {
    stray: Stray,
    key: (Str, i32),
    /// The replicas and offsets of the partition. None if its topic does not exist.
    present: Option<(Vec<i32>, Range<i64>)>,
}

impl Step {
    fn partition(&self) -> String {
        format!("{}-{}", self.key.0, self.key.1)
    }

    /// The records that would be set aside.
    fn replaced(&self) -> Option<&Range<i64>> {
        self.present.as_ref().map(|(_, offsets)| offsets).filter(|offsets| !offsets.is_empty())
    }
}

pub(super) async fn run(
    client: &Client,
    strays: Vec<Stray>,
    topic: Option<&str>,
    replace: bool,
    execute: bool,
) -> Result<Output, String> {
    let steps = plan(client, strays, topic).await?;
    let columns =
        ["name", "broker", "partition", "start_offset", "end_offset", "new_topic", "sets_aside", "adopted"];
    let mut output = Output::new(&columns);
    for step in steps.iter().filter(|_| !replace) {
        let Some(Range { start, end }) = step.replaced() else { continue };
        output.failure(format!(
            "{} has the offsets {start} to {}; adopt the log as another topic with --topic, or set these \
             records aside with --replace",
            step.partition(),
            end - 1
        ));
    }
    let proceeds = execute && output.failed().is_ok();
    if proceeds {
        create_topics(client, &steps).await?;
    } else if steps.iter().any(|step| step.present.is_some()) {
        output.note(
            "The retention and compaction of an existing topic apply to the adopted records at once, and its \
             committed offsets stay as they are. Stop its clients first: each partition has one replica meanwhile.",
        );
    }
    for step in &steps {
        let adopted = if proceeds { Some(adopt(client, step).await) } else { None };
        output.row(vec![
            step.stray.log.name.as_str().into(),
            step.stray.broker.into(),
            step.partition().into(),
            step.stray.log.start_offset.into(),
            step.stray.log.end_offset.into(),
            step.present.is_none().into(),
            step.replaced().map(|offsets| format!("{}-{}", offsets.start, offsets.end - 1)).into(),
            matches!(adopted, Some(Ok(()))).into(),
        ]);
        adopted.into_iter().filter_map(Result::err).for_each(|why| output.failure(why));
    }
    if steps.iter().any(|step| step.present.is_none()) {
        output.note("A new topic has one replica and keeps its records without a limit.");
    }
    if !execute {
        output.note("Nothing was changed. Add --execute to adopt the logs.");
    }
    Ok(output)
}

async fn plan(client: &Client, strays: Vec<Stray>, topic: Option<&str>) -> Result<Vec<Step>, String> {
    let key = |it: &Stray| (topic.map_or_else(|| it.log.topic.clone(), Str::from), it.log.partition_index);
    let names: BTreeSet<String> = strays.iter().map(|stray| key(stray).0.to_string()).collect();
    let mut state = ClusterState::read_existing(client, &Vec::from_iter(names)).await?;
    state.add_reassignments(client).await?;
    let mut steps: Vec<Step> = Vec::new();
    for stray in strays {
        let mut step = Step { key: key(&stray), stray, present: None };
        let (partition, (topic, index)) = (step.partition(), &step.key);
        if steps.iter().any(|other| other.key == step.key) {
            return Err(format!("two of the logs belong to {partition}; adopt one of them"));
        }
        if !step.stray.log.failure.is_empty() {
            return Err(format!("cannot read {}: {}", step.stray.log.name, step.stray.log.failure));
        }
        match state.partition(topic, *index) {
            Some(p) if p.is_moving() || !p.is_available() || p.is_under_replicated() => {
                return Err(format!(
                    "{partition} has replicas that are not in sync; wait for them, or adopt the log as another \
                     topic with --topic"
                ));
            }
            Some(p) => {
                let keys = [step.key.clone()];
                let start = offsets::at(client, &keys, EARLIEST).await?.into_values().next();
                let end = offsets::at(client, &keys, LATEST).await?.into_values().next();
                let offsets =
                    start.zip(end).ok_or_else(|| format!("cannot read the offsets of {partition}"))?;
                step.present = Some((p.replicas.clone(), offsets.0..offsets.1));
            }
            None if state.partition(topic, 0).is_some() => {
                return Err(format!(
                    "{partition} does not exist; add partitions to the topic, or name a new topic with --topic"
                ));
            }
            None if InternalTopic::of(topic).is_some() => {
                return Err(format!(
                    "{topic} does not exist, and its number of partitions is unknown; let a client create it first"
                ));
            }
            None if i64::from(*index) >= bounds::PARTITIONS_PER_REQUEST_MAX => {
                return Err(format!("cannot create a topic with the partition {partition}"));
            }
            None => {}
        }
        steps.push(step);
    }
    Ok(steps)
}

/// Creates each missing topic with its partitions on the brokers of their stray logs.
async fn create_topics(client: &Client, steps: &[Step]) -> Result<(), String> {
    let mut topics: BTreeMap<&Str, BTreeMap<i32, i32>> = BTreeMap::new();
    for step in steps.iter().filter(|step| step.present.is_none()) {
        topics.entry(&step.key.0).or_default().insert(step.key.1, step.stray.broker);
    }
    for (name, brokers) in topics {
        let (last, of_last) = brokers.last_key_value().expect("a topic has a step");
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![*brokers.get(&partition_index).unwrap_or(of_last)],
            ..Default::default()
        };
        // A standby creates a topic only for records that it has kept.
        let purged = steps.iter().find(|step| step.key.0 == *name && step.stray.log.is_purged);
        let source_id = purged.map(|step| step.stray.log.topic_id.to_string());
        let source = source_id.as_deref().map(|id| (TOPIC_SOURCE_ID, id));
        let mut topic = creatable(name, -1, -1, KEEP_EVERYTHING.into_iter().chain(source));
        topic.assignments = (0..=*last).map(assignment).collect();
        let request = create_request(client, vec![topic]);
        for created in client.call(&request).await?.topics {
            check_code(
                &format!("topic {name} was not created"),
                created.error_code,
                created.error_message.as_ref(),
            )?;
        }
        if source.is_some() {
            configs::change(client, EntityKind::Topic, name, &[(TOPIC_SOURCE_ID, None)]).await?;
        }
    }
    Ok(())
}

async fn adopt(client: &Client, step: &Step) -> Result<(), String> {
    let what = format!("{} was not adopted", step.stray.log.name);
    let alone = vec![step.stray.broker];
    let Some((replicas, _)) = step.present.as_ref().filter(|(replicas, _)| *replicas != alone) else {
        return request_adoption(client, step, &[]).await.map_err(|why| format!("{what}: {why}"));
    };
    reassign(client, step, &alone).await.map_err(|why| format!("{what}: {why}"))?;
    let adopted = request_adoption(client, step, replicas).await.map_err(|why| format!("{what}: {why}"));
    let restored = reassign(client, step, replicas).await.map_err(|why| {
        format!(
            "{} has one replica; give it {replicas:?} again with `weir partition reassign`: {why}",
            step.partition()
        )
    });
    match (adopted, restored) {
        (Err(first), Err(second)) => Err(format!("{first}\n{second}")),
        (adopted, restored) => adopted.and(restored),
    }
}

async fn reassign(client: &Client, step: &Step, replicas: &[i32]) -> Result<(), String> {
    let refused = reassignments::start(client, &vec![(step.key.clone(), replicas.to_vec())]).await?;
    refused.into_values().next().map_or(Ok(()), |why| Err(why.into()))
}

/// Waits until the `former` replicas have dropped their logs and the broker leads alone.
async fn request_adoption(client: &Client, step: &Step, former: &[i32]) -> Result<(), String> {
    let clock = client.host.clock();
    let deadline = WaitLimit { timeout: None }.deadline(clock.now());
    let request = AlterReplicaLogDirsRequest {
        adopting_topic_id: client.topic(&step.key.0).await?.topic_id,
        adopting_partition: step.key.1,
        ..step.stray.request(ADOPT)
    };
    loop {
        let (begun, mut has_others) = (clock.now(), false);
        for broker in former.iter().filter(|id| **id != step.stray.broker) {
            let dirs = cluster_state::log_dirs_with(client, *broker, [&step.key]).await?;
            check_code(&format!("the log directories of broker {broker}"), dirs.error_code, None)?;
            has_others |= dirs.results.iter().any(|dir| !dir.topics.is_empty());
        }
        if !has_others {
            let response = client.call_broker(step.stray.broker, &request).await?;
            if response.stray_error_code != ErrorCode::NotLeaderOrFollower.code() {
                let what = format!("broker {}", step.stray.broker);
                return check_code(&what, response.stray_error_code, Some(&response.stray_error_message));
            }
        }
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(format!("broker {} did not become the only replica in time", step.stray.broker));
        }
    }
}
