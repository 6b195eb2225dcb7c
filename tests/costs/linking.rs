//! Checks how the binary is linked.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

use std::process::Command;

use tests::process::{runtimes, weir_binary};

#[test]
fn the_binary_has_a_random_address_and_read_only_relocations() {
    let mut readelf = Command::new("readelf");
    readelf.args(["--dynamic", "--program-headers"]).arg(weir_binary());
    let headers = runtimes::run(readelf, b"");
    for flag in ["GNU_RELRO", "BIND_NOW", " PIE"] {
        assert!(headers.contains(flag), "{flag} is missing");
    }
}
