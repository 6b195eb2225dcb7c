//! The overflow column, conversions, rounding, and names without case.

use proptest::prelude::*;

use super::parquet_file::is_same;
use super::{any_value, config, described, row};
use crate::{
    COLUMNS_MAX, Column, Columns, Compression, Declarations, Growth, ParquetFile, ParquetReader,
    ParquetWriter, Row, Rules, Value,
};

const TABLE: &str =
    "id:long, text:string, at:timestamptz, d:decimal(4,2), s.x:double, l[].n:int, m:map<long>";

fn table(text: &str) -> Vec<Column> {
    Declarations::parse(text).unwrap().columns(&[])
}

fn overflowing() -> Rules<'static> {
    Rules { overflow: Some("rest"), ..Rules::default() }
}

/// The row as it is stored, or the reason.
fn fitted(mut columns: Columns, text: &str, rules: Rules) -> String {
    let before = columns.to_vec();
    let mut row = row(text);
    if let Err(error) = columns.fit(&mut row, None, &rules) {
        assert_eq!(columns.to_vec(), before);
        return error.0;
    }
    Value::Struct(row.clone()).fit(&crate::Type::Struct(columns.to_vec()), "row").unwrap();
    assert!(!row.iter().any(|(name, _)| rules.is_reserved(name)));
    let mut again = row.clone();
    assert_eq!(columns.fit(&mut again, None, &rules), Ok(false));
    assert_eq!(again, row);
    row.retain(|(_, value)| !value.is_null());
    Value::Struct(row).to_json()
}

/// Each line has a record, and the start of its result.
fn check(rules: Rules, cases: &str) {
    for (text, expected) in cases.lines().map(|line| line.split_once(" -> ").unwrap()) {
        let result = fitted(Columns::existing(&table(TABLE), Growth::AddAndWiden), text, rules);
        assert!(result.starts_with(expected), "{text}: {result}");
    }
}

#[test]
fn what_does_not_fit_keeps_its_path_in_the_overflow_column() {
    let cases = r#"{"id":9.99,"new":1,"":2} -> {"new":1,"rest":{"id":9.99,"":2}}
        {"s":{"x":"a","y":1}} -> {"s":{"x":null,"y":1},"rest":{"s":{"x":"a"}}}
        {"l":[{"n":1},2,{"n":3}]} -> {"rest":{"l":[{"n":1},2,{"n":3}]}}
        {"m":{"a":1,"b":[]}} -> {"rest":{"m":{"a":1,"b":[]}}}
        {"d":1.005} -> {"d":1.01,"rest":{"d":1.005}}
        {"d":100.005} -> {"d":100.01,"rest":{"d":100.005}}
        {"at":"2027-01-04T23:59:59.9999999Z"} -> {"at":"2027-01-04T23:59:59.999999Z","rest":{"at":"2027-01-04T23:59:59.9999999Z"}}
        {"rest":[1]} -> {"rest":[1]}
        {"rest":1,"REST":2} -> {"rest":{"REST":2,"rest":1}}
        {"_POS":1,"s.x":2,"id.x":3} -> {"id.x":3,"rest":{"_POS":1,"s.x":2}}"#;
    check(Rules { reserved: &["_pos"], ..overflowing() }, cases);
}

#[test]
fn a_key_is_never_put_aside_or_rounded() {
    let cases = r#"{"new":1,"s":{"y":1},"l":[{"n":4000000000}],"ID":"a"} -> field ID: the value is a string
        {"d":1.005} -> field d: the value is a number that a column of type decimal(4, 2) cannot hold without rounding"#;
    check(
        Rules { key: &["id".into(), "d".into()], rounds: true, ignores_case: true, ..overflowing() },
        cases,
    );
}

#[test]
fn a_conversion_keeps_the_text_and_rounding_spares_integers() {
    let cases = r#"{"text":1.10,"id":"12","s":{"x":"5"}} -> {"text":"1.10","id":12,"s":{"x":5.0}}
        {"text":[true]} -> {"text":"[true]"}
        {"id":"012"} -> field id:
        {"s":{"x":"1.10"}} -> field s.x:
        {"d":-1.005,"at":"2027-01-04T10:00:00.1234567Z"} -> {"d":-1.01,"at":"2027-01-04T10:00:00.123456Z"}
        {"id":9.99} -> field id:"#;
    check(Rules { converts: true, rounds: true, ..Rules::default() }, cases);
}

#[test]
fn names_match_without_case_at_every_level_but_never_share_a_column() {
    let cases = r#"{"ID":1,"L":[{"N":2}],"M":{"K":3}} -> {"id":1,"l":[{"n":2}],"m":{"K":3}}
        {"ID":1,"id":2} -> {"id":2,"rest":{"ID":1}}
        {"ID":1,"Id":2,"é":3,"É":4} -> {"id":1,"é":3,"rest":{"Id":2,"É":4}}"#;
    let rules = Rules { ignores_case: true, ..overflowing() };
    check(rules, cases);
    let mut columns = Columns::existing(&table("s.n:int"), Growth::AddAndWiden);
    columns.fit(&mut row("{}"), Some(&table("S.N:long")), &rules).unwrap();
    assert_eq!(described(&columns.to_vec()), "s:{n:long}");
}

#[test]
fn a_table_that_cannot_grow_needs_an_overflow_column_of_its_own() {
    let stored = |text| fitted(Columns::existing(&table(text), Growth::None), r#"{"a":1}"#, overflowing());
    assert_eq!(stored("rest:string"), r#"{"rest":"{\"a\":1}"}"#);
    assert_eq!([stored("b:int"), stored("rest:int")], ["field a: there is no column with this name"; 2]);
}

#[test]
fn a_full_table_has_room_for_the_key_and_the_overflow_column() {
    let wide: String = (0..2000).map(|at| format!(r#""n{at}":[{{"a":0}}],"#)).collect();
    let mut columns = Columns::default();
    let rules = Rules { key: &["id".into()], ..overflowing() };
    columns.fit(&mut row(&format!("{{{wide}\"id\":0}}")), None, &rules).unwrap();
    let mut all = columns.to_vec();
    let mut count = 0;
    crate::assign_ids(&mut all, &mut count);
    assert!(count as usize <= COLUMNS_MAX && described(&all).ends_with("id:long rest:json"));
}

fn overlay<'a>(value: &mut Value<'a>, rest: Value<'a>) {
    match (value, rest) {
        (_, Value::Null) => {}
        (Value::List(items), Value::List(rests)) => {
            items.iter_mut().zip(rests).for_each(|(it, rest)| overlay(it, rest))
        }
        (Value::Struct(row), Value::Struct(rests)) => {
            for (name, rest) in rests {
                match row.iter_mut().find(|it| it.0 == name) {
                    Some((_, value)) => overlay(value, rest),
                    None => row.push((name, rest)),
                }
            }
        }
        (value, rest) => *value = rest,
    }
}

fn assert_complete(file: ParquetFile, rows: &[Row]) {
    assert_eq!(file.rows, rows.len() as u64);
    for (mut read, written) in ParquetReader::all(file.bytes).unwrap().map(Result::unwrap).zip(rows) {
        let rest = read.iter().position(|it| it.0 == "rest").map_or(Value::Null, |at| read.remove(at).1);
        let mut read = Value::Struct(read);
        overlay(&mut read, rest);
        assert!(is_same(&read, &Value::Struct(written.clone())), "{written:?} became {}", read.to_json());
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_table_keeps_every_value_wherever_batches_end(
        values in prop::collection::vec(any_value(), 1..10),
        length in 1..10_usize,
    ) {
        let rows: Vec<_> = values.into_iter().map(|value| value.into_row("a")).collect();
        let mut table = Vec::new();
        for batch in rows.chunks(length) {
            // Objects take one pass. Iceberg takes a second one with the final columns.
            for growth in [Growth::AddAndWiden, Growth::None] {
                let mut columns = Columns::existing(&table, growth);
                let mut writer = ParquetWriter::new(&table, Compression::None);
                for row in batch {
                    columns.write(&mut writer, row.clone(), &overflowing());
                }
                table = writer.columns().to_vec();
                assert_complete(writer.finish().unwrap(), batch);
            }
        }
    }
}
