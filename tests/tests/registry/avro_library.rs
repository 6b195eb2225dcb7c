//! Compares the registry with Apache Avro's Java library, on generated pairs of schemas.

#[path = "../../../schemas/src/avro/generator.rs"]
mod generator;

use serde_json::{Value, json};
use tests::process::runtimes;

use crate::support::{self, avro};

/// `WEIR_AVRO_PAIRS` sets another number, and `PROPTEST_RNG_SEED` selects other pairs.
const PAIRS: u64 = 300;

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
