//! A rejoin removes records with which a follower has already replaced earlier ones.

use host::sim::CrashKind;
use protocol::ErrorCode;
use tests::sim::tiered::requests::{self, Read};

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
}

#[test]
fn a_follower_that_misses_a_rejoin_gets_back_the_records_that_it_has_compacted() {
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
    sites.clusters[0].crash(follower, CrashKind::Process);
    sites.execute(Command::Failover, None);
    sites.write_all(1, &["g#new"]);
    sites.recover_old_primary(Disaster::Isolation);
    sites.pass(12 * SECOND);
    sites.execute(Command::Rejoin, None);
    sites.pass(6 * SECOND);
    sites.clusters[0].restart(follower);
    sites.await_brokers();
    sites.pass(SECOND);
    assert_eq!(sites.ledger().findings.broken, [""; 0]);
    assert_eq!(sites.first_value(follower).as_deref(), Some("k#copied"));
}
