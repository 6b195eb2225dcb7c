//! Carries Debezium's placeholders, its field for deletes and its `source` past the expression and the declared types.

use rows::{ConnectType, RowError, Value};

use super::connect::Envelope;
use super::settings::Settings;
use crate::changes::{Mode, is_placeholder};

/// The fields of envelopes that contain rows.
const ROWS: [&str; 3] = ["payload", "before", "after"];

/// What a value had before the expression.
pub(super) struct Markers<'a> {
    has_placeholders: bool,
    deleted: Option<(&'a str, Value<'a>)>,
    /// The order and the checks of an event depend on it.
    source: Option<Value<'a>>,
    settings: &'a Settings,
}

impl<'a> Markers<'a> {
    /// Also gives all placeholders the same form.
    pub(super) fn read(settings: &'a Settings, value: &mut Value<'a>, envelope: Envelope) -> Markers<'a> {
        let has_placeholders = settings.follows_placeholders && unify_placeholders(value);
        let is_unread = |name: &str| settings.expression.as_ref().is_some_and(|it| !it.reads_field(name));
        let row = if envelope == Envelope::Absent { Some(&*value) } else { value.member("payload") };
        let deleted = settings.deleted_field.as_deref().and_then(|name| {
            let flag = row?.member(name)?;
            is_unread(name).then(|| (name, flag.clone()))
        });
        let may_lose_source = settings.mode == Mode::Debezium
            && settings.expression.as_ref().is_some_and(|it| !it.only_filters());
        let source = row.filter(|_| may_lose_source).and_then(|row| row.member("source")).cloned();
        Markers { has_placeholders, deleted, source, settings }
    }

    pub(super) fn apply_to(&self, output: &mut Value<'a>) -> Result<(), RowError> {
        if self.has_placeholders && hides_placeholder(output) {
            return Err(RowError(
                "the jq expression puts Debezium's placeholder inside another value; set REPLICA IDENTITY FULL at \
                 the source".to_owned(),
            ));
        }
        let Value::Struct(row) = output else { return Ok(()) };
        if let Some((name, flag)) = &self.deleted
            && rows::field(row, name).is_none()
        {
            row.push(((*name).into(), flag.clone()));
        }
        if let Some(source) = &self.source
            && self.settings.is_event(row)
            && rows::field(row, "source").is_none()
        {
            row.push(("source".into(), source.clone()));
        }
        Ok(())
    }
}

/// Returns whether there are any.
pub(super) fn unify_placeholders(row: &mut Value<'_>) -> bool {
    let Value::Struct(row) = row else { return false };
    let mut has_any = false;
    for (name, value) in row {
        if is_placeholder(value) {
            *value = Value::String(ConnectType::PLACEHOLDER.into());
            has_any = true;
        } else if ROWS.contains(&&**name) {
            has_any |= unify_placeholders(value);
        }
    }
    has_any
}

/// Whether a placeholder is anything else than a whole field of a row.
fn hides_placeholder(row: &Value<'_>) -> bool {
    let contains = |value: &Value<'_>| value.text().contains(ConnectType::PLACEHOLDER);
    let Value::Struct(fields) = row else { return contains(row) };
    let mut others = fields.iter().filter(|(_, value)| !is_placeholder(value));
    others
        .any(|(name, value)| if ROWS.contains(&&**name) { hides_placeholder(value) } else { contains(value) })
}
