//! One run: apply load, inject faults one at a time, let the cluster recover, and check the results.
//!
//! ```text
//!   start ─ load ─┬─ fault, held for some seconds, healed, every partition acknowledges again ─┐
//!                 └────────────────────────────── once for each fault ────────────────────────┘
//!   in sync ─ producers stop ─ the log is read ─ members have read it too ─ all stop ─ replicas compared ─ history checked
//! ```

use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tests::history::{self, Anomaly, Event};
use tests::load::{self, Load, Said};
use tests::process::{root, runtimes};
use tests::random::Random;
use tests::wait::{Wait, ensure};

use super::cluster::{BROKERS, Cluster, Layout, PARTITIONS, TOPIC};
use super::disk::Disk;
use super::fault::{Deck, inject, power_cut};
use super::life::{self, Life};
use super::server::{Role, Server};
use super::transactions::Transactions;
use super::{say, skipped, twice};

/// Until the cluster responds for the first time, and its clients have started.
const BEGUN_WITHIN: Duration = Duration::from_secs(60);
/// Who cannot sync has given up, and its process has ended.
const GIVEN_UP_WITHIN: Duration = Duration::from_secs(45);
/// After a fault has been undone, every partition acknowledges again.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(45);
/// ... and all replicas are in sync.
const IN_SYNC_WITHIN: Duration = Duration::from_secs(60);
/// ... and members have read everything.
const READ_WITHIN: Duration = Duration::from_secs(60);
/// Producers give up a record after a minute.
const STOPPED_WITHIN: Duration = Duration::from_secs(80);
/// After so many faults, the changing topics are checked, and begin again with other operations.
const FAULTS_OF_A_LIFE: usize = 8;
/// Of each kind of line that explains a failure.
const SHOWN: usize = 25;
const LOG_LINES: usize = 12;

/// How long and how hard a run is.
pub(crate) struct Form {
    pub(crate) faults: u64,
    pub(crate) duration_max: Duration,
    pub(crate) hold_max: Duration,
    /// The kinds of faults that differ most, once each. Otherwise all kinds, and sometimes a second fault comes while the first
    /// one lasts.
    pub(crate) is_bounded: bool,
}

pub(crate) struct Outcome {
    /// The faults in their order, and what they cost.
    pub(crate) report: String,
    /// A sentence for each promise that was broken.
    pub(crate) broken: Vec<String>,
    pub(crate) anomalies: Vec<Anomaly>,
    /// What the nodes said at last, if anything is broken.
    pub(crate) logs: String,
}

/// One cluster at a time: two would want more loop devices than many machines have.
static ALONE: Mutex<()> = Mutex::new(());

/// A fault that has been.
struct Past {
    what: String,
    at: Instant,
    healed: Instant,
    /// Until every partition had acknowledged a record that was sent after the fault was healed.
    recovered: Option<Duration>,
}

/// Runs a seed in a thread of its own, which leaves the machine's network.
pub(crate) fn run(seed: u64, layout: Layout, form: &Form) -> Outcome {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    std::thread::scope(|scope| {
        let protocol = if seed.is_multiple_of(2) { "consumer" } else { "classic" };
        let run = scope.spawn(|| {
            let mut run = Run::start(seed, protocol, Cluster::start(life::SETTINGS, layout));
            run.start_transactions(protocol);
            run.go(seed, form)
        });
        run.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// All brokers lose their power at once under load, with or without `weir.flush.on.acknowledge`; None: there are no disks here.
pub(crate) fn all_power_lost(are_flushed: bool) -> Option<Outcome> {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let run = std::thread::spawn(move || {
        let cluster =
            Cluster::start(&[&format!("weir.flush.on.acknowledge={are_flushed}")], Layout::Separate);
        let mut run = Run::start(0, "consumer", cluster);
        if let Some(why) = run.cluster.lacks.get("disks") {
            skipped("power cuts", why);
            return None;
        }
        if are_flushed {
            run.start_transactions("classic");
        }
        std::thread::sleep(Duration::from_secs(1));
        power_cut(&mut run.cluster, &BROKERS);
        run.cluster.heal();
        // Without flushes, violations are expected and need no investigation. Clients may never recover.
        Some(if are_flushed { run.end(0, &[]) } else { run.finish(0, &[], Duration::from_secs(5)) })
    });
    run.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The disk under one of a broker's two log dirs fails under load, and is changed later; None: there are no disks here.
pub(crate) fn one_log_dir_lost() -> Option<Outcome> {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let run = std::thread::spawn(|| {
        let mut run = Run::start(0, "consumer", Cluster::start(&[], Layout::TwoLogDirs));
        if let Some(why) = run.cluster.lacks.get("disks") {
            skipped("a failing log dir", why);
            return None;
        }
        let id = BROKERS[0];
        run.second_disk(id).power_off();
        run.await_share(id);
        if run.await_acknowledgements(Instant::now()).is_none() {
            run.broken.push("some partition acknowledges nothing after a log dir has failed".to_owned());
        }
        run.find_ended("with one of its two log dirs");
        let server = run.cluster.servers.get_mut(&id).expect("it is one of ours");
        server.kill();
        run.second_disk(id).power_on();
        run.cluster.heal();
        Some(run.end(0, &[]))
    });
    run.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

struct Run {
    load: Load,
    transactions: Option<Transactions>,
    cluster: Cluster,
    broken: Vec<String>,
}

impl Run {
    fn start(seed: u64, protocol: &str, cluster: Cluster) -> Run {
        cluster.create_topic(TOPIC, BEGUN_WITHIN);
        let load = Load::start(&[], &cluster.bootstrap(), TOPIC, PARTITIONS, protocol);
        let run = Run { load, transactions: None, cluster, broken: Vec::new() };
        let has_begun = || {
            let said = run.load.said();
            let clients = ["java", "librdkafka"];
            clients
                .iter()
                .all(|client| said.events.iter().any(|(_, event)| is_acknowledged_to(event, client)))
        };
        let begun = Wait::up_to(BEGUN_WITHIN).try_until(|| has_begun() && !run.load.polled().is_empty());
        assert!(begun.is_ok(), "seed {seed}: the load does not begin\n{}", run.explained());
        run
    }

    fn start_transactions(&mut self, protocol: &str) {
        let transactions = self.transactions.insert(Transactions::start(&self.cluster, protocol));
        self.broken.extend(transactions.await_commits());
    }

    fn go(mut self, seed: u64, form: &Form) -> Outcome {
        for (what, why) in &self.cluster.lacks {
            skipped(&format!("faults with {what}"), why);
        }
        let mut random = Random::new(seed);
        let mut deck = Deck::new(&self.cluster, form.is_bounded, &mut random);
        let mut past = Vec::new();
        let began = Instant::now();
        let is_over = |count: usize| count as u64 >= form.faults || began.elapsed() > form.duration_max;
        while !is_over(past.len()) && self.broken.is_empty() {
            if !form.is_bounded {
                self.change_nodes(&mut random);
            }
            let life = Life::start(&self.cluster, &mut random);
            let end = past.len() + FAULTS_OF_A_LIFE;
            while past.len() < end && !is_over(past.len()) && self.broken.is_empty() {
                let fault = self.fault(&mut random, &mut deck, form);
                say(&format!("{:3}. {}", past.len() + 1, fault.what));
                past.push(fault);
            }
            self.await_in_sync("the operations");
            self.broken.extend(life.end().err());
            self.await_in_sync("the last moves");
            self.broken.extend(self.cluster.remove_guest());
        }
        self.broken.extend(self.cluster.servers.values().flat_map(Server::false_alarms).take(SHOWN));
        self.end(seed, &past)
    }

    /// Sometimes replaces a node, and sometimes adds one. All replicas must be in sync.
    fn change_nodes(&mut self, random: &mut Random) {
        if random.once_in(3) {
            let id = random.one_of(&BROKERS);
            say(&format!("broker {id} is replaced"));
            let server = self.cluster.servers.get_mut(&id).expect("it is one of ours");
            server.erase();
            server.start();
            self.await_in_sync("the replacement of a node");
        }
        if random.once_in(2) {
            self.cluster.add_guest();
        }
    }

    /// Peace, checks, and what explains a failure.
    fn end(mut self, seed: u64, past: &[Past]) -> Outcome {
        let mut outcome = self.finish(seed, past, Duration::MAX);
        if !outcome.broken.is_empty() {
            self.keep(seed, &outcome.report);
            outcome.logs = self.explained();
        }
        outcome
    }

    /// One fault, or two at a time, until every partition acknowledges again.
    fn fault(&mut self, random: &mut Random, deck: &mut Deck, form: &Form) -> Past {
        let hold_max = u64::try_from(form.hold_max.as_millis()).expect("seconds");
        let at = Instant::now();
        let mut what = inject(deck.deal(random), &mut self.cluster, random);
        let hold = random.millis(300, hold_max);
        if !form.is_bounded && random.below(4) == 0 {
            std::thread::sleep(hold / 3);
            let more = inject(deck.deal(random), &mut self.cluster, random);
            write!(what, "; then {more}").expect("a string takes it");
        }
        std::thread::sleep(hold.saturating_sub(at.elapsed()));
        self.find_ended(&format!("during: {what}"));
        self.cluster.heal();
        self.await_given_up(&what, random);
        let healed = Instant::now();
        let recovered = self.await_acknowledgements(healed);
        if recovered.is_none() {
            self.broken
                .push(format!("some partition acknowledges nothing {ACKNOWLEDGED_WITHIN:?} after: {what}"));
        }
        if let Some(transactions) = self.transactions.as_mut().filter(|_| !form.is_bounded) {
            self.broken.extend(transactions.await_commits());
        }
        if random.below(2) == 0 {
            self.await_in_sync(&what);
        }
        self.find_ended(&format!("after: {what}"));
        Past { what, at, healed, recovered }
    }

    fn second_disk(&self, id: i32) -> &Disk {
        self.cluster.servers[&id].second.as_ref().expect("it has two log dirs")
    }

    /// What was in the log dir that has failed leaves its ISRs, and the rest does not.
    fn await_share(&mut self, id: i32) {
        let mut share = None;
        let has_lost = || {
            share = self.cluster.share(id).or(share);
            share.is_some_and(|(_, lost)| lost > 0)
        };
        Wait::up_to(ACKNOWLEDGED_WITHIN).every_ms(100).try_until(has_lost).ok();
        if share.is_none_or(|(kept, lost)| kept == 0 || lost == 0) {
            self.broken.push(format!(
                "broker {id} has one of two log dirs, and is in sync in (and not in) {share:?}"
            ));
        }
    }

    fn find_ended(&mut self, when: &str) {
        let ended = self.cluster.ended().into_iter().map(|gone| format!("{gone} ended by itself {when}"));
        self.broken.extend(ended);
    }

    /// Whose syncs fail must not go on as if nothing were: a broker soon syncs under load, a controller when metadata changes.
    fn await_given_up(&mut self, what: &str, random: &mut Random) {
        for id in self.cluster.with_failing_syncs() {
            if self.cluster.servers[&id].roles == [Role::Controller] {
                self.cluster.create(&format!("metadata-{}", random.below(1 << 32)));
            }
            let server = self.cluster.servers.get_mut(&id).expect("it is one of ours");
            if Wait::up_to(GIVEN_UP_WITHIN).every_ms(10).try_until(|| !server.is_running()).is_err() {
                self.broken.push(format!("{} goes on without syncs: {what}", server.name()));
            }
            if server.has_failed() {
                self.broken.push(format!("{} did not end for its disk: {what}", server.name()));
            }
            server.heal();
        }
    }

    fn await_acknowledgements(&mut self, since: Instant) -> Option<Duration> {
        let acknowledged = || {
            self.cluster.servers.values_mut().for_each(Server::revive);
            self.load.is_acknowledged_since(since, PARTITIONS).then(|| since.elapsed())
        };
        Wait::up_to(ACKNOWLEDGED_WITHIN.saturating_sub(since.elapsed()))
            .every_ms(10)
            .try_until(acknowledged)
            .ok()
    }

    /// Each partition must be in sync at some time. New moves keep starting, so these times can differ.
    fn await_in_sync(&mut self, after: &str) {
        let mut never_in_sync = None;
        let in_sync = Wait::up_to(IN_SYNC_WITHIN).every_ms(100).try_until(|| {
            self.cluster.servers.values_mut().for_each(Server::revive);
            let lacking = self.cluster.lacking()?;
            let left = never_in_sync.get_or_insert_with(|| lacking.clone());
            left.retain(|partition, _| lacking.contains_key(partition));
            ensure(left.is_empty(), format!("{left:?}"))
        });
        match in_sync {
            Ok(()) => self.cluster.is_whole(),
            Err(lacking) => {
                self.broken.push(format!("not in sync {IN_SYNC_WITHIN:?} after: {after}: {lacking}"))
            }
        }
    }

    /// Peace, and everything is checked.
    fn finish(&mut self, seed: u64, past: &[Past], client_wait_max: Duration) -> Outcome {
        self.cluster.heal();
        self.await_in_sync("the last fault");
        if let Some(transactions) = &mut self.transactions {
            self.broken.extend(transactions.await_commits());
            transactions.kill();
        }
        if self.load.ended() > 0 {
            self.broken.push("a client has ended by itself".to_owned());
        }
        if !self.load.stop_producing(STOPPED_WITHIN.min(client_wait_max)) {
            self.broken.push("a producer does not stop".to_owned());
        }
        let bootstrap = self.cluster.bootstrap();
        let kcat = |args: &[&str]| runtimes::kcat(&[args, &["-b", &bootstrap]].concat(), b"");
        let logs = load::read_logs(kcat, TOPIC, PARTITIONS);
        self.load.await_readers(&logs, READ_WITHIN.min(client_wait_max));
        let late = self.load.end(READ_WITHIN.min(client_wait_max));
        self.broken.extend(late);
        self.broken
            .extend(self.transactions.iter().flat_map(|transactions| transactions.check(&self.cluster)));
        self.await_followers();
        self.find_ended("at the end");
        for id in BROKERS {
            self.cluster.servers.get_mut(&id).expect("it is one of ours").stop();
        }
        let panics = self.cluster.servers.values().flat_map(Server::panics);
        self.broken.extend(panics.take(SHOWN));
        let unequal = self.unequal();
        self.broken.extend(unequal);
        let events: Vec<Event> = self.load.said().events.iter().map(|(_, event)| event.clone()).collect();
        let anomalies = history::check(&events, &logs);
        self.broken.extend(anomalies.iter().take(SHOWN).map(|anomaly| format!("{anomaly:?}")));
        if anomalies.len() > SHOWN {
            self.broken.push(format!("... and {} anomalies more", anomalies.len() - SHOWN));
        }
        let report = describe_run(seed, past, &self.load.said()) + &self.describe_copies(&anomalies);
        Outcome { report, broken: std::mem::take(&mut self.broken), anomalies, logs: String::new() }
    }

    /// How the cluster was given what stands there twice.
    fn describe_copies(&self, anomalies: &[Anomaly]) -> String {
        let mut report = String::new();
        let twice = anomalies.iter().filter_map(|anomaly| match anomaly {
            Anomaly::Duplicate { partition, value, .. } => Some((*partition, value)),
            _ => None,
        });
        for (partition, value) in twice.take(SHOWN) {
            let copies = twice::copies(self.cluster.replica(BROKERS[0], partition).into(), value);
            writeln!(report, "{value} came as (producer, epoch, number) {copies:?}")
                .expect("a string takes it");
        }
        report
    }

    /// Partitions whose replicas do not hold the same bytes, as they lie in their files.
    fn unequal(&self) -> Vec<String> {
        let mut unequal = Vec::new();
        for partition in 0..PARTITIONS {
            let replicas = BROKERS.map(|id| self.cluster.replica(id, partition));
            if replicas.iter().any(|replica| *replica != replicas[0]) {
                let lengths = replicas.map(|replica| replica.len());
                unequal.push(format!(
                    "replicas of {TOPIC}-{partition} on {BROKERS:?} differ: {lengths:?} bytes"
                ));
            }
        }
        unequal
    }

    /// Writes have stopped, so followers soon catch up. Remaining differences are reported at the end.
    fn await_followers(&self) {
        Wait::up_to(READ_WITHIN).every_ms(100).try_until(|| self.unequal().is_empty()).ok();
    }

    /// What clients and nodes said at last.
    fn explained(&self) -> String {
        let said = self.load.said();
        let notes: Vec<&str> = said.notes.iter().rev().take(SHOWN).map(|(_, note)| note.as_str()).collect();
        let notes: Vec<&str> = notes.into_iter().rev().collect();
        format!("clients said at last:\n{}\n{}", notes.join("\n"), self.cluster.last_lines(LOG_LINES))
    }

    /// Nodes' logs, what is on their disks, and what clients said, outlive a run that failed.
    fn keep(&self, seed: u64, report: &str) {
        let kept = root().join(format!("target/faults/seed-{seed}"));
        std::fs::create_dir_all(&kept).expect("there is room");
        for server in self.cluster.servers.values() {
            std::fs::copy(&server.log, kept.join(format!("{}.log", server.id))).expect("there is room");
            let data = kept.join(server.id.to_string());
            std::fs::create_dir_all(&data).expect("there is room");
            std::process::Command::new("cp")
                .arg("-r")
                .args(&server.log_dirs)
                .arg(data)
                .status()
                .expect("it starts");
        }
        if let Some(Transactions { history, .. }) = &self.transactions {
            std::fs::copy(history, kept.join("transactions")).expect("there is room");
            std::fs::copy(history.with_extension("log"), kept.join("transactions.log"))
                .expect("there is room");
        }
        let said = self.load.said();
        let lines = |of: &dyn Fn(&mut String)| {
            let mut text = String::new();
            of(&mut text);
            text
        };
        let first = said.events.first().map(|(at, _)| *at);
        let since =
            |at: Instant| first.map_or(0.0, |first| at.saturating_duration_since(first).as_secs_f64());
        let events = lines(&|text| {
            said.events
                .iter()
                .for_each(|(at, e)| writeln!(text, "{:9.3} {e:?}", since(*at)).expect("it is memory"));
        });
        let notes = lines(&|text| {
            said.notes
                .iter()
                .for_each(|(at, e)| writeln!(text, "{:9.3} {e}", since(*at)).expect("it is memory"));
        });
        for (name, text) in [("events", events), ("notes", notes), ("faults", report.to_owned())] {
            std::fs::write(kept.join(name), text).expect("there is room");
        }
        say(&format!("logs are kept in {}", kept.display()));
    }
}

fn is_acknowledged_to(event: &Event, client: &str) -> bool {
    matches!(event, Event::Acknowledged { producer, .. } if producer.starts_with(client))
}

/// The faults in their order, and the longest time without an acknowledgement of the partition that waited longest.
fn describe_run(seed: u64, past: &[Past], said: &Said) -> String {
    let mut counts = [0; 3];
    for (_, event) in &said.events {
        match event {
            Event::Acknowledged { .. } => counts[0] += 1,
            Event::Sent { .. } => counts[1] += 1,
            Event::Polled { .. } => counts[2] += 1,
            _ => {}
        }
    }
    let [acks, sent, polled] = counts;
    let mut report = format!(
        "seed {seed}: {} faults; {sent} records sent, {acks} acknowledged, {polled} read\n",
        past.len()
    );
    for (n, fault) in past.iter().enumerate() {
        let end = past.get(n + 1).map_or_else(Instant::now, |next| next.at);
        let silence = load::silence(said, fault.at, end);
        let recovered = fault.recovered.map_or("never".to_owned(), |d| format!("{:.1} s", d.as_secs_f64()));
        writeln!(
            report,
            "{:3}. {}; held {:.1} s; silence {:.1} s; acknowledged {recovered} after",
            n + 1,
            fault.what,
            (fault.healed - fault.at).as_secs_f64(),
            silence.as_secs_f64(),
        )
        .expect("a string takes it");
    }
    report
}
