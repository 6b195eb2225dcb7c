//! Compares a new schema with the versions of its subject.

use std::collections::BTreeSet;

use schemas::Schema;
use schemas::compatibility::{Direction, Level};
use schemas::limits::INCOMPATIBILITIES_MAX;

use crate::RegistryError;
use crate::catalog::Version;
use crate::content::Extras;
use crate::parser::Parser;
use crate::settings::Config;

/// The property of the metadata that lists the names which fields must not have.
const RESERVED_PROPERTY: &str = "confluent:reserved";
const QUOTED_SCHEMA_BYTES_MAX: usize = 10 << 10;

/// The reasons why the schema is incompatible, in the notation of Confluent's registry. Empty if it is compatible.
/// `versions` are given oldest first.
pub(crate) fn violations<'a>(
    parser: &Parser,
    config: &Config,
    (new, extras): (&Schema, &Extras),
    versions: impl DoubleEndedIterator<Item = &'a Version> + Clone,
) -> Result<Vec<String>, RegistryError> {
    let validates_fields = config.validate_fields == Some(true);
    let mut messages = Vec::new();
    if validates_fields {
        messages = reserved_fields(new, extras, versions.clone().next_back());
    }
    messages.extend(of_level(parser, config, new, extras, versions)?);
    if !messages.is_empty() {
        messages
            .push(format!("{{validateFields: '{validates_fields}', compatibility: '{}'}}", config.level()));
    }
    Ok(messages)
}

fn reserved_fields(new: &Schema, extras: &Extras, latest: Option<&Version>) -> Vec<String> {
    let reserved = reserved_names(extras);
    let before = latest.map(|it| reserved_names(it.schema.content.extras())).unwrap_or_default();
    let removed = before.difference(&reserved).map(|name| {
        format!(
            "{{errorType:'RESERVED_FIELD_REMOVED', description:'{RESERVED_PROPERTY} no longer lists {name}'}}"
        )
    });
    let used = new.top_level_fields().into_iter().filter(|name| reserved.contains(name)).map(|name| {
        format!("{{errorType:'FIELD_CONFLICTS_WITH_RESERVED_FIELD', description:'{RESERVED_PROPERTY} lists the field {name}'}}")
    });
    removed.chain(used).take(INCOMPATIBILITIES_MAX).collect()
}

fn reserved_names(extras: &Extras) -> BTreeSet<&str> {
    let list = extras.metadata.as_ref().and_then(|it| it.properties.get(RESERVED_PROPERTY));
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// Stops at the first incompatible version.
fn of_level<'a>(
    parser: &Parser,
    config: &Config,
    new: &Schema,
    extras: &Extras,
    versions: impl DoubleEndedIterator<Item = &'a Version>,
) -> Result<Vec<String>, RegistryError> {
    let group_of = |extras: &Extras| {
        extras.metadata.as_ref()?.properties.get(config.compatibility_group.as_ref()?).cloned()
    };
    let level = config.level();
    let group = group_of(extras);
    for version in
        level.versions(versions.filter(|version| group_of(version.schema.content.extras()) == group))
    {
        let mut messages = match parser.stored(&version.schema) {
            Ok(old) => describe(new, &old, level, config),
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) => vec![format!("{{errorType:'OLD_SCHEMA_INVALID', description:'{error}'}}")],
        };
        if !messages.is_empty() {
            messages.push(format!("{{oldSchemaVersion: {}}}", version.number));
            messages.push(quote(version.schema.text()));
            return Ok(messages);
        }
    }
    Ok(Vec::new())
}

fn quote(old: &str) -> String {
    match old.split_at(old.floor_char_boundary(QUOTED_SCHEMA_BYTES_MAX)) {
        (whole, "") => format!("{{oldSchema: '{whole}'}}"),
        (start, _) => format!("{{oldSchema: <truncated> '{start}...'}}"),
    }
}

fn describe(new: &Schema, old: &Schema, level: Level, config: &Config) -> Vec<String> {
    let describe = |(direction, found): (Direction, schemas::Incompatibility)| {
        let (reader, writer) = direction.reader_and_writer("new", "old");
        format!(
            "{{errorType:'{}', description:'The {reader} schema cannot read data of the {writer} schema at path '{}': {}'}}",
            found.kind, found.path, found.reason
        )
    };
    new.violations(old, level, config.policy()).into_iter().map(describe).collect()
}
