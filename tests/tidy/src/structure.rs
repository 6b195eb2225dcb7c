//! Checks the code against the tables of ARCHITECTURE.md, and the dispatch tables against the handler files.

use std::collections::{BTreeMap, BTreeSet};

use super::{files, production_files, read, root, without_tests};

/// Dependencies that only one crate may link.
const ONLY: &[(&str, &str)] = &[
    ("rocksdb", "controller"),
    ("openraft", "controller"),
    ("axum", "aws and console and delivery and operations and registry and web"),
    ("clap", "tools"),
];

/// The modules of the broker crate that may use `Broker`, each other, and every other module.
const TOP_MODULES: &[&str] = &["lib", "broker", "dispatch", "handlers", "server"];

/// Files in a `handlers` directory that serve no API key of their own.
const NOT_HANDLERS: &[&str] = &[
    "access",
    "consumer_quotas",
    "pair_steps",
    "referral",
    "repeated_groups",
    "share_in_flight",
    "share_request",
    "share_state_calls",
    "standby",
    "mod",
    "forwarding",
    "relay",
];

pub(super) struct Crate {
    level: i8,
    pub(super) name: String,
    pub(super) dir: String,
}

/// The cells of the table in ARCHITECTURE.md whose header row starts with `header`.
fn table(header: &str) -> Vec<Vec<String>> {
    let text = read(&root().join("ARCHITECTURE.md"));
    let lines = text.lines().skip_while(|line| !line.starts_with(header)).skip(2);
    let cells = |line: &str| line.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect();
    let rows: Vec<_> = lines.take_while(|line| line.starts_with('|')).map(cells).collect();
    assert!(!rows.is_empty(), "ARCHITECTURE.md has no table {header}");
    rows
}

/// The words between backticks.
fn quoted(cell: &str) -> Vec<String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

pub(super) fn crates() -> Vec<Crate> {
    let of_row = |row: Vec<String>| {
        let names = quoted(&row[1]);
        Crate { level: row[0].parse().unwrap(), name: names[0].clone(), dir: names.last().unwrap().clone() }
    };
    table("| level | crate |").into_iter().map(of_row).collect()
}

#[test]
fn crates_depend_downwards_only() {
    let crates = crates();
    let level: BTreeMap<&str, i8> = crates.iter().map(|one| (one.name.as_str(), one.level)).collect();
    let manifests: Vec<String> = files()
        .into_iter()
        .filter(|f| f.ends_with("Cargo.toml") && f != "Cargo.toml")
        .filter(|f| !f.contains("/fuzz/") && !f.contains("/sources/"))
        .collect();
    assert_eq!(manifests.len(), crates.len(), "a crate is missing from the table of levels: {manifests:?}");
    for Crate { name, dir, level: own } in &crates {
        for dependency in dependencies(&read(&root().join(dir).join("Cargo.toml"))) {
            if let Some(theirs) = level.get(dependency.as_str()) {
                assert!(
                    theirs < own,
                    "{name} (level {own}) must not depend on {dependency} (level {theirs})"
                );
            }
            for (part, owner) in ONLY {
                assert!(
                    dependency != *part || owner.split(" and ").any(|owner| owner == name),
                    "only {owner} may link {part}, but {name} does"
                );
            }
        }
    }
    for one in crates.iter().filter(|one| one.dir.starts_with("broker")) {
        let used = dependencies(&read(&root().join(&one.dir).join("Cargo.toml")));
        assert!(!used.contains(&"controller".to_owned()), "only the wire joins {} and controller", one.name);
    }
}

#[test]
fn only_a_node_joins_the_broker_with_services() {
    let crates = crates();
    let is_within =
        |name: &String, dir: &str| crates.iter().any(|it| it.name == *name && it.dir.starts_with(dir));
    for (user, forbidden) in [("services/", "broker"), ("broker", "services/"), ("broker", "client/admin")] {
        for one in crates.iter().filter(|one| one.dir.starts_with(user)) {
            let used = dependencies(&read(&root().join(&one.dir).join("Cargo.toml")));
            assert_eq!(used.iter().find(|name| is_within(name, forbidden)), None, "{}", one.name);
        }
    }
}

pub(super) fn dependencies(manifest: &str) -> Vec<String> {
    let mut inside = false;
    let mut names = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            inside = line == "[dependencies]" || line == "[build-dependencies]";
        } else if inside && let Some((name, _)) = line.split_once(['.', ' ', '=']) {
            names.push(name.trim().to_owned());
        }
    }
    names
}

/// Identifiers and single punctuation characters, without comments and inline tests. `::` is dropped.
fn tokens(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for (_, line) in without_tests(text) {
        for c in line.split("// ").next().unwrap().split("//!").next().unwrap().replace("::", " ").chars() {
            if c.is_alphanumeric() || c == '_' { spaced.push(c) } else { spaced.extend([' ', c, ' ']) }
        }
        spaced.push(' ');
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// What a file uses of the root of its crate, by `crate::` or by `depth` times `super::`.
fn used_from_root(text: &str, depth: usize) -> BTreeSet<String> {
    let (tokens, mut used) = (tokens(text), BTreeSet::new());
    for at in 1..tokens.len() {
        let supers = tokens[..at].iter().rev().take_while(|token| *token == "super").count();
        if tokens[at - 1] != "crate" && supers != depth {
            continue;
        }
        match tokens[at].as_str() {
            ")" => {} // pub(crate)
            "{" => used.extend(first_segments(&tokens[at..])),
            name => used.extend([name.to_owned()]),
        }
    }
    used
}

/// `a` and `d` for the tokens of `{a::{b, c}, d}`.
fn first_segments(group: &[String]) -> Vec<String> {
    let (mut nesting, mut names) = (0, Vec::new());
    for pair in group.windows(2) {
        nesting += i32::from(pair[0] == "{") - i32::from(pair[0] == "}");
        match (nesting, pair[0].as_str()) {
            (0, _) => break,
            (1, "{" | ",") if pair[1] != "}" => names.push(pair[1].clone()),
            _ => {}
        }
    }
    names
}

#[test]
fn every_form_of_an_import_is_found() {
    let used = |text, depth| Vec::from_iter(used_from_root(text, depth)).join(" ");
    assert_eq!(
        used("use crate::{a::{x, y},\n b,\n};\npub(crate) fn f(_: crate::Broker) {}", 2),
        "Broker a b"
    );
    assert_eq!(used("use super::x;\nuse super::super::c::y; // not crate::d\n/// nor crate::e", 2), "c");
    assert_eq!(used("use super::*;", 1), "*");
}

#[test]
fn modules_of_the_broker_use_what_the_architecture_lists() {
    let mut allowed: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for row in table("| module |") {
        let (module, uses) = (quoted(&row[0]).remove(0), quoted(&row[2]));
        // A module uses only rows above its own, so there is no cycle.
        assert!(uses.iter().all(|used| allowed.contains_key(used)), "{module} must follow {uses:?}");
        if !TOP_MODULES.contains(&module.as_str()) {
            allowed.insert(module, BTreeSet::from_iter(uses));
        }
    }
    let (mut unused, mut faults) = (allowed.clone(), Vec::new());
    for file in production_files() {
        let Some(path) =
            ["broker/src/", "broker/operations/src/", "broker/replica/src/", "broker/coordination/src/"]
                .iter()
                .find_map(|dir| file.strip_prefix(dir))
        else {
            continue;
        };
        let path: Vec<&str> = path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        let module = path[0];
        if TOP_MODULES.contains(&module) {
            continue;
        }
        assert!(allowed.contains_key(module), "ARCHITECTURE.md does not list the module {module}");
        // The crate `operations` names the modules of the crate `broker` by that name.
        let text = read(&root().join(&file)).replace("\"broker::", "\"").replace("broker::", "crate::");
        for used in used_from_root(&text, path.len()) {
            unused.get_mut(module).unwrap().remove(&used);
            if used != module && !allowed[module].contains(&used) {
                faults.push(format!("{file} must not use {used}"));
            }
        }
    }
    unused.retain(|_, uses| !uses.is_empty());
    faults.extend(unused.iter().map(|(module, uses)| format!("{module} does not use {uses:?}")));
    assert!(faults.is_empty(), "the code differs from ARCHITECTURE.md:\n{}", faults.join("\n"));
}

/// How many rows of a dispatch table name the handler of `module`.
fn rows_of(table: &str, module: &str) -> usize {
    let is_row = |pair: &&[String]| pair[0] == module && ["handle", "forward"].contains(&pair[1].as_str());
    tokens(table).windows(2).filter(is_row).count()
}

#[test]
fn a_longer_name_or_a_comment_does_not_hide_a_missing_handler() {
    let table = "Api::new(offset_fetch::handle),\n// Api::new(fetch::handle),\n";
    assert_eq!((rows_of(table, "offset_fetch"), rows_of(table, "fetch")), (1, 0));
}

#[test]
fn each_handler_file_has_one_row_in_the_dispatch_table() {
    let files = files();
    for name in ["broker", "broker/operations", "controller"] {
        let (table, dir) =
            (read(&root().join(name).join("src/dispatch.rs")), format!("{name}/src/handlers/"));
        let modules = files.iter().filter_map(|file| file.strip_prefix(&dir)?.split(['/', '.']).next());
        let modules: BTreeSet<&str> = modules.filter(|module| !NOT_HANDLERS.contains(module)).collect();
        assert!(!modules.is_empty(), "{name} has handlers");
        for module in modules {
            assert_eq!(rows_of(&table, module), 1, "rows of {dir}{module}.rs in dispatch.rs");
        }
    }
}

/// The code of a handler, with its submodules and the shared code that checks access for it.
fn code_of_handler(dir: &str, module: &str, files: &[String]) -> String {
    let is_part =
        |file: &&String| file.strip_prefix(dir).and_then(|it| it.split(['/', '.']).next()) == Some(module);
    let mut code: String = files.iter().filter(is_part).map(|file| read(&root().join(file))).collect();
    if code.contains("::share_request::") {
        code += &read(&root().join("broker/src/handlers/share_request.rs"));
    }
    code
}

#[test]
fn a_handler_checks_access_unless_its_row_is_always_served() {
    let files = production_files();
    for name in ["broker", "broker/operations"] {
        let table = read(&root().join(name).join("src/dispatch.rs"));
        let rows: Vec<_> = table.lines().filter(|line| line.contains("::handle)")).map(tokens).collect();
        assert!(rows.len() > 20, "the rows of {name} have another form");
        for row in rows {
            let module = &row.windows(2).find(|two| two[1] == "handle").unwrap()[0];
            let code = code_of_handler(&format!("{name}/src/handlers/"), module, &files);
            assert_eq!(
                code.contains(".check_access"),
                row[1] != "Always",
                "{module} has the class {}",
                row[1]
            );
        }
    }
}

#[test]
fn the_architecture_names_all_global_state() {
    let of_row =
        |row: Vec<String>| quoted(&row[0]).into_iter().map(move |name| (quoted(&row[1]).remove(0), name));
    let listed: BTreeSet<_> = table("| name | file | scope |").into_iter().flat_map(of_row).collect();
    let mut found = BTreeSet::new();
    for file in production_files() {
        for (_, line) in without_tests(&read(&root().join(&file))) {
            let mut words =
                line.split([' ', ':']).filter(|word| !word.is_empty() && !word.starts_with("pub"));
            // A task-local value has no initializer.
            let can_change = !line.contains('=')
                || ["Mutex", "RwLock", "OnceLock", "Cell", "Atomic"].iter().any(|it| line.contains(it));
            if words.next() == Some("static") && can_change {
                found.insert((file.clone(), words.next().unwrap().to_owned()));
            }
        }
    }
    assert_eq!(found, listed);
}
