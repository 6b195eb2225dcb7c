//! Runs the browser tests of this directory as part of `make test`.
#![allow(clippy::print_stderr)]

use std::process::Command;

use tests::process::{root, weir_binary};

fn succeeds(arguments: &[&str]) -> bool {
    Command::new(root().join("tests/console/run.sh"))
        .args(arguments)
        .env("WEIR_BINARY", weir_binary())
        .status()
        .is_ok_and(|status| status.success())
}

fn run(name: &str) {
    if std::env::var_os("CI").is_none() && !succeeds(&["have"]) {
        eprintln!("SKIPPED: the browser is not installed; `make test-deps` installs it");
        return;
    }
    assert!(succeeds(&["test", name]), "see the output above");
}

tests::script_tests!(
    run,
    "tests/console/*.test.js",
    [
        administration,
        cluster,
        configurations,
        deliveries,
        groups,
        guards,
        log_in,
        messages,
        messages_reading,
        operations,
        overview,
        schemas,
        services
    ]
);
