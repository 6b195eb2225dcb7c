//! Checks the third-party crates: their licences, who may use them, and that cargo compiles each only once.

use std::collections::BTreeSet;
use std::process::Command;

use super::structure::{Crate, crates};
use super::{read, root};

/// The words between quotes in one list of `deny.toml`.
fn allowed_licences() -> BTreeSet<String> {
    let text = read(&root().join("deny.toml"));
    let list = text.split_once("allow = [").expect("deny.toml allows licences").1;
    let list = list.split_once(']').expect("the list ends").0;
    list.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Whether an SPDX expression can be met by what is allowed. Of nested ones, only `A AND (B OR C)` occurs; older crates
/// write a slash for OR.
fn is_allowed(expression: &str, allowed: &BTreeSet<String>) -> bool {
    expression.replace('/', " OR ").split(" AND ").all(|part| {
        let choices = part.trim_matches(['(', ')']).split(" OR ");
        choices.into_iter().any(|licence| allowed.contains(licence.trim()))
    })
}

/// The output of a cargo command that reads the pinned dependencies.
fn cargo(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO"));
    let out = command.args(arguments).args(["--locked", "--offline"]).current_dir(root()).output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8(out.stdout).unwrap()
}

#[test]
fn every_dependency_has_an_allowed_licence() {
    let text = cargo(&["metadata", "--format-version", "1", "--filter-platform", "x86_64-unknown-linux-gnu"]);
    let metadata: serde_json::Value = serde_json::from_str(&text).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    assert!(packages.len() > 100, "cargo lists the dependencies");
    let allowed = allowed_licences();
    let licence = |package: &serde_json::Value| package["license"].as_str().unwrap_or("none").to_owned();
    let refused: Vec<String> = packages
        .iter()
        .filter(|package| !is_allowed(&licence(package), &allowed))
        .map(|package| format!("{}: {}", package["name"], licence(package)))
        .collect();
    assert!(refused.is_empty(), "deny.toml does not allow: {refused:#?}");
    assert!(!is_allowed("GPL-3.0-only", &allowed) && !is_allowed("MIT AND GPL-2.0-only", &allowed));
}

#[test]
fn only_its_wrappers_use_a_banned_crate() {
    let tree = cargo(&["tree", "--workspace", "--prefix", "depth", "--format", " {p}"]);
    let rules = read(&root().join("deny.toml"));
    let (mut users, mut wrapped) = (Vec::new(), 0);
    for (depth, package) in tree.lines().filter_map(|line| line.split_once(' ')) {
        let name = package.split(' ').next().unwrap();
        users.truncate(depth.parse().unwrap());
        if let Some(ban) = rules.lines().find(|line| line.contains(&format!("crate = {name:?}"))) {
            assert!(ban.contains(&format!("{:?}", users.last().unwrap())), "{users:?} uses {name}");
            wrapped += 1;
        }
        users.push(name);
    }
    assert!(wrapped > 0, "the bans of deny.toml were read");
}

/// Each library that cargo compiles for a selection of crates, with its features.
fn libraries(selection: &[&str]) -> BTreeSet<String> {
    let tree = cargo(&[&["tree", "--prefix", "none", "--format", "{p} [{f}]"], selection].concat());
    tree.lines().map(|line| line.replace(" (*)", "")).collect()
}

/// Other features make cargo compile a library, and all crates that use it, a second time.
#[test]
fn each_crate_uses_the_same_libraries_as_the_whole_workspace() {
    let of_workspace = libraries(&["--workspace"]);
    assert!(of_workspace.len() > 100, "cargo lists the libraries");
    let mut faults = BTreeSet::new();
    for Crate { name, .. } in crates().iter().filter(|one| !one.dir.starts_with("patches/")) {
        for own in libraries(&["-p", name, "--edges", "normal,build"]).difference(&of_workspace) {
            let (library, _) = own.split_once('[').unwrap();
            faults.extend(of_workspace.iter().filter(|line| line.starts_with(library)));
        }
    }
    assert!(faults.is_empty(), "enable these features in patches/workspace-hack/Cargo.toml: {faults:#?}");
}
