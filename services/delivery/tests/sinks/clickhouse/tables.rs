//! Appends to the tables that users already have.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use delivery::batch::{Batch, Decoded, Decoder, Record};
use delivery::destination::Failure;
use rows::{Row, RowError, Value};

use super::Server;
use crate::sinks::{NEW, declared, indexes, stopping};
use crate::support::batch_of;

const AT_LEAST_ONCE: (&str, &str) = ("guarantee", "at-least-once");

#[tokio::test]
async fn rows_equal_those_that_the_server_reads_from_json() {
    let Some(server) = Server::start() else { return };
    let columns = "id Int8, at DateTime('Asia/Tokyo'), ms Array(DateTime64(3, 'America/New_York')), \
        items Nested(sku String, n Int32), `user.name` String, j JSON, d String DEFAULT 'none', \
        t Tuple(a Int8, `b, c` Nullable(String), e Enum8('x(' = 3), u UUID), p Point, \
        s SimpleAggregateFunction(sum, UInt64), m Map(String, Tuple(Decimal(9, 2), Bool)), flag UInt8, \
        codes Array(FixedString(3))";
    let rows = [
        r#"{"id":0,"flag":true,"codes":["a"],"m":{"k":[1,1]},"t":{"a":true,"e":"x("}}"#,
        r#"{"id":1,"at":"2024-01-02 10:00:00","ms":["2024-07-01 01:02:03.004"],"j":{"a":{"b":1}},"s":5,"p":[1,2]}"#,
        r#"{"id":2,"t":{"b, c":"x","a":1,"e":"x("},"m":{"k":[1.5,true]},"d":null,"at":null,"ms":null}"#,
        r#"{"id":3,"user":{"name":"Ann"},"items":{"sku":["a"],"n":[2]}}"#,
        r#"{"id":4,"user.name":"Bo","items.sku":["b"],"items.n":[3]}"#,
    ];
    for table in ["ours", "theirs"] {
        server.execute(&format!("CREATE TABLE {table} ({columns}) ENGINE = MergeTree ORDER BY id"));
    }
    server.execute(&format!(
        "INSERT INTO theirs SETTINGS input_format_import_nested_json = 1 FORMAT JSONEachRow {}",
        rows.concat()
    ));
    let refused = server.open_with("ours", &[]).test().await.unwrap_err();
    assert!(refused.to_string().contains("guarantee=at-least-once"), "{refused}");
    let mut destination = server.open_with("ours", &[AT_LEAST_ONCE]);
    assert_eq!(destination.write(&batch_of(0, 0, &rows)).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT * FROM ours ORDER BY id"), server.sql("SELECT * FROM theirs ORDER BY id"));
    let rows = [
        r#"{"id":5,"Items":[{"sku":"a","n":2},{"SKU":"b"}],"t":{"a":1}}"#,
        r#"{"items":7}"#,
        r#"{"items":[{"other":1}]}"#,
        r#"{"user":{"other":1}}"#,
        r#"{"items":{"sku":["a"],"n":[1,2]}}"#,
        r#"{"j":[1]}"#,
    ];
    assert_eq!(indexes(&destination.write(&batch_of(1, 4, &rows)).await.unwrap()), [1, 2, 3, 4, 5]);
    assert_eq!(server.sql("SELECT items.sku, items.n, t.e FROM ours WHERE id = 5"), "['a','b']|[2,0]|x(\n");
}

#[tokio::test]
async fn a_value_that_does_not_fit_is_rounded_widens_its_column_or_is_put_aside() {
    let Some(server) = Server::start() else { return };
    server.execute("CREATE TABLE own (f Float32, t DateTime('UTC')) ENGINE = Memory");
    let batch = batch_of(0, 0, &[r#"{"f":52.5200066,"t":"2024-01-02T10:00:00.5Z"}"#]);
    assert_eq!(indexes(&server.open_with("own", &[AT_LEAST_ONCE]).write(&batch).await.unwrap()), [0]);
    assert_eq!(
        server.open_with("own", &[AT_LEAST_ONCE, ("rounding", "true")]).write(&batch).await,
        Ok(vec![])
    );
    assert_eq!(server.sql("SELECT * FROM own"), "52.520008|2024-01-02 10:00:00\n");
    let values = [r#"{"id":1,"n":5}"#, r#"{"id":2,"n":"01234","a.b":1}"#, r#"{"id":3,"n":5.5}"#];
    for size in 1..=3 {
        for (number, chunk) in (0..).zip(values.chunks(size)) {
            assert_eq!(
                server.open_with(&format!("t{size}"), &[]).write(&batch_of(number, 0, chunk)).await,
                Ok(vec![])
            );
        }
        let rows = server.sql(&format!("SELECT id, n, _overflow FROM t{size} ORDER BY id"));
        assert_eq!(
            rows.lines().collect::<Vec<_>>(),
            [r"1|5|\N", r#"2|\N|{"n":"01234","a.b":1}"#, r"3|5.5|\N"]
        );
    }
}

#[tokio::test]
async fn a_row_on_which_a_view_fails_is_rejected_for_any_error_code() {
    let Some(server) = Server::start() else { return };
    server.execute("CREATE TABLE entry (n UInt64) ENGINE = Null");
    server.execute("CREATE MATERIALIZED VIEW v ENGINE = Memory AS SELECT repeat('x', n) AS text FROM entry");
    let batch = batch_of(0, 0, &[r#"{"n":1}"#, r#"{"n":99999999}"#, r#"{"n":2}"#]);
    assert_eq!(indexes(&server.open_with("entry", &[AT_LEAST_ONCE]).write(&batch).await.unwrap()), [1]);
    assert_eq!(server.sql("SELECT text FROM v ORDER BY 1"), "x\nxx\n");
}

#[tokio::test]
async fn a_preview_finds_all_rejections_and_a_stop_stores_the_rows_before_the_first() {
    let Some(server) = Server::start() else { return };
    server.execute(
        "CREATE TABLE own (p Int8, s String) ENGINE = MergeTree PARTITION BY p ORDER BY toUInt8(s) \
         SETTINGS non_replicated_deduplication_window = 100",
    );
    let batch = stopping(batch_of(
        0,
        0,
        &[r#"{"p":1,"s":"1","new":true}"#, r#"{"p":2,"s":"?"}"#, r#"{"p":1,"s":"3"}"#, r#"{"p":999}"#],
    ));
    let forecast = server.open_with("own", &[]).preview(&batch).await.unwrap();
    assert_eq!(indexes(&forecast.rejections), [1, 3]);
    assert_eq!(forecast.columns[2].kind, "Nullable(Bool)");
    assert_eq!(server.sql("SELECT name FROM system.columns WHERE database = 'default'"), "p\ns\n");
    for _ in 0..2 {
        assert_eq!(indexes(&server.open_with("own", &[]).write(&batch).await.unwrap()), [1]);
    }
    assert_eq!(server.sql("SELECT * FROM own"), "1|1|true\n");
}

/// Changes the type of a column after the delivery has read the table's definition.
struct Altering(Arc<Server>, AtomicBool);

impl Decoder for Altering {
    fn value<'a>(&'a self, _: &'a Record) -> Result<Decoded<'a>, RowError> {
        if !self.1.swap(true, Ordering::Relaxed) {
            self.0.execute("ALTER TABLE t MODIFY COLUMN n Nullable(Float64)");
        }
        Ok(Decoded::Row { row: vec![("n".into(), Value::Long(2))], columns: None })
    }

    fn key<'a>(&'a self, _: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        Ok(None)
    }
}

#[tokio::test]
async fn rows_are_not_misread_while_another_task_changes_a_type() {
    let Some(server) = Server::start().map(Arc::new) else { return };
    let mut destination = server.open_with("t", &[]);
    assert_eq!(destination.write(&batch_of(0, 0, &[r#"{"n":1}"#])).await, Ok(vec![]));
    let batch =
        Batch { decoder: Box::new(Altering(Arc::clone(&server), false.into())), ..batch_of(1, 1, &[""]) };
    let result = destination.write(&batch).await;
    assert!(matches!(result, Err(Failure::Unavailable(_))), "{result:?}");
    assert_eq!(destination.write(&batch).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT n FROM t ORDER BY n"), "1\n2\n");
}

#[tokio::test]
async fn added_columns_follow_a_schema() {
    let Some(server) = Server::start() else { return };
    for (number, kind, scale, value) in [(0, "int32", "2", "7"), (1, "string", "4", r#""x""#)] {
        let decimal = format!(
            r#""name":"org.apache.kafka.connect.data.Decimal","parameters":{{"scale":"{scale}","connect.decimal.precision":"12"}}"#
        );
        let fields = format!(r#"[{{"field":"a","type":"{kind}"}},{{"field":"d","type":"bytes",{decimal}}}]"#);
        let record = format!(
            r#"{{"schema":{{"type":"struct","fields":{fields}}},"payload":{{"a":{value},"d":"BNI="}}}}"#
        );
        assert_eq!(server.open_with("t", &[]).write(&batch_of(number, 0, &[&record])).await, Ok(vec![]));
    }
    assert_eq!(server.sql("SELECT * FROM t ORDER BY a"), "7|12.34\nx|0.1234\n");
}

#[tokio::test]
async fn a_long_fraction_widens_its_column_and_a_distant_time_names_the_remedy() {
    let Some(server) = Server::start() else { return };
    let first = batch_of(0, 0, &[r#"{"n":0}"#, r#"{"n":0.0012345678901234567}"#]);
    assert_eq!(server.open_with("numbers", &[]).write(&first).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT max(n), count(_overflow) FROM numbers"), "0.001234567890123457|1\n");
    server.execute("ALTER TABLE numbers ADD COLUMN d Nullable(Date32)");
    let second = batch_of(1, 2, &[r#"{"d":"9999-12-31"}"#, r#"{"n":"x"}"#]);
    let mut destination =
        server.open_with("numbers", &[("overflow.column", "none"), ("column.types", "n:string")]);
    let rejections = destination.write(&second).await.unwrap();
    assert_eq!(rejections.iter().filter(|it| it.reason.contains("ALTER TABLE")).count(), 2, "{rejections:?}");
}

#[tokio::test]
async fn a_list_or_a_map_with_a_null_that_its_column_lacks_is_put_aside_or_rejected() {
    let Some(server) = Server::start() else { return };
    let columns = "id Int8, a Array(Array(Int8)), m Map(String, Int8), p Point, n Array(Nullable(Int8))";
    let rows = [
        r#"{"id":0,"a":null,"n":[1,null]}"#,
        r#"{"id":1,"a":[[1,null]]}"#,
        r#"{"id":2,"a":[null]}"#,
        r#"{"id":3,"m":{"k":null}}"#,
        r#"{"id":4,"p":[1,null]}"#,
    ];
    let batch = batch_of(0, 0, &rows);
    server.execute(&format!("CREATE TABLE strict ({columns}) ENGINE = Memory"));
    let rejections = server.open_with("strict", &[AT_LEAST_ONCE]).write(&batch).await.unwrap();
    assert_eq!(indexes(&rejections), [1, 2, 3, 4]);
    assert_eq!(server.sql("SELECT a, n FROM strict"), "[]|[1,NULL]\n");
    server.execute(&format!("CREATE TABLE aside ({columns}, _overflow String) ENGINE = Memory"));
    assert_eq!(server.open_with("aside", &[AT_LEAST_ONCE]).write(&batch).await, Ok(vec![]));
    assert_eq!(
        server.sql("SELECT a, _overflow FROM aside WHERE id > 0 ORDER BY id").lines().collect::<Vec<_>>(),
        [r#"[]|{"a":[[1,null]]}"#, r#"[]|{"a":[null]}"#, r#"[]|{"m":{"k":null}}"#, r#"[]|{"p":[1,null]}"#]
    );
    assert_eq!(batch.overflows.counts(|_| true)["a"], 2);
}

#[tokio::test]
async fn a_declaration_takes_effect_or_is_refused() {
    let Some(server) = Server::start() else { return };
    let first = batch_of(0, 0, &[r#"{"id":0,"s":"1","o":{"n":1}}"#]);
    assert_eq!(server.open_with("t", &[]).write(&first).await, Ok(vec![]));
    for types in ["s:long", "s:timestamptz(ms)", "o:double"] {
        let refusal = server.open_with("t", &[("column.types", types)]).check_declarations().await;
        assert!(refusal.is_err_and(|why| why.to_string().contains("ALTER TABLE")), "{types}");
    }
    let settings = [NEW, ("column.types", "id:int, s:string, o.n:long")];
    let mut destination = server.open_with("t", &settings);
    assert_eq!(destination.check_declarations().await, Ok(()));
    let batch = batch_of(1, 1, &[r#"{"id":1,"o":{"n":"007"}}"#, r#"{"id":2,"o":{"n":9.6}}"#]);
    assert_eq!(destination.write(&declared(&settings, batch).await).await, Ok(vec![]));
    assert_eq!(
        server.sql("SELECT o, _overflow FROM t WHERE id > 0 ORDER BY id").lines().collect::<Vec<_>>(),
        [r#"{"n":7}|\N"#, r#"\N|{"o":{"n":9.6}}"#]
    );
}
