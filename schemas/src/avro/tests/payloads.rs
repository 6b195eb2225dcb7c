//! Tests of checking, decoding and encoding.

use super::*;

const VARIABLE_SCALE: &str = r#"{"type":"record","name":"io.debezium.data.VariableScaleDecimal","fields":[
    {"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}"#;

/// Checks all directions between the data and its readable JSON.
fn assert_readable(text: &str, digits: &str, json: &str) {
    let (schema, data) = (schema(&with_field(text)), hex(digits));
    let json = format!("{{\"a\":{json}}}");
    assert_eq!(schema.check(&data), Ok(()), "{text}");
    assert_eq!(decode(&schema, &data, Style::Readable).unwrap(), json);
    assert_eq!(schema.encode(&json, Style::Readable).unwrap(), data, "{json}");
    assert_eq!(
        schema.encode(&decode(&schema, &data, Style::Exact).unwrap(), Style::Exact).unwrap(),
        data,
        "{json}"
    );
}

#[test]
fn the_examples_of_the_specification_hold() {
    assert_readable("\"long\"", "7f", "-64");
    assert_readable("\"int\"", "8001", "64");
    assert_readable("\"string\"", "06666f6f", "\"foo\"");
    assert_readable(r#"{"type":"array","items":"long"}"#, "04063600", "[3,27]");
    assert_readable(r#"["null","string"]"#, "020261", "\"a\"");
}

#[test]
fn both_styles_keep_every_digit() {
    let readable = concat!(
        r#"{"id":9223372036854775807,"note":"é","state":"PAID","price":-0.05,"#,
        r#""sizes":[0.1],"flags":{"a":true},"hash":"0xbeef","next":null}"#
    );
    let exact = concat!(
        r#"{"id":9223372036854775807,"note":{"string":"é"},"state":"PAID","price":"û","#,
        r#""sizes":[0.1],"flags":{"a":true},"hash":"¾ï","next":null}"#
    );
    assert_eq!(decode(&order(), &hex(ORDER_DATA), Style::Readable).unwrap(), readable);
    assert_eq!(decode(&order(), &hex(ORDER_DATA), Style::Exact).unwrap(), exact);
    for json in [readable, exact] {
        assert_eq!(order().encode(json, Style::Readable).unwrap(), hex(&ORDER_DATA.replace("0108", "02")));
    }
    assert_readable("\"long\"", "ffffffffffffffffff01", "-9223372036854775808");
    assert_readable("\"double\"", "000000000000f0ff", "\"-Infinity\"");
}

#[test]
fn dates_and_times_are_shown_as_text() {
    for (kind, logical, number, text) in [
        ("int", "date", 20822_i64, "\"2027-01-04\""),
        ("int", "date", 2_147_483_647, "2147483647"),
        ("int", "time-millis", 52_200_000, "\"14:30:00\""),
        ("long", "time-micros", 1, "\"00:00:00.000001\""),
        ("long", "timestamp-millis", 946_720_800_000, "\"2000-01-01T10:00:00Z\""),
        ("long", "timestamp-micros", -1, "\"1969-12-31T23:59:59.999999Z\""),
        ("long", "timestamp-nanos", i64::MAX, "\"2262-04-11T23:47:16.854775807Z\""),
        ("long", "local-timestamp-millis", 946_728_000_000, "\"2000-01-01T12:00:00\""),
        ("long", "local-timestamp-micros", 1000, "\"1970-01-01T00:00:00.001\""),
        ("long", "local-timestamp-nanos", 1, "\"1970-01-01T00:00:00.000000001\""),
        ("long", "date", 1, "1"),
    ] {
        let data = schema("\"long\"").encode(&number.to_string(), Style::Exact).unwrap();
        let digits: String = data.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_readable(&format!(r#"{{"type":"{kind}","logicalType":"{logical}"}}"#), &digits, text);
    }
    assert_readable(r#"{"type":"int","connect.name":"io.debezium.time.Date"}"#, "02", "\"1970-01-02\"");
}

#[test]
fn decimals_uuids_and_durations_are_readable() {
    let fixed =
        |size, rest: &str| format!(r#"{{"type":"fixed","name":"F","size":{size},"logicalType":{rest}}}"#);
    let wide = r#"{"type":"bytes","logicalType":"decimal","precision":50,"scale":2}"#;
    assert_readable(wide, &format!("2201{}", "00".repeat(16)), "3402823669209384634633746074317682114.56");
    assert_readable(wide, "00", "\"0x\"");
    assert_readable(&fixed(3, r#""decimal","precision":6,"scale":1"#), "fffffb", "-0.5");
    assert_readable(&fixed(1, r#""decimal","precision":3"#), "05", "\"0x05\"");
    assert_readable(r#"{"type":"bytes","logicalType":"big-decimal"}"#, "0a 0601e240 06", "123.456");
    assert_readable(VARIABLE_SCALE, "04 0601e240", "1234.56");
    assert_readable(VARIABLE_SCALE, "04 00", r#"{"scale":2,"value":"0x"}"#);
    let uuid = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6";
    assert_readable(&fixed(16, "\"uuid\""), &uuid.replace('-', ""), &format!("{uuid:?}"));
    let duration = r#"{"months":1,"days":2,"milliseconds":256}"#;
    assert_readable(&fixed(12, "\"duration\""), "01000000 02000000 00010000", duration);
}

#[test]
fn a_union_names_its_branch_unless_the_value_identifies_it() {
    let [opened, closed] =
        ["bank.Opened", "bank.Closed"].map(|name| record(name, r#"{"name":"id","type":"int"}"#));
    let events = format!("[{opened},{closed}]");
    assert_readable(&events, "0202", r#"{"bank.Closed":{"id":1}}"#);
    assert_readable(&format!(r#"["null",{opened}]"#), "0202", r#"{"id":1}"#);
    assert_readable(r#"["int","long"]"#, "0202", r#"{"long":1}"#);
    assert_readable(r#"["double","string","long"]"#, "0402", "1");
    assert_eq!(schema(&events).encode(r#"{"Closed":{"id":1}}"#, Style::Readable).unwrap(), [2, 2]);
    let branch = |union: &str, json: &str| schema(union).encode(json, Style::Readable).unwrap()[0] / 2;
    assert_eq!(branch(r#"["float","double"]"#, "0.1234567890123"), 1);
    assert_eq!(branch(r#"["bytes","string"]"#, "\"héllo\""), 1);
    assert_eq!(branch(r#"["bytes","string"]"#, "\"0x7f\""), 0);
    assert_eq!(schema(&events).record_name(&[2, 2]), Some("bank.Closed"));
    assert_eq!(schema(&events).record_name(&[4]), None);
    assert_eq!(schema(&opened).record_name(&[]), Some("bank.Opened"));
}

#[test]
fn top_level_bytes_have_no_length_and_the_style_decides_what_hex_means() {
    let bytes = schema("\"bytes\"");
    assert_eq!(bytes.check(b"\x7f"), Ok(()));
    assert_eq!(decode(&bytes, b"\x7f", Style::Readable).unwrap(), "\"0x7f\"");
    assert_eq!(bytes.encode("\"0x7f\"", Style::Readable).unwrap(), b"\x7f");
    assert_eq!(bytes.encode("\"0x7f\"", Style::Exact).unwrap(), b"0x7f");
}

#[test]
fn absent_fields_get_their_defaults() {
    let data = order().encode(r#"{"price":"1.5","id":1}"#, Style::Readable).unwrap();
    assert_eq!(data, hex("02 00 00 040096 00 00 ff30 00"));
}

#[test]
fn encoding_errors_name_the_field() {
    for (members, error) in [
        (r#""next":{"price":1}"#, "field next.id: the field is missing and has no default"),
        (r#""prize":1"#, "field prize: the schema does not have this field"),
        (r#""id":1.5"#, "field id: expected long, but found 1.5"),
        (r#""note":5"#, "field note: expected string, but found 5"),
        (r#""state":"LOST""#, "field state: expected a symbol of shop.State, but found \"LOST\""),
        (r#""price":0.001"#, "field price: the number has more than 2 decimal places"),
        (r#""price":1e7"#, "field price: the number has more than 9 digits"),
        (r#""price":"12,50""#, "field price: expected a decimal number"),
        (r#""sizes":[1,1e39]"#, "field sizes[1]: expected float, but found 1e39"),
        (r#""hash":"0x01""#, "field hash: expected 2 bytes, but found \"0x01\""),
    ] {
        let json = format!(r#"{{"id":1,"price":1,{members}}}"#);
        assert_eq!(order().encode(&json, Style::Readable).unwrap_err().to_string(), error);
    }
}

#[test]
fn checking_and_decoding_report_the_same_field() {
    for (valid, damaged, error) in [
        ("beef 00", "be", "field hash: the data ends too early"),
        ("beef 00", "beef 00 00", "bytes are left over"),
        ("beef 00", "beef 02", "field next.id: the data ends too early"),
        ("ff01", "ff02", "field id: an integer is too large for its type"),
        ("0204c3a9", "0404c3a9", "field note: the union has no branch with this index"),
        ("0204c3a9", "0204c328", "field note: a string is not UTF-8"),
        ("0204c3a9", "0203", "field note: a length is negative"),
        ("0204c3a9", "02feffffffffffffffff01", "field note: the data ends too early"),
        (" 02 ", " 04 ", "field state: the enum has no symbol with this index"),
        ("0108", "0106", "field sizes: the size of a block does not match its items"),
        ("6101", "6102", "field flags.a: a boolean is neither 0 nor 1"),
    ] {
        let data = hex(&ORDER_DATA.replace(valid, damaged));
        assert_eq!(order().check(&data).unwrap_err().to_string(), error);
        assert_eq!(decode(&order(), &data, Style::Readable).unwrap_err().to_string(), error);
    }
}

#[test]
#[ignore = "a measurement, which needs --release"]
#[expect(clippy::print_stdout, clippy::disallowed_methods, reason = "it reads and prints the CPU time")]
fn check_speed() {
    let cpu_seconds = || {
        let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        statistics.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
    };
    let typical = r#"{"id":123456789,"note":"Please leave it at the door","price":19.99,"sizes":[1,2,3],
        "flags":{"express":true,"gift-wrapped":false},"next":{"id":123456790,"note":"Zürich","price":5}}"#;
    for (name, payload) in
        [("typical", order().encode(typical, Style::Readable).unwrap()), ("dense", hex(ORDER_DATA))]
    {
        let (schema, start) = (order(), cpu_seconds());
        for _ in 0..200_000_000 / payload.len() {
            schema.check(std::hint::black_box(&payload)).unwrap();
        }
        println!(
            "Avro, {name}, {} bytes: {:.0} MB per CPU second",
            payload.len(),
            200.0 / (cpu_seconds() - start)
        );
    }
}
