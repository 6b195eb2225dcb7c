//! Tells the binary which of cargo's profiles has built it.

fn main() {
    let profile = std::env::var("PROFILE").expect("cargo sets it");
    println!("cargo::rustc-env=WEIR_BUILD_PROFILE={profile}");
    println!("cargo::rerun-if-changed=build.rs");
}
