//! The differential suite sends the same requests to Apache Kafka 4.4.0 and Weir, and compares the responses.
//!
//! Plain `cargo test` compares with Kafka's recorded responses. `DIFFERENTIAL=kafka` also runs a real Kafka, and
//! `CI=true` does so for the random requests.
//! `DIFFERENTIAL=record` regenerates the recordings and `docs/reference/conformance.md`, and
//! `DIFFERENTIAL=page` only the page. `SCENARIOS=word` selects the files and scenarios whose names contain that word,
//! and `SCENARIOS=random` only the random requests. See the README for details.
#![allow(unreachable_pub)]

mod compare;
mod connection;
mod files;
mod generate;
mod group_steps;
mod macros;
mod mask;
mod member;
mod page;
mod peers;
mod play;
mod recorded;
mod scenario;
mod text;
mod transaction_steps;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use compare::{Accepted, Difference};
use peers::Layout;
use play::{NOT_SENT, Outcome, Side, play};
use protocol::ApiKey;
use recorded::Recording;
use scenario::Scenario;
use serde_json::Value as Json;
use tests::process::{root, runtimes};

/// The file that is played first and always: it ends when the coordinators are there.
const START: &str = "00_start";
/// `SCENARIOS=random` plays random requests alone.
const STORIES: &str = "random";

/// A slower scenario is reported, because one of its waits has probably timed out.
const SLOW: std::time::Duration = std::time::Duration::from_secs(5);

/// The number of random requests for both sides if a real Kafka runs. `DIFFERENTIAL_REQUESTS` overrides it.
const REQUESTS: u64 = 2500;

fn here() -> PathBuf {
    root().join("tests/differential")
}

/// Where scenarios for other layouts than one node lie, and what was recorded of them.
const THREE_NODES: &str = "three_nodes";
const DYNAMIC_QUORUM: &str = "dynamic_quorum";
const SECURED: &str = "secured";

/// Which scenarios are played, and against what.
struct Suite {
    /// Below `scenarios` and `recorded`.
    folder: &'static str,
    scenarios: Vec<Scenario>,
    /// Everything, and not what `SCENARIOS` chose.
    whole: bool,
    /// Random requests too.
    stories: bool,
}

impl Suite {
    /// What `SCENARIOS` chose in a folder.
    fn read(folder: &'static str) -> Suite {
        let mut scenarios = scenario::read_all(&here().join("scenarios").join(folder));
        let chosen = std::env::var("SCENARIOS").unwrap_or_default();
        scenarios.retain(|s| {
            s.file == START || chosen.split(',').any(|word| s.name.contains(word) || s.file.contains(word))
        });
        let stories = chosen.is_empty() || chosen == STORIES;
        Suite { folder, scenarios, whole: chosen.is_empty(), stories }
    }

    /// Scenarios that no choice and no file touches.
    fn of(scenarios: Vec<Scenario>) -> Suite {
        Suite { folder: "", scenarios, whole: false, stories: false }
    }

    fn recorded(&self) -> Recording {
        recorded::read_all(&here().join("recorded").join(self.folder))
    }

    fn layout(&self) -> Layout {
        match self.folder {
            THREE_NODES => Layout::ThreeNodes,
            DYNAMIC_QUORUM => Layout::Standalone,
            SECURED => Layout::Secured,
            _ => Layout::OneNode,
        }
    }

    fn play(&self, side: &Side) -> Recording {
        let timed = |s: &Scenario| {
            let start = std::time::Instant::now();
            let outcomes = play(side, s);
            if start.elapsed() > SLOW {
                let message =
                    format!("{}.scn: {} took {:?} on {}\n", s.file, s.name, start.elapsed(), side.name);
                std::io::stderr().write_all(message.as_bytes()).ok();
            }
            (s.name.clone(), outcomes)
        };
        self.scenarios.iter().map(timed).collect()
    }

    fn record(&self, kafka: &Recording) {
        let mut files: BTreeMap<&str, Vec<&Scenario>> = BTreeMap::new();
        self.scenarios.iter().for_each(|s| files.entry(&s.file).or_default().push(s));
        let mut known = self.recorded();
        known.extend(kafka.clone());
        let all = scenario::read_all(&here().join("scenarios").join(self.folder));
        for file in files.keys() {
            let scenarios: Vec<&Scenario> = all.iter().filter(|s| s.file == *file).collect();
            let path = here().join("recorded").join(self.folder).join(format!("{file}.txt"));
            std::fs::write(path, recorded::text(&scenarios, &known)).expect("a recording is written");
        }
    }

    /// Where Kafka does not say what was recorded. It has races of its own (a group's first assignment may come a heartbeat
    /// late), so the scenario is repeated on a new Kafka, and only differences that recur count.
    fn kafka_changed(&self, kafka: &Recording, recorded: &Recording) -> Vec<Difference> {
        let names: BTreeSet<String> =
            self.differences(kafka, recorded).into_iter().map(|difference| difference.scenario).collect();
        if names.is_empty() {
            return Vec::new();
        }
        let message = format!("Kafka differs from the recording; repeating: {names:?}\n");
        std::io::stderr().write_all(message.as_bytes()).ok();
        // The scenarios of the standalone node build on each other.
        let is_again =
            |s: &&Scenario| self.folder == DYNAMIC_QUORUM || s.file == START || names.contains(&s.name);
        let scenarios: Vec<Scenario> = self.scenarios.iter().filter(is_again).cloned().collect();
        let again = Suite::of(scenarios);
        let mut differences = again.differences(&again.play(&peers::kafka(self.layout())), recorded);
        differences.retain(|difference| names.contains(&difference.scenario));
        differences
    }

    /// Steps that could not be sent to Kafka: the scenario is wrong.
    fn unsound(&self, kafka: &Recording) -> Vec<String> {
        let is_wrong = |o: &&Outcome| o.response.as_str().is_some_and(|text| text.starts_with(NOT_SENT));
        let wrong = |s: &Scenario| {
            let outcomes = kafka.get(&s.name).into_iter().flatten().filter(is_wrong);
            outcomes
                .map(|o| format!("{} ({}) {}: {}", s.file, s.name, o.what, o.response))
                .collect::<Vec<_>>()
        };
        self.scenarios.iter().flat_map(wrong).collect()
    }

    /// Entries of the list of accepted differences that no difference needs any more.
    fn unneeded(&self, accepted: &Accepted) -> Vec<String> {
        let unused = accepted.unused(|pattern| self.concerns(pattern));
        unused.into_iter().map(|entry| format!("no difference needs this any more: {entry}")).collect()
    }

    /// Whether an accepted difference for scenarios of this name must show here. One for any scenario is for a single node.
    fn concerns(&self, pattern: &str) -> bool {
        let is_played = |s: &Scenario| compare::matches(pattern, &s.name);
        match self.layout() {
            // Whether random requests need an entry depends on their seed and number.
            _ if generate::is_stateful(pattern) || pattern == "*-seed" => false,
            Layout::OneNode => ![THREE_NODES, DYNAMIC_QUORUM, SECURED]
                .iter()
                .any(|folder| Suite::read(folder).concerns(pattern)),
            _ => pattern != "*" && self.scenarios.iter().any(is_played),
        }
    }

    fn differences(&self, kafka: &Recording, weir: &Recording) -> Vec<Difference> {
        let of = |s: &Scenario| {
            let side = |recording: &'static str, all: &Recording| {
                all.get(&s.name).cloned().unwrap_or_else(|| panic!("{recording} has no scenario {}", s.name))
            };
            compare::scenario(s, &side("the recording", kafka), &side("Weir", weir))
        };
        self.scenarios.iter().flat_map(of).collect()
    }
}

/// `DIFFERENTIAL`: `kafka` also runs a real Kafka, `record` saves its responses, `page` writes the page.
fn mode() -> String {
    std::env::var("DIFFERENTIAL").unwrap_or_default()
}

/// Whether a real Kafka runs: on request, or in CI for random requests, whose responses are not recorded.
fn with_kafka(has_stories: bool) -> bool {
    let wished = ["kafka", "record"].contains(&mode().as_str());
    (wished || has_stories && std::env::var_os("CI").is_some()) && runtimes::have("kafka")
}

/// The two sides, for the length of a test.
struct Sides {
    weir: Side,
    kafka: Option<Side>,
}

impl Sides {
    fn start(layout: Layout, has_stories: bool) -> Sides {
        std::thread::scope(|threads| {
            let kafka = threads.spawn(|| with_kafka(has_stories).then(|| peers::kafka(layout)));
            let weir = peers::weir(layout, &[]);
            Sides { weir, kafka: kafka.join().expect("Kafka starts") }
        })
    }

    /// The responses of each side.
    fn play(&self, suite: &Suite) -> (Recording, Option<Recording>) {
        std::thread::scope(|threads| {
            let weir = threads.spawn(|| suite.play(&self.weir));
            let kafka = self.kafka.as_ref().map(|kafka| suite.play(kafka));
            (weir.join().expect("Weir is played against"), kafka)
        })
    }

    /// Random requests to both: what differs, each kind of difference once with the line that a scenario needs.
    fn play_stories(&self, accepted: &Accepted, users: Option<usize>) -> Vec<String> {
        let number =
            |name: &str, or: u64| std::env::var(name).ok().and_then(|n| n.parse().ok()).unwrap_or(or);
        let (seed, count) = (number("DIFFERENTIAL_SEED", 1), number("DIFFERENTIAL_REQUESTS", REQUESTS));
        let stories = generate::stories(seed, count as usize, &self.served(), users);
        let suite = Suite::of(stories);
        let (weir, kafka) = self.play(&suite);
        let Some(kafka) = kafka else { return Vec::new() };
        let mut kinds: BTreeMap<String, (usize, String)> = BTreeMap::new();
        let mut compared = 0;
        for story in &suite.scenarios {
            let mut differences = compare::scenario(story, &kafka[&story.name], &weir[&story.name]);
            differences.retain(|d| !group_steps::is_other_split(d));
            // After a deliberate difference, the two transactions or groups can be in different states.
            let is_stateful = generate::is_stateful(&story.name);
            let last = differences.first().filter(|_| is_stateful).map_or(usize::MAX, |d| d.line);
            differences.retain(|d| d.line <= last);
            compared += weir[&story.name].iter().filter(|outcome| outcome.line <= last).count();
            let mut unexplained = differences.iter().filter(|d| accepted.reason(d).is_none()).peekable();
            // Later differences of a story usually follow from the first one.
            let first_line = unexplained.peek().map(|d| d.line);
            for difference in unexplained.filter(|d| Some(d.line) == first_line) {
                let line = generate::line(story, difference.line);
                let before = generate::text(story, difference.line);
                let first = || (0, format!("{difference}\n    as a line of a scenario: {line}\n{before}"));
                kinds.entry(difference.kind()).or_insert_with(first).0 += 1;
            }
        }
        writeln!(std::io::stderr(), "compared {compared} of {} responses", weir.values().flatten().count())
            .ok();
        kinds.into_values().map(|(count, first)| format!("{count} times: {first}")).collect()
    }

    /// What Weir's ApiVersions offers.
    fn served(&self) -> Vec<ApiKey> {
        let text = "== offers\nApiVersions 4 {clientSoftwareName: tests, clientSoftwareVersion: \"1\"}\n";
        let suite = Suite::of(scenario::read("offers", text));
        let played = suite.play(&self.weir);
        let rows = played["offers"][0].response["apiKeys"].as_array().expect("Weir responds");
        let served: Vec<ApiKey> =
            ApiKey::all().filter(|key| rows.iter().any(|row| row["apiKey"] == key.code())).collect();
        assert!(served.len() > 30, "ApiVersions tells what is served: {served:?}");
        served
    }

    /// Lines of Weir's log that report a panic.
    fn panics(&self) -> Vec<String> {
        let nodes = self.weir.nodes.lock().expect("nobody plays any more");
        let log = nodes.iter().map(|node| node.log()).collect::<Vec<_>>().concat();
        log.lines().filter(|l| l.contains("panicked")).map(|l| format!("Weir: {l}")).collect()
    }
}

/// What a suite found.
struct Found {
    weir: Recording,
    differences: Vec<Difference>,
    /// What must not be.
    faults: Vec<String>,
}

/// Plays a suite, or records what Kafka says to it.
fn play_beside_kafka(suite: &Suite, sides: &Sides, accepted: &Accepted) -> Found {
    let (weir, kafka) = sides.play(suite);
    let recorded = match &kafka {
        Some(kafka) if mode() == "record" => {
            suite.record(kafka);
            kafka.clone()
        }
        _ => suite.recorded(),
    };
    let mut faults = suite.unsound(&recorded);
    let differences = suite.differences(&recorded, &weir);
    let unexplained = differences.iter().filter(|d| accepted.reason(d).is_none());
    faults.extend(unexplained.map(Difference::to_string));
    for difference in kafka.iter().flat_map(|kafka| suite.kafka_changed(kafka, &recorded)) {
        faults.push(format!("Kafka differs from the recording (here \"Weir\"): {difference}"));
    }
    Found { weir, differences, faults }
}

/// The machine has few processors, and Kafka needs them.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

#[test]
fn weir_responds_like_kafka() {
    let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let suite = Suite::read("");
    assert!(!suite.scenarios.is_empty(), "there are scenarios");
    if mode() == "record-only" {
        return suite.record(&suite.play(&peers::kafka(suite.layout())));
    }
    let accepted = Accepted::read(&here().join("accepted.txt"));
    let sides = Sides::start(suite.layout(), suite.stories);
    let Found { weir, differences, mut faults } = play_beside_kafka(&suite, &sides, &accepted);
    if suite.stories {
        faults.extend(sides.play_stories(&accepted, None));
    }
    if suite.whole {
        faults.extend(suite.unneeded(&accepted));
        faults.extend(check_page(page::text(&weir, &differences, &accepted)));
    }
    faults.extend(sides.panics());
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}

#[test]
fn three_nodes_respond_like_three_kafka_nodes() {
    compare_with_kafka(THREE_NODES);
}

#[test]
fn a_dynamic_quorum_responds_like_kafka() {
    compare_with_kafka(DYNAMIC_QUORUM);
}

#[test]
fn a_secured_node_accepts_and_rejects_requests_like_kafka() {
    compare_with_kafka(SECURED);
}

/// Plays the scenarios of a folder of their own.
fn compare_with_kafka(folder: &'static str) {
    let suite = Suite::read(folder);
    let has_stories = suite.stories && folder == SECURED;
    if !has_stories && suite.scenarios.iter().all(|s| s.file == START) {
        assert!(!suite.whole, "there are scenarios");
        return; // None of them was chosen.
    }
    let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    if mode() == "record-only" {
        return suite.record(&suite.play(&peers::kafka(suite.layout())));
    }
    let accepted = Accepted::read(&here().join("accepted.txt"));
    let sides = Sides::start(suite.layout(), has_stories);
    let mut faults = play_beside_kafka(&suite, &sides, &accepted).faults;
    if has_stories {
        faults.extend(sides.play_stories(&accepted, Some(peers::USERS)));
    }
    if suite.whole {
        faults.extend(suite.unneeded(&accepted));
    }
    faults.extend(sides.panics());
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}

/// Writes the page, or says that it is old.
fn check_page(page: String) -> Option<String> {
    let path = root().join("docs/reference/conformance.md");
    if ["record", "page"].contains(&mode().as_str()) {
        std::fs::write(&path, page).expect("the page is written");
        return None;
    }
    let is_old = std::fs::read_to_string(&path).unwrap_or_default() != page;
    is_old.then(|| "docs/reference/conformance.md is out of date: write it with DIFFERENTIAL=page".to_owned())
}

/// The paths at which a node that was changed differs from what is recorded, beyond what is accepted.
fn found(scenarios: &[&str], settings: &[&str], lie: Option<fn(&str, &mut Json)>) -> Vec<String> {
    let mut scenarios_read = scenario::read_all(&here().join("scenarios"));
    scenarios_read.retain(|s| scenarios.contains(&s.name.as_str()));
    assert_eq!(scenarios_read.len(), scenarios.len(), "they are there: {scenarios:?}");
    let suite = Suite::of(scenarios_read);
    let weir = suite.play(&Side { lie, ..peers::weir(Layout::OneNode, settings) });
    let recorded = suite.recorded();
    let accepted = Accepted::read(&here().join("accepted.txt"));
    let differences = suite.differences(&recorded, &weir);
    let unexplained = differences.into_iter().filter(|d| accepted.reason(d).is_none());
    unexplained.map(|d| format!("{}: {}", d.what, d.path)).collect()
}

#[test]
fn a_changed_error_code_is_found() {
    let wrong_code = |what: &str, response: &mut Json| {
        if what == "Metadata 9" && response["topics"][0]["errorCode"] == 17 {
            response["topics"][0]["errorCode"] = Json::from(3);
        }
    };
    let found = found(&["metadata-of-unknown-topics"], &[], Some(wrong_code));
    assert!(!found.is_empty() && found.iter().all(|f| f == "Metadata 9: topics[0].errorCode"), "{found:?}");
}

#[test]
fn a_changed_default_is_found() {
    let found = found(&["create-topics"], &["num.partitions=2"], None);
    assert!(found.contains(&"CreateTopics 7: topics[0].numPartitions".to_owned()), "{found:?}");
}

#[test]
fn a_changed_range_of_versions_is_found() {
    let short = |what: &str, response: &mut Json| {
        if what == "ApiVersions 4" {
            let fetch =
                response["apiKeys"].as_array_mut().into_iter().flatten().find(|row| row["apiKey"] == 1);
            fetch.expect("Fetch is offered")["maxVersion"] = Json::from(17);
        }
    };
    let found = found(&["api-versions"], &[], Some(short));
    assert_eq!(found, ["ApiVersions 4: apiKeys[1].maxVersion"]);
}
