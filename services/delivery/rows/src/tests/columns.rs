//! Inferred and evolving columns.

use super::{described, row};
use crate::{COLUMNS_MAX, Column, Columns, Growth, Type, assign_ids};

#[test]
fn a_new_column_moves_to_a_type_that_holds_all_values() {
    let cases: [(&[&str], &str); 12] = [
        (&["1", "1.9"], "a:double"),
        (&["1.9", "1"], "a:double"),
        (&["1", "\"x\""], "a:json"),
        (&["9007199254740993", "1.5"], "a:json"),
        (&["1.5", "9007199254740993"], "a:json"),
        (&["1", "18446744073709551616", "2"], "a:decimal(38, 0)"),
        (&["0.1234567890123456789012"], "a:json"),
        (&["null"], ""),
        (&["[]"], "a:[json]"),
        (&["[]", "[null]", "[1]"], "a:[long]"),
        (&["{}", r#"{"b":true}"#, r#"{"c":["x"]}"#], "a:{b:boolean c:[string]}"),
        (&[r#"{"b":1}"#, "[1]"], "a:json"),
    ];
    for (values, expected) in cases {
        let mut columns = Columns::default();
        for value in values {
            columns.add(&row(&format!("{{\"a\":{value}}}")), None).unwrap();
        }
        assert_eq!(described(&columns.to_vec()), expected, "{values:?}");
    }
}

fn table() -> Vec<Column> {
    let inner =
        vec![Column::new("f", Type::Float), Column::new("d", Type::Decimal { precision: 4, scale: 2 })];
    let mut columns = vec![Column::new("n", Type::Int), Column::new("s", Type::Struct(inner))];
    assign_ids(&mut columns, &mut 0);
    columns
}

#[test]
fn a_table_rejects_what_its_growth_does_not_allow_and_stays_unchanged() {
    let cases = [
        (Growth::AddAndWiden, r#"{"new":1,"n":1.9}"#, "field n: the value is a number"),
        (Growth::AddAndWiden, r#"{"n":4000000000,"s":"x"}"#, "field s: the value is a string"),
        (Growth::AddAndWiden, r#"{"s":{"d":0.001}}"#, "field s.d: "),
        (Growth::AddAndWiden, r#"{"N":1}"#, "field N: the name differs only in case from the column n"),
        (Growth::AddAndWiden, r#"{"":1}"#, "the name of a column must have"),
        (Growth::Add, r#"{"n":4000000000}"#, "field n: "),
        (Growth::None, r#"{"s":{"new":1}}"#, "field s.new: there is no column"),
    ];
    for (growth, text, reason) in cases {
        let mut columns = Columns::existing(&table(), growth);
        let error = columns.add(&row(text), None).unwrap_err().0;
        assert!(error.starts_with(reason), "{error}");
        assert_eq!(columns.to_vec(), table());
        assert_eq!(columns.add(&row(r#"{"n":2.0,"s":{"d":"1.5"}}"#), None), Ok(false));
    }
}

#[test]
fn schema_versions_add_and_widen_but_never_drop() {
    let inner = [("d", Type::Decimal { precision: 9, scale: 2 }), ("f", Type::Double), ("new", Type::Date)];
    let newer = [Column::new("s", Type::Struct(inner.map(|(name, kind)| Column::new(name, kind)).to_vec()))];
    let mut columns = Columns::existing(&table(), Growth::AddAndWiden);
    assert_eq!(columns.add(&row("{}"), Some(&newer)), Ok(true));
    columns.add(&row(r#"{"n":4000000000}"#), Some(&table())).unwrap();
    assert_eq!(columns.add(&row("{}"), Some(&newer)), Ok(false));
    let mut merged = columns.to_vec();
    assert_eq!(described(&merged), "n:long s:{f:double d:decimal(9, 2) new:date}");
    assign_ids(&mut merged, &mut 10);
    let ids: Vec<_> = merged[1].kind.children().iter().map(|column| column.id).collect();
    assert_eq!(ids, [Some(3), Some(4), Some(11)]);
}

#[test]
fn distinct_names_and_deep_nesting_give_a_limited_number_of_columns() {
    let mut columns = Columns::default();
    let accepted =
        (0..1500).filter(|at| columns.add(&row(&format!(r#"{{"a":{{"n{at}":1}}}}"#)), None).is_ok());
    assert_eq!(accepted.count(), COLUMNS_MAX - 1);
    assert_eq!(columns.add(&row(r#"{"a":{"n5":2}}"#), None), Ok(false));

    let mut columns = Columns::default();
    let wide: String = (0..10_000).map(|at| format!("\"n{at}\":0,")).collect();
    let error = columns.add(&row(&format!("{{{wide}\"z\":0}}")), None).unwrap_err();
    assert_eq!(error.0, "field n1000: there would be more than 1000 columns");
    columns.add(&row(&("[".repeat(60) + &"]".repeat(60))), None).unwrap();
    assert_eq!(described(&columns.to_vec()), format!("value:{}json{}", "[".repeat(16), "]".repeat(16)));
}
