//! Tests of the limits, and mutation tests. Test threads have 2 MiB of stack.

use super::*;
use crate::avro::generator;
use crate::json::{self, Comments};
use crate::limits::{INCOMPATIBILITIES_MAX, JSON_DEPTH_MAX, PAYLOAD_DEPTH_MAX};
use crate::seeded::Random;
use crate::{PayloadProblem, Policy, SchemaError};

fn arrays(depth: usize) -> String {
    format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(depth), "}".repeat(depth))
}

/// Defines the records `T0` to `T<last>` in references. `@` in `fields` stands for the previous record.
fn chain(last: usize, first_fields: &str, fields: &str, root: &str) -> Result<Schema, SchemaError> {
    let text = |at| match at {
        0 => record("T0", first_fields),
        _ => record(&format!("T{at}"), &fields.replace('@', &format!("\"T{}\"", at - 1))),
    };
    let references: Vec<_> =
        (0..=last).map(|at| Reference { name: format!("T{at}"), text: text(at) }).collect();
    Schema::parse(root, &references, Origin::New)
}

fn problem<T: std::fmt::Debug>(result: Result<T, PayloadError>) -> PayloadProblem {
    result.unwrap_err().problem().clone()
}

#[test]
fn the_deepest_schema_works_and_deeper_ones_are_rejected() {
    let deepest = schema(&arrays(JSON_DEPTH_MAX));
    assert_eq!(deepest.normalized_text(), arrays(JSON_DEPTH_MAX));
    assert_eq!(Schema::incompatibilities(&deepest, &deepest, Policy::Strict), []);
    for text in [arrays(JSON_DEPTH_MAX + 1), arrays(1000), "[".repeat(100_000)] {
        assert!(matches!(Schema::parse(&text, &[], Origin::Stored), Err(SchemaError::Syntax(_))));
    }
}

#[test]
fn large_schemas_and_names_are_rejected() {
    let forward =
        |at: usize| record(&format!("T{at}"), &format!(r#"{{"name":"a","type":"T{}"}}"#, (at + 1) % 5000));
    let uses = vec![r#"{"name":"a","type":"R"}"#; 40_000].join(",");
    for (text, limit) in [
        (format!("\"int\"{}", " ".repeat(10 << 20)), "bytes"),
        (record(&"a".repeat(2000), ""), "bytes in a name"),
        (record(&format!("{}.R", "a".repeat(1000)), &uses), "bytes of qualified names"),
        (format!("[{}]", (0..5000).map(forward).collect::<Vec<_>>().join(",")), "levels of nesting"),
    ] {
        let error = Schema::parse(&text, &[], Origin::Stored).unwrap_err();
        assert!(matches!(error, SchemaError::Limit { what, .. } if what == limit), "{error}");
    }
}

#[test]
fn a_long_chain_of_references_does_not_overflow_the_stack() {
    let long = chain(999, r#"{"name":"a","type":"int"}"#, r#"{"name":"a","type":@}"#, "\"T999\"").unwrap();
    assert_eq!(Schema::incompatibilities(&long, &long, Policy::Strict)[0].kind, "SCHEMA_TOO_COMPLEX");
    assert_eq!(problem(long.check(&[0])), PayloadProblem::TooDeep);
    assert!(long.resolved_text().is_err());
    assert_eq!(long.lookup_text(), long.normalized_text());
}

#[test]
fn records_that_double_at_each_level_take_little_time() {
    let fields = r#"{"name":"a","type":@,"default":{}},{"name":"b","type":@,"default":{}}"#;
    let doubling = chain(60, "", fields, "\"T60\"").unwrap();
    assert_eq!(problem(doubling.check(&[])), PayloadProblem::TooLarge);
    assert_eq!(problem(decode(&doubling, &[], Style::Exact)), PayloadProblem::TooLarge);
    assert_eq!(problem(doubling.encode("{}", Style::Exact)), PayloadProblem::TooLarge);
    let reader = chain(60, r#"{"name":"new","type":"int"}"#, fields, "\"T60\"").unwrap();
    assert_eq!(Schema::incompatibilities(&reader, &doubling, Policy::Strict).len(), 1);
}

#[test]
fn the_search_for_a_matching_branch_is_limited() {
    let [a, b] = ["A", "B"].map(|name| record(name, r#"{"name":"a","type":["A","B"]}"#));
    let parse = |text: &str| Schema::parse(text, &references(&[&format!("[{a},{b}]")]), Origin::New);
    let value = format!("{}1{}", r#"{"a":"#.repeat(50), "}".repeat(50));
    assert_eq!(problem(parse("\"A\"").unwrap().encode(&value, Style::Readable)), PayloadProblem::TooLarge);
    assert!(matches!(
        parse(&with_field(&format!("\"A\",\"default\":{value}"))),
        Err(SchemaError::Limit { .. })
    ));
}

#[test]
fn the_number_of_findings_is_limited() {
    let fields: Vec<String> = (0..6000).map(|at| format!(r#"{{"name":"f{at}","type":"int"}}"#)).collect();
    let (reader, writer) = (schema(&record("R", &fields.join(","))), schema(&record("R", "")));
    assert_eq!(Schema::incompatibilities(&reader, &writer, Policy::Strict).len(), INCOMPATIBILITIES_MAX);
    assert_eq!(Schema::incompatibilities(&reader, &reader, Policy::Strict), []);
}

#[test]
fn all_functions_accept_the_same_depth() {
    let list = schema(&with_field(r#"["null","R"]"#));
    let data = |depth: usize| [vec![2; depth - 1], vec![0]].concat();
    assert_eq!(list.check(&data(PAYLOAD_DEPTH_MAX)), Ok(()));
    for style in [Style::Exact, Style::Readable] {
        let json = decode(&list, &data(PAYLOAD_DEPTH_MAX), style).unwrap();
        assert_eq!(list.encode(&json, style).unwrap(), data(PAYLOAD_DEPTH_MAX));
        assert_eq!(problem(list.encode(&format!("{{\"a\":{json}}}"), style)), PayloadProblem::TooDeep);
        assert_eq!(problem(decode(&list, &data(PAYLOAD_DEPTH_MAX + 1), style)), PayloadProblem::TooDeep);
    }
    assert_eq!(problem(list.check(&data(PAYLOAD_DEPTH_MAX + 1))), PayloadProblem::TooDeep);
    let endless = schema(&with_field("\"R\""));
    assert_eq!(problem(endless.check(&[])), PayloadProblem::TooDeep);
    assert_eq!(problem(decode(&endless, &[], Style::Readable)), PayloadProblem::TooDeep);
}

#[test]
fn billions_of_empty_items_are_rejected() {
    let nulls = schema(r#"{"type":"array","items":"null"}"#);
    assert_eq!(nulls.check(&hex("0600")), Ok(()));
    assert_eq!(problem(nulls.check(&hex("feffffffffffffffff01 00"))), PayloadProblem::TooLarge);
    assert_eq!(
        problem(decode(&nulls, &hex("ffffffffffffffffff01 00"), Style::Exact)),
        PayloadProblem::TooLarge
    );
}

#[test]
fn mutated_schemas_give_an_error_or_a_text_that_parses_again() {
    let mut random = Random(1);
    for seed in 0..400 {
        let (old, new) = generator::pair(seed);
        let old = Schema::parse(&old, &[], Origin::Stored);
        for _ in 0..10 {
            let text = String::from_utf8_lossy(&random.mutate(new.as_bytes())).into_owned();
            let Ok(new) = Schema::parse(&text, &[], *random.pick(&[Origin::New, Origin::Stored])) else {
                continue;
            };
            for printed in [new.stored_text(), &new.normalized_text()] {
                assert!(Schema::parse(printed, &[], Origin::Stored).is_ok(), "{text}");
            }
            if let Ok(old) = &old {
                Schema::incompatibilities(&new, old, Policy::Strict);
            }
            let data = random.mutate(&[2, 2, 0, 0, 0]);
            assert!(decode(&new, &data, Style::Readable).is_err() || new.check(&data).is_ok(), "{text}");
        }
    }
}

#[test]
fn mutated_payloads_get_the_same_verdict_from_checking_and_decoding() {
    let (order, data, mut random) = (order(), hex(ORDER_DATA), Random(2));
    for _ in 0..20_000 {
        let (data, style) = (random.mutate(&data), *random.pick(&[Style::Exact, Style::Readable]));
        let json = decode(&order, &data, style);
        assert_eq!(order.check(&data).err(), json.clone().err(), "{data:?}");
        assert!(json.iter().all(|json| json::parse(json, Comments::Rejected).is_ok()), "{data:?}");
    }
}

#[test]
fn mutated_json_gives_an_error_or_a_valid_payload() {
    let (order, mut random) = (order(), Random(3));
    for style in [Style::Exact, Style::Readable] {
        let json = decode(&order, &hex(ORDER_DATA), style).unwrap();
        for _ in 0..5000 {
            let json = String::from_utf8_lossy(&random.mutate(json.as_bytes())).into_owned();
            assert!(order.encode(&json, style).iter().all(|data| order.check(data).is_ok()), "{json}");
        }
    }
}
