//! Tests of format detection and of the Avro and Protobuf decoders.

use super::*;

const AVRO: &str = r#"{"type":"record","name":"Order","namespace":"shop","fields":[
    {"name":"id","type":"long"},
    {"name":"note","type":["null","string"]},
    {"name":"state","type":"State"},
    {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
    {"name":"sizes","type":{"type":"array","items":"float"}},
    {"name":"flags","type":{"type":"map","values":"boolean"}},
    {"name":"hash","type":{"type":"fixed","name":"Hash","size":2}},
    {"name":"next","type":["null","Order"]}]}"#;
const AVRO_REFERENCE: &str = r#"{"type":"enum","name":"shop.State","symbols":["NEW","PAID"]}"#;
const AVRO_DATA: &str = "feffffffffffffffff01 0204c3a9 02 02fb 0108cdcccc3d00 0202610100 beef 00";

const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    import "state.proto"; import "google/protobuf/timestamp.proto"; import "absent.proto";
    message First { First next = 1; }
    message Outer {
        map<string, string> before = 1;
        message Order {
            int64 id = 1; uint64 big = 2; sint32 delta = 3; repeated int32 sizes = 4; map<int32, string> names = 5;
            other.State state = 6; google.protobuf.Timestamp at = 7; string note = 8 [(absent.option) = { a: 1 }];
            optional bool unset = 9; absent.Type undefined = 10; double ratio = 11;
        }
    }"#;
const PROTOBUF_REFERENCE: &str = "syntax = 'proto3'; package other; enum State { NEW = 0; PAID = 1; }";
const PROTOBUF_DATA: &str = "040200 08ffffffffffffffff7f 10ffffffffffffffffff01 1803 22020102 2003 2a050807120161 \
                             3001 3a020805 5201ab 59000000000000f87f 7809";

fn schema(kind: &str, source: &str, reference: Option<&str>) -> Schema {
    Schema::parse(kind, source, reference.map(str::to_owned).as_slice()).unwrap()
}

fn decode(schema: &Schema, digits: &str) -> Result<String, DecodeError> {
    schema.to_json(&hex::parse(digits).unwrap()).map(|(_, json)| json)
}

#[test]
fn null_empty_text_binary_and_invalid_text_are_distinguished() {
    assert_eq!(Decoded::plain(None).format, Format::Null);
    for (bytes, format) in [
        (&b""[..], Format::Empty),
        (b"null", Format::Text),
        (b" {\"a\":null}\n", Format::Json),
        (b"caf\xe9 au lait", Format::InvalidText),
        (b"\0\0\0\x07", Format::Binary),
        (b"\xff\xfe", Format::Binary),
    ] {
        assert_eq!(Decoded::plain(Some(bytes)).format, format, "{bytes:?}");
    }
}

#[test]
fn truncation_does_not_split_a_character() {
    let short = Decoded::plain(Some("a€b".as_bytes())).truncated(3);
    assert_eq!((&*short.content, short.is_truncated, short.size_bytes), (&b"a"[..], true, 5));
    assert!(!Decoded::plain(Some(b"abc")).truncated(3).is_truncated);
}

#[test]
fn avro_keeps_every_digit() {
    let expected = concat!(
        r#"{"id":9223372036854775807,"note":"é","state":"PAID","price":-0.05,"#,
        r#""sizes":[0.1],"flags":{"a":true},"hash":"0xbeef","next":null}"#
    );
    assert_eq!(decode(&schema("AVRO", AVRO, Some(AVRO_REFERENCE)), AVRO_DATA).unwrap(), expected);
}

#[test]
fn protobuf_keeps_every_digit_and_shows_defaults_and_unknown_fields() {
    let expected = concat!(
        r#"{"id":9223372036854775807,"big":18446744073709551615,"delta":-2,"sizes":[1,2,3],"#,
        r#""names":{"7":"a"},"state":"PAID","at":{"seconds":5,"nanos":0},"note":"","#,
        r#""undefined":"0xab","ratio":"NaN","15":[9]}"#
    );
    let schema = schema("PROTOBUF", PROTOBUF, Some(PROTOBUF_REFERENCE));
    assert_eq!(decode(&schema, PROTOBUF_DATA).unwrap(), expected);
    assert_eq!(decode(&schema, "00 0a00").unwrap(), r#"{"next":{}}"#);
}

#[test]
fn avro_limits_depth_and_size() {
    let endless = schema("AVRO", r#"{"type":"record","name":"A","fields":[{"name":"a","type":"A"}]}"#, None);
    assert_eq!(decode(&endless, ""), Err(DecodeError::TooDeep));
    let nulls = schema("AVRO", r#"{"type":"array","items":"null"}"#, None);
    assert_eq!(decode(&nulls, "feffffffffffffffff01"), Err(DecodeError::TooLarge));
    assert!(Schema::parse("AVRO", &"[".repeat(100_000), &[]).is_err());
}

#[test]
fn protobuf_limits_depth_and_size() {
    let schema = schema("PROTOBUF", PROTOBUF, None);
    let level = |inner: usize| format!("0a{:02x}{:02x}", (inner * 3) & 0x7f | 0x80, (inner * 3) >> 7);
    let nested: String = (0..1000).rev().map(level).collect();
    assert_eq!(decode(&schema, &format!("00{nested}")), Err(DecodeError::TooDeep));
    assert_eq!(decode(&schema, &format!("00{}", "1000".repeat(300_000))), Err(DecodeError::TooLarge));
    for repeated in ["message A {", "optional group A = 1 {", "option (a) = {", "oneof a { group A = 1 {"] {
        let source = format!("message A {{ {}", repeated.repeat(10_000));
        assert!(Schema::parse("PROTOBUF", &source, &[]).is_err(), "{repeated}");
    }
}

/// The generated lexer must not recurse for each character.
#[test]
fn long_tokens_in_a_protobuf_schema_do_not_overflow_the_stack() {
    for (start, repeated) in
        [("//", "é"), ("/*", "*a"), ("'", "é"), ("", "a"), ("", "1"), ("", " \n"), ("", "/**/")]
    {
        let source = format!("{start}{}\nmessage", repeated.repeat(250_000));
        assert!(Schema::parse("PROTOBUF", &source, &[]).is_err(), "{start}{repeated}");
    }
}

#[test]
fn damaged_data_gives_valid_json_or_an_error() {
    let avro = (schema("AVRO", AVRO, Some(AVRO_REFERENCE)), AVRO_DATA);
    for (schema, digits) in [avro, (schema("PROTOBUF", PROTOBUF, Some(PROTOBUF_REFERENCE)), PROTOBUF_DATA)] {
        let data = hex::parse(digits).unwrap();
        for (at, byte) in (0..data.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut damaged = data.clone();
            damaged[at] = byte;
            for (_, text) in
                [&damaged[..], &damaged[..=at]].into_iter().flat_map(|bytes| schema.to_json(bytes))
            {
                assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{text}");
            }
        }
    }
}

#[test]
fn bytes_that_do_not_fit_their_schema_stay_visible() {
    let mut schemas = |id| if id == 1 { Ok(Arc::new(Schema::Json)) } else { Err("unknown".to_owned()) };
    assert_eq!(Decoded::new(Some(b"\0\0\0\0\x01[1]"), &mut schemas).json(), Some("[1]"));
    for bytes in [b"\0\0\0\0\x01[1", b"\0\0\0\0\x02[]"] {
        let decoded = Decoded::new(Some(bytes), &mut schemas);
        assert_eq!((decoded.format, &*decoded.content), (Format::Binary, &bytes[..]));
        assert!(decoded.problem.is_some());
    }
    assert_eq!(Decoded::new(Some(&7i64.to_be_bytes()), &mut schemas).problem, None);
}
