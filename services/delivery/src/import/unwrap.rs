//! Translates Debezium's transform ExtractNewRecordState.

use super::flow::{Flow, identifier, quoted};
use super::transforms::{Parameters, TransformError};

#[derive(Default)]
pub(super) struct Unwrap {
    /// A delete becomes a row with `__deleted`.
    rewrites_deletes: bool,
    /// Members of a jq object.
    added_fields: Vec<String>,
    pub(super) applies_truncates: bool,
}

impl Unwrap {
    /// For a sink that reads envelopes without the transform.
    pub(super) fn of_sink(applies_truncates: bool) -> Unwrap {
        Unwrap { applies_truncates, ..Unwrap::default() }
    }

    /// Whether rows have only the columns of the source.
    pub(super) fn is_plain(&self) -> bool {
        self.added_fields.is_empty()
    }

    /// Like the transform, it leaves other records as they are.
    pub(super) fn filter(&self) -> String {
        let row = if self.rewrites_deletes { "(.after // .before | objects)" } else { "(.after | objects)" };
        let added =
            if self.is_plain() { String::new() } else { format!(" + {{{}}}", self.added_fields.join(", ")) };
        format!(r#"if has("op") and has("source") and has("after") then {row}{added} else . end"#)
    }
}

pub(super) fn translate(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    if flow.changes_values() {
        return Err(TransformError::NotFirst);
    }
    let (rewrites_deletes, has_tombstones) = delete_handling(own, flow)?;
    let prefix = own.take_even_empty("add.fields.prefix").unwrap_or_else(|| "__".to_owned());
    let mut added_fields: Vec<_> = own.list("add.fields").iter().map(|it| added_field(it, &prefix)).collect();
    if rewrites_deletes {
        added_fields.push(r#""__deleted": (.op == "d" | tostring)"#.to_owned());
    }
    // No sink that can be imported stores headers.
    own.take("add.headers");
    own.take("add.headers.prefix");
    flow.drops_tombstones |= !has_tombstones;
    flow.unwrap = Some(Unwrap { rewrites_deletes, added_fields, applies_truncates: false });
    Ok(())
}

/// Whether a delete becomes a row, and whether the sink gets a tombstone for it.
fn delete_handling(own: &mut Parameters, flow: &mut Flow) -> Result<(bool, bool), TransformError> {
    const MODE: &str = "delete.tombstone.handling.mode";
    let former_mode = own.word("delete.handling.mode");
    let drops_tombstones = own.word("drop.tombstones");
    match own.word(MODE).as_str() {
        "" if !former_mode.is_empty() || !drops_tombstones.is_empty() => {
            Ok((former_mode == "rewrite", former_mode == "none" || drops_tombstones == "false"))
        }
        "" => {
            flow.differences.push(
                "a delete becomes a tombstone; older versions of ExtractNewRecordState drop it by default",
            );
            Ok((false, true))
        }
        "tombstone" | "delete-to-tombstone" => Ok((false, true)),
        "drop" => Ok((false, false)),
        "rewrite" => Ok((true, false)),
        "rewrite-with-tombstone" => Ok((true, true)),
        _ => Err(TransformError::Parameter(MODE.to_owned())),
    }
}

/// Reads `[STRUCT.]FIELD[:NAME]`.
fn added_field(entry: &str, prefix: &str) -> String {
    let default_name = entry.replace('.', "_");
    let (field, name) = entry.split_once(':').unwrap_or((entry, &default_name));
    let parent = match field {
        "op" | "ts_ms" | "ts_us" | "ts_ns" => "",
        "id" | "total_order" | "data_collection_order" => ".transaction",
        _ if field.contains('.') => "",
        _ => ".source",
    };
    let path: Vec<_> = field.split('.').map(identifier).collect();
    format!("{}: {parent}.{}", quoted(&format!("{prefix}{name}")), path.join("."))
}
