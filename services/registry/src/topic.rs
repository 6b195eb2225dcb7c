//! The topic `_schemas`: how a node reads it, appends to it and creates it.

mod creation;
mod follower;
mod obstacles;
mod writer;

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use protocol::Str;

pub(crate) use self::follower::Follower;
pub(crate) use self::writer::Writer;
#[cfg(test)]
pub(crate) use self::writer::records_of;
use crate::catalog::Catalog;

pub(crate) const TOPIC: Str = Str::from_static(security::SCHEMAS_TOPIC);
/// Marks the records that Weir has written. Its value identifies the write. Other registries ignore headers.
const WRITE_ID_HEADER: &[u8] = b"weir";

/// What this node has read.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) catalog: Catalog,
    /// The catalog has all records before this offset.
    pub(crate) offset: i64,
    /// The catalog has reached the end of the topic at least once. Before that, it may have removed schemas.
    pub(crate) is_loaded: bool,
    pub(crate) revision: u64,
    has_foreign_records: bool,
    /// The id of this node's running write, and whether the topic has its records.
    own_write: Option<([u8; 16], bool)>,
}

/// Threads that serve Kafka clients take this lock. Hold it only briefly, and never while parsing.
#[derive(Clone, Default)]
pub(crate) struct SharedState(Arc<RwLock<State>>);

impl SharedState {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// After a panic, the follower restarts with an empty state.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
