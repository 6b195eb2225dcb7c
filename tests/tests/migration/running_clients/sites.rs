//! A pair of secured clusters with equal node ids and separate authorities, and the bootstrap name of their clients.

use std::collections::BTreeSet;
use std::time::Instant;

use serde_json::Value;
use tests::command::Arguments as _;
use tests::process::{Node, free_port, root, runtimes, signal};
use tests::relay::Relay;
use tests::secured::Secured;
use tests::wait::{WAIT, ensure};

use super::application::{Application, PARTITIONS};
use super::program::Program;
use super::{await_progress, is_long};

/// The user and its ACLs are created only in the first cluster.
pub(super) const USER: &str = "app";
pub(super) const PASSWORD: &str = "password-of-app";
const MIRROR: &str = "dr";
const SETTINGS: &[&str] = &[
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=3",
    // A share consumer that joins again may drop fetched records, which return when their locks expire.
    "group.share.min.record.lock.duration.ms=5000",
    "group.share.record.lock.duration.ms=5000",
    "group.initial.rebalance.delay.ms=0",
];

pub(super) struct Sites {
    pub(super) clusters: [Secured; 2],
    pub(super) bootstrap: String,
    /// The path of a file with the certificates of both authorities.
    pub(super) authorities: String,
    name: Relay,
}

fn read(cluster: &Secured, file: &str) -> String {
    std::fs::read_to_string(cluster.dir.join(file)).unwrap()
}

/// Returns the path.
fn write(cluster: &Secured, file: &str, text: &str) -> String {
    let path = cluster.dir.join(file);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

impl Sites {
    /// Starts two clusters that know nothing of each other.
    pub(super) fn start_apart(settings: &[&str]) -> Sites {
        let settings = [SETTINGS, settings].concat();
        let clusters = [(); 2].map(|()| Secured::start(if is_long() { 3 } else { 1 }, &settings));
        let authorities = clusters.each_ref().map(|cluster| read(cluster, "authority.pem")).concat();
        let port = free_port();
        let sites = Sites {
            bootstrap: format!("127.0.0.1:{port}"),
            authorities: write(&clusters[0], "authorities.pem", &authorities),
            name: Relay::between(port, clusters[0].nodes[0].port),
            clusters,
        };
        sites.clusters[0].set_user(USER, PASSWORD);
        sites.admin(
            0,
            &format!("acl add --allow-principal User:{USER} --topic * --group * --transactional-id *"),
        );
        sites
    }

    pub(super) fn start() -> Sites {
        let sites = Sites::start_apart(&[]);
        let [from, back] = sites.clusters.each_ref().map(Secured::link_file);
        sites.clusters[1]
            .administer(&["mirror", "create", MIRROR, "--standby", "--from", &from, "--back", &back], "");
        sites
    }

    /// The path of a user's client settings. They trust both clusters.
    pub(super) fn client_file(&self, site: usize, user: &str) -> String {
        let cluster = &self.clusters[site];
        let file = cluster.client_file(user, "SCRAM-SHA-512", user, PASSWORD);
        let own = cluster.dir.join("authority.pem").display().to_string();
        write(cluster, &file, &read(cluster, &file).replace(&own, &self.authorities))
    }

    /// Before that, the standby is frozen while clients write, read and commit more records.
    pub(super) fn lose_first_cluster(&mut self, applications: &[Application]) {
        self.clusters[1].nodes.iter().for_each(|node| signal(node.pid(), "-STOP"));
        await_progress(applications, "freezing the standby", Instant::now());
        self.clusters[0].nodes.iter_mut().for_each(Node::kill);
        self.clusters[1].nodes.iter().for_each(|node| signal(node.pid(), "-CONT"));
    }

    pub(super) fn admin(&self, site: usize, line: &str) -> String {
        self.clusters[site].administer(&line.to_list(), "")
    }

    pub(super) fn create_topic(&self, topic: &str) {
        self.admin(0, &format!("topic create {topic} --partitions {PARTITIONS}"));
    }

    pub(super) fn execute(&self, site: usize, command: &str) {
        let output =
            self.clusters[site].admin(&["mirror", command, MIRROR, "--execute", "--timeout", "120"], "");
        eprintln!("weir mirror {command}:\n{}{}", output.out, output.err);
        assert_eq!(output.code, 0);
    }

    pub(super) fn switch_name_to(&self, site: usize) {
        self.name.switch_to(self.clusters[site].nodes[0].port);
    }

    pub(super) fn await_copied_offsets(&self, group: &str) {
        self.await_offsets(1, group, |row| row["current_offset"].is_u64());
    }

    pub(super) fn await_offsets(&self, site: usize, group: &str, is_expected: fn(&Value) -> bool) {
        WAIT.every_ms(500).until(&format!("cluster {site} has the offsets of {group}"), || {
            let output = self.clusters[site].admin(&["group", "describe", group, "-o", "json"], "");
            let rows: Vec<Value> = serde_json::from_str(&output.out).unwrap_or_default();
            let committed = rows.iter().filter(|row| is_expected(row));
            ensure(committed.count() == PARTITIONS, output.out + &output.err)
        });
    }

    /// The committed records of a topic.
    pub(super) fn records(&self, site: usize, topic: &str) -> Vec<Value> {
        let consume =
            format!("consume {topic} --from earliest --exit-at-end --read-committed --timeout 60 -o json");
        let mut records: Vec<Value> =
            self.admin(site, &consume).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        // The leaders respond in any order. The sort keeps the order within a partition.
        records.sort_by_key(|record| record["partition"].as_i64());
        records
    }

    pub(super) fn saved_values(&self, site: usize, topic: &str) -> BTreeSet<String> {
        let output = self.admin(site, &format!("mirror replay {MIRROR} --records --topic {topic} -o json"));
        let rows: Vec<Value> = serde_json::from_str(&output).unwrap();
        rows.iter().map(|row| row["value"].as_str().unwrap().to_owned()).collect()
    }

    /// Starts the word count of `tests/frameworks` with exactly-once.
    pub(super) fn start_streams(&self, protocol: &str) -> Program {
        ["counts", "left", "right", "joined"].into_iter().for_each(|topic| self.create_topic(topic));
        let cluster = &self.clusters[0];
        let access = read(cluster, &cluster.client_file(USER, "SCRAM-SHA-512", USER, PASSWORD));
        let mut command = runtimes::script();
        command
            .arg("java")
            .arg(root().join("tests/frameworks/Streams.java"))
            .arg(&self.bootstrap)
            .args(access.lines())
            .arg(format!("ssl.truststore.location={}", self.authorities))
            .arg(format!("state.dir={}", cluster.dir.join("state").display()))
            .arg(format!("group.protocol={protocol}"))
            .args([
                "processing.guarantee=exactly_once_v2",
                "replication.factor=-1",
                "commit.interval.ms=500",
            ]);
        Program::start("Kafka Streams", &mut command)
    }
}
