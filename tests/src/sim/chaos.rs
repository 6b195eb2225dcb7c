//! Runs the life of one cluster, as its seed determines (`chaos/plan.rs`).
//!
//! ```text
//!   start -+- 30 faults - heal - lasting faults -- heal -+- checks - restarts, with damaged files - delete the topics
//!          '- producers, consumers, a group, operations -'
//! ```
//!
//! | promise | checked by |
//! |---|---|
//! | Nothing acknowledged is lost, repeated or changed. Nothing deleted or aborted returns. | `history`, `life`, `invariants`, `chaos/flushes.rs` |
//! | Writes succeed while one node has a lasting fault. | `chaos/lasting.rs` |
//! | No node reports damage or exits without a cause. | `chaos/ending.rs`, `chaos/faults.rs` |
//! | A running node reports a partition that stays unwritable. | `chaos/trouble.rs` |
//! | Deleted topics leave no files, objects, tasks or descriptors. | `chaos/leftovers.rs` |
//! | No automatic move overfills a disk, and no volume grows needlessly. | `chaos/automation.rs` |

mod aimed;
mod automation;
mod clocks;
mod ending;
mod faults;
mod flushes;
mod lasting;
mod leftovers;
mod nodes;
mod overlaps;
mod plan;
pub mod restores;
pub mod shares;
pub mod streams;
pub mod tiered;
pub mod transactions;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use host::Task;
use protocol::Uuid;

use super::client::Client;
use super::connections::Endpoints;
use super::invariants::{self, Witness};
use super::members::Members;
use super::{Broken, Cluster, committer, life, producer, security, topics, voters};
use crate::group_sim::ledger::Ledger;
use crate::group_sim::{self, Group};
use crate::history::{self, Anomaly, Event, Log};
pub use clocks::RETENTION;
use faults::Stopped;
pub use overlaps::Overlaps;
use plan::Plan;

const SECOND: Duration = Duration::from_secs(1);
/// What takes longer in virtual time is stuck.
const LIMIT: Duration = Duration::from_secs(240);
/// After the last fault everything must be in sync again within this.
const RECOVERY_MAX: Duration = Duration::from_secs(60);
/// ... and everybody must have heard of it within this.
const SETTLING_MAX: Duration = Duration::from_secs(10);
const TOPIC: &str = "first";
const PARTITIONS: i32 = 2;
/// The topic of groups, which `offsets.topic.num.partitions` says the size of.
pub(super) const GROUP_TOPIC: &str = "__consumer_offsets";
const GROUP_TOPIC_PARTITIONS: i32 = 2;
const FAULTS_OF_A_SEED: u32 = 30;
/// The number of anomalies of one kind that a report shows.
const SHOWN: usize = 3;

/// What a run ended with.
#[derive(Default)]
pub struct Outcome {
    pub trace: u64,
    /// A sentence for each promise that was broken.
    pub broken: Vec<String>,
    /// How often each thing happened that must happen now and then, or a run shows nothing: each kind of fault, and what clients got.
    pub happened: BTreeMap<&'static str, usize>,
    pub overlaps: Overlaps,
}

/// In `Outcome::happened`.
pub const ACKNOWLEDGED: &str = "a record was acknowledged";
/// As well: by a member of a group.
pub const COMMITTED: &str = "an offset was committed";

struct Chaos {
    cluster: Cluster,
    client: Client,
    /// None if the workload has its own group.
    members: Option<Members>,
    topics: Vec<life::Topic>,
    /// How likely each fault is.
    weights: Vec<u64>,
    witness: Witness,
    stopped: Stopped,
    operator: nodes::Operator,
    overlaps: Overlaps,
    balancer_moves: BTreeMap<wire::client::NamedPartition, metadata::balancer::MoveNote>,
    /// The objects that the bucket has had.
    tiered_keys: BTreeSet<String>,
    /// How often each fault took effect.
    struck: BTreeMap<&'static str, usize>,
}

/// Runs a seed.
pub fn run(seed: u64, broken: Broken) -> Outcome {
    start(seed, Plan::draw(seed), broken).go(&[])
}

/// Runs a seed with all faults but only fixed topics, in a third of the time.
pub fn run_replication(seed: u64, broken: Broken) -> Outcome {
    start(seed, Plan::of_replication(seed), broken).go(&[])
}

/// Runs a seed with so much delay and traffic that the fetches of followers overlap.
pub fn run_distant(seed: u64, broken: Broken) -> Outcome {
    let mut chaos = start(seed, Plan::of_replication(seed), broken);
    chaos.cluster.world.set_latency(Duration::from_millis(6), Duration::from_millis(12));
    chaos.go(&["three", "four", "five", "six", "seven", "eight"])
}

/// Runs a seed with writers in several zones, whose replication changes between the network and the bucket.
pub fn run_in_zones(seed: u64, broken: Broken) -> Outcome {
    let seed = seed | super::zones::CHANGING;
    start(seed, Plan::of_replication(seed), broken).go(&["three", "four"])
}

fn start(
    seed: u64,
    Plan { layout, protocols, weights, node_operations, mix }: Plan,
    broken: Broken,
) -> Chaos {
    tracing::info!("{layout:?} {mix:?}");
    let cluster = Cluster::start(seed, layout, broken);
    let security = layout.is_secured.then(security::client);
    let client = Endpoints::of(&cluster).connect().client;
    cluster.disturb_replication(&client);
    let mut fixed_topics = vec![(TOPIC, PARTITIONS), (group_sim::TOPIC, group_sim::PARTITIONS)];
    fixed_topics.extend(mix.is_some().then_some((lasting::TOPIC, lasting::PARTITIONS)));
    let replication = if layout.brokers == 1 { (1, 1) } else { (3, 2) };
    for (name, partitions) in fixed_topics {
        let admin = client.clone();
        let create = async move { admin.create_topic(name, partitions, replication, RECOVERY_MAX).await };
        assert_eq!(cluster.world.block_on(LIMIT, create), Ok(true), "a healthy cluster creates topics");
    }
    let topics_of =
        |mix| life::TOPICS.map(|name| life::Topic::new(name, mix, Endpoints::of(&cluster), &client));
    let topics = mix.iter().flat_map(topics_of).collect();
    let group = Group {
        host: cluster.world.host(),
        brokers: cluster.addresses(),
        topic_id: client.promises().topics[group_sim::TOPIC],
        ledger: Ledger::default(),
        counts_generations: protocols.len() == 1,
        security,
    };
    let members = Some(Members::start(group, protocols));
    let mut chaos = Chaos { members, topics, weights, ..Chaos::new(cluster, client) };
    chaos.operator.operations = node_operations;
    chaos
}

impl Chaos {
    fn new(cluster: Cluster, client: Client) -> Chaos {
        Chaos {
            cluster,
            client,
            members: None,
            topics: Vec::new(),
            weights: faults::usual_weights(),
            witness: Witness::default(),
            stopped: Stopped::default(),
            operator: nodes::Operator::default(),
            overlaps: Overlaps::new(),
            balancer_moves: BTreeMap::new(),
            tiered_keys: BTreeSet::new(),
            struck: BTreeMap::new(),
        }
    }

    fn count(&mut self, event: &'static str) {
        *self.struck.entry(event).or_default() += 1;
    }

    fn go(&mut self, more_writers: &[&'static str]) -> Outcome {
        let topic_id = self.client.promises().topics[TOPIC];
        let mut writers = self.start_clients(topic_id);
        for name in more_writers {
            let host = self.cluster.world.host();
            let client = self.client.through(Endpoints::of(&self.cluster).connect().client);
            writers.push(host.spawn("writer", producer::idempotent(client, TOPIC, PARTITIONS, name)));
        }
        writers.extend(self.topics.iter().flat_map(life::Topic::start));
        self.let_pass(SECOND);
        let first_tasks = self.tasks();
        if !self.topics.is_empty() {
            self.disturb_full_isrs();
        }
        for _ in 0..FAULTS_OF_A_SEED {
            // A job must stop at the right step, and stay there during the right operation, so it needs many attempts.
            if !self.topics.is_empty() && self.below(4) == 0 {
                self.delay_job();
            }
            self.use_volumes();
            let fault = self.fault();
            self.during(fault, |chaos| {
                chaos.operate_nodes();
                chaos.let_pass(chaos.millis(900));
            });
            self.witness
                .broken
                .extend(self.check_no_alarm().err().filter(|_| self.witness.broken.is_empty()));
        }
        self.heal();
        self.endure_lasting_fault();
        let lacking = self.wait(RECOVERY_MAX, |chaos| invariants::in_sync::lacking(&chaos.cluster));
        self.client.stop();
        for writer in writers {
            // If the last eligible leader has an offline log dir, the partition must wait for that broker's restart.
            let writer = writer.map(|ended| ended.expect("a writer does not panic")).shared();
            let stuck = self.with_whole_disks(|chaos| {
                let ended = chaos.cluster.world.block_on(LIMIT, writer.clone());
                let describe = |stuck| {
                    format!(
                        "a writer does not end: {stuck}; {:#?}",
                        invariants::in_sync::lacking(&chaos.cluster)
                    )
                };
                ended.err().map(describe).into_iter().collect()
            });
            self.witness.broken.extend(stuck);
        }
        // Whatever was seen from inside: what clients see is what counts.
        let mut at_the_end = match lacking.is_empty() {
            true => self.check_what_is_there(topic_id),
            false => vec![format!("not in sync {RECOVERY_MAX:?} after the last fault: {lacking:?}")],
        };
        let happened = self.happened();
        if at_the_end.is_empty() && !self.topics.is_empty() {
            at_the_end.extend(self.check_no_alarm().and_then(|()| self.check_ending(&first_tasks)).err());
        }
        let mut broken = self.witness.broken.clone();
        broken.extend(invariants::one_controller_per_term::check(&self.cluster.active_log));
        broken.extend(at_the_end);
        broken.extend(self.client.promises().broken.clone());
        Outcome { trace: self.cluster.world.trace_hash(), broken, happened, overlaps: self.overlaps.clone() }
    }

    fn endure_lasting_fault(&mut self) {
        if self.topics.is_empty() {
            return;
        }
        self.restart_failing();
        // A broker rejects records that are far ahead of its clock.
        self.set_clocks_right();
        let unready = self.wait(RECOVERY_MAX, |chaos| {
            [invariants::in_sync::unready(&chaos.cluster), chaos.cluster.lagging_controllers()].concat()
        });
        let broken = match unready.is_empty() {
            true if self.cluster.brokers.len() == 1 => self.check_reports(),
            true => self.check_progress().or_else(|| self.check_reports()),
            false => Some(format!("not ready {RECOVERY_MAX:?} after the last fault: {unready:?}")),
        };
        self.witness.broken.extend(broken);
        self.cluster.world.driver().end_delay();
        self.heal();
    }

    /// Starts the clients. The returned tasks end when the client is stopped.
    fn start_clients(&self, topic_id: Uuid) -> Vec<Task<()>> {
        let host = self.cluster.world.host();
        let client = || self.client.clone();
        for partition in 0..PARTITIONS {
            drop(host.spawn("reader", client().read_for_ever(TOPIC, partition)));
        }
        drop(host.spawn("elector", client().elect_for_ever()));
        drop(host.spawn("mover", client().move_for_ever(TOPIC, PARTITIONS)));
        drop(host.spawn("mover", client().move_for_ever(GROUP_TOPIC, GROUP_TOPIC_PARTITIONS)));
        drop(host.spawn("mover between log dirs", client().relocate_for_ever(TOPIC, PARTITIONS)));
        drop(host.spawn(
            "mover between log dirs",
            client().relocate_for_ever(GROUP_TOPIC, GROUP_TOPIC_PARTITIONS),
        ));
        for topic in self.topics.iter().map(life::Topic::connect) {
            drop(host.spawn(
                "mover between log dirs",
                topic.client().clone().relocate_for_ever(topic.name, life::PARTITIONS_MAX),
            ));
        }
        drop(host.spawn("maker of topics", topics::change_for_ever(client())));
        if self.cluster.controllers.len() > 3 {
            let controllers = self.cluster.controllers.iter().map(|(id, _)| *id).collect();
            drop(host.spawn("changer of voters", voters::change_for_ever(client(), controllers)));
        }
        vec![
            host.spawn("writer", producer::plain(client(), TOPIC, PARTITIONS)),
            host.spawn("writer", producer::idempotent(client(), TOPIC, PARTITIONS, "one")),
            host.spawn("writer", producer::idempotent(client(), TOPIC, PARTITIONS, "two")),
            host.spawn("committer", committer::run(client(), TOPIC, topic_id)),
        ]
    }

    fn happened(&self) -> BTreeMap<&'static str, usize> {
        let promises = self.client.promises();
        let is_acknowledged = |event: &&Event| matches!(event, Event::Acknowledged { .. });
        let mut happened: BTreeMap<&'static str, usize> = faults::names().map(|name| (name, 0)).collect();
        happened.extend(lasting::FAULTS.map(|(name, _)| (name, 0)));
        happened.insert(trouble::REPORTED, 0);
        happened.extend(&self.struck);
        for (event, times) in self.topics.iter().flat_map(|topic| topic.happened.lock().clone()) {
            *happened.entry(event).or_default() += times;
        }
        happened.extend(self.cluster.replication_events());
        happened.extend([
            (ACKNOWLEDGED, promises.history.iter().filter(is_acknowledged).count()),
            (COMMITTED, self.members.as_ref().map_or(0, Members::commits)),
            ("a topic was created", promises.topics.len()),
            ("a topic was deleted", promises.deleted.len()),
            ("a leader was elected for the asking", promises.elections),
            ("replicas were moved", promises.moves),
            ("a replica was to move to another log dir", promises.relocations),
            ("a log was compacted", invariants::equal_logs::compacted(&self.cluster)),
            ("voters changed", promises.voters.len().saturating_sub(1)),
        ]);
        happened
    }

    fn below(&self, limit: u64) -> u64 {
        self.cluster.world.random() % limit
    }

    fn millis(&self, max: u64) -> Duration {
        Duration::from_millis(self.below(max))
    }

    /// Lets time pass, and looks at the cluster now and then.
    fn let_pass(&mut self, duration: Duration) {
        const STEP: Duration = Duration::from_millis(100);
        let mut left = duration;
        while !left.is_zero() {
            let step = left.min(STEP);
            self.cluster.world.run_for(step);
            left -= step;
            self.let_go();
            self.witness.look(&self.cluster);
            self.watch_automation();
        }
        self.stopped.trust(|id| invariants::in_sync::is_everywhere(&self.cluster, id));
    }

    /// Lets time pass until nothing is lacking; what still is after a time, otherwise.
    fn wait(&mut self, within: Duration, lacking: impl Fn(&Chaos) -> Vec<String>) -> Vec<String> {
        let until = self.cluster.world.now() + within;
        loop {
            // What has failed may be noticed only now.
            while !self.stopped.down.is_empty() {
                self.bring_back();
            }
            let lacking = lacking(self);
            if lacking.is_empty() || self.cluster.world.now() > until {
                return lacking;
            }
            self.let_pass(SECOND / 5);
        }
    }

    fn check_clients(&mut self, topic_id: Uuid) -> Vec<String> {
        self.with_whole_disks(|chaos| {
            let (reader, host) = (chaos.client.clone(), chaos.cluster.world.host());
            let checked = chaos.cluster.world.block_on(LIMIT, check_clients(reader, host, topic_id));
            checked.unwrap_or_else(|stuck| vec![format!("nothing can be read at the end: {stuck}")])
        })
    }

    /// What clients can read, what controllers know, and what lies in the logs.
    fn check_what_is_there(&mut self, topic_id: Uuid) -> Vec<String> {
        let mut broken = self.check_clients(topic_id);
        broken.extend(self.with_whole_disks(|chaos| {
            chaos.members.iter().flat_map(|members| members.check(&chaos.cluster.world, LIMIT)).collect()
        }));
        self.members.iter().for_each(Members::stop);
        let controllers = |chaos: &Chaos| {
            let committed = chaos.cluster.committed_by_controller();
            chaos.witness.images.behind(&committed)
        };
        broken.extend(self.wait(SETTLING_MAX, controllers));
        broken.extend(self.check_replicas());
        broken
    }

    fn check_replicas(&mut self) -> Vec<String> {
        self.with_whole_disks(|chaos| {
            let behind = chaos.wait(SETTLING_MAX, |chaos| invariants::equal_logs::behind(&chaos.cluster));
            let logs = invariants::equal_logs::check(&chaos.cluster);
            let differences = chaos.cluster.world.block_on(LIMIT, logs);
            behind.into_iter().chain(differences.unwrap_or_else(|stuck| vec![stuck.to_string()])).collect()
        })
    }

    /// A sync that failed while disks were bad may be noticed only now, and its log dir is offline until its broker was started again.
    fn with_whole_disks(&mut self, look: impl Fn(&mut Chaos) -> Vec<String>) -> Vec<String> {
        let found = look(self);
        if found.is_empty() || !self.lacks_log_dirs() {
            return found;
        }
        tracing::info!("restarting brokers with offline log dirs, because of: {}", found.join("\n"));
        let lacking = self.wait(RECOVERY_MAX, |chaos| match chaos.lacks_log_dirs() {
            true => vec!["a broker lacks a log dir".to_owned()],
            false => invariants::in_sync::lacking(&chaos.cluster),
        });
        if lacking.is_empty() { look(self) } else { lacking }
    }
}

/// Holds what clients were promised against what they are given now.
async fn check_clients(client: Client, host: host::Host, topic_id: Uuid) -> Vec<String> {
    let deadline = host.clock().now() + SETTLING_MAX;
    loop {
        let found = (
            invariants::committed_metadata::check(&client).await,
            logs(&client).await,
            committer::check(&client, TOPIC, topic_id).await,
        );
        let is_late = host.clock().now() > deadline;
        match found {
            (Some(mut broken), Some(logs), Some(commits)) => {
                broken.extend(describe_anomalies(&history::check(&client.promises().history, &logs)));
                broken.extend(commits);
                // A broker may not know the leaders yet, and readers may lag, so the check repeats. A lost record stays lost.
                if broken.is_empty() || is_late {
                    return broken;
                }
            }
            (metadata, logs, commits) if is_late => {
                let responses = [("the metadata", metadata.is_some()), ("the logs", logs.is_some())];
                let responses = responses.into_iter().chain([("the committed offset", commits.is_some())]);
                return responses
                    .filter(|(_, is_there)| !is_there)
                    .map(|(of, _)| format!("nobody tells {of}"))
                    .collect();
            }
            _ => {}
        }
        host.clock().sleep(SECOND / 10).await;
    }
}

/// The first anomalies of each kind.
fn describe_anomalies(anomalies: &[Anomaly]) -> Vec<String> {
    let mut shown: Vec<&Anomaly> = Vec::new();
    for anomaly in anomalies {
        let kind = std::mem::discriminant(anomaly);
        if shown.iter().filter(|other| std::mem::discriminant(**other) == kind).count() < SHOWN {
            shown.push(anomaly);
        }
    }
    shown.iter().map(|anomaly| format!("{anomaly:?}")).collect()
}

/// All partitions as their leaders have them; None if one did not respond.
async fn logs(client: &Client) -> Option<BTreeMap<i32, Log>> {
    let mut logs = BTreeMap::new();
    for partition in 0..PARTITIONS {
        logs.insert(partition, client.read_all(TOPIC, partition).await?);
    }
    Some(logs)
}
