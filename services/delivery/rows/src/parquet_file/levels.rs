//! The definition and repetition levels with which Parquet stores nulls and nesting.

use super::slots::Slots;

/// Parquet's levels down to one column. The positions whose definition level is `defined` have a value.
#[derive(Clone, Default)]
pub(super) struct Levels {
    pub(super) definitions: Vec<i16>,
    /// Empty outside of lists and maps.
    pub(super) repetitions: Vec<i16>,
    pub(super) defined: i16,
    pub(super) repeated: i16,
}

impl Levels {
    pub(super) fn of_rows(rows: u32) -> Levels {
        Levels { definitions: vec![0; rows as usize], ..Levels::default() }
    }

    pub(super) fn of_optional(&self, slots: &Slots) -> Levels {
        if slots.len() == self.definitions.len() {
            let (defined, repetitions) = (self.defined + 1, self.repetitions.clone());
            return Levels { definitions: vec![defined; slots.len()], repetitions, defined, ..*self };
        }
        let (mut levels, mut slots) = (self.clone(), slots.iter().peekable());
        for (slot, level) in (0..).zip(levels.definitions.iter_mut().filter(|level| **level == self.defined))
        {
            *level += i16::from(slots.next_if_eq(&slot).is_some());
        }
        Levels { defined: self.defined + 1, ..levels }
    }

    pub(super) fn of_entries(&self, ends: &[u32]) -> Levels {
        let mut levels =
            Levels { defined: self.defined + 1, repeated: self.repeated + 1, ..Levels::default() };
        let (mut ends, mut start) = (ends.iter(), 0);
        for (at, level) in self.definitions.iter().enumerate() {
            let end =
                if *level == self.defined { *ends.next().expect("each list has an end") } else { start };
            let length = levels.definitions.len() + (end - start).max(1) as usize;
            levels.definitions.resize(length, *level + i16::from(end > start));
            levels.repetitions.push(self.repetitions.get(at).copied().unwrap_or(0));
            levels.repetitions.resize(length, levels.repeated);
            start = end;
        }
        levels
    }

    pub(super) fn starts_row(&self, position: usize) -> bool {
        self.repetitions.get(position).is_none_or(|level| *level == 0)
    }

    pub(super) fn rows(&self) -> usize {
        self.definitions.len() - self.repetitions.iter().filter(|level| **level > 0).count()
    }
}
