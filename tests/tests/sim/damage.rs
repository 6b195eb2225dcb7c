//! Simulates disks that flip bits and zero blocks. No acknowledged record is lost or changed while one intact copy exists.

mod comparisons;
mod readers;
mod sources;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::sim::CrashKind;
use host::{Fs, OpenMode};
use protocol::ErrorCode;
use protocol::batch::batches;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::stored_batches::{DAMAGED, DISCARD, DISCARD_FORCED, DISCARDED, REPAIRED, VERIFY};
use tests::sim::client::Client;
use tests::sim::invariants::{equal_logs, in_sync};
use tests::sim::tiered::requests;
use tests::sim::{Broken, Cluster, Layout, seeds};

const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(240);
const TOPIC: &str = "t";
const BROKERS: [i32; 3] = [11, 12, 13];
const FREQUENT_SCRUB: &[(&str, &str)] = &[("weir.log.scrub.interval.ms", "2000")];
/// The last byte of a batch's leader epoch, and a byte of its first record.
const EPOCH_BYTE: u64 = 15;
const RECORD_BYTE: u64 = 66;

/// Where a replica stores the batch of an offset.
type Places = BTreeMap<i64, (PathBuf, Range<u64>)>;

struct Case {
    cluster: Cluster,
    client: Client,
    acknowledged: Vec<(i64, String)>,
}

impl Case {
    fn start(seed: u64, settings: &'static [(&str, &str)]) -> Case {
        let case = Case::without_topic(seed, Layout { brokers: 3, settings, ..Layout::default() });
        let client = case.client.clone();
        assert!(case.run(async move { client.create_topic(TOPIC, 1, (3, 2), LIMIT / 4).await }));
        case
    }

    /// Starts a cluster in which every broker has a replica. Broker 11 is the leader, and needs no follower.
    fn with_topic(layout: Layout, configs: &[(&'static str, &'static str)]) -> Case {
        let case = Case::without_topic(seeds::selected(1).start, layout);
        case.cluster.world.run_for(3 * SECOND);
        let (node, configs) = (case.client.any(), [configs, &[("min.insync.replicas", "1")]].concat());
        let replicas = [&BROKERS[..layout.brokers as usize]];
        case.run(async move { requests::create_topic(&node, TOPIC, &replicas, &configs).await }).unwrap();
        case
    }

    fn without_topic(seed: u64, layout: Layout) -> Case {
        let cluster = Cluster::start(seed, Layout { controllers: 1, ..layout }, Broken::default());
        let client = Client::new(cluster.world.host(), cluster.addresses());
        Case { cluster, client, acknowledged: Vec::new() }
    }

    fn configure(&self, resource: (i8, &'static str), name: &'static str, value: &'static str) {
        let node = self.client.any();
        self.run(async move { requests::configure(&node, resource, &[(name, value)]).await }).unwrap();
    }

    /// Reads how many damaged ranges a broker has found and repaired, in the log dir that has the replica now.
    fn counter(&self, broker: i32) -> impl Fn() -> (u64, u64) + use<> {
        let broker = self.cluster.live_brokers().remove(&broker).unwrap();
        let dir = broker.replicas.all().iter().find(|p| *p.topic == *TOPIC).unwrap().dir_damage();
        move || {
            assert!(broker.log_dirs.all().all(|dir| !dir.is_offline()));
            (dir.found.load(Ordering::Relaxed), dir.repaired.load(Ordering::Relaxed))
        }
    }

    fn counts(&self, broker: i32) -> (u64, u64) {
        self.counter(broker)()
    }

    fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.world.block_on(LIMIT, work).expect("it ends")
    }

    fn below(&self, limit: u64) -> u64 {
        self.cluster.world.random() % limit
    }

    /// Writes batches of one record for long enough to roll a segment, and waits until all replicas have them.
    fn write(&mut self, count: usize) {
        let wanted = self.acknowledged.len() + count;
        while self.acknowledged.len() < wanted {
            let value = format!("{}-{}", self.acknowledged.len(), "x".repeat(self.below(100) as usize));
            let (client, sent) = (self.client.clone(), value.clone());
            if let Some((ErrorCode::None, offset)) =
                self.run(async move { client.produce(TOPIC, 0, &sent).await })
            {
                self.acknowledged.push((offset, value));
            }
            self.cluster.world.run_for(SECOND / 4);
        }
        self.settle();
    }

    fn settle(&self) {
        let deadline = self.cluster.world.now() + LIMIT;
        while !in_sync::lacking(&self.cluster).is_empty() || !equal_logs::behind(&self.cluster).is_empty() {
            assert!(self.cluster.world.now() < deadline, "{:?}", in_sync::lacking(&self.cluster));
            self.cluster.world.run_for(SECOND / 4);
        }
    }

    fn on_disk<T: Send + 'static>(&self, broker: i32, job: impl FnOnce(&Fs) -> T + Send + 'static) -> T {
        let disk = self.cluster.machine(broker).host().disk(Path::new("/data"));
        self.run(async move { disk.run(job).await }).unwrap()
    }

    /// Reads the files of a replica directly. Panics if a batch is damaged.
    fn places(&self, broker: i32) -> Places {
        let places = self.places_in(broker, "t-0");
        assert!(places.keys().copied().eq(0..places.len() as i64), "{:?}", places.keys());
        places
    }

    /// Like `places`, for a log that may have gaps.
    fn places_in(&self, broker: i32, log: &'static str) -> Places {
        self.on_disk(broker, move |fs| {
            let dirs = ["/data", "/other"].map(|dir| Path::new(dir).join(log));
            let dir = dirs.iter().find(|dir| fs.is_dir(dir)).unwrap();
            let mut places = Places::new();
            for name in fs.list(dir).unwrap().iter().filter(|name| name.ends_with(".log")) {
                let (bytes, mut position) = (fs.read_to_end(&dir.join(name)).unwrap(), 0);
                let length = bytes.len() as u64;
                for batch in batches(bytes.into()).map(Result::unwrap) {
                    batch.check_crc().unwrap();
                    let end = position + batch.size_bytes() as u64;
                    places.insert(batch.header.base_offset.0, (dir.join(name), position..end));
                    position = end;
                }
                assert_eq!(position, length);
            }
            places
        })
    }

    /// Flips a bit in one byte of a batch.
    fn flip(&self, broker: i32, (path, place): &(PathBuf, Range<u64>), byte: u64) {
        let (path, position) = (path.clone(), place.start + byte);
        self.on_disk(broker, move |fs| {
            let file = fs.open(&path, OpenMode::ReadWrite).unwrap();
            let flipped = file.read_to_end().unwrap()[position as usize] ^ 64;
            file.write_all_at(&[flipped], position).and_then(|()| file.sync()).unwrap();
        });
    }

    /// Flips one bit of a batch, mostly in its header, or zeroes a block that begins in it and covers the next ones.
    fn damage(&self, broker: i32, places: &Places, offsets: Range<i64>) {
        let (path, first) = places[&offsets.start].clone();
        let end = places
            .range(offsets.clone())
            .filter(|(_, (file, _))| *file == path)
            .map(|(_, (_, at))| at.end)
            .max();
        let reach = [16, 61, first.end - first.start][self.below(3) as usize];
        let (position, bit) = (first.start + self.below(reach), 1 << self.below(8));
        self.on_disk(broker, move |fs| {
            let file = fs.open(&path, OpenMode::ReadWrite).unwrap();
            let bytes = match offsets.end - offsets.start {
                1 => vec![file.read_to_end().unwrap()[position as usize] ^ bit],
                _ => vec![0; (end.unwrap() - position) as usize],
            };
            file.write_all_at(&bytes, position).and_then(|()| file.sync()).unwrap();
        });
    }

    /// Returns the state, first and last offset of each range.
    fn request_repair(&self, broker: i32, batch_action: i8) -> Result<Vec<(String, i64, i64)>, ErrorCode> {
        let topics =
            vec![TopicRequest { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() }];
        let request = DescribeProducersRequest {
            topics,
            batch_action,
            from_offset: 0,
            to_offset: i64::MAX,
            ..Default::default()
        };
        let node = self.client.node(broker).unwrap();
        let response = self.run(async move { node.call(&request).await }).unwrap();
        let partition = &response.topics[0].partitions[0];
        match ErrorCode::from_code(partition.error_code) {
            ErrorCode::None => Ok(partition
                .damage
                .iter()
                .map(|d| (d.state.to_string(), d.first_offset, d.last_offset))
                .collect()),
            error => Err(error),
        }
    }

    fn read(&self) -> Option<Vec<(i64, String)>> {
        let client = self.client.clone();
        self.run(async move { client.read_all(TOPIC, 0).await })
    }

    fn check(&self) {
        self.settle();
        self.cluster.brokers.iter().for_each(|(broker, _)| drop(self.places(*broker)));
        assert_eq!(self.run(equal_logs::check(&self.cluster)), Vec::<String>::new());
        // The first request to a broker that has restarted fails on the old connection.
        let read = (0..5).find_map(|_| self.read()).expect("the leader answers");
        assert!(self.acknowledged.iter().all(|record| read.contains(record)), "{read:?}");
    }
}

#[test]
fn sim_no_record_is_lost_while_one_copy_is_intact() {
    for seed in seeds::selected(4) {
        let mut case = Case::start(seed, FREQUENT_SCRUB);
        for _ in 0..3 {
            case.write(16);
            // Recovery may truncate unflushed data at the damage, so one other replica stays intact if a broker crashes.
            let crashes = case.below(3) == 0;
            let first = case.below(3) as usize;
            let victims: Vec<i32> =
                BROKERS.into_iter().cycle().skip(first).take(if crashes { 2 } else { 3 }).collect();
            let (mut damaged_copies, around) =
                (BTreeMap::<i64, usize>::new(), case.below(case.acknowledged.len() as u64 - 8));
            for broker in &victims {
                let start = (around + case.below(5)) as i64;
                let offsets = start..start + [1, 1, 2, 4][case.below(4) as usize];
                if offsets.clone().all(|offset| damaged_copies.get(&offset) != Some(&2)) {
                    offsets.clone().for_each(|offset| *damaged_copies.entry(offset).or_default() += 1);
                    case.damage(*broker, &case.places(*broker), offsets);
                }
            }
            if crashes {
                case.cluster.crash(
                    victims[0],
                    if case.below(2) == 0 { CrashKind::Process } else { CrashKind::Power },
                );
                case.cluster.world.run_for(3 * SECOND);
                case.cluster.restart(victims[0]);
            }
            case.cluster.world.run_for(15 * SECOND);
            println!("seed {seed}");
            case.check();
        }
    }
}

#[test]
fn a_consumer_that_repeats_its_fetch_gets_the_repaired_batch() {
    let mut case = Case::start(1, &[]);
    case.write(8);
    let client = case.client.clone();
    let leader = case.run(async move { client.topic(TOPIC).await }).unwrap().partitions[0].leader_id;
    let (path, place) = case.places(leader)[&3].clone();
    case.on_disk(leader, move |fs| {
        fs.open(&path, OpenMode::ReadWrite)?.write_all_at(&[0; 4], place.start + 8)
    })
    .unwrap();
    for _ in 0..2 {
        assert_eq!(case.read(), None);
    }
    case.cluster.world.run_for(SECOND);
    case.check();
}

#[test]
fn the_operator_gives_up_only_the_offsets_without_any_copy() {
    let mut case = Case::start(1, &[]);
    case.write(8);
    let range = |state: &str, first, last| Ok(vec![(state.to_owned(), first, last)]);
    case.damage(11, &case.places(11), 1..2);
    assert_eq!(case.request_repair(11, VERIFY), range(REPAIRED, 1, 1));
    for (broker, offsets) in [(11, 2..5), (12, 4..6), (13, 3..7)] {
        case.damage(broker, &case.places(broker), offsets);
    }
    for broker in BROKERS {
        assert_eq!(case.request_repair(broker, VERIFY), range(DAMAGED, 4, 4));
    }
    assert_eq!(case.read(), None);
    case.cluster.crash(13, CrashKind::Process);
    case.cluster.world.run_for(5 * SECOND);
    assert_eq!(case.request_repair(11, DISCARD), Err(ErrorCode::ReplicaNotAvailable));
    for broker in [11, 12] {
        assert_eq!(case.request_repair(broker, DISCARD_FORCED), range(DISCARDED, 4, 4));
    }
    case.cluster.machine(13).replace_disk();
    case.cluster.restart(13);
    case.cluster.world.run_for(10 * SECOND);
    case.acknowledged.remove(4);
    case.check();
    assert_eq!(case.read(), Some(case.acknowledged.clone()));
}
