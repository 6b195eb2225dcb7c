//! The object that marks a cluster's directory in the store. The metadata records its id, so a wrong or unmounted
//! location does not look like an empty store.

use bucket::{Bucket, Condition};
use serde::{Deserialize, Serialize};

use crate::backup::read_for_update;
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::Layout;
use crate::remote_store::RemoteStore;

#[derive(Serialize, Deserialize)]
struct StoreMark {
    id: String,
}

impl Document for StoreMark {
    const KIND: &'static str = "store";
}

/// The id in the mark of a cluster's directory. None if it has no mark.
pub async fn mark_id(bucket: &Bucket, layout: &Layout) -> Result<Option<String>, RemoteError> {
    Ok(StoreMark::read(bucket, &layout.mark()).await?.map(|(mark, _)| mark.id))
}

impl RemoteStore {
    async fn read_mark(&self) -> Result<Option<String>, RemoteError> {
        let id = mark_id(&self.bucket, &self.layout).await?;
        self.seen_mark.lock().clone_from(&id);
        Ok(id)
    }

    /// Whether the mark had this id when it was last read.
    pub fn has_seen_mark(&self, id: &str) -> bool {
        self.seen_mark.lock().as_deref() == Some(id)
    }

    /// Fails unless the store has a mark with this id.
    pub async fn check_mark(&self, id: &str) -> Result<(), RemoteError> {
        match self.read_mark().await? {
            Some(found) if found == id => Ok(()),
            _ => Err(RemoteError::WrongStore(self.bucket.location())),
        }
    }

    /// Writes the mark with this id if it is missing or damaged. Returns whether it was.
    pub async fn restore_mark(&self, id: &str) -> Result<bool, RemoteError> {
        let key = self.layout.mark();
        let (None, condition) = read_for_update::<StoreMark>(&self.bucket, &key).await? else {
            return Ok(false);
        };
        StoreMark { id: id.to_owned() }.write(&self.bucket, &key, condition).await.map(|_| true)
    }

    /// Returns the id in the mark, after creating the mark if there is none.
    pub async fn mark(&self, replaces_damaged: bool) -> Result<String, RemoteError> {
        let key = self.layout.mark();
        let entropy = self.host.entropy();
        let new = || StoreMark { id: format!("{:016x}{:016x}", entropy.u64(), entropy.u64()) };
        match self.read_mark().await {
            Ok(Some(id)) => return Ok(id),
            Ok(None) => new().create(&self.bucket, &key).await?,
            Err(RemoteError::Damaged { .. }) if replaces_damaged => {
                new().write(&self.bucket, &key, Condition::Always).await?;
            }
            Err(error) => return Err(error),
        }
        // Another broker may have been first.
        self.read_mark().await?.ok_or_else(|| RemoteError::WrongStore(self.bucket.location()))
    }
}
