//! Tests of the parser and the printer.

use super::*;

#[test]
fn the_stored_text_has_javas_order_and_spelling() {
    for (text, stored) in [
        ("\u{feff} { \"type\" : \"long\" } // comment\r\n", r#""long""#),
        (r#"{"b":1,"doc":"x","a":2,"type":"int","b":3}"#, r#"{"type":"int","b":3,"a":2}"#),
        (
            r#"{"aliases":["a.G","b.G","G"],"p":"\u001f\/","size":1,"doc":"","name":"a.F","type":"fixed"}"#,
            r#"{"type":"fixed","name":"F","namespace":"a","doc":"","size":1,"p":"\u001F/","aliases":["G","b.G"]}"#,
        ),
        (
            r#"{"type":"int","p":[-0,1.10,1e7,25e-5,0.001,123456.789e3,5e-324]}"#,
            r#"{"type":"int","p":[0,1.1,1.0E7,2.5E-4,0.001,1.23456789E8,4.9E-324]}"#,
        ),
        (
            &with_field(r#""float","p":1,"order":"IGNORE","default":"1e10","doc":"d""#),
            &with_field(r#""float","doc":"d","default":1.0E10,"order":"ignore","p":1"#),
        ),
    ] {
        assert_eq!(schema(text).stored_text(), stored);
    }
}

#[test]
fn a_type_may_be_used_before_its_definition() {
    let fields = |first: &str, second: &str| {
        record("R", &format!(r#"{{"name":"a","type":{first}}},{{"name":"b","type":{second}}}"#))
    };
    let inner = record("I", "");
    assert_eq!(schema(&fields("\"I\"", &inner)).stored_text(), fields(&inner, "\"I\""));
    assert_eq!(schema(&fields(&inner, r#"{"type":"I"}"#)).stored_text(), fields(&inner, "\"I\""));
}

#[test]
fn only_the_top_level_type_of_a_reference_is_printed_as_a_name() {
    let country = r#"{"type":"enum","name":"Country","symbols":["DE"]}"#;
    let address = record("Address", &format!(r#"{{"name":"country","type":{country}}}"#));
    let parse = |text: &str| Schema::parse(text, &references(&[&address]), Origin::New).unwrap();
    let stored = format!(r#"["Address",{country}]"#);
    assert_eq!(parse(r#"["Address","Country"]"#).stored_text(), stored);
    assert_eq!(parse(&stored).stored_text(), stored);
    assert_eq!(parse(&stored).resolved_text().unwrap(), format!(r#"[{address},"Country"]"#));
}

#[test]
fn a_schema_with_references_has_the_lookup_text_of_its_inlined_form() {
    let address = record("Address", r#"{"name":"city","type":"string"}"#);
    let with_reference =
        |text: &str| Schema::parse(&with_field("\"Address\""), &references(&[text]), Origin::New).unwrap();
    let inlined = schema(&with_field(&address)).lookup_text();
    assert_eq!(with_reference(&address).lookup_text(), inlined);
    assert_ne!(with_reference(&record("Address", "")).lookup_text(), inlined);
}

#[test]
fn normalization_sorts_properties_and_aliases_and_respells_defaults() {
    for (text, normalized) in [
        (r#"{"type":"int","z":{"b":1,"a":2},"a":1}"#, r#"{"type":"int","a":1,"z":{"a":2,"b":1}}"#),
        (
            r#"{"type":"bytes","scale":2,"a":1,"precision":9,"logicalType":"decimal"}"#,
            r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2,"a":1}"#,
        ),
        (
            r#"{"type":"error","name":"E","doc":"","fields":[],"aliases":["B","A"]}"#,
            r#"{"type":"record","name":"E","fields":[],"aliases":["A","B"]}"#,
        ),
        (
            &with_field(r#"["double","null"],"default":1,"aliases":["c","b"],"y":1,"x":2"#),
            &with_field(r#"["double","null"],"default":1.0,"aliases":["b","c"],"x":2,"y":1"#),
        ),
    ] {
        assert_eq!(schema(text).normalized_text(), normalized);
        assert_eq!(schema(normalized).normalized_text(), normalized);
    }
}

#[test]
fn only_new_schemas_need_valid_names_and_defaults() {
    let inner = record("I", r#"{"name":"x","type":"int"}"#);
    for (text, error) in [
        (record("1st", ""), "the type name \"1st\" may contain only"),
        (record("my-db.Row", ""), "the namespace part \"my-db\""),
        (record("R", r#"{"name":"é","type":"int"}"#), "the field name \"é\""),
        (with_field(r#""int","default":2147483648"#), "field R.a: the default is not a valid int"),
        (with_field(r#""long","default":1.0"#), "field R.a: the default is not a valid long"),
        (with_field(&format!(r#"{inner},"default":{{}}"#)), "field R.a: the default is not a valid I"),
        (r#"{"type":{"type":"int"}}"#.to_owned(), "a type needs a string as its \"type\""),
    ] {
        let message = Schema::parse(&text, &[], Origin::New).unwrap_err().to_string();
        assert!(message.starts_with(error), "{message}");
        assert!(Schema::parse(&text, &[], Origin::Stored).is_ok(), "{text}");
    }
}

#[test]
fn errors_name_the_type_or_field() {
    let twice = r#"[{"type":"fixed","name":"F","size":1},{"type":"array","items":{"type":"fixed","name":"F","size":2}}]"#;
    for (text, error) in [
        ("{\n\"type\" 1}", "expected ':' at line 2, column 8"),
        ("7", "expected a type, but found a number"),
        (&with_field("\"integer\""), "the type integer is not defined"),
        (&with_field(&record("I", r#"{"name":"b"}"#)), "field I.b: it needs a type as its \"type\""),
        (&with_field(r#"["long",{"type":"long","p":1}]"#), "field R.a: a union contains long twice"),
        (&with_field(&record("R", "")), "field R.a: the type R is defined inside itself"),
        (r#"[["int"]]"#, "a union must not directly contain another union"),
        (&record("int", ""), "the primitive type int cannot be redefined"),
        (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "the enum E has the symbol A twice"),
        (
            r#"{"type":"fixed","name":"F","size":-1}"#,
            "the fixed type F needs a number of bytes as its \"size\"",
        ),
        (twice, "the type F has two different definitions"),
    ] {
        assert_eq!(Schema::parse(text, &[], Origin::Stored).unwrap_err().to_string(), error);
    }
    let error = Schema::parse("\"int\"", &references(&["\"X\""]), Origin::New).unwrap_err();
    assert_eq!(error.to_string(), "in the reference other: the type X is not defined");
}
