//! The format of all objects that do not hold records: a header line, then JSON.
//!
//!     weir manifest 1 8a9136aa          the kind, the format version, and the CRC32C of what follows the line
//!     {"revision":17,...}
//!
//! Operators can read a document. The checksum detects a partial response or a change by hand.

use bucket::{Bucket, Condition, StoreError, Version};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::RemoteError;

/// Whether the bytes are a whole document of any kind.
pub fn has_valid_checksum(bytes: &[u8]) -> bool {
    let parts = std::str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n'));
    parts.is_some_and(|(header, body)| {
        header.ends_with(&format!(" {:08x}", crc_fast::crc32_iscsi(body.as_bytes())))
    })
}

pub trait Document: Serialize + DeserializeOwned + Send + Sync {
    /// One word for the header line.
    const KIND: &'static str;
    /// Earlier releases reject a version above 1, so such a document needs `weir.version` 2.
    const VERSION: u32 = 1;

    /// Checks the invariants that other code relies on.
    fn check(&self) -> Result<(), &'static str> {
        Ok(())
    }

    fn encode(&self) -> Bytes {
        let body = serde_json::to_string(self).expect("documents have only string keys");
        let crc = crc_fast::crc32_iscsi(body.as_bytes());
        Bytes::from(format!("weir {} {} {crc:08x}\n{body}", Self::KIND, Self::VERSION))
    }

    /// `key` is used in errors.
    fn decode(key: &str, bytes: &[u8]) -> Result<Self, RemoteError> {
        let damaged = |why: &str| RemoteError::damaged(key, why);
        let parts = std::str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n'));
        let (header, body) = parts.ok_or_else(|| damaged("it has no header"))?;
        let ["weir", kind, version, crc] = header.split(' ').collect::<Vec<_>>()[..] else {
            return Err(damaged("it has no header"));
        };
        match version.parse::<u32>() {
            Ok(found) if found == Self::VERSION && kind == Self::KIND => {}
            Ok(found) if found > Self::VERSION => {
                return Err(RemoteError::NewerFormat { key: key.to_owned(), found });
            }
            _ => return Err(damaged("its header is wrong")),
        }
        if u32::from_str_radix(crc, 16) != Ok(crc_fast::crc32_iscsi(body.as_bytes())) {
            return Err(damaged("its checksum is wrong"));
        }
        let document: Self = serde_json::from_str(body).map_err(|error| RemoteError::damaged(key, error))?;
        document.check().map_err(damaged)?;
        Ok(document)
    }

    /// None if the object does not exist.
    fn read(
        bucket: &Bucket,
        key: &str,
    ) -> impl Future<Output = Result<Option<(Self, Version)>, RemoteError>> + Send {
        async move {
            let Some(object) = bucket.get(key).await? else { return Ok(None) };
            Ok(Some((Self::decode(key, &object.bytes)?, object.version)))
        }
    }

    fn write(
        &self,
        bucket: &Bucket,
        key: &str,
        condition: Condition,
    ) -> impl Future<Output = Result<Version, RemoteError>> + Send {
        async move { Ok(bucket.put(key, self.encode(), condition).await?) }
    }

    /// Writes the document unless the object exists.
    fn create(&self, bucket: &Bucket, key: &str) -> impl Future<Output = Result<(), RemoteError>> + Send {
        async move {
            match self.write(bucket, key, Condition::Absent).await {
                Ok(_) | Err(RemoteError::Store(StoreError::Changed(_))) => Ok(()),
                Err(error) => Err(error),
            }
        }
    }
}
