//! Decisions without statistics. `tests/tests/sim/self_healing` has those that need running brokers.

use host::Instant;
use metadata::features::{METADATA_VERSION, WEIR_VERSION};
use metadata::{MetadataVersion, Record};
use protocol::config::{self, Configs};
use protocol::messages::{
    BrokerRegistrationChangeRecord, FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use protocol::{Str, Uuid};

use super::*;

pub(crate) fn settings(image: &Image) -> Settings {
    let given = [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")];
    let given: BTreeMap<String, String> =
        given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Settings::of(image, &Configs::parse(config::server(), &given).unwrap())
}

struct Case {
    image: Image,
    presence: Presence,
}

fn level(name: &'static str, feature_level: i16) -> Record {
    FeatureLevelRecord { name: Str::from_static(name), feature_level, ..Default::default() }.into()
}

impl Case {
    /// Each letter is the rack of a broker. All partitions are on the brokers 1 to 3.
    fn new(racks: &str, partitions: i32) -> Case {
        let mut records =
            vec![level(METADATA_VERSION, MetadataVersion::LATEST.level()), level(WEIR_VERSION, 3)];
        for (broker_id, rack) in (1..).zip(racks.chars()) {
            let rack = Some(Str::from(rack.to_string()));
            records
                .push(RegisterBrokerRecord { broker_id, rack, fenced: false, ..Default::default() }.into());
        }
        let topic_id = Uuid(777);
        records.push(TopicRecord { name: Str::from_static("t"), topic_id, ..Default::default() }.into());
        let first = PartitionRecord {
            topic_id,
            replicas: vec![3, 2, 1],
            isr: vec![3, 2, 1],
            leader: 3,
            ..Default::default()
        };
        records.extend(
            (0..partitions)
                .map(|partition_id| Record::from(PartitionRecord { partition_id, ..first.clone() })),
        );
        let mut case = Case { image: Image::default().with(&records), presence: Presence::default() };
        case.at(0);
        case
    }

    fn fence(&mut self, broker_id: i32, is_fenced: bool) {
        let fenced = if is_fenced { 1 } else { -1 };
        let record = BrokerRegistrationChangeRecord { broker_id, fenced, ..Default::default() };
        self.image = self.image.with(&[Record::from(record)]);
    }

    fn at(&mut self, minute: u64) -> Decision {
        let Case { image, presence } = self;
        presence.observe(image, Instant::from_start(Duration::from_secs(minute * 60)));
        let input = Input {
            image,
            settings: &settings(image),
            presence,
            dirs: Some(&Vec::new()),
            broken: Broken::default(),
        };
        decide(&input, &mut Memory::default())
    }

    fn lose(&mut self, brokers: &[i32]) -> Decision {
        brokers.iter().for_each(|id| self.fence(*id, true));
        self.at(0);
        self.at(15)
    }
}

#[track_caller]
fn assert_waits(decision: &Decision, state: &str, obstacle: &str) {
    assert_eq!(decision.step.changes, []);
    assert_eq!(decision.status.state(), state);
    assert!(
        decision.status.obstacles.iter().any(|it| it.to_string().contains(obstacle)),
        "{:?}",
        decision.status
    );
}

#[test]
fn a_lost_broker_is_replaced_in_its_rack_without_statistics_and_in_batches() {
    let status = Case::new("abcab", 30).lose(&[1]).status;
    assert_eq!((status.running, status.queued, status.lost_replicas, status.bytes_left), (20, 10, 30, None));
    assert!(status.moves.iter().all(|it| it.to == [3, 2, 4]), "{status:?}");
}

#[test]
fn a_return_between_two_images_restarts_the_time_of_an_absence() {
    let mut case = Case::new("abca", 1);
    case.fence(1, true);
    case.at(0);
    assert_eq!(case.at(14).expires_in, Some(Duration::from_secs(60)));
    case.fence(1, false);
    case.fence(1, true);
    assert_waits(&case.at(15), "waiting", "(15 min left)");
    assert_eq!(case.at(30).status.running, 1);
}

#[test]
fn a_missing_rack_or_several_missing_brokers_block_healing() {
    assert_waits(&Case::new("abcbc", 1).lose(&[1]), "blocked", "the whole rack a is missing");
    assert_waits(&Case::new("abcab", 1).lose(&[1, 2]), "blocked", "several brokers are missing (1, 2)");
    assert_eq!(Case::new("abcab", 1).lose(&[1, 5]).status.running, 1, "broker 5 has no replicas");
}

#[test]
fn a_cluster_that_can_be_rolled_back_only_proposes() {
    let mut case = Case::new("abca", 1);
    case.image = case.image.with(&[level(WEIR_VERSION, 2)]);
    let decision = case.lose(&[1]);
    assert_waits(&decision, "blocked", "weir.version=3");
    assert_eq!((decision.status.mode, decision.status.proposed), (Mode::Propose, 1));
}

#[test]
fn racks_are_repaired_only_if_there_are_enough() {
    assert_waits(&Case::new("aabb", 1).at(1), "waiting", "only 2 rack");
    let status = Case::new("aabc", 1).at(1).status;
    assert_eq!((status.running, status.rack_violations), (1, 1));
}

#[test]
fn a_broker_that_flaps_gets_no_replicas_until_it_is_stable() {
    let mut case = Case::new("aabc", 1);
    for is_fenced in [true, false].repeat(3) {
        case.fence(4, is_fenced);
        case.at(0);
    }
    assert_waits(&case.at(5), "waiting", "broker 4 flaps");
    assert_eq!(case.at(11).status.running, 1);
}

#[test]
fn no_move_stops_the_producers_of_a_topic_with_fewer_replicas_than_its_min_isr() {
    let mut case = Case::new("aabc", 1);
    let min_isr = protocol::messages::ConfigRecord {
        resource_type: metadata::ResourceType::TOPIC.0,
        resource_name: Str::from_static("t"),
        name: Str::from_static("min.insync.replicas"),
        value: Some(Str::from_static("4")),
        ..Default::default()
    };
    case.image = case.image.with(&[Record::from(min_isr)]);
    assert_eq!(case.at(1).step.changes, []);
    assert_eq!(case.lose(&[1]).status.running, 1);
}
