//! Simulates a cluster in which the disk of one broker fills up. That broker keeps running.

use std::sync::Arc;
use std::time::Duration;

use host::sim::DiskFaults;
use protocol::{ErrorCode, Uuid};
use tests::sim::client::Client;
use tests::sim::invariants::equal_logs;
use tests::sim::tiered::requests;
use tests::sim::{Broken, Cluster, Layout, committer, seeds};

const SECOND: Duration = Duration::from_secs(1);
const OFFSETS: &str = "__consumer_offsets";
const CAPACITY_BYTES: u64 = 2_000_000;
const RESERVE_BYTES: u64 = CAPACITY_BYTES / 20;

/// The topic `t`, whose leader is broker 11, and a group that has committed an offset.
struct Case {
    cluster: Arc<Cluster>,
    client: Client,
    topic_id: Uuid,
}

fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Case) -> F + Send + 'static) {
    let settings = &[("offsets.topic.num.partitions", "1"), ("min.insync.replicas", "2")];
    let layout = Layout { controllers: 1, brokers: 3, settings, ..Layout::default() };
    let cluster = Arc::new(Cluster::start(seeds::selected(1).start, layout, Broken::default()));
    cluster.world.run_for(3 * SECOND);
    let (of_case, client) = (Arc::clone(&cluster), Client::new(cluster.world.host(), cluster.addresses()));
    let run = async move {
        let configs = [("internal.segment.bytes", "200000")];
        requests::create_topic(&client.any(), "t", &[&[11, 12, 13]], &configs).await.unwrap();
        client.pause(SECOND).await;
        let topic_id = client.topic("t").await.unwrap().topic_id;
        let case = Case { cluster: of_case, client, topic_id };
        case.commit(1).await;
        test(case).await;
    };
    cluster.world.block_on(600 * SECOND, run).expect("it ends");
    assert_eq!(cluster.take_failed(), []);
}

impl Case {
    async fn commit(&self, offset: i64) {
        while committer::commit(&self.client, ("t", self.topic_id), offset).await != Some(true) {
            self.client.pause(SECOND / 4).await;
        }
    }

    async fn is_in_sync(&self, topic: &str, broker: i32) -> bool {
        self.client.topic(topic).await.unwrap().partitions[0].isr_nodes.contains(&broker)
    }

    fn limit(&self, broker: i32, capacity_bytes: u64) {
        self.cluster.machine(broker).set_disk_faults(DiskFaults { capacity_bytes, ..DiskFaults::default() });
    }

    fn free_bytes(&self, broker: i32) -> u64 {
        let broker = &self.cluster.live_brokers()[&broker];
        let dir = broker.log_dirs.all().next().unwrap();
        assert!(!dir.is_offline());
        dir.room.free_bytes()
    }
}

#[test]
fn a_follower_pauses_at_the_reserve_and_resumes_after_a_deletion() {
    simulate(async |case: Case| {
        // The value is the key too, so a record has 20 kB.
        let (client, value) = (&case.client, "x".repeat(10_000));
        case.limit(13, CAPACITY_BYTES);
        client.pause(2 * SECOND).await;
        let began = case.cluster.world.now();
        for offset in 0..130 {
            assert_eq!(client.produce("t", 0, &value).await, Some((ErrorCode::None, offset)));
        }
        assert!(
            case.cluster.world.now() - began < 4 * SECOND,
            "commits do not wait for replica.lag.time.max.ms"
        );
        case.commit(2).await;
        client.pause(20 * SECOND).await;
        assert!(!case.is_in_sync("t", 13).await && case.is_in_sync(OFFSETS, 13).await);
        assert!(
            (RESERVE_BYTES * 4 / 10..RESERVE_BYTES).contains(&case.free_bytes(13)),
            "{}",
            case.free_bytes(13)
        );
        // The paused follower has this offset, so it learns the new start from a response with records.
        let (leader, began) = (client.node(11).unwrap(), case.cluster.world.now());
        while requests::delete_records(&leader, ("t", 0), 80).await != Ok(80) {
            assert!(case.cluster.world.now() - began < 20 * SECOND);
        }
        client.pause(40 * SECOND).await;
        assert!(case.is_in_sync("t", 13).await);
        assert_eq!(equal_logs::check(&case.cluster).await, Vec::<String>::new());
    });
}

#[test]
fn a_coordinator_moves_away_from_a_disk_that_is_almost_full() {
    simulate(async |case: Case| {
        let former = committer::coordinator(&case.client).await.unwrap();
        case.limit(former, CAPACITY_BYTES);
        let disk = case.cluster.machine(former).host().disk("/data".as_ref());
        let fill = |fs: &host::Fs| {
            let path = std::path::Path::new("/of-another-program");
            let bytes = vec![1; (fs.free_bytes(path).unwrap() - RESERVE_BYTES / 10) as usize];
            fs.open(path, host::OpenMode::Create).unwrap().write_all_at(&bytes, 0).unwrap();
        };
        disk.run(fill).await.unwrap();
        case.client.pause(3 * SECOND).await;
        for offset in 2..200 {
            case.commit(offset).await;
        }
        assert_ne!(committer::coordinator(&case.client).await, Some(former));
        assert!(case.free_bytes(former) > RESERVE_BYTES / 16);
    });
}

#[test]
fn nodes_whose_disks_another_program_has_filled_keep_running_and_resume() {
    simulate(async |case: Case| {
        let client = &case.client;
        assert_eq!(client.produce("t", 0, "before").await, Some((ErrorCode::None, 0)));
        for node in [1, 11, 12, 13] {
            case.limit(node, 1);
        }
        assert_eq!(client.produce("t", 0, "refused").await.unwrap().0, ErrorCode::KafkaStorageError);
        assert!(!client.create_topic("new", 1, (3, 2), 5 * SECOND).await);
        // All checkpoints become due.
        client.pause(90 * SECOND).await;
        let read = requests::fetch(&client.node(11).unwrap(), requests::Read::at(case.topic_id, 0, 0)).await;
        assert_eq!(read.unwrap().records.len(), 1);
        for node in [1, 11, 12, 13] {
            case.limit(node, u64::MAX);
        }
        client.pause(30 * SECOND).await;
        assert_eq!(client.produce("t", 0, "after").await, Some((ErrorCode::None, 1)));
        assert!(client.create_topic("later", 1, (3, 2), 30 * SECOND).await);
        case.commit(2).await;
        assert_eq!(equal_logs::check(&case.cluster).await, Vec::<String>::new());
    });
}

#[test]
fn a_full_leader_gives_way_only_if_enough_others_have_space() {
    simulate(async |case: Case| {
        let leader = async || {
            case.client.pause(10 * SECOND).await;
            let partition = case.client.topic("t").await.unwrap().partitions.remove(0);
            (partition.leader_id, partition.leader_epoch)
        };
        case.limit(13, 100);
        case.limit(11, 100);
        assert_eq!(leader().await, (11, 0));
        case.limit(13, u64::MAX);
        assert_eq!(leader().await, (12, 1));
        assert_eq!(case.client.produce("t", 0, "after").await, Some((ErrorCode::None, 0)));
    });
}

#[test]
fn records_that_are_deleted_on_a_full_disk_are_not_lost_records_after_a_crash() {
    simulate(async |case: Case| {
        for _ in 0..12 {
            case.client.produce("t", 0, &"x".repeat(10_000)).await.unwrap();
        }
        case.limit(13, 100);
        // It times out, because the follower cannot store its checkpoint.
        let _ = requests::delete_records(&case.client.node(11).unwrap(), ("t", 0), 11).await;
        case.cluster.crash(13, host::sim::CrashKind::Process);
        case.limit(13, u64::MAX);
        case.cluster.restart(13);
        case.client.pause(5 * SECOND).await;
        for replica in case.cluster.live_brokers()[&13].replicas.all() {
            assert_eq!(replica.dir_damage().found.load(std::sync::atomic::Ordering::Relaxed), 0);
        }
    });
}
