//! Replicas of tiered partitions move, fail and return.

use bucket::sim::Outage;
use mirrors::local_copy;
use protocol::ErrorCode;
use protocol::batch::BatchOptions;
use protocol::ids::ProducerId;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::{AlterReplicaLogDirsRequest, CreatePartitionsRequest};
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::requests::{EARLIEST, LATEST};
use tiered::{DiscardRequest, Document};

use super::case::{Case, HOUR, ONE_BROKER, Setup, TOPIC, TWO_REPLICAS, simulate};

const SPARE_BROKER: Setup = Setup { brokers: 2, ..ONE_BROKER };

#[test]
fn a_new_replica_copies_only_what_is_not_in_the_store_unless_configured_otherwise() {
    let disabled = &[("follower.fetch.last.tiered.offset.enable", "false")][..];
    for (settings, local_start) in [(&[][..], 50), (disabled, 30)] {
        let configs = &[("local.retention.bytes", "1600")];
        simulate(Setup { settings, configs, ..SPARE_BROKER }, async move |case: Case| {
            case.write(55).await;
            case.assert_tiers(0..50, 30).await;
            case.place(&[11, 12]).await;
            assert_eq!(case.local_start(12), local_start);
            case.kill(11).await;
            case.assert_log(0..55).await;
        });
    }
}

#[test]
fn a_moved_replica_knows_the_epochs_and_producers_of_remote_records() {
    simulate(SPARE_BROKER, async |case: Case| {
        let options = |base_sequence| BatchOptions {
            producer_id: ProducerId(7),
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        let send = |sequence| {
            let case = &case;
            case.at_leader(move |node| case.send(node, options(sequence), case.now_ms(), "sent by id 7"))
        };
        assert_eq!([send(0).await, send(1).await], [Ok(0), Ok(1)]);
        case.restart(11).await;
        case.write(33).await;
        let epochs = [case.lookup(EARLIEST).await, case.lookup(case.now_ms() - 5000).await];
        assert!(epochs[0].2 < epochs[1].2, "{epochs:?}");
        case.place(&[12]).await;
        assert_eq!([case.lookup(EARLIEST).await, case.lookup(epochs[1].1).await], epochs);
        assert_eq!(send(1).await, Ok(1), "a retry is recognized");
        assert_eq!(send(3).await, Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(send(2).await, Ok(35));
        case.write(10).await;
        case.assert_tiers(0..40, 40).await;
        case.assert_log(0..46).await;
    });
}

#[test]
fn a_later_replica_copies_back_the_records_that_it_lacks_when_tiering_is_turned_off() {
    let configs = &[("local.retention.bytes", "2400")];
    for is_elected_first in [false, true] {
        simulate(Setup { configs, ..SPARE_BROKER }, async move |case: Case| {
            case.write(55).await;
            case.place(&[11, 12]).await;
            assert_eq!((case.local_start(11), case.local_start(12)), (20, 50));
            if is_elected_first {
                case.cluster.store.cut_off(12, Outage::Rejecting);
            }
            let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
            case.configure(&off).await.unwrap();
            case.kill(11).await;
            case.cluster.store.end_outages();
            case.sleep(5).await;
            case.skip(13 * HOUR).await;
            case.assert_tiers(0..0, 20).await;
            assert_eq!(case.manifest().names().count(), 0);
            case.assert_log(20..55).await;
            case.restart(12).await;
            case.assert_log(20..55).await;
        });
    }
}

#[test]
fn removing_a_replica_deletes_no_objects() {
    for remaining in [11, 12] {
        simulate(TWO_REPLICAS, async move |case: Case| {
            case.write(35).await;
            let before = case.manifest().segments;
            case.place(&[remaining]).await;
            case.write(10).await;
            assert_eq!(case.manifest().segments[..3], before);
            case.assert_tiers(0..40, 40).await;
            case.assert_log(0..45).await;
        });
    }
}

#[test]
fn a_follower_that_fell_behind_the_local_log_waits_for_the_store_and_rejoins() {
    simulate(TWO_REPLICAS, async |case: Case| {
        case.write(15).await;
        case.kill(12).await;
        case.write(40).await;
        case.cluster.store.cut_off(12, Outage::Rejecting);
        case.start(12).await;
        case.wait_for_isr(&[11]).await;
        case.cluster.store.end_outages();
        case.wait_for_isr(&[11, 12]).await;
        case.kill(11).await;
        case.assert_tiers(0..50, 50).await;
        case.assert_log(0..55).await;
    });
}

#[test]
fn a_new_leader_does_not_wait_for_the_response_to_a_request_that_it_sent_as_a_follower() {
    simulate(TWO_REPLICAS, async |case: Case| {
        case.cluster.store.cut_off(12, Outage::Silent);
        case.write(15).await;
        assert_eq!(case.local_start(12), 0);
        case.cluster.store.end_outages();
        case.kill(11).await;
        case.write(10).await;
        case.assert_tiers(0..20, 20).await;
    });
}

#[test]
fn a_new_leader_with_other_segment_boundaries_continues_at_the_end_of_the_tier() {
    let configs = &[("local.retention.bytes", "-2")];
    simulate(Setup { configs, ..TWO_REPLICAS }, async |case: Case| {
        case.write(5).await;
        case.kill(12).await;
        case.write(10).await;
        // The follower writes the same records with another segment size.
        case.configure(&[("internal.segment.bytes", "1360")]).await.unwrap();
        case.start(12).await;
        case.wait_for_isr(&[11, 12]).await;
        case.kill(11).await;
        case.write(20).await;
        case.configure(&[("local.retention.bytes", "1")]).await.unwrap();
        case.assert_tiers(0..34, 34).await;
        assert_eq!(
            case.manifest().segments.iter().map(|one| one.base_offset).collect::<Vec<_>>(),
            [0, 10, 17]
        );
        case.assert_log(0..35).await;
    });
}

#[test]
fn a_replica_that_moves_to_another_log_dir_keeps_its_remote_records() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        let target = if case.replica(11).place().log_dir.ends_with("data") { "/other" } else { "/data" };
        let topics =
            vec![AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: target.into(), topics, ..Default::default() }];
        let response =
            case.any().call(&AlterReplicaLogDirsRequest { dirs, ..Default::default() }).await.unwrap();
        assert_eq!(response.results[0].partitions[0].error_code, 0);
        case.write(10).await;
        for _ in 0..2 {
            assert_eq!(case.replica(11).place().log_dir.to_str(), Some(target));
            case.assert_tiers(0..40, 40).await;
            case.assert_log(0..45).await;
            case.restart(11).await;
        }
    });
}

#[test]
fn added_partitions_are_tiered_too() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(15).await;
        let topic =
            CreatePartitionsTopic { name: TOPIC.into(), count: 3, assignments: None, ..Default::default() };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
        assert_eq!(case.any().call(&request).await.unwrap().results[0].error_code, 0);
        for added in [case.partition(1), case.partition(2)] {
            added.write(25).await;
            added.assert_tiers(0..20, 20).await;
            added.assert_log(0..25).await;
        }
        case.assert_log(0..15).await;
    });
}

#[test]
fn after_an_unclean_election_all_replicas_serve_the_history_of_the_new_leader() {
    let configs = &[("unclean.leader.election.enable", "true"), ("retention.ms", "-1")];
    simulate(Setup { configs, ..TWO_REPLICAS }, async |case: Case| {
        case.write(15).await;
        case.kill(12).await;
        case.write(40).await;
        case.assert_tiers(0..50, 50).await;
        case.kill(11).await;
        case.start(12).await;
        assert_eq!(case.offset(LATEST).await, 15);
        case.write(20).await;
        case.assert_tiers(0..30, 30).await;
        case.assert_log(0..35).await;
        case.start(11).await;
        case.wait_for_isr(&[11, 12]).await;
        case.kill(12).await;
        case.assert_log(0..35).await;
        case.skip(23 * HOUR).await;
        let set_aside = case.manifest().set_aside();
        assert_eq!(
            set_aside.iter().map(|run| (run.manifest.start(), run.manifest.end())).collect::<Vec<_>>(),
            [(10, 50)]
        );
        assert_eq!(case.replica(11).remote_status().unwrap().set_aside_bytes, 3200);
        let request = DiscardRequest { since_ms: vec![set_aside[0].since_ms] };
        case.cluster
            .store
            .insert(&tiered_logs::layout().partition(case.id).discard_request(), request.encode());
        case.sleep(3).await;
        assert_eq!(case.manifest().abandoned, []);
        case.assert_tiers(0..30, 30).await;
        case.assert_log(0..35).await;
    });
}

#[test]
fn a_mirrors_copy_that_lost_its_disk_continues_at_the_end_of_the_tier() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        case.configure(&[("weir.mirror", "source")]).await.unwrap();
        case.kill(11).await;
        case.cluster.machine(11).replace_disk();
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        case.start(11).await;
        let copy = case.replica(11);
        let position =
            || local_copy::position(&copy, copy.leader_epoch()).map(|next| (next.offset.0, next.last_epoch));
        assert_eq!(position(), None);
        case.cluster.store.end_outages();
        case.assert_log(0..30).await;
        assert_eq!(position(), Some((30, 0)));
        case.assert_tiers(0..30, 30).await;
    });
}

#[test]
fn a_single_replica_that_lost_its_disk_continues_at_the_end_of_the_tier() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        case.kill(11).await;
        case.cluster.machine(11).replace_disk();
        case.cluster.store.set_outage(Some(Outage::Rejecting));
        case.start(11).await;
        let early = case.send(case.any(), BatchOptions::default(), case.now_ms(), "too early").await;
        assert_eq!(early, Err(ErrorCode::NotLeaderOrFollower), "the next offset is unknown");
        case.cluster.store.end_outages();
        case.assert_log(0..30).await;
        case.write(15).await;
        case.assert_tiers(0..40, 40).await;
        case.assert_log(0..45).await;
    });
}
