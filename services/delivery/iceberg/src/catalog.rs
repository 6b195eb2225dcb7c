//! Where the current metadata of a table is: in a REST catalog, or in numbered files.

mod rest;
mod versions;

use serde_json::Value as Json;

use crate::Error;
use crate::metadata::Metadata;
use crate::storage::Storage;
pub(crate) use rest::Rest;
pub use rest::{Connection, Response, RestSettings};

pub(crate) enum Catalog {
    Rest(Box<Rest>),
    Versions { location: String },
}

impl Catalog {
    /// Also points `storage` at the table. None if the table does not exist.
    pub(crate) async fn load(&mut self, storage: &mut Storage) -> Result<Option<Metadata>, Error> {
        match self {
            Catalog::Rest(rest) => rest.load(storage).await,
            Catalog::Versions { location } => versions::load(location, storage).await,
        }
    }

    /// Also succeeds if another writer was first.
    pub(crate) async fn create(&mut self, storage: &Storage, request: Json) -> Result<(), Error> {
        match self {
            Catalog::Rest(rest) => rest.create(storage, request).await,
            Catalog::Versions { location } => versions::create(location, storage, &request).await,
        }
    }

    /// False after a conflict. That does not prove a failure, because a repeated request conflicts with itself.
    pub(crate) async fn commit(
        &mut self,
        storage: &Storage,
        base: &Metadata,
        updates: &[Json],
    ) -> Result<bool, Error> {
        match self {
            Catalog::Rest(rest) => rest.commit(base, updates).await,
            Catalog::Versions { .. } => versions::commit(storage, base, updates).await,
        }
    }
}
