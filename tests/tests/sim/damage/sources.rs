//! Repairs from the bucket, from a replica that is compacted further, and from the neighbours of a batch.

use tests::sim::tiered::ENABLED;
use tests::sim::tiered::requests::OF_TOPIC;

use super::*;

pub(super) const TIERED: &[(&str, &str)] = &[ENABLED, ("remote.log.manager.task.interval.ms", "500")];

#[test]
fn the_only_replica_is_repaired_from_the_bucket() {
    let layout = Layout { brokers: 1, settings: TIERED, ..Layout::default() };
    let mut case = Case::with_topic(layout, &[("remote.storage.enable", "true")]);
    case.write(16);
    case.cluster.world.run_for(3 * SECOND);
    case.damage(11, &case.places(11), 2..5);
    assert_eq!(case.request_repair(11, VERIFY), Ok(vec![(REPAIRED.to_owned(), 2, 4)]));
    case.check();
}

#[test]
fn a_replica_is_repaired_from_one_that_has_compacted_the_damaged_offsets() {
    let layout = Layout { brokers: 2, compacts: true, ..Layout::default() };
    let mut case = Case::with_topic(layout, &[("cleanup.policy", "delete")]);
    case.write(6);
    // A value is also the key, so these records replace the offsets 2 and 4.
    for (_, value) in [4, 2].map(|at| case.acknowledged.remove(at)) {
        let (client, sent) = (case.client.clone(), value.clone());
        let (error, offset) = case.run(async move { client.produce(TOPIC, 0, &sent).await }).unwrap();
        assert_eq!(error, ErrorCode::None);
        case.acknowledged.push((offset, value));
    }
    case.write(10);
    let (world, cluster) = (&case.cluster.world, &case.cluster);
    world.partition(cluster.machine(11), cluster.machine(12));
    case.damage(12, &case.places(12), 2..5);
    case.configure((OF_TOPIC, TOPIC), "cleanup.policy", "compact");
    world.run_for(20 * SECOND);
    let offsets = |broker| case.places_in(broker, "t-0").into_keys().collect::<Vec<i64>>();
    assert_eq!((&offsets(11)[..4], case.counts(12)), (&[0, 1, 3, 5][..], (1, 0)));
    world.heal_all();
    world.run_for(30 * SECOND);
    case.settle();
    assert_eq!((offsets(12), case.counts(12)), (offsets(11), (1, 1)));
    assert_eq!(case.run(equal_logs::check(cluster)), Vec::<String>::new());
    assert_eq!(case.read(), Some(case.acknowledged.clone()));
}

#[test]
fn the_only_replica_repairs_a_leader_epoch_that_its_neighbours_contradict() {
    let mut case = Case::with_topic(Layout { brokers: 1, ..Layout::default() }, &[]);
    case.write(4);
    case.flip(11, &case.places(11)[&2], EPOCH_BYTE);
    assert_eq!(case.request_repair(11, VERIFY), Ok(vec![(REPAIRED.to_owned(), 2, 2)]));
    assert_eq!(case.request_repair(11, VERIFY), Ok(vec![]));
    case.check();
}

#[test]
fn a_leader_without_an_exact_copy_of_its_damage_gives_way_and_fetches_its_log_again() {
    fetch_again_with_delayed_cleaners(&[11]);
    fetch_again_with_delayed_cleaners(&[12, 13]);
}

fn compacted_differently(delayed: &[i32]) -> Case {
    let mut case = Case::with_topic(Layout { brokers: 3, ..Layout::default() }, &[]);
    case.write(6);
    let (client, (_, value)) = (case.client.clone(), case.acknowledged[3].clone());
    case.run(async move { client.produce(TOPIC, 0, &value).await }).unwrap();
    case.write(10);
    // Only the other brokers remove the offset 3.
    delayed.iter().for_each(|id| case.cluster.machine(*id).delay_tasks("log cleaner", 0));
    case.configure((OF_TOPIC, TOPIC), "cleanup.policy", "compact");
    case.cluster.world.run_for(10 * SECOND);
    case
}

#[test]
fn a_leader_without_space_for_a_new_log_gives_way_and_repairs_what_it_can() {
    let case = compacted_differently(&[11]);
    let places = case.places_in(11, "t-0");
    case.damage(11, &places, 2..5);
    case.damage(11, &places, 12..13);
    let limit = |capacity_bytes| host::sim::DiskFaults { capacity_bytes, ..Default::default() };
    case.cluster.machine(11).set_disk_faults(limit(1000));
    case.cluster.world.run_for(2 * SECOND);
    let found = case.request_repair(11, VERIFY).unwrap();
    assert!(
        found.contains(&(REPAIRED.to_owned(), 12, 12)) && found.contains(&(DAMAGED.to_owned(), 2, 4)),
        "{found:?}"
    );
    case.cluster.world.run_for(5 * SECOND);
    assert_eq!(case.read().map(|records| records.len()), Some(16));
}

fn fetch_again_with_delayed_cleaners(delayed: &[i32]) {
    let case = compacted_differently(delayed);
    case.damage(11, &case.places_in(11, "t-0"), 2..5);
    assert_eq!(case.request_repair(11, VERIFY), Ok(vec![(REPAIRED.to_owned(), 2, 4)]));
    case.settle();

    let client = case.client.clone();
    assert_eq!(case.run(async move { client.topic(TOPIC).await }).unwrap().partitions[0].leader_id, 12);
    let offsets = case.places_in(11, "t-0").into_keys().filter(|offset| *offset != 3);
    assert!(offsets.eq((0..3).chain(4..17)));
    let names =
        case.on_disk(11, |fs| ["/data", "/other"].map(|dir| fs.list(Path::new(dir)).unwrap()).concat());
    assert_eq!(names.iter().filter(|name| name.ends_with("-stray")).count(), 1, "{names:?}");
}

#[test]
fn a_replica_that_has_moved_away_and_back_unseen_fetches_its_log_again() {
    for restarts in [false, true] {
        let mut case = Case::with_topic(Layout { brokers: 3, ..Layout::default() }, &[]);
        case.write(4);
        let witness = case.places(13)[&0].0.with_file_name("of-the-former-log");
        let path = witness.clone();
        case.on_disk(13, move |fs| fs.atomic_write(&path, b"")).unwrap();
        case.cluster.world.partition(case.cluster.machine(13), case.cluster.machine(1));
        case.cluster.world.run_for(20 * SECOND);
        for replicas in [&BROKERS[..2], &BROKERS] {
            let client = Client::new(case.cluster.world.host(), case.cluster.addresses()[..2].to_vec());
            let result = case.run(async move { client.reassign((TOPIC, 0), replicas.to_vec()).await });
            assert_eq!(result, Some(ErrorCode::None));
        }
        if restarts {
            case.cluster.crash(13, CrashKind::Process);
            case.cluster.restart(13);
        }
        case.cluster.world.heal_all();
        case.cluster.world.run_for(20 * SECOND);
        case.check();
        assert!(!case.on_disk(13, move |fs| fs.exists(&witness)), "restarts: {restarts}");
        assert_eq!(case.counts(13), (0, 0));
    }
}
