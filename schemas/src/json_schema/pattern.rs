//! Compiles the ECMA-262 patterns of a schema for the `regex` crate, which never backtracks. A pattern with
//! look-around or backreferences becomes a `program`, whose `search` backtracks within a budget of steps.

mod example;
mod program;
mod search;
mod syntax;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::ErrorKind;
use regex_syntax::hir::{Hir, HirKind, Look};

use self::program::Program;
use self::syntax::{SPACE, translate};
use crate::sample::Effort;

/// The compiled size of all patterns of a schema. It also bounds the time to compile them.
const COMPILED_BYTES_MAX: usize = 32 << 20;
/// `regex` does not report a pattern's size, so the limit starts here and grows until the pattern fits.
const COMPILED_BYTES_MIN: usize = 16 << 10;
const NESTING_MAX: u32 = 40;

#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) source: Box<str>,
    compiled: Result<Engine, PatternError>,
}

#[derive(Debug)]
enum Engine {
    /// With the number of its states that can be active together.
    Linear(Regex, u64),
    Backtracking(Program),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatternError {
    Malformed,
    /// Valid in other engines, such as the atomic groups of Java.
    Unsupported,
    TooLarge,
    /// A search has exceeded its steps or its memory.
    TooExpensive,
}

impl Pattern {
    pub(super) fn is_malformed(&self) -> bool {
        matches!(self.compiled, Err(PatternError::Malformed))
    }

    /// The caller pays `steps` in advance. Backtracking also reduces `steps_left`.
    pub(super) fn is_match(&self, text: &str, steps_left: &mut u64) -> Result<bool, PatternError> {
        match &self.compiled {
            Ok(Engine::Linear(regex, _)) => Ok(regex.is_match(text)),
            Ok(Engine::Backtracking(program)) => search::is_match(program, text, steps_left),
            Err(error) => Err(*error),
        }
    }

    /// A text that probably matches. Another `choice` gives another text.
    pub(super) fn example(&self, length_min: usize, choice: usize, effort: &mut Effort) -> Option<String> {
        self.compiled.as_ref().ok()?;
        let mut groups = Vec::new();
        let text = translate(&self.source, Some(&mut groups));
        effort.spend(parsed_bytes(&text) / 128)?;
        example::example(&parse(&text).ok()?, &groups, length_min, choice, effort)
    }

    /// The work of a search in the worst case, in which `regex` advances each active state for each byte.
    pub(super) fn steps(&self, text: &str) -> u64 {
        let states = if let Ok(Engine::Linear(_, states)) = self.compiled { states } else { 0 };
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

    pub(super) fn size_bytes(&self) -> usize {
        self.compiled_bytes.min(COMPILED_BYTES_MAX)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), PatternError> {
        self.compiled_bytes = self.compiled_bytes.saturating_add(bytes);
        if self.compiled_bytes > COMPILED_BYTES_MAX { Err(PatternError::TooLarge) } else { Ok(()) }
    }

    fn compile(&mut self, source: &str) -> Result<Engine, PatternError> {
        self.reserve(source.len() * 32)?;
        let text = translate(source, None);
        let parsed_bytes = parsed_bytes(&text);
        self.reserve(parsed_bytes)?;
        let parsed = match parse(&text) {
            Err(PatternError::Unsupported) => return self.compile_program(source),
            parsed => parsed?,
        };
        if parsed.properties().explicit_captures_len() > 0 {
            return Err(PatternError::Unsupported);
        }
        let is_anchored = parsed.properties().look_set_prefix().contains(Look::Start);
        let states = measure(&parsed, if is_anchored { 1 } else { u64::MAX }).states;
        let mut limit = COMPILED_BYTES_MIN;
        loop {
            self.reserve(limit + parsed_bytes)?;
            match RegexBuilder::new(&text).size_limit(limit).dfa_size_limit(2 * limit).build() {
                Ok(regex) => return Ok(Engine::Linear(regex, states)),
                Err(regex::Error::CompiledTooBig(_)) => {
                    self.compiled_bytes -= limit;
                    limit *= 4;
                }
                Err(_) => return Err(PatternError::Unsupported),
            }
        }
    }

    fn compile_program(&mut self, source: &str) -> Result<Engine, PatternError> {
        let mut groups = Vec::new();
        let parsed = parse(&translate(source, Some(&mut groups)))?;
        Program::compile(&parsed, &groups, &mut |bytes| self.reserve(bytes)).map(Engine::Backtracking)
    }
}

fn parse(translated: &str) -> Result<Hir, PatternError> {
    let mut parser = regex_syntax::ParserBuilder::new().nest_limit(NESTING_MAX).build();
    parser.parse(translated).map_err(|error| classify(&error))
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
