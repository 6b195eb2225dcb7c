//! PyIceberg, DuckDB, Spark and ClickHouse read the tables, and some of them change them.

use std::collections::BTreeMap;

use delivery::batch::Batch;
use delivery::destination::Destination;
use serde_json::{Value, json};

use crate::iceberg::columns::{CHANGED_ROWS, COPY, change_types};
use crate::iceberg::inference::{PRICES, add_prices};
use crate::iceberg::lake::{Lake, read};
use crate::iceberg::{indexes, open};
use crate::support::{batch, batch_of, context, record};

const PARTITIONS: [(&str, &str); 1] = [("partition.by", "day(seen), bucket(4, id), truncate(1, v)")];
const UPSERT: [(&str, &str); 3] = [("mode", "upsert"), ("key.fields", "id"), ("snapshots.max", "2")];
/// It finds its row only if the partition values and the bounds are right.
const FILTER: &str = "id = 1 and v = 'a' and seen = '2024-01-02T03:04:05+00:00'";

async fn write(destination: &mut dyn Destination, batch: Batch) {
    assert_eq!(destination.write(&batch).await, Ok(Vec::new()));
}

/// Appends, then upserts that change partitions and add columns, then a delete. The rows are then `1=a 2=x19`.
async fn append_and_upsert(appends: &mut dyn Destination, upserts: &mut dyn Destination) {
    appends.test().await.unwrap();
    let first =
        [r#"{"id":1,"v":"a","seen":"2024-01-02T03:04:05Z"}"#, r#"{"id":2,"v":"b"}"#, r#"{"id":3,"v":"c"}"#];
    for _ in 0..2 {
        write(appends, batch_of(0, 0, &first)).await;
    }
    for number in 1..20 {
        let value = json!({"id": 2, "v": format!("x{number}"), "new": {"list": [number], "any": [1, "a"]}});
        write(upserts, batch_of(number, number as i64 + 2, &[&value.to_string()])).await;
    }
    write(upserts, batch(20, vec![record(0, 30, Some(r#"{"id":3}"#), None)])).await;
}

#[tokio::test]
#[ignore = "installs PyIceberg and DuckDB"]
async fn pyiceberg_and_duckdb_read_a_table_without_a_catalog() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("file://{}", directory.path().display());
    let open = |settings| open(&format!("iceberg+{url}"), settings, &context(&[&url]));
    let mut upserts = open(&UPSERT);
    append_and_upsert(&mut *open(&PARTITIONS), &mut *upserts).await;
    for (filter, rows) in [(FILTER, "1=a"), ("true", "1=a 2=x19"), ("true", "1=a 2=x19")] {
        for reader in ["pyiceberg", "duckdb"] {
            assert_eq!(read(reader, [&url, "", "id,v", filter], "http://127.0.0.1:1"), rows, "{reader}");
        }
        if filter != FILTER {
            upserts.maintain().await.unwrap();
        }
    }
}

/// The parts share the servers, which take long to start.
#[tokio::test]
#[ignore = "installs the readers and runs two JVMs"]
async fn other_programs_share_the_tables_of_the_reference_catalog_in_minio() {
    let mut lake = Lake::start();
    other_writers_change_the_table(&mut lake).await;
    a_table_from_spark_takes_every_type_and_evolves(&mut lake).await;
    debezium_changes_equal_the_source_during_the_compaction_of_spark(&mut lake).await;
    large_files_and_odd_names_are_read(&mut lake).await;
    the_catalog_accepts_replaced_columns_and_removed_schemas(&mut lake).await;
}

async fn the_catalog_accepts_replaced_columns_and_removed_schemas(lake: &mut Lake) {
    let more = [("snapshots.max", "1"), ("table.location", "s3://lake/tables/chosen/")];
    let mut upserts = lake.open("a.retyped", &[&COPY[..], &more].concat());
    upserts.test().await.unwrap();
    change_types(&mut *upserts).await;
    upserts.maintain().await.unwrap();
    for reader in ["spark", "pyiceberg", "clickhouse"] {
        let expected =
            if reader == "clickhouse" { "1=7=1.25 2=b=1.2345 3=3=3 x=c=0.0001" } else { CHANGED_ROWS };
        assert_eq!(lake.read(reader, "a.retyped", "id,code,price", "true"), expected, "{reader}");
    }
    add_prices(&mut *lake.open("a.guessed", &COPY)).await;
    for reader in ["spark", "pyiceberg", "duckdb"] {
        assert_eq!(lake.read(reader, "a.guessed", "id,price", "true"), PRICES, "{reader}");
    }
}

async fn other_writers_change_the_table(lake: &mut Lake) {
    let table = "a.b.events";
    let mut upserts = lake.open(table, &UPSERT);
    append_and_upsert(&mut *lake.open(table, &PARTITIONS), &mut *upserts).await;
    assert_eq!(lake.read("spark", table, "id,v", FILTER), "1=a");
    assert_eq!(lake.read("pyiceberg", table, "id,v", "true"), "1=a 2=x19");
    upserts.maintain().await.unwrap();
    assert_eq!(lake.read("spark", table, "id,v", "true"), "1=a 2=x19");

    lake.sql("INSERT INTO a.b.events SELECT * FROM a.b.events WHERE id = 1");
    lake.sql("CALL system.rewrite_manifests('weir.a.b.events')");
    lake.sql("CALL system.expire_snapshots('weir.a.b.events', TIMESTAMP '2999-01-01 00:00:00')");
    // No snapshot has the offsets any more, and the key 1 has two rows.
    write(&mut *upserts, batch_of(1, 3, &[r#"{"id":2,"v":"x1"}"#])).await;
    let before = lake.sql("SELECT snapshot_id FROM a.b.events.refs");
    write(&mut *upserts, batch_of(21, 31, &[r#"{"id":1,"v":"z"}"#])).await;
    assert_eq!(lake.read("pyiceberg", table, "id,v", "true"), "1=z 2=x19");

    lake.sql(&format!("CALL system.rollback_to_snapshot('weir.a.b.events', {before})"));
    let error = upserts.write(&batch_of(22, 32, &[r#"{"id":1}"#])).await.unwrap_err();
    assert!(error.to_string().contains("rolled back"), "{error}");

    let mut plain = lake.open_at("s3://lake/tables/plain", &[]);
    plain.test().await.unwrap();
    write(&mut *plain, batch_of(0, 0, &[r#"{"id":1}"#])).await;
    lake.sql("CALL system.register_table('a.plain', 's3://lake/tables/plain/metadata/v2.metadata.json')");
    assert_eq!(lake.sql("SELECT id FROM a.plain"), "1");
}

async fn a_table_from_spark_takes_every_type_and_evolves(lake: &mut Lake) {
    let table = "a.types";
    lake.sql(
        "CREATE TABLE a.types (id int NOT NULL, yes boolean, f float, d double, price decimal(5, 2), \
         big decimal(30, 2), born date, seen timestamp, wall timestamp_ntz, old string, s struct<n: int>, \
         l array<struct<x: string>>, m map<string, bigint>) PARTITIONED BY (id, price, months(born), hours(seen))",
    );
    let mut row = json!({
        "id": 1, "yes": true, "f": 0.5, "d": -1.9, "price": -1.28, "big": "1234567890123456789012.34",
        "born": "1969-07-20", "seen": "2026-03-31T03:17:37.260514+02:00", "wall": "2024-01-02T03:04:05", "old": "é",
        "s": {"n": 7}, "l": [{"x": "a"}, null], "m": {"k": 1},
    });
    let mut appends = lake.open(table, &[]);
    let rejections =
        appends.write(&batch_of(0, 0, &[&row.to_string(), "{}", r#"{"id":9,"born_month":1}"#])).await;
    assert_eq!(indexes(&rejections.unwrap()), [1, 2]);
    let filter = "id = 1 and yes = true and f = 0.5 and d = -1.9 and price = -1.28 and big > 1234567890123456789012.33 \
                  and born = '1969-07-20' and seen = '2026-03-31T01:17:37.260514+00:00' and wall = '2024-01-02T03:04:05'";
    for reader in ["spark", "duckdb", "pyiceberg"] {
        assert_eq!(lake.read(reader, table, "id,old", filter), "1=é", "{reader}");
    }

    lake.sql("ALTER TABLE a.types RENAME COLUMN old TO renamed");
    lake.sql("ALTER TABLE a.types REPLACE PARTITION FIELD born_month WITH years(born)");
    let wider = json!({"id": 4_000_000_000_i64, "f": 0.123_456_789_012, "price": 12345.5, "old": 1, "renamed": "b",
        "s": {"n": 5_000_000_000_i64, "more": {"deep": "c"}}, "l": [{"y": 2}]});
    row.as_object_mut().unwrap().extend(wider.as_object().unwrap().clone());
    write(&mut *appends, batch_of(1, 3, &[&row.to_string()])).await;
    let columns = "id,f,price,old,renamed,s.n,s.more.deep,l[0].x,l[0].y,m['k']";
    let rows =
        "1=0.5=-1.28=null=é=7=null=a=null=1 4000000000=0.123456789012=12345.50=1=b=5000000000=c=null=2=1";
    assert_eq!(lake.read("spark", table, columns, "true"), rows);
    assert_eq!(lake.read("duckdb", table, &columns.replace("[0]", "[1]"), "true"), rows);
    assert_eq!(
        lake.read("pyiceberg", table, "id,price,renamed", "id > 0"),
        "1=-1.28=é 4000000000=12345.50=b"
    );
}

/// A source table whose rows move between the partitions of the Iceberg table.
#[derive(Default)]
struct Source {
    rows: BTreeMap<u64, Value>,
    events: u64,
}

impl Source {
    fn next_batch(&mut self) -> Batch {
        let (number, mut records) = (self.events / 10, Vec::new());
        for at in self.events..self.events + 10 {
            let random = (at + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33;
            let (id, city) = (random % 23, ["a", "b", "c"][(random / 23 % 3) as usize]);
            let mut after = json!({"id": id, "city": city, "n": at, "body": format!("t{at}")});
            let (key, before) = (json!({"id": id}).to_string(), self.rows.insert(id, after.clone()));
            let event = match before {
                None => json!({"op": "c", "after": after}),
                Some(_) if at % 5 == 0 => json!({"op": "d", "before": self.rows.remove(&id)}),
                Some(before) if at % 2 == 0 => {
                    self.rows.get_mut(&id).unwrap()["body"] = before["body"].clone();
                    after["body"] = "__debezium_unavailable_value".into();
                    json!({"op": "u", "after": after})
                }
                Some(_) => json!({"op": "u", "after": after}),
            };
            records.push(record(0, 2 * at as i64, Some(&key), Some(&event.to_string())));
            if event["op"] == "d" {
                records.push(record(0, 2 * at as i64 + 1, Some(&key), None));
            }
        }
        self.events += 10;
        batch(number, records)
    }

    fn assert_is_read(&self, lake: &mut Lake) {
        let line = |row: &Value| {
            ["id", "city", "n", "body"].map(|it| row[it].to_string()).join("=").replace('"', "")
        };
        let mut lines: Vec<_> = self.rows.values().map(line).collect();
        lines.sort();
        for reader in ["spark", "pyiceberg", "duckdb", "clickhouse"] {
            assert_eq!(lake.read(reader, "a.users", "id,city,n,body", "true"), lines.join(" "), "{reader}");
        }
    }
}

async fn debezium_changes_equal_the_source_during_the_compaction_of_spark(lake: &mut Lake) {
    const COMPACT: &str =
        "CALL system.rewrite_data_files(table => 'weir.a.users', options => map('rewrite-all', 'true'))";
    let mut source = Source::default();
    let mut changes = lake.open("a.users", &[("mode", "debezium"), ("partition.by", "city")]);
    for _ in 0..5 {
        write(&mut *changes, source.next_batch()).await;
    }
    source.assert_is_read(lake);
    lake.sql(COMPACT);
    write(&mut *changes, source.next_batch()).await;
    lake.send(COMPACT);
    for _ in 0..20 {
        write(&mut *changes, source.next_batch()).await;
    }
    // Spark gives up if rows of the files that it has read were deleted.
    let result = lake.result();
    assert!(!result.starts_with("error: ") || result.contains("ValidationException"), "{result}");
    changes.maintain().await.unwrap();
    lake.sql("CALL system.rewrite_position_delete_files(table => 'weir.a.users', options => map('rewrite-all', 'true'))");
    write(&mut *changes, source.next_batch()).await;
    source.assert_is_read(lake);
}

/// The texts outgrow their dictionary within a column chunk.
async fn large_files_and_odd_names_are_read(lake: &mut Lake) {
    let value = |id| json!({"id": id, "long text": format!("{:0300}", id / 2), "é-1.x": id % 2 == 0, "none": {}, "empty": []});
    let values: Vec<_> = (0..5000).map(|id| value(id).to_string()).collect();
    let mut appends = lake.open("a.large", &[]);
    write(&mut *appends, batch_of(0, 0, &values.iter().map(String::as_str).collect::<Vec<_>>())).await;
    let columns = "count(*),sum(cast(`long text` as int)),max(length(`long text`))";
    assert_eq!(lake.read("spark", "a.large", columns, "not `é-1.x`"), "2500=3123750=300");
    assert_eq!(lake.read("pyiceberg-copy", "a.large", "id,none", "id = 4999"), "4999={}");
    write(&mut *appends, batch_of(1, 5000, &[&values[1]])).await;
    let found = lake.read("duckdb", "a.large", &columns.replace('`', "\""), r#"not "é-1.x""#);
    assert_eq!(found, "2502=3126249=300");

    // Why Weir adds no column with the name of a metadata column.
    lake.sql("ALTER TABLE a.large ADD COLUMN _deleted boolean");
    lake.send("SELECT * FROM a.large LIMIT 1");
    assert!(lake.result().contains("reserved"));
}
