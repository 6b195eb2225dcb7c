//! The order of changes, stops and lost batches, on a real PostgreSQL.

use std::ops::Range;

use delivery::batch::{Batch, Record};
use delivery::destination::Failure;
use serde_json::json;

use super::{DEBEZIUM, NEW, Server, UPSERT, open};
use crate::sinks::indexes;
use crate::support::model::{Features, History};
use crate::support::{batch, batch_of, record};

#[tokio::test]
async fn the_table_does_not_depend_on_where_batches_end() {
    let Some(server) = Server::start() else { return };
    histories_end_as_the_model(&server).await;
    crate::support::model::assert_rejects_a_shared_key(|settings| open(server.port, "shifted", settings))
        .await;
    types_change_in_steps(&server).await;
    constraints_act_as_on_single_records(&server).await;
    related_changes_keep_their_order(&server).await;
    a_frequent_key_leaves_few_versions(&server).await;
    missing_fields_follow_the_setting(&server).await;
    a_reset_forgets_positions(&server).await;
    a_truncate_keeps_the_rows_of_other_topics(&server).await;
    a_tombstone_does_not_choose_the_type_of_the_key(&server).await;
    tasks_that_share_a_key_keep_the_newer_change(&server).await;
    a_stop_commits_only_whole_records_before_it(&server).await;
    gaps_name_the_offsets_that_the_table_lacks(&server).await;
}

/// Records of partition 0 with the key `id`. An empty value is a tombstone.
pub(super) fn keyed(changes: &[(u64, impl AsRef<str>)]) -> Vec<Record> {
    let records = changes.iter().zip(0..).map(|((id, value), offset)| {
        record(
            0,
            offset,
            Some(&json!({"id": id}).to_string()),
            Some(value.as_ref()).filter(|it| !it.is_empty()),
        )
    });
    records.collect()
}

async fn types_change_in_steps(server: &Server) {
    let steps =
        [("int32", "Date", json!(1)), ("int64", "Timestamp", json!(1000)), ("string", "Other", json!("x"))];
    let events = steps.map(|(kind, name, value)| {
        let field = json!({"field": "v", "type": kind, "name": format!("io.debezium.time.{name}")});
        json!({"schema": {"type": "struct", "fields": [field]}, "payload": {"v": value}}).to_string()
    });
    let records = keyed(&(1..).zip(events).collect::<Vec<_>>());
    for (mode, size) in [("upsert", 1), ("upsert", 3), ("append", 3)] {
        let table = format!("steps_{mode}_{size}");
        let mut destination = open(server.port, &table, &[("defaults", "0.3"), ("mode", mode)]);
        for (part, number) in records.chunks(size).zip(0..) {
            assert_eq!(destination.write(&batch(number, part.to_vec())).await, Ok(vec![]));
        }
        let rows = server.sql(&format!("SELECT v FROM {table} ORDER BY v")).await;
        assert_eq!(rows, "1970-01-01 00:00:01;1970-01-02 00:00:00;x", "{table}");
    }
}

async fn histories_end_as_the_model(server: &Server) {
    let all = || (0..100).map(|seed| History::new(seed, Features::ALL));
    let truncates_in =
        |history: &History, part: Range<usize>| history.records[part].iter().any(|it| it.key.is_none());
    let histories = [
        History::new(0, Features::UPSERTS),
        all().find(|it| !truncates_in(it, 0..it.records.len())).unwrap(),
        all().find(|it| truncates_in(it, 10..20) && !truncates_in(it, 20..it.records.len())).unwrap(),
        all().find(|it| truncates_in(it, 30..40)).unwrap(),
    ];
    for (at, history) in histories.iter().enumerate() {
        for (cut, batches) in history.cuts().iter().enumerate() {
            let table = format!("model_{at}_{cut}");
            if at % 2 == 1 {
                let columns =
                    "id int PRIMARY KEY GENERATED ALWAYS AS IDENTITY, n int UNIQUE, body text NOT NULL";
                server.sql(&format!("CREATE TABLE {table} ({columns})")).await;
            }
            let mut destination = open(server.port, &table, &history.settings());
            for batch in batches {
                assert_eq!(destination.write(batch).await, Ok(vec![]), "{table}");
            }
            let rows = server.sql(&format!("SELECT id, n, body FROM {table} ORDER BY id")).await;
            assert_eq!(rows, history.expected().join(";"), "{table}");
        }
    }
}

/// Whole rows, parts of rows, deletions and a few bad values, for 16 keys.
fn mixed_changes() -> Vec<Record> {
    let change = |at: u64| {
        let random = (at * at * 2_654_435_761 + at * 97) % 1_000_003;
        let value = match random / 16 % 12 {
            _ if at == 31 => json!({"n": 1, "s": "\0"}).to_string(),
            _ if at == 45 => json!({"n": null, "s": "x"}).to_string(),
            0 | 1 => String::new(),
            2 => json!({"s": format!("s{at}")}).to_string(),
            3 => json!({"n": random % 13}).to_string(),
            _ => json!({"n": random % 13, "s": format!("s{at}")}).to_string(),
        };
        (if at < 16 { at } else { random % 16 }, value)
    };
    keyed(&(0..60).map(change).collect::<Vec<_>>())
}

async fn constraints_act_as_on_single_records(server: &Server) {
    let records = mixed_changes();
    let constraints =
        ["", "NOT NULL DEFAULT 0", "CHECK (n <> 5)", "UNIQUE", "REFERENCES @ ON DELETE CASCADE"];
    for (at, constraint) in constraints.iter().enumerate() {
        let mut results = Vec::new();
        for size in [1, 25, 60] {
            let table = format!("cut_{at}_{size}");
            let definition =
                format!("CREATE TABLE @ (id int PRIMARY KEY, n int {constraint}, s text DEFAULT 'new')");
            server.sql(&definition.replace('@', &table)).await;
            let mut destination = open(server.port, &table, UPSERT);
            let mut rejected = Vec::new();
            for (part, number) in records.chunks(size).zip(0..) {
                let rejections = destination.write(&batch(number, part.to_vec())).await.unwrap();
                rejected.extend(rejections.iter().map(|it| part[it.index].offset));
            }
            results.push((server.sql(&format!("TABLE {table} ORDER BY id")).await, rejected));
        }
        assert!(results[0].1.contains(&31) && !results[0].0.is_empty(), "{constraint}: {results:?}");
        assert!(results.iter().all(|it| *it == results[0]), "{constraint}: {results:?}");
    }
}

async fn related_changes_keep_their_order(server: &Server) {
    let columns =
        "id int PRIMARY KEY, parent int REFERENCES tree ON DELETE CASCADE, role text DEFAULT 'user'";
    let rows = "(1, NULL, 'a'), (2, NULL, 'b'), (3, 1, 'c'), (4, 3, 'd')";
    server.sql(&format!("CREATE TABLE tree ({columns}); INSERT INTO tree VALUES {rows}")).await;
    let records =
        keyed(&[(3, r#"{"parent":2}"#), (1, ""), (1, "{}"), (5, r#"{"role":"e"}"#), (5, r#"{"parent":1}"#)]);
    assert_eq!(open(server.port, "tree", &[("mode", "upsert")]).write(&batch(0, records)).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE tree ORDER BY id").await, "1|-|user;2|-|b;3|2|c;4|3|d;5|1|e");

    // The names of the columns are also those of the block's variables.
    let records =
        keyed(&[(1, r#"{"texts":"a"}"#), (1, ""), (1, r#"{"branch":"\\\"","weir":"NULL","'\\$$":""}"#)]);
    assert_eq!(open(server.port, "weir", UPSERT).write(&batch(0, records)).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE weir").await, "1|-|\\\"|NULL|");
}

async fn a_frequent_key_leaves_few_versions(server: &Server) {
    let mut changes = vec![(1, r#"{"s":"::1"}"#); 500];
    changes[200].1 = r#"{"s":"not a network"}"#;
    server.sql("CREATE TABLE hot (id int PRIMARY KEY, s inet)").await;
    let rejections = open(server.port, "hot", UPSERT).write(&batch(0, keyed(&changes))).await.unwrap();
    assert_eq!(indexes(&rejections), [200]);
    assert_eq!(
        server.sql("SELECT pg_relation_size('hot')").await,
        "8192",
        "replaced changes are not written"
    );

    let row = |n: i32, u: i32| json!({"n": n, "u": u}).to_string();
    let mut changes: Vec<_> = (1..3000).map(|n| (1, row(n, 1))).collect();
    changes.extend([(1, row(1, 2)), (2, row(1, 2)), (1, row(1, 1))]);
    changes.extend((-200..=200).map(|n| (1, row(n, 1))));
    server.sql("CREATE TABLE checked (id int PRIMARY KEY, n int CHECK (n <> 0), u int UNIQUE)").await;
    let rejections = open(server.port, "checked", UPSERT).write(&batch(0, keyed(&changes))).await.unwrap();
    assert_eq!(indexes(&rejections), [3000, 3202]);
    let versions = "CREATE EXTENSION pageinspect; \
        SELECT count(*) FROM generate_series(0, pg_relation_size('checked')::int / 8192 - 1) page, \
        heap_page_items(get_raw_page('checked', page)) WHERE txid_status(t_xmin::text::bigint) = 'committed'";
    let versions: u32 = server.sql(versions).await.parse().unwrap();
    assert!((100..1500).contains(&versions), "{versions}");
    assert_eq!(server.sql("TABLE checked").await, "1|200|1");
}

async fn missing_fields_follow_the_setting(server: &Server) {
    for (table, setting, expected) in [
        ("auto", NEW, "1|ann|-|-|3|-"),
        ("keep", ("missing.fields", "keep"), r#"1|ann|1|-|3|{"b": "x"}"#),
        ("nulls", ("missing.fields", "null"), "1|-|-|-|3|-"),
    ] {
        let mut destination = open(server.port, table, &[UPSERT, &[setting]].concat());
        let records = keyed(&[(1, r#"{"b":1,"c":1}"#), (1, r#"{"a":1,"b":"x","c":"y"}"#), (1, r#"{"c":3}"#)]);
        assert_eq!(destination.write(&batch(0, records[..2].to_vec())).await, Ok(vec![]));
        server
            .sql(&format!("ALTER TABLE {table} ADD reviewer text; UPDATE {table} SET reviewer = 'ann'"))
            .await;
        assert_eq!(destination.write(&batch(1, records[2..].to_vec())).await, Ok(vec![]));
        assert_eq!(
            server.sql(&format!("SELECT id, reviewer, a, b, c, _overflow FROM {table}")).await,
            expected
        );
    }
    server.sql("CREATE TABLE parts (id int PRIMARY KEY, a int NOT NULL, b int)").await;
    let records = keyed(&[(1, r#"{"a":1}"#), (1, r#"{"b":2}"#), (2, r#"{"b":2}"#)]);
    assert_eq!(indexes(&open(server.port, "parts", UPSERT).write(&batch(0, records)).await.unwrap()), [2]);
    assert_eq!(server.sql("TABLE parts").await, "1|1|2");
}

fn event(partition: i32, offset: i64, lsn: i64) -> Record {
    let value = json!({"op": "u", "after": {"id": offset, "lsn": lsn}, "source": {"lsn": lsn}});
    record(partition, offset, Some(&json!({"id": offset}).to_string()), Some(&value.to_string()))
}

async fn a_reset_forgets_positions(server: &Server) {
    let mut destination = open(server.port, "reset", DEBEZIUM);
    assert_eq!(destination.write(&batch(0, vec![event(1, 0, 9)])).await, Ok(vec![]));
    // Another number of tasks continues after the newer change, and a reset starts before it.
    for (delivery_id, start, expected) in [(1, 1, "9"), (2, 0, "5")] {
        let mut older = Batch { starts: [(1, start)].into(), ..batch(0, vec![event(0, 0, 5)]) };
        older.plan.delivery_id.0 = delivery_id;
        assert_eq!(destination.write(&older).await, Ok(vec![]));
        assert_eq!(server.sql("SELECT lsn FROM reset").await, expected);
    }
}

async fn tasks_that_share_a_key_keep_the_newer_change(server: &Server) {
    let task = async |task: u32| {
        let mut destination = open(server.port, "shared", DEBEZIUM);
        for number in 0..20 {
            let mut next =
                batch(number as u64, vec![event(task as i32, number, 1 + (number + i64::from(task)) % 2)]);
            next.plan.task = task;
            while let Err(failure) = destination.write(&next).await {
                assert!(failure.to_string().contains("another task"), "{failure}");
            }
        }
    };
    tokio::join!(task(0), task(1));
    assert_eq!(server.sql("SELECT lsn, count(*) FROM shared GROUP BY 1").await, "2|20");
}

async fn a_stop_commits_only_whole_records_before_it(server: &Server) {
    server.sql("CREATE TABLE stops (n int CHECK (n > 0))").await;
    let mut destination = open(server.port, "stops", &[NEW]);
    let values = [r#"{"n":1}"#, r#"{"n":0}"#, r#"{"n":2}"#, "{"];
    let mut first = Batch { stops_at_rejection: true, ..batch_of(0, 0, &values) };
    for _ in 0..2 {
        assert_eq!(indexes(&destination.write(&first).await.unwrap()), [1]);
    }
    // After compaction, the records behind the removed one are still unwritten.
    first.records.remove(1);
    assert_eq!(indexes(&destination.write(&first).await.unwrap()), [1]);
    let row = |offset, row, n| {
        let mut packed = Vec::new();
        rows::pack(&rows::Value::Struct(vec![("n".into(), rows::Value::Long(n))]), &mut packed);
        Record { row: Some(row), value: Some(packed.into()), ..record(0, offset, None, None) }
    };
    let second =
        Batch { stops_at_rejection: true, ..batch(1, vec![row(1, 0, 3), row(2, 0, 4), row(2, 1, 0)]) };
    for _ in 0..2 {
        assert_eq!(indexes(&destination.write(&second).await.unwrap()), [2]);
    }
    assert_eq!(server.sql("TABLE stops ORDER BY n").await, "1;3");
    let gap = destination.write(&batch(3, vec![])).await;
    assert!(matches!(&gap, Err(Failure::Behind(_, offsets)) if *offsets == [(0, 2)].into()), "{gap:?}");
}

async fn gaps_name_the_offsets_that_the_table_lacks(server: &Server) {
    let mut destination = open(server.port, "gaps", &[]);
    let first = Batch { starts: [(0, 0), (1, 7)].into(), ..batch_of(0, 0, &[r#"{"n":1}"#, "{"]) };
    let rejections = destination.write(&first).await.unwrap();
    let third = batch_of(2, 5, &[r#"{"n":2}"#]);
    let gap = destination.write(&third).await;
    assert!(
        matches!(&gap, Err(Failure::Behind(_, offsets)) if *offsets == [(0, 2), (1, 7)].into()),
        "{gap:?}"
    );

    // Release 0.2 reads these rows, and leaves the details of an earlier batch.
    let stored = server.sql("SELECT rejections FROM gaps_progress WHERE task = 0").await;
    assert_eq!(stored, json!([[0, 1, rejections[0].reason]]).to_string());
    server.sql("UPDATE gaps_progress SET batch_id = 'earlier' WHERE task < 0").await;
    assert_eq!(destination.write(&first).await, Ok(rejections));
    let gap = destination.write(&third).await;
    assert!(
        matches!(&gap, Err(Failure::Refused(why)) if why.contains("lacks the batches 1 to 1")),
        "{gap:?}"
    );

    let sparse = Batch { is_sparse: true, ..third };
    for _ in 0..2 {
        assert_eq!(destination.write(&sparse).await, Ok(vec![]));
    }
    assert_eq!(server.sql("TABLE gaps").await, "1;2");
}

async fn a_truncate_keeps_the_rows_of_other_topics(server: &Server) {
    for (table, delivery) in [("one_delivery", "test"), ("two_deliveries", "second")] {
        for batch in crate::sinks::truncate_of_one_topic() {
            let settings = [DEBEZIUM, &[("positions.table", "of_topics")]].concat();
            assert_eq!(open(server.port, table, &settings).write(&batch).await, Ok(vec![]));
            server.sql(&format!("UPDATE of_topics SET name = '{delivery}' WHERE topic = 'other'")).await;
        }
        assert_eq!(server.sql(&format!("TABLE {table}")).await, "2");
    }
}

async fn a_tombstone_does_not_choose_the_type_of_the_key(server: &Server) {
    for batch in crate::sinks::tombstone_first() {
        let mut destination = open(server.port, "compacted", &[UPSERT, &[("key.fields", "id")]].concat());
        assert_eq!(destination.write(&batch).await, Ok(vec![]));
    }
    assert_eq!(server.sql("SELECT id, pg_typeof(id) FROM compacted").await, "6|bigint");
}
