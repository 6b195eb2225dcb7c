//! Real clients keep running while two secured clusters change their roles.
//!
//! The short form has one node in each cluster and no JVM. `make standby` runs three nodes, Java and Kafka Streams.

mod application;
mod program;
mod runbooks;
mod sites;

use std::collections::BTreeSet;
use std::time::Instant;

use tests::process::{Node, runtimes};
use tests::wait::LONG_WAIT;

use application::Application;
use program::Program;
use sites::Sites;

const ALL_PROTOCOLS: &[&str] = &["classic", "consumer", "share"];
/// The library, its topic and its group protocols. `lines` is also the input of Kafka Streams.
const LIBRARIES: [(&str, &str, &[&str]); 5] = [
    ("franz-go", "lines", ALL_PROTOCOLS),
    ("librdkafka", "librdkafka", &["classic", "consumer"]),
    ("sarama", "sarama", &["classic"]),
    ("kafkajs", "kafkajs", &["classic"]),
    ("java", "java", ALL_PROTOCOLS),
];

fn is_long() -> bool {
    std::env::var_os("STANDBY").is_some_and(|form| form == "long")
}

/// `STANDBY_CLIENTS` selects libraries by name.
fn start_applications(sites: &Sites) -> Vec<Application> {
    let selected = std::env::var("STANDBY_CLIENTS");
    let is_selected = |library: &str| {
        selected.as_ref().map_or(is_long() || library != "java", |names| names.contains(library))
    };
    let applications: Vec<Application> = LIBRARIES
        .into_iter()
        .filter(|(library, ..)| is_selected(library) && runtimes::have(library))
        .map(|(library, topic, protocols)| Application::start(sites, library, topic, protocols))
        .collect();
    await_progress(&applications, "the start", Instant::now());
    applications
}

/// Waits until all producers and consumers work, and prints how long each has paused.
fn await_progress(applications: &[Application], event: &str, since: Instant) {
    let targets: Vec<usize> = applications.iter().map(Application::next_target).collect();
    for (application, target) in applications.iter().zip(targets) {
        application.await_read(target);
        eprintln!("after {event}, {}", application.longest_pauses(since));
    }
}

fn switch_over(sites: &Sites, to: usize, applications: &[Application]) {
    let began = Instant::now();
    sites.execute(to, "switchover");
    await_progress(applications, "a switchover", began);
}

/// The counts of the word `record` that Kafka Streams has committed. They must be 1, 2, 3 and so on.
fn exact_count(sites: &Sites, site: usize) -> usize {
    let records = sites.records(site, "counts");
    let counts: Vec<_> = records.iter().filter(|record| record["key"] == "record").collect();
    for (expected, record) in (1..).zip(&counts) {
        assert_eq!(record["value"], expected.to_string(), "{record}");
    }
    counts.len()
}

fn await_count(sites: &Sites, site: usize, streams: &Program) {
    let lines = sites.records(site, "lines").len();
    let count = || {
        streams.assert_no_failure();
        exact_count(sites, site)
    };
    LONG_WAIT
        .every_ms(3000)
        .until_value(&format!("Kafka Streams counts to {lines}"), count, |count| *count >= lines);
}

/// Counts need not be exact after a fail-over.
fn await_new_counts(sites: &Sites, site: usize, streams: &Program) {
    let before = sites.records(site, "counts").len();
    LONG_WAIT.every_ms(3000).until("Kafka Streams continues", || {
        streams.assert_no_failure();
        sites.records(site, "counts").len() > before
    });
}

/// The bootstrap name is never switched, so the clients depend on referrals.
#[test]
fn clients_continue_through_a_switchover_and_back() {
    let sites = Sites::start();
    let mut applications = start_applications(&sites);
    let streams = (is_long() && runtimes::have("kafka")).then(|| sites.start_streams("classic"));
    for to in [1, 0] {
        streams.iter().for_each(|streams| await_count(&sites, 1 - to, streams));
        switch_over(&sites, to, &applications);
    }
    for application in &mut applications {
        application.finish(&sites, 0, &BTreeSet::new());
    }
    if let Some(streams) = &streams {
        await_count(&sites, 0, streams);
        assert_eq!(exact_count(&sites, 0), sites.records(0, "lines").len());
    }
}

/// A consumer is in this state if it has just lost its partitions.
#[test]
fn franz_go_finds_the_new_coordinator_without_a_failed_fetch() {
    if !runtimes::have("franz-go") {
        return;
    }
    let sites = Sites::start();
    let application = Application::start(&sites, "franz-go", "lines", &["commits"]);
    application.await_commits();
    sites.execute(1, "switchover");
    application.await_commits();
}

#[test]
fn clients_continue_after_a_failover_and_rejoin_saves_the_rest() {
    let mut sites = Sites::start();
    let mut applications = start_applications(&sites);
    let streams = (is_long() && runtimes::have("kafka")).then(|| sites.start_streams("streams"));
    streams.iter().for_each(|streams| await_count(&sites, 0, streams));
    applications.iter().flat_map(Application::groups).for_each(|group| sites.await_copied_offsets(&group));

    sites.lose_first_cluster(&applications);
    let began = Instant::now();
    // Clients that arrive before the promotion must retry.
    sites.switch_name_to(1);
    sites.execute(1, "failover");
    await_progress(&applications, "the fail-over", began);
    streams.iter().for_each(|streams| await_new_counts(&sites, 1, streams));

    let began = Instant::now();
    Node::launch_all(&mut sites.clusters[0].nodes);
    sites.execute(0, "rejoin");
    await_progress(&applications, "the rejoin", began);
    switch_over(&sites, 0, &applications);
    streams.iter().for_each(|streams| await_new_counts(&sites, 0, streams));
    for application in &mut applications {
        let saved = sites.saved_values(0, application.topic);
        assert!(!saved.is_empty(), "the mirror of {} lagged", application.topic);
        application.finish(&sites, 0, &saved);
    }
}

/// Prints the real time. The simulation enforces the limit.
#[test]
#[ignore = "make standby"]
fn a_switchover_of_1000_partitions_loses_nothing() {
    if !runtimes::have("librdkafka") {
        return;
    }
    let sites = Sites::start();
    sites.admin(0, "topic create wide --partitions 997 --timeout 120");
    let keyed: String = (0..10_000).map(|key| format!("{key}:value\n")).collect();
    sites.clusters[0].administer(&["produce", "wide", "--key-separator", ":", "--timeout", "120"], &keyed);
    let mut applications = [Application::start(&sites, "librdkafka", "light", &["classic"])];
    await_progress(&applications, "the start", Instant::now());
    for to in [1, 0] {
        switch_over(&sites, to, &applications);
        assert_eq!(sites.records(to, "wide").len(), keyed.lines().count());
    }
    applications[0].finish(&sites, 0, &BTreeSet::new());
}
