//! Tests on virtual time that the coordinator reports the age of a group's lag, regardless of producer clocks, leader
//! placement and stopped nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host::sim::CrashKind;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::messages::ListGroupsRequest;
use protocol::{ErrorCode, Records, Uuid};
use tests::sim::client::{Client, produce_request, produced};
use tests::sim::committer::{GROUP, commit, coordinator};
use tests::sim::{Broken, Cluster, Layout};

const LIMIT: Duration = Duration::from_secs(240);
const ERROR_MAX_MS: i64 = 200;
const HOUR_MS: i64 = 3_600_000;

/// A topic, how many replicas it has, and by how much the clocks of those are ahead who write to it, in turns.
type Written = (&'static str, i16, &'static [i64]);

const TOPICS: [Written; 5] = [
    ("right", 3, &[0]),
    ("ahead", 3, &[HOUR_MS]),
    ("mixed", 3, &[0, -HOUR_MS, 700]),
    ("alone-a", 1, &[-5_000]),
    ("alone-b", 1, &[HOUR_MS, 0]),
];

/// When each record was written, by its offset.
#[derive(Clone, Default)]
struct Probe(BTreeMap<&'static str, Vec<i64>>);

impl Probe {
    async fn write(&mut self, client: &Client, host: &host::Host, rounds: usize) {
        for round in 0..rounds {
            for (topic, _, ahead_ms) in TOPICS {
                let written = self.0.entry(topic).or_default();
                while written.len() <= round {
                    let now_ms = host.clock().wall_ms();
                    let mut batch = BatchBuilder::new(BatchOptions::default());
                    batch.append(now_ms + ahead_ms[written.len() % ahead_ms.len()], None, Some(b"x"), &[]);
                    let batch = Records::from(batch.finish().to_bytes());
                    let Some((leader, id)) = client.leader(topic, 0).await else { continue };
                    let response = leader.call(&produce_request((topic, id), 0, batch)).await;
                    if let Some((ErrorCode::None, offset)) = response.ok().as_ref().and_then(produced) {
                        // One that was written twice is there twice.
                        written.resize(offset as usize + 1, now_ms);
                    }
                }
            }
            host.clock().sleep(Duration::from_millis(host.entropy().below(400))).await;
        }
    }

    /// Compares the reported age of the group's committed offset in every topic with the true age.
    async fn check(&self, client: &Client, host: &host::Host, committed: i64, when: &str) {
        for (topic, ..) in TOPICS {
            let id: Uuid = client.promises().topics[topic];
            while commit(client, (topic, id), committed).await != Some(true) {
                host.clock().sleep(Duration::from_millis(100)).await;
            }
        }
        let deadline = host.clock().now() + Duration::from_secs(20);
        loop {
            let ages = ages(client).await;
            let wrong: Vec<String> = TOPICS
                .iter()
                .filter_map(|(topic, ..)| {
                    let expected = host.clock().wall_ms() - self.0[topic][committed as usize];
                    let reported = ages.get(*topic).copied();
                    let is_right =
                        reported.is_some_and(|reported| (reported - expected).abs() <= ERROR_MAX_MS);
                    (!is_right).then(|| format!("{topic}: {reported:?} ms instead of {expected}"))
                })
                .collect();
            if wrong.is_empty() {
                return;
            }
            assert!(host.clock().now() < deadline, "{when}, offset {committed}: {wrong:?}");
            host.clock().sleep(Duration::from_millis(200)).await;
        }
    }
}

/// By topic, as the coordinator reports it.
async fn ages(client: &Client) -> BTreeMap<String, i64> {
    let request = ListGroupsRequest { include_lag: true, groups_filter: vec![GROUP], ..Default::default() };
    let mut ages = BTreeMap::new();
    for broker in 11..14 {
        let Some(node) = client.node(broker) else { continue };
        let Ok(response) = node.call(&request).await else { continue };
        let lags = response.groups.into_iter().flat_map(|group| group.lags);
        ages.extend(lags.map(|lag| (lag.topic.to_string(), lag.unread_for_ms)));
    }
    ages
}

#[test]
fn the_age_of_a_backlog_is_correct_with_wrong_clocks_and_leader_changes() {
    let cluster =
        Cluster::start(3, Layout { controllers: 1, brokers: 3, ..Layout::default() }, Broken::default());
    let client = Client::new(cluster.world.host(), cluster.addresses());
    let mut probe = Probe::default();
    let (first, host) = (client.clone(), cluster.world.host());
    let begin = async move {
        for (topic, replicas, _) in TOPICS {
            assert!(first.create_topic(topic, 1, (replicas, 1), LIMIT / 4).await);
        }
        probe.write(&first, &host, 30).await;
        probe.check(&first, &host, 7, "at first").await;
        probe.check(&first, &host, 22, "at first").await;
        probe
    };
    let mut probe = cluster.world.block_on(LIMIT, begin).expect("in time");
    for id in [11, 12, 13] {
        cluster.crash(id, CrashKind::Process);
        cluster.world.run_for(Duration::from_secs(4));
        cluster.restart(id);
        let (client, host) = (client.clone(), cluster.world.host());
        let resume = async move {
            let end = probe.0["right"].len();
            probe.write(&client, &host, end + 10).await;
            let when = format!("after broker {id} came back");
            for committed in [7, 22, end as i64 + 5] {
                probe.check(&client, &host, committed, &when).await;
            }
            probe
        };
        probe = cluster.world.block_on(LIMIT, resume).expect("in time");
    }
}

async fn verdict(client: &Client) -> Option<String> {
    let request = ListGroupsRequest { include_lag: true, groups_filter: vec![GROUP], ..Default::default() };
    let response = client.node(coordinator(client).await?)?.call(&request).await.ok()?;
    Some(response.groups.first()?.verdict.to_string())
}

/// Writes a record every ten seconds. Returns the offset after the last one, and the verdicts that were known.
async fn write_for(client: &Client, minutes: u32) -> (i64, BTreeSet<String>) {
    let (mut end, mut verdicts) = (0, BTreeSet::new());
    for _ in 0..minutes * 6 {
        if let Some((ErrorCode::None, offset)) = client.produce("events", 0, "x").await {
            end = offset + 1;
        }
        client.pause(Duration::from_secs(10)).await;
        verdicts.extend(verdict(client).await.filter(|it| it != "unknown"));
    }
    (end, verdicts)
}

#[test]
fn a_new_coordinator_knows_the_rhythm_of_a_job_and_how_long_it_has_stopped() {
    let settings = &[("offsets.topic.replication.factor", "1")];
    let layout =
        Layout { controllers: 1, brokers: 1, has_default_times: true, settings, ..Layout::default() };
    let cluster = Cluster::start(1, layout, Broken::default());
    let client = Client::new(cluster.world.host(), cluster.addresses());
    let own = client.clone();
    let create = async move { own.create_topic("events", 1, (1, 1), LIMIT).await };
    assert_eq!(cluster.world.block_on(LIMIT, create).ok(), Some(true));
    let cycle = |minutes, commits: bool| {
        let client = client.clone();
        let work = async move {
            let (end, verdicts) = write_for(&client, minutes).await;
            let id = client.promises().topics["events"];
            while commits && commit(&client, ("events", id), end).await != Some(true) {
                client.pause(Duration::from_millis(100)).await;
            }
            Vec::from_iter(verdicts)
        };
        cluster.world.block_on(10 * LIMIT, work).expect("in time")
    };
    let restart = || {
        cluster.crash(11, CrashKind::Process);
        cluster.restart(11);
        cluster.world.run_for(Duration::from_secs(10));
    };
    (0..3).for_each(|_| drop(cycle(5, true)));
    assert_eq!(cycle(4, false), ["fine"]);
    restart();
    assert_eq!([cycle(1, true), cycle(5, true), cycle(5, true)], [["fine"]; 3]);
    // It is late after one and a half pauses and a minute.
    assert_eq!(cycle(8, false), ["fine"]);
    cycle(1, false);
    assert_eq!(cycle(1, false), ["stopped"]);
    restart();
    assert_eq!(cycle(1, false), ["stopped"]);
}
