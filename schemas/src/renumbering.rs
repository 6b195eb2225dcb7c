//! Gives consecutive ids to the types that payloads can reach, so that a schema can drop the others.

use std::collections::{BTreeMap, VecDeque};

#[derive(Default)]
pub(crate) struct Renumbering {
    /// Lower ids stay as they are.
    first_id: u32,
    new_ids: BTreeMap<u32, u32>,
    pending: VecDeque<u32>,
}

impl Renumbering {
    pub(crate) fn starting_at(first_id: u32) -> Renumbering {
        Renumbering { first_id, ..Renumbering::default() }
    }

    /// Replaces an old id with its new one.
    pub(crate) fn keep(&mut self, id: &mut u32) {
        let Some(position) = id.checked_sub(self.first_id) else { return };
        let next = self.first_id + self.new_ids.len() as u32;
        *id = *self.new_ids.entry(position).or_insert_with(|| {
            self.pending.push_back(position);
            next
        });
    }

    /// The old position of the type that has the next new id.
    pub(crate) fn next_position(&mut self) -> Option<usize> {
        self.pending.pop_front().map(|position| position as usize)
    }
}
