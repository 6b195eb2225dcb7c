//! Compiles the ECMA-262 patterns of a schema for the `regex` crate, which never backtracks.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;
use regex_syntax::hir::{Hir, HirKind, Look};

/// The compiled size of all patterns of a schema. It also bounds the time to compile them.
const COMPILED_BYTES_MAX: usize = 32 << 20;
/// `regex` does not report a pattern's size, so the limit starts here and grows until the pattern fits.
const COMPILED_BYTES_MIN: usize = 16 << 10;
const NESTING_MAX: u32 = 40;

const SPACE: &str = r"\t-\r\p{Zs}\x{2028}\x{2029}\x{feff}";

#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) source: Box<str>,
    /// The regex and the number of its states that can be active together.
    compiled: Result<(Regex, u64), PatternError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatternError {
    Malformed,
    /// Valid in other engines, such as look-around and backreferences.
    Unsupported,
    TooLarge,
}

impl Pattern {
    pub(super) fn regex(&self) -> Result<&Regex, PatternError> {
        self.compiled.as_ref().map(|(regex, _)| regex).map_err(|error| *error)
    }

    /// The work of a search in the worst case, in which `regex` advances each active state for each byte.
    pub(super) fn steps(&self, text: &str) -> u64 {
        let states = self.compiled.as_ref().map_or(0, |(_, states)| *states);
        states.saturating_mul(text.len() as u64 + 1) / 2 + 2
    }
}

/// The patterns of one schema.
#[derive(Default)]
pub(super) struct Patterns<'a> {
    by_source: BTreeMap<&'a str, Arc<Pattern>>,
    compiled_bytes: usize,
}

impl<'a> Patterns<'a> {
    pub(super) fn get(&mut self, source: &'a str) -> Arc<Pattern> {
        if let Some(known) = self.by_source.get(source) {
            return Arc::clone(known);
        }
        let pattern = Arc::new(Pattern { source: source.into(), compiled: self.compile(source) });
        self.by_source.insert(source, Arc::clone(&pattern));
        pattern
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), PatternError> {
        self.compiled_bytes = self.compiled_bytes.saturating_add(bytes);
        if self.compiled_bytes > COMPILED_BYTES_MAX { Err(PatternError::TooLarge) } else { Ok(()) }
    }

    fn compile(&mut self, source: &str) -> Result<(Regex, u64), PatternError> {
        self.reserve(source.len() * 32)?;
        let text = translate(source);
        let parsed_bytes = parsed_bytes(&text);
        self.reserve(parsed_bytes)?;
        let parsed = regex_syntax::ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&text);
        let parsed = parsed.map_err(|error| classify(&error))?;
        if parsed.properties().explicit_captures_len() > 0 {
            return Err(PatternError::Unsupported);
        }
        let is_anchored = parsed.properties().look_set_prefix().contains(Look::Start);
        let states = measure(&parsed, if is_anchored { 1 } else { u64::MAX }).states;
        let mut limit = COMPILED_BYTES_MIN;
        loop {
            self.reserve(limit + parsed_bytes)?;
            match RegexBuilder::new(&text).size_limit(limit).dfa_size_limit(2 * limit).build() {
                Ok(regex) => return Ok((regex, states)),
                Err(regex::Error::CompiledTooBig(_)) => {
                    self.compiled_bytes -= limit;
                    limit *= 4;
                }
                Err(_) => return Err(PatternError::Unsupported),
            }
        }
    }
}

/// Estimates the cost of parsing, which `size_limit` does not cover. A Unicode class is a large table, and
/// with the flag `i` the parser visits every character of every class.
fn parsed_bytes(text: &str) -> usize {
    let tables = text.matches(r"\p").count() + text.matches(r"\P").count() - text.matches(SPACE).count();
    let sets_flag = |group: &str| group.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 'i');
    let ignores_case = text.split("(?").skip(1).any(sets_flag);
    let folded = if ignores_case { tables + text.matches('[').count() } else { 0 };
    text.len() * 32 + tables * (8 << 10) + folded * (128 << 10)
}

fn classify(error: &regex_syntax::Error) -> PatternError {
    let regex_syntax::Error::Parse(error) = error else { return PatternError::Unsupported };
    match error.kind() {
        ErrorKind::ClassUnclosed
        | ErrorKind::ClassRangeInvalid
        | ErrorKind::GroupUnclosed
        | ErrorKind::GroupUnopened
        | ErrorKind::RepetitionMissing
        | ErrorKind::RepetitionCountInvalid
        | ErrorKind::EscapeUnexpectedEof => PatternError::Malformed,
        _ => PatternError::Unsupported,
    }
}

/// A bound on the states that are active together, and the shortest and longest match in characters.
#[derive(Clone, Copy)]
struct Extent {
    states: u64,
    shortest: u64,
    longest: u64,
}

/// `starts` is the number of offsets at which a search can enter the expression. `^.{0,1000}` has one active
/// state, but `.*a.{1000}` has a thousand.
fn measure(expression: &Hir, starts: u64) -> Extent {
    let fixed = |length: u64| Extent { states: length.min(starts).max(1), shortest: length, longest: length };
    match expression.kind() {
        HirKind::Empty | HirKind::Look(_) => fixed(0),
        HirKind::Class(_) => fixed(1),
        HirKind::Literal(text) => fixed(text.0.iter().filter(|byte| *byte & 0xc0 != 0x80).count() as u64),
        HirKind::Capture(group) => measure(&group.sub, starts),
        HirKind::Concat(parts) => parts.iter().fold(fixed(0), |before, part| {
            let spread = if before.longest == u64::MAX { u64::MAX } else { before.longest - before.shortest };
            let part = measure(part, starts.saturating_add(spread));
            Extent {
                states: before.states.saturating_add(part.states),
                shortest: before.shortest.saturating_add(part.shortest),
                longest: before.longest.saturating_add(part.longest),
            }
        }),
        HirKind::Alternation(branches) => {
            let either = |one: Extent, other: Extent| Extent {
                states: one.states.saturating_add(other.states),
                shortest: one.shortest.min(other.shortest),
                longest: one.longest.max(other.longest),
            };
            branches.iter().map(|branch| measure(branch, starts)).reduce(either).unwrap_or(fixed(0))
        }
        HirKind::Repetition(repetition) => {
            let body = measure(&repetition.sub, u64::MAX);
            let copies = u64::from(repetition.max.unwrap_or(repetition.min).max(1));
            let is_rigid = body.shortest == body.longest && body.shortest > 0;
            Extent {
                states: body.states.saturating_mul(if is_rigid { copies.min(starts) } else { copies }),
                shortest: body.shortest.saturating_mul(repetition.min.into()),
                longest: body.longest.saturating_mul(repetition.max.map_or(u64::MAX, u64::from)),
            }
        }
    }
}

/// Rewrites the syntax whose meaning differs. For example, `\d` is only ASCII in ECMA-262.
fn translate(source: &str) -> String {
    let (mut out, mut rest) = (String::new(), source);
    while let Some(character) = take(&mut rest) {
        match character {
            '\\' => escape(&mut rest, false, &mut out),
            '(' => group(&mut rest, &mut out),
            '[' => class(&mut rest, &mut out),
            '.' if !source.starts_with("(?s)") => out.push_str(r"[^\n\r\x{2028}\x{2029}]"),
            '{' if !starts_with_count(rest) => out.push_str(r"\{"),
            _ => out.push(character),
        }
    }
    out
}

fn take(rest: &mut &str) -> Option<char> {
    let character = rest.chars().next()?;
    *rest = &rest[character.len_utf8()..];
    Some(character)
}

fn starts_with_count(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit())
        && text.trim_start_matches(|next: char| next.is_ascii_digit() || next == ',').starts_with('}')
}

fn starts_with_set(text: &str) -> bool {
    matches!(text.as_bytes(), [b'\\', b'd' | b'D' | b'w' | b'W' | b's' | b'S' | b'p' | b'P', ..])
}

/// Translates what follows `(`. No group captures, because a search needs memory for each capture in each state.
fn group(rest: &mut &str, out: &mut String) {
    let name = rest.strip_prefix("?<").or_else(|| rest.strip_prefix("?P<"));
    let after_name = name.and_then(|name| {
        name.trim_start_matches(|next: char| next.is_alphanumeric() || next == '_').strip_prefix('>')
    });
    out.push_str(if after_name.is_some() || !rest.starts_with('?') { "(?:" } else { "(" });
    *rest = after_name.unwrap_or(rest);
}

/// Translates what follows `[`. In ECMA-262, classes do not nest and have no operators.
fn class(rest: &mut &str, out: &mut String) {
    for (empty, translated) in [("]", r"[^\x00-\x{10ffff}]"), ("^]", r"[\x00-\x{10ffff}]")] {
        if let Some(after) = rest.strip_prefix(empty) {
            *rest = after;
            return out.push_str(translated);
        }
    }
    out.push('[');
    if rest.starts_with('^') {
        out.extend(take(rest));
    }
    let (mut can_start_range, mut ends_range) = (false, false);
    loop {
        let is_set = starts_with_set(rest);
        match take(rest) {
            None => return,
            Some(']') => return out.push(']'),
            Some('-') if can_start_range && !rest.starts_with(']') && !starts_with_set(rest) => {
                out.push('-');
                (can_start_range, ends_range) = (false, true);
                continue;
            }
            Some('\\') => escape(rest, true, out),
            Some(special @ ('-' | '[' | '&' | '~' | '^')) => out.extend(['\\', special]),
            Some(character) => out.push(character),
        }
        (can_start_range, ends_range) = (!is_set && !ends_range, false);
    }
}

/// Translates what follows a backslash.
fn escape(rest: &mut &str, in_class: bool, out: &mut String) {
    let literal = |code: u32| format!(r"\x{{{code:x}}}");
    let translated = match take(rest) {
        None => r"\".to_owned(),
        Some('d') => "[0-9]".to_owned(),
        Some('D') => "[^0-9]".to_owned(),
        Some('w') => "[0-9A-Za-z_]".to_owned(),
        Some('W') => "[^0-9A-Za-z_]".to_owned(),
        Some('s') => format!("[{SPACE}]"),
        Some('S') => format!("[^{SPACE}]"),
        Some('b') if in_class => literal(8),
        Some(boundary @ ('b' | 'B')) => format!(r"(?-u:\{boundary})"),
        Some('0') => literal(0),
        Some('c') if rest.starts_with(|letter: char| letter.is_ascii_alphabetic()) => {
            literal(take(rest).map_or(0, u32::from) % 32)
        }
        Some(letter @ ('p' | 'P' | 'u' | 'x')) if rest.starts_with('{') => {
            let (argument, after) = rest.split_at(rest.find('}').map_or(rest.len(), |end| end + 1));
            *rest = after;
            format!(r"\{letter}{argument}")
        }
        Some(letter) if letter.is_ascii_alphanumeric() => format!(r"\{letter}"),
        Some(other) => literal(other.into()),
    };
    out.push_str(&translated);
}
