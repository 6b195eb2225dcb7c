//! Tasks with fixed partitions, against a real node.

mod handover;
mod rejections;
mod routes;

use admin::deliveries::{Gap, Outcome};
use bucket::sim::Outage;
use delivery::task::{self, Step, TaskError};
use protocol::batch::Record;

use crate::sinks::node::{LETTERS, Node, Running, definition, until};
use crate::support;

pub(crate) fn row(number: i32) -> String {
    format!(r#"{{"n":{number}}}"#)
}

pub(crate) fn rows(numbers: std::ops::Range<i32>, partitions: i32) -> Vec<(i32, String)> {
    numbers.map(|number| (number % partitions, row(number))).collect()
}

pub(crate) fn lines(numbers: impl IntoIterator<Item = i32>) -> Vec<String> {
    let mut lines: Vec<String> = numbers.into_iter().map(row).collect();
    lines.sort();
    lines
}

fn header<'a>(letter: &'a Record, key: &str) -> &'a str {
    let header = letter.headers.iter().find(|header| header.key == key).unwrap();
    str::from_utf8(header.value.as_deref().unwrap()).unwrap()
}

#[tokio::test]
async fn a_successor_repeats_the_open_plan_and_fences_the_former_owner() {
    let node = Node::start(3, &[]).await;
    node.produce(&rows(0..10, 3), true).await;
    node.produce(&rows(100..110, 3), false).await;
    node.produce(&[(1, "bad")], true).await;
    let (task, hold) = node.held_task(&[]);
    let mut former = Running::start(task);
    node.until_written(1).await;
    node.produce(&rows(10..20, 3), true).await;
    Running::start(node.task(&[("batch.bytes", "1024")])).until(|status| status.records == 21).await;
    drop(hold);
    former.until(|status| status.error == Some(TaskError::Fenced)).await;
    assert_eq!(node.lines(), lines(0..20));
    let plans = node.plans.lock().unwrap().clone();
    assert_eq!(plans[0], plans[1]);
    assert!(plans.len() > 2, "batch.bytes splits the later records");
    assert!(plans[1..].is_sorted_by(|a, b| a.number + 1 == b.number && a.time_ms < b.time_ms), "{plans:?}");
    let [letter] = &node.letters().await[..] else { panic!("one letter") };
    assert_eq!((letter.key.as_deref(), letter.value.as_deref()), (Some(&b"k"[..]), Some(&b"bad"[..])));
    assert_eq!(["h", "weir.topic", "weir.partition"].map(|key| header(letter, key)), ["v", "t", "1"]);
    assert!(header(letter, "weir.reason").contains("JSON"));
}

#[tokio::test]
async fn records_appear_twice_without_a_plan() {
    let node = Node::start(1, &[]).await;
    node.produce(&rows(0..3, 1), true).await;
    let (mut task, _hold) = node.held_task(&[]);
    task.broken.skips_plan = true;
    let _former = Running::start(task);
    node.until_written(1).await;
    node.produce(&rows(3..6, 1), true).await;
    Running::start(node.task(&[])).until(|status| status.records == 6).await;
    assert_ne!(node.lines(), lines(0..6));
}

#[tokio::test]
async fn changed_settings_lose_nothing_and_fence_the_former_version() {
    let node = Node::start(1, &[]).await;
    node.produce(&[(0, row(0))], true).await;
    let (task, _hold) = node.held_task(&[]);
    let _former = Running::start(task);
    node.until_written(1).await;
    let mut task = node.task(&[("prefix", "q/")]);
    task.version = 1;
    node.produce(&[(0, row(1))], true).await;
    let status = Running::start(task).until(|status| status.records == 2).await;
    assert_eq!((status.changed_batches, node.lines()), (1, lines([0, 0, 1])));
    let plans = node.plans.lock().unwrap().clone();
    assert!(plans.is_sorted_by(|a, b| a.time_ms < b.time_ms), "{plans:?}");
    Running::start(node.task(&[])).until(|status| status.error == Some(TaskError::Fenced)).await;
}

#[tokio::test]
async fn a_plan_of_many_partitions_makes_one_object() {
    let node = Node::start(600, &[]).await;
    node.produce(&rows(0..600, 600), true).await;
    let (task, _hold) = node.held_task(&[("interval", "3s")]);
    let _former = Running::start(task);
    node.until_written(1).await;
    Running::start(node.task(&[])).until(|status| status.records == 600).await;
    assert_eq!((node.store.keys().len(), node.lines()), (1, lines(0..600)));
}

#[tokio::test]
async fn dead_letters_of_any_size_are_sent_again_once() {
    let node = Node::start(1, &[]).await;
    let large = format!(r#"{{"n":"1","x":"{}"}}"#, "x".repeat(2 << 20));
    node.produce(&[(0, large.as_str()), (0, r#"{"n":"2"}"#), (0, "bad"), (0, r#"{"n":3}"#)], true).await;
    let mut running = Running::start(node.task(&[("jq", "{n: (.n + 0)}")]));
    assert_eq!(running.until(|status| status.records == 4).await.dead_letters, 3);
    let letters = node.letters().await;
    let truncated: Vec<_> = letters.iter().map(|letter| header(letter, "weir.truncated")).collect();
    assert_eq!(truncated, ["true", "false", "false"]);
    for _ in 0..2 {
        node.task(&[("jq", "{n: (.n | tonumber)}")]).resend().await.unwrap();
        assert_eq!(node.lines(), lines(1..4));
        node.letters().await;
    }
    let letters = node.letters().await;
    assert_eq!((letters.len(), header(&letters[4], "weir.offset")), (5, "2"));
    assert_eq!(letters[4].headers, letters[2].headers);
}

#[tokio::test]
async fn a_record_that_is_sent_again_keeps_its_partition_and_offset() {
    let node = Node::start(2, &[]).await;
    node.produce(&[(1, r#"{"n":1}"#), (1, r#"{"n":"2"}"#)], true).await;
    Running::start(node.task(&[("jq", "select(.n + 0 > 1)")])).until(|status| status.records == 2).await;
    node.letters().await;
    node.task(&[("metadata.field", "m"), ("prefix", "p=!{partition}/")]).resend().await.unwrap();
    let (keys, lines) = (node.store.keys(), node.lines());
    assert!(
        keys[0].starts_with("p=1/") && lines[0].contains(r#""partition":1,"offset":1,"#),
        "{keys:?} {lines:?}"
    );
}

#[tokio::test]
async fn the_wait_for_an_open_transaction_counts_as_a_backlog() {
    let node = Node::start(1, &[]).await;
    let mut producer = node.begin(&rows(0..1, 1)).await;
    let mut running = Running::start(node.task(&[]));
    assert_eq!(running.until(|status| status.oldest_undelivered_ms.is_some()).await.records, 0);
    producer.commit().await.unwrap();
    running.until(|status| status.records == 1 && status.oldest_undelivered_ms.is_none()).await;
}

#[tokio::test]
async fn outages_are_reported_and_lose_nothing() {
    let node = Node::start(1, &[]).await;
    node.store.set_outage(Some(Outage::Rejecting));
    admin::topics::delete(&node.admin, &[LETTERS.to_owned()]).await.unwrap();
    node.produce(&[(0, row(1)), (0, "bad".to_owned())], true).await;
    let mut running = Running::start(node.task(&[]));
    let status = running.until(|status| status.step == Step::Writing && status.error.is_some()).await;
    assert_eq!(status.oldest_undelivered_ms, Some(support::TIME_MS));
    node.store.end_outages();
    running.until_error(LETTERS).await;
    node.create(LETTERS, 1, &[]).await;
    let status = running.until(|status| status.records == 2).await;
    assert_eq!((status.error, status.oldest_undelivered_ms), (None, None));
    assert_eq!((node.plans.lock().unwrap().len(), node.lines()), (1, lines([1])));
    assert_eq!(node.letters().await.len(), 1);
}

#[tokio::test]
async fn a_paused_delivery_reports_its_backlog_and_then_the_deleted_records() {
    let node = Node::start(1, &[]).await;
    node.produce(&rows(0..5, 1), true).await;
    let mut paused = Running::start(node.task(&[("paused", "true")]));
    assert_eq!(paused.until(|status| status.oldest_undelivered_ms.is_some()).await.step, Step::Paused);
    drop(paused);
    admin::topics::delete_records(&node.admin, &"t".into(), &[(0, 2)].into()).await.unwrap();
    let status = Running::start(node.task(&[])).until(|status| status.records == 3).await;
    let gap = Gap { topic: String::new(), partition: 0, start_offset: 0, end_offset: 2 };
    assert_eq!((status.gaps, node.lines()), (vec![gap], lines(2..5)));
}

#[tokio::test]
async fn tasks_share_the_partitions_including_added_ones() {
    let settings = [("tasks", "2")];
    let node = Node::start(2, &settings).await;
    admin::topics::grow(&node.admin, "t", 4).await.unwrap();
    node.ends("t", 4).await;
    node.produce(&rows(0..8, 4), true).await;
    for index in 0..2 {
        let mut task = node.task(&settings);
        task.index = index;
        Running::start(task).until(|status| status.records == 4).await;
    }
    assert_eq!(node.lines(), lines(0..8));
    node.produce(&rows(8..12, 4), true).await;
    Running::start(node.task(&[])).until(|status| status.records == 4).await;
    assert_eq!(node.lines(), lines(0..12));
}

#[tokio::test]
async fn a_recreated_topic_stops_the_delivery_until_a_reset() {
    let node = Node::start(1, &[]).await;
    node.produce(&rows(0..2, 1), true).await;
    let mut running = Running::start(node.task(&[]));
    running.until(|status| status.records == 2).await;
    admin::topics::delete(&node.admin, &["t".to_owned()]).await.unwrap();
    node.create("t", 1, &[]).await;
    node.produce(&rows(2..9, 1), true).await;
    running.until_error("created again").await;
    drop(running);
    Running::start(node.task(&[])).until_error("created again").await;
    task::reset(&node.kafka(), &definition(&[])).await.unwrap();
    Running::start(node.task(&[])).until(|status| status.records == 7).await;
    assert_eq!(node.lines(), lines(0..9));
}

#[tokio::test]
async fn revoked_permissions_stop_the_delivery() {
    let node = Node::start(1, &[]).await;
    let mut running = Running::start(node.task(&[]));
    running.until(|status| status.step == Step::Reading).await;
    node.command("acl add --allow-principal User:ANONYMOUS --operation write --topic t");
    running.until_error("TOPIC_AUTHORIZATION_FAILED").await;
    node.produce(&rows(0..2, 1), true).await;
    running.until(|status| matches!(status.error, Some(TaskError::Stopped(_)))).await;
    assert!(node.lines().is_empty());
    node.command("acl add --allow-principal User:ANONYMOUS --operation read --topic t");
    running.until(|status| status.records == 2).await;
}

#[tokio::test]
async fn a_dry_run_shows_the_first_rows() {
    let node = Node::start(1, &[]).await;
    let settings = [("from", "latest"), ("jq", "select(.n > 0) | {m: .n}"), ("prefix", "!{field:m}/")];
    assert_eq!(node.task(&settings).try_out(4, true).await.unwrap().previews, []);
    node.append("t", &[&row(0), &row(1), "bad", r#"{"n":[1]}"#, &row(2)]).await;
    let trial = node.task(&settings).try_out(4, true).await.unwrap();
    let previews: Vec<_> = trial.previews.into_iter().map(|it| (it.offset, it.outcome)).collect();
    assert_eq!(previews[..2], [(0, Outcome::Filtered), (1, Outcome::Row(r#"{"m":1}"#.to_owned()))]);
    assert!(
        matches!(previews[2..], [(2, Outcome::DeadLetter(_)), (3, Outcome::DeadLetter(_))]),
        "{previews:?}"
    );
    assert_eq!((trial.skipped_records, trial.destination_error, node.lines()), (5, None, Vec::new()));
}

#[tokio::test]
async fn an_unknown_scheme_or_setting_is_rejected() {
    let context = support::context(&["s3://lake", "loopback"]);
    let error =
        |settings| delivery::destinations::open(&definition(settings), &context).err().unwrap().to_string();
    assert!(error(&[("to", "ftp://127.0.0.1")]).starts_with("to must start with"));
    assert_eq!(error(&[("to", "http://127.0.0.1")]), "this destination has no setting prefix");
    assert_eq!(
        error(&[("to", "s3://lake"), ("format", "json"), ("delimiter", "none")]),
        "delimiter needs the format raw, not json"
    );
}

#[tokio::test]
async fn aborted_records_make_an_empty_batch_with_a_number() {
    let node = Node::start(1, &[]).await;
    node.produce(&rows(0..2, 1), false).await;
    let mut running = Running::start(node.task(&[]));
    node.until_written(1).await;
    node.produce(&rows(2..3, 1), true).await;
    running.until(|status| status.records == 1).await;
    let plans: Vec<_> =
        node.plans.lock().unwrap().iter().map(|it| (it.number, it.offsets[&0].clone())).collect();
    assert_eq!((plans, node.store.keys().len()), (vec![(0, 0..3), (1, 3..5)], 1));
}

#[tokio::test]
async fn a_large_record_arrives_and_a_huge_output_is_a_dead_letter() {
    let node = Node::start(1, &[]).await;
    let large = format!(r#"{{"s":"{}"}}"#, "x".repeat(10_000_000));
    node.produce(&[(0, large.as_str()), (0, r#"{"s":"x","grows":true}"#), (0, r#"{"s":"y"}"#)], true).await;
    let expression = format!("if .grows then .s {} else . end", "| . + . ".repeat(34));
    let mut running = Running::start(node.task(&[("batch.bytes", "1024"), ("jq", &expression)]));
    assert_eq!(running.until(|status| status.records == 3).await.dead_letters, 1);
    assert!(node.lines() == [large.as_str(), r#"{"s":"y"}"#]);
    assert_eq!(header(&node.letters().await[0], "weir.offset"), "1");
}

#[tokio::test]
async fn a_backfill_reads_tiered_segments_in_batches_of_a_limited_size() {
    let node = Node::start(1, &[]).await;
    admin::topics::delete(&node.admin, &["t".to_owned()]).await.unwrap();
    let tiered =
        [("remote.storage.enable", "true"), ("segment.bytes", "1048576"), ("local.retention.bytes", "1")];
    node.create("t", 1, &tiered).await;
    let values: Vec<_> =
        (0..300).map(|n| (0, format!(r#"{{"n":{n},"x":"{}"}}"#, "x".repeat(10_000)))).collect();
    node.produce(&values, true).await;
    const EARLIEST_LOCAL: i64 = -4;
    let local_start =
        async || node.admin.cluster.offsets_for([("t".into(), 0)], EARLIEST_LOCAL).await.pop_first();
    until(async || matches!(local_start().await, Some((_, Ok(1..))))).await;
    task::reset(&node.kafka(), &definition(&[])).await.unwrap();
    Running::start(node.task(&[("batch.bytes", "500000")])).until(|status| status.records == 300).await;
    assert_eq!(node.lines().len(), 300);
    assert!(node.store.objects().values().all(|object| object.len() < 510_000));
}

#[tokio::test]
async fn json_objects_have_the_result_of_an_expression_without_a_wrapper() {
    for (jq, expands, expected) in [
        (".a", "false", &[r#"[1,{"value":2}]"#][..]),
        (".a[1]", "false", &[r#"{"value":2}"#]),
        (".a[]", "true", &["1", r#"{"value":2}"#]),
    ] {
        let settings = [("defaults", "0.3"), ("jq", jq), ("jq.expand", expands)];
        let node = Node::start(1, &settings).await;
        node.append("t", &[r#"{"a":[1,{"value":2}]}"#]).await;
        Running::start(node.task(&settings)).until(|status| status.records == 1).await;
        assert_eq!(node.lines(), expected, "{jq}");
    }
}
