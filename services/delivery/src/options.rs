//! The settings of a delivery as text. Each part takes those that it knows, and any other is an error.

mod catalog;
mod error;
mod form;
mod setting;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use metadata::deliveries::SECRET_PREFIX;

pub use self::catalog::{has_effect_on_output, reference_page};
pub use self::error::SettingError;
pub use self::form::forms;
pub(crate) use self::setting::settings;
pub use self::setting::{Choice, Effect, Flag, Form, Kind, Number, Pairs, Seconds, Setting, Table, Text};

settings! { SETTINGS;
    DEFAULTS: Choice<bool> = Choice(&[("0.2", false), ("0.3", true)]), "defaults" = "0.2", Output,
        "The release whose defaults apply. From `weir.version` 3 on, a new delivery gets `0.3`.";
}

/// Not `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Options {
    values: BTreeMap<String, String>,
    /// The names that need not be taken.
    optional: BTreeSet<String>,
    /// The names whose values have an invented part, because their topic or field is not known yet.
    examples: BTreeSet<&'static str>,
    /// For a topic of a pattern: the parts of its name that are in the directories of its prefix.
    pub(crate) topic_directory: Option<String>,
}

impl Options {
    pub fn new<K: Into<String>, V: Into<String>>(values: impl IntoIterator<Item = (K, V)>) -> Options {
        Options {
            values: values.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            ..Options::default()
        }
    }

    /// Sets granted values. One grant can have the credentials for several kinds of delivery.
    ///
    /// A different value of the delivery is an error. With the defaults of 0.2 it is replaced, so that an upgrade stops
    /// no delivery.
    pub fn replace(&mut self, granted: &BTreeMap<String, String>) -> Result<(), SettingError> {
        for (name, value) in granted.iter().filter(|_| self.has_new_defaults()) {
            // An equal secret is a conflict too, so that a guess cannot be tested.
            if self
                .value(name)
                .is_some_and(|own| name.starts_with(SECRET_PREFIX) || own.trim() != value.trim())
            {
                return Err(SettingError::invalid(
                    name,
                    "is set by the granted credentials; remove it from the delivery",
                ));
            }
        }
        self.optional.extend(granted.keys().filter(|name| catalog::is_credential(name)).cloned());
        self.values.extend(granted.clone());
        Ok(())
    }

    /// The text of a setting, which is not taken. An empty value counts as not set.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Takes the value, or gives the default.
    pub fn get<K: Kind>(&mut self, setting: &Setting<K>) -> Result<K::Value, SettingError> {
        match (self.find(setting)?, setting.default) {
            (Some(value), _) => Ok(value),
            (None, Some(default)) => setting.kind.parse(setting.name, default.to_owned()),
            (None, None) => {
                setting.kind.absent().ok_or_else(|| SettingError::Missing(setting.name.to_owned()))
            }
        }
    }

    /// Takes the value that the user has set, and ignores the default.
    pub fn find<K: Kind>(&mut self, setting: &Setting<K>) -> Result<Option<K::Value>, SettingError> {
        let value = self.peek(setting);
        self.values.remove(setting.name);
        value
    }

    /// Like `find`, but another part must still take the setting.
    pub fn peek<K: Kind>(&self, setting: &Setting<K>) -> Result<Option<K::Value>, SettingError> {
        self.value(setting.name).map(|text| setting.kind.parse(setting.name, text.to_owned())).transpose()
    }

    /// Like `peek`, for a setting that several parts read and none has to take.
    pub fn share<K: Kind>(&mut self, setting: &Setting<K>) -> Result<Option<K::Value>, SettingError> {
        self.optional.insert(setting.name.to_owned());
        self.peek(setting)
    }

    /// For refusing a setting that belongs to another part.
    pub fn contains(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    pub fn set(&mut self, name: &str, text: impl Into<String>) {
        self.values.insert(name.to_owned(), text.into());
    }

    pub(crate) fn mark_as_example(&mut self, name: &'static str) {
        self.examples.insert(name);
    }

    /// The test of a destination must not expect that such a name exists.
    pub(crate) fn is_example(&self, name: &str) -> bool {
        self.examples.contains(name)
    }

    /// False for a delivery that must behave as in release 0.2.
    pub fn has_new_defaults(&self) -> bool {
        matches!(self.peek(&DEFAULTS), Ok(Some(true)))
    }

    /// For a value that means "not set".
    pub fn remove_if(&mut self, name: &str, value: &str) {
        self.values.retain(|own, text| (own.as_str(), text.trim()) != (name, value));
    }

    /// Takes the settings whose names match.
    pub fn take_if(&mut self, matches: impl Fn(&str) -> bool) -> Vec<(String, String)> {
        self.values.extract_if(.., |name, _| matches(name)).filter(|(_, value)| !value.is_empty()).collect()
    }

    /// Takes `PREFIX.NAME` and `secret.PREFIX.NAME`, and returns them as `NAME` and `secret.NAME`.
    pub fn part(&mut self, prefix: &str) -> Options {
        let prefix = format!("{prefix}.");
        let taken = self.values.extract_if(.., |name, _| {
            name.strip_prefix(SECRET_PREFIX).unwrap_or(name).starts_with(&prefix)
                && !name.starts_with(&format!("{prefix}{SECRET_PREFIX}"))
        });
        let mut part = Options::new(taken.map(|(name, value)| (name.replacen(&prefix, "", 1), value)));
        part.set(DEFAULTS.name, self.value(DEFAULTS.name).unwrap_or_default());
        part
    }

    /// Fails if a setting was not taken, because it would have no effect.
    pub fn finish(mut self) -> Result<(), SettingError> {
        self.find(&DEFAULTS)?;
        self.values
            .keys()
            .find(|name| !self.optional.contains(*name))
            .map_or(Ok(()), |name| Err(SettingError::Unknown(name.clone())))
    }
}
