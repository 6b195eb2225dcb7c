//! Checks that the crate `replica` names no feature that builds on it, in code or in comments.

use super::{production_files, read, root};

/// The beginnings of words.
const FEATURES: [&str; 12] = [
    "pair",
    "standby",
    "promotion",
    "phase",
    "mirror",
    "zone",
    "parcel",
    "steer",
    "via",
    "kinesis",
    "gate",
    "shard",
];

fn features_in(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for letter in text.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    let words = spaced.split(|letter: char| !letter.is_alphabetic()).map(str::to_lowercase);
    words.filter(|word| FEATURES.iter().any(|feature| word.starts_with(feature))).collect()
}

#[test]
fn replicas_know_no_feature() {
    let files: Vec<_> =
        production_files().into_iter().filter(|it| it.starts_with("broker/replica/src/")).collect();
    assert!(files.len() > 50, "the crate has moved");
    for file in files {
        let found = features_in(&read(&root().join(&file)));
        assert!(found.is_empty(), "{file} names {found:?}; see broker/replica/README.md");
    }
}

#[test]
fn a_feature_is_found_within_any_name() {
    let code = "repair(metadata::zones::VIA, OpenGate, is_mirrored) // delegates to the pair";
    assert_eq!(features_in(code), ["zones", "via", "gate", "mirrored", "pair"]);
}
