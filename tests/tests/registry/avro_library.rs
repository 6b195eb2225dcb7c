//! Compares the registry with Apache Avro's Java library, on recorded and on generated schemas.

#[path = "../../../schemas/src/avro/generator.rs"]
mod generator;

use serde_json::{Value, json};
use tests::process::runtimes;

use crate::registry::support::{self, avro};

/// `WEIR_AVRO_PAIRS` sets another number, and `PROPTEST_RNG_SEED` selects other pairs.
const PAIRS: u64 = 300;

fn recorded(list: &str) -> Vec<Value> {
    let cases: Value = serde_json::from_str(include_str!("avro_cases.json")).unwrap();
    cases[list].as_array().unwrap().clone()
}

#[test]
fn recorded_pairs_get_the_errors_of_java() {
    let (_node, api) = support::start(&[]);
    for (number, pair) in recorded("pairs").iter().enumerate() {
        api.register(&format!("s{number}"), "AVRO", &pair["old"].to_string());
        let path = format!("/compatibility/subjects/s{number}/versions/1?verbose=true");
        let (reply, errors) =
            (api.post(&path, &avro(&pair["new"].to_string())), pair["errors"].as_array().unwrap());
        assert_eq!(reply.ok()["is_compatible"], errors.is_empty(), "{pair}\n{reply}");
        assert!(errors.iter().all(|error| reply.text.contains(error.as_str().unwrap())), "{pair}\n{reply}");
    }
}

#[test]
fn recorded_texts_are_stored_as_java_prints_them() {
    let (_node, api) = support::start(&[]);
    for (number, case) in recorded("texts").iter().enumerate() {
        let path = format!("/subjects/s{number}/versions");
        let reply = api.post(&path, &avro(case["text"].as_str().unwrap()));
        if case["valid_as_new"] == false {
            reply.error(42201);
            let Some(stored) = case["stored"].as_str() else { continue };
            api.put(&format!("/mode/s{number}"), &json!({"mode": "IMPORT"})).ok();
            api.post(&path, &json!({"schema": stored, "id": 1_000 * number, "version": 1})).id();
        }
        let found = api.get(&format!("{path}/1")).ok();
        assert_eq!([&found["schema"], &found["guid"]], [&case["stored"], &case["guid"]], "{reply}");
    }
}

#[test]
fn stored_texts_and_verdicts_are_those_of_java() {
    if !runtimes::have("avro") {
        return;
    }
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("PROPTEST_RNG_SEED").unwrap_or(1) % (1 << 32) * 1_000_000;
    let seeds = first..first + number("WEIR_AVRO_PAIRS").unwrap_or(PAIRS);
    let pairs: Vec<_> = seeds.clone().map(generator::pair).collect();
    let mut java = runtimes::script();
    java.arg("avro");
    let lines: Vec<String> = pairs.iter().map(|pair| json!(pair).to_string()).collect();
    let results = runtimes::run(java, lines.join("\n").as_bytes());

    let (_node, api) = support::start(&[]);
    let (mut compatible, mut incompatible) = (0, 0);
    for ((seed, (old, new)), result) in seeds.zip(&pairs).zip(results.lines()) {
        let java: Value = serde_json::from_str(result).unwrap();
        if java.is_null() {
            continue;
        }
        for (name, text) in [("old", old), ("new", new)] {
            let id = api.register(&format!("{name}{seed}"), "AVRO", text);
            assert_eq!(api.get(&format!("/schemas/ids/{id}")).ok()["schema"], java[name], "seed {seed}");
        }
        for level in ["BACKWARD", "FORWARD"] {
            api.put("/config", &json!({"compatibility": level})).ok();
            let reply =
                api.post(&format!("/compatibility/subjects/old{seed}/versions/1?verbose=true"), &avro(new));
            assert_eq!(reply.ok()["is_compatible"], java[level], "seed {seed}, {level} after {old}\n{reply}");
            *if java[level] == true { &mut compatible } else { &mut incompatible } += 1;
        }
    }
    eprintln!("{compatible} compatible and {incompatible} incompatible");
    assert!(compatible.min(incompatible) > pairs.len() / 5);
}
