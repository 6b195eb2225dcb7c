//! The setting `null.structs`. It lets `flatten_keys` give the same fields for each record of a schema.

use protocol::CollectMap;
use rows::{Column, Type, Value};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NullStructs {
    #[default]
    Keep,
    Fill,
    /// Not the outermost ones, such as the rows of Debezium's envelope.
    FillNested,
}

impl NullStructs {
    pub(super) fn apply(self, value: &mut Value<'_>, columns: &[Column]) {
        let (NullStructs::Fill | NullStructs::FillNested, Value::Struct(row)) = (self, value) else { return };
        let structs = columns.iter().filter(|it| matches!(it.kind, Type::Struct(_)));
        let structs = structs.map(|it| (it.name.as_str(), it.kind.children())).collect_map();
        for (name, value) in row {
            let Some(fields) = structs.get(&**name) else { continue };
            if value.is_null() && self == NullStructs::Fill {
                *value =
                    Value::Struct(fields.iter().map(|it| (it.name.clone().into(), Value::Null)).collect());
            }
            NullStructs::Fill.apply(value, fields);
        }
    }
}
