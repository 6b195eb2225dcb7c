//! Where the current metadata of a table is: in a REST catalog, or in numbered files.

mod rest;
mod versions;

use serde_json::Value as Json;

use crate::Error;
use crate::metadata::{Metadata, NewTable};
use crate::table::Table;
pub(crate) use rest::Rest;
pub use rest::{Connection, Response, RestSettings};

pub(crate) enum Catalog {
    Rest(Box<Rest>),
    Versions { location: String },
}

impl Table {
    /// The current metadata, or None if the table does not exist. It also renews the credentials for the files.
    pub async fn load(&mut self) -> Result<Option<Metadata>, Error> {
        match &mut self.catalog {
            Catalog::Rest(rest) => rest.load(&mut self.storage).await,
            Catalog::Versions { location } => versions::load(location, &mut self.storage).await,
        }
    }

    /// Call it after `load` has returned None. It also succeeds if another writer has created the table since.
    pub async fn create(&mut self, table: NewTable<'_>) -> Result<(), Error> {
        let request = table.request()?;
        match &mut self.catalog {
            Catalog::Rest(rest) => rest.create(&self.storage, request).await,
            Catalog::Versions { location } => versions::create(location, &self.storage, &request).await,
        }
    }

    /// False after a conflict. That does not prove a failure, because a repeated request conflicts with itself.
    pub(crate) async fn commit_updates(&mut self, base: &Metadata, updates: &[Json]) -> Result<bool, Error> {
        match &mut self.catalog {
            Catalog::Rest(rest) => rest.commit(base, updates).await,
            Catalog::Versions { .. } => versions::commit(&self.storage, base, updates).await,
        }
    }
}
