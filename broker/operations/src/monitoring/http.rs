//! The HTTP endpoints for operators.
//!
//! ```text
//!   /metrics         Prometheus metrics
//!   /metrics/msk     lag under Amazon MSK's names
//!   /healthz         the process responds
//!   /readyz          the node serves clients
//!   /readyz/in-sync  the next node may also be restarted (replication/departure.rs)
//!   all other paths  the web console, which a higher crate provides
//! ```
//!
//! The three probes reveal nothing about the cluster and need no token.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use broker::start_error::StartError;
use futures_util::stream;
use host::Host;
use metrics::exposition::{Pages, ReaderGone};
use prometheus::{Registry, TEXT_FORMAT};
use protocol::bounds;
use replica::cluster::metadata_cache::MetadataCache;
use security::console::HttpPeer;
use security::{NodeCertificates, NodeSecurity, is_same_secret};
use settings::http_config::HttpConfig;
use tokio::sync::{Semaphore, mpsc};
use web::{Listener, ListenerOptions, Mounts, Peer, Tls};
use wire::{BoxFuture, LiveSecurity};

use crate::monitoring::collect::{self, QuorumSource, Sources};

/// The listener name for settings with the prefix `listener.name.http.`.
pub(crate) const LISTENER: &str = "HTTP";

type ConsoleHandler = Box<dyn Fn(HttpPeer, Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// The bound HTTP port of a node.
#[derive(Clone)]
pub struct HttpPort {
    pub address: SocketAddr,
    pub mounts: Mounts,
    /// `/metrics` includes the metrics that are registered here. Their names should start with `weir_`.
    ///
    /// The `prometheus` crate's `*Vec` types with several labels can merge two series, because they hash the label
    /// values without a separator. Its encoder panics on untyped metrics.
    pub registry: Registry,
    security: Option<LiveSecurity>,
}

impl HttpPort {
    /// Passes all requests without another route to `console`. Call it only once.
    pub fn serve_console(&self, console: ConsoleHandler) {
        let console = Arc::new(console);
        let security = self.security.clone();
        let respond = move |Extension(peer): Extension<Peer>, request: Request| {
            console(http_peer(&peer, security.as_ref()), request)
        };
        self.mounts.mount(Router::new().fallback(respond));
    }
}

fn http_peer(peer: &Peer, security: Option<&LiveSecurity>) -> HttpPeer {
    let tls = if peer.is_tls { security.cloned() } else { None };
    HttpPeer { address: peer.address, tls, certificates: peer.certificates.to_vec() }
}

/// A port that is bound but not served yet.
pub(crate) struct Bound {
    listener: Listener,
    port: HttpPort,
    config: HttpConfig,
}

/// Binds the port, and loads the certificate if TLS is enabled.
pub(crate) async fn bind(
    host: &Host,
    wanted: Option<&HttpConfig>,
    security: &mut NodeSecurity,
    registry: &Registry,
) -> Result<Option<Bound>, StartError> {
    let Some(config @ HttpConfig { address, is_chosen, protocol, .. }) = wanted else { return Ok(None) };
    let security = security.listener(LISTENER, *protocol)?;
    let tls = security.clone().map(|security| Tls {
        config: Box::new(move || security.tls()),
        is_optional: config.accepts_plaintext,
    });
    let listener = match Listener::bind(host, address, ListenerOptions { tls, has_http2: false }).await {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && !is_chosen => {
            logging::warn!( %address, "HTTP is disabled because the default weir.http.address is in use");
            return Ok(None);
        }
        listener => listener.map_err(|source| StartError::Http { address: address.clone(), source })?,
    };
    let port = HttpPort {
        address: listener.local_addr(),
        mounts: listener.mounts().clone(),
        registry: registry.clone(),
        security,
    };
    Ok(Some(Bound { listener, port, config: config.clone() }))
}

/// Serves HTTP on a node without a broker. `properties` holds all of `server.properties`.
///
/// # Errors
/// If the address cannot be bound or the certificate is unusable.
pub async fn serve_controller(
    host: &Host,
    config: &HttpConfig,
    node_id: i32,
    properties: BTreeMap<String, String>,
    (certificates, quorum): (NodeCertificates, QuorumSource),
) -> Result<Option<HttpPort>, StartError> {
    // Dynamic settings apply only to brokers. Renewed certificates are reloaded from their files.
    let nothing = Arc::<MetadataCache>::default();
    let mut security = NodeSecurity::new(host, node_id, properties, nothing, None);
    security.share_certificates(certificates.clone());
    let registry = Registry::new();
    let Some(bound) = bind(host, Some(config), &mut security, &registry).await? else { return Ok(None) };
    let port = bound.port();
    let sources = Sources { broker: None, quorum: Arc::new(quorum.into()), certificates, registry };
    host.spawn("http security", security.keep());
    host.spawn("http", bound.serve(host.clone(), sources));
    Ok(Some(port))
}

/// Serves `/metrics` for a process that is not a node, until it exits.
///
/// # Errors
/// If the address cannot be bound.
pub async fn serve_metrics(
    host: &Host,
    address: &str,
    text: impl Fn() -> String + Clone + Send + Sync + 'static,
) -> Result<(), StartError> {
    let listener = Listener::bind(host, address, ListenerOptions::default()).await;
    let listener = listener.map_err(|source| StartError::Http { address: address.to_owned(), source })?;
    let metrics = move || {
        let text = text();
        std::future::ready(([(header::CONTENT_TYPE, TEXT_FORMAT)], text))
    };
    let router = Router::new().route("/metrics", get(metrics)).route("/healthz", get(|| async { "ok\n" }));
    listener.mounts().mount(router);
    host.spawn("http", listener.serve());
    Ok(())
}

/// Loads the HTTP certificate of a node without a broker, as at startup.
///
/// # Errors
/// If the certificate is unusable.
pub fn check_http_security(
    host: &Host,
    config: &HttpConfig,
    node_id: i32,
    properties: BTreeMap<String, String>,
) -> Result<NodeCertificates, StartError> {
    let nothing = Arc::<MetadataCache>::default();
    let mut security = NodeSecurity::new(host, node_id, properties, nothing, None);
    security.listener(LISTENER, config.protocol)?;
    Ok(security.certificates())
}

/// State shared by all HTTP requests.
#[derive(Clone)]
struct Site {
    host: Host,
    sources: Sources,
    /// Limits concurrent `/metrics` responses.
    scrapes: Arc<Semaphore>,
    token: Option<Arc<str>>,
    has_remote_metrics: bool,
    /// This node has been in sync since it started, at least once. Later lag is not caused by the restart.
    was_in_sync: Arc<AtomicBool>,
}

impl Site {
    /// Whether the node serves clients and no task is waiting to restart after a panic.
    fn is_ready(&self) -> bool {
        self.host.has_all_tasks() && self.sources.is_ready()
    }

    fn has_valid_token(&self, headers: &HeaderMap) -> bool {
        let Some(token) = &self.token else { return true };
        let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let sent = sent.and_then(|text| text.split_once(' '));
        sent.is_some_and(|(scheme, sent)| {
            scheme.eq_ignore_ascii_case("bearer") && is_same_secret(sent.trim(), token)
        })
    }
}

impl Bound {
    pub(crate) fn port(&self) -> HttpPort {
        self.port.clone()
    }

    pub(crate) async fn serve(self, host: Host, sources: Sources) {
        let scrapes = Arc::new(Semaphore::new(bounds::METRICS_SCRAPES_MAX));
        let router = Router::new()
            .route("/metrics", get(metrics))
            .route("/metrics/msk", get(msk_metrics))
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(readyz))
            .route("/readyz/in-sync", get(in_sync))
            .with_state(Site {
                host,
                sources,
                scrapes,
                token: self.config.token.map(Arc::from),
                has_remote_metrics: self.config.has_remote_metrics,
                was_in_sync: Arc::default(),
            });
        self.listener.mounts().mount(router);
        self.listener.serve().await;
    }
}

async fn metrics(State(site): State<Site>, peer: Extension<Peer>, headers: HeaderMap) -> Response {
    stream_metrics(site, &peer, &headers, |host, sources, pages| async move {
        collect::write(&host, &sources, pages).await
    })
}

async fn msk_metrics(State(site): State<Site>, peer: Extension<Peer>, headers: HeaderMap) -> Response {
    stream_metrics(site, &peer, &headers, |_, sources, pages| async move {
        collect::write_msk(&sources, pages).await
    })
}

/// Streams the text as it is generated. Slow clients are cut off, and excess concurrent requests are rejected.
fn stream_metrics<F>(
    site: Site,
    peer: &Peer,
    headers: &HeaderMap,
    write: impl FnOnce(Host, Sources, Pages) -> F,
) -> Response
where
    F: Future<Output = Result<(), ReaderGone>> + Send + 'static,
{
    if !site.has_remote_metrics && !http_peer(peer, None).is_loopback() {
        return (StatusCode::FORBIDDEN, "weir.http.remote.metrics.enable is false\n").into_response();
    }
    if !site.has_valid_token(headers) {
        let wanted = [(header::WWW_AUTHENTICATE, "Bearer")];
        return (StatusCode::UNAUTHORIZED, wanted, "weir.http.token is required\n").into_response();
    }
    let Ok(permit) = Arc::clone(&site.scrapes).try_acquire_owned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many concurrent metrics requests\n").into_response();
    };
    let (sender, pages) = mpsc::channel(bounds::METRICS_PAGES_MAX);
    let Site { host, sources, .. } = site;
    let task_host = host.clone();
    let written = host.background(write(host.clone(), sources, Pages::new(sender)));
    task_host.spawn_isolated("metrics answer", async move {
        let _permit = permit;
        match host.clock().timeout(bounds::METRICS_SCRAPE_TIMEOUT, written).await {
            Ok(Ok(())) => {}
            Ok(Err(gone)) => logging::debug!(?gone, "the client did not read the whole metrics response"),
            Err(_) => logging::warn!("metrics were not read within {:?}", bounds::METRICS_SCRAPE_TIMEOUT),
        }
    });
    let pages = stream::unfold(pages, |mut pages| async move {
        let page = pages.recv().await?;
        Some((Ok::<_, std::convert::Infallible>(page), pages))
    });
    ([(header::CONTENT_TYPE, TEXT_FORMAT)], Body::from_stream(pages)).into_response()
}

async fn readyz(State(site): State<Site>) -> impl IntoResponse {
    probe_response(site.is_ready(), "ready\n", "not ready\n")
}

async fn in_sync(State(site): State<Site>) -> impl IntoResponse {
    if !site.was_in_sync.load(Ordering::Relaxed) && site.is_ready() && site.sources.is_in_sync() {
        site.was_in_sync.store(true, Ordering::Relaxed);
    }
    let is_ready = site.was_in_sync.load(Ordering::Relaxed) && site.is_ready();
    probe_response(is_ready, "ready, and was in sync\n", "not ready, or not in sync since the start\n")
}

fn probe_response(is_ready: bool, yes: &'static str, no: &'static str) -> (StatusCode, &'static str) {
    if is_ready { (StatusCode::OK, yes) } else { (StatusCode::SERVICE_UNAVAILABLE, no) }
}

#[cfg(test)]
mod tests {
    use protocol::config::SecurityProtocol;

    use super::*;

    #[tokio::test]
    async fn a_default_address_may_be_taken_and_a_chosen_one_may_not() {
        let host = host::real::host();
        let mut security =
            NodeSecurity::new(&host, 1, BTreeMap::new(), Arc::<MetadataCache>::default(), None);
        let taken = host.net().listen("127.0.0.1:0").await.expect("a free port");
        let address = taken.local_addr().to_string();
        let default = HttpConfig {
            address,
            is_chosen: false,
            protocol: SecurityProtocol::Plaintext,
            accepts_plaintext: true,
            has_remote_metrics: true,
            token: None,
        };
        let registry = Registry::new();
        assert!(matches!(bind(&host, Some(&default), &mut security, &registry).await, Ok(None)));
        let chosen = HttpConfig { is_chosen: true, ..default };
        assert!(matches!(
            bind(&host, Some(&chosen), &mut security, &registry).await,
            Err(StartError::Http { .. })
        ));
    }

    #[test]
    fn readyz_fails_while_a_panicked_task_waits_for_its_restart() {
        use std::time::Duration;
        let world = host::sim::World::new(1);
        let node = world.node("node");
        node.expect_panics();
        let site = Site {
            host: node.host(),
            sources: Sources::default(),
            scrapes: Arc::new(Semaphore::new(1)),
            token: None,
            has_remote_metrics: true,
            was_in_sync: Arc::default(),
        };
        let status = || {
            let site = site.clone();
            let probe = async move { readyz(State(site)).await.into_response().status() };
            world.block_on(Duration::from_secs(60), probe).expect("in time")
        };
        assert_eq!(status(), StatusCode::OK);
        let mut has_run = false;
        let _task = site.host.spawn_restarting("test", move || {
            let is_restart = std::mem::replace(&mut has_run, true);
            async move { assert!(is_restart, "the first run panics") }
        });
        world.run_for(Duration::from_millis(100));
        assert_eq!(status(), StatusCode::SERVICE_UNAVAILABLE);
        world.run_for(Duration::from_secs(2));
        assert_eq!(status(), StatusCode::OK);
    }
}
