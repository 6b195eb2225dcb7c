//! Makes a sample message in the readable style.

use std::collections::BTreeSet;

use super::types::{Field, Kind, Message, Types, WellKnown};
use crate::json::Value;
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::sample::{BYTES, DATE, Effort, KEY, TEXT, TIME, TIMESTAMP, number, object};

pub(super) fn sample(types: &Types, message: &Message) -> Option<Value> {
    Sampler { types, effort: Effort::default(), path: Vec::new() }.value(types.named(&message.name)?)
}

struct Sampler<'a> {
    types: &'a Types,
    effort: Effort,
    /// The enclosing messages. A message does not contain itself in a sample.
    path: Vec<u32>,
}

impl Sampler<'_> {
    fn value(&mut self, kind: Kind) -> Option<Value> {
        let types = self.types;
        Some(match kind {
            Kind::Undefined => return None,
            Kind::Message(id) if self.path.contains(&id) || self.path.len() == PAYLOAD_DEPTH_MAX => {
                return None;
            }
            Kind::Message(id) => {
                self.path.push(id);
                let value = self.message(types.message(id));
                self.path.pop();
                value?
            }
            Kind::Enum(id) => {
                // The first symbol usually means that the field is not set.
                let symbol = types.enumeration(id).symbols.values().take(2).next_back()?;
                self.effort.spend(symbol.len())?;
                symbol.as_str().into()
            }
            Kind::Bool => Value::Bool(true),
            Kind::String => TEXT.into(),
            Kind::Bytes => BYTES.into(),
            Kind::Double | Kind::Float => number(1.5),
            _ => number(1),
        })
    }

    fn message(&mut self, message: &Message) -> Option<Value> {
        let Some(form) = message.well_known else { return self.members(message) };
        Some(match form {
            WellKnown::Wrapper => self.field(message.fields.first()?)?,
            WellKnown::Any => Value::Object(Vec::new()),
            WellKnown::Value | WellKnown::FieldMask => TEXT.into(),
            WellKnown::Timestamp => TIMESTAMP.into(),
            WellKnown::Date => DATE.into(),
            WellKnown::TimeOfDay => TIME.into(),
            WellKnown::Duration => "1.5s".into(),
            WellKnown::Money => "12.50 EUR".into(),
            WellKnown::GoogleDecimal | WellKnown::ConfluentDecimal => number(1.5),
        })
    }

    fn members(&mut self, message: &Message) -> Option<Value> {
        self.effort.spend(message.fields.len())?;
        let mut members = Vec::new();
        let mut oneofs = BTreeSet::<usize>::new();
        for field in &message.fields {
            if field.required_position.is_some() {
                members.push((field.name.clone(), self.field(field)?));
            } else if self.effort.allows_optional(self.path.len())
                && field.oneof.is_none_or(|oneof| !oneofs.contains(&oneof))
                && let Some(value) = self.field(field)
            {
                oneofs.extend(field.oneof);
                members.push((field.name.clone(), value));
            }
        }
        Some(Value::Object(members))
    }

    fn field(&mut self, field: &Field) -> Option<Value> {
        self.effort.spend(field.name.len())?;
        let types = self.types;
        if let Some((key, value)) = types.map_fields(field) {
            let key =
                if key.kind == Kind::String { KEY.to_owned() } else { self.value(key.kind)?.to_string() };
            return Some(object(&key, self.value(value.kind)));
        }
        let value = self.value(field.kind);
        if field.is_repeated { Some(Value::Array(Vec::from_iter(value))) } else { value }
    }
}
