//! Writes Apache Iceberg tables: catalogs, metadata, manifests and maintenance. See README.md.
//!
//! **Invariant:** every URL passes `Environment::check` before it is used. No file is deleted because a commit seemed to
//! fail.

mod avro;
mod catalog;
mod change_log;
mod commit;
mod deletes;
mod file_reader;
mod guesses;
mod key_index;
mod maintenance;
mod manifest;
mod metadata;
mod offsets;
mod partition;
mod retyping;
mod rewrite;
mod schema;
mod storage;
mod summary;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use bucket::{Bucket, StoreError};
use host::Host;

pub use catalog::{Connection, Response, RestSettings};
pub use change_log::{LastChange, LogUpdate};
pub use commit::Commit;
pub use guesses::{GuessedColumn, Guesses};
pub use key_index::{Key, Place, Removal};
pub use maintenance::Maintenance;
pub use manifest::{Content, DataFile};
pub use metadata::{Metadata, NewTable};
pub use offsets::Offsets;
pub use partition::{Partition, PartitionBy, Spec, TimeTypes};
pub use retyping::{cast, has_change, is_replaced, retyped, retyped_as_declared};
pub use rewrite::Replacement;
pub use schema::{RESERVED, Schema, check_names};
pub use table::Table;

/// The texts contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A repetition may succeed. A commit that ends with this error may have taken effect.
    #[error("{0}")]
    Unavailable(String),
    /// A person must act.
    #[error("{0}")]
    Refused(String),
    /// The catalog has said how long to wait.
    #[error("{0}")]
    Throttled(String, std::time::Duration),
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        match error {
            StoreError::Refused(text) => Error::Refused(text),
            error => Error::Unavailable(error.to_string()),
        }
    }
}

impl From<rows::ParquetError> for Error {
    fn from(error: rows::ParquetError) -> Error {
        Error::Refused(error.to_string())
    }
}

pub type CheckUrl = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;
pub type OpenBucket = Arc<dyn Fn(&str, &BTreeMap<String, String>) -> Result<Bucket, String> + Send + Sync>;

/// How a table reaches the outside world.
#[derive(Clone)]
pub struct Environment {
    pub host: Host,
    /// Fails for a URL that the operator does not allow.
    pub check: CheckUrl,
    /// Gets a URL, and the credentials of the catalog under the names of the cloud's environment variables.
    pub open_bucket: OpenBucket,
}

/// Call it with the position of each row of a file. Tables share their threads with other deliveries.
async fn share_thread(position: i64) {
    if position % 1024 == 1023 {
        tokio::task::yield_now().await;
    }
}
