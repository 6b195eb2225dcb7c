//! The config and the mode of a subject or a context.

use schemas::Policy;
use schemas::compatibility::Level;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::RegistryError;
use crate::contract::{Metadata, RuleSet};

/// The name of the level in records and responses. Requests call it `compatibility`.
pub(crate) const LEVEL_FIELD: &str = "compatibilityLevel";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    pub(crate) alias: Option<String>,
    pub(crate) normalize: Option<bool>,
    pub(crate) validate_fields: Option<bool>,
    pub(crate) validate_new_schemas: Option<bool>,
    validate_rules: Option<bool>,
    compatibility_level: Option<String>,
    compatibility_policy: Option<String>,
    pub(crate) compatibility_group: Option<String>,
    pub(crate) default_metadata: Option<Metadata>,
    pub(crate) override_metadata: Option<Metadata>,
    pub(crate) default_rule_set: Option<RuleSet>,
    pub(crate) override_rule_set: Option<RuleSet>,
}

impl Config {
    /// The fields that are set.
    pub(crate) fn to_map(&self) -> Map<String, Value> {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(self) else {
            unreachable!("a struct is an object")
        };
        fields.retain(|_, value| !value.is_null());
        fields
    }

    /// Takes the options that this config lacks from a wider scope, but no level, metadata, rules or alias.
    pub(crate) fn or_options(self, wider: &Config) -> Config {
        Config {
            normalize: self.normalize.or(wider.normalize),
            validate_fields: self.validate_fields.or(wider.validate_fields),
            validate_new_schemas: self.validate_new_schemas.or(wider.validate_new_schemas),
            validate_rules: self.validate_rules.or(wider.validate_rules),
            compatibility_policy: self.compatibility_policy.or_else(|| wider.compatibility_policy.clone()),
            compatibility_group: self.compatibility_group.or_else(|| wider.compatibility_group.clone()),
            ..self
        }
    }

    /// Confluent's clients expect a level in every config.
    pub(crate) fn or_level(mut self, level: Level) -> Config {
        self.compatibility_level.get_or_insert_with(|| level.name().to_owned());
        self
    }

    /// Whether the config adds metadata or rules to new versions.
    pub(crate) fn has_contract(&self) -> bool {
        self.default_metadata.is_some()
            || self.override_metadata.is_some()
            || self.default_rule_set.is_some()
            || self.override_rule_set.is_some()
    }

    /// Applies the body of a request. Absent fields stay, and `null` removes a field.
    pub(crate) fn updated(&self, update: &Map<String, Value>) -> Result<Config, RegistryError> {
        let mut fields = self.to_map();
        fields.extend(update.clone());
        if let Some(level) = fields.remove("compatibility") {
            fields.insert(LEVEL_FIELD.to_owned(), level);
        }
        let config = Config::deserialize(Value::Object(fields));
        let mut config =
            config.map_err(|error| RegistryError::bad_request(format!("Invalid config: {error}")))?;
        for name in [&mut config.compatibility_level, &mut config.compatibility_policy].into_iter().flatten()
        {
            name.make_ascii_uppercase();
        }
        if config.compatibility_level.as_deref().is_some_and(|name| Level::from_name(name).is_none()) {
            let levels = Level::ALL.map(Level::name).join(", ").to_lowercase();
            return Err(RegistryError::new(
                42203,
                format!("Invalid compatibility level. Valid values are {levels}"),
            ));
        }
        if config.compatibility_policy.as_deref().is_some_and(|name| !["STRICT", "LENIENT"].contains(&name)) {
            return Err(RegistryError::new(
                42203,
                "Invalid compatibility policy. Valid values are strict, lenient",
            ));
        }
        [&config.default_rule_set, &config.override_rule_set]
            .into_iter()
            .flatten()
            .try_for_each(RuleSet::check)?;
        Ok(config)
    }

    /// An estimate of the memory that the config takes in the catalog.
    pub(crate) fn size_bytes(&self, scope: &str) -> u64 {
        (1000 + scope.len() + 16 * Value::from(self.to_map()).to_string().len()) as u64
    }

    pub(crate) fn level(&self) -> Level {
        self.own_level().unwrap_or_default()
    }

    pub(crate) fn own_level(&self) -> Option<Level> {
        self.compatibility_level.as_deref().and_then(Level::from_name)
    }

    pub(crate) fn policy(&self) -> Policy {
        let is_lenient =
            self.compatibility_policy.as_deref().is_some_and(|it| it.eq_ignore_ascii_case("lenient"));
        if is_lenient { Policy::Lenient } else { Policy::Strict }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Read-only, also for subjects with a mode of their own.
    ReadOnlyOverride,
    /// Clients choose ids and versions.
    Import,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Mode> {
        let all = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];
        all.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn check_writable(self, subject: &str) -> Result<(), RegistryError> {
        match self {
            Mode::ReadWrite | Mode::Import => Ok(()),
            _ => Err(RegistryError::not_permitted(format!("Subject {subject} is in read-only mode"))),
        }
    }
}
