//! What validation needs from the schema registry, which the broker does not know.

use std::sync::Arc;

use schemas::Schema;
use schemas::framing::SchemaId;
use wire::BoxFuture;

/// This node's copy of the registry. Soft-deleted versions count. A subject of None means any subject.
pub trait SchemaSource: Send + Sync {
    /// Changes whenever a result of `has` may have changed.
    fn revision(&self) -> u64;

    /// Whether the id is registered under the subject. It reads only memory.
    fn has(&self, subject: Option<&str>, id: SchemaId) -> bool;

    /// The schema, if it is registered and already parsed. It reads only memory.
    fn cached(&self, subject: Option<&str>, id: SchemaId) -> Option<Arc<Schema>>;

    /// Parses a registered schema on another thread.
    fn load<'a>(
        &'a self,
        subject: Option<&'a str>,
        id: SchemaId,
    ) -> BoxFuture<'a, Result<Arc<Schema>, LoadError>>;

    /// Reads all changes that the registry has acknowledged before the call.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), LoadError>>;
}

/// Why a schema was not loaded.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub enum LoadError {
    /// A later attempt can succeed.
    Temporary(String),
    /// The stored schema cannot be parsed.
    Invalid(String),
}
