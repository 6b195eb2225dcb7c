//! Generates `docs/reference/conformance.md`: the result for every version of every request on Kafka's broker listener.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use protocol::ApiKey;

use crate::differential::compare::{Accepted, Difference};
use crate::differential::recorded::Recording;

const HEAD: &str = "# Conformance: Weir and Apache Kafka 4.4.0, request by request

Each step sends the same request to a real Kafka and to Weir. The
[differential suite](../../tests/differential/README.md) generates this page: run `make differential`, or set
`DIFFERENTIAL=page` to regenerate only the page.

| verdict | meaning |
|---|---|
| same | all responses were equal, apart from volatile fields (times, ids, hosts, the text of error messages) |
| same but for N | the responses were equal except for difference N, which is explained below the table |

| request | versions | steps | scenarios | verdict |
|---|---|---|---|---|
";

/// What was seen of one request in one version.
#[derive(Default)]
struct Seen<'a> {
    steps: usize,
    scenarios: BTreeSet<&'a str>,
    differences: BTreeSet<String>,
}

/// Builds the page from Weir's responses and their differences.
pub fn text(weir: &Recording, differences: &[Difference], accepted: &Accepted) -> String {
    let mut seen: BTreeMap<&str, Seen> = BTreeMap::new();
    for (scenario, outcomes) in weir {
        for outcome in outcomes {
            let seen = seen.entry(outcome.what.as_str()).or_default();
            seen.steps += 1;
            seen.scenarios.insert(scenario);
        }
    }
    for difference in differences {
        let reason = accepted.reason(difference).unwrap_or("an unexplained difference");
        let seen = seen.entry(difference.what.as_str()).or_default();
        seen.differences.insert(reason.to_owned());
    }
    let mut reasons: Vec<String> = Vec::new();
    let mut page = HEAD.to_owned();
    for key in ApiKey::all().filter(|key| key.is_on_broker_listener()) {
        let mut rows: Vec<(i16, i16, usize, BTreeSet<&str>, String)> = Vec::new();
        for version in key.stable_versions() {
            let what = format!("{} {version}", key.name());
            let none = Seen::default();
            let seen = seen.get(what.as_str()).unwrap_or(&none);
            let verdict = verdict(seen, &mut reasons);
            match rows.last_mut() {
                Some((_, last, steps, scenarios, same)) if *same == verdict => {
                    *last = version;
                    *steps += seen.steps;
                    scenarios.extend(&seen.scenarios);
                }
                _ => rows.push((version, version, seen.steps, seen.scenarios.clone(), verdict)),
            }
        }
        for (first, last, steps, scenarios, verdict) in rows {
            let versions = if first == last { first.to_string() } else { format!("{first}-{last}") };
            let name = key.name();
            writeln!(page, "| {name} | {versions} | {steps} | {} | {verdict} |", scenarios.len())
                .expect("into a string");
        }
    }
    for (at, reason) in reasons.iter().enumerate() {
        write!(page, "\n{}. {reason}", at + 1).expect("into a string");
    }
    let end =
        std::fs::read_to_string(crate::differential::here().join("page_end.txt")).expect("the file exists");
    page + "\n\n" + &end
}

fn verdict(seen: &Seen, reasons: &mut Vec<String>) -> String {
    if seen.steps == 0 {
        return "not asked".to_owned();
    }
    if seen.differences.is_empty() {
        return "same".to_owned();
    }
    let mut numbers: Vec<usize> = Vec::new();
    for reason in &seen.differences {
        let at = reasons.iter().position(|r| r == reason).unwrap_or_else(|| {
            reasons.push(reason.clone());
            reasons.len() - 1
        });
        numbers.push(at + 1);
    }
    numbers.sort_unstable();
    let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
    format!("same but for {}", numbers.join(", "))
}
