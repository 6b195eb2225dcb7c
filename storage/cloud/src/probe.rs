//! Tests whether a store enforces conditional writes. Some stores that imitate S3 accept the headers and ignore them.
//! With such a store, a former leader could overwrite the manifest of its successor.

use bucket::{Condition, StoreError, Version};
use bytes::Bytes;

use crate::remote::Requests;

/// How a store deviates from Amazon S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Conditions {
    /// As in many releases of MinIO.
    pub(crate) ignores_if_match_if_missing: bool,
    /// Releases of Ceph RGW and DigitalOcean Spaces return an ETag with quotes, but accept it only without them.
    needs_other_quoting: bool,
}

impl Conditions {
    pub(crate) fn adapt(self, mut condition: Condition) -> Condition {
        if let Condition::Unchanged(Version { e_tag: Some(tag), .. }) = &mut condition
            && self.needs_other_quoting
        {
            *tag = if tag.starts_with('"') { tag.trim_matches('"').to_owned() } else { format!("\"{tag}\"") };
        }
        condition
    }
}

/// `key` is a name that no other writer uses.
pub(crate) async fn probe(requests: &Requests, key: &str) -> Result<Conditions, StoreError> {
    let found = try_conditions(requests, key).await;
    if !matches!(found, Ok(Conditions { ignores_if_match_if_missing: false, .. })) {
        // Listings hide the object if it remains.
        let _ = requests.delete(&[key.to_owned()]).await;
    }
    found
}

async fn try_conditions(requests: &Requests, key: &str) -> Result<Conditions, StoreError> {
    let unsupported = |evidence| StoreError::Failed(requests.client.explainer.without_conditions(evidence));
    let put = async |text: &'static str, condition| match requests
        .put(key, Bytes::from(text).into(), condition)
        .await
    {
        Err(StoreError::Changed(_)) => Ok(None),
        written => written.map(Some),
    };
    // A write that is repeated fails its condition, although the first attempt succeeded.
    let version_of = async |text: &'static str, condition| match put(text, condition).await? {
        Some(version) => Ok(Some(version)),
        None => match requests.get(key, None).await {
            Ok(object) => Ok((object.bytes == text).then_some(object.version)),
            Err(StoreError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        },
    };
    let rejected = || unsupported("it rejected a write whose condition held");
    let first = Condition::Unchanged(version_of("1", Condition::Absent).await?.ok_or_else(rejected)?);
    if put("2", Condition::Absent).await?.is_some() {
        return Err(unsupported("it ignored If-None-Match"));
    }
    let mut found = Conditions::default();
    let mut second = version_of("3", first.clone()).await?;
    if second.is_none() {
        found.needs_other_quoting = true;
        second = version_of("3", found.adapt(first.clone())).await?;
    }
    let second = Condition::Unchanged(second.ok_or_else(rejected)?);
    if put("4", found.adapt(first)).await?.is_some() {
        return Err(unsupported("it ignored If-Match"));
    }
    requests.delete(&[key.to_owned()]).await?;
    found.ignores_if_match_if_missing = put("5", found.adapt(second)).await?.is_some();
    Ok(found)
}
