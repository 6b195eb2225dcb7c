//! Reads the chain of transforms with their predicates.

use std::collections::BTreeMap;

use super::file::Config;
use super::flow::{Flow, Key};
use super::translation::{Translation, split_list};
use super::{fields, simple_name, times, unwrap};

const TRANSFORMS_MAX: usize = 64;
/// Classes of other packages can have the same names and another meaning.
const PACKAGES: [&str; 3] =
    ["org.apache.kafka.connect.transforms.", "io.debezium.transforms.", "io.confluent.connect.transforms."];

#[derive(Debug, thiserror::Error)]
pub(super) enum TransformError {
    #[error("{0} has no equivalent; use the setting jq or transform")]
    Class(String),
    #[error("its setting {0} is missing, or has no equivalent")]
    Parameter(String),
    #[error("its predicate has no equivalent")]
    Predicate,
    #[error("the topics need different deliveries; import each one with --topic")]
    DiffersByTopic,
    #[error("its regular expression is invalid, or needs a feature of Java such as look-ahead")]
    Regex,
    #[error("it must be the first transform of values")]
    NotFirst,
    #[error("it changes the field {0}, which a delivery adds or reads only after all transforms")]
    LateField(String),
}

/// The settings of one transform or predicate.
#[derive(Clone, Default)]
pub(super) struct Parameters(Config);

impl Parameters {
    pub(super) fn take_even_empty(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|it| !it.is_empty())
    }

    pub(super) fn require(&mut self, name: &str) -> Result<String, TransformError> {
        self.take(name).ok_or_else(|| TransformError::Parameter(name.to_owned()))
    }

    /// In lower case, or empty.
    pub(super) fn word(&mut self, name: &str) -> String {
        self.take(name).unwrap_or_default().to_lowercase()
    }

    pub(super) fn list(&mut self, name: &str) -> Vec<String> {
        split_list(&self.take(name).unwrap_or_default())
    }

    /// Reads `A:B,...`.
    pub(super) fn pairs(&mut self, name: &str) -> Result<Config, TransformError> {
        let pair =
            |entry: &String| entry.split_once(':').map(|(a, b)| (a.trim().to_owned(), b.trim().to_owned()));
        self.list(name)
            .iter()
            .map(pair)
            .collect::<Option<_>>()
            .ok_or_else(|| TransformError::Parameter(name.to_owned()))
    }

    fn finish(mut self) -> Result<(), TransformError> {
        self.0.retain(|name, value| match name.as_str() {
            "plugin.version" | "replace.null.with.default" => false,
            "field.syntax.version" => !value.eq_ignore_ascii_case("v1"),
            _ => !value.is_empty(),
        });
        self.0.into_keys().next().map_or(Ok(()), |name| Err(TransformError::Parameter(name)))
    }
}

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    let mut predicates = BTreeMap::new();
    for alias in work.list("predicates").into_iter().take(TRANSFORMS_MAX) {
        let own = Parameters(work.take_below(&format!("predicates.{alias}.")));
        predicates.insert(alias, own);
    }
    let aliases = work.list("transforms");
    if aliases.len() > TRANSFORMS_MAX {
        return work.unresolved("transforms", format!("has more than {TRANSFORMS_MAX} entries"));
    }
    for alias in aliases {
        let setting = format!("transforms.{alias}");
        let own = Parameters(work.take_below(&format!("{setting}.")));
        if let Err(why) = apply(&setting, own, &predicates, flow) {
            work.unresolved(&setting, why.to_string());
        }
    }
}

fn apply(
    setting: &str,
    mut own: Parameters,
    predicates: &BTreeMap<String, Parameters>,
    flow: &mut Flow,
) -> Result<(), TransformError> {
    let class = own.require("type")?;
    let kind = PACKAGES.iter().find_map(|it| class.strip_prefix(it)).unwrap_or(&class);
    let is_negated = own.word("negate") == "true";
    if let Some(alias) = own.take("predicate") {
        let predicate = predicates.get(&alias).cloned().ok_or(TransformError::Predicate)?;
        // Debezium's Filter evaluates a script.
        let kind = if own.0.contains_key("condition") { &class } else { kind };
        if !resolve_predicate(predicate, is_negated, kind, flow)? {
            return Ok(());
        }
    }
    match kind {
        "ReplaceField$Value" => fields::replace(&mut own, flow)?,
        "InsertField$Value" => fields::insert(&mut own, flow)?,
        "MaskField$Value" => fields::mask(&mut own, flow)?,
        "Cast$Value" => fields::cast(&mut own, flow)?,
        "Flatten$Value" => fields::flatten(&mut own, flow),
        "ExtractField$Value" => fields::extract(&mut own, flow)?,
        "HoistField$Value" => fields::hoist(&mut own, flow)?,
        "TimestampConverter$Value" => times::convert(&mut own, flow)?,
        "ExtractNewRecordState" | "UnwrapFromEnvelope" => unwrap::translate(&mut own, flow)?,
        "RegexRouter" => flow.topics.route(&own.require("regex")?, &own.require("replacement")?)?,
        "TimestampRouter" => times::route(&mut own, flow)?,
        "TombstoneHandler" if own.word("behavior") != "fail" => flow.drops_tombstones = true,
        "ValueToKey" => flow.key = Key::OfValue(split_list(&own.require("fields")?)),
        "ExtractField$Key" | "HoistField$Key" => {
            flow.key = key_of_field(&flow.key, own.require("field")?, setting)
        }
        // Neither headers nor the names of schemas are delivered.
        "InsertHeader" | "DropHeaders" | "SetSchemaMetadata$Value" | "SetSchemaMetadata$Key" => return Ok(()),
        "Cast$Key"
        | "Flatten$Key"
        | "InsertField$Key"
        | "MaskField$Key"
        | "ReplaceField$Key"
        | "TimestampConverter$Key" => {
            flow.key = Key::Unknown(setting.to_owned());
            return Ok(());
        }
        _ => return Err(TransformError::Class(class)),
    }
    own.finish()
}

fn key_of_field(key: &Key, field: String, setting: &str) -> Key {
    match key {
        Key::OfRecord(fields) if fields.is_empty() || fields.contains(&field) => Key::OfRecord(vec![field]),
        Key::OfValue(fields) if fields.contains(&field) => Key::OfValue(vec![field]),
        _ => Key::Unknown(setting.to_owned()),
    }
}

/// Returns whether the transform must be applied to all records. A Filter is applied here.
fn resolve_predicate(
    mut predicate: Parameters,
    is_negated: bool,
    kind: &str,
    flow: &mut Flow,
) -> Result<bool, TransformError> {
    match simple_name(&predicate.require("type")?) {
        "RecordIsTombstone" if kind == "Filter" && !is_negated => {
            flow.drops_tombstones = true;
            Ok(false)
        }
        // jq gets no tombstones.
        "RecordIsTombstone" if is_negated && kind.ends_with("$Value") => Ok(true),
        "TopicNameMatches" => {
            let matches = flow.topics.matches(&predicate.require("pattern")?)?;
            let is_spared: Vec<bool> = matches.into_iter().map(|it| it == is_negated).collect();
            match (is_spared.contains(&true), is_spared.contains(&false)) {
                (true, true) if kind == "Filter" => {
                    flow.topics.retain(&is_spared);
                    Ok(false)
                }
                (true, true) => Err(TransformError::DiffersByTopic),
                (_, applies) => Ok(applies),
            }
        }
        _ => Err(TransformError::Predicate),
    }
}
