//! Changes with keys: their order, placeholders, moves and truncates.

use delivery::batch::Record;

use super::Server;
use crate::sinks::{expanded, indexes, keyed_batch, later, stopping};
use crate::support::model::{Features, History};
use crate::support::{batch, record};

const UPSERT: (&str, &str) = ("mode", "upsert");

#[tokio::test]
async fn the_rows_do_not_depend_on_where_batches_end() {
    let Some(server) = Server::start() else { return };
    let in_order = Features { partitions: 1, ..Features::ALL };
    let partitioned = ", _version UInt64, _deleted UInt8) ENGINE = ReplacingMergeTree(_version, _deleted) PARTITION BY id % 2";
    let cases = [
        (Features::UPSERTS, ("order.check", "true"), None, 2),
        (in_order, ("order.check", "false"), None, 1),
        (Features::ALL, ("order.check", "true"), None, 2),
        (Features::ALL, ("order.check", "true"), Some(partitioned), 2),
        (in_order, ("guarantee", "at-least-once"), Some(") ENGINE = ReplacingMergeTree(n)"), 1),
    ];
    crate::support::model::assert_rejects_a_shared_key(|settings| server.open_with("shifted", settings))
        .await;
    for (seed, (features, setting, engine, attempts)) in (0..).zip(cases) {
        let history = History::new(seed, features);
        for (cut, batches) in history.cuts().iter().enumerate() {
            let table = format!("t_{seed}_{cut}");
            if let Some(engine) = engine {
                server.execute(&format!(
                    "CREATE TABLE {table} (id Int32, n UInt32, body String{engine} ORDER BY id"
                ));
            }
            let mut destination = server.open_with(&table, &[history.settings(), vec![setting]].concat());
            for batch in
                batches.iter().flat_map(|it| std::iter::repeat_n(it, if cut == 1 { 1 } else { attempts }))
            {
                assert_eq!(destination.write(batch).await, Ok(vec![]), "{table}");
            }
            let rows = server.sql(&format!("SELECT id, n, body FROM {table} FINAL ORDER BY id"));
            assert_eq!(rows.lines().collect::<Vec<_>>(), history.expected(), "{table}");
        }
    }
}

#[tokio::test]
async fn the_newest_change_wins_among_concurrent_tasks_and_the_rows_of_a_record() {
    let Some(server) = &Server::start() else { return };
    let rows = expanded(0, &[r#"{"key":"a","n":1}"#, r#"{"key":"a","n":2}"#]);
    assert_eq!(server.open_with("t", &[UPSERT, ("key.fields", "key")]).write(&rows).await, Ok(vec![]));
    let writes = [1, 3, 0, 2].map(|task: i32| async move {
        let change = Record {
            timestamp_ms: task.into(),
            ..record(task, 0, Some("b"), Some(&format!(r#"{{"n":{task}}}"#)))
        };
        server.open_with("t", &[UPSERT]).write(&later((-task).into(), batch(0, vec![change]))).await
    });
    assert_eq!(futures_util::future::join_all(writes).await, vec![Ok(vec![]); 4]);
    assert_eq!(server.sql("SELECT key, n FROM t FINAL ORDER BY key"), "a|2\nb|3\n");
}

#[tokio::test]
async fn a_placeholder_never_takes_the_value_of_a_rejected_row() {
    let Some(server) = Server::start() else { return };
    let lines = [
        r#"a|{"n":1,"t":"good"}"#,
        r#"a|{"n":2,"t":"bad"}"#,
        r#"a|{"n":3,"t":"__debezium_unavailable_value"}"#,
    ];
    for (table, batch, expected) in [
        ("letters", keyed_batch(0, &lines), "3|good\n"),
        ("stop", stopping(keyed_batch(0, &lines)), "1|good\n"),
    ] {
        server.execute(&format!(
            "CREATE TABLE {table} (key String, n Int8, t String, _version UInt64, _deleted UInt8, \
             CONSTRAINT c CHECK t != 'bad') ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY key"
        ));
        for _ in 0..2 {
            assert_eq!(indexes(&server.open_with(table, &[UPSERT]).write(&batch).await.unwrap()), [1]);
            assert_eq!(server.sql(&format!("SELECT n, t FROM {table} FINAL")), expected);
        }
    }
}

#[tokio::test]
async fn a_truncate_also_deletes_many_rows_of_another_writer() {
    let Some(server) = Server::start() else { return };
    server.execute(
        "CREATE TABLE t (n Int64, `a'b` LowCardinality(String), _version UInt64, _deleted UInt8) \
         ENGINE = ReplacingMergeTree(_version, _deleted) ORDER BY (`a'b`, n)",
    );
    server.execute("INSERT INTO t SELECT number, toString(number % 3), 1, 0 FROM numbers(12000)");
    let batch = keyed_batch(0, &[r#"|{"op":"t"}"#, r#"{"n":1,"a'b":"1"}|{"op":"c","after":{"n":1}}"#]);
    for _ in 0..2 {
        assert_eq!(server.open_with("t", &[("mode", "debezium")]).write(&batch).await, Ok(vec![]));
        assert_eq!(server.sql("SELECT count(), min(n) FROM t FINAL"), "1|1\n");
    }
}

#[tokio::test]
async fn a_truncate_keeps_the_rows_of_other_topics() {
    let Some(server) = Server::start() else { return };
    for batch in crate::sinks::truncate_of_one_topic() {
        assert_eq!(server.open_with("t", &[("mode", "debezium")]).write(&batch).await, Ok(vec![]));
    }
    assert_eq!(server.sql("SELECT id FROM t FINAL"), "2\n");
}

#[tokio::test]
async fn a_tombstone_does_not_choose_the_type_of_the_key() {
    let Some(server) = Server::start() else { return };
    let mut destination = server.open_with("t", &[UPSERT, ("key.fields", "id")]);
    for batch in crate::sinks::tombstone_first() {
        assert_eq!(destination.write(&batch).await, Ok(vec![]));
    }
    assert_eq!(server.sql("SELECT id, toTypeName(id) FROM t FINAL"), "6|Int64\n");
}

#[tokio::test]
async fn a_placeholder_keeps_its_entry_in_the_overflow_column() {
    let Some(server) = Server::start() else { return };
    let lines = [
        r#"a|{"x":1,"y":1,"z":1}"#,
        r#"a|{"x":"big","y":"old"}"#,
        r#"a|{"x":"__debezium_unavailable_value","z":"new"}"#,
    ];
    for size in [1, 3] {
        let table = format!("t_{size}");
        for (part, number) in lines.chunks(size).zip(0..) {
            assert_eq!(
                server.open_with(&table, &[UPSERT]).write(&keyed_batch(number, part)).await,
                Ok(vec![])
            );
        }
        assert_eq!(
            server.sql(&format!("SELECT _overflow FROM {table} FINAL")).trim(),
            r#"{"x":"big","z":"new"}"#
        );
    }
}
