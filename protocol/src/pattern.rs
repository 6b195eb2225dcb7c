//! Regular expressions of Java programs, translated for the `regex` crate.
//!
//! ```text
//!   subscriptions of KIP-848 consumers (RE2/J) ──► from_re2j ──┐
//!                                                              ├──► Regex::new(&format!("^(?:{translated})$"))
//!   settings that Kafka reads (java.util.regex) ─► from_java ──┘
//! ```
//! `from_java_with_backtracking` is for `fancy-regex`, and also has lookaround, backreferences and possessive quantifiers.
//!
//! The translation matches the same text and has the same group numbers and names. Its parentheses are balanced, so it
//! cannot escape from an enclosing group. Flags are resolved here: `(?i)` is applied to each letter that it affects.
//!
//! `pattern/golden.txt` holds the results of both Java libraries (`protocol/import/Patterns.java`).

mod class;
mod escape;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

/// The largest repetition count that RE2/J accepts.
const RE2J_COUNT_MAX: u32 = 1000;

/// Why an expression cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The Java library also rejects the expression.
    #[error("{0}")]
    Invalid(String),
    /// `java.util.regex` supports the feature, but libraries that match in linear time do not.
    #[error("{0} is not supported")]
    Unsupported(&'static str),
}

type Result<T> = std::result::Result<T, PatternError>;

fn invalid<T>(why: impl Into<String>) -> Result<T> {
    Err(PatternError::Invalid(why.into()))
}

/// Translates an expression of `com.google.re2j`.
///
/// # Errors
/// If RE2/J rejects the expression.
pub fn from_re2j(pattern: &str) -> Result<String> {
    Translator::new(pattern, Dialect::Re2j).run()
}

/// Translates an expression of `java.util.regex`. `\b` considers only ASCII letters, as in Java 19 and later. `$`
/// matches only at the end of the text, even if the text ends with a line break.
///
/// # Errors
/// If Java rejects the expression, or if it has lookaround, backreferences or possessive quantifiers.
pub fn from_java(pattern: &str) -> Result<String> {
    Translator::new(pattern, Dialect::Java).run()
}

/// Like `from_java`, but for an engine that backtracks. The groups lose their names. Matching can take exponential
/// time, so brokers must not use it.
///
/// # Errors
/// If Java rejects the expression.
pub fn from_java_with_backtracking(pattern: &str) -> Result<String> {
    let translated = Translator { backtracks: true, ..Translator::new(pattern, Dialect::Java) }.run()?;
    // The engine cannot repeat an empty group, and takes even an escaped colon for the start of a POSIX class.
    Ok(translated.replace("(?:)", "(?:a{0})").replace(r"[\x{3A}", &format!(r"[{NOTHING}\x{{3A}}")))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialect {
    Re2j,
    Java,
}

/// The flags set by `(?...)`.
#[derive(Clone, Copy, Debug, Default)]
struct Flags {
    ignore_case: bool,
    /// Without this flag, Java ignores case only for ASCII letters.
    ignore_unicode_case: bool,
    multi_line: bool,
    dot_all: bool,
    /// RE2/J: quantifiers are lazy, and greedy with a question mark.
    is_lazy: bool,
    /// Java: `.` matches everything except `\n`.
    unix_lines: bool,
    /// Java: blanks and comments are skipped.
    comments: bool,
}

/// An open group: its start in the translation, and the flags to restore after it.
struct Group {
    begin: usize,
    flags: Flags,
}

/// The operand of the next quantifier.
#[derive(Clone, Copy)]
struct Atom {
    begin: usize,
    is_repeated: bool,
}

struct Translator {
    dialect: Dialect,
    backtracks: bool,
    pattern: Vec<char>,
    at: usize,
    out: String,
    flags: Flags,
    groups: Vec<Group>,
    /// The number of capturing groups so far.
    captures: usize,
    numbers_by_name: BTreeMap<String, usize>,
    atom: Option<Atom>,
    /// The end of the last quantifier. Another one must not follow immediately.
    repeated_at: Option<usize>,
}

impl Translator {
    fn new(pattern: &str, dialect: Dialect) -> Translator {
        Translator {
            dialect,
            backtracks: false,
            pattern: pattern.chars().collect(),
            at: 0,
            out: String::with_capacity(pattern.len()),
            flags: Flags::default(),
            groups: Vec::new(),
            captures: 0,
            numbers_by_name: BTreeMap::new(),
            atom: None,
            repeated_at: None,
        }
    }

    fn peek(&self) -> Option<char> {
        self.pattern.get(self.at).copied()
    }

    fn next(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.at += 1;
        Some(next)
    }

    fn eat(&mut self, text: &str) -> bool {
        let is_there = self.is_at(text);
        self.at += if is_there { text.chars().count() } else { 0 };
        is_there
    }

    fn is_at(&self, text: &str) -> bool {
        text.chars().enumerate().all(|(ahead, c)| self.pattern.get(self.at + ahead) == Some(&c))
    }

    /// Returns the text before `end` and consumes both. Returns None if `end` is not found.
    fn up_to(&mut self, end: &str) -> Option<String> {
        let begin = self.at;
        while !self.is_at(end) {
            self.next()?;
        }
        let text = self.pattern[begin..self.at].iter().collect();
        self.eat(end);
        Some(text)
    }

    /// Skips whitespace and comments if Java's flag `x` is set.
    fn skip_comments(&mut self) {
        while self.flags.comments {
            match self.peek() {
                Some(' ' | '\t' | '\n' | '\x0b' | '\x0c' | '\r') => self.at += 1,
                Some('#') => while self.next().is_some_and(|c| !matches!(c, '\n' | '\r')) {},
                _ => return,
            }
        }
    }

    fn run(mut self) -> Result<String> {
        loop {
            self.skip_comments();
            let begin = self.at;
            let Some(c) = self.next() else { break };
            match c {
                '(' => self.open()?,
                ')' => self.close()?,
                '|' => {
                    self.out.push('|');
                    self.atom = None;
                }
                '*' | '+' | '?' => self.repeat(begin, &c.to_string())?,
                '{' => self.count(begin)?,
                '^' if self.flags.multi_line => self.put("(?m:^)"),
                '^' => self.put("^"),
                '$' if self.flags.multi_line => self.put("(?m:$)"),
                '$' => self.put("$"),
                '.' if self.flags.dot_all => self.put("(?s:.)"),
                '.' if self.dialect == Dialect::Re2j || self.flags.unix_lines => self.put("."),
                '.' => self.put(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
                '[' => {
                    let class = self.class()?;
                    self.put(&class);
                }
                '\\' => self.escaped()?,
                c => self.literal(u32::from(c)),
            }
        }
        if self.groups.is_empty() { Ok(self.out) } else { invalid("a closing ) is missing") }
    }

    /// Appends an atom, which a following quantifier repeats as a whole.
    fn put(&mut self, atom: &str) {
        self.atom = Some(Atom { begin: self.out.len(), is_repeated: false });
        self.out.push_str(atom);
    }

    fn literal(&mut self, code: u32) {
        let text = match char::from_u32(code) {
            // A surrogate cannot occur in valid text.
            None => NOTHING.to_owned(),
            Some(c) if !self.flags.ignore_case || !c.is_alphabetic() => char_text(code),
            Some(c) if self.folds_ascii_alone() && c.is_ascii() => {
                format!("[{}{}]", c.to_ascii_lowercase(), c.to_ascii_uppercase())
            }
            Some(_) if self.folds_ascii_alone() => char_text(code),
            Some(_) => format!("(?i:{})", char_text(code)),
        };
        self.put(&text);
    }

    fn folds_ascii_alone(&self) -> bool {
        self.dialect == Dialect::Java && !self.flags.ignore_unicode_case
    }

    fn need_backtracking(&self, feature: &'static str) -> Result<()> {
        if self.backtracks { Ok(()) } else { Err(PatternError::Unsupported(feature)) }
    }

    /// Translates the quantifier that was just read and starts at `begin`.
    fn repeat(&mut self, begin: usize, operator: &str) -> Result<()> {
        let is_lazy = self.eat("?") != self.flags.is_lazy;
        let is_possessive = self.dialect == Dialect::Java && !is_lazy && self.eat("+");
        if is_possessive {
            self.need_backtracking("a possessive quantifier")?;
        }
        if self.dialect == Dialect::Re2j && self.repeated_at == Some(begin) {
            return invalid(format!("{operator} follows another quantifier"));
        }
        let Some(atom) = self.atom else { return invalid(format!("{operator} has nothing to repeat")) };
        if atom.is_repeated {
            self.out.insert_str(atom.begin, "(?:");
            self.out.push(')');
        }
        self.out.push_str(operator);
        self.out.push_str(if is_lazy { "?" } else { "" });
        self.out.push_str(if is_possessive { "+" } else { "" });
        self.repeated_at = Some(self.at);
        // Java rejects a quantifier after another one, even if they are not adjacent.
        self.atom = (self.dialect == Dialect::Re2j).then_some(Atom { is_repeated: true, ..atom });
        Ok(())
    }

    /// Translates an opening brace. It starts a repetition count, or may be a literal in RE2/J.
    fn count(&mut self, begin: usize) -> Result<()> {
        let counts = match self.dialect {
            Dialect::Re2j => self.re2j_counts()?,
            Dialect::Java => Some(self.java_counts()?),
        };
        let Some((min, max)) = counts else {
            self.at = begin + 1;
            self.literal(u32::from('{'));
            // As in RE2/J, a quantifier must not follow this brace.
            self.repeated_at = Some(self.at);
            return Ok(());
        };
        if self.dialect == Dialect::Java && self.atom.is_none() {
            self.put("(?:)");
        }
        let operator = match max {
            Some(max) if max < min => {
                return invalid(format!("the minimum of {{{min},{max}}} is larger than its maximum"));
            }
            Some(max) => format!("{{{min},{max}}}"),
            None => format!("{{{min},}}"),
        };
        self.repeat(begin, &operator)
    }

    /// Returns None if the brace is a literal: `{}`, `{,3}`, `{03}`.
    fn re2j_counts(&mut self) -> Result<Option<(u32, Option<u32>)>> {
        let is_count = |digits: &str| !digits.is_empty() && (digits == "0" || !digits.starts_with('0'));
        let min = self.digits();
        let max = if self.eat(",") { Some(self.digits()) } else { None };
        let is_open_ended = max.as_ref().is_some_and(String::is_empty);
        let are_counts = is_count(&min) && (is_open_ended || max.as_deref().is_none_or(is_count));
        if !are_counts || !self.eat("}") {
            return Ok(None);
        }
        let number = |digits: &str| digits.parse::<u32>().ok().filter(|count| *count <= RE2J_COUNT_MAX);
        let min_count = number(&min);
        let max_count = max.as_deref().map_or(min_count, number);
        match (min_count, max_count) {
            (Some(min), _) if is_open_ended => Ok(Some((min, None))),
            (Some(min), Some(max)) => Ok(Some((min, Some(max)))),
            _ => invalid(format!("a count is larger than {RE2J_COUNT_MAX}")),
        }
    }

    fn java_counts(&mut self) -> Result<(u32, Option<u32>)> {
        let number = |digits: &str| {
            digits.parse::<u32>().map_err(|_| PatternError::Invalid("{ must be followed by a count".into()))
        };
        let min = number(&self.digits())?;
        let max = match self.eat(",") {
            true if self.is_at("}") => None,
            true => Some(number(&self.digits())?),
            false => Some(min),
        };
        if self.eat("}") { Ok((min, max)) } else { invalid("a closing } is missing") }
    }

    fn digits(&mut self) -> String {
        let begin = self.at;
        while self.peek().is_some_and(|c| c.is_ascii_digit()) {
            self.at += 1;
        }
        self.pattern[begin..self.at].iter().collect()
    }

    /// Translates the start of a group, after its opening parenthesis.
    fn open(&mut self) -> Result<()> {
        let begin = self.out.len();
        let former = self.flags;
        let is_group = match self.eat("?") {
            false => {
                self.captures += 1;
                self.out.push('(');
                true
            }
            true if self.dialect == Dialect::Re2j && self.eat("P<") => self.named()?,
            true if self.lookaround()? => true,
            true if self.eat("<") => self.named()?,
            true => self.flagged()?,
        };
        if is_group {
            self.groups.push(Group { begin, flags: former });
            self.atom = None;
        } else if self.dialect == Dialect::Java {
            self.atom = None;
        }
        Ok(())
    }

    /// Translates the start of a lookaround or an atomic group, if it comes next.
    fn lookaround(&mut self) -> Result<bool> {
        let signs: &[&str] = if self.dialect == Dialect::Java { &["=", "!", "<=", "<!", ">"] } else { &[] };
        let Some(sign) = signs.iter().find(|sign| self.eat(sign)) else { return Ok(false) };
        self.need_backtracking("a lookahead or lookbehind group")?;
        self.out.push_str(&format!("(?{sign}"));
        Ok(true)
    }

    fn named(&mut self) -> Result<bool> {
        let Some(name) = self.up_to(">") else { return invalid("a group name is not terminated") };
        let begins_with_letter = name.starts_with(|c: char| c.is_ascii_alphabetic());
        let is_valid = match self.dialect {
            Dialect::Re2j => !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'),
            Dialect::Java => begins_with_letter && name.chars().all(|c| c.is_ascii_alphanumeric()),
        };
        self.captures += 1;
        if !is_valid || self.numbers_by_name.insert(name.clone(), self.captures).is_some() {
            return invalid(format!("a group cannot be named {name:?}"));
        }
        // The regex crate rejects names that start with a digit. RE2/J group names are never looked up.
        let keeps_name = begins_with_letter && !self.backtracks;
        self.out.push_str(&if keeps_name { format!("(?P<{name}>") } else { "(".to_owned() });
        Ok(true)
    }

    /// Parses flags. Returns true if they start a group.
    fn flagged(&mut self) -> Result<bool> {
        let mut flags = self.flags;
        let mut is_on = true;
        let mut names_any = false;
        let is_java = self.dialect == Dialect::Java;
        while let Some(c) = self.next() {
            match c {
                'i' => flags.ignore_case = is_on,
                'm' => flags.multi_line = is_on,
                's' => flags.dot_all = is_on,
                'U' if is_java => return Err(PatternError::Unsupported("the flag U")),
                'U' => flags.is_lazy = is_on,
                'u' if is_java => flags.ignore_unicode_case = is_on,
                'd' if is_java => flags.unix_lines = is_on,
                'x' if is_java => flags.comments = is_on,
                '-' if is_on => {
                    (is_on, names_any) = (false, false);
                    continue;
                }
                ':' | ')' if is_java || is_on || names_any => {
                    self.flags = flags;
                    self.out.push_str(if c == ':' { "(?:" } else { "" });
                    return Ok(c == ':');
                }
                _ => break,
            }
            names_any = true;
        }
        invalid("(? must be followed by flags")
    }

    fn close(&mut self) -> Result<()> {
        let Some(group) = self.groups.pop() else { return invalid("an opening ( is missing") };
        self.out.push(')');
        self.flags = group.flags;
        self.atom = Some(Atom { begin: group.begin, is_repeated: false });
        Ok(())
    }
}

/// A class that no text matches.
const NOTHING: &str = r"[^\x{0}-\x{10FFFF}]";

/// One character, in a class or outside of it.
fn char_text(code: u32) -> String {
    match char::from_u32(code) {
        Some(c) if c.is_ascii_alphanumeric() => c.to_string(),
        _ => format!("\\x{{{code:X}}}"),
    }
}
