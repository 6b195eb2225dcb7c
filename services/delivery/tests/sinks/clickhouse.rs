//! Deliveries to ClickHouse's engine, behind the HTTP front in `clickhouse_front.py`.

mod tables;
mod upserts;

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use admin::deliveries::{Description, OverflowedField};
use delivery::destination::{Destination, Failure};
use delivery::destinations::clickhouse;

use crate::sinks::{indexes, later, values};
use crate::support::{self, batch, batch_of, record};

struct Server {
    front: Child,
    url: String,
    _directory: tempfile::TempDir,
}

impl Server {
    fn start() -> Option<Server> {
        let (tests, directory) =
            (concat!(env!("CARGO_MANIFEST_DIR"), "/tests"), tempfile::tempdir().unwrap());
        let mut python = Command::new(format!("{}/bin/python", support::software("clickhouse")?));
        python.arg(format!("{tests}/sinks/clickhouse_front.py")).arg(directory.path()).stdout(Stdio::piped());
        let mut server = Server { front: python.spawn().unwrap(), url: String::new(), _directory: directory };
        let port = BufReader::new(server.front.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        server.url = format!("http://127.0.0.1:{port}");
        Some(server)
    }

    fn sql(&self, statement: &str) -> String {
        let output = Command::new("curl")
            .args(["-s", "--noproxy", "*", "--data-binary", statement, &self.url])
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap().replace('\t', "|")
    }

    fn open(&self, table: &str, mode: &str) -> Box<dyn Destination> {
        self.open_with(table, &[("mode", mode), ("defaults", "0.2")])
    }

    fn open_with(&self, table: &str, settings: &[(&str, &str)]) -> Box<dyn Destination> {
        let settings = [&[crate::sinks::NEW, ("table", table)], settings].concat();
        crate::sinks::open(
            clickhouse::open,
            &format!("clickhouse+{}", self.url),
            &settings,
            &support::context(&[&self.url]),
        )
    }

    fn execute(&self, statement: &str) {
        assert_eq!(self.sql(statement), "");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.front.kill().unwrap();
        self.front.wait().unwrap();
    }
}

#[tokio::test]
async fn a_query_returns_each_value_or_the_delivery_names_its_field() {
    let Some(server) = Server::start() else { return };
    for (mode, settings) in [("appends", values::APPENDS), ("upserts", values::UPSERTS)] {
        for mut topic in values::Topic::all() {
            let table = format!("{}_{mode}", topic.name);
            let reported = topic.deliver(|| server.open_with(&table, &settings[1..])).await;
            let rows = if mode == "upserts" { format!("{table} FINAL") } else { table };
            let format = "SETTINGS output_format_json_quote_64bit_integers = 0 FORMAT JSONEachRow";
            topic.check(&server.sql(&format!("SELECT * FROM {rows} {format}")), reported);
        }
    }
}

#[tokio::test]
async fn a_created_table_gets_new_columns_and_deduplicates() {
    let Some(server) = Server::start() else { return };
    let mut destination = server.open("a`b", "append");
    destination.test().await.unwrap();
    let first = batch_of(0, 0, &[r#"{"n":1,"s`":"x"}"#, r#"{"n":1.5}"#]);
    for batch in [&first, &first, &batch_of(1, 2, &[r#"{"n":2,"j":[true]}"#]), &first] {
        assert_eq!(destination.write(batch).await, Ok(vec![]));
    }
    assert_eq!(server.sql("SELECT * FROM \"a`b\" ORDER BY n"), "1|x|\\N\n1.5|\\N|\\N\n2|\\N|[true]\n");
    // A delivery whose offsets were restored uses its numbers again.
    assert_eq!(destination.write(&batch_of(1, 2, &[r#"{"n":2}"#, r#"{"n":3}"#])).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT max(n) FROM \"a`b\""), "3\n");
}

#[tokio::test]
async fn a_repeated_batch_is_stored_once_without_its_bad_rows() {
    let Some(server) = Server::start() else { return };
    let columns = "i UInt8, d Decimal(9, 2), t DateTime64(3, 'UTC'), y Date, u UUID, a Array(Nullable(Int16)), \
        s LowCardinality(String) DEFAULT 'none', e Enum8('x' = 1, 'it''s, y' = -2), m Map(String, Float32), p IPv4, \
        twice UInt16 MATERIALIZED 2 * i, CONSTRAINT c CHECK i > 0";
    assert_eq!(
        server.sql(&format!("CREATE TABLE own ({columns}) ENGINE = MergeTree PARTITION BY i ORDER BY i")),
        ""
    );
    let refused = server.open("own", "append").test().await;
    assert!(
        matches!(&refused, Err(Failure::Refused(why)) if why.contains("does not deduplicate")),
        "{refused:?}"
    );
    assert_eq!(server.sql("ALTER TABLE own MODIFY SETTING non_replicated_deduplication_window = 100"), "");
    let refused = server.open("own", "upsert").test().await;
    assert!(
        matches!(&refused, Err(Failure::Refused(why)) if why.contains("cannot take upserts")),
        "{refused:?}"
    );
    let good = r#"{"i":1,"d":-1.5,"t":"1969-01-01T01:00:00.5+01:00","y":"2024-02-29","a":[-1,null],"e":"it's, y",
        "u":"00112233-4455-6677-8899-aabbccddeeff","m":{"k":0.1},"p":"192.0.2.1"}"#;
    let bad = [r#"{"i":256}"#, r#"{"i":0}"#, r#"{"i":3,"d":0.001}"#, r#"{"i":null}"#, r#"{"i":3,"twice":1}"#];
    let batch = batch_of(0, 0, &[&[good][..], &bad, &[r#"{"i":2}"#]].concat());
    let rejections = server.open("own", "append").write(&batch).await.unwrap();
    assert_eq!(indexes(&rejections), [1, 2, 3, 4, 5]);
    assert!(rejections[1].reason.starts_with("Code: 469"), "{rejections:?}");
    assert_eq!(server.open("own", "append").write(&batch).await, Ok(rejections));
    assert_eq!(server.sql("SELECT twice FROM own ORDER BY i"), "2\n4\n");
    assert_eq!(
        server.sql("SELECT * FROM own WHERE i = 1"),
        "1|-1.5|1969-01-01 00:00:00.500|2024-02-29|00112233-4455-6677-8899-aabbccddeeff|[-1,NULL]|none|it\\'s, y|\
         {'k':0.1}|192.0.2.1\n"
    );
    assert_eq!(server.sql("SHOW TABLES"), "own\n");
}

#[tokio::test]
async fn the_overflow_column_does_not_replace_a_rejected_null_with_a_default() {
    let Some(server) = Server::start() else { return };
    server.execute(
        "CREATE TABLE own (n Int64, _overflow String) ENGINE = MergeTree ORDER BY tuple() \
         SETTINGS non_replicated_deduplication_window = 100",
    );
    let batch = batch_of(0, 0, &[r#"{"n":1}"#, r#"{"n":null}"#]);
    let rejections = server.open_with("own", &[("nulls", "reject")]).write(&batch).await.unwrap();
    assert_eq!(indexes(&rejections), [1]);
    assert_eq!(server.sql("SELECT n FROM own"), "1\n");
}

#[tokio::test]
async fn an_enum_without_a_value_gets_its_first_one() {
    let Some(server) = Server::start() else { return };
    server.execute(
        "CREATE TABLE own (n Int64, e Enum8('a' = 1, 'b' = 2)) ENGINE = MergeTree ORDER BY n \
         SETTINGS non_replicated_deduplication_window = 100",
    );
    let batch = batch_of(0, 0, &[r#"{"n":1}"#, r#"{"n":2,"e":null}"#, r#"{"n":3,"e":"b"}"#]);
    assert_eq!(server.open_with("own", &[]).write(&batch).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT e FROM own ORDER BY n"), "a\na\nb\n");
}

#[tokio::test]
async fn the_statements_of_an_overflow_problem_bring_the_values_into_their_columns() {
    let Some(server) = Server::start() else { return };
    let texts = [r#"{"id":1,"n":1,"e":1}"#, r#"{"id":2,"n":"x","e":2,"E":3}"#, r#"{"id":3,"N":[1]}"#];
    let batch = batch_of(0, 0, &texts);
    assert_eq!(server.open_with("mixed", &[]).write(&batch).await, Ok(vec![]));
    let field = |(field, rows)| OverflowedField { field, rows, ..OverflowedField::default() };
    let settings = [("to", "clickhouse+http://db"), ("table", "mixed")];
    let description = Description {
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        overflowed_fields: batch.overflows.counts(|_| true).into_iter().map(field).collect(),
        ..Description::default()
    };
    for statement in description.overflow_problems()[0].split('`').nth(1).unwrap().split(';') {
        server.execute(&format!("{statement} SETTINGS mutations_sync = 1"));
    }
    assert_eq!(server.sql("SELECT n, e, E FROM mixed ORDER BY id"), "1|1|\\N\nx|2|3\n[1]|\\N|\\N\n");
}

#[tokio::test]
async fn a_value_that_a_later_widening_lets_in_is_not_reported() {
    let Some(server) = Server::start() else { return };
    let topic = values::Topic::of_unrelated_types();
    let batch = topic.batch(0, 0..3).await;
    assert_eq!(server.open_with(&topic.name, &[]).write(&batch).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT v, _overflow FROM unrelated ORDER BY id"), "true|\\N\n7|\\N\na|\\N\n");
    assert_eq!(batch.overflows.counts(|_| true), [].into());
}

#[tokio::test]
async fn rows_on_which_a_key_or_an_index_fails_are_rejected() {
    let Some(server) = Server::start() else { return };
    let table = "CREATE TABLE own (p String, s String, x String, INDEX i toUInt8(x) TYPE minmax) ENGINE = MergeTree \
        PARTITION BY toUInt8(p) ORDER BY (p, toUInt8(s)) SETTINGS non_replicated_deduplication_window = 100";
    assert_eq!(server.sql(table), "");
    let row = |p, s, x| format!(r#"{{"p":"{p}","s":"{s}","x":"{x}"}}"#);
    // In the second batch, the server may store the first partitions before it fails.
    let first = [row("1", "1", "1"), row("?", "1", "1")];
    let second =
        [row("2", "1", "1"), row("3", "1", "1"), row("4", "?", "1"), row("5", "1", "?"), row("4", "2", "1")];
    for (number, rows, rejected) in [(0, &first[..], &[1][..]), (1, &second, &[2, 3])] {
        let batch =
            batch_of(number, 10 * number as i64, &rows.iter().map(String::as_str).collect::<Vec<_>>());
        for _ in 0..2 {
            assert_eq!(indexes(&server.open("own", "append").write(&batch).await.unwrap()), rejected);
        }
    }
    assert_eq!(server.sql("SELECT p, s FROM own ORDER BY p"), "1|1\n2|1\n3|1\n4|2\n");
    let table = "CREATE TABLE computed (n String, u String, a Int32 MATERIALIZED toInt32(n), b UUID MATERIALIZED toUUID(u)) \
        ENGINE = MergeTree ORDER BY n SETTINGS non_replicated_deduplication_window = 100";
    assert_eq!(server.sql(table), "");
    let row = |n, u| format!(r#"{{"n":"{n}","u":"{u}"}}"#);
    let id = "00112233-4455-6677-8899-aabbccddeeff";
    let batch = batch_of(0, 0, &[&row("", id), &row("1", id), &row("1", "?")]);
    assert_eq!(indexes(&server.open("computed", "append").write(&batch).await.unwrap()), [0, 2]);
}

#[tokio::test]
async fn debezium_replaces_and_deletes_rows() {
    let Some(server) = Server::start() else { return };
    let event = |offset, id: i32, op: &str, text: &str| {
        let value = format!(r#"{{"op":"{op}","after":{{"the id":{id},"text":"{text}"}}}}"#);
        record(0, offset, Some(&format!(r#"{{"the id":{id}}}"#)), Some(&value))
    };
    let mut destination = server.open("copy", "debezium");
    let first =
        vec![event(0, 1, "c", "a"), event(1, 1, "u", "b"), event(2, 2, "c", "c"), event(3, 3, "c", "d")];
    assert_eq!(destination.write(&batch(0, first)).await, Ok(vec![]));
    let second = vec![
        event(4, 1, "u", "__debezium_unavailable_value"),
        event(5, 2, "d", ""),
        event(6, 3, "u", "e"),
        event(7, 2, "u", "__debezium_unavailable_value"),
    ];
    assert_eq!(indexes(&destination.write(&later(1, batch(1, second))).await.unwrap()), [3]);
    assert_eq!(server.sql("SELECT `the id`, text FROM copy FINAL ORDER BY 1"), "1|b\n3|e\n");
    let of_new_topic = vec![event(0, 1, "u", "f"), record(0, 1, Some(r#"{"the id":3}"#), None)];
    assert_eq!(destination.write(&later(2, batch(0, of_new_topic))).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT `the id`, text FROM copy FINAL"), "1|f\n");
    for (column, is_usable) in [("id", true), ("n", false)] {
        let table = format!(
            "CREATE TABLE by_{column} (id Int64, n Int64, _version UInt64, _deleted UInt8) \
             ENGINE = ReplacingMergeTree(_version, _deleted) PARTITION BY {column} % 4 ORDER BY id \
             SETTINGS non_replicated_deduplication_window = 100"
        );
        assert_eq!(server.sql(&table), "");
        assert_eq!(server.open(&format!("by_{column}"), "debezium").test().await.is_ok(), is_usable);
    }
}

#[tokio::test]
async fn a_database_that_is_not_known_yet_does_not_fail_the_test() {
    let Some(server) = Server::start() else { return };
    let to = format!("clickhouse+{}", server.url);
    for (database, passes) in [("!{topic:1}", true), ("absent", false)] {
        let settings = [("topic.pattern", "db.(.*)"), ("to", &to), ("table", "t"), ("database", database)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let definition = delivery::definition::Definition::parse("d", &settings).unwrap();
        let mut destination =
            delivery::destinations::open(&definition, &support::context(&[&server.url])).unwrap();
        assert_eq!(destination.test().await.is_ok(), passes, "{database}");
    }
}
