//! Rejects cycles between the top-level directories, and between the modules of some crates.
//!
//! The second check compares the modules that have the same parent, each together with its submodules. A module may use the
//! items that its parent defines, because the methods of one type are often spread over several files.

use std::collections::{BTreeMap, BTreeSet};

use super::structure::{Crate, crates, dependencies};
use super::{production_files, read, root, without_tests};

const ACYCLIC: [&str; 3] = ["broker/coordinator/src/", "broker/mirrors/src/", "broker/zones/src/"];

/// The names of a module or an item, from the root of the crate.
type Path<'a> = Vec<&'a str>;

/// The paths in `code`, with one for each name in the braces of a `use`.
fn paths(code: &str) -> Vec<Path<'_>> {
    let is_separator = |c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':');
    let mut prefixes: Vec<Path> = Vec::new();
    let mut found = Vec::new();
    for word in code.split_inclusive(is_separator) {
        let mut path = prefixes.last().cloned().unwrap_or_default();
        path.extend(word.trim_end_matches(is_separator).split("::").filter(|name| !name.is_empty()));
        if word.ends_with("::{") {
            prefixes.push(path);
        } else if path.len() > 1 {
            found.push(path);
        }
        if word.ends_with('}') {
            prefixes.pop();
        }
    }
    found
}

fn absolute<'a>(module: &[&'a str], path: &[&'a str]) -> Path<'a> {
    let mut result = module.to_vec();
    for name in path {
        match *name {
            "crate" => result.clear(),
            "super" => result.truncate(result.len() - 1),
            "self" => {}
            name => result.push(name),
        }
    }
    result
}

/// The imports that are part of a cycle. `sources` has the code of each module, such as `groups/turn`.
fn cyclic_imports(sources: &[(&str, String)]) -> Vec<String> {
    let mut imports = BTreeMap::<Path, Vec<Path>>::new();
    for (name, code) in sources {
        let module: Path = name.split('/').filter(|name| *name != "lib").collect();
        imports.insert(module.clone(), paths(code).iter().map(|path| absolute(&module, path)).collect());
    }
    let mut edges = BTreeSet::new();
    for (module, used) in &imports {
        for path in used {
            let shared = module.iter().zip(path).take_while(|(one, other)| one == other).count();
            let (Some(from), Some(to)) = (module.get(..=shared), path.get(..=shared)) else { continue };
            // The parent may have imported the item from another of its modules.
            let of_parent = imports.get(&module[..shared]).into_iter().flatten();
            let origins = of_parent.filter(|it| it.last() == to.last() && it.starts_with(&module[..shared]));
            let mut candidates = [to].into_iter().chain(origins.filter_map(|it| it.get(..=shared)));
            let to = candidates.find(|it| imports.contains_key(*it));
            edges.extend(to.filter(|to| *to != from).map(|to| (from, to)));
        }
    }
    in_cycles(edges.iter().map(|(from, to)| (from.join("/"), to.join("/"))).collect())
}

/// The edges that remain after those that cannot be part of a cycle are removed.
fn in_cycles(mut edges: BTreeSet<(String, String)>) -> Vec<String> {
    loop {
        let before = edges.clone();
        edges.retain(|(from, to)| {
            before.iter().any(|it| it.1 == *from) && before.iter().any(|it| it.0 == *to)
        });
        if edges == before {
            return edges.iter().map(|(from, to)| format!("{from} -> {to}")).collect();
        }
    }
}

#[test]
fn top_level_directories_have_no_cycle() {
    let (crates, mut edges) = (crates(), BTreeSet::new());
    let top = |one: &Crate| one.dir.split('/').next().unwrap().to_owned();
    for user in &crates {
        let names = dependencies(&read(&root().join(&user.dir).join("Cargo.toml")));
        let used = crates.iter().filter(|one| names.contains(&one.name) && top(one) != top(user));
        edges.extend(used.map(|used| (top(user), top(used))));
    }
    assert_eq!(in_cycles(edges.clone()), [""; 0]);
    edges.insert(("services".to_owned(), "tools".to_owned()));
    assert!(in_cycles(edges).contains(&"node -> services".to_owned()), "a cycle is found");
}

#[test]
fn modules_of_coordinators_mirrors_and_zones_have_no_cycle() {
    ACYCLIC.into_iter().for_each(assert_no_cycle);
}

fn assert_no_cycle(dir: &str) {
    let files = production_files();
    let mut sources = Vec::new();
    for file in &files {
        let Some(name) = file.strip_prefix(dir) else { continue };
        let text = read(&root().join(file));
        let lines = without_tests(&text).into_iter().filter_map(|(_, line)| line.split("//").next());
        sources.push((name.trim_end_matches(".rs"), lines.collect::<Vec<_>>().join("\n")));
    }
    assert!(sources.len() > 10, "{dir} has moved");
    let cyclic = cyclic_imports(&sources);
    assert!(cyclic.is_empty(), "imports in {dir} form a cycle; move the shared items down: {cyclic:#?}");
}

#[test]
fn a_cycle_is_found_in_every_form_of_import() {
    let with = |code| {
        let sources = [("lib", "pub use a::A;"), ("a", "use crate::b::B;"), ("b", ""), ("b/c", code)];
        cyclic_imports(&sources.map(|(name, code)| (name, code.to_owned())))
    };
    for code in [
        "use crate::a::A;",
        "use crate::{\n    b::{B},\n    a,\n};",
        "super::super::a::f()",
        "crate::A::new()",
    ] {
        assert_eq!(with(code), ["a -> b", "b -> a"], "{code}");
    }
    assert!(with("use super::B; use crate::DefinedInRoot;").is_empty());
}
