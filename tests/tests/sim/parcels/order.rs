//! The order and the acknowledgement of single batches. Three cases also run with the bug that they must detect.

use broker::Broken;
use bucket::sim::Faults;
use host::Task;
use host::sim::CrashKind;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::envelope_request::{CarriedBatch, CarriedRun};
use protocol::messages::{EnvelopeRequest, ProduceRequest};
use tests::sim::client::{produce_request, produced};
use wire::client::Session;

use super::rig::{MS, Rig, SECOND};
use super::writer::sequenced;

/// One partition, and a connection to one of its replicas.
struct Case {
    rig: Rig,
    /// The first one leads, and the second one is its successor.
    replicas: [i32; 3],
    session: Session,
}

impl Case {
    fn new(entry: usize, broken: Broken) -> Case {
        let rig = Rig::broken("bucket", 1, &[], broken);
        rig.cluster.parcel_store.set_faults(Faults::default());
        let replicas: [i32; 3] = rig.partition(0).replicas[..].try_into().unwrap();
        let node = rig.client(replicas[entry]).node(replicas[entry]).unwrap();
        Case { session: rig.wait(async move { node.session().await.unwrap() }), rig, replicas }
    }

    fn request(&self, options: BatchOptions, value: &str) -> ProduceRequest {
        let request = produce_request(("t", self.rig.topic_id()), 0, self.rig.admin.batch(options, value));
        ProduceRequest { timeout_ms: 25_000, ..request }
    }

    fn call(&self, request: ProduceRequest) -> Task<(ErrorCode, i64)> {
        let session = self.session.clone();
        let call = async move { produced(&session.call(&request).await.unwrap()).unwrap() };
        let task = self.rig.cluster.world.host().spawn("produce", call);
        self.rig.run_for(MS);
        task
    }

    fn send(&self, value: &str) -> Task<(ErrorCode, i64)> {
        self.call(self.request(BatchOptions::default(), value))
    }

    fn send_sequence(&self, sequence: i32) -> Task<(ErrorCode, i64)> {
        self.call(self.request(sequenced(7, sequence), &sequence.to_string()))
    }

    /// A request with a short time-out does not wait for the bucket.
    fn send_directly(&self, value: &str) -> Task<(ErrorCode, i64)> {
        self.call(ProduceRequest { timeout_ms: 900, ..self.request(BatchOptions::default(), value) })
    }

    fn result(&self, sent: Task<(ErrorCode, i64)>) -> (ErrorCode, i64) {
        self.rig.wait(sent).unwrap()
    }

    fn values(&self) -> Vec<String> {
        self.rig.run_for(2 * SECOND);
        self.rig.log("t", 0).into_iter().map(|(_, value)| value).collect()
    }

    fn machines(&self) -> [&host::sim::Node; 3] {
        self.replicas.map(|id| self.rig.cluster.machine(id))
    }
}

#[test]
fn sim_a_fast_upload_does_not_overtake_a_slow_one() {
    for (appends_in_upload_order, expected) in [(false, ["a", "b"]), (true, ["b", "a"])] {
        let case = Case::new(1, Broken { appends_in_upload_order, ..Broken::default() });
        let store = &case.rig.cluster.parcel_store;
        store.set_faults(Faults { delay_min: 200 * MS, delay_max: 200 * MS, ..Faults::default() });
        drop(case.send("a"));
        case.rig.run_for(260 * MS);
        store.set_faults(Faults::default());
        drop(case.send("b"));
        assert_eq!(case.values(), expected);
    }
}

#[test]
fn sim_later_batches_do_not_overtake_the_retry_of_a_failed_one() {
    for (continues_after_failed_call, expected) in [(false, &["0", "1", "2"][..]), (true, &["1", "2"][..])] {
        let case = Case::new(1, Broken { continues_after_failed_call, ..Broken::default() });
        let ([leader, entry, _], world) = (case.machines(), &case.rig.cluster.world);
        case.result(case.send("opens the connections"));
        world.partition(leader, entry);
        let first = case.send_sequence(0);
        case.rig.run_for(SECOND);
        let queued = case.send_sequence(1);
        world.reset_connections(leader, entry);
        world.heal_all();
        assert_eq!(case.result(first).0, ErrorCode::NotLeaderOrFollower);
        let late = case.send_sequence(2);
        case.result(queued);
        case.result(late);
        for sequence in 0..3 {
            case.result(case.send_sequence(sequence));
        }
        assert_eq!(case.values()[1..], *expected);
    }
}

#[test]
fn sim_an_entry_does_not_acknowledge_a_batch_that_the_next_leader_has_replaced() {
    for (acknowledges_in_any_epoch, expected) in
        [(false, ErrorCode::NotLeaderOrFollower), (true, ErrorCode::None)]
    {
        let case = Case::new(2, Broken { acknowledges_in_any_epoch, ..Broken::default() });
        let ([leader, successor, _], rig) = (case.machines(), &case.rig);
        rig.cluster.world.partition(leader, successor);
        let sent = case.send("lost");
        rig.run_for(SECOND);
        rig.cluster.crash(case.replicas[0], CrashKind::Power);
        while rig.partition(0).leader != case.replicas[1] {
            rig.run_for(10 * MS);
        }
        rig.run_for(50 * MS);
        let (node, request) =
            (rig.admin.node(case.replicas[1]).unwrap(), case.request(BatchOptions::default(), "other"));
        let replacing = rig.wait(async move { produced(&node.call(&request).await.unwrap()) });
        assert_eq!((replacing, case.result(sent)), (Some((ErrorCode::None, 0)), (expected, 0)));
    }
}

#[test]
fn sim_a_new_epoch_of_the_same_leader_fails_no_batch() {
    let case = Case::new(1, Broken::default());
    let ([.., slow], epoch) = (case.machines(), case.rig.partition(0).leader_epoch);
    slow.pause();
    assert_eq!(case.result(case.send("a")), (ErrorCode::None, 0));
    assert!(case.rig.partition(0).leader_epoch > epoch);
}

#[test]
fn sim_a_leader_that_has_lost_its_download_gets_the_bytes() {
    let case = Case::new(1, Broken::default());
    let [leader, ..] = case.machines();
    // The second batch waits behind the slow append of the first, until its download has expired.
    leader.set_disk_faults(host::sim::DiskFaults {
        stalls_per_million: 1_000_000,
        stall: 7 * SECOND,
        ..Default::default()
    });
    let first = case.send("a");
    case.rig.run_for(300 * MS);
    leader.set_disk_faults(Default::default());
    let second = case.send("b");
    assert_eq!([case.result(first), case.result(second)], [(ErrorCode::None, 0), (ErrorCode::None, 1)]);
    assert!(case.rig.each(|it| it.missed_references.get())[case.replicas[0] as usize - 11] > 0);
    assert_eq!(case.values(), ["a", "b"]);
}

#[test]
fn sim_a_switch_to_the_network_keeps_the_order() {
    for entry in [0, 1] {
        let case = Case::new(entry, Broken::default());
        drop(case.send("a"));
        case.rig.set_via("t", "network");
        case.rig.run_for(50 * MS);
        drop(case.send("b"));
        assert_eq!(case.values(), ["a", "b"]);
    }
}

#[test]
fn sim_records_without_acknowledgements_survive_a_disconnect_and_a_shutdown() {
    for stops in [false, true] {
        let case = Case::new(1, Broken::default());
        let (rig, entry) = (&case.rig, case.replicas[1]);
        for value in ["a", "b", "c"] {
            let request = ProduceRequest { acks: 0, ..case.request(BatchOptions::default(), value) };
            case.session.connection().send_one_way(9, &request).unwrap();
        }
        rig.run_for(10 * MS);
        case.session.connection().close("the producer has ended");
        assert!(rig.log("t", 0).is_empty());
        if stops {
            let broker = rig.cluster.live_brokers().remove(&entry).unwrap();
            rig.wait(rig.cluster.machine(entry).host().spawn("stop", async move { broker.stop().await }))
                .unwrap();
            assert!(rig.cluster.parcel_store.keys().is_empty());
            rig.cluster.crash(entry, CrashKind::Process);
            rig.cluster.restart(entry);
        }
        assert_eq!(case.values(), ["a", "b", "c"]);
    }
}

#[test]
fn sim_the_leader_checks_sequences_and_expected_offsets_for_an_entry() {
    let case = Case::new(1, Broken::default());
    let results = [0, 0, 2, 1].map(|sequence| case.send_sequence(sequence)).map(|sent| case.result(sent));
    let (none, gap) = (ErrorCode::None, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(results, [(none, 0), (none, 0), (gap, -1), (none, 1)]);
    for (offset, expected) in [(1, (ErrorCode::OffsetOutOfRange, -1)), (2, (none, 2))] {
        let mut request = ProduceRequest { acks: 1, ..case.request(BatchOptions::default(), "x") };
        request.topic_data[0].partition_data[0].expected_offset = offset;
        assert_eq!(case.result(case.call(request)), expected);
    }
}

#[test]
fn sim_a_leader_rejects_an_append_call_with_a_damaged_batch_or_a_marker() {
    let case = Case::new(0, Broken::default());
    let bytes = |options: BatchOptions| case.rig.admin.batch(options, "a").to_bytes().unwrap().to_vec();
    let intact = bytes(BatchOptions::default());
    let (mut damaged, cut) = (intact.clone(), intact[..intact.len() - 1].to_vec());
    damaged[65] ^= 1;
    let marker = bytes(BatchOptions { control: true, ..BatchOptions::default() });
    for (data, results) in [(damaged, Some(0)), (cut, Some(0)), (intact, Some(1)), (marker, None)] {
        let batches = vec![CarriedBatch { is_attached: true, ..Default::default() }];
        let runs = vec![CarriedRun { topic_id: case.rig.topic_id(), batches, ..Default::default() }];
        let request = EnvelopeRequest { entry_id: 12, runs, request_data: data.into(), ..Default::default() };
        let session = case.session.clone();
        let response = case.rig.wait(async move { session.call_unadvertised(0, &request).await.ok() });
        assert_eq!(response.map(|it| it.results.len()), results);
    }
    assert_eq!(case.values(), ["a"]);
}

#[test]
fn sim_overlapping_calls_keep_the_order_of_batches_without_sequences() {
    let case = Case::new(1, Broken::default());
    case.rig.cluster.world.set_latency(MS / 10, 8 * MS);
    let values: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    values.iter().for_each(|value| drop(case.send_directly(value)));
    assert_eq!(case.values(), values);
}

#[test]
fn sim_overlapping_calls_are_repeated_in_order_behind_a_slow_append() {
    let case = Case::new(1, Broken::default());
    let [leader, ..] = case.machines();
    leader.set_disk_faults(host::sim::DiskFaults {
        stalls_per_million: 1_000_000,
        stall: 700 * MS,
        ..Default::default()
    });
    let values = ["a", "b", "c", "d", "e", "f", "g"];
    let sent = values.map(|value| case.send_directly(value));
    leader.set_disk_faults(Default::default());
    assert_eq!(sent.map(|sent| case.result(sent).0), [ErrorCode::None; 7]);
    assert_eq!(case.values(), values);
}

#[test]
fn sim_a_leader_appends_no_run_behind_a_lost_or_failed_one() {
    let case = Case::new(0, Broken::default());
    // The partition 1 does not exist, and the run 9 never arrives.
    for (id, follows, partition, results) in
        [(1, 0, 0, 1), (2, 1, 0, 1), (3, 9, 0, 0), (4, 3, 0, 0), (5, 0, 1, 1), (6, 5, 0, 0)]
    {
        let batches = vec![CarriedBatch { is_attached: true, ..Default::default() }];
        let runs = vec![CarriedRun {
            topic_id: case.rig.topic_id(),
            partition,
            batches,
            id,
            follows,
            ..Default::default()
        }];
        let request_data = case.rig.admin.batch(BatchOptions::default(), &id.to_string()).to_bytes().unwrap();
        let request = EnvelopeRequest { entry_id: 12, runs, request_data, ..Default::default() };
        let session = case.session.clone();
        let response = case.rig.wait(async move { session.call_unadvertised(0, &request).await.unwrap() });
        assert_eq!(response.results.len(), results, "run {id}");
    }
    assert_eq!(case.values(), ["1", "2"]);
}

#[test]
fn sim_an_entry_that_stops_acknowledges_the_batches_that_it_has_passed_on() {
    let case = Case::new(1, Broken::default());
    let (rig, entry) = (&case.rig, case.replicas[1]);
    // The entry leaves the ISR before it learns of the commit.
    rig.set_round_trip(40 * MS);
    let sent = case.send("a");
    let broker = rig.cluster.live_brokers().remove(&entry).unwrap();
    rig.wait(rig.cluster.machine(entry).host().spawn("stop", async move { broker.stop().await })).unwrap();
    assert_eq!(case.result(sent), (ErrorCode::None, 0));
}

#[test]
fn sim_a_former_entry_passes_on_only_the_batches_that_a_retry_would_lose_or_reorder() {
    let case = Case::new(1, Broken::default());
    case.result(case.send("a"));
    case.rig.set_via("t", "network");
    case.rig.run_for(SECOND);
    assert_eq!(case.result(case.send_sequence(0)).0, ErrorCode::NotLeaderOrFollower);
    let request = ProduceRequest { acks: 0, ..case.request(BatchOptions::default(), "b") };
    case.session.connection().send_one_way(9, &request).unwrap();
    let waits = ["c", "d"].map(|value| {
        let began = case.rig.cluster.world.now();
        assert_eq!(case.result(case.send(value)).0, ErrorCode::None);
        case.rig.cluster.world.now() - began
    });
    assert!(waits.iter().all(|wait| *wait < 50 * MS), "{waits:?}");
    assert_eq!(case.values(), ["a", "b", "c", "d"]);
}

#[test]
fn sim_a_producer_without_sequences_keeps_its_order_when_it_moves_to_its_entry() {
    let mut case = Case::new(1, Broken::default());
    let leader = case.rig.client(case.replicas[1]).node(case.replicas[0]).unwrap();
    let mut other = case.rig.wait(async move { leader.session().await.unwrap() });
    // The parcel of the entry closes before one of the leader would.
    drop(case.send("opens a parcel"));
    case.rig.run_for(150 * MS);
    for value in ["at the leader", "at the entry"] {
        std::mem::swap(&mut case.session, &mut other);
        drop(case.send(value));
    }
    assert_eq!(case.values(), ["at the leader", "opens a parcel", "at the entry"]);
}

#[test]
fn sim_a_switch_fails_no_batch_that_waits_for_its_commit() {
    let case = Case::new(1, Broken::default());
    let ([.., slow], rig) = (case.machines(), &case.rig);
    let (epoch, leader) = (rig.partition(0).leader_epoch, rig.cluster.machine(case.replicas[0]));
    rig.cluster.world.partition(leader, slow);
    let sent = case.send("a");
    rig.run_for(SECOND);
    rig.set_via("t", "network");
    rig.run_for(3 * SECOND);
    assert!(rig.partition(0).leader_epoch > epoch);
    rig.cluster.world.heal_all();
    assert_eq!(case.result(sent), (ErrorCode::None, 0));
    // The epoch may also change between an append at the leader and the start of its wait.
    let id = PartitionId { topic_id: rig.topic_id(), partition: 0 };
    let partition = rig.cluster.live_brokers()[&case.replicas[0]].replicas.find(id).unwrap();
    assert_eq!(format!("{:?}", partition.committed_for_producer(Offset::ZERO, epoch)), "Ready(Reached)");
}
