//! A rejoin removes records with which a follower has already replaced earlier ones.

use admin::configs::{self, EntityKind};
use host::sim::CrashKind;
use protocol::ErrorCode;
use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use tests::sim::tiered::requests::{self, Read};
use wire::client::TOMBSTONES_KEPT;

use super::faults::Disaster;
use super::operator::Command;
use super::sites::{SECOND, Sites};

const TOPIC: &str = "table";
const CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("internal.segment.bytes", "200"), ("min.cleanable.dirty.ratio", "0")];

impl Sites {
    /// The text before `#` is the key.
    fn write_all(&self, site: usize, values: &'static [&'static str]) {
        let client = self.connect(site).client;
        self.run(async move {
            for value in values {
                assert!(matches!(client.produce(TOPIC, 0, value).await, Some((ErrorCode::None, _))));
            }
        });
    }

    /// The first value that a broker of the first cluster has.
    fn first_value(&self, broker: i32) -> Option<String> {
        let client = self.connect(0).client;
        self.run(async move {
            let id = client.topic(TOPIC).await?.topic_id;
            let fetched = requests::fetch(&client.node(broker)?, Read::at(id, 0, 0)).await.ok()?;
            fetched.records.into_iter().next().map(|(_, value)| value)
        })
    }

    fn move_log(&self, broker: i32, path: &str) {
        let topic = AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0], ..Default::default() };
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics: vec![topic], ..Default::default() }];
        let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
        let node = self.connect(0).client.node(broker).expect("it is known");
        let response = self.run(async move { node.call(&request).await }).unwrap();
        assert_eq!(response.results[0].partitions[0].error_code, 0);
        self.pass(4 * SECOND);
    }

    fn tombstones_kept_from(&self, broker: i32) -> i64 {
        let node = self.connect(0).client.node(broker).expect("it is known");
        self.run(async move { requests::own_offset(&node, (TOPIC, 0), TOMBSTONES_KEPT).await }).unwrap()
    }
}

#[test]
fn a_follower_that_misses_a_rejoin_gets_back_the_records_that_it_has_compacted() {
    miss_a_rejoin(|_, _| {}, &[]);
}

#[test]
fn a_follower_that_returns_after_the_switch_back_gets_back_the_records_that_it_has_compacted() {
    miss_a_rejoin(|_, _| {}, &[Command::Switchover]);
}

#[test]
fn a_follower_that_misses_a_rejoin_gets_back_the_records_that_its_leader_had_compacted() {
    let copy_from_leader = |sites: &Sites, follower| {
        sites.pass(6 * SECOND);
        sites.clusters[0].crash(follower, CrashKind::Process);
        // Its new log gets no closed segment, so it never compacts that.
        let client = sites.admin(0);
        let larger = [("internal.segment.bytes", Some("100000"))];
        sites.run(async move { configs::change(&client, EntityKind::Topic, TOPIC, &larger).await }).unwrap();
        sites.clusters[0].machine(follower).replace_disk();
        sites.clusters[0].restart(follower);
        sites.until("the follower has copied the log", || sites.first_value(follower).is_some());
        sites.pass(6 * SECOND);
        assert_eq!(sites.first_value(follower).as_deref(), Some("a#copied"));
        assert!(sites.tombstones_kept_from(follower) > 2, "the leader may have removed one");
        // The follower remembers that in another log dir, and after a crash.
        for log_dir in ["/data", "/other"] {
            sites.move_log(follower, log_dir);
        }
        sites.clusters[0].crash(follower, CrashKind::Process);
        sites.clusters[0].restart(follower);
        sites.until("the follower is back", || sites.first_value(follower).is_some());
        assert!(sites.tombstones_kept_from(follower) > 2);
    };
    miss_a_rejoin(copy_from_leader, &[]);
}

fn miss_a_rejoin(after_compaction: fn(&Sites, i32), also_missed: &[Command]) {
    let sites = Sites::start_quiet();
    let replicas = Vec::from_iter(sites.clusters[0].brokers.iter().map(|(id, _)| *id));
    let (node, follower) = (sites.connect(0).client.any(), replicas[2]);
    sites.run(async move { requests::create_topic(&node, TOPIC, &[&replicas], &CONFIGS).await }).unwrap();
    sites.pass(SECOND);
    sites.write_all(0, &["k#copied", "a#copied"]);
    sites.pass(6 * SECOND);
    sites.lose_primary(Disaster::Isolation);
    sites.write_all(0, &["k#lost", "b#lost", "c#lost", "d#lost", "e#lost", "f#lost"]);
    sites.until("the follower compacts", || sites.first_value(follower).is_some_and(|it| it == "a#copied"));
    after_compaction(&sites, follower);
    sites.clusters[0].crash(follower, CrashKind::Process);
    sites.execute(Command::Failover, None);
    sites.write_all(1, &["g#new"]);
    sites.recover_old_primary(Disaster::Isolation);
    sites.pass(12 * SECOND);
    sites.execute(Command::Rejoin, None);
    sites.pass(6 * SECOND);
    also_missed.iter().for_each(|command| sites.execute(*command, None));
    sites.clusters[0].restart(follower);
    sites.await_brokers();
    sites.pass(SECOND);
    assert_eq!(sites.ledger().findings.broken, [""; 0]);
    assert_eq!(sites.first_value(follower).as_deref(), Some("k#copied"));
}
