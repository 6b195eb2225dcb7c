//! Tests the writes to the share coordinator, fencing and reloads.

use coordinator::share_partition::Acknowledgement;
use coordinator::share_state::{ShareState, StateBatch};

use super::*;

#[test]
fn concurrent_acknowledgements_share_one_write() {
    with_share(&[], &[], async |share: Share| {
        share.produce(100).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        let (shares, state_log) = (&share.rig.broker.share_partitions, share.replica(STATE_TOPIC));
        let (queue, settings, before) =
            (shares.all().remove(0), shares.settings(&"g".into()), state_log.offsets().log_end);
        let mut writes = Vec::new();
        for offset in 0..100 {
            let accept = Acknowledgement { offsets: offset..offset + 1, kind: Accept, batch_end: offset + 1 };
            writes.push(queue.acknowledge(&"a".into(), &[accept], &settings).unwrap().wait());
        }
        assert_eq!(futures_util::future::join_all(writes).await, [Ok(()); 100]);
        assert_eq!((state_log.offsets().log_end - before, share.stored_start().await), (1, 100));
    });
}

#[test]
fn nothing_is_confirmed_or_delivered_while_the_share_coordinator_is_down() {
    with_share(&[], &[], async |share: Share| {
        share.produce(1).await;
        let mut a = share.member("a").await;
        a.fetch().await;
        elect(&share.rig, &share.replica(STATE_TOPIC), -1).await;
        for _ in 0..2 {
            assert_eq!(a.acknowledge(0, 0, &[Accept]).await, ErrorCode::CoordinatorNotAvailable);
        }
        share.produce(1).await;
        assert_eq!(a.fetch().await, []);
        elect(&share.rig, &share.replica(STATE_TOPIC), 1).await;
        a.request.max_wait_ms = 20_000;
        assert_eq!(a.fetch().await, [(1, 1, 1)]);
        assert_eq!(share.stored_start().await, 1);
    });
}

#[test]
fn a_leader_that_does_not_know_of_its_successor_delivers_nothing() {
    with_share(&[], &[], async |share: Share| {
        let mut a = share.member("a").await;
        a.fetch().await;
        share.produce(1).await;
        share.rig.broker.share_state.read(&share.key("g"), 1).await.unwrap();
        share.rig.sleep(1).await;
        assert_eq!(a.fetch_error().await, ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn a_leader_change_ends_a_waiting_fetch_and_repeats_only_unfinished_records() {
    with_share(&[], &[], async |share: Share| {
        share.produce(3).await;
        let (mut a, replica) = (share.member("a").await, share.replica("t"));
        a.fetch().await;
        a.acknowledge(1, 1, &[Accept]).await;
        a.request.max_wait_ms = 20_000;
        let resign = async {
            share.rig.sleep(2).await;
            elect(&share.rig, &replica, -1).await;
        };
        assert_eq!(tokio::join!(share.timed(a.fetch_error()), resign).0, (ErrorCode::NotLeaderOrFollower, 2));
        assert_eq!(a.acknowledge(0, 0, &[Accept]).await, ErrorCode::NotLeaderOrFollower);
        elect(&share.rig, &replica, 1).await;
        assert_eq!(a.fetch().await, [(0, 0, 1), (2, 2, 1)]);
    });
}

#[test]
fn a_queue_that_outlives_its_group_does_not_overwrite_a_new_group_of_that_name() {
    with_share(&[], &[("weir.share.redelivery.backoff.ms", "600000")], async |share: Share| {
        share.produce(3).await;
        let (mut a, mut b) = (share.member("a").await, share.member("b").await);
        a.fetch().await;
        a.request.share_session_epoch = -1;
        a.acknowledge(0, 1, &[Accept]).await;
        share.rig.broker.share_state.delete(&share.key("g")).await.unwrap();
        share.add_group("g", &[]).await;
        assert_eq!(b.fetch_error().await, ErrorCode::NotLeaderOrFollower);
        assert_eq!(b.fetch().await, [(0, 2, 1)]);
    });
}

#[test]
fn a_queue_that_outlives_its_group_follows_the_offsets_of_a_new_group_of_that_name() {
    for start in [0_i64, 2] {
        with_share(&[], &[("weir.share.redelivery.backoff.ms", "600000")], async move |share: Share| {
            share.produce(3).await;
            let (mut a, mut b) = (share.member("a").await, share.member("b").await);
            a.fetch().await;
            a.request.share_session_epoch = -1;
            a.acknowledge(1, 1, &[Accept]).await;
            share.rig.broker.share_state.delete(&share.key("g")).await.unwrap();
            share.rig.broker.share_state.initialize(&share.key("g"), 1, start).await.unwrap();
            assert_eq!(b.fetch_error().await, ErrorCode::NotLeaderOrFollower);
            assert_eq!(b.fetch().await, [(start, 2, 1)]);
        });
    }
}

#[test]
fn a_new_group_does_not_inherit_the_progress_while_a_former_member_keeps_its_session() {
    for is_same_member in [false, true] {
        with_share(&[], &[], async move |share: Share| {
            share.produce(10).await;
            let (mut a, mut b) = (share.member("a").await, share.member("b").await);
            a.fetch().await;
            a.acknowledge(0, 9, &[Accept]).await;
            share.rig.broker.share_state.delete(&share.key("g")).await.unwrap();
            share.add_group("g", &[]).await;
            share.produce(1).await;
            share.rig.sleep(1).await;
            let member = if is_same_member { &mut a } else { &mut b };
            assert_eq!(member.fetch_error().await, ErrorCode::NotLeaderOrFollower);
            assert_eq!(member.fetch().await, [(0, 10, 1)]);
        });
    }
}

/// Stores progress that the log of three records does not have, as if it had lost its end, and elects a new leader.
async fn lose_the_end(share: &Share, start_offset: i64, accepted: &[(i64, i64)]) {
    let batch = |&(first_offset, last_offset): &(i64, i64)| StateBatch {
        first_offset,
        last_offset,
        delivery_state: StateBatch::ACKNOWLEDGED,
        delivery_count: 1,
        cause: 0,
    };
    share.produce(3).await;
    // Epoch 0 is ambiguous in a cluster that may have brokers of an earlier release.
    for leader in [-1, 1] {
        elect(&share.rig, &share.replica("t"), leader).await;
    }
    let (coordinator, leader_epoch) = (&share.rig.broker.share_state, share.replica("t").leader_epoch());
    coordinator.read(&share.key("g"), leader_epoch).await.unwrap();
    let batches = accepted.iter().map(batch).collect();
    let state =
        ShareState { state_epoch: 1, leader_epoch, start_offset, delivery_complete_count: 0, batches };
    coordinator.write(&share.key("g"), state).await.unwrap();
    for leader in [-1, 1] {
        elect(&share.rig, &share.replica("t"), leader).await;
    }
}

#[test]
fn records_that_reuse_lost_offsets_are_delivered() {
    // The log is still short of the start offset, or has passed it, when the first member comes.
    for count in [1, 20] {
        with_share(&[], &[], async move |share: Share| {
            lose_the_end(&share, 10, &[]).await;
            share.produce(count).await;
            assert_eq!(share.member("a").await.fetch().await, [(3, 2 + count as i64, 1)]);
            assert_eq!(share.stored_start().await, 3);
        });
    }
    with_share(&[], &[], async |share: Share| {
        lose_the_end(&share, 0, &[(1, 7)]).await;
        share.produce(2).await;
        for _ in 0..2 {
            // A connection that closed before the election would release the records, and count their delivery.
            let mut a = share.member("a").await;
            assert_eq!(a.fetch().await, [(0, 0, 1), (3, 4, 1)]);
            for leader in [-1, 1] {
                elect(&share.rig, &share.replica("t"), leader).await;
            }
            share.rig.sleep(11).await;
        }
    });
}

#[test]
fn offsets_that_an_operator_sets_after_an_election_are_kept() {
    with_share(&[], &[], async |share: Share| {
        lose_the_end(&share, 3, &[]).await;
        share.produce(7).await;
        share.rig.broker.share_state.initialize(&share.key("g"), 2, 8).await.unwrap();
        assert_eq!(share.member("a").await.fetch().await, [(8, 9, 1)]);
    });
}
