//! Decides what a change does to its key. Destinations differ only in where they store the last change of each key.

use rows::RowError;

use super::Position;

/// A change that a destination has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    pub(crate) position: Position,
    pub(crate) is_delete: bool,
}

/// What precedes a change of a key. It leaves out what cannot be compared, such as the changes of another topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyState {
    pub(crate) last: Option<Applied>,
    pub(crate) truncate: Option<Position>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyAction {
    Replace,
    /// Keeps values of the stored row. If it is applied without one, the destination must reject the record.
    Update {
        has_row: bool,
    },
    /// The first half of a move, which gives the key the row of another one. The second half deletes that.
    Copy {
        from: KeyState,
        has_row: bool,
    },
    Delete,
}

impl KeyState {
    /// The next last change of the key. None if the change is skipped.
    pub(crate) fn decide(self, action: KeyAction, position: Position) -> Result<Option<Applied>, RowError> {
        if !self.is_replaced_by(position) {
            return Ok(None);
        }
        if matches!(action, KeyAction::Delete) {
            return Ok(self.decide_delete(position));
        }
        self.check_free_key(position)?;
        let last_order = self.last.and_then(|it| it.position.order);
        let order = match action {
            KeyAction::Update { has_row: false } if self.is_repeated_by(position) => return Ok(None),
            // If it is repeated, the row keeps newer values, which a repeated move must not take to another key.
            KeyAction::Update { .. } => {
                position.order.map(|own| last_order.map_or(own, |last| last.max(own)))
            }
            KeyAction::Copy { from, has_row }
                if !has_row || !from.is_replaced_by(position) || from.is_repeated_by(position) =>
            {
                return Ok(None);
            }
            _ => position.order,
        };
        Ok(Some(Applied { position: Position { order, ..position }, is_delete: false }))
    }

    fn decide_delete(self, position: Position) -> Option<Applied> {
        // Debezium's tombstone must not replace the more exact position of its delete.
        let is_known = position.order.is_none()
            && self.last.is_some_and(|it| it.is_delete && it.position.order.is_some());
        (!is_known).then_some(Applied { position, is_delete: true })
    }

    /// A truncate does not count for a key whose last change is newer.
    fn positions(self) -> impl Iterator<Item = Position> {
        let last = self.last.map(|it| it.position);
        let truncate = self.truncate.filter(|it| last.is_none_or(|last| it.replaces(&last)));
        last.into_iter().chain(truncate)
    }

    fn is_replaced_by(self, position: Position) -> bool {
        self.positions().all(|it| position.replaces(&it))
    }

    fn is_repeated_by(self, position: Position) -> bool {
        self.positions().any(|it| position.repeats(&it))
    }

    /// If the key has another row, the later delete of that row would remove both.
    fn check_free_key(self, position: Position) -> Result<(), RowError> {
        let of_row = self.last.filter(|it| !it.is_delete).and_then(|it| it.position.order);
        // The move of the same row comes directly before.
        let is_other = position.order.zip(of_row).is_some_and(|(own, other)| other < own.saturating_sub(1));
        if position.needs_free_key && is_other {
            return Err(RowError(
                "the source has given a row the key of another row, as a DEFERRABLE key permits; set key.check=false, \
                 and let Debezium take a new snapshot of the table"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::KeyAction::{Copy, Delete, Replace, Update};
    use super::*;

    fn at(partition: i32, order: i64) -> Position {
        Position::new(partition, Some(order), 0)
    }

    fn after(position: Position, is_delete: bool) -> KeyState {
        KeyState { last: Some(Applied { position, is_delete }), truncate: None }
    }

    #[test]
    fn a_change_is_skipped_or_leaves_its_order() {
        let (row, deleted, unknown) = (after(at(0, 50), false), after(at(0, 50), true), KeyState::default());
        let truncate = Some(at(2, 40));
        for (state, action, position, expected) in [
            (row, Replace, at(1, 49), None),
            (row, Replace, at(1, 51), Some(51)),
            (row, Replace, at(0, 30), Some(30)),
            (row, Update { has_row: true }, at(0, 30), Some(50)),
            (deleted, Update { has_row: false }, at(0, 30), None),
            (deleted, Update { has_row: false }, at(0, 60), Some(60)),
            (deleted, Delete, Position::new(0, None, 9), None),
            (KeyState { truncate, ..unknown }, Replace, at(0, 30), None),
            (KeyState { truncate, ..row }, Replace, at(0, 30), Some(30)),
            (unknown, Copy { from: row, has_row: true }, at(0, 60), Some(60)),
            (unknown, Copy { from: row, has_row: true }, at(0, 30), None),
            (unknown, Copy { from: deleted, has_row: false }, at(0, 60), None),
        ] {
            let order = state.decide(action, position).unwrap().map(|it| it.position.order);
            assert_eq!(order, expected.map(Some), "{state:?} {action:?} {position:?}");
        }
    }

    #[test]
    fn a_row_cannot_get_the_key_of_another_row() {
        let insert = Position { needs_free_key: true, ..at(0, 60) };
        let states = [after(at(0, 50), false), after(at(0, 59), false), after(at(0, 50), true)];
        assert_eq!(states.map(|it| it.decide(Replace, insert).is_ok()), [false, true, true]);
    }
}
