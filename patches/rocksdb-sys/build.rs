//! Links RocksDB, and generates the declarations of its C API.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A build script has no `Host`.

use std::env::var;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

fn main() {
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
    let header = link_prebuilt(&out).unwrap_or_else(|| compile_and_link(&out));
    let declarations =
        bindgen::builder().header(header.to_string_lossy()).allowlist_item("(rocksdb|ROCKSDB)_.*");
    let declarations = declarations.generate().expect("libclang reads the header");
    declarations.write_to_file(out.join("c_api.rs")).expect("the build directory is writable");
    println!("cargo::rustc-link-search=native={}", out.display());
    println!("cargo::rerun-if-changed=compile.sh");
    println!("cargo::rerun-if-changed=prebuilt.sh");
    println!("cargo::rerun-if-changed=sources/Cargo.lock");
}

/// Returns the header. None if the library is not installed, or if the binary must run on other machines.
fn link_prebuilt(out: &Path) -> Option<PathBuf> {
    if var("PROFILE").ok()? != "debug" || var("HOST") != var("TARGET") {
        return None;
    }
    let found = Command::new("bash").args(["prebuilt.sh", "path"]).output().ok()?;
    if !found.status.success() {
        return None;
    }
    let prefix = PathBuf::from(String::from_utf8(found.stdout).ok()?.trim_end());
    let library = prefix.join("lib/librocksdb-prebuilt.so");
    // The linker must not search the library's own directory, which has other versions of system libraries.
    std::fs::copy(&library, out.join("librocksdb-prebuilt.so")).expect("the build directory is writable");
    println!("cargo::rustc-link-lib=dylib=rocksdb-prebuilt");
    println!("cargo::rerun-if-changed={}", library.display());
    Some(prefix.join("include/rocksdb/c.h"))
}

/// Returns the header.
fn compile_and_link(out: &Path) -> PathBuf {
    let compiled = Command::new("bash").arg("compile.sh").arg(out).stdout(Stdio::null()).status();
    assert!(
        compiled.is_ok_and(|status| status.success()),
        "cannot compile RocksDB: it needs bash and a C++20 compiler, which `make deps` installs"
    );
    // Without `-bundle`, rustc would copy the archive into the crate.
    println!("cargo::rustc-link-lib=static:-bundle=rocksdb");
    println!("cargo::rustc-link-lib=stdc++");
    out.join("c.h")
}
