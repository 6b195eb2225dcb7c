//! Tests of format detection, and of what the console shows for each format.

use protocol::ids::Offset;
use protocol::messages::{GroupKey, GroupValue, OffsetCommitKey, OffsetCommitValue};
use protocol::record_frame::{encode_key, encode_value};
use schemas::Format::{Avro, Json, Protobuf};
use schemas::{Origin, Reference};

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

/// A decoder that finds this schema for the id 1 and for every GUID.
fn with_references(format: schemas::Format, text: &str, references: &[(&str, &str)]) -> Decoder {
    let reference = |(name, text): &(&str, &str)| Reference { name: (*name).into(), text: (*text).into() };
    let references = Vec::from_iter(references.iter().map(reference));
    let schema = Arc::new(Schema::parse(format, text, &references, Origin::Stored).unwrap());
    Decoder::new(Box::new(move |_, id, _| match id {
        SchemaId::Number(2..) => Err("unknown".to_owned()),
        _ => Ok(Arc::clone(&schema)),
    }))
}

pub(crate) fn decoder(format: schemas::Format, text: &str) -> Decoder {
    with_references(format, text, &[])
}

/// A record with only this part. `header` is the value of its schema id header.
pub(crate) fn record(part: Part, digits: &str, header: Option<&str>) -> Record {
    let bytes = |digits| Some(hex::parse(digits).unwrap().into());
    let headers =
        header.map(|digits| RecordHeader { key: part.schema_header().into(), value: bytes(digits) });
    let (key, value) = if part == Part::Key { (bytes(digits), None) } else { (None, bytes(digits)) };
    Record { offset: Offset(0), timestamp: 0, sequence: -1, key, value, headers: Vec::from_iter(headers) }
}

/// The JSON, or else the problem.
fn show(decoder: &mut Decoder, record: &Record, part: Part) -> Result<String, String> {
    let decoded = decoder.decode(record, part);
    decoded.json().map(str::to_owned).ok_or(decoded.problem.unwrap_or_default())
}

fn decode(decoder: &mut Decoder, digits: &str) -> Result<String, String> {
    show(decoder, &record(Part::Value, &format!("0000000001{digits}"), None), Part::Value)
}

fn avro() -> Decoder {
    with_references(Avro, AVRO, &[("shop.State", AVRO_REFERENCE)])
}

fn protobuf() -> Decoder {
    with_references(Protobuf, PROTOBUF, &[("state.proto", PROTOBUF_REFERENCE)])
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
    assert_eq!(decode(&mut avro(), AVRO_DATA).unwrap(), expected);
}

#[test]
fn protobuf_keeps_every_digit_and_shows_defaults_and_unknown_fields() {
    let expected = concat!(
        r#"{"id":9223372036854775807,"big":18446744073709551615,"delta":-2,"sizes":[1,2,3],"#,
        r#""names":{"7":"a"},"state":"PAID","at":"1970-01-01T00:00:05Z","note":"","#,
        r#""undefined":"0xab","ratio":"NaN","15":[9]}"#
    );
    assert_eq!(decode(&mut protobuf(), PROTOBUF_DATA).unwrap(), expected);
    assert_eq!(decode(&mut protobuf(), "00 0a00").unwrap(), r#"{"next":{}}"#);
}

#[test]
fn depth_and_size_are_limited() {
    let endless = decoder(Avro, r#"{"type":"record","name":"A","fields":[{"name":"a","type":"A"}]}"#);
    let level = |inner: usize| format!("0a{:02x}{:02x}", (inner * 3) & 0x7f | 0x80, (inner * 3) >> 7);
    for (mut decoder, digits, problem) in [
        (endless, String::new(), "levels deep"),
        (decoder(Avro, r#"{"type":"array","items":"null"}"#), "feffffffffffffffff01".to_owned(), "expands"),
        (protobuf(), format!("00{}", String::from_iter((0..1000).rev().map(level))), "levels deep"),
        (protobuf(), format!("00{}", "1000".repeat(300_000)), "expands"),
    ] {
        let why = decode(&mut decoder, &digits).unwrap_err();
        assert!(why.contains(problem), "{why}");
    }
}

#[test]
fn damaged_data_gives_valid_json_or_an_error() {
    for (mut decoder, digits) in [(avro(), AVRO_DATA), (protobuf(), PROTOBUF_DATA)] {
        let data = hex::parse(digits).unwrap();
        for (at, byte) in (0..data.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut damaged = data.clone();
            damaged[at] = byte;
            for bytes in [&damaged[..], &damaged[..=at]] {
                let shown = decode(&mut decoder, &hex::Digits(bytes).to_string());
                assert!(shown.as_deref().ok().is_none_or(json::is_value), "{shown:?}");
            }
        }
    }
}

#[test]
fn bytes_that_do_not_fit_their_schema_stay_visible() {
    let mut decoder = decoder(Json, "{}");
    assert_eq!(decode(&mut decoder, "5b315d").unwrap(), "[1]");
    for (digits, header) in [("0000000001 5b31", None), ("0000000002 5b315d", None), ("0001", Some("07"))] {
        let record = record(Part::Value, digits, header);
        let decoded = decoder.decode(&record, Part::Value);
        assert_eq!((decoded.format, Some(&*decoded.content)), (Format::Binary, record.value.as_deref()));
        assert!(decoded.problem.is_some());
    }
}

#[test]
fn a_header_names_the_schema_and_the_type() {
    let mut decoder =
        decoder(Protobuf, "syntax = 'proto3'; package a; message B {} message C { int32 n = 1; }");
    for header in ["0000000001 0202".to_owned(), format!("01{}0202", "ab".repeat(16))] {
        for part in Part::BOTH {
            let record = record(part, "0807", Some(&header));
            let decoded = decoder.decode(&record, part);
            assert_eq!((decoded.json(), decoded.type_name.as_deref()), (Some(r#"{"n":7}"#), Some("a.C")));
        }
    }
}

#[test]
fn integer_keys_are_numbers_unless_a_schema_fits() {
    let mut decoder = decoder(Avro, r#"{"type":"record","name":"A","fields":[{"name":"id","type":"long"}]}"#);
    for (digits, expected) in [
        ("0000000000000007", "7"),
        ("0000018bcfe56800", "1700000000000"),
        ("fffffffe", "-2"),
        ("0000000001 808001", r#"{"id":8192}"#),
    ] {
        assert_eq!(show(&mut decoder, &record(Part::Key, digits, None), Part::Key).unwrap(), expected);
    }
    assert_eq!(decoder.decode(&record(Part::Key, "61626364", None), Part::Key).format, Format::Text);
}

#[test]
fn a_selected_format_replaces_the_detection() {
    let mut decoder = avro();
    for (choice, digits, expected) in [
        (Choice::Integer, "fffe", Ok("-2")),
        (Choice::Unsigned, "ffffffffffffffff", Ok("18446744073709551615")),
        (Choice::Float, "3fc00000", Ok("1.5")),
        (Choice::Float, "fff0000000000000", Ok(r#""-Infinity""#)),
        (Choice::Base64, "00ff", Ok(r#""AP8=""#)),
        (Choice::Uuid, "000102030405060708090a0b0c0d0e0f", Ok(r#""00010203-0405-0607-0809-0a0b0c0d0e0f""#)),
        (Choice::Protobuf, "0807", Ok(r#"{"1":[7]}"#)),
        (Choice::Uuid, "00", Err("Not converted: the selected format has 16 bytes.")),
    ] {
        decoder.choices = [Choice::Detect, choice];
        let shown = show(&mut decoder, &record(Part::Value, digits, None), Part::Value);
        assert_eq!(shown.as_deref().map_err(String::as_str), expected);
    }
}

#[test]
fn a_committed_offset_is_decoded_without_the_registry() {
    let mut decoder = Decoder { internal: Some(InternalTopic::ConsumerOffsets), ..avro() };
    let key = GroupKey::from(OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 3 });
    let value = GroupValue::from(OffsetCommitValue { offset: 5, ..Default::default() });
    let mut record = record(Part::Key, "0063", None);
    assert!(show(&mut decoder, &record, Part::Key).unwrap_err().contains("99"));
    (record.key, record.value) = (encode_key(&key).ok(), encode_value(&value, 3).ok());
    assert_eq!(show(&mut decoder, &record, Part::Key).unwrap(), r#"{"group":"g","partition":3,"topic":"t"}"#);
    assert!(show(&mut decoder, &record, Part::Value).unwrap().contains(r#""offset":5"#));
}
