//! Progress that a task takes over: from other tasks, from release 0.2, and from a destination that has lost batches.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use client::consumer::commit_before_joining;
use delivery::batch::{Batch, Plan};
use delivery::destination::{Destination, Failure, Rejection};
use delivery::task::Task;
use futures_util::future::BoxFuture;
use wire::client::CommittedOffset;

use super::*;

/// The plan, the partitions of the records and the time of each write.
type Calls = Arc<Mutex<Vec<(Plan, Vec<i32>, Instant)>>>;

struct Scripted {
    calls: Calls,
    /// For the first calls.
    failures: Vec<Option<Failure>>,
}

impl Destination for Scripted {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn check<'a>(&'a mut self, _: &'a Plan) -> BoxFuture<'a, Result<(), Failure>> {
        let failure = self.failures.get_mut(self.calls.lock().unwrap().len()).and_then(Option::take);
        Box::pin(std::future::ready(failure.map_or(Ok(()), Err)))
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        let mut calls = self.calls.lock().unwrap();
        let failure = self.failures.get(calls.len()).cloned().flatten();
        calls.push((
            batch.plan.clone(),
            batch.records.iter().map(|it| it.partition).collect(),
            Instant::now(),
        ));
        Box::pin(std::future::ready(failure.map_or(Ok(Vec::new()), Err)))
    }
}

fn start(node: &Node, settings: &[(&str, &str)], failures: Vec<Option<Failure>>) -> (Running, Calls) {
    let calls = Calls::default();
    let destination = Box::new(Scripted { calls: Arc::clone(&calls), failures });
    (Running::start(Task::new(node.kafka(), definition(settings), destination)), calls)
}

#[tokio::test]
async fn a_change_of_tasks_repeats_the_open_plan_exactly() {
    let node = Node::start(3, &[]).await;
    node.produce(&rows(0..6, 3), true).await;
    let (task, _hold) = node.held_task(&[]);
    let _former = Running::start(task);
    node.until_written(1).await;
    node.produce(&rows(6..12, 3), true).await;
    let tasks =
        [0, 1, 2].map(|index| Running::start(Task { index, version: 1, ..node.task(&[("tasks", "3")]) }));
    for (mut running, records) in tasks.into_iter().zip([8, 2, 2]) {
        assert_eq!(running.until(|status| status.records == records).await.changed_batches, 0);
    }
    assert_eq!(node.lines(), lines(0..12));
}

#[tokio::test]
async fn an_open_plan_of_release_0_2_keeps_its_id_and_its_order() {
    let node = Node::start(2, &[]).await;
    let values = [(0, r#"{"v":2}"#), (1, r#"{"v":1}"#)];
    node.produce(&values, true).await;
    node.produce(&values, true).await;
    let settings = br#"{"mode":"upsert","order.field":"v","prefix":"p/","to":"s3://lake","topic":"t"}"#;
    let inputs = u64::from_be_bytes(*digest(&SHA256, settings).as_ref().first_chunk().unwrap());
    let topic_id = node.admin.topic("t").await.unwrap().topic_id;
    let first = format!(
        r#"{{"header":{{"delivery_id":7,"topic_id":{},"tasks":1,"version":0,"partitions":2,"number":3,"plan":[5,{inputs}],"time_ms_min":6}},"end":2}}"#,
        topic_id.0
    );
    let offset = |metadata: &str| CommittedOffset { offset: 0, leader_epoch: -1, metadata: metadata.into() };
    let offsets = [(("t".into(), 0), offset(&first)), (("t".into(), 1), offset(r#"{"end":2}"#))].into();
    commit_before_joining(&node.kafka(), &"weir.delivery.d".into(), topic_id, &offsets).await.unwrap();
    let (mut running, calls) = start(&node, &[("mode", "upsert"), ("order.field", "v")], Vec::new());
    running.until(|status| status.records == 4).await;
    let seen: Vec<_> = calls
        .lock()
        .unwrap()
        .iter()
        .map(|(plan, order, _)| (plan.delivery_id.0, plan.number, order.clone()))
        .collect();
    assert_eq!(seen, [(7, 3, vec![0, 1]), (7, 4, vec![1, 0])]);
}

#[tokio::test]
async fn a_destination_can_demand_a_wait_and_earlier_records() {
    let node = Node::start(1, &[]).await;
    let wait = Duration::from_millis(1500);
    let behind = Failure::Behind("restored".to_owned(), [(0, 1)].into());
    node.append("t", &lines(0..3)).await;
    let (mut running, calls) =
        start(&node, &[], vec![Some(Failure::Throttled("429".to_owned(), wait)), None, Some(behind)]);
    running.until(|status| status.records == 3).await;
    node.append("t", &lines(3..4)).await;
    running.until(|status| status.records == 6).await;
    let calls = calls.lock().unwrap();
    assert!(calls[1].2 - calls[0].2 >= wait);
    assert_eq!((calls[3].0.number, &calls[3].0.offsets[&0]), (0, &(1..4)));
    assert_ne!(calls[3].0.delivery_id, calls[0].0.delivery_id);
}

#[tokio::test]
async fn an_idle_task_notices_that_the_destination_has_lost_a_batch() {
    let node = Node::start(1, &[]).await;
    node.append("t", &lines(0..3)).await;
    let behind = Failure::Behind("restored".to_owned(), [(0, 1)].into());
    start(&node, &[], vec![None, Some(behind)]).0.until(|status| status.records == 5).await;
}

#[tokio::test]
async fn the_changes_of_a_backlog_have_the_same_order_in_batches_of_any_size() {
    let node = Node::start(4, &[]).await;
    // The first changes are all in one partition, and another partition is empty.
    let partitions: Vec<i32> = (0..900).map(|n| if n < 300 { 2 } else { n * n % 7 % 3 }).collect();
    node.produce(&partitions.iter().copied().zip((0..).map(row)).collect::<Vec<_>>(), true).await;
    for bytes in ["20000", "90000"] {
        let settings =
            [("defaults", "0.3"), ("mode", "upsert"), ("order.field", "n"), ("batch.bytes", bytes)];
        task::reset(&node.kafka(), &definition(&settings)).await.unwrap();
        let (mut running, calls) = start(&node, &settings, Vec::new());
        running.until(|status| status.records == 900).await;
        let batches: Vec<_> = calls.lock().unwrap().iter().map(|call| call.1.clone()).collect();
        assert_eq!(batches.concat(), partitions);
        assert!((2..20).contains(&batches.len()), "{}", batches.len());
    }
}
