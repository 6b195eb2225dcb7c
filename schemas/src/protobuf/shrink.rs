//! Drops the types that no payload can have, such as those of an import that only defines options.

use std::mem::take;

use super::types::{Enum, Field, Kind, Message, Types};
use crate::renumbering::Renumbering;

/// Returns an estimate of the remaining memory.
pub(super) fn shrink(types: &mut Types) -> usize {
    let mut old_messages = take(&mut types.messages);
    let mut old_enums = take(&mut types.enums);
    let mut messages = Renumbering::starting_at(types.first_message_id);
    let mut enums = Renumbering::starting_at(types.first_enum_id);
    let mut size_bytes = 0;
    types.names.clear();
    types.extensions.clear();
    types.roots.iter_mut().for_each(|id| messages.keep(id));
    while let Some(position) = messages.next_position() {
        let mut message = take(&mut old_messages[position]);
        message.nested.iter_mut().for_each(|id| messages.keep(id));
        message.by_name.clear();
        message.oneofs = Vec::new();
        message.fields.shrink_to_fit();
        for field in &mut message.fields {
            match &mut field.kind {
                Kind::Message(id) => messages.keep(id),
                Kind::Enum(id) => enums.keep(id),
                _ => {}
            }
            field.json_name = String::new();
            size_bytes += size_of::<Field>() + field.name.capacity() + field.undefined_type.len();
        }
        size_bytes += 2 * size_of::<Message>() + message.name.len();
        types.messages.push(message);
    }
    while let Some(position) = enums.next_position() {
        // A check accepts every number.
        let name = take(&mut old_enums[position].name);
        size_bytes += size_of::<Enum>() + name.len();
        types.enums.push(Enum { name, ..Enum::default() });
    }
    size_bytes
}
