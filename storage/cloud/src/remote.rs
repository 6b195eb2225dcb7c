//! A bucket of S3, Google Cloud Storage or Azure as an object store.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bucket::{Condition, Listed, Object, ObjectStore, Parts, Pieces, StoreError, StoreFuture, Version};
use bytes::Bytes;
use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::{BoxStream, Fuse, try_unfold};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use host::{Entropy, Mutex};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStoreExt, PutMode, PutPayload, UpdateVersion};

use crate::budget::Budget;
use crate::client::{Client, Inputs};
use crate::failure::{Cause, Failure};
use crate::multipart::Multipart;
use crate::probe::{Conditions, probe};
use crate::retry::RetryPolicy;
use crate::threads::{Threads, ended};
use crate::{Caller, OWN_PREFIX, WHOLE_OBJECT_BYTES_MAX};

/// How often the credentials file is compared with the text that the client was built from.
const REREAD_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
/// All conditional writes return the error of a probe for this long. Thousands of partitions may be waiting.
const PROBE_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 1 });
const COPY_POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 1 } else { 1000 });
const COPY_STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Each piece of a download is handed to another thread and written. Small pieces stay in the processor's cache.
const PIECE_BYTES: usize = 512 << 10;

type Body = Fuse<BoxStream<'static, Result<Bytes, StoreError>>>;
type Probe = Shared<BoxFuture<'static, Result<Conditions, StoreError>>>;

#[derive(Clone)]
pub(crate) struct Remote {
    state: Arc<State>,
    pub(crate) threads: Arc<Threads>,
    pub(crate) budget: Budget,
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
    pub(crate) fn new(
        inputs: Inputs,
        threads: Arc<Threads>,
        budget: Budget,
        entropy: Entropy,
    ) -> Result<Remote, String> {
        let file = inputs.read_file()?;
        let client = Arc::new(inputs.build(file.as_deref())?);
        let current = Mutex::new(Current { client, file, read_at: Instant::now() });
        let state = Arc::new(State { inputs, entropy, current, probe: Mutex::new(None) });
        Ok(Remote { state, threads, budget })
    }

    pub(crate) fn run<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        policy: RetryPolicy,
        request: impl FnOnce(Requests) -> F + Send + 'static,
    ) -> StoreFuture<'static, T> {
        let Remote { state, threads, .. } = self.clone();
        let request = state.policy(policy).scope(async move { request(state.requests()).await });
        Box::pin(async move { threads.run(request).await })
    }

    /// Starts a probe unless one is running or has succeeded. It continues if its callers are cancelled.
    fn conditions(&self) -> Probe {
        let mut latest = self.state.probe.lock_anyway();
        let is_stale = |(probe, at): &(Probe, Instant)| {
            matches!(probe.peek(), Some(Err(_))) && at.elapsed() >= PROBE_INTERVAL
        };
        latest.take_if(|latest| is_stale(latest));
        let start = || {
            let state = Arc::clone(&self.state);
            let task = self.threads.handle().spawn(async move {
                let key = format!("{OWN_PREFIX}probe-{:016x}", state.entropy.u64());
                state.policy(RetryPolicy::Write).scope(probe(&state.requests(), &key)).await
            });
            (task.map(|joined| joined.map_err(ended)?).boxed().shared(), Instant::now())
        };
        latest.get_or_insert_with(start).0.clone()
    }
}

impl State {
    fn policy(&self, of_broker: RetryPolicy) -> RetryPolicy {
        match self.inputs.caller {
            Caller::Broker | Caller::Delivery => of_broker,
            Caller::Command => of_broker.max(RetryPolicy::Command),
        }
    }

    /// Uses new credentials if the file has changed. If it has become unusable, the previous ones stay in use.
    fn requests(&self) -> Requests {
        let mut current = self.current.lock_anyway();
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

    fn detects_stalls(&self) -> bool {
        true
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object> {
        let key = key.to_owned();
        self.run(RetryPolicy::Brief, |requests| async move { requests.get(&key, range).await })
    }

    fn get_pieces<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreFuture<'a, Pieces> {
        let (remote, key) = (self.clone(), key.to_owned());
        self.run(RetryPolicy::Brief, |requests| async move {
            let body = requests.begin_get(&key, Some(range)).await?.into_stream();
            let body = body.map_err(requests.explain(&key)).boxed().fuse();
            let policy = remote.state.policy(RetryPolicy::Brief);
            let next = move |body| {
                let threads = Arc::clone(&remote.threads);
                async move { threads.run(policy.scope(next_piece(body))).await }
            };
            Ok(try_unfold(body, next).fuse().boxed())
        })
    }

    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version> {
        let key = key.to_owned();
        Box::pin(async move {
            let conditions = match condition {
                Condition::Always => Conditions::default(),
                _ => self.conditions().await?,
            };
            let put = move |requests: Requests| async move {
                if conditions.ignores_if_match_if_missing && matches!(condition, Condition::Unchanged(_)) {
                    requests.check_presence(&key).await.map_err(missing_is_changed)?;
                }
                requests.put(&key, bytes.into(), conditions.adapt(condition)).await
            };
            self.run(RetryPolicy::Write, put).await
        })
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>> {
        Box::pin(async move {
            let budget = self.budget.clone();
            let admission = self.threads.run(async move { Ok(budget.admit().await) }).await?;
            Ok(Box::new(Multipart::new(self.clone(), key, admission)) as Box<dyn Parts>)
        })
    }

    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()> {
        let (from, to) = (from.to_owned(), to.to_owned());
        self.run(RetryPolicy::Write, |requests| async move { requests.copy(&from, &to).await })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        let keys = keys.to_vec();
        self.run(RetryPolicy::Brief, |requests| async move { requests.delete(&keys).await })
    }

    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        let dir = dir.to_owned();
        self.run(RetryPolicy::Brief, |requests| async move {
            let path = requests.path(&dir)?;
            let objects: Vec<_> = requests
                .client
                .store()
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
        self.run(RetryPolicy::Brief, |requests| async move {
            let listed = requests.client.store().list_with_delimiter(Some(&requests.path(&dir)?)).await;
            let dirs = listed.map_err(requests.explain(&dir))?.common_prefixes;
            Ok(dirs.iter().filter_map(|dir| dir.filename().map(str::to_owned)).collect())
        })
    }
}

/// Returns the next piece and the rest of the body, or None at its end.
async fn next_piece(mut body: Body) -> Result<Option<(Vec<Bytes>, Body)>, StoreError> {
    let (mut piece, mut bytes) = (Vec::new(), 0);
    while bytes < PIECE_BYTES
        && let Some(part) = body.try_next().await?
    {
        bytes += part.len();
        piece.push(part);
    }
    Ok((bytes > 0).then_some((piece, body)))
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
        let client = Arc::clone(&self.client);
        let key = key.to_owned();
        move |error| client.explainer.explain(&key, &error)
    }

    async fn begin_get(&self, key: &str, range: Option<Range<u64>>) -> Result<GetResult, StoreError> {
        let options = GetOptions { range: range.map(Into::into), ..Default::default() };
        self.client.store().get_opts(&self.path(key)?, options).await.map_err(self.explain(key))
    }

    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Object, StoreError> {
        let response = self.begin_get(key, range).await?;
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

    /// Reads one byte. The response to HEAD would not distinguish a missing object from a missing bucket.
    async fn check_presence(&self, key: &str) -> Result<(), StoreError> {
        match self.client.store().get_range(&self.path(key)?, 0..1).await {
            // An empty object has no such byte.
            Err(error) if Failure::of(&error).and_then(Failure::code) == Some("InvalidRange") => Ok(()),
            read => read.map(drop).map_err(self.explain(key)),
        }
    }

    /// Azure may finish a copy after its response. The properties of the target then show the result.
    async fn copy(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let store = self.client.store();
        let target = self.path(to)?;
        let mut result = store.copy(&self.path(from)?, &target).await;
        let mut progress = String::new();
        let mut progressed_at = Instant::now();
        while let Some(Cause::PendingCopy(now)) =
            result.as_ref().err().and_then(Failure::of).map(|it| &it.cause)
        {
            if *now != progress {
                (progress, progressed_at) = (now.clone(), Instant::now());
            } else if progressed_at.elapsed() >= COPY_STALL_TIMEOUT {
                break;
            }
            tokio::time::sleep(COPY_POLL_INTERVAL).await;
            result = store.head(&target).await.map(drop);
        }
        result.map_err(self.explain(from))
    }

    pub(crate) async fn put(
        &self,
        key: &str,
        payload: PutPayload,
        condition: Condition,
    ) -> Result<Version, StoreError> {
        let mode = match condition {
            Condition::Always => PutMode::Overwrite,
            Condition::Absent => PutMode::Create,
            Condition::Unchanged(it) => {
                PutMode::Update(UpdateVersion { e_tag: it.e_tag, version: it.generation })
            }
        };
        let path = self.path(key)?;
        let store = self.client.store();
        let mut written = store.put_opts(&path, payload.clone(), mode.clone().into()).await;
        if let Some(other) = written.as_ref().err().and_then(|error| self.client.alternative(store, error)) {
            let again = other.put_opts(&path, payload, mode.into()).await;
            // A failed condition also shows that the store accepts this form.
            if again.as_ref().err().and_then(Failure::of).is_none() {
                self.client.prefer(other);
                written = again;
            }
        }
        let written = written.map_err(self.explain(key)).map_err(missing_is_changed)?;
        Ok(Version { e_tag: written.e_tag, generation: written.version })
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        let paths = keys.iter().map(|key| self.path(key)).collect::<Result<Vec<_>, _>>()?;
        let paths = futures_util::stream::iter(paths.into_iter().map(Ok).collect::<Vec<_>>());
        let mut results = self.client.store().delete_stream(paths.boxed());
        while let Some(result) = results.next().await {
            match result.map_err(self.explain("")) {
                Ok(_) | Err(StoreError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
