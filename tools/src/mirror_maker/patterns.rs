//! Lists of regular expressions, as in `topics` and `topics.exclude`. A pattern must match the whole name.

use metadata::name_pattern::NamePattern;
use protocol::pattern::{PatternError, from_java};
use regex::Regex;

/// A name filter with include and exclude patterns.
#[derive(Clone, Debug)]
pub(super) struct Patterns {
    pub(super) wanted: Vec<Pattern>,
    pub(super) excluded: Vec<Pattern>,
}

impl Patterns {
    pub(super) fn has(&self, name: &str) -> bool {
        let has = |all: &[Pattern]| all.iter().any(|pattern| pattern.is_match(name));
        has(&self.wanted) && !has(&self.excluded)
    }

    /// Both lists as the file has them.
    pub(super) fn text(&self) -> String {
        let list = |all: &[Pattern]| Vec::from_iter(all.iter().map(|it| it.text.as_str())).join(",");
        format!("{} {}", list(&self.wanted), list(&self.excluded))
    }
}

/// A Java regular expression.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    names: NamePattern,
    text: String,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Pattern, PatternError> {
        let compile = |part: &str| {
            let translated = from_java(part)?;
            Regex::new(&format!("^(?:{translated})$"))
                .map_err(|error| PatternError::Invalid(error.to_string()))
        };
        Ok(Pattern { names: NamePattern::new(text, compile)?, text: text.to_owned() })
    }

    fn is_match(&self, name: &str) -> bool {
        self.names.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_may_begin_with_lookaheads() {
        for (pattern, name, is_match) in [
            ("orders", "orders", true),
            ("orders", "orders2", false),
            ("a|bc", "bc", true),
            ("(?!test-).*", "orders", true),
            ("(?!test-).*", "test-orders", false),
            ("^(?!(a|b)\\)|[)]).+$", "a)", false),
            ("^(?!(a|b)\\)|[)]).+$", "a", true),
            ("(?!x)(?=.*y).*", "any", true),
            ("(?!x)(?=.*y).*", "xy", false),
            ("(?!x)(?=.*y).*", "a", false),
            (".*(?<!-dlq)", "a-dlq", false),
            ("^.*(?<!-dlq|-retry)$", "a-dlq-b", true),
            ("(?!x).*(?<=s)", "orders", true),
            ("\\Qa.b\\E.*", "a.bc", true),
            ("\\Qa.b\\E.*", "axbc", false),
        ] {
            assert_eq!(Pattern::new(pattern).expect(pattern).is_match(name), is_match, "{pattern} {name}");
        }
        for unknown in ["(?!a", "a(?!b)c", "(?!a)b|c", "[a"] {
            assert!(Pattern::new(unknown).is_err(), "{unknown}");
        }
    }
}
