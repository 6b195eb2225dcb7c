//! Compares a new schema with the versions of its subject.

use schemas::Schema;
use schemas::compatibility::{Direction, Level};

use crate::RegistryError;
use crate::catalog::Version;
use crate::content::Extras;
use crate::parser::Parser;
use crate::settings::Config;

/// The reasons why the schema is incompatible, in the notation of Confluent's registry. Empty if it is compatible.
/// `versions` are given oldest first.
pub(crate) fn violations<'a>(
    parser: &Parser,
    config: &Config,
    (new, extras): (&Schema, &Extras),
    versions: impl DoubleEndedIterator<Item = &'a Version>,
) -> Result<Vec<String>, RegistryError> {
    let group_of = |extras: &Extras| {
        extras.metadata.as_ref()?.properties.get(config.compatibility_group.as_ref()?).cloned()
    };
    let (level, group) = (config.level(), group_of(extras));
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
            messages.push(format!("{{validateFields: 'false', compatibility: '{level}'}}"));
            return Ok(messages);
        }
    }
    Ok(Vec::new())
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
