//! Turns records into the steps that change documents.

use std::sync::Arc;

use protocol::CollectMap;
use rows::{Column, Path, Row, RowError, Value};

use super::{HAS_KEY, INDEX, MERGES, ROUTING_FIELD, TIMESTAMP_FIELD};
use crate::allowed::AllowedDestinations;
use crate::batch::{Batch, Record};
use crate::changes::{Change, Changes, Mode, Position};
use crate::destination::Context;
use crate::destinations::keyed::{Mark, Versions};
use crate::destinations::template::{Template, time_ms};
use crate::options::{Options, SettingError};

/// The server rejects the whole request for a longer id.
const ID_BYTES_MAX: usize = 512;
const INDEX_BYTES_MAX: usize = 255;
/// With some thousand, the server's thread dies and never responds.
const PATH_PARTS_MAX: usize = 200;

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) index: String,
    /// Empty for the whole index.
    pub(super) id: String,
}

impl Target {
    pub(super) fn whole(index: &str) -> Target {
        Target { index: index.to_owned(), id: String::new() }
    }
}

#[derive(Clone, PartialEq)]
pub(super) enum Operation {
    Create,
    Replace,
    /// Keeps the stored values of the fields with placeholders, or of all fields that the record lacks.
    Update {
        placeholders: Vec<String>,
        merges: bool,
    },
    /// The first half of a move. The step's document has the fields of the new key.
    Copy {
        from: Target,
    },
    Delete,
    Truncate,
}

#[derive(Clone)]
pub(super) struct Step {
    /// In `Batch::records`.
    pub(super) record: usize,
    pub(super) operation: Operation,
    pub(super) target: Target,
    pub(super) routing: Option<String>,
    pub(super) document: Vec<u8>,
    pub(super) mark: Mark,
    /// The lowest version that it may get.
    pub(super) version: i64,
}

impl Step {
    /// The stored document that it needs.
    pub(super) fn source(&self) -> Option<&Target> {
        match &self.operation {
            Operation::Update { .. } => Some(&self.target),
            Operation::Copy { from } => Some(from),
            _ => None,
        }
    }

    /// The document with the values of its source.
    pub(super) fn completed(&self, stored: &str) -> Result<Vec<u8>, RowError> {
        let mut row = rows::parse_json(stored.as_bytes())?.into_row("value");
        let mut new = rows::parse_json(&self.document)?.into_row("value");
        match &self.operation {
            Operation::Update { placeholders, merges: false } => {
                row.retain(|(name, _)| placeholders.binary_search_by(|it| it.as_str().cmp(name)).is_ok());
            }
            Operation::Copy { .. } => new.retain(|(name, _)| rows::field(&row, name).is_some()),
            _ => {}
        }
        merge(&mut row, new);
        let mut document = Vec::new();
        rows::write_row(&row, &mut document);
        Ok(document)
    }
}

/// As in the server's partial updates, objects are merged, and all other values are replaced.
fn merge<'a>(stored: &mut Row<'a>, new: Row<'a>) {
    let positions = stored.iter().map(|(name, _)| name.clone()).zip(0_usize..).collect_map();
    for (name, value) in new {
        let Some(&at) = positions.get(&name) else {
            stored.push((name, value));
            continue;
        };
        match (&mut stored[at].1, value) {
            (Value::Struct(inner), Value::Struct(fields)) => merge(inner, fields),
            (old, value) => *old = value,
        }
    }
}

/// The change of a record, and its index.
pub(super) struct Edit<'a> {
    /// In `Batch::records`.
    record: usize,
    pub(super) change: Change<'a>,
    position: Position,
    pub(super) index: String,
}

impl<'a> Edit<'a> {
    pub(super) fn schema(&self) -> Option<&'a [Column]> {
        match self.change {
            Change::Append { columns, .. } | Change::Upsert { columns, .. } => columns,
            _ => None,
        }
    }

    pub(super) fn has_union(&self) -> bool {
        self.schema().unwrap_or_default().iter().any(Column::has_union)
    }
}

pub(super) struct Documents {
    pub(super) changes: Changes,
    pub(super) index: Template,
    pub(super) routing: Option<Path>,
    timestamp_field: Option<String>,
    merges: bool,
    url: String,
    allowed: Arc<AllowedDestinations>,
}

pub(super) fn check_index(setting: &str, name: &str) -> Result<(), SettingError> {
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.'))
    {
        return Err(SettingError::invalid(
            setting,
            "must start with a letter or a digit, and contain only a-z, 0-9 and -_.",
        ));
    }
    Ok(())
}

fn parse_index(text: &str) -> Result<Template, SettingError> {
    let template = Template::parse(text, escape).map_err(|why| SettingError::Template("index", why))?;
    check_index(INDEX.name, &template.example())?;
    if text.starts_with("!{field") {
        return Err(SettingError::invalid(
            "index",
            "must not start with a field, because a producer could then select any index",
        ));
    }
    Ok(template)
}

/// Index names must be in lower case. Other bytes become `~` and two hexadecimal digits, which URLs need not encode.
fn escape(value: &str, name: &mut String) {
    if value.is_empty() {
        name.push_str("~none");
    }
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || !name.is_empty() && b"-_.".contains(&byte) {
            name.push(byte.to_ascii_lowercase().into());
        } else {
            name.push_str(&format!("~{byte:02x}"));
        }
    }
}

fn id_of(key: &Row<'_>) -> Result<String, RowError> {
    let id = match &key[..] {
        [(_, value)] => value.text().into_owned(),
        _ => Value::List(key.iter().map(|(_, value)| value.clone()).collect()).to_json(),
    };
    if id.is_empty() || id.len() > ID_BYTES_MAX {
        return Err(RowError(format!("the key has {} bytes, and an id needs 1 to {ID_BYTES_MAX}", id.len())));
    }
    Ok(id)
}

/// Of the longest path. The server reads a dot in a name as nesting.
fn path_parts(row: &Row<'_>) -> usize {
    fn below(value: &Value<'_>) -> usize {
        let longest = match value {
            Value::Struct(fields) => Some(path_parts(fields)),
            Value::List(items) => items.iter().map(below).max(),
            Value::Map(entries) => {
                entries.iter().map(|(key, it)| key.text().split('.').count() + below(it)).max()
            }
            _ => None,
        };
        longest.unwrap_or(0)
    }
    row.iter().map(|(name, value)| name.split('.').count() + below(value)).max().unwrap_or(0)
}

impl Documents {
    pub(super) fn new(
        url: &str,
        options: &mut Options,
        context: &Context,
    ) -> Result<Documents, SettingError> {
        let mut changes = Changes::new(options)?;
        let name = options.get(&INDEX)?;
        let index = parse_index(&name)?;
        if !name.contains("!{") {
            context.allowed.check_below(url, &[&name])?;
        }
        let routing = options.find(&ROUTING_FIELD)?.map(|text| Path::parse(&text)).transpose();
        let routing =
            routing.map_err(|why| SettingError::invalid(ROUTING_FIELD.name, format!("has an {why}")))?;
        let merges = options.get(&MERGES)?;
        let is_keyed = changes.mode() != Mode::Append;
        if is_keyed && (index.has_time() || index.has_fields()) {
            return Err(SettingError::conflict(
                "index can contain a time or a field only with mode=append, because a later change of a key \
                 must find its document",
            ));
        }
        if is_keyed && routing.is_some() && !changes.keeps_positions() {
            return Err(SettingError::conflict(
                "routing.field needs order.check=true, because a later change of a key must find its document",
            ));
        }
        if merges && !is_keyed {
            return Err(SettingError::conflict("update=merge needs mode=upsert or mode=debezium"));
        }
        if !options.find(&HAS_KEY)?.unwrap_or(!options.has_new_defaults()) {
            changes = changes.for_documents();
        }
        Ok(Documents {
            changes,
            index,
            routing,
            timestamp_field: options.find(&TIMESTAMP_FIELD)?,
            merges,
            url: url.to_owned(),
            allowed: Arc::clone(&context.allowed),
        })
    }

    pub(super) fn edit<'a>(&self, batch: &'a Batch, at: usize) -> Result<Edit<'a>, RowError> {
        let record = &batch.records[at];
        let (change, position) = self.changes.ordered(&*batch.decoder, record)?;
        let index = match &change {
            Change::Skip => String::new(),
            Change::Append { row, .. } => self.index_of(batch, record, row)?,
            _ => self.index_of(batch, record, &Row::new())?,
        };
        Ok(Edit { record: at, change, position, index })
    }

    /// None, one, or two for a move.
    pub(super) fn steps(
        &self,
        batch: &Batch,
        edit: Edit<'_>,
        versions: &mut Versions,
    ) -> Result<Vec<Step>, RowError> {
        let Edit { record: at, change, position, index } = edit;
        let record = &batch.records[at];
        let mut step = |operation, id: String| {
            let lowest = batch.plan.version(record);
            let version = match operation {
                Operation::Create => lowest,
                Operation::Truncate => versions.of_truncate(lowest),
                _ => versions.of_change(id.as_bytes(), lowest),
            };
            let mark = Mark::new(batch, record, position);
            let mark = if operation == Operation::Delete { mark.deleting() } else { mark };
            let target = Target { index: index.clone(), id };
            Step { record: at, operation, target, routing: None, document: Vec::new(), mark, version }
        };
        Ok(match change {
            Change::Skip => Vec::new(),
            Change::Truncate => vec![step(Operation::Truncate, String::new())],
            Change::Delete { key } => vec![step(Operation::Delete, id_of(&key)?)],
            Change::Append { row, .. } => {
                let Record { partition, offset, .. } = record;
                let id = format!("{}-{partition}-{offset}{}", batch.plan.topic_id, record.part_suffix());
                vec![self.with_document(step(Operation::Create, id), batch, &Row::new(), row)?]
            }
            Change::Upsert { key, row, mut unchanged, .. } => {
                unchanged.sort();
                let operation = if self.merges || !unchanged.is_empty() {
                    Operation::Update { placeholders: unchanged, merges: self.merges }
                } else {
                    Operation::Replace
                };
                vec![self.with_document(step(operation, id_of(&key)?), batch, &key, row)?]
            }
            Change::Move { from, to } => {
                let delete = step(Operation::Delete, id_of(&from)?);
                let mut copy = step(Operation::Copy { from: delete.target.clone() }, id_of(&to)?);
                rows::write_row(&to, &mut copy.document);
                vec![copy, delete]
            }
        })
    }

    fn index_of(&self, batch: &Batch, record: &Record, row: &Row<'_>) -> Result<String, RowError> {
        let mut index = String::new();
        self.index.render(&batch.plan, record, row, &mut index)?;
        if index.len() > INDEX_BYTES_MAX {
            return Err(RowError(format!("the name of the index is longer than {INDEX_BYTES_MAX} bytes")));
        }
        self.allowed.check_below(&self.url, &[&index]).map_err(|why| RowError(why.to_string()))?;
        Ok(index)
    }

    fn with_document<'a>(
        &self,
        mut step: Step,
        batch: &Batch,
        key: &Row<'a>,
        mut row: Row<'a>,
    ) -> Result<Step, RowError> {
        if let Some(path) = &self.routing {
            let value = path.get(&row).or_else(|| path.get(key));
            let text = value.filter(|it| !it.is_null() && !it.is_nested()).map(|it| it.text().into_owned());
            step.routing = text.filter(|it| (1..=ID_BYTES_MAX).contains(&it.len()));
            if step.routing.is_none() {
                return Err(RowError(format!(
                    "routing.field needs a text or a number of 1 to {ID_BYTES_MAX} bytes"
                )));
            }
        }
        // The server rejects this name in a document. MongoDB's keys have it.
        if matches!(&key[..], [(name, _)] if name == "_id") {
            row.retain(|(name, _)| name != "_id");
        }
        if path_parts(&row) > PATH_PARTS_MAX {
            return Err(RowError(format!("the path of a field has more than {PATH_PARTS_MAX} parts")));
        }
        if let Some(name) = self.timestamp_field.as_ref().filter(|name| rows::field(&row, name).is_none()) {
            let micros = time_ms(&batch.plan, &batch.records[step.record]).saturating_mul(1000);
            row.push((name.clone().into(), Value::Timestamp { micros, has_zone: true }));
        }
        rows::write_row(&row, &mut step.document);
        Ok(step)
    }
}
