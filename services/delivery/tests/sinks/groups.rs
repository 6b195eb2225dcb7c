//! Tasks that take their partitions from a consumer group.

use std::collections::BTreeSet;

use bucket::sim::Outage;
use delivery::task::Step;

use crate::node::{Node, Running, until};
use crate::runner::{lines, rows};

async fn offsets(node: &Node) -> Vec<i64> {
    let committed = node.admin.cluster.committed_offsets(&"g".into()).await.unwrap();
    committed.values().map(|it| it.offset).collect()
}

#[tokio::test]
async fn members_share_the_partitions_and_hand_them_over_without_repetitions() {
    let node = Node::start(2, &[]).await;
    node.produce(&rows(0..4, 2), true).await;
    node.produce(&rows(100..102, 2), false).await;
    node.produce(&[(0, "bad")], true).await;
    let (mut first, stop_first) = Running::in_group(node.task(&[("interval", "1h")]));
    first.until(|status| status.oldest_undelivered_ms.is_some()).await;
    let (mut second, _stop) = Running::in_group(node.task(&[]));
    // The revocation ends the open batch.
    assert_eq!(first.until(|status| status.records == 5).await.dead_letters, 1);
    node.produce(&rows(4..8, 2), true).await;
    second.until(|status| status.records == 2).await;
    first.until(|status| status.oldest_undelivered_ms.is_some()).await;
    stop_first.send_replace(true);
    first.until_ended().await;
    assert_eq!(node.lines(), lines(0..8));
    node.produce(&rows(8..10, 2), true).await;
    second.until(|status| status.records == 4).await;
    assert_eq!((node.lines(), node.letters().await.len()), (lines(0..10), 1));
    assert_eq!(offsets(&node).await, [12, 10]);
}

#[tokio::test]
async fn a_failing_batch_is_not_committed_and_does_not_delay_a_rebalance() {
    let node = Node::start(2, &[]).await;
    node.produce(&rows(0..2, 2), true).await;
    let (mut first, _stop) = Running::in_group(node.task(&[("from", "latest")]));
    until(async || offsets(&node).await == [2, 2]).await;
    node.store.set_outage(Some(Outage::Rejecting));
    node.produce(&rows(2..6, 2), true).await;
    first.until(|status| status.step == Step::Writing && status.error.is_some()).await;
    let (mut second, _stop) = Running::in_group(node.task(&[("from", "latest")]));
    second.until(|status| status.step == Step::Writing && status.error.is_some()).await;
    assert_eq!(offsets(&node).await, [2, 2]);
    node.store.end_outages();
    until(async || offsets(&node).await == [5, 5]).await;
    assert_eq!(node.lines().into_iter().collect::<BTreeSet<_>>(), lines(2..6).into_iter().collect());
}
