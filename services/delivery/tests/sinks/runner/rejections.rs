//! The policies for rejected records, and records with several rows.

use admin::deliveries::State;

use super::*;

/// The destination rejects a row whose field `p` is nested.
const ROWS: [(&str, &str); 3] = [("defaults", "0.3"), ("jq", ".[]"), ("prefix", "!{field:p}/")];
const MIXED: &str = r#"[{"n":1},{"n":2,"p":[]},{"n":3},{"n":4,"p":[]}]"#;
const REPAIR: (&str, &str) = ("jq", ".[] | {n}");
const STOP: [(&str, &str); 2] = [("on.reject", "stop"), ("reject.retry.time", "0s")];

#[tokio::test]
async fn a_partition_waits_at_its_record_until_a_skip_while_the_others_continue() {
    let node = Node::start(2, &[]).await;
    node.produce(&[(0, row(0)), (0, "bad".to_owned()), (0, row(9)), (1, row(1))], true).await;
    Running::start(node.task(&STOP)).until(|status| status.records == 2).await;
    node.produce(&[(1, row(2))], true).await;
    let status = Running::start(node.task(&STOP)).until(|status| status.records == 1).await;
    assert_eq!((status.state(), status.stopped_records[0].position()), (State::Stopped, "t:0:1".to_owned()));
    assert_eq!(status.oldest_undelivered_ms, Some(support::TIME_MS));
    assert_eq!((node.lines(), node.letters().await.len()), (lines(0..3), 0));
    let mut running = Running::start(node.task(&[STOP[0], STOP[1], ("skip", "t:0:1")]));
    let status = running.until(|status| status.records == 2).await;
    assert_eq!((status.state(), status.stopped_records), (State::Running, Vec::new()));
    assert_eq!((node.lines(), node.letters().await.len()), (lines([0, 1, 2, 9]), 1));
}

#[tokio::test]
async fn a_repaired_record_arrives_once_with_all_its_rows() {
    let node = Node::start(1, &[]).await;
    node.append("t", &[r#"[{"n":0}]"#, MIXED, r#"[{"n":5}]"#]).await;
    let settings = [&ROWS[..], &STOP[..1]].concat();
    let status = Running::start(node.task(&settings)).until(|status| status.records == 1).await;
    assert_eq!((status.state(), node.lines()), (State::Retrying, lines([0])));
    let status = Running::start(node.task(&[&settings[..], &[REPAIR]].concat()))
        .until(|status| status.records == 2)
        .await;
    assert_eq!((status.dead_letters, node.lines()), (0, lines(0..6)));
}

#[tokio::test]
async fn a_record_has_one_dead_letter_whose_resend_repeats_only_the_rejected_rows() {
    let node = Node::start(1, &[]).await;
    node.append("t", &[MIXED]).await;
    Running::start(node.task(&ROWS)).until(|status| status.waiting_dead_letters == 1).await;
    for expression in [".[]", ".[0]"] {
        node.task(&[&ROWS[..], &[("jq", expression)]].concat()).resend().await.unwrap();
        node.letters().await;
    }
    let letters = node.letters().await;
    assert_eq!(letters.iter().map(|it| header(it, "weir.rows")).collect::<Vec<_>>(), ["1,3/4"; 3]);
    assert_eq!((letters[0].value.as_deref(), node.lines()), (Some(MIXED.as_bytes()), lines([1, 3])));
    node.task(&[&ROWS[..], &[REPAIR]].concat()).resend().await.unwrap();
    assert_eq!(node.lines(), lines(1..5));
}

#[tokio::test]
async fn rows_count_for_the_size_of_a_batch_and_a_million_are_a_dead_letter() {
    let node = Node::start(1, &[]).await;
    let list = |count| format!("[{}]", vec!["0"; count].join(","));
    node.append("t", &[list(100), list(100), list(1_000_000), list(100)]).await;
    let mut running = Running::start(node.task(&[&ROWS[..], &[("batch.bytes", "4096")]].concat()));
    assert_eq!(running.until(|status| status.records == 4).await.dead_letters, 1);
    assert_eq!((node.lines().len(), node.store.keys().len()), (300, 3));
}

#[tokio::test]
async fn waiting_letters_and_a_mostly_rejected_batch_survive_a_restart() {
    let node = Node::start(1, &[]).await;
    node.append(LETTERS, &["of another producer"]).await;
    node.append("t", &["bad", "worse", &row(0)]).await;
    Running::start(node.task(&[])).until(|status| status.records == 3).await;
    let mut paused = Running::start(node.task(&[("paused", "true")]));
    let status = paused.until(|status| status.waiting_dead_letters == 2 && status.step == Step::Paused).await;
    assert!(status.mostly_rejected.unwrap().starts_with("2 of 3 records"));
    drop(paused);
    let later = || task::Task { version: 1, ..node.task(&[]) };
    later().dismiss().await.unwrap();
    node.append("t", &["third"]).await;
    let status = Running::start(later()).until(|it| it.records == 1 && it.waiting_dead_letters == 1).await;
    assert_eq!(status.mostly_rejected, None);
}

#[tokio::test]
async fn a_skip_from_before_a_stop_does_not_apply_to_it() {
    let node = Node::start(1, &[]).await;
    node.append("t", &["bad"]).await;
    for _ in 0..2 {
        Running::start(node.task(&[STOP[0], STOP[1], ("skip", "t:0:0")]))
            .until_error("t:0:0 was rejected")
            .await;
    }
    Running::start(node.task(&[STOP[0], STOP[1], ("skip", "t:0:0,t:0:0")]))
        .until(|it| it.dead_letters == 1)
        .await;
}

#[tokio::test]
async fn a_reset_dismisses_only_the_letters_whose_records_it_reads_again() {
    let node = Node::start(1, &[]).await;
    node.append("t", &lines(0..3)).await;
    Running::start(node.task(&[("jq", ".n.x")])).until(|status| status.waiting_dead_letters == 3).await;
    node.commit("g", "t", 1).await;
    task::reset(&node.kafka(), &definition(&[("from", "group:g")])).await.unwrap();
    Running::start(node.task(&[])).until(|it| it.records == 2 && it.waiting_dead_letters == 1).await;
    node.task(&[]).resend().await.unwrap();
    assert_eq!(node.lines(), lines(0..3));
}

#[tokio::test]
async fn overflowed_fields_survive_a_restart_and_a_resend_until_they_are_dismissed() {
    const PARQUET: [(&str, &str); 2] = [("defaults", "0.3"), ("format", "parquet")];
    let node = Node::start(1, &[]).await;
    let task = |version| task::Task { version, ..node.task(&PARQUET) };
    let fields = |status: task::Status| {
        Vec::from_iter(status.overflowed_fields.into_iter().map(|it| (it.field, it.rows)))
    };
    node.append("t", &[r#"{"a":1}"#, r#"{"a":"x"}"#, "bad"]).await;
    assert_eq!(fields(Running::start(task(1)).until(|it| it.records == 3).await), [("a".to_owned(), 1)]);
    task(2).resend().await.unwrap();
    node.append("t", &[r#"{"a":[]}"#]).await;
    assert_eq!(fields(Running::start(task(3)).until(|it| it.records == 1).await), [("a".to_owned(), 2)]);
    task(4).dismiss().await.unwrap();
    node.append("t", &[r#"{"a":2}"#]).await;
    assert_eq!(fields(Running::start(task(5)).until(|it| it.records == 1).await), []);
}

#[tokio::test]
async fn overflowed_fields_of_each_task_survive_a_reset() {
    const SETTINGS: [(&str, &str); 4] =
        [("defaults", "0.3"), ("format", "parquet"), ("tasks", "2"), ("from", "latest")];
    let node = Node::start(2, &SETTINGS).await;
    let second = || Running::start(task::Task { index: 1, ..node.task(&SETTINGS) });
    node.produce(&[(1, r#"{"a":1}"#), (1, r#"{"a":"x"}"#)], true).await;
    let before = second().until(|it| it.records == 2).await.overflowed_fields;
    assert_eq!(before.len(), 1);
    task::reset(&node.kafka(), &definition(&SETTINGS)).await.unwrap();
    assert_eq!(second().until(|it| it.step == Step::Reading).await.overflowed_fields, before);
}

#[tokio::test]
async fn overflowed_fields_of_a_resend_survive_a_reset() {
    const PARQUET: [(&str, &str); 2] = [("defaults", "0.3"), ("format", "parquet")];
    let node = Node::start(1, &[]).await;
    node.append("t", &[r#"{"a":1}"#, r#"{"a":"x"}"#, "bad"]).await;
    Running::start(node.task(&[("jq", ".a.x")])).until(|it| it.waiting_dead_letters == 3).await;
    node.task(&PARQUET).resend().await.unwrap();
    task::reset(&node.kafka(), &definition(&[])).await.unwrap();
    let mut paused = Running::start(node.task(&[("paused", "true")]));
    paused.until(|it| it.overflowed_in_resends.len() == 1).await;
}
