//! Passes the name of cargo's profile to the binary.

fn main() {
    let profile = std::env::var("PROFILE").expect("cargo sets it");
    println!("cargo::rustc-env=WEIR_BUILD_PROFILE={profile}");
    println!("cargo::rerun-if-changed=build.rs");
}
