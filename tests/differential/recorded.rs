//! Kafka's recorded responses, which let the suite run on machines without Java.
//!
//! `recorded/NAME.txt` belongs to `scenarios/NAME.scn`. It has a line `== scenario`, followed by a line `KEY
//! VERSION<tab>response` for each step. A `"` in place of the response repeats the previous response.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value as Json;

use crate::differential::play::Outcome;
use crate::differential::scenario::Scenario;

/// Responses by scenario.
pub type Recording = BTreeMap<String, Vec<Outcome>>;

/// Everything that was recorded in a directory.
pub fn read_all(dir: &Path) -> Recording {
    let mut all = Recording::new();
    let entries = std::fs::read_dir(dir).expect("the recordings").map(|entry| entry.expect("a file").path());
    for path in entries.filter(|path| path.is_file()) {
        let text = std::fs::read_to_string(path).expect("a recording is text");
        let mut name = String::new();
        for line in text.lines().filter(|l| !l.is_empty()) {
            if let Some(scenario) = line.strip_prefix("== ") {
                name = scenario.to_owned();
                all.insert(name.clone(), Vec::new());
                continue;
            }
            let outcomes = all.get_mut(&name).expect("a scenario comes first");
            let (what, response) = line.split_once('\t').expect("a tab stands before the response");
            let response = match response {
                "\"" => outcomes.last().expect("a response above").response.clone(),
                text => serde_json::from_str(text).unwrap_or_else(|e| panic!("{name}: {text}: {e}")),
            };
            outcomes.push(Outcome { line: 0, what: what.to_owned(), response });
        }
    }
    all
}

/// The recording of one file's scenarios.
pub fn text(scenarios: &[&Scenario], outcomes: &Recording) -> String {
    let mut text = String::new();
    for scenario in scenarios {
        let Some(outcomes) = outcomes.get(&scenario.name) else { continue };
        writeln!(text, "== {}", scenario.name).expect("into a string");
        let mut former: Option<&Json> = None;
        for outcome in outcomes {
            let same = former == Some(&outcome.response);
            let response = if same { "\"".to_owned() } else { outcome.response.to_string() };
            writeln!(text, "{}\t{response}", outcome.what).expect("into a string");
            former = Some(&outcome.response);
        }
    }
    text
}
