//! How values reach new and existing tables of a real PostgreSQL.

use admin::deliveries::{Description, OverflowedField};
use delivery::destination::Failure;
use delivery::destinations::postgres;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::changes::keyed;
use super::{DEBEZIUM, NEW, PASSWORD, Server, UPSERT, open};
use crate::sinks::{declared, indexes};
use crate::support::{batch, batch_of};

#[tokio::test]
async fn new_and_existing_tables_take_real_data() {
    let Some(server) = Server::start() else { return };
    many_tables_share_four_connections(&server).await;
    misfits_go_to_the_overflow_column(&server).await;
    rounding_needs_its_setting(&server).await;
    names_match_without_case(&server).await;
    the_sources_definition_replaces_a_schema(&server).await;
    columns_follow_the_schema(&server).await;
    rounding_assigns_typed_values_as_the_server_does(&server).await;
    a_string_with_a_schema_is_the_text_of_a_json_column(&server).await;
    errors_say_what_is_wrong_with_a_key(&server).await;
    floats_and_times_become_text_as_at_the_source(&server).await;
    only_errors_that_need_a_row_reject_it(&server).await;
    policies_and_views_take_rows(&server).await;
    a_preview_changes_nothing(&server).await;
}

async fn many_tables_share_four_connections(server: &Server) {
    let context = crate::sinks::local();
    let url = format!("postgres://127.0.0.1:{}/postgres", server.port);
    let write = async |number: u128| {
        let table = format!("many_{number}");
        let settings = [("user", "weir"), ("secret.password", PASSWORD), ("table", &table)];
        let mut batch = batch_of(0, 0, &[r#"{"n":1}"#]);
        batch.plan.delivery_id.0 = number;
        let mut destination = crate::sinks::open(postgres::open, &url, &settings, &context);
        assert_eq!(destination.write(&batch).await, Ok(vec![]));
        destination
    };
    let _destinations = join_all((0..12).map(&write)).await;
    assert_eq!(
        server.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'weir'").await,
        "4"
    );
}

async fn misfits_go_to_the_overflow_column(server: &Server) {
    let values = [
        r#"{"n":12345}"#,
        r#"{"n":"01234"}"#,
        r#"{"n":"1e3","xmin":1}"#,
        r#"{"n":"2.5"}"#,
        r#"{"n":9.99,"_overflow":1}"#,
    ];
    for size in [1, 5] {
        let table = format!("codes_{size}");
        let mut destination = open(server.port, &table, &[NEW]);
        for (part, number) in values.chunks(size).zip(0..) {
            assert_eq!(destination.write(&batch_of(number, number as i64, part)).await, Ok(vec![]));
        }
        let expected = r#"12345|-;-|{"n": "01234"};-|{"n": "1e3", "xmin": 1};2.5|-;9.99|{"_overflow": 1}"#;
        assert_eq!(server.sql(&format!("TABLE {table}")).await, expected);
    }
    server.sql("CREATE TABLE users_own (n int)").await;
    for (table, settings) in [("users_own", &[NEW][..]), ("old", &[])] {
        let rejections =
            open(server.port, table, settings).write(&batch_of(0, 0, &values[..2])).await.unwrap();
        assert_eq!(indexes(&rejections), [1]);
        assert_eq!(server.sql(&format!("TABLE {table}")).await, "12345");
    }
}

async fn rounding_needs_its_setting(server: &Server) {
    let value = r#"{"r":52.5200066,"d":1.25,"t":"2024-01-01T00:00:00.123456789Z"}"#;
    for (table, rounding, column, rejected) in [
        ("exact", "false", "", &[0, 1][..]),
        ("rounded", "true", "", &[1]),
        ("with_both", "false", ", _overflow json", &[1]),
    ] {
        let columns = "id numeric(1,-1) PRIMARY KEY, r real, d numeric(3,1), t timestamp(3)";
        server.sql(&format!("CREATE TABLE {table} ({columns}{column})")).await;
        let mut destination = open(server.port, table, &[UPSERT, &[("rounding", rounding)]].concat());
        assert_eq!(
            indexes(&destination.write(&batch(0, keyed(&[(10, value), (11, "{}")]))).await.unwrap()),
            rejected
        );
    }
    let row = "10|52.520008|1.3|2024-01-01 00:00:00.123";
    assert_eq!(server.sql("TABLE rounded").await, row);
    assert_eq!(server.sql("TABLE with_both").await, format!("{row}|{value}"));
}

async fn names_match_without_case(server: &Server) {
    server.sql("CREATE SCHEMA sales").await;
    for (table, settings, expected) in [
        ("sales.orders", &[NEW][..], "1|New"),
        ("ignoring", &[("schema.evolution", "ignore")], "1|New"),
        ("cased", &[NEW, ("names.ignore.case", "false")], "1|Old"),
    ] {
        let columns = "id int PRIMARY KEY, customerName text";
        server.sql(&format!("CREATE TABLE {table} ({columns}); INSERT INTO {table} VALUES (1, 'Old')")).await;
        let mut destination = open(server.port, table, &[settings, &[("mode", "upsert")]].concat());
        let rejections =
            destination.write(&batch(0, keyed(&[(1, r#"{"customerName":"New"}"#)]))).await.unwrap();
        assert_eq!(rejections.is_empty(), expected == "1|New");
        assert_eq!(server.sql(&format!("TABLE {table}")).await, expected);
    }
    assert!(open(server.port, "Cased", &[NEW]).test().await.unwrap_err().to_string().contains("lower case"));
}

async fn the_sources_definition_replaces_a_schema(server: &Server) {
    let samples = [
        ("date", json!(-735_160), "0044-03-15 BC"),
        ("time(3)", json!(36_000_123), "10:00:00.123"),
        ("time", json!(86_400_000_000_i64), "24:00:00"),
        ("timestamp(3)", json!(-1), "1969-12-31 23:59:59.999"),
        ("timestamp", json!(9_223_372_036_825_200_000_i64), "infinity"),
        ("timestamptz", json!("+12345-01-01T00:00:00.000000Z"), "12345-01-01 00:00:00+00"),
        ("interval", json!(-1_500_000), "-00:00:01.5"),
        ("numeric(10,2)[]", json!(["BNI=", null]), "{12.34,NULL}"),
        ("numeric", json!({"scale": 3, "value": "AU0="}), "0.333"),
        ("numeric(5,1)", json!("NAN"), "NaN"),
        ("bit", json!(true), "1"),
        ("bit(10)", json!("AQ=="), "0000000001"),
        ("oid", json!(4_294_967_295_u32), "4294967295"),
        ("point", json!({"x": 1.5, "y": -2.0, "srid": null}), "(1.5,-2)"),
        ("hstore", json!(r#"{"a":"\"","b":null}"#), r#""a"=>"\"", "b"=>NULL"#),
        ("int GENERATED ALWAYS AS (id * 2) STORED", json!(2), "2"),
        ("int GENERATED ALWAYS AS IDENTITY", json!(7), "7"),
    ];
    let columns: Vec<_> = samples.iter().enumerate().map(|(at, it)| format!("c{at} {}", it.0)).collect();
    server
        .sql(&format!(
            "CREATE EXTENSION hstore; CREATE TABLE bare ({}, id int PRIMARY KEY)",
            columns.join(", ")
        ))
        .await;
    let after: Value = samples.iter().enumerate().map(|(at, it)| (format!("c{at}"), it.1.clone())).collect();
    let event = |after: &Value| json!({"op": "r", "after": after}).to_string();
    let in_millis = json!({"c4": 1_704_189_600_000_i64});
    let records = keyed(&[(1, event(&after)), (1, event(&after)), (2, event(&in_millis))]);
    let rejections = open(server.port, "bare", DEBEZIUM).write(&batch(0, records)).await.unwrap();
    assert_eq!(indexes(&rejections), [2], "{rejections:?}");
    assert_eq!(server.sql("TABLE bare").await, samples.map(|it| it.2).join("|") + "|1");
}

async fn columns_follow_the_schema(server: &Server) {
    let event = |code: Value, scale: &str, precision: &str| {
        let fields = json!([
            {"field": "code", "type": if code.is_string() { "string" } else { "int32" }},
            {"field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal",
                "parameters": {"scale": scale, "connect.decimal.precision": precision}},
            {"field": "tree", "type": "string", "name": "io.debezium.data.Json"},
            {"field": "took", "type": "int64", "name": "io.debezium.time.MicroDuration"},
            {"field": "ints", "type": "array", "items": {"type": "int32"}},
        ]);
        let payload = json!({"code": code, "price": "BNI=", "tree": "[1]", "took": 1_000_000, "ints": [1]});
        json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()
    };
    let records = keyed(&[(1, event(json!(7), "2", "10")), (2, event(json!("007"), "4", "12"))]);
    for size in [1, 2] {
        let table = format!("follows_{size}");
        let mut destination = open(server.port, &table, UPSERT);
        for (part, number) in records.chunks(size).zip(0..) {
            assert_eq!(destination.write(&batch(number, part.to_vec())).await, Ok(vec![]));
        }
        let rows =
            server.sql(&format!("SELECT code, price, tree ->> 0, took, ints FROM {table} ORDER BY id")).await;
        assert_eq!(rows, "7|12.3400|1|00:00:01|{1};007|0.1234|1|00:00:01|{1}");
    }
    let bare = keyed(&[(1, r#"{"op":"c","after":{"code":7}}"#), (2, r#"{"op":"c","after":{"code":"x"}}"#)]);
    assert_eq!(open(server.port, "follows", DEBEZIUM).write(&batch(0, bare)).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE follows ORDER BY id").await, "1|7;2|x");
}

async fn only_errors_that_need_a_row_reject_it(server: &Server) {
    let setup = "CREATE TABLE looked_up (n int); CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql \
        AS 'BEGIN RAISE no_data_found; END'; \
        CREATE TRIGGER a BEFORE INSERT ON looked_up FOR EACH ROW WHEN (NEW.n = 2) EXECUTE FUNCTION fail()";
    server.sql(setup).await;
    let mut destination = open(server.port, "looked_up", &[]);
    let values = [r#"{"n":1}"#, r#"{"n":2}"#, r#"{"n":3}"#];
    assert_eq!(indexes(&destination.write(&batch_of(0, 0, &values)).await.unwrap()), [1]);
    server.sql("CREATE TRIGGER b BEFORE INSERT ON looked_up EXECUTE FUNCTION fail()").await;
    assert!(matches!(destination.write(&batch_of(1, 3, &values)).await, Err(Failure::Refused(_))));
    assert_eq!(server.sql("TABLE looked_up").await, "1;3");
}

async fn policies_and_views_take_rows(server: &Server) {
    let setup = "GRANT CREATE ON SCHEMA public TO app; CREATE TABLE guarded (id int, n int DEFAULT 5, number serial); \
        GRANT INSERT ON guarded TO app; ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; \
        CREATE POLICY small ON guarded WITH CHECK (id < 9); CREATE VIEW seen AS SELECT id, n FROM guarded";
    server.sql(&format!("CREATE USER app PASSWORD '{PASSWORD}'; {setup}")).await;
    let mut destination = open(server.port, "guarded", &[("user", "app")]);
    let first = batch_of(0, 0, &[r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":9}"#]);
    assert!(
        matches!(destination.write(&first).await, Err(Failure::Refused(why)) if why.contains("sequence"))
    );
    server.sql("GRANT USAGE ON guarded_number_seq TO app").await;
    assert_eq!(indexes(&destination.write(&first).await.unwrap()), [2]);

    assert!(open(server.port, "seen", UPSERT).test().await.unwrap_err().to_string().contains("key.fields"));
    let mut view = open(server.port, "seen", &[UPSERT, &[("key.fields", "id")]].concat());
    assert_eq!(view.write(&batch(0, keyed(&[(1, r#"{"n":6}"#), (2, ""), (3, "{}")]))).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE seen ORDER BY id").await, "1|6;3|5");
}

async fn a_preview_changes_nothing(server: &Server) {
    server.sql("CREATE TABLE tried (n int CHECK (n > 0))").await;
    let batch = batch_of(0, 0, &[r#"{"n":1}"#, r#"{"n":0,"s":"a"}"#, r#"{"n":"x"}"#, r#"{"n":2}"#]);
    for (table, columns, rejected) in [
        ("tried", "n integer false, s text true", &[1, 2][..]),
        ("tried_new", "n bigint true, s text true, _overflow jsonb true", &[]),
    ] {
        let forecast = open(server.port, table, &[NEW]).preview(&batch).await.unwrap();
        let shown: Vec<_> =
            forecast.columns.iter().map(|it| format!("{} {} {}", it.name, it.kind, it.is_changed)).collect();
        assert_eq!(shown.join(", "), columns);
        assert_eq!(indexes(&forecast.rejections), rejected);
        assert_eq!(forecast.notes.iter().any(|it| it.contains("_overflow")), rejected.is_empty());
    }
    assert_eq!(
        server.sql("TABLE tried; SELECT relname, relnatts FROM pg_class WHERE relname ~ '^tried'").await,
        "tried|1"
    );
}

async fn floats_and_times_become_text_as_at_the_source(server: &Server) {
    let samples = [
        ("double", "", json!(1.0), "1"),
        ("double", "", json!(1e15), "1e+15"),
        ("double", "", json!(-0.000_012), "-1.2e-05"),
        ("float", "", json!(0.1), "0.1"),
        ("float", "", json!(1_234_567.0), "1.234567e+06"),
        ("int32", "Date", json!(-735_160), "0044-03-15 BC"),
        ("int64", "MicroTime", json!(1_500_000), "00:00:01.5"),
        ("int64", "MicroTimestamp", json!(120_000), "1970-01-01 00:00:00.12"),
        ("string", "ZonedTimestamp", json!("2024-01-01T02:00:00+02:00"), "2024-01-01 00:00:00+00"),
    ];
    let event = |is_text: bool| {
        let mut fields = Vec::new();
        let mut payload = json!({});
        for (at, (kind, name, value, _)) in samples.iter().enumerate() {
            let name = (!is_text && !name.is_empty()).then(|| format!("io.debezium.time.{name}"));
            fields.push(json!({"field": format!("c{at}"), "type": if is_text { "string" } else { kind }, "name": name}));
            payload[format!("c{at}")] = if is_text { json!("x") } else { value.clone() };
        }
        json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()
    };
    let records = keyed(&[(1, event(false)), (2, event(true))]);
    let expected =
        format!("1|{};2{}", samples.each_ref().map(|it| it.3).join("|"), "|x".repeat(samples.len()));
    server.sql("ALTER USER weir SET TimeZone = 3; ALTER USER weir SET DateStyle = German").await;
    for size in [1, 2] {
        let table = format!("texts_{size}");
        for (part, number) in records.chunks(size).zip(0..) {
            assert_eq!(
                open(server.port, &table, UPSERT).write(&batch(number, part.to_vec())).await,
                Ok(vec![])
            );
        }
        assert_eq!(server.sql(&format!("TABLE {table} ORDER BY id")).await, expected);
    }
    let bare = keyed(&[(1, r#"{"op":"c","after":{"n":1.5}}"#), (2, r#"{"op":"c","after":{"n":"x"}}"#)]);
    assert_eq!(open(server.port, "texts", DEBEZIUM).write(&batch(0, bare)).await, Ok(vec![]));
    assert_eq!(server.sql("ALTER USER weir RESET ALL; TABLE texts ORDER BY id").await, "1|1.5;2|x");
}

async fn a_string_with_a_schema_is_the_text_of_a_json_column(server: &Server) {
    let schema = json!({"type": "struct", "fields": [{"field": "v", "type": "string"}]});
    let event = |text: &str| json!({"schema": schema, "payload": {"v": text}}).to_string();
    server.sql("CREATE TABLE trees (id serial, v jsonb)").await;
    let batch = batch_of(0, 0, &[&event(r#"{"a":1}"#), &event("word"), r#"{"v":"[]"}"#]);
    assert_eq!(open(server.port, "trees", &[NEW]).write(&batch).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT jsonb_typeof(v) FROM trees ORDER BY id").await, "object;string;string");
}

async fn errors_say_what_is_wrong_with_a_key(server: &Server) {
    let batch = crate::sinks::keyed_batch(0, &[r#"{"id":1}|{}"#, r#"{"id":1,"t":2}|{}"#]);
    let rejections = open(server.port, "grown", UPSERT).write(&batch).await.unwrap();
    assert!(rejections[0].reason.contains(r#"has the fields ["id", "t"]"#), "{rejections:?}");
    server.sql("CREATE TABLE late (id int PRIMARY KEY DEFERRABLE)").await;
    assert!(open(server.port, "late", UPSERT).test().await.unwrap_err().to_string().contains("DEFERRABLE"));
}

async fn rounding_assigns_typed_values_as_the_server_does(server: &Server) {
    let fields = json!([
        {"field": "d", "type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
        {"field": "f", "type": "double"},
        {"field": "n", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "1"}},
        {"field": "v", "type": "string"},
    ]);
    let events = ["ä    ", "abcd"].map(|text| {
        let payload = json!({"d": -1, "f": 2.5, "n": "GQ==", "v": text});
        json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()
    });
    server.sql("CREATE TABLE narrow (d date, f int, n int, v varchar(3))").await;
    for (number, rounding, rejected) in [(0, "false", vec![0, 1]), (1, "true", vec![1])] {
        let batch = batch_of(number, 0, &[&events[0], &events[1]]);
        let mut destination = open(server.port, "narrow", &[NEW, ("rounding", rounding)]);
        assert_eq!(indexes(&destination.write(&batch).await.unwrap()), rejected);
    }
    server
        .sql("INSERT INTO narrow SELECT timestamp '1969-12-31 23:59:59.999', 2.5::float8, 2.5, 'ä    '")
        .await;
    assert_eq!(server.sql("SELECT count(*) FROM narrow GROUP BY d, f, n, v").await, "2");
}

#[tokio::test]
async fn the_statements_of_an_overflow_problem_bring_the_values_into_their_columns() {
    let Some(server) = Server::start() else { return };
    let batch = batch_of(0, 0, &[r#"{"id":1,"n":1,"e":1}"#, r#"{"id":2,"n":"x","e":2,"E":3}"#]);
    assert_eq!(open(server.port, "Mixed", &[NEW]).write(&batch).await, Ok(vec![]));
    let field = |(field, rows)| OverflowedField { table: "Mixed".into(), field, rows, topic: String::new() };
    let settings = [("to", "postgres://db"), ("schema", "public"), ("table", "!{topic:1}")];
    let description = Description {
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        overflowed_fields: batch.overflows.counts(|_| true).into_iter().map(field).collect(),
        ..Description::default()
    };
    server.sql(r#"ALTER TABLE "Mixed" ALTER n SET DEFAULT 0"#).await;
    server.sql(description.overflow_problems()[0].split('`').nth(1).unwrap()).await;
    let later = batch_of(1, 2, &[r#"{"id":3,"n":[],"E":4}"#]);
    assert_eq!(open(server.port, "Mixed", &[NEW]).write(&later).await, Ok(vec![]));
    let rows = server.sql(r#"SELECT n, e, "E" FROM "Mixed" ORDER BY id"#).await;
    assert_eq!(rows, r#"1|1|-;"x"|2|3;[]|-|4"#);
}

#[tokio::test]
async fn a_declaration_leaves_a_field_alone_whose_name_differs_in_case() {
    let Some(server) = Server::start() else { return };
    let settings = [NEW, ("column.types", "E:timestamptz(ms)")];
    let batch = declared(&settings, batch_of(0, 0, &[r#"{"e":"trade","E":1672515782136}"#])).await;
    assert_eq!(open(server.port, "trades", &settings).write(&batch).await, Ok(vec![]));
    assert_eq!(server.sql(r#"SELECT e, pg_typeof("E") FROM trades"#).await, "trade|timestamp with time zone");
}

#[tokio::test]
async fn a_declaration_takes_effect_or_is_refused() {
    let Some(server) = Server::start() else { return };
    let first = batch_of(0, 0, &[r#"{"id":0,"s":"1","o":{"n":1},"x":1.5}"#]);
    assert_eq!(open(server.port, "t", &[NEW]).write(&first).await, Ok(vec![]));
    for types in ["s:long", "s:timestamptz(ms)", "s:json", "s.n:long", "o:long", "o:string", "o:binary"] {
        let refusal = open(server.port, "t", &[NEW, ("column.types", types)]).check_declarations().await;
        assert!(refusal.is_err_and(|why| why.to_string().contains("ALTER TABLE")), "{types}");
    }
    let fixed = [NEW, ("column.types", "id:string"), ("schema.evolution", "add")];
    assert!(open(server.port, "t", &fixed).check_declarations().await.is_err());
    let settings = [NEW, ("column.types", "id:string, s:string, x:double, o.n:long, o.at:timestamptz(ms)")];
    let mut destination = open(server.port, "t", &settings);
    assert_eq!(destination.check_declarations().await, Ok(()));
    let values = [r#"{"id":1,"o":{"n":"007","at":0}}"#, r#"{"id":2,"o":{"n":9.6,"other":1}}"#];
    let batch = declared(&settings, batch_of(1, 1, &values)).await;
    assert_eq!(destination.write(&batch).await, Ok(vec![]));
    assert_eq!(
        server.sql("SELECT o, _overflow FROM t WHERE id > '0' ORDER BY id").await,
        r#"{"n": 7, "at": "1970-01-01T00:00:00Z"}|-;-|{"o": {"n": 9.6, "other": 1}}"#
    );
    assert_eq!(batch.overflows.counts(|_| true)["o"], 1);
}

#[tokio::test]
async fn a_key_with_leading_zeros_does_not_replace_the_row_of_its_number() {
    let Some(server) = Server::start() else { return };
    let values = [r#"{"id":7,"name":"bolt"}"#, r#"{"id":"007","name":"nut"}"#];
    for size in [1, 2] {
        let table = format!("parts_{size}");
        let mut destination = open(server.port, &table, &[UPSERT, &[("key.fields", "id")]].concat());
        let mut rejections = Vec::new();
        for (part, number) in values.chunks(size).zip(0..) {
            rejections.extend(destination.write(&batch_of(number, number as i64, part)).await.unwrap());
        }
        assert!(matches!(&rejections[..], [it] if it.reason.contains("would change")), "{rejections:?}");
        assert_eq!(server.sql(&format!("TABLE {table}")).await, "7|bolt");
    }
}

#[tokio::test]
async fn a_json_column_that_may_have_the_names_of_branches_keeps_them() {
    let Some(server) = Server::start() else { return };
    let comment = "Added by Weir, which widens its type if a value needs it";
    server.sql(&format!("CREATE TABLE old (id int, v jsonb); COMMENT ON COLUMN old.v IS '{comment}'")).await;
    let batch = crate::sinks::values::Topic::of_nested_unions(&[1]).batch(0, 0..1).await;
    for table in ["old", "created"] {
        assert_eq!(open(server.port, table, &[NEW]).write(&batch).await, Ok(vec![]));
        assert_eq!(server.sql(&format!("SELECT v -> 's' FROM {table}")).await, r#"{"string": "paid"}"#);
    }
}
