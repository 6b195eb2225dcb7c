//! Reads and writes the files of a table. A location comes from a catalog or a file, so each one is checked.

use std::collections::BTreeMap;
use std::ops::Range;

use bucket::{Bucket, Condition};
use bytes::Bytes;
use host::Mutex;

use crate::metadata::Metadata;
use crate::{Environment, Error};

const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
const OPEN_BUCKETS_MAX: usize = 8;
const PART_BYTES: usize = 8 << 20;

pub(crate) struct Storage {
    pub(crate) environment: Environment,
    /// The table's location as a URL.
    root: String,
    credentials: BTreeMap<String, String>,
    buckets: Mutex<BTreeMap<String, Bucket>>,
}

/// The container, the account and the path of `abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PATH`.
fn azure_parts(location: &str) -> Option<[&str; 3]> {
    let rest =
        ["abfss://", "abfs://", "wasbs://", "wasb://"].iter().find_map(|it| location.strip_prefix(it))?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (container, host) = authority.split_once('@')?;
    let account =
        [".dfs.core.windows.net", ".blob.core.windows.net"].iter().find_map(|it| host.strip_suffix(it))?;
    Some([container, account, path])
}

pub(crate) fn azure_account(location: &str) -> Option<&str> {
    azure_parts(location).map(|[_, account, _]| account)
}

/// Turns the forms that Hadoop's libraries write into those of the allowed list.
pub(crate) fn url(location: &str) -> String {
    let location = location.trim_end_matches('/');
    if let Some([container, _, path]) = azure_parts(location) {
        return format!("az://{container}{path}");
    }
    match location.split_once(':') {
        _ if location.starts_with('/') => format!("file://{location}"),
        Some(("file", path)) if !path.starts_with("//") => format!("file://{path}"),
        Some(("s3a" | "s3n", rest)) => format!("s3:{rest}"),
        _ => location.to_owned(),
    }
}

/// The start of the name of each file that this crate writes for a table. The time of the write follows.
pub(crate) fn own_prefix(metadata: &Metadata) -> String {
    let id: String = metadata.table_uuid.chars().filter(char::is_ascii_hexdigit).take(8).collect();
    format!("weir-{id}-")
}

/// Another writer may have expired the snapshot, so a repetition can succeed.
pub(crate) fn missing(location: &str) -> Error {
    Error::Unavailable(format!("the table's file {} does not exist", url(location)))
}

impl Storage {
    pub(crate) fn new(environment: Environment) -> Storage {
        Storage { environment, root: String::new(), credentials: BTreeMap::new(), buckets: Mutex::default() }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.environment.host.clock().wall_ms()
    }

    pub(crate) fn random(&self) -> u128 {
        self.environment.host.entropy().u128()
    }

    pub(crate) fn check(&self, url: &str) -> Result<(), Error> {
        if !["s3://", "gs://", "az://", "file:///"].iter().any(|scheme| url.starts_with(scheme)) {
            return Err(Error::Refused(
                "a location of the table does not start with s3://, gs://, az://, file:/// or \
                 abfss://CONTAINER@ACCOUNT.dfs.core.windows.net"
                    .to_owned(),
            ));
        }
        (self.environment.check)(url)
            .map_err(|why| Error::Refused(format!("cannot use a location of the table: {why}")))
    }

    pub(crate) fn set_table(
        &mut self,
        location: &str,
        mut credentials: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let root = url(location);
        self.check(&root)?;
        if let Some(endpoint) = credentials.get("AWS_ENDPOINT_URL") {
            (self.environment.check)(endpoint)
                .map_err(|why| Error::Refused(format!("cannot use the catalog's S3 endpoint: {why}")))?;
        }
        credentials.extend(azure_account(location).map(|it| (AZURE_ACCOUNT.to_owned(), it.to_owned())));
        if credentials != self.credentials {
            self.buckets = Mutex::default();
        }
        (self.root, self.credentials) = (root, credentials);
        Ok(())
    }

    fn open(&self, root: &str) -> Result<Bucket, Error> {
        let mut buckets = self.buckets.lock_anyway();
        if let Some(bucket) = buckets.get(root) {
            return Ok(bucket.clone());
        }
        let bucket = (self.environment.open_bucket)(root, &self.credentials).map_err(Error::Refused)?;
        if buckets.len() == OPEN_BUCKETS_MAX {
            buckets.retain(|it, _| *it == self.root);
        }
        buckets.insert(root.to_owned(), bucket.clone());
        Ok(bucket)
    }

    /// The store at the table's location.
    pub(crate) fn bucket(&self) -> Result<Bucket, Error> {
        self.open(&self.root)
    }

    /// The key in `bucket`. None for a file outside of the table's location.
    pub(crate) fn key(&self, location: &str) -> Option<String> {
        let url = url(location);
        let key = url.strip_prefix(&self.root)?.strip_prefix('/')?;
        let is_plain = !key.split('/').any(|part| ["", ".", ".."].contains(&part));
        (is_plain && self.has_account_of(location) && self.check(&url).is_ok()).then(|| key.to_owned())
    }

    fn has_account_of(&self, location: &str) -> bool {
        azure_account(location)
            .is_none_or(|it| self.credentials.get(AZURE_ACCOUNT).is_some_and(|own| own == it))
    }

    pub(crate) fn locate(&self, location: &str) -> Result<(Bucket, String), Error> {
        if let Some(key) = self.key(location) {
            return Ok((self.bucket()?, key));
        }
        if !self.has_account_of(location) {
            return Err(Error::Refused("a file of the table is in another storage account".to_owned()));
        }
        let url = url(location);
        self.check(&url)?;
        let (directory, name) = url.rsplit_once('/').unwrap_or_default();
        self.check(directory)?;
        Ok((self.open(directory)?, name.to_owned()))
    }

    pub(crate) async fn read(&self, location: &str) -> Result<Bytes, Error> {
        let (bucket, key) = self.locate(location)?;
        Ok(bucket.get(&key).await?.ok_or_else(|| missing(location))?.bytes)
    }

    /// None if the file does not exist.
    pub(crate) async fn read_range(&self, location: &str, range: Range<u64>) -> Result<Option<Bytes>, Error> {
        let (bucket, key) = self.locate(location)?;
        match bucket.get_range(&key, range.clone()).await {
            Ok(bytes) if bytes.len() as u64 == range.end - range.start => Ok(Some(bytes)),
            Ok(_) => Err(Error::Unavailable(format!(
                "the table's file {} is shorter than expected",
                url(location)
            ))),
            Err(bucket::StoreError::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// A location that no other write uses. It contains nothing from a record.
    pub(crate) fn new_location(&self, metadata: &Metadata, directory: &str, extension: &str) -> String {
        let (root, prefix) = (metadata.location.trim_end_matches('/'), own_prefix(metadata));
        format!("{root}/{directory}/{prefix}{}-{:032x}.{extension}", self.now_ms(), self.random())
    }

    pub(crate) async fn write(&self, location: &str, mut bytes: Bytes) -> Result<(), Error> {
        let moved = || Error::Unavailable("the table's location has changed".to_owned());
        let (bucket, key) = (self.bucket()?, self.key(location).ok_or_else(moved)?);
        if bytes.len() <= 2 * PART_BYTES {
            bucket.put(&key, bytes, Condition::Always).await?;
            return Ok(());
        }
        let mut upload = bucket.upload(&key).await?;
        while !bytes.is_empty() {
            upload.write(bytes.split_to(bytes.len().min(PART_BYTES))).await?;
        }
        Ok(upload.finish().await?)
    }
}
