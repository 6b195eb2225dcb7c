//! The standard mutex, with the handling of poison in one place.

use std::sync::{MutexGuard, PoisonError, TryLockResult};

#[derive(Debug, Default)]
pub struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(std::sync::Mutex::new(value))
    }

    /// Panics after a panic of an earlier holder, which may have left the value half changed.
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("no code that holds this lock panics")
    }

    /// For values that stay usable after such a panic, and for destructors.
    pub fn lock_anyway(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn try_lock(&self) -> TryLockResult<MutexGuard<'_, T>> {
        self.0.try_lock()
    }
}
