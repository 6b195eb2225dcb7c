//! Confluent's serializers for Python, Go and JavaScript read each other's records. See `tests/clients/README.md`.

use serde_json::{Value, json};
use tests::command::weir;
use tests::process::runtimes;

use crate::registry::records;
use crate::registry::support::{self, Api};

const LANGUAGES: [&str; 3] = ["python", "go", "javascript"];
/// The programs name the topics after the formats.
const TOPICS: [&str; 3] = ["AVRO", "JSON", "PROTOBUF"];

fn run(language: &str, api: &Api, action: &str, input: &str) -> String {
    let mut command = runtimes::script();
    command.args(["serializers", language, &format!("http://127.0.0.1:{}", api.port), action]);
    runtimes::run(command, input.as_bytes())
}

fn from_hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn each_language_reads_what_all_have_written() {
    let languages =
        LANGUAGES.into_iter().filter(|language| runtimes::have(&format!("serializers-{language}")));
    let languages: Vec<&str> = languages.collect();
    let (node, api) = support::start(&[]);
    let written: String = languages.iter().map(|language| run(language, &api, "write", "")).collect();
    let schemas: Value =
        serde_json::from_str(include_str!("../../clients/serializers/schemas.json")).unwrap();
    for language in &languages {
        let read = run(language, &api, "read", &written);
        let read: Vec<Value> = read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(read, vec![schemas["order"].clone(); languages.len() * 6], "{language}");
    }

    // Brokers accept these records with the strictest validation.
    let here = node.bootstrap();
    for topic in TOPICS {
        weir(&here, &format!("topic create {topic} -p 1 -c weir.value.schema.payload.validation=true")).out();
    }
    for (number, line) in written.lines().enumerate() {
        let [topic, value, header] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let guid = (!header.is_empty()).then(|| from_hex(header));
        assert_eq!(guid.is_some(), number % 2 == 1, "{line}");
        records::write(&here, topic, b"key", Some(&from_hex(value)), guid.as_deref());
        let latest = api.get(&format!("/subjects/{topic}-value/versions/latest")).ok();
        assert_eq!(latest["references"][0]["version"], json!(1), "{latest}");
    }
}
