//! Provides the `weir` binary that tests run. The tests of `delivery` include this file too.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// `WEIR_BINARY`, which must be an absolute path. Without it, cargo first brings the quick binary up to date.
pub fn weir_binary() -> PathBuf {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    let binary = BINARY.get_or_init(|| std::env::var_os("WEIR_BINARY").map_or_else(build, PathBuf::from));
    assert!(
        binary.is_absolute() && binary.is_file(),
        "WEIR_BINARY={binary:?} is not the absolute path of a file"
    );
    binary.clone()
}

/// `cargo test` builds only the binaries of the crates that it tests.
fn build() -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "-p", "tools", "--message-format=json-render-diagnostics"]);
    // Cargo sets these for a test. Build scripts that watch them would run again.
    let is_of_test = |name: &str| {
        ["CARGO_PKG_", "CARGO_MANIFEST_", "LD_LIBRARY_PATH"].iter().any(|it| name.starts_with(it))
    };
    for (name, _) in std::env::vars().filter(|(name, _)| is_of_test(name)) {
        cargo.env_remove(name);
    }
    let output = cargo.output().expect("cargo runs");
    assert!(output.status.success(), "cannot build weir: {}", String::from_utf8_lossy(&output.stderr));
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    let binary = messages.flatten().find_map(|message| message["executable"].as_str().map(PathBuf::from));
    binary.expect("cargo names the binary")
}
