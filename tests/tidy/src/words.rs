//! Rejects vague words in the identifiers and comments of Rust files. String literals may contain them, because
//! released messages do not change.

use std::collections::HashMap;

use super::{files, read, root};

/// The rejected words, and what to write instead. An underscore joins two consecutive parts of a name.
const VAGUE_WORDS: [(&str, &str); 6] = [
    ("told tell tells in_words", "report, message, output"),
    ("answer answers answered unanswered", "response, respond, pending"),
    ("asked", "request, requested"),
    ("nobody somebody whoever keeper", "the actor: client, user, broker, owner"),
    ("patience", "timeout"),
    ("go_on", "resume"),
];

/// The length of the string or character literal at the start of `text`, if there is one.
fn literal_length(text: &str) -> Option<usize> {
    let unprefixed = text.strip_prefix(['b', 'c']).unwrap_or(text);
    let prefix = text.len() - unprefixed.len();
    if let Some(raw) = unprefixed.strip_prefix('r') {
        let hashes = &raw[..raw.len() - raw.trim_start_matches('#').len()];
        let content = raw[hashes.len()..].strip_prefix('"')?;
        let end = format!("\"{hashes}");
        return Some(text.len() - content.len() + content.find(&end)? + end.len());
    }
    let mut chars = unprefixed.char_indices();
    let (_, quote) = chars.next().filter(|(_, c)| ['"', '\''].contains(c))?;
    let mut count = 0;
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Some(prefix + at + 1);
        }
        if c == '\\' {
            chars.next();
        } else if quote == '\'' && count == 1 && !unprefixed.starts_with("'\\") {
            // A lifetime or a label.
            return None;
        }
        count += 1;
    }
    None
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The source with only the line breaks of its literals.
fn without_literals(mut rest: &str) -> String {
    let mut kept = String::new();
    while let Some(first) = rest.chars().next() {
        if let Some(length) = literal_length(rest) {
            kept.push(' ');
            kept.extend(rest[..length].matches('\n'));
            rest = &rest[length..];
            continue;
        }
        let end = if rest.starts_with("//") {
            rest.find('\n')
        } else if rest.starts_with("/*") {
            rest.find("*/")
        } else if first == ' ' {
            rest.find(|c| c != ' ')
        } else if is_in_name(first) {
            rest.find(|c| !is_in_name(c))
        } else {
            Some(first.len_utf8())
        };
        let (token, after) = rest.split_at(end.unwrap_or(rest.len()));
        kept.push_str(token);
        rest = after;
    }
    kept
}

/// A name in lower case, with an underscore before and after each part: `_http_server_` for `HTTPServer`.
fn parts(name: &str) -> String {
    let chars: Vec<char> = name.replace("ZooKeeper", "Zookeeper").chars().collect();
    let mut parts = String::from("_");
    for (at, c) in chars.iter().enumerate() {
        let is_lowercase = |at: usize| chars.get(at).is_some_and(char::is_ascii_lowercase);
        if c.is_ascii_uppercase() && at > 0 && (is_lowercase(at - 1) || is_lowercase(at + 1)) {
            parts.push('_');
        }
        parts.push(if c.is_ascii_digit() { '_' } else { c.to_ascii_lowercase() });
    }
    parts + "_"
}

fn advice(name: &str) -> Option<&'static str> {
    let parts = parts(name);
    let has_one_of = |words: &str| words.split(' ').any(|word| parts.contains(&format!("_{word}_")));
    VAGUE_WORDS.into_iter().find(|(words, _)| has_one_of(words)).map(|(_, advice)| advice)
}

/// The advice for each name seen so far. Most names repeat, and this program is not optimized.
type Cache = HashMap<String, Option<&'static str>>;

/// The line, the name and the advice for each vague word.
fn vague_words(source: &str, cache: &mut Cache) -> Vec<(usize, String, &'static str)> {
    let mut found = Vec::new();
    for (at, line) in without_literals(source).lines().enumerate() {
        for name in line.trim_start().split(|c| !is_in_name(c)).filter(|name| !name.is_empty()) {
            if let Some(advice) = *cache.entry(name.to_owned()).or_insert_with(|| advice(name)) {
                found.push((at + 1, name.to_owned(), advice));
            }
        }
    }
    found
}

#[test]
fn identifiers_and_comments_have_no_vague_words() {
    let mut faults = Vec::new();
    let mut cache = Cache::new();
    for file in files().iter().filter(|file| file.ends_with(".rs")) {
        for (line, name, advice) in vague_words(&read(&root().join(file)), &mut cache) {
            faults.push(format!("{file}:{line}: {name} (use {advice})"));
        }
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

#[test]
fn vague_words_are_found_in_every_style_of_name_but_not_in_literals() {
    let found = |source: &str| -> Vec<String> {
        vague_words(source, &mut Cache::new())
            .into_iter()
            .map(|(line, name, _)| format!("{line} {name}"))
            .collect()
    };
    assert_eq!(
        found("fn is_told<'a>(_: &'a HTTPAnswer) { \"a\nb\"; READ_PATIENCE; goOn } // \"Nobody's\""),
        ["1 is_told", "1 HTTPAnswer", "2 READ_PATIENCE", "2 goOn", "2 Nobody"]
    );
    assert_eq!(found(r#"('"', '\'', '\u{22}', "//", r"\", asked)"#), ["1 asked"]);
    assert!(found(r###"("told \" told", br#"told " told"#, masked, ZooKeeper, cargo_only)"###).is_empty());
}
