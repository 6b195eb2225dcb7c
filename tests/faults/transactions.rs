//! Runs two consume-transform-produce applications in one group, and checks their history.
//!
//! The Java client uses transaction version 2, and librdkafka version 1. Both append their events to one file, which
//! gives the events the single order that the checker needs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tests::history::transactions::{Event, FinalState, Kind, check, summary};
use tests::process::runtimes;
use tests::sim::transactions::consumer::final_state;
use tests::wait::Wait;

use super::cluster::{Cluster, PARTITIONS};
use super::say;

const TOPIC: &str = "transactions";
const GROUP: &str = "transactions";
/// The name, runtime and program of each application.
const APPLICATIONS: [[&str; 3]; 2] =
    [["java", "java", "Transactions.java"], ["librdkafka", "python", "transactions.py"]];
/// A client may need several time-outs to recover.
const WITHIN: Duration = Duration::from_secs(150);

pub(crate) struct Transactions {
    applications: Vec<Child>,
    pub(crate) history: PathBuf,
}

impl Transactions {
    pub(crate) fn start(cluster: &Cluster, protocol: &str) -> Transactions {
        cluster.create_topic(TOPIC, WITHIN);
        let history = cluster.dir.path().join("transactions");
        let output = || std::fs::File::options().create(true).append(true).open(&history).unwrap();
        let applications = APPLICATIONS.map(|[_, runtime, program]| {
            let mut command = Command::new("setpriv");
            command.args(["--pdeathsig", "KILL"]).arg(runtimes::script().get_program()).arg(runtime);
            command.arg(format!("{}/faults/{program}", env!("CARGO_MANIFEST_DIR")));
            command.args([&cluster.bootstrap(), TOPIC, &PARTITIONS.to_string(), GROUP, protocol]);
            // Partial lines on the standard error must not mix with events.
            let errors = std::fs::File::options()
                .create(true)
                .append(true)
                .open(history.with_extension("log"))
                .unwrap();
            command
                .env("KAFKA_HEAP", "-Xms32m -Xmx256m")
                .stdin(Stdio::null())
                .stdout(output())
                .stderr(errors);
            command.spawn().expect("the launcher runs")
        });
        Transactions { applications: applications.into(), history }
    }

    fn events(&self) -> Vec<Event> {
        let text = std::fs::read_to_string(&self.history).unwrap();
        text.split_inclusive('\n').filter(|line| line.ends_with('\n')).filter_map(Event::parse).collect()
    }

    /// Waits until each application has committed a new transaction with offsets. Describes those that have not.
    pub(crate) fn await_commits(&mut self) -> Vec<String> {
        let known = self.events().len();
        let mut waiting: Vec<&str> = APPLICATIONS.map(|[name, ..]| name).into();
        let problems = Wait::up_to(WITHIN).every_ms(300).try_until(|| {
            if let Some(status) = self.applications.iter_mut().find_map(|child| child.try_wait().unwrap()) {
                return Some(vec![format!("a transactional application ended with {status}")]);
            }
            let mut with_offsets = BTreeSet::new();
            for event in self.events().into_iter().skip(known) {
                match event {
                    Event::Consumed { transaction, .. } => _ = with_offsets.insert(transaction),
                    Event::Committed(one) if with_offsets.contains(&one) => {
                        waiting.retain(|name| !one.starts_with(name))
                    }
                    _ => {}
                }
            }
            waiting.is_empty().then(Vec::new)
        });
        problems.unwrap_or_else(|_| {
            waiting.iter().map(|name| format!("{name} commits no offsets within {WITHIN:?}")).collect()
        })
    }

    /// Kills the applications. Only the time-out can end their open transactions.
    pub(crate) fn kill(&mut self) {
        for application in &mut self.applications {
            let _ = application.kill();
            let _ = application.wait();
        }
    }

    /// Waits until all transactions have ended, and describes the anomalies.
    pub(crate) fn check(&self, cluster: &Cluster) -> Vec<String> {
        let (start, events) = (Instant::now(), self.events());
        let count = |is: fn(&&Event) -> bool| events.iter().filter(is).count();
        say(&format!(
            "{} transactions: {} committed, {} aborted by their producer; {} producers fenced",
            count(|event| matches!(event, Event::Began { .. })),
            count(|event| matches!(event, Event::Committed(_))),
            count(|event| matches!(event, Event::Aborted(_))),
            count(|event| matches!(event, Event::Fenced { .. })),
        ));
        let mut anomalies = Ok(Vec::new());
        let have_ended = || {
            anomalies = read(cluster).map(|state| check(&events, &state));
            anomalies.as_ref().is_ok_and(|all| all.iter().all(|one| one.kind != Kind::OpenTransaction))
        };
        Wait::up_to(WITHIN.saturating_sub(start.elapsed())).every_ms(500).try_until(have_ended).ok();
        anomalies.map_or_else(|error| vec![error], |all| summary(&all))
    }
}

impl Drop for Transactions {
    fn drop(&mut self) {
        self.kill();
    }
}

fn read(cluster: &Cluster) -> Result<FinalState, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { final_state(cluster.endpoints(), TOPIC, PARTITIONS, &[GROUP]).await })
}
