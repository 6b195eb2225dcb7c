//! Compares the translation with the recorded results of both Java libraries.

#![allow(clippy::unwrap_used)]
use proptest::prelude::*;
use regex::Regex;

use super::{PatternError, from_java, from_java_with_backtracking, from_re2j};

const GOLDEN: &str = include_str!("golden.txt");
const UNSUPPORTED: [&str; 4] = [
    "the flag U",
    "a Unicode block",
    "a named character or a grapheme cluster",
    "a backreference to a later group",
];

fn texts() -> Vec<String> {
    let ascii = (0_u8..128).map(|c| char::from(c).to_string());
    let others = GOLDEN.lines().filter_map(|line| line.strip_prefix("= "));
    let others = others.map(|text| serde_json::from_str(&format!("\"{text}\"")).unwrap());
    ascii.chain(others).collect()
}

/// A bit for each text that matches as a whole, in hexadecimal digits.
fn match_results(texts: &[String], is_match: impl Fn(&str) -> bool) -> String {
    let bits: Vec<bool> = texts.iter().map(|text| is_match(text)).collect();
    let digit = |four: &[bool]| four.iter().rev().fold(0, |digit, bit| digit * 2 + u32::from(*bit));
    let digits = bits.chunks(4).rev().map(|four| char::from_digit(digit(four), 16).unwrap());
    let digits: String = digits.collect();
    let trimmed = digits.trim_start_matches('0');
    if trimmed.is_empty() { "0".to_owned() } else { trimmed.to_owned() }
}

#[test]
fn matches_agree_with_both_java_libraries() {
    let texts = texts();
    let mut wrong = Vec::new();
    for line in GOLDEN.lines().filter(|line| !line.starts_with("= ")) {
        let [re2j, java, pattern] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line:?}") };
        for (name, golden, translated) in
            [("re2j", re2j, from_re2j(pattern)), ("java", java, from_java(pattern))]
        {
            let ours = match &translated {
                Ok(translated) => {
                    let regex = Regex::new(&format!("^(?:{translated})$")).unwrap();
                    match_results(&texts, |text| regex.is_match(text))
                }
                Err(PatternError::Unsupported(_)) if name == "java" => continue,
                Err(_) => "-".to_owned(),
            };
            if ours != golden {
                wrong.push(format!("{name} {pattern}: {ours}, not {golden}; translated {translated:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{} patterns:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn matches_with_backtracking_agree_with_java() {
    let texts = texts();
    let mut wrong = Vec::new();
    for line in GOLDEN.lines().filter(|line| !line.starts_with("= ")) {
        let [_, java, pattern] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line:?}") };
        let ours = match from_java_with_backtracking(pattern) {
            Ok(translated) => match fancy_regex::Regex::new(&format!("^(?:{translated})$")) {
                Ok(regex) => match_results(&texts, |text| regex.is_match(text).unwrap()),
                Err(error) => error.to_string(),
            },
            Err(PatternError::Unsupported(what)) if UNSUPPORTED.contains(&what) => continue,
            Err(_) => "-".to_owned(),
        };
        if ours != java {
            wrong.push(format!("{pattern}: {ours}, not {java}"));
        }
    }
    assert!(wrong.is_empty(), "{} patterns:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn constructs_without_linear_time_matching_are_named_in_the_error() {
    for pattern in ["(?=a)", "(?!a)", "(?<=a)", "(?<!a)", "(?>a)", "a*+", r"(a)\1", r"(?<n>a)\k<n>"] {
        assert!(matches!(from_java(pattern), Err(PatternError::Unsupported(_))), "{pattern}");
        assert!(matches!(from_re2j(pattern), Err(PatternError::Invalid(_))), "{pattern}");
    }
}

#[test]
fn groups_keep_their_numbers_and_names() {
    let translated = from_java(r"(?i)cn=(?<user>[^,]+)(?:,|$)(ou=(\w+))?.*").unwrap();
    let regex = Regex::new(&format!("^(?:{translated})$")).unwrap();
    let found = regex.captures("CN=Duke,OU=Coffee,C=US").unwrap();
    assert_eq!((&found["user"], &found[1], &found[3]), ("Duke", "Duke", "Coffee"));
}

proptest! {
    /// No input panics, and the regex crate accepts every translation within its size limit.
    #[test]
    fn any_text_is_translated_or_rejected(
        pattern in r#"([ab0-9{},*+?|()\[\]^$.\\&#-]|\(\?[imsUux-]*|\\[a-zA-Z0-9]|\[\[?:?\^?(alpha:\])?){0,12}"#
    ) {
        for translated in [from_re2j(&pattern), from_java(&pattern)].into_iter().flatten() {
            let compiled = Regex::new(&format!("^(?:{translated})$"));
            let is_usable = compiled.is_ok() || matches!(compiled, Err(regex::Error::CompiledTooBig(_)));
            prop_assert!(is_usable, "{pattern:?} became {translated:?}: {compiled:?}");
        }
    }
}

#[test]
fn deeply_nested_classes_are_rejected_without_a_stack_overflow() {
    let nested = |depth| from_java(&format!("{}a{}", "[".repeat(depth), "]".repeat(depth)));
    assert!(nested(100).is_ok());
    assert!(nested(100_000).unwrap_err().to_string().contains("nested more than 100"));
}
