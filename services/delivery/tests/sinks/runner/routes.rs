//! Several topics and tables in one task, and the memory that they share.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::deliveries::State;
use delivery::service::Budget;
use delivery::task::{Status, Task};

use super::*;

fn pattern<'a>(further: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    [&[("topic", ""), ("topic.pattern", r"db\.(.*)"), ("prefix", "!{topic:1}/")], further].concat()
}

async fn create_with(node: &Node, topic: &str, values: &[String]) {
    node.create(topic, 1, &[]).await;
    node.append(topic, values).await;
}

/// The number of objects in each top-level directory.
fn files(node: &Node) -> String {
    let mut counts = BTreeMap::<String, usize>::new();
    for key in node.store.keys() {
        *counts.entry(key.split('/').next().unwrap().to_owned()).or_default() += 1;
    }
    counts.iter().map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(" ")
}

fn states(status: &Status) -> Vec<(&str, State)> {
    status.topics.iter().map(|topic| (topic.name.as_str(), topic.state)).collect()
}

#[tokio::test]
async fn a_pattern_follows_new_deleted_recreated_and_unreadable_topics() {
    let node = Node::start(1, &[]).await;
    let settings = pattern(&[("from", "latest")]);
    for topic in ["db.again", "db.deleted", "db.secret"] {
        create_with(&node, topic, &lines([99])).await;
    }
    node.command("acl add --allow-principal User:ANONYMOUS --operation write --topic db.secret");
    until(async || node.task(&settings).try_out(0, true).await.unwrap().skipped_records == 2).await;
    task::reset(&node.kafka(), &definition(&settings)).await.unwrap();
    node.append("db.again", &lines([0])).await;
    let mut running = Running::start(node.task(&settings));
    running.until(|status| status.records == 1).await;
    admin::topics::delete(&node.admin, &["db.again".to_owned(), "db.deleted".to_owned()]).await.unwrap();
    create_with(&node, "db.new", &lines([1])).await;
    create_with(&node, "db.again", &lines(2..5)).await;
    let expected = [("db.again", State::Running), ("db.new", State::Running), ("db.secret", State::Stopped)];
    let is_done = |status: &Status| {
        assert!(!format!("{status:?}").contains("reset"), "{status:?}");
        status.records == 5 && states(status) == expected
    };
    running.until(is_done).await;
    running.until_error("lacks Read on the topic db.secret").await;
    assert_eq!((node.lines(), files(&node)), (lines(0..5), "again=2 new=1".to_owned()));
}

#[tokio::test]
async fn failing_topics_keep_neither_the_memory_nor_the_producer_from_the_others() {
    let node = Node::start(1, &[]).await;
    let settings = pattern(&[("batch.bytes", "1024")]);
    admin::topics::delete(&node.admin, &[LETTERS.to_owned()]).await.unwrap();
    create_with(&node, "db...", &lines(100..120)).await;
    create_with(&node, "db.letters", &["bad".to_owned()]).await;
    create_with(&node, "db.good", &[]).await;
    let mut running = Running::start(Task { budget: Budget::limited(1), ..node.task(&settings) });
    let expected = [("db...", State::Stopped), ("db.good", State::Running), ("db.letters", State::Stopped)];
    running.until(|status| states(status) == expected).await;
    node.append("db.good", &lines(0..10)).await;
    running.until(|status| status.records == 10).await;
    assert_eq!(node.lines(), lines(0..10));
}

#[tokio::test]
async fn a_batch_that_cannot_grow_is_written_before_its_interval() {
    let node = Node::start(1, &[]).await;
    node.append("t", &vec![format!("{:?}", "x".repeat(100_000)); 40]).await;
    let mut running =
        Running::start(Task { budget: Budget::limited(4 << 20), ..node.task(&[("interval", "1h")]) });
    running.until(|status| status.records >= 20).await;
    assert!(node.store.objects().values().all(|object| object.len() < 2_200_000));
}

#[tokio::test]
async fn small_topics_spread_over_tasks_and_continue_at_the_offsets_of_a_group() {
    let node = Node::start(1, &[]).await;
    let settings = pattern(&[("tasks", "2"), ("from", "group:connect")]);
    for number in 0..8 {
        create_with(&node, &format!("db.{number}"), &lines([number])).await;
    }
    assert!(task::reset(&node.kafka(), &definition(&settings)).await.is_err());
    node.commit("connect", "db.0", 1).await;
    task::reset(&node.kafka(), &definition(&settings)).await.unwrap();
    let tasks = [0, 1].map(|index| Running::start(Task { index, ..node.task(&settings) }));
    let counts = || tasks.each_ref().map(|it| it.status.borrow().records);
    until(async || counts().iter().sum::<u64>() == 7).await;
    assert!(!counts().contains(&0));
    assert_eq!(node.lines(), lines(1..8));
}

#[tokio::test]
async fn dead_letters_return_to_the_prefix_of_their_topic() {
    let node = Node::start(1, &[]).await;
    create_with(&node, "db.a", &lines([0])).await;
    create_with(&node, "db.b", &lines([1])).await;
    Running::start(node.task(&pattern(&[("jq", ".n.x")])))
        .until(|status| status.waiting_dead_letters == 2)
        .await;
    node.task(&pattern(&[("topic.pattern", r"db\.(a)")])).resend().await.unwrap();
    assert_eq!((node.lines(), node.letters().await.len()), (lines([0]), 3), "the letter of db.b waits again");
    node.task(&pattern(&[])).resend().await.unwrap();
    assert_eq!((node.lines(), files(&node)), (lines(0..2), "a=1 b=1".to_owned()));
}

/// A directory for Iceberg tables, and the URL with which the field `t` names them.
fn lake_for(node: &mut Node) -> (tempfile::TempDir, String) {
    let lake = tempfile::tempdir().unwrap();
    let url = format!("file://{}", lake.path().display());
    node.context = support::context(&[&url]);
    let open_existing = Arc::clone(&node.context.open_bucket);
    node.context.open_bucket = Arc::new(move |url, credentials| {
        std::fs::create_dir_all(url.trim_start_matches("file://")).unwrap();
        open_existing(url, credentials)
    });
    (lake, format!("iceberg+{url}/!{{field:t|lower}}"))
}

/// The number of live rows in each table.
fn tables(lake: &tempfile::TempDir) -> String {
    let mut all = Vec::new();
    for table in std::fs::read_dir(lake).unwrap().map(Result::unwrap) {
        let read = |name: &str| std::fs::read_to_string(table.path().join("metadata").join(name)).unwrap();
        let text = read(&format!("v{}.metadata.json", read("version-hint.text").trim()));
        let metadata: serde_json::Value = serde_json::from_str(&text).unwrap();
        let summary = &metadata["snapshots"].as_array().unwrap().last().unwrap()["summary"];
        let total = |name: &str| summary[name].as_str().unwrap().parse::<u64>().unwrap();
        all.push(format!(
            "{}={}",
            table.file_name().display(),
            total("total-records") - total("total-position-deletes")
        ));
    }
    all.sort();
    all.join(" ")
}

#[tokio::test]
async fn a_stopped_change_can_move_to_a_table_that_has_later_ones() {
    let mut node = Node::start(1, &[]).await;
    let (lake, to) = lake_for(&mut node);
    let settings =
        [("to", to.as_str()), ("prefix", ""), ("defaults", "0.3"), ("mode", "upsert"), ("key.fields", "id")];
    node.append("t", &[r#"{"t":"a","id":1}"#, r#"{"t":"a"}"#, r#"{"t":"b","id":3}"#, r#"{"t":"a","id":4}"#])
        .await;
    Running::start(node.task(&settings)).until_error("t:0:1 was rejected").await;
    assert_eq!(tables(&lake), "a=1 b=1");
    let repaired = [&settings[..], &[("jq", r#"if .id then . else {t: "b", id: 2} end"#)]].concat();
    Running::start(node.task(&repaired)).until(|status| status.records == 3).await;
    assert_eq!(tables(&lake), "a=2 b=2");
}

#[tokio::test]
async fn the_source_of_an_envelope_selects_the_table_also_for_a_delete() {
    let mut node = Node::start(1, &[]).await;
    let (lake, to) = lake_for(&mut node);
    let to = to.replace("field:t", "field:source.table");
    let settings = [
        ("to", to.as_str()),
        ("prefix", ""),
        ("defaults", "0.3"),
        ("mode", "debezium"),
        ("key.fields", "id"),
    ];
    let event = |op: &str, table: &str, id: i32| {
        let row = if op == "d" { "before" } else { "after" };
        serde_json::json!({ "op": op, row: { "id": id }, "source": { "table": table } }).to_string()
    };
    // The payload null is a tombstone in Connect's JSON.
    let tombstone = r#"{"schema":null,"payload":null}"#.to_owned();
    let events = [event("c", "A", 1), event("c", "A", 2), event("c", "b", 1)];
    node.append("t", &events).await;
    let mut running = Running::start(node.task(&settings));
    running.until(|status| status.records == 3).await;
    node.append("t", &[event("d", "A", 1), tombstone]).await;
    let status = running.until(|status| status.records == 5).await;
    assert_eq!((status.dead_letters, tables(&lake)), (0, "a=1 b=1".to_owned()));
}

#[tokio::test]
async fn a_field_names_only_safe_tables_and_only_a_limited_number_also_after_a_restart() {
    let mut node = Node::start(1, &[]).await;
    let (lake, to) = lake_for(&mut node);
    let settings = [("to", to.as_str()), ("prefix", ""), ("tables.max", "2")];
    let event = |table: &str| serde_json::json!({ "t": table }).to_string();
    node.append("t", &["..", "a", "x\"; DROP", "A", "b.c"].map(event)).await;
    let trial = node.task(&settings).try_out(9, true).await.unwrap();
    assert!(trial.tables.len() == 2 && trial.tables[1].name.ends_with("/b_c"), "{trial:?}");
    assert_eq!(
        Running::start(node.task(&settings)).until(|status| status.records == 5).await.dead_letters,
        2
    );
    let many = (0..10_000).map(|number| event(&format!("t{number}")));
    node.append("t", &many.chain([event("a")]).collect::<Vec<_>>()).await;
    let status = Running::start(node.task(&settings)).until(|status| status.records == 10_001).await;
    assert_eq!((status.dead_letters, tables(&lake)), (10_000, "a=3 b_c=1".to_owned()));
}

#[tokio::test]
async fn one_task_has_all_partitions_of_a_topic_with_changes() {
    check_one_task_has_all_partitions("", "t").await;
    check_one_task_has_all_partitions("t", "").await;
}

async fn check_one_task_has_all_partitions(topic: &str, topic_pattern: &str) {
    let mut node = Node::start(2, &[]).await;
    let (lake, _) = lake_for(&mut node);
    let to = format!("iceberg+file://{}/t", lake.path().display());
    let settings = pattern(&[
        ("topic", topic),
        ("topic.pattern", topic_pattern),
        ("to", &to),
        ("prefix", ""),
        ("defaults", "0.3"),
        ("mode", "upsert"),
        ("tasks", "2"),
    ]);
    task::reset(&node.kafka(), &definition(&settings)).await.unwrap();
    node.produce(&rows(0..2, 2), true).await;
    let tasks = [0, 1].map(|index| Running::start(Task { index, ..node.task(&settings) }));
    let counts = || tasks.each_ref().map(|it| it.status.borrow().records);
    until(async || counts().iter().sum::<u64>() == 2).await;
    assert!(counts().contains(&2));
}

#[tokio::test]
async fn a_declaration_is_checked_against_each_table_that_the_records_name() {
    let mut node = Node::start(1, &[]).await;
    let (_lake, to) = lake_for(&mut node);
    let settings = [("to", to.as_str()), ("prefix", "")];
    let event = |table: &str| format!(r#"{{"t":"{table}","{table}":1}}"#);
    node.append("t", &["a", "b", "c", "d", "e"].map(event)).await;
    Running::start(node.task(&settings)).until(|status| status.records == 5).await;
    let declared = [&settings[..], &[("column.types", "a:date, e:date")]].concat();
    let error = node.task(&declared).try_out(0, false).await.unwrap().destination_error.unwrap();
    assert!(error.contains(r#"/a: the column "a""#) && error.contains(r#"/e: the column "e""#), "{error}");
}
