//! The credentials of an object store, and the requests that create its objects.

use std::collections::BTreeMap;

use bucket::{Bucket, Condition, StoreError};
use bytes::Bytes;
use host::Entropy;
use protocol::CollectMap;

use crate::destination::{self, Context, Failure};
use crate::options::{Options, Text, settings};

// In upper case, with underscores and without `secret.`, each name is that of a cloud's variable.
settings! { STORE_SETTINGS;
    AWS_ACCESS_KEY_ID: Text = Text, "aws.access.key.id", Credential,
        "The id of the access key for S3.";
    AWS_SECRET_ACCESS_KEY: Text = Text, "secret.aws.secret.access.key", Credential,
        "The secret of that key.";
    AWS_SESSION_TOKEN: Text = Text, "secret.aws.session.token", Credential,
        "The token of temporary credentials.";
    AWS_REGION: Text = Text, "aws.region", Credential,
        "The region of the bucket.";
    AWS_ENDPOINT_URL: Text = Text, "aws.endpoint.url", Credential,
        "The server of a store that is compatible with S3.";
    AWS_VIRTUAL_HOSTED_STYLE_REQUEST: Text = Text, "aws.virtual.hosted.style.request", Credential,
        "`true` if the endpoint's host name contains the bucket.";
    AWS_CHECKSUM_ALGORITHM: Text = Text, "aws.checksum.algorithm", Credential,
        "`sha256` sends a checksum with each object.";
    AWS_SERVER_SIDE_ENCRYPTION: Text = Text, "aws.server.side.encryption", Credential,
        "The encryption, such as `AES256` or `aws:kms`.";
    AWS_SSE_KMS_KEY_ID: Text = Text, "aws.sse.kms.key.id", Credential,
        "The key for `aws:kms`.";
    GOOGLE_SERVICE_ACCOUNT_KEY: Text = Text, "secret.google.service.account.key", Credential,
        "The key of a service account, as JSON text.";
    GOOGLE_BASE_URL: Text = Text, "google.base.url", Operation,
        "Another server for Google Cloud Storage.";
    AZURE_STORAGE_ACCOUNT_NAME: Text = Text, "azure.storage.account.name", Operation,
        "The storage account.";
    AZURE_STORAGE_ACCOUNT_KEY: Text = Text, "secret.azure.storage.account.key", Credential,
        "The key of that account.";
    AZURE_STORAGE_SAS_TOKEN: Text = Text, "secret.azure.storage.sas.token", Credential,
        "A shared access signature.";
    AZURE_STORAGE_ENDPOINT: Text = Text, "azure.storage.endpoint", Operation,
        "Another server for Azure Blob Storage.";
    AZURE_CLIENT_ID: Text = Text, "azure.client.id", Operation,
        "The id of a service principal.";
    AZURE_TENANT_ID: Text = Text, "azure.tenant.id", Operation,
        "Its tenant.";
    AZURE_CLIENT_SECRET: Text = Text, "secret.azure.client.secret", Credential,
        "Its secret.";
    AZURE_AUTHORITY_HOST: Text = Text, "azure.authority.host", Operation,
        "Another server for its tokens.";
}

/// Takes the settings for an object store, and returns them in the form that `Context::open_bucket` needs.
pub fn credentials(options: &mut Options) -> BTreeMap<String, String> {
    let variable = |name: &str| name.trim_start_matches("secret.").to_uppercase().replace('.', "_");
    let taken = options.take_if(|name| STORE_SETTINGS.iter().any(|it| it.name == name));
    taken.into_iter().map(|(name, value)| (variable(&name), value)).collect_map()
}

/// The topics of a task use one client for a URL, and so one token.
pub(crate) fn shared_bucket(
    url: &str,
    credentials: &BTreeMap<String, String>,
    context: &Context,
) -> Result<Bucket, destination::StoreError> {
    let opened = (context.open_bucket)(url, credentials)?;
    let shared = context.pools.share(&format!("{url:?} {credentials:?}"), opened);
    Ok(Bucket::clone(&shared))
}

pub(crate) async fn create(bucket: &Bucket, key: &str, bytes: Bytes) -> Result<(), Failure> {
    match bucket.put(key, bytes, Condition::Absent).await {
        Ok(_) => Ok(()),
        // S3 also reports a conflict while another write of the key is running, and that write may still fail.
        Err(StoreError::Changed(_)) => bucket.get_range(key, 0..1).await.map(drop).map_err(failure),
        Err(error) => Err(failure(error)),
    }
}

pub(crate) async fn test(bucket: &Bucket, entropy: &Entropy) -> Result<(), Failure> {
    let key = format!("_weir-test-{:016x}", entropy.u64());
    create(bucket, &key, Bytes::from_static(b"\n")).await?;
    let read = bucket.get_range(&key, 0..1).await.map(drop);
    read.and(bucket.delete(&[key]).await).map_err(failure)
}

pub(super) fn failure(error: StoreError) -> Failure {
    match error {
        StoreError::Refused(reason) => Failure::Refused(reason),
        error => Failure::Unavailable(error.to_string()),
    }
}
