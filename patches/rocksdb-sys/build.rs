//! Runs `compile.sh`, links its library, and generates the declarations of the C API.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A build script has no `Host`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

fn main() {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
    let compiled = Command::new("bash").arg("compile.sh").arg(&out).stdout(Stdio::null()).status();
    assert!(
        compiled.is_ok_and(|status| status.success()),
        "cannot compile RocksDB: it needs bash and a C++20 compiler, which `make deps` installs"
    );
    let declarations =
        bindgen::builder().header(out.join("c.h").to_string_lossy()).allowlist_item("(rocksdb|ROCKSDB)_.*");
    let declarations = declarations.generate().expect("libclang reads the header");
    declarations.write_to_file(out.join("c_api.rs")).expect("the build directory is writable");
    println!("cargo::rustc-link-search=native={}", out.display());
    // Without `-bundle`, rustc would copy the archive into the crate.
    println!("cargo::rustc-link-lib=static:-bundle=rocksdb");
    println!("cargo::rustc-link-lib=stdc++");
    println!("cargo::rerun-if-changed=compile.sh");
    println!("cargo::rerun-if-changed=sources/Cargo.lock");
}
