//! The keywords that look at one value and apply no subschema.

use super::{Outcome, Validator};
use crate::PayloadError;
use crate::decimal::Number;
use crate::json::Kind;
use crate::json_schema::document::Item;
use crate::json_schema::model::{NumberRules, StringRules, Type, Types, Values, excerpt};
use crate::json_schema::pattern::{Pattern, PatternError};

/// Whether some values of this kind have one of the types.
pub(super) fn includes(types: Types, kind: Kind) -> bool {
    match kind {
        Kind::Null => types.contains(Type::Null),
        Kind::Boolean => types.contains(Type::Boolean),
        Kind::Number => types.contains(Type::Number) || types.contains(Type::Integer),
        Kind::String => types.contains(Type::String),
        Kind::Array => types.contains(Type::Array),
        Kind::Object => types.contains(Type::Object),
    }
}

impl Validator<'_> {
    pub(super) fn check_type(&mut self, types: Types, value: Item<'_>) -> Outcome {
        let kind = value.kind();
        if !includes(types, kind) {
            return self.mismatch(|| format!("expected {}, found {}", types.names(), kind.description()));
        }
        if kind == Kind::Number && !types.contains(Type::Number) {
            self.spend_on(value.text())?;
            if !value.text().bytes().all(|byte| byte.is_ascii_digit())
                && !Number::new(value.text()).is_integer()
            {
                return self.mismatch(|| format!("expected {}, found a fraction", types.names()));
            }
        }
        Ok(())
    }

    pub(super) fn check_number(&mut self, rules: &NumberRules, text: &str) -> Outcome {
        self.spend(2 + (text.len() + rules.size_bytes()) as u64 / 4)?;
        let integer = text.parse::<i64>().ok();
        for (limit, is_lower, is_exclusive) in [
            (&rules.minimum, true, rules.excludes_minimum),
            (&rules.maximum, false, rules.excludes_maximum),
            (&rules.exclusive_minimum, true, true),
            (&rules.exclusive_maximum, false, true),
        ] {
            let Some(limit) = limit else { continue };
            let order = match integer.and_then(|integer| Some((integer, limit.parse::<i64>().ok()?))) {
                Some((integer, limit)) => integer.cmp(&limit),
                None => Number::new(text).compare(&Number::new(limit)),
            };
            let (is_valid, relation) = match (is_lower, is_exclusive) {
                (true, false) => (order.is_ge(), "at least"),
                (true, true) => (order.is_gt(), "greater than"),
                (false, false) => (order.is_le(), "at most"),
                (false, true) => (order.is_lt(), "less than"),
            };
            if !is_valid {
                return self.mismatch(|| format!("the number must be {relation} {limit}"));
            }
        }
        if let Some(divisor) = &rules.multiple_of {
            self.spend((text.len() + 4 * divisor.len()) as u64)?;
            if !Number::new(text).is_multiple_of(&Number::new(divisor)) {
                return self.mismatch(|| format!("the number must be a multiple of {divisor}"));
            }
        }
        Ok(())
    }

    pub(super) fn check_string(&mut self, rules: &StringRules, text: &str) -> Outcome {
        if rules.length.min.is_some() || rules.length.max.is_some() {
            self.spend_on(text)?;
            self.check_count(
                rules.length,
                if text.is_ascii() { text.len() } else { text.chars().count() },
                "characters",
            )?;
        }
        if let Some(pattern) = &rules.pattern
            && !self.is_match(pattern, text)?
        {
            return self
                .mismatch(|| format!("the string does not match the pattern {}", excerpt(&pattern.source)));
        }
        Ok(())
    }

    pub(super) fn is_match(&mut self, pattern: &Pattern, text: &str) -> Outcome<bool> {
        self.spend(if self.is_quick { u64::MAX } else { pattern.steps(text) })?;
        let cause = match pattern.is_match(text, &mut self.steps_left) {
            Ok(is_match) => return Ok(is_match),
            Err(PatternError::TooExpensive) => "needs too many steps",
            Err(PatternError::Malformed) => "is not valid",
            Err(PatternError::Unsupported) => "uses an unsupported feature",
            Err(PatternError::TooLarge) => "is too large",
        };
        let reason = format!("cannot check the value: the pattern {} {cause}", excerpt(&pattern.source));
        Err(self.abort(PayloadError::mismatch(reason)))
    }

    pub(super) fn check_values(&mut self, values: &Values, value: Item<'_>) -> Outcome {
        let is_allowed = if value.kind() == Kind::String {
            self.spend_on(value.text())?;
            values.strings.contains(value.text())
        } else {
            !values.others.is_empty() && values.others.contains(self.equality_key(value)?.as_str())
        };
        if is_allowed {
            Ok(())
        } else {
            self.mismatch(|| format!("the value must be one of: {}", values.summary))
        }
    }

    pub(super) fn equality_key(&mut self, value: Item<'_>) -> Outcome<String> {
        self.spend(4 + value.text_bytes() as u64 / 2)?;
        Ok(value.equality_key())
    }
}
