//! A list that grows behind a shared reference, so that decoded rows can borrow its items.

use std::sync::OnceLock;

use super::SCHEMAS_MAX;

/// It allocates its slots with the first item.
pub(super) struct Memo<T>(OnceLock<Vec<OnceLock<Box<T>>>>);

impl<T> Default for Memo<T> {
    fn default() -> Memo<T> {
        Memo(OnceLock::new())
    }
}

impl<T> Memo<T> {
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.get().into_iter().flatten().map_while(|slot| slot.get().map(|item| &**item))
    }

    /// Gives the item back if the list is full.
    pub(super) fn push(&self, item: T) -> Result<&T, Box<T>> {
        let mut item = Box::new(item);
        for slot in self.0.get_or_init(|| (0..SCHEMAS_MAX).map(|_| OnceLock::new()).collect()) {
            match slot.set(item) {
                Ok(()) => return Ok(slot.get().expect("it was just set")),
                Err(refused) => item = refused,
            }
        }
        Err(item)
    }
}
