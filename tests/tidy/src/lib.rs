//! Checks the rules of CONTRIBUTING.md: lengths of files and functions, module headers and documentation.
//! `structure.rs` checks the dependencies between crates and modules, and the dispatch tables.
//! `words.rs` rejects vague words, and `deletions.rs` deletions of records without an authority.
//! `libraries.rs` checks the licences and features of third-party crates.
//!
//! `tests/tidy/exceptions.txt` lists the exceptions to the length limits. An entry may shrink, but never grow.
#![cfg(test)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

mod cycles;
mod deletions;
mod libraries;
mod log_targets;
mod replica_words;
mod string_errors;
mod structure;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

const FUNCTION_LINES_MAX: usize = 70;
const FILE_LINES_MAX: usize = 600;
/// The list of exceptions may only shrink: lower this number with it. One more than the list has entries.
const EXCEPTIONS_LIMIT: usize = 1;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_path_buf()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Every file that git tracks or would track, relative to the root.
fn files() -> Vec<String> {
    let out = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .expect("git is here: this is a checkout");
    let mut files: Vec<String> = String::from_utf8(out.stdout).unwrap().lines().map(str::to_owned).collect();
    files.retain(|f| root().join(f).is_file());
    assert!(files.len() > 20, "git lists the tree");
    files
}

fn rust_files() -> Vec<String> {
    files().into_iter().filter(|f| f.ends_with(".rs") && !f.starts_with("protocol/fuzz/")).collect()
}

/// Paths of modules that are compiled for tests only: `#[cfg(test)] mod name;`, without `.rs`.
fn test_modules() -> Vec<String> {
    let mut found = Vec::new();
    for file in rust_files() {
        let text = read(&root().join(&file));
        let stem = file.trim_end_matches(".rs");
        let inside = match stem.rsplit_once('/') {
            Some((dir, "lib" | "main" | "mod")) => dir.to_owned(),
            _ => stem.to_owned(),
        };
        let lines: Vec<&str> = text.lines().collect();
        for pair in lines.windows(2).filter(|pair| pair[0].trim() == "#[cfg(test)]") {
            let module = pair[1]
                .trim()
                .trim_start_matches("pub ")
                .strip_prefix("mod ")
                .and_then(|m| m.strip_suffix(';'));
            if let Some(module) = module {
                found.push(format!("{inside}/{module}"));
            }
        }
    }
    found
}

/// Files that ship: no tests, no test crate, nothing that is compiled for tests only.
fn production_files() -> Vec<String> {
    let tests = test_modules();
    let of_tests =
        |f: &String| tests.iter().any(|t| *f == format!("{t}.rs") || f.starts_with(&format!("{t}/")));
    rust_files().into_iter().filter(|f| is_production(f) && !of_tests(f)).collect()
}

fn is_production(file: &str) -> bool {
    !file.starts_with("tests/")
        && !file.contains("/tests/")
        && !file.ends_with("/tests.rs")
        && !file.ends_with("_tests.rs")
        && !file.contains("/examples/")
        && !file.contains("/benches/")
}

/// The text without its inline test modules.
fn without_tests(text: &str) -> Vec<(usize, &str)> {
    let mut kept = Vec::new();
    let mut lines = text.lines().enumerate().peekable();
    while let Some((n, line)) = lines.next() {
        if line.trim_start().starts_with("#[cfg(test)]") || line.trim_start().starts_with("#[cfg(all(test") {
            let indent = line.len() - line.trim_start().len();
            // Skip the item that follows, to the line that closes it at the same depth.
            for (_, inner) in lines.by_ref() {
                let depth = inner.len() - inner.trim_start().len();
                let closes = inner.trim_start().starts_with('}') && depth == indent;
                if closes || (depth == indent && inner.trim_end().ends_with(';')) {
                    break;
                }
            }
            continue;
        }
        kept.push((n + 1, line));
    }
    kept
}

/// `(name, first line, number of lines)` of each function; relies on the format that `make verify` demands.
fn functions(lines: &[(usize, &str)]) -> Vec<(String, usize, usize)> {
    let mut found = Vec::new();
    for (at, (number, line)) in lines.iter().enumerate() {
        let trimmed = line.trim_start();
        let Some(name) = function_name(trimmed) else { continue };
        let indent = &line[..line.len() - trimmed.len()];
        let close = format!("{indent}}}");
        // A signature may end in `;` (a trait) or open and close on one line.
        if trimmed.ends_with(';') || (trimmed.contains('{') && trimmed.ends_with('}')) {
            continue;
        }
        if let Some(end) = lines[at..].iter().position(|(_, l)| *l == close) {
            found.push((name, *number, end + 1));
        }
    }
    found
}

fn function_name(line: &str) -> Option<String> {
    let mut words = line.split_whitespace().peekable();
    while let Some(word) = words.next() {
        match word {
            "fn" => {
                let rest = words.next()?;
                let name: String = rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                return Some(name);
            }
            "const" | "async" | "unsafe" | "extern" | "\"C\"" => {}
            word if word.starts_with("pub") => {}
            _ => return None,
        }
    }
    None
}

fn exceptions() -> BTreeMap<String, usize> {
    let text = read(&root().join("tests/tidy/exceptions.txt"));
    text.lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
        .map(|l| {
            let (size, what) = l.split_once(' ').expect("SIZE WHAT");
            (what.to_owned(), size.parse().expect("a number of lines"))
        })
        .collect()
}

#[test]
fn functions_and_files_stay_within_their_length_limits() {
    let allowed = exceptions();
    assert!(
        allowed.len() < EXCEPTIONS_LIMIT,
        "{} exceptions, below {EXCEPTIONS_LIMIT} allowed",
        allowed.len()
    );
    let mut used = BTreeSet::new();
    let mut faults = Vec::new();
    let mut check = |what: String, size: usize, max: usize, line: usize| {
        match allowed.get(&what) {
            Some(known) if size <= *known => {
                used.insert(what);
            }
            _ if size > max => faults.push(format!("{what}: {size} lines (line {line}), {max} allowed")),
            _ => {}
        };
    };
    for file in &production_files() {
        let text = read(&root().join(file));
        let lines = without_tests(&text);
        check(file.clone(), lines.len(), FILE_LINES_MAX, 1);
        for (name, line, size) in functions(&lines) {
            check(format!("{file}::{name}"), size, FUNCTION_LINES_MAX, line);
        }
    }
    let stale: Vec<_> = allowed.keys().filter(|k| !used.contains(*k)).collect();
    assert!(stale.is_empty(), "exceptions nobody needs any more, remove them: {stale:?}");
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn every_file_starts_with_a_module_comment() {
    let silent: Vec<String> = rust_files()
        .into_iter()
        .filter(|f| !read(&root().join(f)).lines().next().unwrap_or("").starts_with("//!"))
        .collect();
    assert!(silent.is_empty(), "these files do not open with //! : {silent:#?}");
}

#[test]
fn production_code_has_no_banned_markers_or_calls() {
    // Spelled in halves, so that this file does not find itself.
    let banned: Vec<(String, &str)> = vec![
        (["TO", "DO"].concat(), "open an issue, or list it under Not yet"),
        (["FIX", "ME"].concat(), "mend it"),
        (["print", "ln!("].concat(), "use tracing; tools write to a Write"),
        (["dbg", "!("].concat(), "use tracing"),
        ([".unwrap", "()"].concat(), "expect(\"why it cannot fail\") or an error"),
        (["unimple", "mented!("].concat(), "answer with Kafka's error"),
    ];
    let mut faults = Vec::new();
    for file in &production_files() {
        let text = read(&root().join(file));
        for (number, line) in without_tests(&text) {
            for (word, instead) in &banned {
                let in_doc_example = line.trim_start().starts_with("//") && word.starts_with('.');
                // What a build script prints is how it talks to cargo.
                let build_script = file.ends_with("build.rs") && word.starts_with("print");
                if line.contains(word.as_str()) && !in_doc_example && !build_script {
                    faults.push(format!("{file}:{number}: {word} ({instead})"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn no_file_names_the_machine_it_was_written_on() {
    let words = [
        ["/wo", "rk/"].concat(),
        ["/ro", "ot/"].concat(),
        ["/ho", "me/"].concat(),
        ["sha", "red/peers"].concat(),
    ];
    let mut faults = Vec::new();
    for file in files() {
        let bytes = std::fs::read(root().join(&file)).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        for (number, line) in text.lines().enumerate() {
            if words.iter().any(|w| line.contains(w.as_str())) {
                faults.push(format!("{file}:{}", number + 1));
            }
        }
    }
    assert!(faults.is_empty(), "paths of one machine: {faults:#?}");
}

/// Two screens of so many lines, each of so many characters; a longer line counts as several.
const README_LINES_MAX: usize = 120;
const COLUMNS: usize = 120;
const REASONS: &str = "\n## Why it is so\n";

/// `2026-11-24`, but not the time in an example of a command, `2026-11-24T10:00:00Z`, or the version in a URL.
fn has_date(line: &str) -> bool {
    let is_date = |bytes: &[u8]| {
        bytes.starts_with(b"20")
            && bytes.iter().enumerate().all(|(at, byte)| match at {
                4 | 7 => *byte == b'-',
                _ => byte.is_ascii_digit(),
            })
    };
    let bytes = line.as_bytes();
    bytes
        .windows(10)
        .enumerate()
        .any(|(at, ten)| is_date(ten) && !matches!(bytes.get(at + 10), Some(b'T' | b'/')))
}

/// `seed 35`, `seeds 1179, 1983`.
fn has_seed(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_seed =
        |word: &str| ["seed", "seeds"].contains(&word.trim_matches(['(', '*']).to_lowercase().as_str());
    words.windows(2).any(|two| is_seed(two[0]) && two[1].starts_with(|c: char| c.is_ascii_digit()))
}

/// An abbreviated or full commit id: a word of hexadecimal digits that has both letters and numbers.
fn has_commit_id(line: &str) -> bool {
    let mut words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
    words.any(|word| {
        matches!(word.len(), 7..=12 | 40)
            && word.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
            && word.contains(|c: char| c.is_ascii_digit())
            && word.contains(|c: char| c.is_ascii_lowercase())
    })
}

/// Documentation states the present; history belongs to commits.
fn stories(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let faults = [(has_date(line), "a date"), (has_seed(line), "the number of a seed")];
        found.extend(
            faults.iter().filter(|(is, _)| *is).map(|(_, what)| format!("line {}: {what}", number + 1)),
        );
    }
    found
}

/// What is wrong with the README of a crate, besides stories.
fn faults_of_readme(text: &str) -> Vec<String> {
    let lines: usize = text.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum();
    let mut faults = Vec::new();
    if !text.contains(REASONS) {
        faults.push(format!("no section {:?}", REASONS.trim()));
    }
    if lines > README_LINES_MAX {
        faults.push(format!("{lines} lines of {COLUMNS} characters, {README_LINES_MAX} allowed"));
    }
    faults
}

#[test]
fn comments_name_no_seeds() {
    let mut faults = Vec::new();
    for file in rust_files().iter().filter(|file| *file != file!()) {
        let text = read(&root().join(file));
        let comments = text.lines().enumerate().filter(|(_, line)| line.contains("//"));
        faults
            .extend(comments.filter(|(_, line)| has_seed(line)).map(|(at, _)| format!("{file}:{}", at + 1)));
    }
    assert!(faults.is_empty(), "say what can happen, not which seed found it: {faults:#?}");
}

fn documents() -> Vec<(String, String)> {
    let names = files().into_iter().filter(|file| file.ends_with(".md"));
    names.map(|name| (name.clone(), read(&root().join(name)))).collect()
}

#[test]
fn documentation_states_the_present_and_gives_reasons() {
    let with_name = |name: &str, faults: Vec<String>| -> Vec<String> {
        faults.into_iter().map(|fault| format!("{name}: {fault}")).collect()
    };
    let mut faults: Vec<String> =
        documents().iter().flat_map(|(name, text)| with_name(name, stories(text))).collect();
    for structure::Crate { dir, .. } in structure::crates() {
        let name = format!("{dir}/README.md");
        faults.extend(with_name(&name, faults_of_readme(&read(&root().join(&name)))));
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn dates_and_seed_numbers_in_documentation_are_rejected() {
    let diary =
        "# x\n## Decided\n- 2026-11-24 A cut leaves a mark (seeds 1179, 1983).\n- Seed 35 brought it back.\n";
    assert_eq!(
        stories(diary),
        ["line 3: a date", "line 3: the number of a seed", "line 4: the number of a seed"]
    );
    assert_eq!(faults_of_readme(diary).len(), 1, "it has no reasons");
    let long = format!("# x\n## Why it is so\n{}", "word ".repeat(README_LINES_MAX * COLUMNS / 5));
    assert_eq!(faults_of_readme(&long).len(), 1, "one long line is many");
    let good =
        "# x\n\n## Why it is so\nA seed gives the same again: `SEED=7`, from 2026-11-24T10:00:00Z on.\n";
    assert!(stories(good).is_empty() && faults_of_readme(good).is_empty());
}

/// A heading as a link names it: `## Not yet` is `#not-yet`.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    kept.chars().filter(|c| c.is_alphanumeric() || ['-', '_'].contains(c)).collect()
}

#[test]
fn links_in_documentation_resolve() {
    let documents = documents();
    let mut faults = Vec::new();
    for (name, text) in &documents {
        let dir = root().join(name).parent().unwrap().to_path_buf();
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.starts_with("http") {
                continue;
            }
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { root().join(name) } else { dir.join(path) };
            let is_there = match heading {
                "" => target.exists(),
                heading => std::fs::read_to_string(&target).is_ok_and(|text| {
                    text.lines().any(|line| line.starts_with('#') && anchor(line) == heading)
                }),
            };
            if !is_there {
                faults.push(format!("{name}: {link}"));
            }
        }
    }
    assert!(documents.len() > 15 && faults.is_empty(), "{faults:#?}");
}

const INDEX: &str = "docs/README.md";
const SECTIONS: [&str; 4] = ["start/", "guides/", "operating/", "reference/"];
/// Applies outside of the reference.
const PAGE_BYTES_MAX: usize = 20_000;

/// What is wrong with a page of the manual. `page` is relative to `docs/`.
fn faults_of_page(page: &str, text: &str, index: &str) -> Vec<String> {
    let mut faults = Vec::new();
    if !SECTIONS.iter().any(|section| page.starts_with(section)) {
        faults.push(format!("{page}: move it to one of {SECTIONS:?}"));
    }
    if !index.contains(&format!("]({page})")) {
        faults.push(format!("{page}: link it from {INDEX}"));
    }
    if text.len() > PAGE_BYTES_MAX && !page.starts_with("reference/") {
        faults.push(format!("{page}: {} bytes, {PAGE_BYTES_MAX} allowed; split it", text.len()));
    }
    for (at, line) in text.lines().enumerate() {
        if has_commit_id(line) {
            faults.push(format!("{page}:{}: name a version instead of a commit", at + 1));
        }
    }
    faults
}

#[test]
fn pages_of_the_manual_are_indexed_short_and_name_no_commits() {
    let index = read(&root().join(INDEX));
    let mut pages = documents();
    pages.retain(|(name, _)| name.starts_with("docs/") && name != INDEX);
    assert!(pages.len() > 15, "git lists the manual");
    let mut faults = Vec::new();
    for (name, text) in &pages {
        faults.extend(faults_of_page(name.trim_start_matches("docs/"), text, &index));
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn each_rule_for_pages_finds_its_fault() {
    let index = "[a](guides/a.md) [b](reference/b.md) [c](c.md)";
    let count = |page: &str, text: &str| faults_of_page(page, text, index).len();
    let long = "x".repeat(PAGE_BYTES_MAX + 1);
    assert_eq!(count("guides/a.md", "Release 0.1 defaced `86400000` and 1.79E308."), 0);
    assert_eq!(count("guides/a.md", "Release `0bd6b66` differs."), 1);
    assert_eq!(count("guides/a.md", &long), 1);
    assert_eq!(count("reference/b.md", &long), 0);
    assert_eq!(count("guides/unlisted.md", ""), 1);
    assert_eq!(count("c.md", ""), 1);
}

/// Words that begin as metrics of ours do, and are none.
const NO_METRICS: &[&str] = &["kafka_exporter", "kafka_server_brokertopicmetrics_", "weir_"];

#[test]
fn pages_dashboards_and_alerts_name_metrics_that_exist() {
    let mut names = read(&root().join("broker/metrics/src/names.rs"));
    let modules = std::fs::read_dir(root().join("broker/metrics/src/names")).unwrap();
    names.extend(modules.map(|entry| read(&entry.unwrap().path())));
    names += &read(&root().join("services/delivery/src/service/metrics.rs"));
    names += &read(&root().join("services/balancer/src/metrics.rs"));
    let mut files = ["docs/operating/monitoring.md", "docs/reference/metrics.md", "helm/files/alerts.yaml"]
        .map(|file| root().join(file))
        .to_vec();
    let dashboards = std::fs::read_dir(root().join("helm/files/dashboards")).unwrap();
    files.extend(dashboards.map(|entry| entry.unwrap().path()));
    assert!(files.len() >= 5, "{files:?}");
    for file in files {
        let text = read(&file);
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let is_ours =
            |word: &&str| ["kafka_", "weir_", "process_"].iter().any(|start| word.starts_with(start));
        let mentioned: BTreeSet<&str> =
            words.filter(is_ours).filter(|word| !NO_METRICS.contains(word)).collect();
        let unknown: Vec<_> =
            mentioned.iter().filter(|name| !names.contains(&format!("\"{name}\""))).collect();
        assert!(
            mentioned.len() > 2 && unknown.is_empty(),
            "{}: no metric is called {unknown:?}",
            file.display()
        );
    }
}
