//! Checks that the log lines of code that has moved to another crate keep the targets that operators know.

use std::collections::BTreeSet;

use super::{production_files, read, root};

/// Filters in `WEIR_LOG` and alerts name these.
const RELEASED: [&str; 4] = [
    "tools::server",
    "tools::server::remote_storage",
    "tools::server::volume_claim",
    "tools::server::web_console",
];
const MACROS: [&str; 7] = ["error!(", "warn!(", "info!(", "debug!(", "trace!(", "event!(", "span!("];

/// The targets in a directory, in which each log call must name one that starts with `prefix`.
fn targets(dir: &str, prefix: &str) -> BTreeSet<String> {
    let mut targets = BTreeSet::new();
    for file in production_files().iter().filter(|file| file.starts_with(dir)) {
        let text = read(&root().join(file));
        for arguments in MACROS.iter().flat_map(|name| text.split(name).skip(1)) {
            let has_target = arguments.trim_start().starts_with("target: LOG_TARGET,");
            assert!(has_target, "{file}: a log call lacks `target: LOG_TARGET`");
        }
        for rest in text.split("const LOG_TARGET: &str = \"").skip(1) {
            targets.insert(rest.split('"').next().unwrap().to_owned());
        }
    }
    assert!(targets.iter().all(|target| target.starts_with(prefix)), "{targets:?}");
    targets
}

#[test]
fn moved_log_calls_keep_their_targets() {
    let of_node = targets("node/src/", "tools::server");
    assert!(RELEASED.iter().all(|target| of_node.contains(*target)), "{of_node:?}");
}

#[test]
fn the_crates_of_the_broker_log_through_the_table_of_targets() {
    let table = read(&root().join("broker/logging/src/lib.rs"));
    for file in production_files().iter().filter(|file| file.starts_with("broker/")) {
        let name = file.split('/').nth(1).unwrap();
        let text = read(&root().join(file));
        // This crate was released with its own name.
        let is_direct =
            name != "coordinator" && MACROS.iter().any(|it| text.contains(&format!("tracing::{it}")));
        assert!(!is_direct, "{file} must use the macros of `logging`");
        let has_row = name == "src" || table.contains(&format!("(\"{name}\", \"broker"));
        assert!(
            has_row || !text.contains("logging::"),
            "the crate {name} has no row in the table of `logging`"
        );
    }
}
