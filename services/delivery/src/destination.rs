//! What the runner needs from a destination, and what a destination gets from the node.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bucket::Bucket;
use futures_util::future::BoxFuture;
use host::Host;

use crate::allowed::{AllowError, AllowedDestinations};
use crate::batch::{Batch, Plan, Record};
use crate::destinations::Routes;
use crate::function::Function;

/// Encodes, sends and classifies the result. The runner batches, retries, writes dead letters and commits.
pub trait Destination: Send {
    /// Checks the address, the credentials and the permissions, and changes no data.
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Refuses declared types and keys that an existing table would not get, and types that would round its values.
    fn check_declarations(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Writes the batch so that a repetition has no effect and returns the same rejections, also if an earlier attempt
    /// is still running in another process. The future may be dropped at any time. Each request has a time-out.
    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>>;

    /// Names an object or commit of the latest `write`, for users.
    fn written_place(&self) -> Option<String> {
        None
    }

    /// Takes the path of `write` as far as it can without a lasting change, and reports all rejections.
    fn preview<'a>(&'a mut self, _: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(std::future::ready(Ok(Forecast::default())))
    }

    /// Gets the records that the transform and the destination have rejected, before they become dead letters. A
    /// repetition has no effect.
    fn write_errors<'a>(
        &'a mut self,
        _: &'a Plan,
        _: [&'a [(&Record, &String)]; 2],
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// After a failed `write`: rejects the records of the failed request, so that the next `write` continues after them.
    /// False if the destination cannot know which records have arrived.
    fn reject_request(&mut self, _reason: &str) -> bool {
        false
    }

    /// It gets each batch with the records as they were before the transform.
    fn backup(&mut self) -> Option<&mut Box<dyn Destination>> {
        None
    }

    /// Fails with `Failure::Behind` if batches before `next` are lost. The runner calls it while it has no records.
    fn check<'a>(&'a mut self, _next: &'a Plan) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Work between batches, such as compaction. The runner calls it about once a minute.
    fn maintain(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The runner calls a function for each partition separately, and uses `write` only to resend dead letters.
    fn function(&self) -> Option<Arc<Function>> {
        None
    }

    /// With routes, the runner opens a destination for each topic and table, and does not write to this one.
    fn routes(&self) -> Option<Arc<Routes>> {
        None
    }
}

/// What a batch would do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// Those of the table after the batch. Empty if the destination has none.
    pub columns: Vec<ForecastColumn>,
    pub rejections: Vec<Rejection>,
    /// What else the user should know, such as values that would go to the overflow column.
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForecastColumn {
    pub name: String,
    /// In the words of the destination.
    pub kind: String,
    /// The batch would add or widen it.
    pub is_changed: bool,
}

/// A record that the destination does not store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// In `Batch::records`.
    pub index: usize,
    pub reason: String,
}

impl Rejection {
    /// For a sparse batch whose table is missing and cannot be created. A failure would stop the other tables.
    pub fn of_all(batch: &Batch, reason: &str) -> Vec<Rejection> {
        let count = if batch.stops_at_rejection { 1 } else { usize::MAX };
        (0..batch.records.len())
            .take(count)
            .map(|index| Rejection { index, reason: reason.to_owned() })
            .collect()
    }
}

/// Why a batch was not written completely. The runner repeats it without end. The texts contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// An outage, a time-out, or throttling without a time.
    #[error("{0}")]
    Unavailable(String),
    /// A person must act, for example on wrong credentials or a missing table.
    #[error("{0}")]
    Refused(String),
    /// The server has said how long to wait.
    #[error("{0}")]
    Throttled(String, Duration),
    /// The destination has lost committed batches. The runner goes back to these offsets, under a new delivery id.
    #[error("{0}")]
    Behind(String, BTreeMap<i32, i64>),
}

/// Why an object store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error(transparent)]
    NotAllowed(#[from] AllowError),
    #[error(
        "with node.credentials, a delivery cannot select the encryption; make it the default of the bucket"
    )]
    Encryption,
    /// The client of the store rejects the URL or the credentials.
    #[error("{0}")]
    Open(String),
}

/// Opens the object store at a URL with the given credentials, which have the names of the cloud's environment
/// variables. Without any, it uses those of the delivery.
pub type OpenBucket =
    Arc<dyn Fn(&str, &BTreeMap<String, String>) -> Result<Bucket, StoreError> + Send + Sync>;

/// Each destination has a function `open(url: &str, options: &mut Options, context: &Context)`, which does no I/O.
#[derive(Clone)]
pub struct Context {
    /// Its threads serve only deliveries, so a destination may compute on them.
    pub host: Host,
    /// The name of the delivery.
    pub name: String,
    pub allowed: Arc<AllowedDestinations>,
    /// The trusted certificates of the machine.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub open_bucket: OpenBucket,
    pub pools: Arc<Pools>,
}

/// What the tables of one task share, such as connections and tokens.
#[derive(Default)]
pub struct Pools(host::Mutex<Vec<(String, Arc<dyn Any + Send + Sync>)>>);

impl Pools {
    /// The first value of this type that was offered with this key.
    pub fn share<T: Any + Send + Sync>(&self, key: &str, offered: T) -> Arc<T> {
        let mut all = self.0.lock();
        let known = all.iter().filter(|it| it.0 == key).find_map(|it| Arc::clone(&it.1).downcast().ok());
        known.unwrap_or_else(|| {
            let shared = Arc::new(offered);
            all.push((key.to_owned(), Arc::<T>::clone(&shared)));
            shared
        })
    }
}
