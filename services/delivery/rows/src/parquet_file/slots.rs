//! The rising list of the slots in which a column is not null. It needs no memory until the first null.

#[derive(Default)]
pub(super) struct Slots {
    /// The list starts with all slots below this one.
    first_gap: u32,
    later: Vec<u32>,
}

impl Slots {
    pub(super) fn len(&self) -> usize {
        self.first_gap as usize + self.later.len()
    }

    pub(super) fn ends_with(&self, slot: u32) -> bool {
        self.later.last().copied().or(self.first_gap.checked_sub(1)) == Some(slot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        (0..self.first_gap).chain(self.later.iter().copied())
    }

    pub(super) fn position(&self, slot: u32) -> Option<usize> {
        if slot < self.first_gap {
            return Some(slot as usize);
        }
        Some(self.first_gap as usize + self.later.binary_search(&slot).ok()?)
    }

    /// `slot` must be above the last one.
    #[inline(always)]
    pub(super) fn push(&mut self, slot: u32) {
        if slot == self.first_gap { self.first_gap += 1 } else { self.later.push(slot) }
    }

    pub(super) fn keep_below(&mut self, end: u32) {
        self.first_gap = self.first_gap.min(end);
        self.later.truncate(self.later.partition_point(|slot| *slot < end));
    }
}
