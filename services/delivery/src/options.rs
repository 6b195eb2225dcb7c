//! The settings of a delivery as text. Each part takes those that it knows, and any other is an error.

mod error;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use metadata::deliveries::SECRET_PREFIX;

pub use self::error::SettingError;

/// Not `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Options {
    values: BTreeMap<String, String>,
    /// The names that need not be taken.
    optional: BTreeSet<String>,
}

impl Options {
    pub fn new<K: Into<String>, V: Into<String>>(values: impl IntoIterator<Item = (K, V)>) -> Options {
        Options {
            values: values.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            optional: BTreeSet::new(),
        }
    }

    /// Sets granted values, whether or not they are set. One grant can have the credentials for several kinds of delivery.
    pub fn replace(&mut self, values: &BTreeMap<String, String>) {
        let is_credential = |name: &&String| {
            *name == "user"
                || [SECRET_PREFIX, "aws.", "transform.", "on.failure."].iter().any(|it| name.starts_with(it))
        };
        self.optional.extend(values.keys().filter(is_credential).cloned());
        self.values.extend(values.clone());
    }

    /// An empty value counts as not set.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.values.remove(name).filter(|value| !value.is_empty())
    }

    pub fn required(&mut self, name: &str) -> Result<String, SettingError> {
        self.text(name).ok_or_else(|| SettingError::Missing(name.to_owned()))
    }

    /// The first choice is the default.
    pub fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> Result<T, SettingError> {
        let Some(value) = self.text(name) else { return Ok(choices[0].1) };
        let found = choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(value.trim()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
            SettingError::value(name, &value, format!("be one of {}", words.join(", ")))
        })
    }

    pub fn number(&mut self, name: &str) -> Result<Option<u64>, SettingError> {
        let parse = |value: String| {
            value.trim().parse().map_err(|_| SettingError::value(name, value, "be a whole number"))
        };
        self.text(name).map(parse).transpose()
    }

    pub fn number_in(&mut self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, SettingError> {
        match self.number(name)? {
            Some(value) if !range.contains(&value) => Err(SettingError::OutOfRange {
                name: name.to_owned(),
                value,
                min: *range.start(),
                max: *range.end(),
            }),
            value => Ok(value),
        }
    }

    /// Like `number_in`, with the error text that destinations use.
    pub(crate) fn limit(&mut self, name: &str, min: u64, max: u64) -> Result<Option<u64>, SettingError> {
        match self.number(name)? {
            Some(value) if value < min || value > max => {
                Err(SettingError::invalid(name, format!("must be between {min} and {max}")))
            }
            value => Ok(value),
        }
    }

    /// The default is false.
    pub fn flag(&mut self, name: &str) -> Result<bool, SettingError> {
        self.choice(name, &[("false", false), ("true", true)])
    }

    /// A number without a unit is in seconds, as in AWS's settings.
    pub fn duration_in(
        &mut self,
        name: &str,
        range: RangeInclusive<Duration>,
    ) -> Result<Option<Duration>, SettingError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let (text, with_unit) =
            (text.trim(), |text: &str| u64::try_from(admin::moment::duration_ms(text).ok()?).ok());
        let ms = match text.strip_suffix("ms") {
            Some(number) => number.parse().ok(),
            None => with_unit(text).or_else(|| with_unit(&format!("{text}s"))),
        };
        let invalid = || {
            let rule = format!("be from {}s to {}s", range.start().as_secs(), range.end().as_secs());
            SettingError::value(name, text, rule)
        };
        ms.map(Duration::from_millis).filter(|it| range.contains(it)).map(Some).ok_or_else(invalid)
    }

    /// A setting whose value is a JSON object of texts.
    pub fn pairs(&mut self, name: &str) -> Result<BTreeMap<String, String>, SettingError> {
        let text = self.text(name).unwrap_or_else(|| "{}".to_owned());
        serde_json::from_str(&text)
            .map_err(|_| SettingError::invalid(name, "must be a JSON object whose values are strings"))
    }

    /// For a value that means "not set".
    pub fn remove_if(&mut self, name: &str, value: &str) {
        self.values.retain(|own, text| (own.as_str(), text.trim()) != (name, value));
    }

    /// Takes `PREFIX.NAME` and `secret.PREFIX.NAME`, and returns them as `NAME` and `secret.NAME`.
    pub fn part(&mut self, prefix: &str) -> Options {
        let prefix = format!("{prefix}.");
        let taken = self.values.extract_if(.., |name, _| {
            name.strip_prefix(SECRET_PREFIX).unwrap_or(name).starts_with(&prefix)
                && !name.starts_with(&format!("{prefix}{SECRET_PREFIX}"))
        });
        Options::new(taken.map(|(name, value)| (name.replacen(&prefix, "", 1), value)))
    }

    /// Fails if a setting was not taken, because it would have no effect.
    pub fn finish(self) -> Result<(), SettingError> {
        self.values
            .keys()
            .find(|name| !self.optional.contains(*name))
            .map_or(Ok(()), |name| Err(SettingError::Unknown(name.clone())))
    }
}
