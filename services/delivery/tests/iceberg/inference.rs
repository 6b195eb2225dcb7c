//! The columns and types that plain JSON gets, wherever its batches end.

use std::sync::mpsc;

use delivery::batch::Record;
use delivery::destination::Destination;
use rows::Column;
use serde_json::{Value, json};

use crate::iceberg::columns::{COPY, type_of};
use crate::iceberg::tables::{metadata, one, open, read};
use crate::iceberg::{LOCATION, environment, simulate};
use crate::support::model::Random;
use crate::support::{batch, batch_of, record};

const NEW: (&str, &str) = ("defaults", "0.3");

/// Each field starts with one of the first three values of its line.
const VALUES: [&str; 4] = [
    r#"5 6 0 5.5 2.0 -0.0 "7" "7.5" "x" 9007199254740993 99999999999999999999 0.12345678901234567890123 true []"#,
    r#"[] [null] [1] [1.5] ["a"] [{}] [{"x":1}] [{"x":1.5}] [[]] [[2]] [1,"5.5"] [9007199254740993,0.5] 3 {}"#,
    r#"{} {"x":null} {"x":{}} {"x":1} {"X":0.5} {"":1} {"y":[]} {"y":[true]} {"x":{"z":1}} 4 "{}" []"#,
    r#"1.5 "a" null 1 true {"x":1} [1] 9007199254740993"#,
];

#[derive(Debug, PartialEq)]
struct Outcome {
    columns: String,
    rows: Vec<String>,
    rejected_offsets: Vec<i64>,
}

fn described(columns: &[Column]) -> String {
    let describe = |it: &Column| match it.kind.children() {
        [] => format!("{}:{}", it.name, it.kind),
        children => format!("{}:<{}>", it.name, described(children)),
    };
    columns.iter().map(describe).collect::<Vec<_>>().join(" ")
}

/// The delivery restarts after each batch.
fn deliver(settings: &[(&str, &str)], records: &[Record], size: usize) -> Outcome {
    let (sender, receiver) = mpsc::channel();
    simulate(1, |_, context| {
        let batches = (0..).zip(records.chunks(size)).map(|(number, records)| {
            let mut batch = batch(number, records.to_vec());
            batch.records = records.to_vec();
            (open(settings, &context), batch)
        });
        let batches: Vec<_> = batches.collect();
        async move {
            let mut rejected_offsets = Vec::new();
            for (mut destination, batch) in batches {
                let rejections = destination.write(&batch).await.unwrap();
                rejected_offsets.extend(rejections.iter().map(|it| batch.records[it.index].offset));
            }
            let table = iceberg::Table::at(environment(&context), LOCATION).load().await.unwrap().unwrap();
            let columns = table.schema().unwrap().columns;
            let names: Vec<_> =
                columns.iter().map(|it| it.name.as_str()).filter(|it| !it.starts_with("_kafka")).collect();
            let rows = read(&context, &names).await;
            sender.send(Outcome { columns: described(&columns), rows, rejected_offsets }).unwrap();
        }
    });
    receiver.recv().unwrap()
}

fn random_record(random: &mut Random, offset: i64) -> Record {
    let mut text = format!(r#"{{"id":{}"#, random.below(5));
    for (field, values) in (0..12).zip(VALUES.iter().cycle()) {
        let values: Vec<_> = values.split(' ').collect();
        let choices = if offset < 3 { 3 } else { values.len() };
        if random.below(2) == 0 {
            text += &format!(r#","f{field}":{}"#, values[random.below(choices as u64) as usize]);
        }
    }
    let partition = random.below(2) as i32;
    Record { timestamp_ms: offset + random.below(6), ..record(partition, offset, None, Some(&(text + "}"))) }
}

#[test]
fn columns_types_rows_and_rejections_do_not_depend_on_where_batches_end() {
    let variants: [&[(&str, &str)]; 5] = [
        &[NEW],
        &COPY,
        &[NEW, ("overflow.column", "none")],
        &[NEW, ("schema.rewrite", "false")],
        &[NEW, ("rounding", "true"), ("column.types", "f0:long"), ("partition.by", "bucket(2, id)")],
    ];
    for seed in host::sim::seeds(5) {
        let mut random = Random(seed);
        let records: Vec<_> = (0..9).map(|offset| random_record(&mut random, offset)).collect();
        let settings = variants[seed as usize % variants.len()];
        let expected = deliver(settings, &records, 1);
        for size in [3, 9] {
            assert_eq!(deliver(settings, &records, size), expected, "{seed} {size}");
        }
    }
}

const GROWING: [&str; 3] = [
    r#"{"price":5,"tags":[],"user":{},"items":[{"n":1}],"id":1}"#,
    r#"{"id":9007199254740993}"#,
    r#"{"price":5.5,"tags":["a"],"user":{"age":3},"items":[{"n":0.5}],"id":0.5}"#,
];

#[test]
fn later_values_complete_a_type_but_never_round_stored_integers() {
    let records = batch_of(0, 0, &GROWING).records;
    for size in 1..=3 {
        let Outcome { columns, rows, .. } = deliver(&[NEW], &records, size);
        let types = "price:double tags:<element:string> user:<age:long> items:<element:<n:double>> id:long";
        assert!(columns.starts_with(types), "{columns}");
        let expected = [
            r#"5.0 [] {"age":null} [{"n":1.0}] 1 null"#,
            r#"5.5 ["a"] {"age":3} [{"n":0.5}] null {"id":0.5}"#,
            "null null null null 9007199254740993 null",
        ];
        assert_eq!(rows, expected);
    }
}

pub(crate) const PRICES: &str = "1=null 2=2.0 3=3.0 4=8.0 5=5.5 6=null";

/// The first file lacks `price`, and one delete file has rows of it and of the second file.
pub(crate) async fn add_prices(destination: &mut dyn Destination) {
    let batches = [
        [r#"{"id":1,"s":{"a":"x"}}"#, r#"{"id":2}"#],
        [r#"{"id":3,"price":3,"s":{"b":1},"l":[]}"#, r#"{"id":4,"price":4}"#],
        [r#"{"id":2,"price":2}"#, r#"{"id":4,"price":8}"#],
        [r#"{"id":5,"price":5.5}"#, r#"{"id":6,"s":{"b":0.5},"l":[1]}"#],
    ];
    for (number, values) in (0..).zip(batches) {
        assert_eq!(destination.write(&batch_of(number, 2 * number as i64, &values)).await, Ok(Vec::new()));
    }
}

#[test]
fn only_the_files_since_a_column_was_added_are_rewritten() {
    simulate(1, |store, context| async move {
        add_prices(&mut *open(&COPY, &context)).await;
        assert_eq!(
            read(&context, &["id", "price"]).await,
            ["1 null", "2 2.0", "3 3.0", "4 8.0", "5 5.5", "6 null"]
        );
        assert_eq!(metadata(&store).1["snapshots"][3]["summary"]["deleted-data-files"], "2");
    });
}

#[test]
fn a_guess_outlasts_compaction_and_ends_after_a_number_of_bytes() {
    for (records_left, kind) in [(2, "long"), (3, "double")] {
        simulate(1, |store, context| async move {
            let mut destination = open(&[NEW], &context);
            for number in 0..8 {
                destination.write(&one(number, json!({"n": 1}))).await.unwrap();
            }
            destination.maintain().await.unwrap();
            let (key, mut table) = metadata(&store);
            assert_eq!(table["snapshots"][8]["summary"]["operation"], "replace");
            let property = &mut table["properties"]["weir.guesses"];
            let mut guesses: Value = serde_json::from_str(property.as_str().unwrap()).unwrap();
            assert_eq!(guesses["bytes"], 8 * 128);
            guesses["bytes"] = json!((128 << 20) - records_left * 128);
            *property = guesses.to_string().into();
            store.insert(&key, table.to_string());
            destination.write(&batch_of(8, 8, &["{}", "{}", r#"{"n":0.5}"#])).await.unwrap();
            assert_eq!(type_of(&metadata(&store).1, "n"), kind);
        });
    }
}

#[test]
fn another_writer_a_schema_a_partition_or_the_setting_makes_a_type_final() {
    let plain = r#"{"n":2}"#;
    for (first, second) in [
        (NEW, (("defaults", "0.2"), plain)),
        (NEW, (NEW, r#"{"schema":{"fields":[{"field":"n","type":"int64"}]},"payload":{"n":2}}"#)),
        (("partition.by", "n"), (NEW, plain)),
        (NEW, (("schema.rewrite", "false"), plain)),
    ] {
        simulate(1, |_, context| async move {
            for (number, (setting, value)) in
                (0..).zip([(first, r#"{"n":1}"#), second, (NEW, r#"{"n":0.5}"#)])
            {
                open(&[NEW, setting], &context)
                    .write(&batch_of(number, number as i64, &[value]))
                    .await
                    .unwrap();
            }
            assert_eq!(read(&context, &["n", "_overflow"]).await, ["1 null", "2 null", r#"null {"n":0.5}"#]);
        });
    }
}

#[test]
fn a_changed_schema_has_one_result_wherever_batches_end() {
    const LOCAL: &str = "io.debezium.time.Timestamp";
    const ZONED: &str = "org.apache.kafka.connect.data.Timestamp";
    const STORED: &str = r#""1970-01-01T00:00:00Z" 1"#;
    for (names, second) in [
        ([LOCAL, ZONED], STORED),
        ([ZONED, LOCAL], STORED),
        (["io.debezium.time.Date", ZONED], STORED),
        ([ZONED, "io.debezium.time.Time"], r#"null 1 {"v":"00:00:00"}"#),
    ] {
        let records = [0, 1].map(|id| {
            let value = json!({"schema": {"fields": [{"field": "v", "name": names[id]}]}, "payload": {"id": id, "v": 0}});
            record(0, id as i64, None, Some(&value.to_string()))
        });
        let outcome = deliver(&COPY, &records, 1);
        assert_eq!(outcome, deliver(&COPY, &records, 2));
        let overflow = if second == STORED { "" } else { " null" };
        assert_eq!(outcome.rows, [&format!(r#""1970-01-01T00:00:00Z" 0{overflow}"#), second]);
    }
}

#[test]
fn a_field_that_has_occurred_beside_its_twin_never_takes_its_column_again() {
    let values = [
        r#"{"id":1,"e":"a","s":{"e":"b"}}"#,
        r#"{"id":2,"E":"c"}"#,
        r#"{"id":3,"e":"d","E":"e"}"#,
        r#"{"id":4,"E":"f","s":{"E":"g"}}"#,
        r#"{"id":5,"s":{"E":"h","e":"i"}}"#,
        r#"{"id":6,"S":{"E":"j"}}"#,
    ];
    let expected = [
        r#"1 "a" {"e":"b"} null"#,
        r#"2 "c" null null"#,
        r#"3 "d" null {"E":"e"}"#,
        r#"4 null {"e":"g"} {"E":"f"}"#,
        r#"5 null {"e":"i"} {"s":{"E":"h"}}"#,
        r#"6 null {"e":null} {"s":{"E":"j"}}"#,
    ];
    for settings in [&[NEW][..], &COPY, &[NEW, ("partition.by", "e")]] {
        for size in [1, 2, 6] {
            assert_eq!(deliver(settings, &batch_of(0, 0, &values).records, size).rows, expected, "{size}");
        }
    }
}
