//! Decides the changes that requests cause. These functions perform no I/O.

pub(crate) mod compatibility;
pub(crate) mod deletion;
pub(crate) mod matching;
pub(crate) mod registration;
pub(crate) mod scopes;
#[cfg(test)]
mod tests;

use crate::RegistryError;
use crate::catalog::Catalog;
use crate::records::Change;

/// Every broker has the whole catalog in memory.
const CATALOG_BYTES_MAX: u64 = 1 << 30;

/// The records to append as one batch, and the response after their commit.
pub(crate) type Decision<T> = Result<(Vec<Change>, T), RegistryError>;

fn check_room(catalog: &Catalog) -> Result<(), RegistryError> {
    if catalog.size_bytes() > CATALOG_BYTES_MAX {
        return Err(RegistryError::not_permitted(
            "The registry has reached its limit of 1 GiB; delete schemas permanently",
        ));
    }
    Ok(())
}
