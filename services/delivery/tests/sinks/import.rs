//! Imports of connectors. Each complete definition must open its destination.

use std::sync::Arc;

use delivery::batch::{Decoded, Decoder};
use delivery::decoding::Decoding;
use delivery::definition::Definition;
use delivery::import::{self, Imported, Request, Severity};
use serde_json::json;

use crate::support;

const JDBC: &str = "connector.class=io.confluent.connect.jdbc.JdbcSinkConnector; \
    connection.url=jdbc:postgresql://127.0.0.1/shop?user=u&password=hunter2";
const DEBEZIUM: &str = "connector.class=io.debezium.connector.jdbc.JdbcSinkConnector; connection.username=u; \
    connection.password=hunter2; connection.url=jdbc:postgresql://127.0.0.1/shop; insert.mode=upsert; \
    primary.key.mode=record_key";
const S3: &str = "connector.class=io.confluent.connect.s3.S3SinkConnector; s3.bucket.name=lake; aws.access.key.id=a; \
    aws.secret.access.key=hunter2";
const ICEBERG: &str = "connector.class=org.apache.iceberg.connect.IcebergSinkConnector; iceberg.tables=db.t; \
    iceberg.catalog.uri=http://127.0.0.1:1/; iceberg.catalog.credential=id:hunter2";
const SEARCH: &str =
    "connector.class=ElasticsearchSink; connection.url=http://u:hunter2,x@127.0.0.1:1,http://u:hunter2@b";
const CLICKHOUSE: &str =
    "connector.class=ClickHouseSinkConnector; hostname=127.0.0.1; ssl=false; password=hunter2";
const HTTP: &str = "connector.class=io.confluent.connect.http.HttpSinkConnector; http.api.url=http://127.0.0.1:1/${topic}?k=hunter2";
const AIVEN_HTTP: &str =
    "connector.class=io.aiven.kafka.connect.http.HttpSinkConnector; http.url=http://127.0.0.1:1/";
const ROUTER: &str = "transforms=a; a.type=RegexRouter";

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("; ").filter_map(|it| it.split_once('='))
}

/// `a.` and `b.` stand for `transforms.a.` and `transforms.b.`.
fn imported(base: &str, more: &str) -> Imported {
    let full = |name: &str| {
        if matches!(name.get(..2), Some("a." | "b.")) {
            format!("transforms.{name}")
        } else {
            name.to_owned()
        }
    };
    let settings = pairs("name=old; topics=t").chain(pairs(base)).chain(pairs(more));
    let json: serde_json::Value = settings.map(|(name, value)| (full(name), value)).collect();
    let imported = import::translate(json.to_string().as_bytes(), Request::default()).unwrap();
    assert!(!imported.properties().contains("hunter2"), "{}", imported.properties());
    imported
}

fn opened(imported: &Imported) -> Definition {
    let text = imported.properties();
    assert!(imported.is_complete(), "{text}");
    let mut settings = imported.settings.clone();
    for (name, value) in settings.iter_mut().filter(|(_, value)| value.starts_with("${")) {
        *value = if name == "secret.headers" { "{}" } else { "a=b" }.to_owned();
    }
    settings.insert("defaults".to_owned(), "0.3".to_owned());
    let definition = Definition::parse(&imported.name, &settings).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut context = support::context(&["loopback", "s3://lake/"]);
    let bucket =
        (context.open_bucket)(&format!("file://{}", dir.path().display()), &Default::default()).unwrap();
    context.open_bucket = Arc::new(move |_, _| Ok(bucket.clone()));
    if let Err(why) = delivery::destinations::open(&definition, &context) {
        panic!("{why}\n{text}");
    }
    definition
}

fn check(base: &str, more: &str, expected: &str) {
    let imported = imported(base, more);
    opened(&imported);
    for (name, value) in pairs(expected) {
        assert_eq!(imported.settings.get(name).map_or("", String::as_str), value, "{name} of {more}");
    }
}

#[tokio::test]
async fn jdbc_sinks_keep_their_tables_keys_and_policy() {
    check(
        JDBC,
        "",
        "to=postgres://127.0.0.1/shop; table=t; user=u; from=group:connect-old; on.reject=stop; mode=",
    );
    check(JDBC, "errors.tolerance=ALL; consumer.override.group.id=g", "on.reject=dead-letter; from=group:g");
    check(
        JDBC,
        "connection.url=jdbc:postgresql://127.0.0.1/a?user=u; connection.password=${file:/a:b}",
        "secret.password=${file:/a:b}",
    );
    check(JDBC, "connection.url=jdbc:postgresql://127.0.0.1/?user=u", "to=postgres://127.0.0.1/u");
    check(JDBC, "topics=db.sales.Orders", "schema=sales; table=Orders");
    check(
        JDBC,
        "insert.mode=upsert; pk.mode=record_value; pk.fields=a, b",
        "mode=upsert; key.fields=a,b; tombstones=skip",
    );
    check(JDBC, "pk.mode=kafka; pk.fields=a,b,c", "metadata.columns=topic:a, partition:b, offset:c");
    check(
        DEBEZIUM,
        "topics=db.sales.Orders; delete.enabled=true",
        "table=db_sales_orders; mode=debezium; jq=; truncates=skip",
    );
    check(
        DEBEZIUM,
        "topics=a.b,c",
        r#"topic.pattern=a\.b|c; table=!{topic|lower}; tombstones=skip; jq=select(.op != "d")"#,
    );
}

#[tokio::test]
async fn the_source_of_an_envelope_names_the_table_of_debeziums_sink() {
    for (more, expected) in [
        ("${source.table}", "schema=; table=!{field:source.table|lower}; mode=debezium"),
        ("Raw.${topic}_${source.table}", "schema=raw; table=t_!{field:source.table|lower}"),
        (
            "${source.db}.${source.schema}.${source.table}; quote.identifiers=true",
            "schema=!{field:source.schema}; table=!{field:source.table}",
        ),
    ] {
        check(DEBEZIUM, &format!("collection.name.format={more}"), expected);
    }
}

#[tokio::test]
async fn lakes_keep_their_paths_and_partitions() {
    check(
        S3,
        "s3.compression.type=gzip",
        "to=s3://lake; prefix=topics/t/partition=!{partition}/; file.extension=.json.gz",
    );
    check(
        S3,
        "topics=a,b; topics.dir=; partitioner.class=FieldPartitioner; partition.field.name=c",
        "prefix=!{topic}/c=!{field:c}/",
    );
    check(
        S3,
        "partitioner.class=TimeBasedPartitioner; path.format='y'=YYYY/MM; timezone=UTC; format.class=ParquetFormat",
        "prefix=topics/t/y=!{timestamp:yyyy}/!{timestamp:MM}/; format=parquet; compression=snappy",
    );
    check(
        S3,
        "partitioner.class=DailyPartitioner; timestamp.extractor=RecordField",
        "prefix=topics/t/year=!{field:yyyy}/month=!{field:MM}/day=!{field:dd}/",
    );
    check(S3, "format.class=ByteArrayFormat", "format=raw; schemas=none; file.extension=.bin");
    check(
        ICEBERG,
        "iceberg.tables.default-partition-by=days(at),as,bucket(id,8); iceberg.tables.auto-create-props.a=b",
        "partition.by=day(at),as,bucket(8, id); catalog.client.id=id; interval=300s; maintenance=false",
    );
    check(
        ICEBERG,
        "iceberg.tables.dynamic-enabled=true; iceberg.tables.route-field=to",
        "table=!{field:to|dots|lower}",
    );
    check(
        ICEBERG,
        "iceberg.catalog.type=hadoop; iceberg.catalog.warehouse=s3a://lake/",
        "to=iceberg+s3://lake/db/t",
    );
    check(
        ICEBERG,
        "connector.class=io.tabular.iceberg.connect.IcebergSinkConnector; iceberg.tables.upsert-mode-enabled=true; \
        iceberg.table.db.t.id-columns=id",
        "from=group:cg-control-old; mode=upsert; key.fields=id",
    );
}

#[tokio::test]
async fn endpoints_keep_their_requests() {
    check(
        SEARCH,
        "write.method=UPSERT; behavior.on.null.values=delete; transforms=a; a.type=ExtractField$Key; a.field=id",
        "to=elasticsearch+http://127.0.0.1:1; mode=upsert; update=merge; tombstones=delete; key.fields=id",
    );
    check(
        SEARCH,
        "connector.class=OpensearchSinkConnector; topics=Logs; key.ignore=true; transforms=a; a.type=TimestampRouter",
        "index=logs-!{timestamp:yyyyMMdd}; mode=",
    );
    check(
        SEARCH,
        "topics=a,b; data.stream.type=logs; data.stream.dataset=web",
        "index=logs-web-!{topic}; timestamp.field=@timestamp",
    );
    check(
        CLICKHOUSE,
        "topics=a.x,a.y; topic2TableMap=a.x=raw_x, a.y=raw_y",
        r"topic.pattern=a\.(x|y); table=raw_!{topic:1|dots}",
    );
    check(
        HTTP,
        "value.converter=StringConverter; request.method=PUT; headers=Content-Type: text/xml|Accept: a|X-Key: hunter2",
        "to=http://127.0.0.1:1/t; format=raw; protocol=single; method=PUT; content.type=text/xml",
    );
    check(
        HTTP,
        "request.body.format=json; auth.type=OAUTH2; oauth2.token.url=http://127.0.0.1:1/; oauth2.client.id=i; \
        oauth2.client.secret=hunter2",
        "protocol=json; request.records.max=1; oauth.client.id=i",
    );
    check(
        AIVEN_HTTP,
        "http.headers.authorization=hunter2; batching.enabled=true; batch.prefix=[",
        "protocol=lines; body.prefix=[",
    );
}

#[tokio::test]
async fn routers_become_groups_of_the_pattern() {
    let route = |more: &str, expected| check(&format!("{DEBEZIUM}; {ROUTER}; topics="), more, expected);
    let last_part = r"a.regex=([^.]+)\.([^.]+)\.([^.]+); a.replacement=$3_copy";
    route(&format!("topics=a.b.c; {last_part}"), "topic=a.b.c; table=c_copy");
    route(&format!("topics=other; {last_part}"), "table=other");
    route(
        &format!("topics=a.b.c,a.b.d; {last_part}"),
        r"topic.pattern=a\.b\.(c|d); table=!{topic:1|lower}_copy",
    );
    route(
        &format!("topics.regex=a.b.*; {last_part}"),
        r"topic.pattern=a.b\.(.+); table=!{topic:1|lower}_copy",
    );
    route(
        r"topics.regex=.*\..*; a.regex=(.*)\.(.*); a.replacement=$2_$1",
        "table=!{topic:2|lower}_!{topic:1|lower}",
    );
    route("topics.regex=a.*; a.regex=.*; a.replacement=all", "topic.pattern=a.*; table=all");
    route(
        "topics=a,b; a.type=Filter; a.predicate=p; predicates=p; predicates.p.type=TopicNameMatches; predicates.p.pattern=a",
        "topic=b",
    );
    let group = format!("{ROUTER}; topics=; topics.regex=a.(.*); a.regex=a.(.*); a.replacement=$1");
    check(SEARCH, &group, "index=!{topic:1|dots|lower}");
    check(S3, &group, "prefix=topics/!{topic:1|dots}/partition=!{partition}/");
}

/// The transforms, a value and its row, on three lines each.
const TRANSFORMS: &str = r#"a.type=ReplaceField$Value; a.exclude=x y; a.renames=a:b,b:a
{"a":1,"b":2,"x y":3}
{"b":1,"a":2}
transforms=a,b; a.type=InsertField$Value; a.offset.field=o!; b.type=ReplaceField$Value; b.include=a,o; b.renames=o:at
{"a":1,"b":2}
{"a":1,"at":7}
a.type=MaskField$Value; a.fields=a,b,c,end,missing
{"a":"x","b":5,"c":null,"end":true}
{"a":"","b":0,"c":null,"end":false}
a.type=Cast$Value; a.spec=a:int32,b:int64,c:string,d:boolean,e:int8
{"a":"007","b":-9.99,"c":5,"d":"TRUE","e":true}
{"a":7,"b":-9,"c":"5","d":true,"e":1}
transforms=a,b; a.type=HoistField$Value; a.field=v; b.type=Flatten$Value; b.delimiter=_
{"a":{"b":[1]}}
{"v_a_b":[1]}
a.type=ExtractField$Value; a.field=a
{"a":{"b":1}}
{"b":1}
a.type=TimestampConverter$Value; a.field=a; a.target.type=string; a.format=yyyy-MM-dd'T'HH:mm:ss.SSSX; a.unix.precision=nanoseconds
{"a":1700000000123999999}
{"a":"2023-11-14T22:13:20.123Z"}
a.type=TimestampConverter$Value; a.field=a; a.target.type=unix; a.format=dd.MM.yyyy HH:mm:ss.SSSXXX
{"a":"14.11.2023 23:13:20.123+01:00"}
{"a":1700000000123}
a.type=TimestampConverter$Value; a.field=a; a.target.type=Date; a.format=yyyyMMdd
{"a":"19691231"}
{"a":"1969-12-31"}
a.type=ExtractNewRecordState; a.delete.handling.mode=rewrite; a.add.fields=op,table:t,source.ts_ms
{"before":{"id":1},"after":null,"op":"d","source":{"table":"x","ts_ms":5}}
{"id":1,"__op":"d","__t":"x","__source_ts_ms":5,"__deleted":"true"}
a.type=ExtractNewRecordState
{"before":{"id":1},"after":null,"op":"d","source":{}}
skipped
insert.mode=upsert; pk.mode=record_key; transforms=a,b; a.type=ExtractNewRecordState; b.type=ReplaceField$Value; b.exclude=x
{"before":null,"after":{"id":1,"x":2},"op":"c"}
{"before":null,"after":{"id":1},"op":"c"}"#;

async fn transformed(base: &str, more: &str, value: &str) -> String {
    let definition = opened(&imported(base, more));
    let records = [support::record(0, 7, None, Some(value))];
    let decoder = Decoding::new("t", definition.decoding, None).decoder(&records).await.unwrap();
    match decoder.value(&records[0]) {
        Ok(Decoded::Row { row, .. }) => rows::Value::Struct(row).to_json(),
        Ok(_) => "skipped".to_owned(),
        Err(why) => why.to_string(),
    }
}

#[tokio::test]
async fn transforms_give_the_values_that_connect_gives() {
    let mut wrong = Vec::new();
    for case in TRANSFORMS.lines().collect::<Vec<_>>().chunks(3) {
        let row = transformed(&format!("{JDBC}; transforms=a"), case[0], case[1]).await;
        wrong.extend((row != case[2]).then(|| format!("{}: {row}", case[0])));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_setting_that_would_change_the_data_is_unresolved() {
    for (base, more, setting) in [
        (JDBC, "connection.url=jdbc:sqlserver://h;password=hunter2", "connection.url"),
        (JDBC, "connection.url=jdbc:postgresql://u:hunter2@h/d", "connection.url"),
        (JDBC, "insert.mode=update", "insert.mode"),
        (JDBC, "name=", "name"),
        (JDBC, "value.converter=io.apicurio.AvroConverter", "value.converter"),
        (JDBC, "transforms=a; a.type=com.example.Cast$Value; a.key=hunter2", "transforms.a"),
        (
            JDBC,
            "transforms=a; a.type=ExtractField$Value; a.field=a.b; a.field.syntax.version=V2",
            "transforms.a",
        ),
        (
            JDBC,
            "transforms=a; a.type=Filter; a.predicate=p; predicates=p; predicates.p.type=HasHeaderKey",
            "transforms.a",
        ),
        (JDBC, "transforms=a; a.type=TimestampRouter", "transforms"),
        (JDBC, "topics=; topics.regex=(?!a).*", "topics.regex"),
        (
            JDBC,
            "topics=; topics.regex=a.*; transforms=a; a.type=RegexRouter; a.regex=ab(.*); a.replacement=$1",
            "transforms.a",
        ),
        (DEBEZIUM, "transforms=a; a.type=MaskField$Key", "transforms.a"),
        (
            DEBEZIUM,
            "collection.name.format=${source.table}; insert.mode=insert; primary.key.mode=none",
            "table",
        ),
        (
            DEBEZIUM,
            "collection.name.format=${source.table}; transforms=a; a.type=ExtractNewRecordState",
            "table",
        ),
        (JDBC, "table.name.format=${source.table}", "table"),
        (ICEBERG, "iceberg.catalog.type=hive", "iceberg.catalog.type"),
        (CLICKHOUSE, "topics=a,b; topic2TableMap=a=x,b=y", "topics"),
        (HTTP, "http.api.url=http://h/${key}", "to"),
        (HTTP, "http.api.url=http://u:hunter2/x@h/", "http.api.url"),
    ] {
        let first = &imported(base, more).findings[0];
        assert_eq!((first.severity, first.setting.as_str()), (Severity::Unresolved, setting), "{more}");
    }
    assert!(imported(S3, "x\nto=hunter2").properties().contains("\n# no equivalent: x to\n"));
}

#[test]
fn a_connector_is_found_however_it_was_saved() {
    let read = |bytes: &[u8], name| {
        import::translate(bytes, Request { name, topic: None }).map_err(|why| why.to_string())
    };
    let expected =
        read(b"name=a\nconnector.class=S3Sink\ntopics=t\ns3.bucket.name=b\ntasks.max=1", None).unwrap();
    let config =
        r#"{"connector.class": "S3Sink", "topics": "t ", "s3.bucket.name": "b", "tasks.max": 1, "x": null,}"#;
    for form in [
        r#"{"name": "a", "config": CONFIG, "tasks": []}"#,
        "curl http://$h/${p} -d '{ // a \"comment\r\n\u{a0}\"name\": \"a\", /* } */ \"config\": CONFIG}'",
        r#"[{"name": "a", "config": CONFIG}, {"name": "b", "connector.class": "Source"}]"#,
        r#"{"a": {"info": {"name": "a", "config": CONFIG}}}"#,
        r#"{"connectorName": "a", "connectorConfiguration": CONFIG}"#,
        r#"{"items": [{"metadata": {"name": "a"}, "spec": {"class": "S3Sink", "config": CONFIG}}]}"#,
    ] {
        let text = form.replace("CONFIG", config);
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(text.as_bytes(), None).unwrap(), expected, "{form}");
        assert_eq!(read(&utf16, Some("a")).unwrap(), expected, "{form}");
        assert!(read(text.as_bytes(), Some("c")).unwrap_err().contains("the file has: a"));
    }
    assert_eq!(read(config.as_bytes(), Some("a")).unwrap(), expected);
    assert_eq!(read(b"\n{\"a\":\nhunter2}", None).unwrap_err(), "line 3 is not valid in a JSON file");
    assert!(read("{\"a\":".repeat(10_000).as_bytes(), None).is_err());
}

#[tokio::test]
async fn transforms_take_the_times_and_null_structs_of_a_schema() {
    let named = |name: &str| json!({"field": "a", "name": name});
    let date = named("org.apache.kafka.connect.data.Date");
    let timestamp = named("org.apache.kafka.connect.data.Timestamp");
    let micros = named("io.debezium.time.MicroTimestamp");
    let nanos = named("io.debezium.time.NanoTime");
    let nested = json!({"field": "a", "fields": [{"field": "b", "fields": [date]}]});
    let unix = "TimestampConverter$Value; b.field=a; b.target.type=unix";
    let text = "TimestampConverter$Value; b.field=a; b.target.type=string; b.format=dd.MM.yyyy";
    for (transform, field, value, expected) in [
        (unix, &date, Some(1), r#"{"a":86400000}"#),
        (unix, &micros, Some(1999), r#"{"a":1}"#),
        (unix, &nanos, Some(2_000_001), r#"{"a":2}"#),
        (text, &micros, Some(0), r#"{"a":"01.01.1970"}"#),
        ("Cast$Value; b.spec=a:int64", &timestamp, Some(1500), r#"{"a":1500}"#),
        ("Cast$Value; b.spec=a:int32", &date, Some(19_000), r#"{"a":19000}"#),
        ("MaskField$Value; b.fields=a", &timestamp, Some(1500), r#"{"a":"1970-01-01T00:00:00Z"}"#),
        ("Flatten$Value", &nested, None, r#"{"a.b.a":null}"#),
    ] {
        let flat = json!({"schema": {"fields": [field]}, "payload": {"a": value}});
        let settings = format!("transforms=b; b.type={transform}");
        assert_eq!(transformed(DEBEZIUM, &settings, &flat.to_string()).await, expected);
        let rows = ["before", "after"].map(|name| json!({"field": name, "fields": [field]}));
        let event = json!({"schema": {"fields": rows}, "payload": {"after": {"a": value}, "before": null}});
        let settings = format!("{settings}; transforms=a,b; a.type=ExtractNewRecordState");
        let expected = format!(r#"{{"after":{expected},"before":null}}"#);
        assert_eq!(transformed(DEBEZIUM, &settings, &event.to_string()).await, expected);
    }
}
