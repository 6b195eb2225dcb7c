//! Payloads with a schema.

use std::sync::Arc;

use proptest::prelude::*;
use schemas::{Format, Origin, Schema, Style};

use super::{config, described};
use crate::{
    Columns, Compression, ConnectSchema, ConnectType, Expression, Mapping, ParquetWriter, SchemaDecoder,
    Value,
};

fn prepare(format: Format, text: &str) -> (Arc<Schema>, SchemaDecoder) {
    let schema = Arc::new(Schema::parse(format, text, &[], Origin::New).unwrap());
    (schema.clone(), SchemaDecoder::new(schema, crate::Mapping::All))
}

/// The value as JSON, and the columns of a file that has it.
fn decoded(decoder: &SchemaDecoder, payload: &[u8]) -> (String, String) {
    let (value, columns) = decoder.decode(payload).unwrap();
    let (json, row, mut drafts) = (value.to_json(), value.into_row("value"), Columns::default());
    drafts.add(&row, Some(columns)).unwrap();
    let mut writer = ParquetWriter::new(&drafts.to_vec(), Compression::None);
    writer.push(&row).unwrap();
    (json, described(&writer.finish().unwrap().columns))
}

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":{"type":"string","logicalType":"uuid"}},
    {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
    {"name":"huge","type":{"type":"bytes","logicalType":"decimal","precision":50,"scale":1}},
    {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
    {"name":"nanos","type":{"type":"long","logicalType":"timestamp-nanos"}},
    {"name":"local","type":{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}},
    {"name":"zoned","type":{"type":"string","connect.name":"io.debezium.time.ZonedTimestamp"}},
    {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]}},
    {"name":"either","type":["null","int","string"]},
    {"name":"counts","type":{"type":"map","values":{"type":"array","items":"float"}}},
    {"name":"parent","type":["null","Order"]}]}"#;

const AVRO_ORDER: &str = concat!(
    r#"{"id":"f79c3e09-677c-4bbd-a479-3f349cb785e7","price":-12.50,"huge":1234567890123456789012345678901234567890.5,"#,
    r#""at":"2027-01-04T14:30:00.250Z","nanos":"2027-01-04T14:30:00.000000001Z","local":"2027-01-04T14:30:00.000001","#,
    r#""zoned":"2027-01-04T14:30:00Z","state":"PAID","either":{"int":5},"counts":{"a":[0.1]},"parent":null}"#
);

#[test]
fn avro_has_logical_types_unions_and_recursion() {
    let (schema, decoder) = prepare(Format::Avro, AVRO);
    let text = AVRO_ORDER.replace("null", AVRO_ORDER);
    let columns = "id:uuid price:decimal(9, 2) huge:json at:timestamptz nanos:string local:timestamp zoned:timestamptz \
                   state:string either:{int:int string:string} counts:<string,[float]> parent:json";
    let payload = schema.encode(&text, Style::Readable, None).unwrap();
    assert_eq!(decoded(&decoder, &payload), (text, columns.into()));
    assert!(decoder.decode(&payload[..40]).unwrap_err().0.starts_with("field huge: "));
    assert!(decoder.decode(&[&payload[..], &[0]].concat()).is_err());
}

#[test]
fn a_few_bytes_of_avro_cannot_become_a_huge_value() {
    let error = |schema, payload: &[u8]| prepare(Format::Avro, schema).1.decode(payload).unwrap_err().0;
    let nulls = r#"{"type":"array","items":"null"}"#;
    assert!(error(nulls, b"\xfe\xff\xff\xff\xff\x7f\0").ends_with("more than 500000 values"));
    let chain = r#"{"type":"record","name":"R","fields":[{"name":"r","type":["null","R"]}]}"#;
    assert!(error(chain, &[2; 10_000]).ends_with("more than 64 levels"));
    assert!(error(r#"{"type":"map","values":"null"}"#, b"\x04\x02a\x02a\0").ends_with("occurs twice"));
}

#[test]
fn a_schema_that_doubles_at_each_level_has_a_limited_number_of_columns() {
    let mut text = r#"{"type":"record","name":"R0","fields":[]}"#.to_owned();
    for level in 1..30 {
        let fields = format!(
            r#"[{{"name":"a","type":["null",{text}]}},{{"name":"b","type":["null","R{}"]}}]"#,
            level - 1
        );
        text = format!(r#"{{"type":"record","name":"R{level}","fields":{fields}}}"#);
    }
    let columns = decoded(&prepare(Format::Avro, &text).1, &[0, 0]).1;
    assert!((100..=500).contains(&columns.matches(':').count()));
}

const PROTOBUF: &str = r#"syntax = "proto3";
    import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
    import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
    import "google/type/date.proto"; import "confluent/type/decimal.proto";
    message Order {
      uint64 id = 1; sint32 change = 2; optional string note = 3; repeated int64 sizes = 4; map<int32, bytes> blobs = 5;
      State state = 6; google.protobuf.Timestamp at = 7; google.protobuf.Duration took = 8;
      google.protobuf.Int32Value count = 9; google.protobuf.Struct extra = 10; google.type.Date day = 11;
      confluent.type.Decimal price = 12; Order parent = 13;
      enum State { NEW = 0; PAID = 1; }
    }
    message Choice { oneof kind { int32 a = 1; string b = 2; } Choice inner = 3; }"#;

const PROTOBUF_ORDER: &str = concat!(
    r#"{"id":18446744073709551615,"change":-3,"note":null,"sizes":[1,-2],"blobs":{"7":"AQI="},"state":"NEW","#,
    r#""at":"2027-01-04T14:30:00.000001Z","took":"-1.5s","count":0,"extra":{"a":[true,null,"x"]},"day":"2027-01-04","#,
    r#""price":12.50,"parent":null}"#
);

#[test]
fn protobuf_has_defaults_and_well_known_types() {
    let (schema, decoder) = prepare(Format::Protobuf, PROTOBUF);
    let through = |text: &str| decoded(&decoder, &schema.encode(text, Style::Exact, None).unwrap());
    let columns = "id:decimal(20, 0) change:int note:string sizes:[long] blobs:<int,binary> state:string at:timestamptz \
                   took:decimal(28, 9) count:int extra:json day:date parent:json price:decimal(38, 2)";
    assert_eq!(
        through(PROTOBUF_ORDER),
        (PROTOBUF_ORDER.replace("\"-1.5s\"", "-1.500000000"), columns.into())
    );
    let (json, columns) = through(r#"{"at":"2027-01-04T14:30:00.000000001Z"}"#);
    assert!(json.contains("00.000000001Z") && columns.contains(" at:string "), "{json} {columns}");
}

#[test]
fn protobuf_merges_messages_and_keeps_the_last_member_of_a_oneof() {
    let decoder = prepare(Format::Protobuf, PROTOBUF).1;
    let payload = b"\x02\x02\x08\x01\x12\x01x\x1a\x02\x08\x05\x1a\x00\x78\x01";
    let json = r#"{"a":null,"b":"x","inner":{"a":5,"b":null,"inner":null}}"#;
    assert_eq!(decoded(&decoder, payload), (json.into(), "a:int b:string inner:json".into()));
    let error = decoder.decode(b"\x02\x02\x10\x01").unwrap_err();
    assert_eq!(error.0, "field b: the value has another wire type than its field");
}

#[test]
fn a_json_schema_declares_columns_and_values_add_the_others() {
    let text = r##"{"type":"object","definitions":{"n":{"type":["null","number"]}},"properties":{
        "price":{"$ref":"#/definitions/n"},"note":{"oneOf":[{"type":"null"},{"type":"string"}]},"any":{},
        "ids":{"type":"array","items":{"type":"integer"}},"labels":{"type":"object"},"parent":{"$ref":"#"}}}"##;
    let payload = r#"{"price":1,"any":true,"more":"x"}"#;
    let columns = "price:double note:string ids:[long] labels:json parent:json any:boolean more:string";
    assert_eq!(decoded(&prepare(Format::Json, text).1, payload.as_bytes()), (payload.into(), columns.into()));
}

#[test]
fn an_unusual_value_does_not_change_the_type_of_a_schema() {
    let decoder = prepare(Format::Json, r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#).1;
    assert_eq!(decoded(&decoder, br#"{"id":3.0}"#).1, "id:long");
    let decoder = prepare(Format::Avro, r#"{"type":"long","logicalType":"timestamp-millis"}"#).1;
    let (never, columns) = decoder.decode(b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01").unwrap();
    assert_eq!(never.to_json(), "9223372036854775807000");
    let error = Columns::default().add(&never.into_row("value"), Some(columns)).unwrap_err().0;
    assert!(error.contains("timestamptz cannot hold"), "{error}");
}

/// The name, the type in JSON and in Avro, the encoded value in each, the decoded value, and its column.
const DEBEZIUM: &str = r#"time.Date int32 int 19782 19782 "2024-02-29" date
    time.Date int32 int -2147472692 -2147472692 2147483647 date
    time.Date int32 int 2146033979 2146033979 2147483647 date
    time.MicroTimestamp int64 long -9223372036854775808 -9223372036854775808 -9223372036854775807 timestamp
    time.IsoDate string string "-0043-03-15Z" "-0043-03-15Z" -735160 date
    time.IsoDate string string "+292278994-08-16Z" "+292278994-08-16Z" 2147483647 date
    time.IsoDate string string "+292269055-12-02Z" "+292269055-12-02Z" -2147483647 date
    time.Time int32 int 1 1 "00:00:00.001" time
    time.MicroTime int64 long 86400000000 86400000000 86400000000 time
    time.Timestamp int64 long -9223372036832400 -9223372036832400 -9223372036854775807 timestamp
    time.NanoTimestamp int64 long 1 1 "1970-01-01T00:00:00.000000001" string
    time.ZonedTimestamp string string "infinity" "infinity" 9223372036854775807 timestamptz
    time.MicroDuration int64 long -90061500000 -90061500000 "P-1DT-1H-1M-1.500S" string
    data.Bits bytes bytes "AwE=" "\u0003\u0001" "0100000011" string
    data.Json string string "null" "null" "null" string"#;

#[test]
fn the_types_of_debezium_are_the_same_in_json_and_avro() {
    for line in DEBEZIUM.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        let [name, json_type, avro_type, in_json, in_avro, value, column] = words[..] else {
            panic!("{line}")
        };
        let schema = |kind: &str, prefix: &str| {
            format!(
                r#"{{"type":"{kind}","{prefix}name":"io.debezium.{name}","{prefix}parameters":{{"length":"10"}}}}"#
            )
        };
        let connect = ConnectSchema::new(&super::value(&schema(json_type, "")), Mapping::All).unwrap();
        let mut payload = super::value(in_json);
        connect.convert(&mut payload).unwrap();
        assert_eq!(
            [payload.to_json(), described(connect.columns())],
            [value.to_owned(), format!("value:{column}")]
        );

        let fields = format!(r#"[{{"name":"value","type":{}}}]"#, schema(avro_type, "connect."));
        let (avro, decoder) =
            prepare(Format::Avro, &format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#));
        let bytes = avro.encode(&format!(r#"{{"value":{in_avro}}}"#), Style::Exact, None).unwrap();
        assert_eq!(
            decoder.decode(&bytes).unwrap(),
            (Value::Struct(payload.into_row("value")), connect.columns())
        );
        assert_eq!(decoder.sql_type(&["value"]), connect.sql_type(&[]));
        let unconverted = SchemaDecoder::new(avro, Mapping::Kafka);
        assert_eq!(unconverted.decode(&bytes).unwrap().0.to_json(), format!(r#"{{"value":{in_json}}}"#));
    }
}

#[test]
fn a_decimal_with_a_negative_scale_at_the_source_is_an_integer() {
    for text in ["1200", "-9999900", "0"] {
        let unscaled = schemas::decimal::parse(text, Some(1100)).unwrap().unscaled;
        let converted =
            ConnectType::Decimal { precision: 5, scale: 1100 }.convert(&Value::Bytes(unscaled.into()));
        assert_eq!(converted.unwrap().text(), text);
    }
}

#[test]
fn a_length_in_a_schema_does_not_make_a_huge_value() {
    let empty = Value::String("".into());
    assert_eq!(ConnectType::Bits { length: 1 << 31 }.convert(&empty).unwrap().text(), "0");
}

#[test]
fn fields_that_jq_does_not_compute_keep_their_types() {
    let (schema, decoder) = prepare(Format::Avro, AVRO);
    let columns = decoder.decode(&schema.encode(AVRO_ORDER, Style::Readable, None).unwrap()).unwrap().1;
    let doubling = ["{a: ., b: .}"; 40].join("|");
    for (text, expected) in [
        ("select(.state) | {key: .id, n: .either.int, total: (.price * 2)}", "key:uuid n:int"),
        ("{id, at, either} | del(.at, .either.int) | .id |= length", "either:{string:string}"),
        ("{id, at} + {at: 1, all: [.id]}", "id:uuid all:[uuid]"),
        ("if .state then {id, x: .at} else {id, x: .id} end", "id:uuid"),
        ("{id, (.state): 1}", ""),
        ("map_values(tostring)", ""),
        (doubling.as_str(), ""),
    ] {
        assert_eq!(
            described(&Expression::compile(text).unwrap().output_columns(columns)),
            expected,
            "{text}"
        );
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_damaged_payload_is_rejected_or_can_be_written(is_avro: bool, at: usize, byte: u8) {
        let (format, schema, text) = match is_avro {
            true => (Format::Avro, AVRO, AVRO_ORDER),
            false => (Format::Protobuf, PROTOBUF, PROTOBUF_ORDER),
        };
        let (schema, decoder) = prepare(format, schema);
        let mut payload = schema.encode(text, Style::Readable, None).unwrap();
        let at = at % payload.len();
        payload[at] = byte;
        if let Ok((value, columns)) = decoder.decode(&payload) {
            match Columns::default().add(&value.into_row("value"), Some(columns)) {
                Ok(_) => drop(super::value(&decoded(&decoder, &payload).0)),
                // Only a time that is out of range may decode and still have no column.
                Err(error) => prop_assert!(error.0.contains("timestamptz cannot hold"), "{error}"),
            }
        }
    }
}
