//! Lists of regular expressions, as in `topics` and `topics.exclude`. A pattern must match the whole name.

use protocol::pattern::from_java;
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

/// A Java regular expression that may begin with lookaheads and end with lookbehinds. Users often exclude topics with
/// `(?!test-).*` or `.*(?<!-dlq)`.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    /// `true` for a positive lookahead or lookbehind, `false` for a negative one.
    conditions: Vec<(bool, Regex)>,
    whole: Regex,
    text: String,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Result<Pattern, String> {
        let (mut conditions, mut rest) = (Vec::new(), text);
        loop {
            let after_anchor = rest.strip_prefix('^').unwrap_or(rest);
            let Some((is_wanted, inside)) = (after_anchor.strip_prefix("(?!").map(|inside| (false, inside)))
                .or_else(|| after_anchor.strip_prefix("(?=").map(|inside| (true, inside)))
            else {
                break;
            };
            let end = end_of_group(inside).ok_or("a group is not closed")?;
            conditions.push((is_wanted, regex(&inside[..end], "")?));
            rest = &inside[end + 1..];
        }
        while let Some((before, is_wanted, inside)) = last_lookbehind(rest) {
            conditions.push((is_wanted, regex(&format!(".*(?:{inside})"), "$")?));
            rest = before;
        }
        // A lookahead would apply only to the alternative that contains it.
        if !conditions.is_empty() && has_alternatives(rest) {
            return Err("a lookahead or lookbehind in one of several alternatives cannot be used".to_owned());
        }
        Ok(Pattern { conditions, whole: regex(rest, "$")?, text: text.to_owned() })
    }

    fn is_match(&self, name: &str) -> bool {
        self.conditions.iter().all(|(is_wanted, regex)| regex.is_match(name) == *is_wanted)
            && self.whole.is_match(name)
    }
}

/// Compiles a Java regular expression, anchored at the start.
fn regex(text: &str, end: &str) -> Result<Regex, String> {
    let translated = from_java(text).map_err(|error| error.to_string())?;
    Regex::new(&format!("^(?:{translated}){end}")).map_err(|error| error.to_string())
}

/// Yields each character with its group nesting depth. Skips escaped characters and those in a class.
fn depths(text: &str) -> impl Iterator<Item = (usize, char, i32)> {
    let (mut is_escaped, mut is_in_class, mut depth) = (false, false, 0);
    text.char_indices().filter_map(move |(at, c)| {
        let was_escaped = is_escaped;
        is_escaped = c == '\\' && !was_escaped;
        match c {
            _ if was_escaped || is_escaped => return None,
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            _ if is_in_class => return None,
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        Some((at, c, depth))
    })
}

/// The position of the parenthesis that closes the group in which `text` begins.
fn end_of_group(text: &str) -> Option<usize> {
    depths(text).find(|(_, _, depth)| *depth < 0).map(|(at, _, _)| at)
}

/// Splits a pattern that ends with a lookbehind.
fn last_lookbehind(text: &str) -> Option<(&str, bool, &str)> {
    let text = text.strip_suffix('$').unwrap_or(text);
    let (start, ..) = depths(text).filter(|(_, c, depth)| (*c, *depth) == ('(', 1)).last()?;
    let (kind, inside) = text[start..].strip_prefix("(?<")?.split_at_checked(1)?;
    let end = end_of_group(inside).filter(|end| end + 1 == inside.len() && ["=", "!"].contains(&kind))?;
    Some((&text[..start], kind == "=", &inside[..end]))
}

fn has_alternatives(text: &str) -> bool {
    depths(text).any(|(_, c, depth)| c == '|' && depth == 0)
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
