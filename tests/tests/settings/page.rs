//! Generates the tables of `docs/reference/settings.md`. The text above the marker is not generated.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use protocol::config::{self, Default, Definition, Definitions, Mode};
use tests::process::root;

/// Everything after this marker is generated.
pub(crate) const MARK: &str = "<!-- The rest is written by `make settings`. -->\n";
const NOT_YET: &str =
    "\n## Not yet\nWeir accepts and validates these settings of Kafka, but they have no effect.\n";

fn notes() -> String {
    std::fs::read_to_string(root().join("protocol/schema/configs-notes.txt")).unwrap()
}

/// `(name in the tables, heading)`
const SECTIONS: [(&str, &str); 6] = [
    ("server", "Settings of a node"),
    ("topic", "Settings of a topic"),
    ("group", "Settings of a group"),
    ("client-metrics", "Settings of a client metrics subscription"),
    ("mirror", "Settings of a mirror"),
    ("broker-quota", "Rate limits of a broker"),
];

fn definitions(section: &str) -> &'static Definitions {
    match section {
        "server" => config::server(),
        "topic" => config::topic(),
        "group" => config::group(),
        "client-metrics" => config::client_metrics(),
        "mirror" => config::mirror(),
        "broker-quota" => config::broker_quota(),
        other => panic!("unknown settings section {other}"),
    }
}

/// Parses a file of `[section]` headers and `NAME TEXT` lines into one map per section.
pub(crate) fn sections(text: &str) -> BTreeMap<&str, BTreeMap<&str, &str>> {
    let mut sections: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    let mut section = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix('[') {
            Some(name) => section = name.trim_end_matches(']'),
            None => {
                let (name, text) = line.split_once(' ').unwrap_or((line, ""));
                let former = sections.entry(section).or_default().insert(name, text);
                assert!(former.is_none(), "{name} appears in [{section}] twice");
            }
        }
    }
    sections
}

/// Finds notes for unknown settings, and `weir.` settings without a note (their only documentation).
pub(crate) fn faults_of_notes() -> Vec<String> {
    let text = notes();
    let notes = sections(&text);
    let mut faults = Vec::new();
    for (section, _) in SECTIONS {
        let noted = notes.get(section).cloned().unwrap_or_default();
        let own = definitions(section).iter().filter(|d| d.name.starts_with("weir."));
        faults.extend(own.filter(|d| !noted.contains_key(d.name)).map(|d| format!("{} has no note", d.name)));
        let unknown = noted.keys().filter(|name| definitions(section).get(name).is_none());
        faults.extend(unknown.map(|name| format!("[{section}] has no setting {name}")));
    }
    faults
}

/// Renders the tables, and then the settings that have no effect. `without_effect` is the text of their list.
pub(crate) fn tables(without_effect: &str) -> String {
    let text = notes();
    let notes = sections(&text);
    let idle = sections(without_effect);
    let none = BTreeMap::new();
    let mut page = String::new();
    let mut not_yet = String::new();
    for (section, heading) in SECTIONS {
        let (noted, idle) = (notes.get(section).unwrap_or(&none), idle.get(section).unwrap_or(&none));
        let is_server = section == "server";
        let changes = if is_server { ("change | ", "---|") } else { ("", "") };
        write!(
            page,
            "\n## {heading}\n| setting | type | default | {}effect |\n|---|---|---|{}---|\n",
            changes.0, changes.1
        )
        .expect("into a string");
        let mut idle_names = String::new();
        for definition in definitions(section).iter().filter(|definition| !definition.internal) {
            let effect = match noted.get(definition.name) {
                Some(note) => note,
                None if idle.contains_key(definition.name) => {
                    writeln!(idle_names, "- `{}`", definition.name).expect("into a string");
                    continue;
                }
                None => "yes",
            };
            let name = definition.name;
            let kind = definition.kind.name().to_lowercase();
            let change = if is_server { format!("{} | ", change(definition.mode)) } else { String::new() };
            writeln!(page, "| `{name}` | {kind} | {} | {change}{effect} |", default(definition))
                .expect("into a string");
        }
        if !idle_names.is_empty() {
            write!(not_yet, "\n{heading}:\n\n{idle_names}").expect("into a string");
        }
    }
    page + NOT_YET + &not_yet
}

fn change(mode: Mode) -> &'static str {
    match mode {
        Mode::ReadOnly => "restart",
        Mode::PerBroker => "broker",
        Mode::ClusterWide => "broker, cluster",
    }
}

fn default(definition: &Definition) -> String {
    match definition.default {
        Default::Required => "must be set".to_owned(),
        Default::Null | Default::Text("") => String::new(),
        Default::Text(text) => format!("`{}`", text.replace('|', "\\|")),
    }
}
