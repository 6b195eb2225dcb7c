//! Derives the list of settings without effect from the source code, and generates the tables of
//! `docs/reference/settings.md` from that list, the definitions and their notes.
//!
//! A setting has an effect if its name is a string literal in non-test code, or if it provides the default for such a
//! topic or group setting. `composed` adds the names that the code builds from parts. `make settings` regenerates the
//! list and the page.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use protocol::config::{self, Definitions};
use tests::process::root;

mod alerts;
mod chart;
mod page;

const PAGE: &str = "docs/reference/settings.md";
const SCHEMA: &str = "helm/values.schema.json";
const SECRETS: &str = "helm/files/secret-settings.txt";
const LIST: &str = "protocol/schema/configs-without-effect.txt";

/// The directories of the code that reads settings: every crate that ships, except `protocol`, which defines them.
fn source_dirs() -> Vec<PathBuf> {
    let mut dirs = Vec::from(
        [
            "protocol/metadata",
            "protocol/wire",
            "services/aws",
            "services/balancer",
            "services/console",
            "services/gateway",
        ]
        .map(|dir| root().join(dir)),
    );
    for entry in std::fs::read_dir(root()).unwrap() {
        let dir = entry.unwrap().path();
        if dir.join("Cargo.toml").exists() && !dir.ends_with("protocol") && !dir.ends_with("tests") {
            dirs.push(dir);
        }
    }
    dirs
}

/// Collects the string literals that could be setting names. Skips MirrorMaker, which has its own settings.
fn literals(dir: &Path, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).expect("a directory of the tree") {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            if !["tests", "target", "golden", "mirror_maker"].contains(&name.as_str()) {
                literals(&path, found);
            }
        } else if name.ends_with(".rs") && name != "tests.rs" {
            literals_of_file(&path, found);
        }
    }
}

fn literals_of_file(path: &Path, found: &mut BTreeSet<String>) {
    let text = std::fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().expect("at least one part");
    found.extend(code.split('"').filter(|part| part.len() < 80).map(str::to_owned));
}

/// The names that the code builds from a prefix and a literal suffix.
fn composed(literals: &BTreeSet<String>) -> Vec<String> {
    let intervals = ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"];
    let delivery = ["delivery.count.limit", "partition.max.record.locks", "record.lock.duration.ms"];
    let mut names = Vec::new();
    let mut add = |prefix: &str, suffixes: [&str; 3]| {
        let found = suffixes.into_iter().filter(|suffix| literals.contains(*suffix));
        names.extend(found.map(|suffix| format!("{prefix}.{suffix}")));
    };
    for (kind, suffixes) in
        [("consumer", intervals), ("share", intervals), ("streams", intervals), ("share", delivery)]
    {
        add(kind, suffixes);
        for limit in ["", ".min", ".max"] {
            add(&format!("group.{kind}{limit}"), suffixes);
        }
    }
    add("weir.console.oidc", ["client.secret", "issuer.url", "scope"]);
    names
}

fn without_effect() -> String {
    let mut used = BTreeSet::new();
    for dir in source_dirs() {
        literals(&dir, &mut used);
    }
    // The one file of `protocol` that reads settings; the others define them.
    literals_of_file(&root().join("protocol/src/internal_topics.rs"), &mut used);
    // Commands and mirrors read these from a client's settings. A node does not.
    used.remove("sasl.client.callback.handler.class");
    used.remove("sasl.login.callback.handler.class");
    used.extend(composed(&used));
    assert!(used.contains("process.roles"), "the sources were read");
    let topic: BTreeSet<&str> =
        config::topic().iter().map(|d| d.name).filter(|n| used.contains(*n)).collect();
    let of_topics = topic.iter().flat_map(|name| config::topic_synonyms(name)).map(|s| s.name.to_owned());
    let of_groups = config::group().iter().filter(|d| used.contains(d.name));
    let of_groups = of_groups.filter_map(|d| config::group_synonym(d.name)).map(str::to_owned);
    let with_defaults: BTreeSet<String> = used.iter().cloned().chain(of_topics).chain(of_groups).collect();
    let mut text = String::from(
        "# Settings of Kafka 4.4.0 that Weir knows (type, range, default) and does not act upon yet.\n\
         # Written by the test tests/tests/settings from the sources; do not edit.\n",
    );
    let sections: [(&str, &Definitions); 4] = [
        ("server", config::server()),
        ("topic", config::topic()),
        ("group", config::group()),
        ("client-metrics", config::client_metrics()),
    ];
    for (section, definitions) in sections {
        writeln!(text, "[{section}]").unwrap();
        let without = definitions.iter().filter(|d| !with_defaults.contains(d.name));
        without.for_each(|d| writeln!(text, "{}", d.name).unwrap());
    }
    text
}

fn is_to_be_written() -> bool {
    std::env::var_os("WEIR_WRITE").is_some()
}

#[test]
fn the_list_of_settings_without_effect_matches_the_source_code() {
    let (path, expected) = (root().join(LIST), without_effect());
    // A new time of this file makes cargo compile everything again.
    if is_to_be_written() && std::fs::read_to_string(&path).ok().as_ref() != Some(&expected) {
        std::fs::write(&path, &expected).unwrap();
    }
    let listed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(listed == expected, "{LIST} is out of date: run `make settings`");
}

#[test]
fn the_page_of_settings_shows_the_tables() {
    let path = root().join(PAGE);
    let text = std::fs::read_to_string(&path).unwrap();
    let (by_hand, tables) = text.split_once(page::MARK).expect("the page has the mark");
    let expected = page::tables(&without_effect());
    if is_to_be_written() {
        std::fs::write(&path, format!("{by_hand}{}{expected}", page::MARK)).unwrap();
        return;
    }
    let differs = tables.lines().zip(expected.lines()).find(|(shown, wanted)| shown != wanted);
    assert!(tables == expected, "{PAGE} is out of date: run `make settings`. First difference: {differs:?}");
}

#[test]
fn the_chart_knows_the_settings() {
    let read = |file: &str| std::fs::read_to_string(root().join(file)).unwrap();
    for (file, expected) in [(SCHEMA, chart::schema(&read(SCHEMA))), (SECRETS, chart::secret_settings())] {
        if is_to_be_written() {
            std::fs::write(root().join(file), &expected).unwrap();
        }
        assert!(read(file) == expected, "{file} is out of date: run `make settings`");
    }
}

#[test]
fn weir_settings_have_notes_and_no_note_is_stale() {
    let faults = page::faults_of_notes();
    assert!(faults.is_empty(), "protocol/schema/configs-notes.txt: {faults:#?}");
}
