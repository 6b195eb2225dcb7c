//! Runs the browser tests of this directory as part of `make test`.
#![allow(clippy::print_stderr)]

use std::process::Command;

use tests::process::{root, weir_binary};

fn succeeds(command: &str) -> bool {
    Command::new(root().join("tests/console/run.sh"))
        .arg(command)
        .env("WEIR_BINARY", weir_binary())
        .status()
        .is_ok_and(|status| status.success())
}

#[test]
fn the_console_works_in_a_browser() {
    if std::env::var_os("CI").is_none() && !succeeds("have") {
        eprintln!("SKIPPED: the browser is not installed; `make test-deps` installs it");
        return;
    }
    assert!(succeeds("test"), "see the output above");
}
