//! Runs the commands, the Compose file and the client examples of `docs/start`.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

#[path = "tutorial/clients.rs"]
mod clients;
#[path = "tutorial/containers.rs"]
mod containers;
#[path = "tutorial/page.rs"]
mod page;
#[path = "tutorial/shell.rs"]
mod shell;

use shell::Shell;

#[test]
fn the_commands_of_the_tutorial_print_what_it_shows() {
    let Some(mut shell) = Shell::start() else { return };
    let steps = page::steps("tutorial.md");
    assert!(steps.iter().filter(|step| step.output.is_some()).count() >= 10, "the page shows outputs");
    for step in &steps {
        shell.check(step);
    }
    assert!(!shell.dir().join("weir-tutorial").exists(), "the last step removes the directory");
}
