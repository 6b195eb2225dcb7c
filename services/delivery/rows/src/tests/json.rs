//! JSON, paths and exact conversions.

use proptest::prelude::*;

use super::{any_value, config, row, value};
use crate::{Column, Path, Type, Value, parse_json};

#[test]
fn indented_json_becomes_one_line_with_its_numbers_as_written() {
    let text = "\u{feff}{\n \"a\": [1.50, -0, 1E+400, 9223372036854775808, -9223372036854775808],\r\n\t\"b\": {} }\n";
    let line = r#"{"a":[1.50,-0,1E+400,9223372036854775808,-9223372036854775808],"b":{}}"#;
    assert_eq!(value(text).to_json(), line);
    assert_eq!(value(r#""\ud83d\ude00\u0000\/\b""#), Value::String("😀\0/\u{8}".into()));
    assert!(matches!(value(r#""more than eight bytes""#), Value::String(std::borrow::Cow::Borrowed(_))));
}

#[test]
fn invalid_json_is_rejected() {
    let texts = [
        "",
        "{",
        "[1,]",
        "[,1]",
        r#"{"a":1,}"#,
        r#"{"a" 1}"#,
        "{a:1}",
        "01",
        "1.",
        ".5",
        "+1",
        "-",
        "1e",
        "nul",
        "NaN",
        "1 2",
        "\"a",
        "\"\n\"",
        r#""\x""#,
        r#""\u+123""#,
        "\"\\u00é\"",
        "1\0",
        "é",
        "\"\\",
    ];
    for text in texts {
        assert!(parse_json(text.as_bytes()).unwrap_err().0.contains("invalid JSON at byte"), "{text}");
    }
    assert!(parse_json(b"\"\xff\"").is_err());
}

#[test]
fn an_invalid_escape_is_reported_with_its_position() {
    let cases = [(r"\x", 2), (r"\u12", 2), (r"\ud800\u1", 8)];
    for (escape, at) in cases {
        let error = parse_json(format!("\"{escape}\"").as_bytes()).unwrap_err().0;
        assert!(error.starts_with(&format!("invalid JSON at byte {at}:")), "{escape}: {error}");
    }
}

#[test]
fn a_repeated_name_has_its_last_value_and_half_a_character_is_replaced() {
    assert_eq!(value(r#"{"x":[{"a":1,"b":0,"\u0061":2}]}"#).to_json(), r#"{"x":[{"a":2,"b":0}]}"#);
    let wide: String = (0..100).map(|at| format!("\"n{at}\":0,")).collect();
    let expected = format!("{{{}}}", wide.trim_end_matches(',')).replace("\"n70\":0", "\"n70\":1");
    assert_eq!(value(&format!("{{{wide}\"n70\":1}}")).to_json(), expected);
    assert_eq!(value(r#""a\ud83d""#).as_str(), Some("a\u{fffd}"));
}

#[test]
fn oversized_values_are_rejected() {
    let error = |text: &str| parse_json(text.as_bytes()).unwrap_err().0;
    value(&("[".repeat(64) + &"]".repeat(64)));
    assert!(error(&"[".repeat(100_000)).ends_with("more than 64 levels"));
    assert!(error(&format!("[{}0]", "0,".repeat(500_000))).ends_with("more than 500000 values"));
}

#[test]
fn paths_select_fields_and_items() {
    let row = row(r#"{"a":{"b":[5,{"c":6}]},"x.\"y":7,"user-id":8}"#);
    let get = |text| Path::parse(text).unwrap().get(&row).map(Value::to_json);
    for (path, found) in [("a.b[0]", "5"), (".a.b[1].c", "6"), (r#"."x.\"y""#, "7"), ("user-id", "8")] {
        assert_eq!(get(path).unwrap(), found);
    }
    assert_eq!([get("a.c"), get("a.b[2]"), get("a.b.c")], [None, None, None]);
    for text in ["", ".", "a..b", "a.", "a[", "a[-1]", "a | b", "\"a"] {
        assert!(Path::parse(text).is_err(), "{text}");
    }
}

#[test]
fn values_fit_exactly_or_not_at_all() {
    let (money, zoned) = (Type::Decimal { precision: 4, scale: 2 }, Type::Timestamp { has_zone: true });
    let cases = [
        ("2.0", Type::Long, Some("2")),
        ("1e3", Type::Int, Some("1000")),
        ("1.9", Type::Long, None),
        ("2147483648", Type::Int, None),
        ("\"5\"", Type::Long, None),
        ("5", Type::String, None),
        ("0.1", Type::Float, Some("0.1")),
        ("16777217", Type::Float, None),
        ("0.10000000000000001", Type::Double, Some("0.1")),
        ("0.1000000000000000001", Type::Double, None),
        ("9007199254740993", Type::Double, None),
        ("1e400", Type::Double, None),
        ("1e-400", Type::Double, None),
        ("-12.5", money.clone(), Some("-12.50")),
        ("\"0.07\"", money.clone(), Some("0.07")),
        ("0.001", money.clone(), None),
        ("100", money.clone(), None),
        ("1e99999999999", money, None),
        ("\"2027-01-04T15:30:00.25+01:00\"", zoned.clone(), Some("2027-01-04T14:30:00.250Z")),
        ("\"2027-01-04T15:30:00.000+0100\"", zoned.clone(), Some("2027-01-04T14:30:00Z")),
        ("\"2027-01-04 09:30:00-05\"", zoned.clone(), Some("2027-01-04T14:30:00Z")),
        ("\"2027-01-04\"", zoned.clone(), None),
        ("\"2027-01-04T14:30:00.000000001Z\"", zoned.clone(), None),
        ("\"2016-12-31T23:59:60Z\"", zoned.clone(), None),
        ("\"2027-01-04T14:30:00\"", zoned.clone(), None),
        ("1799073000", zoned, None),
        ("\"2027-02-30\"", Type::Date, None),
        ("\"+79c3e09-677c-4bbd-a479-3f349cb785e7\"", Type::Uuid, None),
        ("\"a\"", Type::Json, Some("\"a\"")),
    ];
    for (text, kind, fitted) in cases {
        let result = value(text).fit(&kind, "x").map(|value| value.text().into_owned());
        assert_eq!(result.as_deref().ok(), fitted, "{text} as {kind}");
    }
    assert_eq!(Value::Double(2_f64.powi(60)).fit(&Type::Long, "x"), Ok(Value::Long(1 << 60)));
}

#[test]
fn a_misfit_names_its_field() {
    let kind = Type::list(Type::Struct(vec![Column::new("b", Type::Long)]));
    let fitted = |text| value(text).fit(&kind, "a").map(|it| it.to_json());
    let reason = "field a[1].b: the value is a number that a column of type long cannot hold";
    assert_eq!(fitted(r#"[{},{"b":1.9}]"#).unwrap_err().0, reason);
    assert_eq!(fitted(r#"[{"z\n":1}]"#).unwrap_err().0, "field a[0].z\\n: there is no column with this name");
    assert_eq!(fitted(r#"[{"z":null}]"#).unwrap(), r#"[{"b":null}]"#);
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn written_json_parses_to_the_same_value(original in any_value()) {
        let text = original.to_json();
        prop_assert!(!text.contains('\n'));
        prop_assert_eq!(value(&text), original);
    }

    #[test]
    fn damaged_json_is_only_accepted_if_another_parser_accepts_it(original in any_value(), at: usize, byte in 0..128_u8) {
        let mut text = original.to_json().into_bytes();
        let at = at % text.len();
        text[at] = byte;
        if parse_json(&text).is_ok() {
            let text = str::from_utf8(&text).unwrap();
            prop_assert!(serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok());
            prop_assert!(schemas::json::parse(text, schemas::json::Comments::Rejected).is_ok());
        }
    }

    #[test]
    fn every_printed_double_fits_a_double(bits: u64) {
        let double = f64::from_bits(bits);
        prop_assume!(double.is_finite());
        for text in [format!("{double:?}"), format!("{double:.16e}")] {
            prop_assert_eq!(value(&text).exact_double(), Some(double));
        }
    }
}
