//! Opens the store of a delivery. Its URL and credentials come from a user or a catalog, not from the operator.
//!
//! **Invariant:** unless `DeliveryAccess` grants it, the store uses nothing that belongs to the node: no variable of the
//! process, no file that a variable names, and no metadata service. Apart from the public endpoints of the clouds, it
//! reaches only allowed URLs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bucket::{Bucket, Condition, Listed, Object, ObjectStore, Parts, StoreError, StoreFuture, Version};
use bytes::Bytes;
use host::{Clock, Host};
use web::UrlParts;

use crate::aws_identity::GrantedAws;
use crate::budget::Budget;
use crate::client::Inputs;
use crate::directory::Directory;
use crate::location::{BucketLocation, Endpoint, Location, Service, is_name, with_bucket_in_host};
use crate::remote::Remote;
use crate::threads::Threads;
use crate::transport::Transport;
use crate::variables::Variables;
use crate::{Caller, StoreSettings};

/// The accepted variables, and whether each is secret. None of them names a file.
const VARIABLES: [(&str, bool); 19] = [
    ("AWS_ACCESS_KEY_ID", false),
    ("AWS_SECRET_ACCESS_KEY", true),
    ("AWS_SESSION_TOKEN", true),
    ("AWS_REGION", false),
    ("AWS_ENDPOINT_URL", false),
    ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", false),
    ("AWS_CHECKSUM_ALGORITHM", false),
    ("AWS_SERVER_SIDE_ENCRYPTION", false),
    ("AWS_SSE_KMS_KEY_ID", false),
    (GOOGLE_KEY, true),
    ("GOOGLE_BASE_URL", false),
    (AZURE_ACCOUNT, false),
    ("AZURE_STORAGE_ACCOUNT_KEY", true),
    ("AZURE_STORAGE_SAS_TOKEN", true),
    ("AZURE_STORAGE_ENDPOINT", false),
    ("AZURE_CLIENT_ID", false),
    ("AZURE_TENANT_ID", false),
    ("AZURE_CLIENT_SECRET", true),
    (AZURE_AUTHORITY, false),
];
const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
const AZURE_AUTHORITY: &str = "AZURE_AUTHORITY_HOST";
const GOOGLE_TOKEN_URLS: [&str; 2] =
    ["https://oauth2.googleapis.com/token", "https://accounts.google.com/o/oauth2/token"];
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(600);

/// Fails for a URL that the operator does not allow.
type Check<'a> = &'a dyn Fn(&str) -> Result<(), String>;

/// The operator's rules for where a delivery may send requests.
#[derive(Clone, Copy)]
pub struct DeliveryChecks<'a> {
    pub url: Check<'a>,
    /// For a URL to which the client appends the bucket. It must also fail if that URL can select another bucket.
    pub endpoint: Check<'a>,
}

type CheckKey = Arc<dyn Fn(&str) -> Result<(), StoreError> + Send + Sync>;

/// The threads and connections of all stores of one task.
#[derive(Default)]
pub struct SharedClients {
    threads: OnceLock<Arc<Threads>>,
    /// Without and with the variables of the process, which name proxies and certificates.
    transports: [Arc<OnceLock<Transport>>; 2],
}

impl SharedClients {
    fn threads(&self) -> Result<Arc<Threads>, String> {
        if let Some(threads) = self.threads.get() {
            return Ok(Arc::clone(threads));
        }
        let started = Arc::new(Threads::for_requests()?);
        Ok(Arc::clone(self.threads.get_or_init(|| started)))
    }
}

/// What the store of a delivery gets from the node. The default is nothing.
#[derive(Default)]
pub struct DeliveryAccess {
    /// `weir.ssl.weak.certificates.enable`
    pub takes_weak: bool,
    pub clients: Arc<SharedClients>,
    pub has_process_variables: bool,
    pub aws: Option<GrantedAws>,
    /// Sees the key of each request.
    pub check_key: Option<CheckKey>,
}

/// Opens a store with only `credentials`, whose names are those of the clouds' variables. It sends no request and does
/// not access a `file://` directory.
pub fn open_for_delivery(
    url: &str,
    credentials: &BTreeMap<String, String>,
    checks: DeliveryChecks<'_>,
    takes_weak: bool,
    host: &Host,
) -> Result<Bucket, String> {
    DeliveryAccess { takes_weak, ..DeliveryAccess::default() }.open(url, credentials, checks, host)
}

impl DeliveryAccess {
    /// Like `open_for_delivery`, with what the node provides.
    pub fn open(
        self,
        url: &str,
        credentials: &BTreeMap<String, String>,
        checks: DeliveryChecks<'_>,
        host: &Host,
    ) -> Result<Bucket, String> {
        let check = checks.url;
        check(url)?;
        if let Some(name) = credentials.keys().find(|name| VARIABLES.iter().all(|(known, _)| known != name)) {
            return Err(format!("a delivery cannot use {name:?} for an object store"));
        }
        let url = match UrlParts::of(url).map(|url| (url.scheme.to_ascii_lowercase(), url.rest)) {
            Some((scheme, rest)) if ["s3a", "s3n"].contains(&scheme.as_str()) => format!("s3://{rest}"),
            Some((scheme, rest)) => format!("{scheme}://{rest}"),
            None => url.to_owned(),
        };
        let endpoint_variable = match UrlParts::of(&url).map(|url| url.scheme) {
            Some("gs") => "GOOGLE_BASE_URL",
            Some("az") => "AZURE_STORAGE_ENDPOINT",
            _ => "AWS_ENDPOINT_URL",
        };
        let wording = Wording { endpoint_variable, clock: host.clock().clone(), timeout: None };
        let open = || -> Result<Arc<dyn ObjectStore>, String> {
            let location = match Location::parse(&url)? {
                Location::Directory(root) => {
                    return Ok(Arc::new(directory(&root, check, self.clients.threads()?, host)));
                }
                Location::Bucket(location) => location,
            };
            let variables: Variables = credentials.clone().into_iter().collect();
            let endpoint = variables.get(endpoint_variable).unwrap_or_default().to_owned();
            check_servers(&location, &endpoint, &variables, checks)?;
            let settings = StoreSettings { url: url.clone(), endpoint, ..Default::default() };
            let threads = self.clients.threads()?;
            let inherited =
                if self.has_process_variables { Variables::of_process() } else { Variables::default() };
            let inputs = Inputs {
                host: threads.host(),
                settings,
                location,
                environment: inherited.overridden_by(variables),
                caller: Caller::Delivery,
                takes_weak: self.takes_weak,
                shared_transport: Some(Arc::clone(
                    &self.clients.transports[usize::from(self.has_process_variables)],
                )),
                granted: self.aws.clone(),
            };
            Ok(Arc::new(Remote::new(inputs, threads, Budget::default(), host.entropy().clone())?))
        };
        let store = open().map_err(|why| wording.apply(&why))?;
        let timeout = (!store.detects_stalls()).then_some(DIRECTORY_TIMEOUT);
        let store =
            Reworded { inner: store, wording: Wording { timeout, ..wording }, check_key: self.check_key };
        Ok(Bucket::new(Arc::new(store), host.clock().clone()))
    }
}

/// The operator's own path may contain symbolic links. It is the shortest one that is allowed.
fn directory(root: &Path, check: Check<'_>, threads: Arc<Threads>, host: &Host) -> Directory {
    let allowed = root.ancestors().take_while(|path| check(&format!("file://{}", path.display())).is_ok());
    let base = allowed.last().unwrap_or(root);
    Directory::new(root.to_owned(), Some(base.to_owned()), threads, host.entropy().clone())
}

/// Checks each value that decides where a request goes.
fn check_servers(
    location: &BucketLocation,
    endpoint: &str,
    variables: &Variables,
    checks: DeliveryChecks<'_>,
) -> Result<(), String> {
    let is_label = |text: &str| is_name(text) && !text.contains('.');
    for name in ["AWS_REGION", AZURE_ACCOUNT] {
        if !variables.get(name).is_none_or(is_label) {
            return Err(format!("{name} is not valid: use only letters, digits and hyphens"));
        }
    }
    if !variables.get("AZURE_TENANT_ID").is_none_or(is_name) {
        return Err("AZURE_TENANT_ID is not valid: use the id or the domain of the tenant".to_owned());
    }
    let mut servers = Vec::new();
    if !endpoint.is_empty() {
        let source = "weir.remote.storage.endpoint";
        let parsed = Endpoint::parse(endpoint, source)?;
        let mut server = parsed.to_string();
        let has_bucket_in_host = location.service == Service::S3
            && variables.get("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") == Some("true");
        if has_bucket_in_host {
            server = with_bucket_in_host(&server, &location.bucket);
        }
        let names_no_other_bucket = has_bucket_in_host && parsed.path().is_empty()
            || location.service == Service::Azure && is_account_of_emulator(&parsed);
        servers.push((source, server, if names_no_other_bucket { checks.url } else { checks.endpoint }));
    } else if let (Service::Azure, Some(account)) = (location.service, variables.get(AZURE_ACCOUNT)) {
        // Unlike a bucket, a container has a name that is unique only within its account.
        servers.push((AZURE_ACCOUNT, format!("https://{account}.blob.core.windows.net"), checks.url));
    }
    if let Some(authority) = variables.get(AZURE_AUTHORITY) {
        let authority = Endpoint::parse(authority, AZURE_AUTHORITY)?.to_string();
        servers.push((AZURE_AUTHORITY, authority, checks.endpoint));
    }
    if let Some(key) = variables.get(GOOGLE_KEY) {
        let key: serde_json::Value = serde_json::from_str(key).unwrap_or_default();
        for (field, check) in [("token_uri", checks.url), ("gcs_base_url", checks.endpoint)] {
            let url = key[field].as_str().filter(|url| !GOOGLE_TOKEN_URLS.contains(url));
            servers.extend(url.map(|url| (GOOGLE_KEY, url.to_owned(), check)));
        }
    }
    servers.iter().try_for_each(|(source, url, check)| check(url).map_err(|why| format!("{source}: {why}")))
}

/// On a loopback address, Azure's emulator takes the first part of the path as the account, and not as a container.
fn is_account_of_emulator(endpoint: &Endpoint) -> bool {
    let address = endpoint.host().trim_matches(['[', ']']).parse::<IpAddr>();
    let is_local = endpoint.host() == "localhost" || address.is_ok_and(|address| address.is_loopback());
    is_local && !endpoint.path().contains(['/', '%'])
}

/// Puts the settings of a delivery into the errors of a store, which name those of a broker.
#[derive(Clone)]
struct Wording {
    endpoint_variable: &'static str,
    clock: Clock,
    /// Replaces the time-out of `Bucket`, whose error also names a setting of the broker.
    timeout: Option<Duration>,
}

impl Wording {
    fn apply(&self, text: &str) -> String {
        let text = [
            ("weir.remote.storage.url", "the URL of the delivery"),
            ("weir.remote.storage.endpoint", self.endpoint_variable),
            ("weir.remote.storage.region", "AWS_REGION"),
            ("GOOGLE_APPLICATION_CREDENTIALS", GOOGLE_KEY),
            ("AWS_CA_BUNDLE (S3) or SSL_CERT_FILE", "SSL_CERT_FILE on the nodes"),
        ]
        .into_iter()
        .fold(text.to_owned(), |text, (of_broker, of_delivery)| text.replace(of_broker, of_delivery));
        VARIABLES.into_iter().fold(text, |text, (name, is_secret)| {
            let prefix = if is_secret { "secret." } else { "" };
            text.replace(name, &format!("{prefix}{}", name.to_lowercase().replace('_', ".")))
        })
    }

    fn around<'a, T: Send + 'a>(&self, request: StoreFuture<'a, T>) -> StoreFuture<'a, T> {
        let wording = self.clone();
        Box::pin(async move {
            let result = match wording.timeout {
                None => request.await,
                Some(limit) => wording.clock.timeout(limit, request).await.unwrap_or_else(|_| {
                    let seconds = limit.as_secs();
                    Err(StoreError::Failed(format!("the directory did not respond within {seconds} s")))
                }),
            };
            result.map_err(|error| match error {
                StoreError::Failed(text) => StoreError::Failed(wording.apply(&text)),
                StoreError::Refused(text) => StoreError::Refused(wording.apply(&text)),
                error => error,
            })
        })
    }
}

struct Reworded<T> {
    inner: T,
    wording: Wording,
    check_key: Option<CheckKey>,
}

impl<T> Reworded<T> {
    fn send<'a, R: Send + 'a>(
        &self,
        keys: &[impl AsRef<str>],
        request: impl FnOnce() -> StoreFuture<'a, R>,
    ) -> StoreFuture<'a, R> {
        let checked =
            self.check_key.iter().try_for_each(|check| keys.iter().try_for_each(|key| check(key.as_ref())));
        match checked {
            Ok(()) => self.wording.around(request()),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }
}

impl ObjectStore for Reworded<Arc<dyn ObjectStore>> {
    fn location(&self) -> String {
        self.inner.location()
    }

    fn detects_stalls(&self) -> bool {
        true
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object> {
        self.send(&[key], || self.inner.get(key, range))
    }

    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version> {
        self.send(&[key], || self.inner.put(key, bytes, condition))
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>> {
        Box::pin(async move {
            let inner = self.send(&[key], || self.inner.begin(key)).await?;
            Ok(Box::new(Reworded { inner, wording: self.wording.clone(), check_key: None }) as Box<dyn Parts>)
        })
    }

    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()> {
        self.send(&[from, to], || self.inner.copy(from, to))
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        self.send(keys, || self.inner.delete(keys))
    }

    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        self.send(&[dir], || self.inner.list(dir))
    }

    fn list_dirs<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<String>> {
        self.send(&[dir], || self.inner.list_dirs(dir))
    }
}

impl Parts for Reworded<Box<dyn Parts>> {
    fn write(&mut self, bytes: Bytes) -> StoreFuture<'_, ()> {
        self.wording.around(self.inner.write(bytes))
    }

    fn finish(self: Box<Self>) -> StoreFuture<'static, ()> {
        self.wording.around(self.inner.finish())
    }
}
