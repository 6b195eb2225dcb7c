//! A bucket of S3, Google Cloud Storage or Azure as an object store.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bucket::{Condition, Listed, Object, ObjectStore, Parts, StoreError, StoreFuture, Version};
use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use host::Entropy;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStoreExt, PutMode, UpdateVersion};

use crate::client::{Client, Inputs};
use crate::multipart::Multipart;
use crate::probe::{Conditions, probe};
use crate::threads::{Threads, ended};
use crate::{OWN_PREFIX, WHOLE_OBJECT_BYTES_MAX};

/// How often the credentials file is compared with the text that the client was built from.
const REREAD_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
/// The error of a probe answers all conditional writes for this long. Thousands of partitions may be waiting.
const PROBE_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 1 });
const PROBE_TIMEOUT: Duration = Duration::from_secs(50);

type Probe = Shared<BoxFuture<'static, Result<Conditions, StoreError>>>;

#[derive(Clone)]
pub(crate) struct Remote {
    state: Arc<State>,
    pub(crate) threads: Arc<Threads>,
}

struct State {
    inputs: Inputs,
    entropy: Entropy,
    current: Mutex<Current>,
    /// The latest probe and its start.
    probe: Mutex<Option<(Probe, Instant)>>,
}

struct Current {
    client: Arc<Client>,
    file: Option<String>,
    read_at: Instant,
}

/// The operations of the library, with this crate's keys and errors. They run on the store's threads.
#[derive(Clone)]
pub(crate) struct Requests {
    pub(crate) client: Arc<Client>,
    prefix: String,
}

impl Remote {
    pub(crate) fn new(inputs: Inputs, entropy: Entropy) -> Result<Remote, String> {
        let file = inputs.read_file()?;
        let client = Arc::new(inputs.build(file.as_deref())?);
        let current = Mutex::new(Current { client, file, read_at: Instant::now() });
        let state = Arc::new(State { inputs, entropy, current, probe: Mutex::new(None) });
        Ok(Remote { state, threads: Arc::new(Threads::for_requests()?) })
    }

    pub(crate) fn run<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        request: impl FnOnce(Requests) -> F + Send + 'static,
    ) -> StoreFuture<'static, T> {
        let Remote { state, threads } = self.clone();
        Box::pin(async move { threads.run(async move { request(state.requests()).await }).await })
    }

    /// Starts a probe unless one is running or has succeeded. It continues if its callers are cancelled.
    fn conditions(&self) -> Probe {
        let mut latest = self.state.probe.lock().unwrap_or_else(PoisonError::into_inner);
        let is_stale = |(probe, at): &(Probe, Instant)| {
            matches!(probe.peek(), Some(Err(_))) && at.elapsed() >= PROBE_INTERVAL
        };
        latest.take_if(|latest| is_stale(latest));
        let start = || {
            let state = Arc::clone(&self.state);
            let task = self.threads.handle().spawn(async move {
                let key = format!("{OWN_PREFIX}probe-{:016x}", state.entropy.u64());
                let found = tokio::time::timeout(PROBE_TIMEOUT, probe(&state.requests(), &key)).await;
                found.unwrap_or_else(|_| {
                    Err(StoreError::Failed(format!(
                        "{} did not respond within {} s: check the network and weir.remote.storage.endpoint",
                        state.inputs.location,
                        PROBE_TIMEOUT.as_secs()
                    )))
                })
            });
            (task.map(|joined| joined.map_err(ended)?).boxed().shared(), Instant::now())
        };
        latest.get_or_insert_with(start).0.clone()
    }
}

impl State {
    /// Uses new credentials if the file has changed. If it has become unusable, the previous ones stay in use.
    fn requests(&self) -> Requests {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.file.is_some() && current.read_at.elapsed() >= REREAD_INTERVAL {
            current.read_at = Instant::now();
            if let Some(file) = self.inputs.read_file().ok().filter(|file| *file != current.file) {
                match self.inputs.build(file.as_deref()) {
                    Ok(client) => {
                        tracing::info!("reloaded weir.remote.storage.credentials.file");
                        current.client = Arc::new(client);
                    }
                    Err(why) => {
                        tracing::warn!("keeping the previous credentials for the object store: {why}")
                    }
                }
                current.file = file;
            }
        }
        Requests { client: Arc::clone(&current.client), prefix: self.inputs.location.prefix.clone() }
    }
}

impl ObjectStore for Remote {
    fn location(&self) -> String {
        self.state.inputs.location.to_string()
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object> {
        let key = key.to_owned();
        self.run(|requests| async move { requests.get(&key, range).await })
    }

    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version> {
        let key = key.to_owned();
        Box::pin(async move {
            let conditions = match condition {
                Condition::Always => Conditions::Enforced,
                _ => self.conditions().await?,
            };
            let put = move |requests: Requests| async move {
                if conditions == Conditions::EnforcedIfPresent && matches!(condition, Condition::Unchanged(_))
                {
                    requests.get(&key, None).await.map_err(missing_is_changed)?;
                }
                requests.put(&key, bytes, condition).await
            };
            self.run(put).await
        })
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>> {
        Box::pin(async move { Ok(Box::new(Multipart::new(self.clone(), key)) as Box<dyn Parts>) })
    }

    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.run(|requests| async move {
            let copied = requests.client.store.copy(&requests.path(&from)?, &requests.path(&to)?).await;
            copied.map_err(requests.explain(&from))
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        let keys = keys.to_vec();
        self.run(|requests| async move { requests.delete(&keys).await })
    }

    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        let dir = dir.to_owned();
        self.run(|requests| async move {
            let path = requests.path(&dir)?;
            let objects: Vec<_> = requests
                .client
                .store
                .list(Some(&path))
                .try_collect()
                .await
                .map_err(requests.explain(&dir))?;
            // The library reports the marker object of a folder, `dir/`, as `dir`.
            let listed = objects.iter().filter(|object| object.location != path).filter_map(|object| {
                let key = object.location.as_ref().strip_prefix(&requests.prefix)?;
                (!key.starts_with(OWN_PREFIX))
                    .then(|| Listed { key: key.to_owned(), size_bytes: object.size })
            });
            Ok(listed.collect())
        })
    }

    fn list_dirs<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<String>> {
        let dir = dir.to_owned();
        self.run(|requests| async move {
            let listed = requests.client.store.list_with_delimiter(Some(&requests.path(&dir)?)).await;
            let dirs = listed.map_err(requests.explain(&dir))?.common_prefixes;
            Ok(dirs.iter().filter_map(|dir| dir.filename().map(str::to_owned)).collect())
        })
    }
}

fn missing_is_changed(error: StoreError) -> StoreError {
    match error {
        StoreError::NotFound(key) => StoreError::Changed(key),
        error => error,
    }
}

impl Requests {
    pub(crate) fn path(&self, key: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{key}", self.prefix))
            .map_err(|_| StoreError::Failed(format!("{key:?} is not a valid key of an object")))
    }

    pub(crate) fn explain(&self, key: &str) -> impl Fn(object_store::Error) -> StoreError + use<> {
        let (client, key) = (Arc::clone(&self.client), key.to_owned());
        move |error| client.explainer.explain(&key, &error)
    }

    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Object, StoreError> {
        let options = GetOptions { range: range.map(Into::into), ..Default::default() };
        let response =
            self.client.store.get_opts(&self.path(key)?, options).await.map_err(self.explain(key))?;
        if response.range.end - response.range.start > WHOLE_OBJECT_BYTES_MAX {
            return Err(StoreError::Failed(format!(
                "the object {key} in {} is larger than expected: restore it from a backup of the bucket",
                self.client.explainer.location
            )));
        }
        let version =
            Version { e_tag: response.meta.e_tag.clone(), generation: response.meta.version.clone() };
        Ok(Object { bytes: response.bytes().await.map_err(self.explain(key))?, version })
    }

    pub(crate) async fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> Result<Version, StoreError> {
        let mode = match condition {
            Condition::Always => PutMode::Overwrite,
            Condition::Absent => PutMode::Create,
            Condition::Unchanged(it) => {
                PutMode::Update(UpdateVersion { e_tag: it.e_tag, version: it.generation })
            }
        };
        let written = self.client.store.put_opts(&self.path(key)?, bytes.into(), mode.into()).await;
        let written = written.map_err(self.explain(key)).map_err(missing_is_changed)?;
        Ok(Version { e_tag: written.e_tag, generation: written.version })
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        let paths = keys.iter().map(|key| self.path(key)).collect::<Result<Vec<_>, _>>()?;
        let paths = futures_util::stream::iter(paths.into_iter().map(Ok).collect::<Vec<_>>());
        let mut results = self.client.store.delete_stream(paths.boxed());
        while let Some(result) = results.next().await {
            match result.map_err(self.explain("")) {
                Ok(_) | Err(StoreError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
