//! Checking, decoding and encoding of payloads.

use super::*;
use crate::{JsonWriter, PayloadProblem, Style};

/// Each row has a schema, a valid and an invalid payload.
fn assert_rows(rows: &[(&str, &str, &str)]) {
    for (text, valid, invalid) in rows {
        let schema = parse(text);
        assert_eq!(check(&schema, valid), Ok(()), "{text}");
        let error = check(&schema, invalid).expect_err(text);
        assert!(matches!(error.problem(), PayloadProblem::Mismatch(_)), "{text}: {error}");
    }
}

fn decode(payload: &str) -> Result<String, PayloadError> {
    let mut out = JsonWriter::for_input(payload.as_bytes());
    parse("false").decode(payload.as_bytes(), Style::Readable, &mut out).map(|()| out.finish())
}

#[test]
fn numbers_are_compared_exactly() {
    assert_rows(&[
        ("{'type':'integer'}", "1.20e1", "1.25e1"),
        ("{'type':'integer'}", "1e99999999999999999999", "1e-99999999999999999999"),
        ("{'maximum':9223372036854775807}", "9223372036854775807", "9223372036854775808"),
        ("{'minimum':-0.5}", "-50e-2", "-0.500000000000000000001"),
        ("{'exclusiveMinimum':0}", "1e-400", "-0.0"),
        ("{'exclusiveMaximum':100}", "99.9", "1e2"),
        ("{V4,'minimum':1,'exclusiveMinimum':true}", "1.1", "1"),
        ("{V4,'maximum':1,'exclusiveMaximum':true}", "0.9", "1"),
        ("{'multipleOf':0.01}", "19.99", "19.999"),
        ("{'multipleOf':1024}", "1e10", "1e9"),
        ("{'multipleOf':3}", "3e999999999", "1e999999999"),
    ]);
}

#[test]
fn equality_ignores_the_form_of_numbers_and_the_order_of_keys() {
    assert_rows(&[
        ("{'enum':[1,'2',null]}", "1.0", "2"),
        ("{'enum':[0,'ü']}", "'\\u00fc'", "false"),
        ("{'const':{'a':[10],'b':true}}", "{'b':true,'a':[1e1]}", "{'a':[10]}"),
        ("{'uniqueItems':true}", "[1,'1',[1],true,['a','b'],['ab']]", "[{'a':1,'b':2},{'b':2.0,'a':1}]"),
    ]);
}

#[test]
fn strings_count_characters_and_use_ecma_patterns() {
    assert_rows(&[
        ("{'maxLength':2}", "'\\ud83d\\ude00\\ud83d'", "'abc'"),
        ("{'minLength':2,'format':'email'}", "'äö'", "'😀'"),
        ("{'pattern':'b+'}", "'abc'", "'ac'"),
        (r"{'pattern':'^\\d\\w\\s$'}", "'1_\u{feff}'", "'٣a '"),
        (r"{'pattern':'^[\\w-.]+[.-\\d]$'}", "'a-b.1'", "'a/b1'"),
        (r"{'pattern':'^[[a&&b+--]+$'}", "'[&,'", "'c'"),
        (r"{'pattern':'^{a}\\<\\/.$'}", "'{a}</x'", r"'{a}</\r'"),
        (r"{'pattern':'^(?<year>\\p{Lu}{2})\\b[^]'}", r"'AB\n'", "'ABC'"),
        (r"{'pattern':'(?i)^(a|b)\\cJ$'}", r"'A\n'", "'A'"),
    ]);
}

#[test]
fn patterns_may_have_look_around_and_backreferences() {
    assert_rows(&[
        (r"{'pattern':'^(?![-+.]*$)[+-]?\\d*\\.?\\d*$'}", "'12.50'", "'-.'"),
        (r"{'pattern':'^(?=.{1,6}$)[a-z]+(\\.[a-z]+)*$'}", "'ab.cde'", "'abc.def'"),
        (r"{'pattern':'^P(?:\\d+W|(?!.*W)(?=\\d|T\\d)(\\d+D)?(T\\d+H)?)$'}", "'PT1H'", "'P'"),
        (r"{'pattern':'(?<=ä+b)c(?<!ääbc)\\b'}", "'xäbc'", "'ääbc'"),
        ("{'pattern':'^(?:(?=a)|b*)*a$'}", "'bba'", "'bb'"),
        (r"{'pattern':'^(?!x)(a|b)(?<n>.)\\1+\\k<n>$'}", "'b-bb-'", "'b-a-'"),
        (r"{'pattern':'^(?=(a+?))\\1b'}", "'ab'", "'aab'"),
        (r"{'pattern':'^(?:(?!(a))|a)\\1b'}", "'ab'", "'aab'"),
        ("{'patternProperties':{'^(?!x-)':false}}", "{'x-a':1}", "{'a':1}"),
    ]);
}

#[test]
fn arrays_follow_the_keywords_of_their_draft() {
    assert_rows(&[
        ("{'items':{'type':'null'},'additionalItems':false}", "[null,null]", "[null,1]"),
        ("{'items':[{'type':'null'}],'additionalItems':{'type':'string'}}", "[null,'a']", "[null,null]"),
        ("{V2020,'prefixItems':[{'type':'null'}],'items':false}", "[null]", "[null,null]"),
        ("{V2020,'items':false}", "[]", "[1]"),
        ("{'prefixItems':[false],'minItems':1,'maxItems':2}", "[1]", "[1,2,3]"),
        ("{'contains':{'const':1},'minContains':0}", "[2,1]", "[]"),
        ("{V2019,'contains':{'const':1},'minContains':0,'maxContains':1}", "[]", "[1,1]"),
        ("{V2019,'allOf':[{'items':[true]}],'unevaluatedItems':false}", "[1]", "[1,2]"),
        ("{V2020,'contains':{'const':1},'unevaluatedItems':{'const':2}}", "[2,1]", "[3,1]"),
    ]);
}

#[test]
fn objects_follow_the_keywords_of_their_draft() {
    let union = "{V2019,'unevaluatedProperties':false,
        'anyOf':[{'properties':{'a':{'const':1}}},{'properties':{'b':true,'c':{'const':1}}}]}";
    assert_rows(&[
        ("{'required':['a','b']}", "{'\\u0061':1,'b':2}", "{'a':1,'c':2}"),
        (
            "{'patternProperties':{'^x':{'type':'null'}},'additionalProperties':false}",
            "{'x1':null}",
            "{'y':null}",
        ),
        ("{'properties':{'x':true},'patternProperties':{'x':{'type':'null'}}}", "{'x':null}", "{'x':1}"),
        ("{'propertyNames':{'maxLength':1}}", "{'a':1}", "{'ab':1}"),
        ("{'minProperties':1,'maxProperties':1}", "{'a':1}", "{}"),
        ("{'dependencies':{'a':['b']}}", "{'b':1}", "{'a':1}"),
        ("{'dependencies':{'a':{'maxProperties':1}}}", "{'a':1}", "{'a':1,'b':1}"),
        ("{V2019,'dependentRequired':{'a':['b']}}", "{'a':1,'b':1}", "{'a':1}"),
        ("{V2019,'dependentSchemas':{'a':false}}", "{'b':1}", "{'a':1}"),
        (union, "{'a':1,'b':1}", "{'a':1,'b':1,'c':2}"),
    ]);
}

#[test]
fn subschemas_combine() {
    assert_rows(&[
        ("{'allOf':[{'minimum':1},{'maximum':2}]}", "2", "3"),
        ("{'anyOf':[{'minimum':5},{'maximum':2}]}", "1", "3"),
        ("{'oneOf':[{'minimum':1},{'maximum':2}]}", "3", "2"),
        ("{'oneOf':[{'type':'null'},{'type':'null'},{'type':'string'}]}", "''", "null"),
        ("{'not':{'type':'null'}}", "1", "null"),
        ("{'if':{'minimum':5},'then':{'const':6},'else':{'const':1}}", "6", "2"),
        ("{'$ref':'#/$defs/a','maximum':1,'$defs':{'a':{'minimum':1}}}", "2", "0"),
        ("{V2019,'$ref':'#/$defs/a','maximum':1,'$defs':{'a':{'minimum':1}}}", "1", "2"),
        ("{V4,'const':1,'type':'number'}", "2", "null"),
    ]);
}

#[test]
fn a_dynamic_reference_finds_the_outermost_anchor_of_the_references_in_use() {
    for (draft, anchor, link) in [
        ("V2019", "'$recursiveAnchor':true", "'$recursiveRef':'#'"),
        ("V2020", "'$dynamicAnchor':'list'", "'$dynamicRef':'#list'"),
    ] {
        let list = format!("{{{anchor},'properties':{{'next':{{{link}}}}}}}");
        let unused = format!("{{{anchor},'$ref':'missing'}}");
        let text = format!("{{{draft},{anchor},'$ref':'list','required':['id']}}");
        let schema = parse_with(&text, &[("list", &list), ("unused", &unused)], Origin::New).unwrap();
        assert!(check(&schema, "{'id':1,'next':{'id':2}}").is_ok());
        assert_eq!(check(&schema, "{'id':1,'next':{}}").unwrap_err().path(), "next.id");
    }
}

#[test]
fn errors_name_the_field() {
    let schema = parse(ORDER_SCHEMA);
    assert_eq!(check(&schema, ORDER), Ok(()));
    for (from, to, expected) in [
        ("19.99", "-1", "field items[1].price: the number must be at least 0"),
        ("false", "'no'", "field customer.vip: expected boolean, found a string"),
        ("'quantity':2,", "", "field items[0].quantity: the required property is missing"),
        ("'note'", "'notes'", "field notes: the schema does not allow this property"),
        ("PAID", "LOST", "field status: the value must be one of: \"NEW\", \"PAID\", \"SHIPPED\""),
        ("'vip'", "'name'", "field customer.name: the property occurs more than once"),
    ] {
        assert_eq!(check(&schema, &ORDER.replace(from, to)).unwrap_err().to_string(), expected);
    }
}

#[test]
fn truncated_and_trailing_data_is_rejected() {
    let schema = parse("true");
    let payload = json(r"{'a':[-1.5e+3,true,null,'ü\n\ud83d\ude00'],'b':{}}");
    for end in 0..payload.len() {
        assert_eq!(
            schema.check(&payload.as_bytes()[..end]).unwrap_err().problem(),
            &PayloadProblem::Truncated
        );
    }
    assert_eq!(check(&schema, &format!("\u{feff}{payload}\r\n")), Ok(()));
    assert_eq!(check(&schema, &format!("{payload}1")).unwrap_err().problem(), &PayloadProblem::Trailing);
    assert!(schema.check(b"\"\xff\"").is_err());
}

#[test]
fn malformed_json_is_not_decoded() {
    let malformed = "|[1,]|[1 2]|{1}|[}|[]]|[][]|[],|1,2|[INFO]|{'a'}|['a':1]|['é|{'path':'C:\\data'}|['\\u12']|\
        [01234]|[1.]|[-]|[1e]|['two\nlines']|['a\tb']|[\u{c}1]|NaN|{,'a':1}";
    for text in malformed.split('|') {
        assert!(decode(&json(text)).is_err(), "{text}");
    }
}

#[test]
fn decoding_keeps_digits_order_and_repeated_names_and_ignores_the_schema() {
    let text = "{ 'z': 9223372036854775807,\r\n 'a': [0.10000000000000000001, 1e999], 'z': '\\\\\\' a\\\\' }";
    let compact = "{'z':9223372036854775807,'a':[0.10000000000000000001,1e999],'z':'\\\\\\' a\\\\'}";
    assert_eq!(decode(&json(text)), Ok(json(compact)));
    assert!(decode(&("[".repeat(128) + &"]".repeat(128))).is_ok());
    let error = parse("true").decode(b"[1,2]", Style::Exact, &mut JsonWriter::with_limit(4)).unwrap_err();
    assert_eq!(error.problem(), &PayloadProblem::TooLarge);
}

#[test]
fn encoding_removes_white_space_and_checks_the_schema() {
    let schema = parse(ORDER_SCHEMA);
    assert_eq!(schema.encode(&json(&ORDER.replace(",", ",\n  "))), Ok(json(ORDER).into_bytes()));
    assert_eq!(schema.encode(&json(&ORDER.replace(":2,", ":2.5,"))).unwrap_err().path(), "items[0].quantity");
}

#[test]
#[ignore = "a measurement: run it with --release"]
#[expect(clippy::disallowed_methods, clippy::print_stdout, reason = "reads and prints the thread's CPU time")]
fn speed_of_check() {
    let cpu_seconds = || {
        let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        statistics.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
    };
    let schema = parse(ORDER_SCHEMA);
    let payload = json(ORDER);
    let count = 500_000;
    let start = cpu_seconds();
    for _ in 0..count {
        schema.check(std::hint::black_box(payload.as_bytes())).unwrap();
    }
    let speed = (payload.len() * count) as f64 / 1e6 / (cpu_seconds() - start);
    println!("JSON Schema, records of {} bytes: {speed:.0} MB per CPU second", payload.len());
}
