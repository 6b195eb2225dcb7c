//! Lists of regular expressions, as in `topics` and `topics.exclude`. A pattern must match the whole name.

use fancy_regex::Regex;
use protocol::pattern::{PatternError, from_java_with_backtracking};

/// A name filter with include and exclude patterns.
#[derive(Clone, Debug)]
pub(super) struct Patterns {
    pub(super) wanted: PatternList,
    pub(super) excluded: PatternList,
}

impl Patterns {
    /// A name is left out if a list cannot decide on it.
    pub(super) fn has(&self, name: &str) -> bool {
        self.wanted.is_match(name) == Some(true) && self.excluded.is_match(name) == Some(false)
    }

    pub(super) fn text(&self) -> String {
        format!("{} {}", self.wanted.text, self.excluded.text)
    }
}

/// Java regular expressions with commas between them.
#[derive(Clone, Debug)]
pub(super) struct PatternList {
    names: Regex,
    /// Without blanks around the commas.
    text: String,
}

impl PatternList {
    /// As in MirrorMaker, the list is one expression with `|` for each comma. A flag therefore covers the later items.
    pub(super) fn new(list: &str) -> Result<PatternList, PatternError> {
        let items: Vec<&str> = list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
        let whole = match items[..] {
            [] => "(?!)".to_owned(),
            _ => format!("^(?:{})$", from_java_with_backtracking(&items.join("|"))?),
        };
        let names = Regex::new(&whole).map_err(|error| PatternError::Invalid(error.to_string()))?;
        Ok(PatternList { names, text: items.join(",") })
    }

    /// None if the search needs more than a million steps back.
    fn is_match(&self, name: &str) -> Option<bool> {
        let found = self.names.is_match(name).ok();
        if found.is_none() {
            tracing::warn!(name, pattern = self.text, "leaving out a name for which a pattern is too slow");
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_as_in_java() {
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
            ("shop\\.(?!tmp).*", "shop.orders", true),
            ("shop\\.(?!tmp).*", "shop.tmp1", false),
            ("(?!a)b|c", "c", true),
            ("(?i)payments, orders", "Orders", true),
            ("payments, (?i)orders", "Payments", false),
            ("(a)\\1,(b)\\2", "bb", true),
            ("(orders,logs).*", "logs.eu", true),
            (" , ", "", false),
            ("[a-z]++\\.eu", "orders.eu", true),
            (".*+s", "orders", false),
            ("(\\w+)\\.\\1-.*", "eu.eu-orders", true),
            ("(?<site>\\w+)\\.\\k<site>-(a)\\2", "eu.us-aa", false),
            ("(?i)(eu)\\.\\1\\b.*", "eu.EU-orders", true),
            (".*(?<!-dlq\\d?)\\.v1", "a-dlq2.v1", false),
        ] {
            let found = PatternList::new(pattern).expect(pattern).is_match(name);
            assert_eq!(found, Some(is_match), "{pattern} {name}");
        }
        for unknown in ["(?!a", "a*?+", "\\k<a>", "[a"] {
            assert!(PatternList::new(unknown).is_err(), "{unknown}");
        }
    }

    #[test]
    fn a_name_is_left_out_if_its_exclusion_is_too_slow_to_decide() {
        let list = |text| PatternList::new(text).expect(text);
        let patterns = Patterns { wanted: list(".*"), excluded: list("((?=a)a+)+(?=b)b") };
        assert!(patterns.has("aaa") && !patterns.has(&"a".repeat(200)));
    }
}
