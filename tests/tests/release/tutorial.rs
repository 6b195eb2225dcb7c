//! Runs the commands, the Compose file and the client examples of `docs/start`, and the first steps of the guides.

mod clients;
mod containers;
mod first_steps;
pub(crate) mod page;
pub(crate) mod shell;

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

#[test]
fn the_second_tutorial_leads_from_a_schema_to_a_table() {
    let Some(mut shell) = Shell::with_python() else { return };
    page::steps("pipeline.md").iter().for_each(|step| shell.check(step));
    assert!(!shell.dir().join("weir-pipeline").exists(), "the last step removes the directory");
}
