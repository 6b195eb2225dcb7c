//! Finds what Weir's registry would refuse or ignore, so that the plan reports it before anything is written.

use admin::registry::{SubjectVersion, unqualified};
use schemas::limits::check_schema_size;
use schemas::{Format, Origin, Schema};
use serde_json::Value;

const SUBJECT_BYTES_MAX: usize = 1024;

/// Why the version cannot be imported.
pub(super) fn obstacle(SubjectVersion { subject, definition, .. }: &SubjectVersion) -> Option<String> {
    if subject.len() > SUBJECT_BYTES_MAX
        || unqualified(subject).is_empty()
        || subject.contains(char::is_control)
    {
        return Some(format!("a subject needs 1 to {SUBJECT_BYTES_MAX} bytes and no control characters"));
    }
    // Only Avro cannot be parsed without its references.
    let error = match definition.format == Format::Avro && !definition.references.is_empty() {
        true => check_schema_size(&definition.text, &[]).err(),
        false => Schema::parse(definition.format, &definition.text, &[], Origin::Stored).err(),
    };
    error.map(|error| format!("Weir cannot read its schema: {error}"))
}

/// Removes the fields of a config that Weir lacks, and returns them as `name=value`.
pub(super) fn remove_unsupported(config: &mut Value) -> Vec<String> {
    let mut removed = Vec::new();
    if let Some(fields) = config.as_object_mut() {
        fields.retain(|name, value| {
            let is_kept = value.is_null() || is_supported(name, value);
            removed.extend((!is_kept).then(|| format!("{name}={value}")));
            is_kept
        });
    }
    removed
}

fn is_supported(name: &str, value: &Value) -> bool {
    match name {
        "compatibilityPolicy" => value
            .as_str()
            .is_some_and(|it| it.eq_ignore_ascii_case("strict") || it.eq_ignore_ascii_case("lenient")),
        _ => name != "aliasForDeks",
    }
}
