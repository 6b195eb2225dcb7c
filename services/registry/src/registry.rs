//! The registry of one broker, and what other parts of the node may ask of it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Request, Response};
use bytes::Bytes;
use gateway::ImageSource;
use host::{Host, Instant};
use metadata::acls::Authorizer;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use schemas::Schema;
use schemas::compatibility::Level;
use schemas::framing::SchemaId;
use security::AuditLog;
use tokio::sync::Semaphore;
use wire::{BoxFuture, Principal};

use crate::cache::ParsedCache;
use crate::catalog::Catalog;
use crate::parser::Parser;
use crate::permissions::Permissions;
use crate::topic::{Follower, SharedState, TOPIC, Writer};
use crate::workers::{Threads, Workers};
use crate::{RegistryError, StoredSchema, api, subject};

const WORKERS: usize = 2;
/// The texts of the parsed schemas that the REST API keeps, with their references.
const CACHED_TEXT_BYTES_MAX: usize = 4 << 20;
/// The memory of the schemas that validation keeps.
const VALIDATION_BYTES_MAX: usize = 512 << 20;
const WAITING_CHANGES_MAX: usize = 1024;
/// How long a request waits for the newest records if the ones in memory are not enough.
pub(crate) const CATCH_UP_WAIT: Duration = Duration::from_secs(10);
/// No comparison starts after this time.
const JOB_TIME_MAX: Duration = Duration::from_secs(10);

type CreateTopics =
    dyn Fn(CreateTopicsRequest) -> BoxFuture<'static, Result<CreateTopicsResponse, String>> + Send + Sync;

/// What the registry needs from the broker in its process.
pub struct RegistryContext {
    pub cluster_id: String,
    pub image: ImageSource,
    /// Whether the broker has the current metadata and serves clients.
    pub is_ready: Box<dyn Fn() -> bool + Send + Sync>,
    /// Sends the request to the active controller once, in the name of the broker.
    pub create_topics: Box<CreateTopics>,
    pub replication_factor: i16,
    pub authorizer: Authorizer,
    pub audit_log: Option<Arc<AuditLog>>,
    /// Whether this node has `weir.registry.address`.
    pub is_served: bool,
    /// `weir.registry.compatibility.level`
    pub default_level: Level,
    pub threads: Threads,
}

pub struct Registry {
    pub(crate) host: Host,
    pub(crate) context: Arc<RegistryContext>,
    pub(crate) state: SharedState,
    pub(crate) follower: Arc<Follower>,
    pub(crate) writer: Writer,
    pub(crate) workers: Workers,
    /// Producers wait for these, so they do not queue behind the requests of the REST API.
    validation_workers: Workers,
    cache: Arc<ParsedCache>,
    /// Requests of the REST API do not evict the schemas of producers.
    validation_cache: Arc<ParsedCache>,
    /// Limits the changes that wait for their turn.
    pub(crate) changes: Arc<Semaphore>,
}

impl Registry {
    /// Starts no task and opens no connection. `connect` creates a client with the rights of the node.
    pub fn new(host: &Host, context: RegistryContext, connect: impl Fn() -> admin::Client) -> Arc<Registry> {
        let context = Arc::new(context);
        let state = SharedState::default();
        state.write().catalog = Catalog::new(context.default_level);
        // A broker responds in order, so reads have their own connections.
        let follower = Arc::new(Follower::new(host, &context, connect().cluster, &state));
        Arc::new(Registry {
            host: host.clone(),
            writer: Writer::new(&context, connect(), &follower, &state),
            workers: Workers::new(host, context.threads, WORKERS),
            validation_workers: Workers::new(host, context.threads, 1),
            cache: ParsedCache::new(CACHED_TEXT_BYTES_MAX),
            validation_cache: ParsedCache::new(VALIDATION_BYTES_MAX),
            changes: Arc::new(Semaphore::new(WAITING_CHANGES_MAX)),
            follower,
            context,
            state,
        })
    }

    /// The REST API for a user who is already authenticated. It applies that user's ACLs.
    pub async fn call(
        self: Arc<Self>,
        user: Principal,
        address: IpAddr,
        request: Request<Bytes>,
    ) -> Response<Bytes> {
        let (head, body) = request.into_parts();
        let permissions = Permissions::new(&self.context, user, address);
        api::respond(&self, permissions, &head, body)
            .await
            .into_response(&head.headers)
            .map(api::Body::collect)
    }

    /// Whether this node serves the registry, or the cluster has its topic.
    pub fn is_in_use(&self) -> bool {
        self.context.is_served || (self.context.image)().topics.by_name(&TOPIC).is_some()
    }

    /// The schema, if the subject has a version with this id. Soft-deleted versions count. Reads only memory.
    pub fn find(&self, subject: &str, id: SchemaId) -> Option<Arc<StoredSchema>> {
        let state = self.state.read();
        let catalog = &state.catalog;
        let subject = state.catalog.resolve_alias(subject.to_owned());
        let mut schemas = with_id(catalog, subject::split(&subject).0, id).filter(|_| state.is_loaded);
        schemas.find(|schema| catalog.version_with(&subject, schema).is_some()).cloned()
    }

    /// Like `find`, for any subject of the default context.
    pub fn find_id(&self, id: SchemaId) -> Option<Arc<StoredSchema>> {
        let state = self.state.read();
        with_id(&state.catalog, "", id).find(|_| state.is_loaded).cloned()
    }

    /// Changes whenever the state in memory changes.
    pub fn revision(&self) -> u64 {
        self.state.read().revision
    }

    /// Reads all changes that were acknowledged before the call. From then on, this node follows the topic.
    /// Concurrent calls share their requests, and cancellation is safe.
    pub async fn catch_up(self: &Arc<Self>) -> Result<(), RegistryError> {
        self.follower.catch_up(self.after(CATCH_UP_WAIT)).await
    }

    /// The schema after `Schema::shrink_to_checks`.
    /// Parses on another thread, and caches the result even if the future is dropped.
    pub async fn parsed(&self, schema: &Arc<StoredSchema>) -> Result<Arc<Schema>, RegistryError> {
        if let Some(parsed) = self.parsed_now(schema) {
            return Ok(parsed);
        }
        let parser = self.parser();
        let schema = Arc::clone(schema);
        let cache = Arc::clone(&self.validation_cache);
        self.validation_workers.run(move || parser().for_checks(&schema, &cache)).await
    }

    /// The result of `parsed`, if it is in the cache.
    pub fn parsed_now(&self, schema: &Arc<StoredSchema>) -> Option<Arc<Schema>> {
        self.validation_cache.get(schema)
    }

    /// Runs a job that parses schemas.
    pub(crate) async fn with_parser<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Parser) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let parser = self.parser();
        self.workers.run(move || job(&parser())).await
    }

    /// The time limit starts when the job creates the parser.
    fn parser(&self) -> impl FnOnce() -> Parser + Send + 'static {
        let state = self.state.clone();
        let cache = Arc::clone(&self.cache);
        let clock = self.host.clock().clone();
        move || Parser { state, cache, deadline: clock.now() + JOB_TIME_MAX, clock }
    }

    pub(crate) fn after(&self, wait: Duration) -> Instant {
        self.host.clock().now() + wait
    }
}

/// An import can give one content several ids, and so one GUID several schemas.
pub(crate) fn with_id<'a>(
    catalog: &'a Catalog,
    context: &str,
    id: SchemaId,
) -> impl Iterator<Item = &'a Arc<StoredSchema>> + use<'a> {
    match id {
        SchemaId::Number(id) => Vec::from_iter(catalog.schema(context, id)),
        SchemaId::Guid(guid) => catalog.with_guid(context, guid).collect(),
    }
    .into_iter()
}
