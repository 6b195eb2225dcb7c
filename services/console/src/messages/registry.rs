//! Loads schemas from the built-in or an external registry, and limits how long a page waits for them.
//!
//! **Invariant:** each request loads the texts of a schema and its references with its user's permissions. The cache
//! only saves parsing equal texts again.
//!
//! A lookup runs in a task of its own. If a page gives up, the next one finds the result.

mod external;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use admin::registry::{Deleted, RegistryClient, RegistryError, Resolved, Version};
use axum::http::{Request, Response, StatusCode};
use bytes::Bytes;
use futures_util::FutureExt;
use host::Mutex;
use schemas::framing::SchemaId;
use schemas::{Origin, Schema};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::decode::{Evidence, Part, Schemas};
use crate::prelude::*;
use crate::workers;
use external::External;

const CACHED_MAX: usize = 256;
/// The limits of a schema together with its references.
const SOURCE_BYTES_MAX: usize = 1 << 20;
const REFERENCES_MAX: usize = 100;
/// Binary data can look like any number of schema ids. Weak evidence has its own limit, so it cannot use up the other.
const LOOKUPS_PER_PAGE_MAX: [usize; 2] = [32, 8];
const RUNNING_LOOKUPS_MAX: usize = 256;
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(10);
const TIMED_OUT: &str = "the schema registry did not respond in time";
const NO_REGISTRY: &str =
    "this node has no schema registry; set `weir.registry.address` or `weir.console.schema.registry.url`";

type Found = Result<Arc<Schema>, String>;

struct Lookups {
    running: Semaphore,
    /// The schemas with their texts, the oldest first.
    parsed: Mutex<VecDeque<(Resolved, Arc<Schema>)>>,
}

impl Default for Lookups {
    fn default() -> Lookups {
        Lookups { running: Semaphore::new(RUNNING_LOOKUPS_MAX), parsed: Mutex::default() }
    }
}

/// The registry with the user's permissions, or None if there is none. An external registry can only be read.
pub(crate) fn of(visit: &Visit) -> Option<RegistryClient> {
    client(visit, false)
}

pub(crate) fn is_external(visit: &Visit) -> bool {
    !visit.request().console.config.registry_urls.is_empty()
}

fn client(visit: &Visit, uses_cache: bool) -> Option<RegistryClient> {
    if is_external(visit) {
        let external = External { visit: visit.clone(), uses_cache };
        return Some(RegistryClient::local(move |request| external.clone().send(request).map(to_response)));
    }
    let console = Arc::clone(&visit.request().console);
    let user = visit.user().clone();
    let address = visit.address();
    console.registry.as_ref().filter(|registry| (registry.is_in_use)())?;
    Some(RegistryClient::local(move |request: Request<Bytes>| {
        (console.registry.as_ref().expect("it was checked above").call)(user.clone(), address, request)
    }))
}

fn to_response(reply: Result<(StatusCode, Bytes), String>) -> Response<Bytes> {
    let failure = |why| (StatusCode::BAD_GATEWAY, json!({ "message": why }).to_string().into());
    let (status, body) = reply.unwrap_or_else(failure);
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

/// The schemas for one request. The result blocks, so only jobs of `workers::run` may call it.
pub(crate) fn schemas(visit: &Visit, topic: &str) -> Box<Schemas> {
    let subjects = Part::BOTH.map(|part| part.subject(topic));
    let visit = visit.clone();
    let runtime = Handle::current();
    let mut lookups_left = LOOKUPS_PER_PAGE_MAX;
    let mut wait_left = visit.request().wait();
    let mut known = Part::BOTH.map(|_| BTreeMap::<SchemaId, Found>::new());
    Box::new(move |part: Part, id, evidence: Evidence| {
        let known = &mut known[part as usize];
        let subject = &subjects[part as usize];
        if let Some(found) = known.get(&id) {
            return found.clone();
        }
        let left = &mut lookups_left[evidence as usize];
        *left = left.checked_sub(1).ok_or("the records name too many schemas")?;
        let clock = visit.host().clock();
        let began = clock.now();
        let found = runtime.block_on(async { clock.timeout(wait_left, load(&visit, id, subject)).await });
        wait_left = wait_left.saturating_sub(clock.now() - began);
        known.entry(id).or_insert(found.unwrap_or_else(|_| Err(TIMED_OUT.to_owned()))).clone()
    })
}

/// The lookup starts immediately, and continues if the future is dropped. Each context of a registry has its own ids,
/// and `subject` selects the context.
pub(crate) fn load(visit: &Visit, id: SchemaId, subject: &str) -> impl Future<Output = Found> + use<> {
    let host = visit.host();
    let visit = visit.clone();
    let subject = subject.to_owned();
    let lookup = async move {
        let lookups = visit.shared::<Lookups>();
        let _permit = lookups.running.try_acquire().map_err(|_| TIMED_OUT)?;
        let found = visit.host().clock().timeout(LOOKUP_TIME_MAX, lookups.load(&visit, id, &subject)).await;
        found.map_err(|_| TIMED_OUT)?
    };
    let lookup = lookup.boxed().shared();
    host.spawn_isolated("schema lookup", lookup.clone());
    lookup
}

/// The id, the number and the schema of the newest version of a subject. None if there is no such subject.
pub(crate) async fn latest(
    visit: &Visit,
    subject: &str,
) -> Result<Option<(SchemaId, i32, Arc<Schema>)>, String> {
    let Some(registry) = of(visit) else { return Ok(None) };
    let found = match registry.version(subject, Version::Latest, Deleted::Hidden).await {
        Err(error) if error.is_not_found() => return Ok(None),
        found => found.map_err(explain)?,
    };
    let id = SchemaId::Number(found.id);
    Ok(Some((id, found.version, load(visit, id, subject).await?)))
}

/// A valid message as JSON. `message` is the name of a Protobuf message.
pub(crate) async fn sample(
    visit: &Visit,
    id: SchemaId,
    subject: &str,
    message: Option<String>,
) -> Result<String, Problem> {
    let schema = load(visit, id, subject).await?;
    let sample = workers::run(visit, move || schema.sample(message.as_deref())).await?;
    sample.map_err(|why| Problem::invalid(format!("Cannot make a sample for {subject}: {why}.")))
}

impl Lookups {
    async fn load(&self, visit: &Visit, id: SchemaId, subject: &str) -> Found {
        let loaded =
            client(visit, true).ok_or(NO_REGISTRY)?.load(id, Some(subject)).await.map_err(explain)?;
        let Resolved { definition, references } = &loaded;
        let size_bytes = definition.text.len() + references.iter().map(|it| it.text.len()).sum::<usize>();
        if references.len() > REFERENCES_MAX || size_bytes > SOURCE_BYTES_MAX {
            return Err("the schema is too large".to_owned());
        }
        let lock = || self.parsed.lock();
        let is_same = |other: &Resolved| other.definition == *definition && other.references == *references;
        if let Some((_, schema)) = lock().iter().find(|(other, _)| is_same(other)) {
            return Ok(Arc::clone(schema));
        }
        let (schema, loaded) =
            workers::run_urgent(visit, move || (loaded.parse(Origin::Stored), loaded)).await?;
        let schema = Arc::new(schema.map_err(|error| error.to_string())?);
        let mut parsed = lock();
        if parsed.len() >= CACHED_MAX {
            parsed.pop_front();
        }
        parsed.push_back((loaded, Arc::clone(&schema)));
        Ok(schema)
    }
}

fn explain(error: RegistryError) -> String {
    match error {
        _ if error.is_not_found() => "the registry does not have this schema".to_owned(),
        _ if error.is_denied() => {
            "you need the DESCRIBE permission on a topic that uses this schema, and for its references"
                .to_owned()
        }
        RegistryError::Rejected { message, .. } => message,
        _ => error.to_string(),
    }
}
