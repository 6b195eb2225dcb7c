//! Makes a sample message in the readable style.

use super::logical::DURATION_PARTS;
use super::{Kind, Logical, Record, Schema, TypeId};
use crate::json::Value;
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::sample::{BYTES, DATE, Effort, KEY, TEXT, TIME, TIMESTAMP, UUID, number, object};

pub(super) fn sample(schema: &Schema) -> Option<Value> {
    Sampler { schema, effort: Effort::default(), path: Vec::new() }.value(schema.root)
}

struct Sampler<'a> {
    schema: &'a Schema,
    effort: Effort,
    /// The enclosing types. A type does not contain itself in a sample.
    path: Vec<TypeId>,
}

impl Sampler<'_> {
    fn value(&mut self, id: TypeId) -> Option<Value> {
        self.effort.spend(0)?;
        if self.path.contains(&id) || self.path.len() == PAYLOAD_DEPTH_MAX {
            return None;
        }
        self.path.push(id);
        let value = self.schema.types[id].logical.map(logical).or_else(|| self.plain(id));
        self.path.pop();
        value
    }

    fn optional(&mut self, id: TypeId) -> Option<Value> {
        if self.effort.allows_optional(self.path.len()) { self.value(id) } else { None }
    }

    fn plain(&mut self, id: TypeId) -> Option<Value> {
        let schema = self.schema;
        Some(match &schema.types[id].kind {
            Kind::Null => Value::Null,
            Kind::Boolean => Value::Bool(true),
            Kind::Int | Kind::Long => number(1),
            Kind::Float | Kind::Double => number(1.5),
            Kind::Bytes => BYTES.into(),
            Kind::String => TEXT.into(),
            Kind::Fixed { size } => {
                self.effort.spend(*size)?;
                Value::String(format!("0x{}", "01".repeat(*size)))
            }
            Kind::Enum(declared) => {
                let symbol = declared.symbols.first()?;
                self.effort.spend(symbol.len())?;
                symbol.as_str().into()
            }
            Kind::Array(item) => Value::Array(Vec::from_iter(self.optional(*item))),
            Kind::Map(item) => object(KEY, self.optional(*item)),
            Kind::Union(branches) => self.union(id, branches)?,
            Kind::Record(record) => self.record(record)?,
        })
    }

    fn union(&mut self, id: TypeId, branches: &[TypeId]) -> Option<Value> {
        let Schema { types, plan, .. } = self.schema;
        self.effort.spend(branches.len())?;
        let is_null = |branch: &TypeId| matches!(types[*branch].kind, Kind::Null);
        let has_null = branches.iter().any(is_null);
        for branch in branches.iter().copied().filter(|branch| !is_null(branch)) {
            let value = if has_null { self.optional(branch) } else { self.value(branch) };
            match value {
                Some(_) if plan.needs_name(id, &types[branch]) => {
                    self.effort.spend(types[branch].name().len())?;
                    return Some(object(types[branch].name(), value));
                }
                Some(_) => return value,
                None => {}
            }
        }
        has_null.then_some(Value::Null)
    }

    fn record(&mut self, record: &Record) -> Option<Value> {
        let mut members = Vec::new();
        for field in &record.fields {
            self.effort.spend(field.name.len())?;
            members.push((field.name.clone(), self.value(field.type_id)?));
        }
        Some(Value::Object(members))
    }
}

fn logical(logical: Logical) -> Value {
    match logical {
        Logical::Decimal { scale: 0, .. } => number(1),
        Logical::Decimal { .. } | Logical::BigDecimal | Logical::VariableScaleDecimal => number(0.5),
        Logical::Uuid => UUID.into(),
        Logical::Date => DATE.into(),
        Logical::Time(_) => TIME.into(),
        Logical::Timestamp(_) => TIMESTAMP.into(),
        Logical::LocalTimestamp(_) => TIMESTAMP.trim_end_matches('Z').into(),
        Logical::Duration => Value::Object(DURATION_PARTS.map(|part| (part.to_owned(), number(1))).into()),
    }
}
