//! The messages and enums of a schema with their names resolved. Payloads and compatibility use this form.

use std::collections::BTreeMap;

use super::syntax::Label;
use super::wire::WireType;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Bytes,
    Uint32,
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
    Enum(u32),
    Message(u32),
    /// A stored schema may use a type that no reference defines.
    Undefined,
}

/// The scalar types, each with its keyword and its number in descriptors.
pub(super) const SCALARS: [(Kind, &str, u64); 15] = [
    (Kind::Double, "double", 1),
    (Kind::Float, "float", 2),
    (Kind::Int64, "int64", 3),
    (Kind::Uint64, "uint64", 4),
    (Kind::Int32, "int32", 5),
    (Kind::Fixed64, "fixed64", 6),
    (Kind::Fixed32, "fixed32", 7),
    (Kind::Bool, "bool", 8),
    (Kind::String, "string", 9),
    (Kind::Bytes, "bytes", 12),
    (Kind::Uint32, "uint32", 13),
    (Kind::Sfixed32, "sfixed32", 15),
    (Kind::Sfixed64, "sfixed64", 16),
    (Kind::Sint32, "sint32", 17),
    (Kind::Sint64, "sint64", 18),
];

impl Kind {
    #[inline(always)]
    pub fn wire_type(self) -> WireType {
        match self {
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => WireType::Fixed64,
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => WireType::Fixed32,
            Kind::String | Kind::Bytes | Kind::Message(_) | Kind::Undefined => WireType::Delimited,
            _ => WireType::Varint,
        }
    }

    pub(super) fn can_be_map_key(self) -> bool {
        use Kind::{Bytes, Double, Enum, Float, Message, Undefined};
        !matches!(self, Double | Float | Bytes | Enum(_) | Message(_) | Undefined)
    }
}

#[derive(Clone, Debug)]
pub struct Field {
    /// For an extension, its full name in brackets.
    pub name: String,
    pub(super) json_name: String,
    pub number: u32,
    pub kind: Kind,
    /// The type as the schema spells it, if it is undefined.
    pub(super) undefined_type: String,
    /// The label as it is written. Maps, and most fields of proto3, have none.
    pub(super) label: Option<Label>,
    pub is_repeated: bool,
    pub(super) is_packed: bool,
    pub(super) is_group: bool,
    pub is_extension: bool,
    /// Whether writers omit the field if it has its default value.
    pub omits_default: bool,
    pub oneof: Option<usize>,
    /// The position among the required fields of the message.
    pub(super) required_position: Option<u32>,
}

/// Built-in messages that have their own JSON form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    /// A wrapper, `Struct` or `ListValue`, which is shown as its only field.
    Wrapper,
    Value,
    Money,
    Date,
    TimeOfDay,
    GoogleDecimal,
    ConfluentDecimal,
}

impl WellKnown {
    /// Whether Protobuf's JSON mapping defines the form. The others belong to the readable style.
    pub(super) fn is_standard(self) -> bool {
        use WellKnown::{Any, Duration, FieldMask, Timestamp, Value, Wrapper};
        matches!(self, Any | Timestamp | Duration | FieldMask | Wrapper | Value)
    }
}

#[derive(Debug, Default)]
pub struct Message {
    pub name: String,
    /// The number of bytes of `name` that belong to the package and its dot.
    pub(super) package_bytes: usize,
    /// Sorted by number.
    pub fields: Vec<Field>,
    /// The position in `fields` for small numbers. Gaps have a position after the end.
    positions: Vec<u32>,
    /// The position in `fields` for each name and JSON name.
    pub(super) by_name: BTreeMap<String, usize>,
    pub(super) required_count: usize,
    pub(super) oneofs: Vec<String>,
    /// The messages that the text declares inside this one. Message indexes count these.
    pub(super) nested: Vec<u32>,
    pub(super) is_map_entry: bool,
    pub(super) is_proto3: bool,
    /// Whether the schema's own file declares it.
    pub(super) is_local: bool,
    pub well_known: Option<WellKnown>,
}

impl Message {
    /// Sorts the fields and builds the tables. The first of several fields with the same number wins.
    pub(super) fn index_fields(&mut self) {
        self.fields.sort_by_key(|field| field.number);
        self.fields.dedup_by_key(|field| field.number);
        let largest = self.fields.last().map_or(0, |field| field.number as usize);
        self.positions = vec![u32::MAX; (largest + 1).min(16 + 4 * self.fields.len())];
        for (position, field) in self.fields.iter_mut().enumerate() {
            if let Some(slot) = self.positions.get_mut(field.number as usize) {
                *slot = position as u32;
            }
            if field.label == Some(Label::Required) {
                field.required_position = Some(self.required_count as u32);
                self.required_count += 1;
            }
            self.by_name.insert(field.name.clone(), position);
            self.by_name.entry(field.json_name.clone()).or_insert(position);
        }
        // A message that has the option but not the two fields is shown as an ordinary message.
        self.is_map_entry &= matches!(&self.fields[..], [key, value] if (key.number, value.number) == (1, 2)
            && key.kind.can_be_map_key() && !key.is_repeated && !value.is_repeated);
    }

    #[inline(always)]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        match self.positions.get(number as usize) {
            Some(position) => self.fields.get(*position as usize),
            None => self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?),
        }
    }

    pub(super) fn field_named(&self, name: &str) -> Option<&Field> {
        self.fields.get(*self.by_name.get(name)?)
    }

    pub(super) fn name_without_package(&self) -> &str {
        &self.name[self.package_bytes..]
    }
}

#[derive(Debug, Default)]
pub struct Enum {
    pub name: String,
    /// The first of several aliases.
    pub symbols: BTreeMap<i32, String>,
    pub(super) numbers: BTreeMap<String, i32>,
}

impl Enum {
    pub fn is_null_value(&self) -> bool {
        self.name == "google.protobuf.NullValue"
    }
}

/// The types of a file and its references. All schemas share the built-in types, which have the lowest ids.
#[derive(Debug, Default)]
pub struct Types {
    pub(super) built_in: Option<&'static Types>,
    pub(super) first_message_id: u32,
    pub(super) first_enum_id: u32,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) names: BTreeMap<String, Kind>,
    pub(super) extensions: BTreeMap<String, Field>,
    /// The messages that the first message index selects from.
    pub(super) roots: Vec<u32>,
}

impl Types {
    #[inline(always)]
    pub fn message(&self, id: u32) -> &Message {
        match id.checked_sub(self.first_message_id) {
            Some(position) => &self.messages[position as usize],
            None => &self.built_in.unwrap_or(self).messages[id as usize],
        }
    }

    pub fn enumeration(&self, id: u32) -> &Enum {
        match id.checked_sub(self.first_enum_id) {
            Some(position) => &self.enums[position as usize],
            None => &self.built_in.unwrap_or(self).enums[id as usize],
        }
    }

    pub(super) fn message_of(&self, kind: Kind) -> Option<&Message> {
        if let Kind::Message(id) = kind { Some(self.message(id)) } else { None }
    }

    /// The key and the value, if the field is a map.
    pub fn map_fields(&self, field: &Field) -> Option<(&Field, &Field)> {
        let entry = self.message_of(field.kind).filter(|entry| entry.is_map_entry && field.is_repeated)?;
        Some((entry.field(1)?, entry.field(2)?))
    }

    pub(super) fn named(&self, full_name: &str) -> Option<Kind> {
        self.names.get(full_name).copied().or_else(|| self.built_in?.named(full_name))
    }

    /// The message for the type URL of an `Any`. Only the name after the last slash counts.
    pub(super) fn message_at_url(&self, url: &str) -> Option<&Message> {
        self.message_of(self.named(url.rsplit_once('/')?.1)?)
    }

    /// Finds the type that `name` means inside `scope`.
    pub(super) fn resolve(&self, scope: &str, name: &str) -> Kind {
        let scalar = SCALARS.iter().find(|scalar| scalar.1 == name).map(|scalar| scalar.0);
        scalar.or_else(|| search_scopes(scope, name, |name| self.named(name))).unwrap_or(Kind::Undefined)
    }

    /// Finds an extension, such as a custom option. Returns its full name too.
    pub(super) fn resolve_extension(&self, scope: &str, name: &str) -> Option<(&String, &Field)> {
        search_scopes(scope, name, |name| {
            self.extensions.get_key_value(name).or_else(|| self.built_in?.extensions.get_key_value(name))
        })
    }

    /// The keyword of a scalar, or the full name of another type.
    pub(super) fn name_of(&self, kind: Kind) -> Option<&str> {
        match kind {
            Kind::Message(id) => Some(&self.message(id).name),
            Kind::Enum(id) => Some(&self.enumeration(id).name),
            _ => SCALARS.iter().find(|scalar| scalar.0 == kind).map(|scalar| scalar.1),
        }
    }

    pub(super) fn type_name<'a>(&'a self, field: &'a Field) -> &'a str {
        self.name_of(field.kind).unwrap_or(&field.undefined_type)
    }
}

/// Tries `scope` and then each scope around it. A leading dot marks a full name.
fn search_scopes<T>(mut scope: &str, name: &str, find: impl Fn(&str) -> Option<T>) -> Option<T> {
    if let Some(full_name) = name.strip_prefix('.') {
        return find(full_name);
    }
    while !scope.is_empty() {
        if let Some(found) = find(&format!("{scope}.{name}")) {
            return Some(found);
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
    find(name)
}
