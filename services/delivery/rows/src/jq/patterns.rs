//! The functions for regular expressions. A pattern is a constant, so it is checked and compiled once.

use std::borrow::Cow;

use regex::{Captures, Match, Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

use super::budget::{Machine, Outcome, STEP};
use super::compiler::{CompileError, Node};
use super::evaluator::Outputs;
use super::functions::string;
use crate::Value;

const PROGRAM_BYTES_MAX: usize = 1 << 20;
const CACHE_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Test,
    Match,
    Capture,
    Scan,
    Split,
    /// The node gets an object with the named groups.
    Replace(Node),
}

#[derive(Clone, Debug)]
pub(super) struct Search {
    purpose: Purpose,
    regex: Regex,
    /// The most states that a search follows for each byte.
    states: usize,
    is_global: bool,
    skips_empty: bool,
}

fn states_of(tree: &Hir) -> usize {
    let inner = tree.kind().subs().iter().map(states_of).fold(0, usize::saturating_add);
    match tree.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => inner.saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        _ => inner.saturating_add(1),
    }
}

impl Search {
    pub(super) fn new(purpose: Purpose, pattern: &str, flags: &str) -> Result<Search, CompileError> {
        if let Some(flag) = flags.chars().find(|flag| !"gixnps".contains(*flag)) {
            return Err(CompileError::Regex(format!("the flag {flag:?} is unknown")));
        }
        let modes =
            [('i', "(?i)"), ('p', "(?s)"), ('x', "(?x)")].into_iter().filter(|it| flags.contains(it.0));
        let pattern: String = modes.map(|it| it.1).chain([pattern]).collect();
        let invalid = |why: String| {
            CompileError::Regex(
                why.lines().next_back().unwrap_or_default().trim_start_matches("error: ").to_owned(),
            )
        };
        let regex =
            RegexBuilder::new(&pattern).size_limit(PROGRAM_BYTES_MAX).dfa_size_limit(CACHE_BYTES_MAX).build();
        Ok(Search {
            purpose,
            regex: regex.map_err(|why| invalid(why.to_string()))?,
            states: states_of(&regex_syntax::parse(&pattern).map_err(|why| invalid(why.to_string()))?),
            is_global: flags.contains('g'),
            skips_empty: flags.contains('n'),
        })
    }

    pub(super) fn may_branch(&self) -> bool {
        self.is_global && matches!(self.purpose, Purpose::Match | Purpose::Capture | Purpose::Scan)
    }

    fn named_groups(&self, found: &Captures) -> Value<'static> {
        let names = self.regex.capture_names().flatten();
        Value::Struct(names.map(|name| (name.to_owned().into(), text_of(found.name(name)))).collect())
    }

    /// The output of `match`, which counts characters.
    fn description(&self, text: &str, found: &Captures) -> Value<'static> {
        let describe = |part: Option<Match>, name: &'static str, value| {
            let count = |text: &str| text.chars().count() as i64;
            Value::Struct(vec![
                ("offset".into(), Value::Long(part.map_or(-1, |it| count(&text[..it.start()])))),
                ("length".into(), Value::Long(part.map_or(0, |it| count(it.as_str())))),
                ("string".into(), text_of(part)),
                (name.into(), value),
            ])
        };
        let groups = found.iter().zip(self.regex.capture_names()).skip(1);
        let groups = groups.map(|(part, name)| describe(part, "name", name.map_or(Value::Null, string)));
        describe(found.get(0), "captures", Value::List(groups.collect()))
    }
}

fn text_of(part: Option<Match>) -> Value<'static> {
    part.map_or(Value::Null, |it| string(it.as_str()))
}

impl<'a> Machine<'a> {
    pub(super) fn search(
        &mut self,
        search: &'a Search,
        input: &Value<'a>,
        out: &mut Outputs<'_, 'a>,
    ) -> Outcome {
        // It fails for Debezium's placeholder.
        self.condition(input)?;
        let text = self.string(input)?;
        let all = self.matches(search, &text)?;
        let mut push = |value| out.push(Cow::Owned(value));
        let starts = [0].into_iter().chain(all.iter().map(|it| it.get_match().end()));
        let ends = all.iter().map(|it| it.get_match().start()).chain([text.len()]);
        let mut gaps = starts.zip(ends).map(|(start, end)| &text[start..end]);
        match &search.purpose {
            Purpose::Test => push(Value::Boolean(!all.is_empty())),
            Purpose::Match => all.iter().for_each(|it| push(search.description(&text, it))),
            Purpose::Capture => all.iter().for_each(|it| push(search.named_groups(it))),
            Purpose::Scan if search.regex.captures_len() == 1 => {
                all.iter().for_each(|it| push(text_of(it.get(0))))
            }
            Purpose::Scan => {
                all.iter().for_each(|it| push(Value::List(it.iter().skip(1).map(text_of).collect())))
            }
            Purpose::Split => push(Value::List(gaps.map(string).collect())),
            Purpose::Replace(node) => {
                let mut result = gaps.next().unwrap_or_default().to_owned();
                for (found, gap) in all.iter().zip(gaps) {
                    self.each(node, &search.named_groups(found), |machine, value| {
                        if !value.is_null() {
                            result += &machine.string(&value)?;
                        }
                        Ok(())
                    })?;
                    result += gap;
                }
                push(string(result));
            }
        }
        Ok(())
    }

    /// Also pays for the values that the groups become.
    fn matches<'t>(&mut self, search: &Search, text: &'t str) -> Outcome<Vec<Captures<'t>>> {
        let work = text.len().saturating_mul(search.states);
        self.pay(work / 2)?;
        let mut all = Vec::new();
        for found in search.regex.captures_iter(text) {
            // Each further search can read the whole text again, but few do.
            self.pay(work / STEP)?;
            self.pay(found.len() * (2 * STEP + found[0].len()) + search.regex.as_str().len())?;
            all.extend(Some(found).filter(|it| !(search.skips_empty && it[0].is_empty())));
            if !search.is_global && !all.is_empty() {
                break;
            }
        }
        Ok(all)
    }
}
