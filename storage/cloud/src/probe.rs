//! Tests whether a store enforces conditional writes. Some stores that imitate S3 accept the headers and ignore them.
//! With such a store, a former leader could overwrite the manifest of its successor.

use bucket::{Condition, StoreError};
use bytes::Bytes;

use crate::remote::Requests;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conditions {
    Enforced,
    /// `If-Match` is ignored if the object does not exist, as in many releases of MinIO.
    EnforcedIfPresent,
}

/// `key` is a name that no other writer uses.
pub(crate) async fn probe(requests: &Requests, key: &str) -> Result<Conditions, StoreError> {
    let found = try_conditions(requests, key).await;
    if found != Ok(Conditions::Enforced) {
        // Listings hide the object if it remains.
        let _ = requests.delete(&[key.to_owned()]).await;
    }
    found
}

async fn try_conditions(requests: &Requests, key: &str) -> Result<Conditions, StoreError> {
    let unsupported = |evidence| StoreError::Failed(requests.client.explainer.without_conditions(evidence));
    let put =
        async |text: &'static str, condition| match requests.put(key, Bytes::from(text), condition).await {
            Err(StoreError::Changed(_)) => Ok(None),
            written => written.map(Some),
        };
    // A write that the library repeats fails its condition, although the first attempt succeeded.
    let version_of = async |text: &'static str, condition| match put(text, condition).await? {
        Some(version) => Ok(version),
        None => match requests.get(key, None).await {
            Ok(object) if object.bytes == text => Ok(object.version),
            Ok(_) | Err(StoreError::NotFound(_)) => {
                Err(unsupported("it rejected a write whose condition held"))
            }
            Err(error) => Err(error),
        },
    };
    let first = version_of("1", Condition::Absent).await?;
    if put("2", Condition::Absent).await?.is_some() {
        return Err(unsupported("it ignored If-None-Match"));
    }
    let second = version_of("3", Condition::Unchanged(first.clone())).await?;
    if put("4", Condition::Unchanged(first)).await?.is_some() {
        return Err(unsupported("it ignored If-Match"));
    }
    requests.delete(&[key.to_owned()]).await?;
    Ok(match put("5", Condition::Unchanged(second)).await? {
        Some(_) => Conditions::EnforcedIfPresent,
        None => Conditions::Enforced,
    })
}
