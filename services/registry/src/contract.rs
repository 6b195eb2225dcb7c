//! The metadata and the rules of a schema. Clients run the rules; the registry stores and merges them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::RegistryError;

/// The property in which Confluent's registry repeats the version.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";
const KINDS: [&str; 2] = ["TRANSFORM", "CONDITION"];
const DATA_MODES: [&str; 3] = ["WRITEREAD", "WRITE", "READ"];
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "or_default")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "texts")]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty", deserialize_with = "or_default")]
    sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    migration_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    domain_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Clone, Debug, Default, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(rename = "type", deserialize_with = "or_default")]
    executor: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty", deserialize_with = "or_default")]
    tags: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "texts")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled: Option<bool>,
}

impl Rule {
    fn kind(&self) -> &str {
        self.kind.as_deref().unwrap_or(KINDS[0])
    }

    fn mode(&self) -> &str {
        self.mode.as_deref().unwrap_or(DATA_MODES[0])
    }
}

/// Clients differ in whether they send defaults.
impl PartialEq for Rule {
    fn eq(&self, other: &Rule) -> bool {
        (&self.name, &self.doc, &self.executor, &self.tags)
            == (&other.name, &other.doc, &other.executor, &other.tags)
            && (&self.params, &self.expr) == (&other.params, &other.expr)
            && (&self.on_success, &self.on_failure) == (&other.on_success, &other.on_failure)
            && (self.kind(), self.mode()) == (other.kind(), other.mode())
            && self.disabled.unwrap_or_default() == other.disabled.unwrap_or_default()
    }
}

/// A value that later ones extend and override.
pub(crate) trait Merge: Clone {
    fn merge(self, later: Self) -> Self;

    fn of_layers(layers: [Option<&Self>; 3]) -> Option<Self> {
        layers.into_iter().flatten().cloned().reduce(Self::merge)
    }
}

impl Merge for Metadata {
    fn merge(mut self, later: Metadata) -> Metadata {
        self.tags.extend(later.tags);
        self.properties.extend(later.properties);
        self.sensitive.extend(later.sensitive);
        self
    }
}

impl Merge for RuleSet {
    fn merge(self, later: RuleSet) -> RuleSet {
        let merge = |mut rules: Vec<Rule>, later: Vec<Rule>| {
            let replaced: BTreeSet<&String> = later.iter().map(|rule| &rule.name).collect();
            rules.retain(|rule| !replaced.contains(&rule.name));
            rules.extend(later);
            rules
        };
        RuleSet {
            migration_rules: merge(self.migration_rules, later.migration_rules),
            domain_rules: merge(self.domain_rules, later.domain_rules),
            encoding_rules: merge(self.encoding_rules, later.encoding_rules),
            enable_at: later.enable_at.or(self.enable_at),
        }
    }
}

impl RuleSet {
    pub(crate) fn has_rule_of_type(&self, executor: &str) -> bool {
        let mut rules = self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules);
        rules.any(|rule| rule.executor == executor)
    }

    /// Rejects rules that clients could not read.
    pub(crate) fn check(&self) -> Result<(), RegistryError> {
        let invalid = |why: String| Err(RegistryError::new(42210, format!("Invalid rule set: {why}")));
        if self
            .enable_at
            .as_deref()
            .is_some_and(|at| !["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"].contains(&at))
        {
            return invalid("enableAt must be ALL, CLIENT, GATEWAY, SERVER or NONE".to_owned());
        }
        for (rules, modes) in [
            (&self.migration_rules, MIGRATION_MODES),
            (&self.domain_rules, DATA_MODES),
            (&self.encoding_rules, DATA_MODES),
        ] {
            let mut names = BTreeSet::new();
            for rule in rules {
                if rule.name.is_empty() || rule.executor.is_empty() || !names.insert(&rule.name) {
                    return invalid(format!("the rule {:?} needs a type and a name of its own", rule.name));
                }
                if !KINDS.contains(&rule.kind()) || !modes.contains(&rule.mode()) {
                    return invalid(format!(
                        "the rule {:?} needs a kind of {KINDS:?} and a mode of {modes:?}",
                        rule.name
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Reads `null` like an absent field.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    json: D,
) -> Result<T, D::Error> {
    Option::deserialize(json).map(Option::unwrap_or_default)
}

/// Reads numbers and booleans as text, as Confluent's registry does.
fn texts<'de, D: Deserializer<'de>>(json: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: BTreeMap<String, Value> = or_default(json)?;
    let text = |(name, value): (String, Value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(_) | Value::Bool(_) => Ok((name, value.to_string())),
        _ => Err(serde::de::Error::custom(format!("the value of {name:?} must be a string"))),
    };
    values.into_iter().filter(|(_, value)| !value.is_null()).map(text).collect()
}
