//! The producer and the consumers of one library: a `steady` program of `tests/clients/README.md`.

use std::collections::BTreeSet;
use std::time::Instant;

use tests::process::runtimes;
use tests::wait::{LONG_WAIT, ensure};

use super::program::Program;
use super::sites::{PASSWORD, Sites, USER};

pub(super) const PARTITIONS: usize = 3;
const ACKNOWLEDGED: &str = "acknowledged";
/// More than a producer sends between two commits of its consumers.
const PROGRESS_RECORDS: usize = 20;

pub(super) struct Application {
    pub(super) topic: &'static str,
    protocols: &'static [&'static str],
    program: Program,
}

fn number(value: &str) -> usize {
    value.strip_prefix("record ").unwrap().parse().unwrap()
}

impl Application {
    pub(super) fn start(
        sites: &Sites,
        library: &'static str,
        topic: &'static str,
        protocols: &'static [&'static str],
    ) -> Application {
        sites.create_topic(topic);
        Application::join(sites, library, topic, protocols)
    }

    /// Like `start`, for a topic that exists.
    pub(super) fn join(
        sites: &Sites,
        library: &'static str,
        topic: &'static str,
        protocols: &'static [&'static str],
    ) -> Application {
        let access = [sites.bootstrap.as_str(), sites.authorities.as_str(), USER, PASSWORD, topic];
        let mut command = runtimes::client(&format!("{library}-steady"), &access);
        Application { topic, protocols, program: Program::start(library, command.args(protocols)) }
    }

    pub(super) fn groups(&self) -> Vec<String> {
        self.protocols.iter().map(|protocol| format!("{}-{protocol}", self.topic)).collect()
    }

    fn numbers(&self, word: &str) -> BTreeSet<usize> {
        self.program.lines(word).iter().map(|(_, value)| number(value)).collect()
    }

    /// A record that is not yet written.
    pub(super) fn next_target(&self) -> usize {
        self.numbers(ACKNOWLEDGED).last().unwrap_or(&0) + PROGRESS_RECORDS
    }

    /// Waits until each consumer has reached `target` in every partition.
    pub(super) fn await_read(&self, target: usize) {
        for word in [ACKNOWLEDGED].iter().chain(self.protocols) {
            LONG_WAIT.every_ms(200).until(
                &format!("{} prints `{word} record {target}`", self.program.name),
                || {
                    self.program.assert_no_failure();
                    let numbers = self.numbers(word);
                    let partitions: BTreeSet<usize> =
                        numbers.range(target..).map(|number| number % PARTITIONS).collect();
                    ensure(
                        partitions.len() == PARTITIONS,
                        format!("only {partitions:?}, up to {:?}", numbers.last()),
                    )
                },
            );
        }
    }

    /// For the protocol `commits`. It waits for several, because one may have been in flight.
    pub(super) fn await_commits(&self) {
        let count = || self.program.lines("committed").len();
        let before = count();
        LONG_WAIT.until("the client commits offsets", || count() > before + 2);
    }

    pub(super) fn longest_pauses(&self, since: Instant) -> String {
        let pause = |word: &&str| {
            let lines = self.program.lines(word);
            let pauses = lines.windows(2).filter(|two| two[1].0 > since).map(|two| two[1].0 - two[0].0);
            format!("{word} {:.1} s", pauses.max().unwrap_or_default().as_secs_f64())
        };
        let pauses: Vec<String> = [ACKNOWLEDGED].iter().chain(self.protocols).map(pause).collect();
        format!("the longest pauses of {}: {}", self.program.name, pauses.join(", "))
    }

    /// Stops the producer. Each record must be in the log once and in order, or be saved; no consumer may skip one.
    pub(super) fn finish(&mut self, sites: &Sites, site: usize, saved: &BTreeSet<String>) {
        let name = self.program.name;
        self.program.end_input();
        LONG_WAIT.until(&format!("{name} has flushed"), || !self.program.lines("flushed").is_empty());
        let mut missing = self.numbers(ACKNOWLEDGED);
        self.await_read(missing.len() - PARTITIONS);
        // A consumer that has not joined again can still read, but it cannot commit.
        for group in self.groups() {
            sites.await_offsets(site, &group, |row| row["lag"] == 0);
        }
        let records = sites.records(site, self.topic);
        for partition in 0..PARTITIONS {
            let own = records.iter().filter(|record| record["partition"] == partition);
            let log: Vec<usize> = own.map(|record| number(record["value"].as_str().unwrap())).collect();
            let disorder = log.windows(2).find(|two| two[0] >= two[1]);
            assert_eq!(disorder, None, "{name}: a record is repeated or out of order");
            missing.retain(|number| log.binary_search(number).is_err());
            for protocol in self.protocols {
                let read = self.numbers(protocol);
                // A new group begins at the end of the log.
                let first = read.iter().find(|number| *number % PARTITIONS == partition).unwrap();
                let skipped: Vec<_> =
                    log.iter().filter(|number| *number > first && !read.contains(*number)).collect();
                assert!(skipped.is_empty(), "{name} with the protocol {protocol} skipped {skipped:?}");
            }
        }
        missing.retain(|number| !saved.contains(&format!("record {number}")));
        assert!(missing.is_empty(), "{name}: acknowledged records are lost: {missing:?}");
    }
}
