//! A regular expression for a whole name. It may begin with lookaheads and end with lookbehinds, because users often
//! exclude topics with `(?!test-).*` or `.*(?<!-dlq)`. Matching still takes linear time.

use protocol::pattern::PatternError;
use regex::Regex;

use crate::mirrors::whole;

#[derive(Clone, Debug)]
pub struct NamePattern {
    /// `true` for a positive lookahead or lookbehind, `false` for a negative one.
    conditions: Vec<(bool, Regex)>,
    whole: Regex,
}

impl NamePattern {
    pub fn new(text: &str) -> Result<NamePattern, PatternError> {
        let (mut conditions, mut rest) = (Vec::new(), text);
        loop {
            let after_anchor = rest.strip_prefix('^').unwrap_or(rest);
            let Some((is_wanted, inside)) = (after_anchor.strip_prefix("(?!").map(|inside| (false, inside)))
                .or_else(|| after_anchor.strip_prefix("(?=").map(|inside| (true, inside)))
            else {
                break;
            };
            let end = end_of_group(inside)
                .ok_or_else(|| PatternError::Invalid("a group is not closed".to_owned()))?;
            conditions.push((is_wanted, whole(&format!("(?:{})(?s:.*)", &inside[..end]))?));
            rest = &inside[end + 1..];
        }
        while let Some((before, is_wanted, inside)) = last_lookbehind(rest) {
            conditions.push((is_wanted, whole(&format!(".*(?:{inside})"))?));
            rest = before;
        }
        // A lookahead would apply only to the alternative that contains it.
        if !conditions.is_empty() && has_alternatives(rest) {
            return Err(PatternError::Unsupported(
                "a lookahead or lookbehind in one of several alternatives",
            ));
        }
        Ok(NamePattern { conditions, whole: whole(rest)? })
    }

    pub fn is_match(&self, name: &str) -> bool {
        self.conditions.iter().all(|(is_wanted, regex)| regex.is_match(name) == *is_wanted)
            && self.whole.is_match(name)
    }

    /// The expression between the lookaheads and the lookbehinds. Only its groups have numbers.
    pub fn main_part(&self) -> &Regex {
        &self.whole
    }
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
