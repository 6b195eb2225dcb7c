//! Declared types.

use super::{described, row, value};
use crate::{Columns, Declarations, Rules, Value};

/// The value in a new column of this type, as JSON. None if the row is rejected.
fn stored(kind: &str, json: &str, rounds: bool) -> Option<String> {
    let mut declarations = Declarations::parse(&format!("a:{kind}")).unwrap();
    declarations.rounds = rounds;
    let declared = declarations.columns(&[]);
    let mut row = vec![("a".into(), value(json))];
    declarations.convert(&mut row);
    let mut columns = Columns::default();
    columns.fit(&mut row, Some(&declared), &Rules { declared: &declared, ..Rules::default() }).ok()?;
    assert_eq!(columns.to_vec(), declared, "{kind} {json}");
    Some(row[0].1.to_json())
}

#[test]
fn a_value_gets_its_declared_type() {
    for (kind, json, expected) in [
        ("double", "5", "5.0"),
        ("float", r#""NaN""#, r#""NaN""#),
        ("INT", r#""007""#, "7"),
        ("long", "true", "1"),
        ("boolean", r#""TRUE""#, "true"),
        ("decimal(10, 2)", r#""9.9""#, "9.90"),
        ("string", "[1.10]", r#""[1.10]""#),
        ("binary", r#""/w==""#, r#""/w==""#),
        ("json", r#"{"":[1,"a"]}"#, r#"{"":[1,"a"]}"#),
        ("date", "1", r#""1970-01-02""#),
        ("date(ms)", "86400000", r#""1970-01-02""#),
        ("time(us)", "1", r#""00:00:00.000001""#),
        ("timestamptz(s)", "-0.5", r#""1969-12-31T23:59:59.500Z""#),
        ("timestamptz(ns)", r#""1000""#, r#""1970-01-01T00:00:00.000001Z""#),
        ("timestamptz", r#""2027-01-04 10:00:00""#, r#""2027-01-04T10:00:00Z""#),
        ("timestamp(ms)", r#""2027-01-04T10:00:00+01""#, r#""2027-01-04T09:00:00""#),
        ("map", r#"{"a":1,"A":[]}"#, r#"{"a":1,"A":[]}"#),
        ("map<int, list<double>>", r#"{"1":[2,null]}"#, r#"{"1":[2.0,null]}"#),
    ] {
        assert_eq!(stored(kind, json, false).as_deref(), Some(expected), "{kind}");
    }
}

#[test]
fn digits_are_dropped_only_with_rounding() {
    for (kind, json, expected) in [
        ("long", "-2.5", Some("-3")),
        ("decimal(4,2)", "1.005", Some("1.01")),
        ("decimal(4,2)", "-0.0049", Some("0.00")),
        ("decimal(4,2)", "1e-999999999", Some("0.00")),
        ("double", "0.1000000000000000000001", Some("0.1")),
        ("date(s)", "-1", Some(r#""1969-12-31""#)),
        ("timestamp(ns)", "-1", Some(r#""1969-12-31T23:59:59.999999""#)),
        ("decimal(4,2)", "99.999", None),
        ("double", "1e999999999", None),
        ("double", r#""abc""#, None),
        ("timestamptz", "1", None),
        ("timestamptz(s)", "1799073000000", None),
        ("time(s)", "86400", None),
        ("list<int>", "1", None),
        ("map<int,int>", r#"{"1":1,"01":2}"#, None),
    ] {
        assert_eq!(stored(kind, json, false), None, "{kind} {json}");
        assert_eq!(stored(kind, json, true).as_deref(), expected, "{kind} {json}");
    }
}

#[test]
fn paths_reach_into_structs_and_lists_and_keep_the_other_columns() {
    let mut declarations =
        Declarations::parse(r#".o.items[].price:double, o."a:b,": string,new:uuid"#).unwrap();
    declarations.ignores_case = true;
    let mut row = row(r#"{"O":{"items":[{"Price":1,"n":1}],"a:b,":2}}"#);
    let mut schema = Columns::default();
    schema.add(&row, None).unwrap();
    let expected = "O:{items:[{Price:double n:long}] a:b,:string}";
    assert_eq!(described(&declarations.retype(&schema.to_vec())), expected);
    assert_eq!(described(&declarations.columns(&schema.to_vec())), format!("{expected} new:uuid"));
    declarations.convert(&mut row);
    assert_eq!(Value::Struct(row).to_json(), r#"{"O":{"items":[{"Price":1.0,"n":1}],"a:b,":"2"}}"#);
}

#[test]
fn an_error_says_what_is_expected() {
    for (text, reason) in [
        ("a", "expected ':' at the end"),
        ("a:integer", "expected boolean, int, "),
        ("a:int b:int", "expected ',' at 'b:int'"),
        ("a:decimal(2,3)", "expected a number from 0 to 2"),
        ("a:time(h)", "expected days, s"),
        ("a:json, A.b:int", "field A: it is declared twice"),
        ("\"\":int", "expected the name"),
        (&"a.".repeat(9999), "a column has more than 16 levels"),
        (&format!("a:{}", "list<".repeat(9999)), "a column has more than 16 levels"),
    ] {
        let error = Declarations::parse(text).unwrap_err().0;
        assert!(error.starts_with(reason), "{error}");
    }
}
