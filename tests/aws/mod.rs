//! Runs the short tests of this directory as part of `make test`.
#![allow(clippy::print_stderr)]

use std::process::Command;

use tests::process::{root, weir_binary};

const NO_NAMESPACE: i32 = 77;

fn exit_code(script: &str, arguments: &[&str]) -> Option<i32> {
    Command::new(root().join("tests/aws").join(script))
        .args(arguments)
        .env("WEIR_BINARY", weir_binary())
        .status()
        .ok()?
        .code()
}

fn run(name: &str) {
    if std::env::var_os("CI").is_none() && exit_code("clients.sh", &["have", "short"]) != Some(0) {
        return eprintln!("SKIPPED: the clients of AWS are not installed; `make test-deps` installs them");
    }
    match exit_code("run.sh", &["short", &format!("short_{name}")]) {
        Some(NO_NAMESPACE) if std::env::var_os("CI").is_none() => {
            eprintln!("SKIPPED: the clients of AWS need a network namespace")
        }
        code => assert_eq!(code, Some(0), "see the output above"),
    }
}

tests::script_tests!(
    run,
    "tests/aws/short_*.py",
    [
        access,
        bad_input,
        configurations,
        examples,
        firehose,
        iam,
        kinesis,
        mappings,
        mirror,
        msk,
        policies,
        protection,
        restore,
        sizing
    ]
);
