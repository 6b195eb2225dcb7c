//! Drops the types that no payload can have, and the attributes that a check does not read.

use super::{Field, Kind, Type, TypeId, Types};
use crate::renumbering::Renumbering;

/// Returns an estimate of the remaining memory, which includes the plan.
pub(super) fn shrink(types: &mut Types, root: &mut TypeId) -> usize {
    let mut old = std::mem::take(&mut types.0);
    let mut ids = Renumbering::default();
    let mut size_bytes = 0;
    ids.keep(&mut root.0);
    while let Some(position) = ids.next_position() {
        let mut kept = std::mem::replace(&mut old[position], Type::plain(Kind::Null));
        kept.properties = Vec::new();
        if let Some(named) = &mut kept.named {
            named.doc = None;
            named.aliases = Vec::new();
        }
        match &mut kept.kind {
            Kind::Array(item) | Kind::Map(item) => ids.keep(&mut item.0),
            Kind::Union(branches) => {
                branches.iter_mut().for_each(|branch| ids.keep(&mut branch.0));
                size_bytes += 2 * size_of_val(branches.as_slice());
            }
            Kind::Enum(declared) => {
                size_bytes += declared.symbols.iter().map(|it| size_of::<String>() + it.len()).sum::<usize>();
            }
            Kind::Record(record) => {
                record.fields.shrink_to_fit();
                for field in &mut record.fields {
                    ids.keep(&mut field.type_id.0);
                    field.doc = None;
                    field.default = None;
                    field.aliases = Vec::new();
                    field.properties = Vec::new();
                    size_bytes += size_of::<Field>() + field.name.len();
                }
            }
            _ => {}
        }
        size_bytes += 2 * size_of::<Type>() + kept.name().len();
        types.0.push(kept);
    }
    size_bytes
}
