//! Message indexes, and checking, decoding and encoding payloads.

use super::*;
use crate::json::{self, Comments};

fn readable(schema: &Schema, digits: &str) -> String {
    decode(schema, &bytes(digits), Style::Readable).unwrap()
}

/// Checks that both directions agree.
#[track_caller]
fn assert_readable(schema: &Schema, digits: &str, json: &str) {
    assert_eq!(readable(schema, digits), json);
    assert_eq!(schema.encode(json, None).unwrap(), bytes(digits));
}

#[test]
fn the_exact_style_and_the_encoder_agree_with_python() {
    let expected = json::parse(EVERYTHING_JSON, Comments::Rejected).unwrap().to_string();
    for schema in [schema(EVERYTHING), schema(&schema(EVERYTHING).serialized_text())] {
        assert_eq!(schema.check(&bytes(EVERYTHING_DATA)), Ok(()));
        assert_eq!(decode(&schema, &bytes(EVERYTHING_DATA), Style::Exact).unwrap(), expected);
        assert_eq!(schema.encode(EVERYTHING_JSON, None).unwrap(), bytes(EVERYTHING_DATA));
    }
}

#[test]
fn the_readable_style_shows_numbers_dates_money_and_decimals() {
    let expected = concat!(
        r#"{"a_double":-1.5,"a_float":0.1,"a_int32":-1,"a_int64":-9223372036854775808,"a_uint32":4294967295,"#,
        r#""a_uint64":18446744073709551615,"a_sint32":-2147483648,"a_sint64":9223372036854775807,"a_fixed32":7,"#,
        r#""a_fixed64":8,"a_sfixed32":-9,"a_sfixed64":-10,"a_bool":true,"a_string":"é\n","a_bytes":"0xfbff","#,
        r#""color":"BLUE","numbers":[-1,300],"floats":["NaN","-Infinity"],"points":[{"x":1,"y":0},{"x":0,"y":0}],"#,
        r#""colors":{"-5":"NONE"},"by_flag":{"true":{"x":0,"y":2}},"number":0,"maybe":0,"#,
        r#""at":"1969-12-31T23:59:59.250Z","took":"-0.000001s","wrapped":0,"free":{"a":[null,1.5,"b",true,{}]},"#,
        r#""extras":[{"@type":"type.googleapis.com/all.Point","x":3,"y":0},"#,
        r#"{"@type":"type.googleapis.com/google.protobuf.Duration","value":"2s"}],"mask":"aBool,point.x","#,
        r#""price":"-40.50 EUR","day":"2027-01-04","time":"14:30:00","rate":"2.5","amount":12.34}"#
    );
    assert_readable(&schema(EVERYTHING), EVERYTHING_DATA, expected);
}

#[test]
fn proto2_has_groups_extensions_and_unpacked_numbers() {
    let json =
        r#"{"id":0,"plain":[1,2],"packed":[-1,1],"part":[{"flag":true}],"level":"HIGH","[old.extra]":"x"}"#;
    assert_readable(&schema(LEGACY), LEGACY_DATA, json);
    for schema in [schema(LEGACY), schema(LEGACY_DESCRIPTOR)] {
        assert_eq!(schema.check(&bytes(LEGACY_DATA)), Ok(()));
        assert_eq!(decode(&schema, &bytes(LEGACY_DATA), Style::Exact).unwrap(), json);
    }
}

#[test]
fn a_stored_schema_keeps_every_digit_and_shows_defaults_and_undefined_types() {
    let text = r#"syntax = "proto3"; package shop;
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
    let state =
        reference("state.proto", "syntax = 'proto3'; package other; enum State { NEW = 0; PAID = 1; }");
    let schema = Schema::parse(text, &[state], Origin::Stored).unwrap();
    let digits = "040200 08ffffffffffffffff7f 10ffffffffffffffffff01 1803 22020102 2003 2a050807120161 \
                  3001 3a020805 5201ab 59000000000000f87f 7809";
    let expected = concat!(
        r#"{"id":9223372036854775807,"big":18446744073709551615,"delta":-2,"sizes":[1,2,3],"names":{"7":"a"},"#,
        r#""state":"PAID","at":"1970-01-01T00:00:05Z","note":"","undefined":"0xab","ratio":"NaN","15":[9]}"#
    );
    assert_eq!(readable(&schema, digits), expected);
    assert_eq!(readable(&schema, "00 0a00"), r#"{"next":{}}"#);
}

#[test]
fn message_indexes_select_the_type() {
    let schema = proto3("package p; message A {} enum E { X = 0; } message B { message C {} message D {} }");
    assert_eq!(schema.message_names(), ["p.A", "p.B", "p.B.C", "p.B.D"]);
    for (digits, name) in [("00", "p.A"), ("0202", "p.B"), ("040202", "p.B.D")] {
        assert_eq!(schema.record_name(&bytes(digits)), Some(name));
        assert_eq!(schema.encode("{}", Some(name)).unwrap(), bytes(digits));
        assert_eq!(schema.encode("{}", name.strip_prefix("p.")).unwrap(), bytes(digits));
    }
    assert_eq!(schema.record_name(&bytes("0200")), Some("p.A"));
    for digits in ["", "02", "0204", "0201", "0100", "040000", "feffffffffffffffff01 02"] {
        assert_eq!(schema.record_name(&bytes(digits)), None);
        assert!(schema.check(&bytes(digits)).is_err(), "{digits}");
    }
    assert_eq!(schema.encode("{}", Some("E")).unwrap_err().to_string(), "the schema has no message E");
}

#[test]
fn a_map_has_a_message_index_only_in_the_text_of_a_descriptor() {
    let text = proto3("message A { map<string, int32> counts = 1; message B {} }");
    assert_eq!(text.record_name(&bytes("040000")), Some("A.B"));
    let entry = "message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    let descriptor =
        proto3(&format!("message A {{ repeated CountsEntry counts = 1; {entry} message B {{}} }}"));
    assert_eq!(descriptor.record_name(&bytes("040002")), Some("A.B"));
    assert_eq!(descriptor.encode("{}", Some("A.B")).unwrap(), bytes("040002"));
}

#[test]
fn unknown_fields_pass_and_survive_the_readable_style() {
    let (schema, digits) = (proto3("message A {}"), "00 0801 090200000000000000 1201ab 1b08011c 2503000000");
    let json = r#"{"1":[1,{"fixed64":2}],"2":["0xab"],"3":[{"group":"0x0801"}],"4":[{"fixed32":3}]}"#;
    assert_readable(&schema, digits, json);
    assert_eq!(decode(&schema, &bytes(digits), Style::Exact).unwrap(), "{}");
}

#[test]
fn later_values_replace_scalars_keys_and_oneof_members_and_merge_messages() {
    let digits =
        "00 1801 1802 a2010408011001 a2010408011000 ba01020801 b00105 ba01021002 ca01020801 ca01021001";
    let json = r#"{"aInt32":2,"colors":{"1":"NONE"},"point":{"y":2},"at":"1970-01-01T00:00:01.000000001Z"}"#;
    assert_eq!(decode(&schema(EVERYTHING), &bytes(digits), Style::Exact).unwrap(), json);
}

#[test]
fn values_that_have_no_special_form_are_shown_as_messages() {
    for (type_name, digits, json) in [
        ("google.protobuf.Timestamp", "0a06 108094ebdc03", r#"{"seconds":0,"nanos":1000000000}"#),
        ("google.protobuf.Any", "0a08 0a03612f42 1201ff", r#"{"type_url":"a/B","value":"0xff"}"#),
        ("google.type.Date", "0a04 10021803", r#"{"year":0,"month":2,"day":3}"#),
        ("google.type.Money", "0a02 1028", r#"{"currency_code":"","units":40,"nanos":0}"#),
        ("google.type.Money", "0a07 0a03455552 1028", r#""40 EUR""#),
    ] {
        let schema = proto3(&format!("message M {{ {type_name} a = 1; }}"));
        assert_readable(&schema, &format!("00{digits}"), &format!(r#"{{"a":{json}}}"#));
    }
}

#[test]
fn an_unknown_field_in_a_timestamp_only_changes_the_readable_style() {
    let (schema, digits) = (proto3("message M { google.protobuf.Timestamp a = 1; }"), "00 0a04 0801 1802");
    assert_readable(&schema, digits, r#"{"a":{"seconds":1,"nanos":0,"3":[2]}}"#);
    assert_eq!(decode(&schema, &bytes(digits), Style::Exact).unwrap(), r#"{"a":"1970-01-01T00:00:01Z"}"#);
}

#[test]
fn a_reference_to_a_built_in_file_keeps_its_json_form() {
    let file = "syntax = 'proto3'; package google.protobuf; message Duration { int64 seconds = 1; int32 nanos = 2; }";
    let references = [reference("google/protobuf/duration.proto", file)];
    let schema =
        Schema::parse("message M { optional google.protobuf.Duration a = 1; }", &references, Origin::New);
    assert_readable(&schema.unwrap(), "00 0a020803", r#"{"a":"3s"}"#);
}

#[test]
fn check_names_the_field_that_is_damaged() {
    let (everything, legacy) = (schema(EVERYTHING), schema(LEGACY));
    for (schema, digits, expected) in [
        (&everything, "00 7205 61", "field a_string: the data ends too early"),
        (&everything, "00 72ffffffffffffffffff01", "field a_string: the data ends too early"),
        (&everything, "00 7201ff", "field a_string: a string is not UTF-8"),
        (&everything, "00 7001", "field a_string: the value is not encoded as string"),
        (&everything, "00 1a0101", "field a_int32: the value is not encoded as int32"),
        (&everything, "00 18ffffffffffffffffffff01", "field a_int32: a number has more than 10 bytes"),
        (&everything, "00 9a0100 9a010110", "field points[1].y: the data ends too early"),
        (&everything, "00 8a010180", "field numbers: the data ends too early"),
        (&everything, "00 920103000000", "field floats: the data ends too early"),
        (&everything, "00 1801 00", "a field has an invalid number"),
        (&everything, "00 1801 80", "the data ends too early"),
        (&everything, "00 a706", "field 100: a field has an invalid wire type"),
        (&legacy, "00 0800 3b44", "field part[0]: a group ends with another number than it starts with"),
        (&legacy, "00 2801", "field id: it is required but missing"),
        (&legacy, "00 0800 3b3c", "field part[0].flag: it is required but missing"),
    ] {
        assert_eq!(schema.check(&bytes(digits)).unwrap_err().to_string(), expected);
    }
}

#[test]
fn check_finds_one_missing_field_among_hundreds_of_required_ones() {
    let fields: String = (1..=300).map(|number| format!("required bool f{number} = {number};")).collect();
    let schema = schema(&format!("message M {{ {fields} }}"));
    let json =
        |last| format!("{{{}}}", (1..=last).map(|n| format!(r#""f{n}":true"#)).collect::<Vec<_>>().join(","));
    assert!(schema.encode(&json(300), None).is_ok());
    assert_eq!(schema.encode(&json(299), None).unwrap_err().path(), "f300");
}

#[test]
fn encode_accepts_the_spellings_of_the_json_mapping() {
    let json = r#"{"aBytes":"-_8","a_int32":"1e2","aUint64":5.0,"color":7,"aString":null,
        "at":"1970-01-01T01:00:01+01:00"}"#;
    assert_eq!(
        schema(EVERYTHING).encode(json, None).unwrap(),
        bytes("00 1864 3005 7a02fbff 800107 ca01020801")
    );
}

#[test]
fn encode_names_the_field_that_does_not_fit() {
    let schema = schema(EVERYTHING);
    for (json, expected) in [
        ("[]", "expected an object, but found an array"),
        ("{", "invalid JSON"),
        (r#"{"points":[{},{"z":1}]}"#, "field points[1].z: all.Point has no such field"),
        (r#"{"aInt32":2147483648}"#, "field aInt32: 2147483648 is not an integer in the range"),
        (r#"{"aUint64":-1}"#, "field aUint64: -1 is not an integer in the range"),
        (r#"{"aInt64":1.5}"#, "field aInt64: 1.5 is not an integer"),
        (r#"{"aFloat":1e39}"#, "field aFloat: 1e39 is not a number in the range"),
        (r#"{"aString":1}"#, "field aString: expected a string, but found a number"),
        (r#"{"aBytes":"?"}"#, "field aBytes: expected bytes in base64"),
        (r#"{"colors":{"1":"PINK"}}"#, "field colors.1: all.Color has no value PINK"),
        (r#"{"number":1,"point":{}}"#, "field point: number is also set"),
        (r#"{"aBool":true,"a_bool":true}"#, "field a_bool: it is also given as aBool"),
        (r#"{"at":"yesterday"}"#, "field at: expected a value such as"),
        (r#"{"price":"1.0000000001 EUR"}"#, "field price: expected a value such as"),
        (r#"{"extras":[{"@type":"a/B"}]}"#, "field extras[0].@type: expected a URL"),
    ] {
        let error = schema.encode(json, None).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
#[ignore = "a measurement; run it with --release"]
#[expect(clippy::print_stdout, clippy::disallowed_methods, reason = "it reads and prints the CPU time")]
fn check_speed() {
    let cpu_seconds = || {
        let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        statistics.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
    };
    let order = r#"{"order_id":123456789,"note":"Please leave it at the door","at":"2027-01-04T14:30:00.25Z",
        "card":"4111-1111-1111-1111","items_by_sku":{"A-1001":{"sku":"A-1001"},"B-2002":{"sku":"B-2002"}}}"#;
    for (name, schema, json) in
        [("order", schema(ORDER), order), ("everything", schema(EVERYTHING), EVERYTHING_JSON)]
    {
        let payload = schema.encode(json, None).unwrap();
        let start = cpu_seconds();
        for _ in 0..200_000_000 / payload.len() {
            schema.check(std::hint::black_box(&payload)).unwrap();
        }
        println!("{name}, {} bytes: {:.0} MB per CPU second", payload.len(), 200.0 / (cpu_seconds() - start));
    }
}
