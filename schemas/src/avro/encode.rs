//! Converts JSON to Avro's binary encoding. Absent fields get their defaults, and unknown fields are errors.

mod scalars;

use super::input::Input;
use super::{Kind, Record, Schema, Type, TypeId};
use crate::json::{self, Comments, Value};
use crate::limits::{PAYLOAD_DEPTH_MAX, output_bytes_max};
use crate::{PayloadError, PayloadProblem, Style};
use scalars::expected;
pub use scalars::{put_bytes, put_long};

/// A failed attempt allocates its error.
const STEPS_PER_ATTEMPT: usize = 8;

pub(super) fn encode(schema: &Schema, text: &str, style: Style) -> Result<Vec<u8>, PayloadError> {
    let json = json::parse(text, Comments::Rejected)?;
    let steps_left = output_bytes_max(text.len());
    let mut encoder = Encoder { schema, out: Vec::new(), steps_left };
    encoder.value(schema.root, &json, Context { style, is_default: false, depth: 0 })?;
    if schema.is_raw_bytes() { Ok(Input::new(&encoder.out).bytes()?.to_vec()) } else { Ok(encoder.out) }
}

#[derive(Clone, Copy)]
struct Context {
    style: Style,
    /// A default never names the branch of a union, and may have unknown fields.
    is_default: bool,
    depth: usize,
}

impl Context {
    fn descend(self) -> Result<Context, PayloadError> {
        if self.depth == PAYLOAD_DEPTH_MAX {
            return Err(PayloadProblem::TooDeep.into());
        }
        Ok(Context { depth: self.depth + 1, ..self })
    }
}

struct Encoder<'a> {
    schema: &'a Schema,
    out: Vec<u8>,
    /// Limits time and output. Defaults can expand exponentially, and so can the search for branches.
    steps_left: usize,
}

impl Encoder<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), PayloadError> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(PayloadProblem::TooLarge)?;
        Ok(())
    }

    fn value(&mut self, id: TypeId, json: &Value, context: Context) -> Result<(), PayloadError> {
        let of = &self.schema.types[id];
        self.spend(1)?;
        match (&of.kind, json) {
            (Kind::Union(branches), _) => self.union(branches, json, context),
            (Kind::Record(record), Value::Object(members)) => {
                self.record(record, members, context.descend()?)
            }
            (Kind::Array(item), Value::Array(items)) => self.array(*item, items, context.descend()?),
            (Kind::Map(item), Value::Object(members)) => self.map(*item, members, context.descend()?),
            _ => {
                // A short number can stand for a long decimal or fill a large fixed type.
                let size =
                    if let (Kind::Fixed { size }, Some(_)) = (&of.kind, of.logical) { *size } else { 0 };
                self.spend(size.max(json.as_str().or(json.as_number()).map_or(0, str::len)))?;
                let start = self.out.len();
                scalars::put(&mut self.out, of, json, context.style)?;
                self.spend(if of.logical.is_some() { self.out.len() - start } else { 0 })
            }
        }
    }

    fn array(&mut self, item: TypeId, items: &[Value], context: Context) -> Result<(), PayloadError> {
        self.start_block(items.len());
        for (index, json) in items.iter().enumerate() {
            self.value(item, json, context).map_err(|error| error.in_item(index))?;
        }
        self.out.push(0);
        Ok(())
    }

    fn map(
        &mut self,
        item: TypeId,
        members: &[(String, Value)],
        context: Context,
    ) -> Result<(), PayloadError> {
        self.start_block(members.len());
        for (key, json) in members {
            self.spend(key.len())?;
            put_bytes(&mut self.out, key.as_bytes());
            self.value(item, json, context).map_err(|error| error.in_field(key))?;
        }
        self.out.push(0);
        Ok(())
    }

    fn start_block(&mut self, count: usize) {
        if count > 0 {
            put_long(&mut self.out, count as i64);
        }
    }

    fn record(
        &mut self,
        record: &Record,
        members: &[(String, Value)],
        context: Context,
    ) -> Result<(), PayloadError> {
        self.spend(record.fields.len() + members.len())?;
        let mut given = vec![None; record.fields.len()];
        for (key, json) in members {
            match record.position(key) {
                Some(at) => given[at] = Some(json),
                None if context.is_default => {}
                None => {
                    return Err(PayloadError::mismatch("the schema does not have this field").in_field(key));
                }
            }
        }
        for (field, json) in record.fields.iter().zip(given) {
            let result = match (json, &field.default) {
                (Some(json), _) => self.value(field.type_id, json, context),
                (None, Some(default)) => self.value(
                    field.type_id,
                    default,
                    Context { style: Style::Exact, is_default: true, ..context },
                ),
                (None, None) => Err(PayloadError::mismatch("the field is missing and has no default")),
            };
            result.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    /// Takes the branch that `{"name": value}` names, or else the first that fits the value.
    fn union(&mut self, branches: &[TypeId], json: &Value, context: Context) -> Result<(), PayloadError> {
        let types = &self.schema.types;
        self.spend(branches.len() / 8)?;
        let all = || branches.iter().map(|id| &types[*id]).enumerate();
        let mut attempts = Vec::new();
        if let (Some([(name, inner)]), false) = (json.as_object(), context.is_default) {
            let by_short_name =
                || all().find(|(_, of)| of.named.as_ref().is_some_and(|n| n.name.short() == name));
            attempts.extend(
                all().find(|(_, of)| of.name() == name).or_else(by_short_name).map(|(at, _)| (at, inner)),
            );
        }
        // Branches that would round a number, or store text as bytes, come last.
        let is_text = json.as_str().is_some_and(|text| !text.starts_with("0x"));
        let turn = |of: &Type| match of.kind {
            _ if context.is_default => 0,
            Kind::Float => 2,
            Kind::Double => 1,
            Kind::Bytes => u8::from(is_text),
            _ => 0,
        };
        let plain = (0..3).flat_map(|now| all().filter(move |(_, of)| turn(of) == now));
        let plain = plain.filter(|(_, of)| matches!(of.kind, Kind::Null) == (*json == Value::Null));
        let is_obvious = !attempts.is_empty() || plain.clone().take(2).count() == 1;
        let (start, mut first_error) = (self.out.len(), None);
        for (at, json) in attempts.into_iter().chain(plain.map(|(at, _)| (at, json))) {
            put_long(&mut self.out, at as i64);
            match self.value(branches[at], json, context) {
                Err(error) if matches!(error.problem(), PayloadProblem::Mismatch(_)) => {
                    self.spend(STEPS_PER_ATTEMPT)?;
                    self.out.truncate(start);
                    // An error inside a value is more useful than the list of branches.
                    first_error = first_error.or((is_obvious || !error.path().is_empty()).then_some(error));
                }
                result => return result,
            }
        }
        Err(first_error.unwrap_or_else(|| {
            let names: Vec<&str> = all().map(|(_, of)| of.name()).take(10).collect();
            expected(
                &format!("one of [{}{}]", names.join(", "), if branches.len() > 10 { ", ..." } else { "" }),
                json,
            )
        }))
    }
}
