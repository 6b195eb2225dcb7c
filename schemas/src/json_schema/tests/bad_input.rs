//! Schemas and payloads that are too large, too deep or too costly.

use super::*;
use crate::seeded::Random;
use crate::{JsonWriter, PayloadProblem, Policy, Style};

fn problem(schema: &str, payload: &str) -> PayloadProblem {
    check(&parse(schema), payload).unwrap_err().problem().clone()
}

fn is_limit(text: &str) -> bool {
    matches!(parse_with(text, &[], Origin::New), Err(SchemaError::Limit { .. }))
}

#[test]
fn deep_and_large_schemas_are_rejected() {
    let nested = |depth: usize| "{'not':".repeat(depth) + "{}" + &"}".repeat(depth);
    assert!(parse_with(&nested(1000), &[], Origin::New).is_err());
    let deepest = parse(&nested(254));
    assert_eq!((check(&deepest, "1"), deepest.normalized_text()), (Ok(()), json(&nested(254))));
    assert!(parse_with(&nested(254).replace("{}", "1"), &[], Origin::New).is_err());
    assert!(is_limit(&format!("{{'title':'{}'}}", "a".repeat(10 << 20))));
    let ids = joined(200, |at| format!("{{'$id':'{at}'}}"));
    assert!(is_limit(&format!("{{'$id':'{}/','allOf':[{ids}]}}", "a".repeat(100_000))));
}

#[test]
fn deep_payloads_are_rejected() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let schema = "{'oneOf':[{'type':'null'},{'type':'array','uniqueItems':true,'items':{'$ref':'#'}}]}";
    assert_eq!(check(&parse(schema), &nested(64)), Ok(()));
    assert_eq!(problem(schema, &nested(65)), PayloadProblem::TooDeep);
    assert_eq!(problem(schema, &nested(100_000)), PayloadProblem::TooDeep);
}

#[test]
fn a_cycle_of_refs_fails_within_a_small_stack() {
    for text in [
        "{'$ref':'#'}",
        "{'not':{'$ref':'#'}}",
        "{V2019,'anyOf':[{'$recursiveRef':'#'},true]}",
        "{'dependencies':{'a':{'$ref':'#'}}}",
    ] {
        assert!(problem(text, "{'a':1}").to_string().contains("512 nested subschemas"), "{text}");
        assert_eq!(Schema::incompatibilities(&parse(text), &parse(text), Policy::Strict), []);
    }
}

#[test]
fn exponential_schemas_run_out_of_work() {
    assert_eq!(problem(&chain(60, "{'anyOf':[NEXT,NEXT]}", "false"), "1"), PayloadProblem::TooLarge);
    assert_eq!(problem(&chain(60, "{'allOf':[NEXT,NEXT]}", "true"), "1"), PayloadProblem::TooLarge);
    assert_eq!(problem(&chain(60, "{'not':{'oneOf':[NEXT,NEXT]}}", "true"), "1"), PayloadProblem::TooLarge);
}

#[test]
fn large_arrays_objects_and_enums_stay_within_the_work_limit() {
    let numbers = joined(20_000, |at| at.to_string());
    let schema = parse(&format!("{{'uniqueItems':true,'items':{{'enum':[{numbers}]}}}}"));
    assert_eq!(check(&schema, &format!("[{numbers}]")), Ok(()));
    assert_eq!(check(&schema, &format!("[{numbers},7.0]")).unwrap_err().path(), "[20000]");
    let members = joined(20_000, |at| format!("'{at}':0"));
    assert_eq!(check(&schema, &format!("{{{members}}}")), Ok(()));
    assert_eq!(check(&schema, &format!("{{{members},'7':0}}")).unwrap_err().path(), "7");
}

#[test]
fn patterns_take_bounded_time_and_memory() {
    let text = format!("'{}!'", "a".repeat(1000));
    assert!(problem("{'pattern':'^(a+)+$'}", &text).to_string().contains("does not match"));
    assert_eq!(problem("{'pattern':'a[ab]{2000}c'}", &text), PayloadProblem::TooLarge);
    assert_eq!(check(&parse("{'pattern':'^[a!]{0,2000}$'}"), &text), Ok(()));
    for pattern in [format!("(?i){}", r"\\p{Any}".repeat(1000)), "a".repeat(1 << 20)] {
        let schema = format!("{{'pattern':'{pattern}'}}");
        assert!(parse_with(&schema, &[], Origin::New).is_ok());
        assert!(problem(&schema, "'a'").to_string().contains("is too large"));
    }
}

#[test]
fn backtracking_ends_at_its_budget_and_is_then_no_mismatch() {
    let problem = problem("{'not':{'pattern':'^(?=a)(a|aa)+$'}}", &format!("'{}b'", "a".repeat(200)));
    assert!(problem.to_string().contains("needs too many steps"), "{problem}");
    assert_eq!(check(&parse("{'pattern':'^((?!ab).)*$'}"), &format!("'{}'", "a".repeat(100_000))), Ok(()));
}

#[test]
fn a_pattern_with_unknown_syntax_is_registered_but_fails_the_check() {
    for pattern in ["^(?>a)", r"(a)\\2", r"(?i)(a)\\1"] {
        let schema = format!("{{'not':{{'type':'string','pattern':'{pattern}'}}}}");
        assert_eq!(check(&parse(&schema), "1"), Ok(()));
        assert!(problem(&schema, "'a'").to_string().contains("unsupported feature"));
    }
}

#[test]
fn mutated_schemas_never_panic() {
    let modern = r"{V2020,'$id':'a/b','$dynamicAnchor':'n','prefixItems':[{'multipleOf':0.25},{'$dynamicRef':'#n'}],
        'unevaluatedItems':{'enum':[1e2,{'a':[]}]},'patternProperties':{'^[\\w-]{2}(?<x>\\p{Lu})':{'$ref':'../a/b#n'}},
        'if':{'minItems':2},'then':{'contains':{'maximum':-1.5e3}},'anyOf':[{'not':false},{'required':['a']}]}";
    let mut random = Random(1);
    for (text, payload) in [(ORDER_SCHEMA, ORDER), (modern, "[0.5,[1,{'abC':1}],100]")] {
        let original = parse(text);
        let text = json(text);
        for _ in 0..1500 {
            let mutated = String::from_utf8_lossy(&random.mutate(text.as_bytes())).into_owned();
            let Ok(schema) = Schema::parse(&mutated, &[], *random.pick(&[Origin::New, Origin::Stored]))
            else {
                continue;
            };
            let again = Schema::parse(schema.stored_text(), &[], Origin::Stored).unwrap();
            assert_eq!(again.normalized_text(), schema.normalized_text());
            assert_eq!(check(&again, payload).is_ok(), check(&schema, payload).is_ok(), "{mutated}");
            assert_eq!(Schema::incompatibilities(&again, &schema, Policy::Strict), [], "{mutated}");
            Schema::incompatibilities(&schema, &original, Policy::Lenient);
        }
    }
}

#[test]
fn mutated_payloads_are_decoded_exactly_if_they_are_json() {
    let schema = parse(ORDER_SCHEMA);
    let original = json(&ORDER.replace('ü', r"\u00fc\n"));
    let mut random = Random(2);
    for _ in 0..5000 {
        let payload = random.mutate(original.as_bytes());
        let read = |text: &str| crate::json::parse(text, crate::json::Comments::Rejected).ok();
        let mut out = JsonWriter::for_input(&payload);
        let decoded = schema.decode(&payload, Style::Exact, &mut out).map(|()| out.finish());
        assert_eq!(decoded.as_deref().ok().map(read), str::from_utf8(&payload).ok().and_then(read).map(Some));
        if schema.check(&payload).is_ok() {
            assert!(schema.encode(&decoded.unwrap()).is_ok());
        }
    }
}
