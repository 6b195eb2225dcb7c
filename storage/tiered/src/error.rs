//! The failures of tiered storage. Each message names the cause and the remedy.

use bucket::StoreError;

/// A response may be incomplete, so one wrong checksum does not prove damage.
pub(crate) const READS_OF_DAMAGE: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "the object {key} is damaged or was received incompletely ({why}): if this repeats, restore it from a backup"
    )]
    Damaged { key: String, why: String },
    #[error("the object {key} has format version {found}, which is newer than this release: upgrade Weir")]
    NewerFormat { key: String, found: u32 },
    #[error(
        "the bucket lacks the records from offset {from} to {to}: check that weir.remote.storage.url is the same \
         as before, or give up these records with `weir topic delete-records`"
    )]
    Missing { from: i64, to: i64 },
    #[error(
        "{0} lacks the mark of this cluster's store: check weir.remote.storage.url, and that the directory is \
         mounted. To accept a new store, run `weir config set broker default weir.remote.storage.id=adopt`"
    )]
    WrongStore(String),
    #[error("cannot record weir.remote.storage.id in the metadata: {0}")]
    Unrecorded(String),
    #[error("the manifest belongs to the newer leader epoch {0}")]
    Fenced(i32),
    #[error("the local disk failed: {0}")]
    Local(String),
    #[error(
        "an intact copy may still exist: broker {broker} cannot be reached ({why}). Try again when it is available, or \
         use --force"
    )]
    Unreachable { broker: i32, why: String },
    #[error("the cache for remote records is full: raise weir.remote.cache.bytes")]
    CacheFull,
    #[error(
        "the topic has records in tiered storage, but this broker has no store: set \
         remote.log.storage.system.enable and weir.remote.storage.url"
    )]
    NoStore,
}

impl RemoteError {
    pub fn damaged(key: &str, why: impl ToString) -> RemoteError {
        RemoteError::Damaged { key: key.to_owned(), why: why.to_string() }
    }

    /// The error for an object that a manifest lists.
    pub(crate) fn lost(key: &str, error: StoreError) -> RemoteError {
        match error {
            StoreError::NotFound(_) => RemoteError::damaged(key, "it was deleted"),
            error => error.into(),
        }
    }
}

impl From<std::io::Error> for RemoteError {
    fn from(error: std::io::Error) -> RemoteError {
        RemoteError::Local(error.to_string())
    }
}

impl From<host::DiskGone> for RemoteError {
    fn from(error: host::DiskGone) -> RemoteError {
        RemoteError::Local(error.to_string())
    }
}

/// Repeats a read that finds damage.
pub(crate) async fn repeated<T, F: Future<Output = Result<T, RemoteError>>>(
    read: impl Fn() -> F,
) -> Result<T, RemoteError> {
    for _ in 1..READS_OF_DAMAGE {
        match read().await {
            Err(RemoteError::Damaged { .. }) => {}
            result => return result,
        }
    }
    read().await
}
