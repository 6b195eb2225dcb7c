//! The rules for limits, strings, numbers, `enum`, `const` and `not`.

use std::cmp::Ordering;

use super::shape::Facet;
use super::{Pair, Progress, Rules};
use crate::decimal::Number;
use crate::json_schema::model::{
    Counts, GeneralRules, Node, NumberRules, StringRules, Type, Values, excerpt,
};

/// A keyword, and the error types for adding it and for tightening it.
pub(super) type Limit = [&'static str; 3];

const MIN_LENGTH: Limit = ["minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"];
const MAX_LENGTH: Limit = ["maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"];
const MINIMUM: Limit = ["minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"];
const MAXIMUM: Limit = ["maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"];
const EXCLUSIVE_MINIMUM: Limit =
    ["exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"];
const EXCLUSIVE_MAXIMUM: Limit =
    ["exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"];
const PATTERN: Limit = ["pattern", "PATTERN_ADDED", "PATTERN_CHANGED"];

impl Rules<'_, '_> {
    /// `is_tighter` takes the writer's value, then the reader's.
    fn compare_limit<T: std::fmt::Display + Copy>(
        &mut self,
        [keyword, added, tightened]: Limit,
        values: (Option<T>, Option<T>),
        is_tighter: impl FnOnce(T, T) -> bool,
    ) {
        match values {
            (None, Some(_)) => {
                self.fail(added, &[keyword], format_args!("only the reader's schema has {keyword}"))
            }
            (Some(old), Some(new)) if is_tighter(old, new) => {
                let reason = format_args!(
                    "{keyword} is {old:.200} in the writer's schema, but {new:.200} in the reader's"
                );
                self.fail(tightened, &[keyword], reason);
            }
            _ => {}
        }
    }

    pub(super) fn compare_counts(&mut self, min: Limit, max: Limit, old: Counts, new: Counts) {
        self.compare_limit(max, (old.max, new.max), |old, new| new < old);
        self.compare_limit(min, (old.min, new.min), |old, new| new > old);
    }

    pub(super) fn compare_strings(&mut self, old: &Node, new: &Node) -> Progress {
        let none = StringRules::default();
        let [old, new] = [old, new].map(|node| node.string.as_deref().unwrap_or(&none));
        self.compare_counts(MIN_LENGTH, MAX_LENGTH, old.length, new.length);
        let [old, new] = [old, new].map(|rules| rules.pattern.as_ref().map(|pattern| &*pattern.source));
        self.spend_on(new.unwrap_or(""))?;
        self.compare_limit(PATTERN, (old, new), |old, new| old != new);
        Ok(())
    }

    pub(super) fn compare_numbers(&mut self, old: &Node, new: &Node) -> Progress {
        let none = NumberRules::default();
        let [old, new] = [old, new].map(|node| node.number.as_deref().unwrap_or(&none));
        self.comparison.spend((old.size_bytes() + new.size_bytes()) as u64 / 4)?;
        for (limit, old, new, tighter) in [
            (MAXIMUM, &old.maximum, &new.maximum, Ordering::Less),
            (MINIMUM, &old.minimum, &new.minimum, Ordering::Greater),
            (EXCLUSIVE_MAXIMUM, &old.exclusive_maximum, &new.exclusive_maximum, Ordering::Less),
            (EXCLUSIVE_MINIMUM, &old.exclusive_minimum, &new.exclusive_minimum, Ordering::Greater),
        ] {
            let is_tighter = |old, new| Number::new(new).compare(&Number::new(old)) == tighter;
            self.compare_limit(limit, (old.as_deref(), new.as_deref()), is_tighter);
        }
        let divides = |divisor: &str, number: &str| Number::new(number).is_multiple_of(&Number::new(divisor));
        let (old, new) = (old.multiple_of.as_deref(), new.multiple_of.as_deref());
        let is_expanded = old.zip(new).is_some_and(|(old, new)| divides(old, new));
        let kind = if is_expanded { "MULTIPLE_OF_EXPANDED" } else { "MULTIPLE_OF_CHANGED" };
        self.compare_limit(["multipleOf", "MULTIPLE_OF_ADDED", kind], (old, new), |old, new| {
            !divides(new, old)
        });
        if self.pair.writer.facet == Facet::Type(Type::Number)
            && self.pair.reader.facet == Facet::Type(Type::Integer)
        {
            self.fail(
                "TYPE_NARROWED",
                &[],
                "the writer's schema allows fractions, but the reader's only integers",
            );
        }
        Ok(())
    }

    /// Confluent's registry does not compare `if`, `then` and `else`.
    pub(super) fn compare_general(&mut self, old: &GeneralRules, new: &GeneralRules) -> Progress {
        match self.pair.writer.facet {
            Facet::Enum => self.compare_values("enum", &old.enumeration, &new.enumeration)?,
            Facet::Const => self.compare_values("const", &old.constant, &new.constant)?,
            Facet::Not => {
                let Some((old, new)) = old.not.zip(new.not) else { return Ok(()) };
                let Pair { writer, reader } = self.pair_of(old, new)?;
                if !self.fits(Pair { writer: reader, reader: writer })? {
                    self.fail("NOT_TYPE_EXTENDED", &["not"], "the reader's schema excludes more values");
                }
            }
            Facet::Unresolved => {
                let target = new.unresolved.as_deref().unwrap_or("");
                self.spend_on(target)?;
                if old.unresolved != new.unresolved {
                    let reason = format_args!("the $ref changed to {}, which has no target", excerpt(target));
                    self.fail("TYPE_CHANGED", &[], reason);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn compare_values(&mut self, keyword: &str, old: &Option<Values>, new: &Option<Values>) -> Progress {
        let (Some(old), Some(new)) = (old, new) else { return Ok(()) };
        for value in [old, new].into_iter().flat_map(|values| values.strings.iter().chain(&values.others)) {
            self.spend_on(value)?;
        }
        if !old.is_subset(new) {
            let kind = if new.is_subset(old) { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
            match old.strings.difference(&new.strings).next() {
                Some(lost) => self.fail(
                    kind,
                    &[keyword],
                    format_args!("the reader's schema lacks the value \"{}\"", excerpt(lost)),
                ),
                None => self.fail(kind, &[keyword], "the reader's schema lacks a value of the writer's"),
            }
        }
        Ok(())
    }
}
