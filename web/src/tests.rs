//! Listeners and clients in the simulation.

mod client;
mod listener;

use std::sync::Arc;
use std::time::Duration;

use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::{Bytes, BytesMut};
use host::sim::{Node, World};
use host::{Chunk, Host, ReadHalf, Stream, Task, WriteHalf};
use http_body_util::Full;
use hyper::{HeaderMap, Request, Response, StatusCode, Version};

use super::*;

const LARGE_BYTES: usize = 8 << 20;

/// A listener at `server:80`, and a node for clients.
struct Fixture {
    world: World,
    server: Node,
    host: Host,
    mounts: Mounts,
    serving: Task<()>,
}

impl Fixture {
    fn start(options: ListenerOptions) -> Fixture {
        let world = World::new(1);
        let server = world.node("server");
        let server_host = server.host();
        let bind = async move { Listener::bind(&server_host, "server:80", options).await };
        let listener = world.block_on(Duration::from_secs(1), bind).unwrap().unwrap();
        let mounts = listener.mounts().clone();
        mounts.mount(routes());
        let serving = server.host().spawn("http", listener.serve());
        Fixture { host: world.node("client").host(), world, server, mounts, serving }
    }

    fn with_http2() -> Fixture {
        Fixture::start(ListenerOptions { tls: None, has_http2: true })
    }

    fn run<T: Send + 'static>(&self, future: impl Future<Output = T> + Send + 'static) -> T {
        self.world.block_on(Duration::from_secs(600), self.host.spawn("test", future)).unwrap().unwrap()
    }

    fn client(&self, versions: Versions, tls: Option<Arc<rustls::ClientConfig>>) -> Client {
        Client::new(&self.host, ClientOptions { versions, tls, ..pooled() })
    }

    fn fetch(&self, client: &Client, request: Request<Full<Bytes>>) -> Result<Response<Bytes>, FetchError> {
        let client = client.clone();
        self.run(async move { client.fetch(request, LARGE_BYTES).await })
    }

    fn get(&self, client: &Client, url: &str) -> Result<Response<Bytes>, FetchError> {
        self.fetch(client, request(url))
    }

    fn connect(&self) -> Stream {
        let host = self.host.clone();
        self.run(async move { host.net().connect("server:80").await.unwrap() })
    }
}

fn pooled() -> ClientOptions {
    ClientOptions { idle_connections_max: 4, idle_timeout: Duration::from_secs(15), ..Default::default() }
}

fn request(url: &str) -> Request<Full<Bytes>> {
    Request::get(url).body(Full::default()).unwrap()
}

fn routes() -> Router {
    let headers = |headers: HeaderMap| async move {
        format!("{:?} {:?}", headers["host"], headers.get_all("cookie").iter().collect::<Vec<_>>())
    };
    Router::new()
        .route("/tls", get(|Extension(peer): Extension<Peer>| async move { peer.is_tls.to_string() }))
        .route("/headers", get(headers))
        .route("/echo", post(|body: Bytes| async { body }))
        .route("/large", get(|| async { vec![7_u8; LARGE_BYTES] }))
}

/// A new certificate for `server`, and the settings of a client that trusts it.
fn certificate() -> (Arc<rustls::ServerConfig>, Arc<rustls::ClientConfig>) {
    let own = rcgen::generate_simple_self_signed(vec!["server".to_owned()]).unwrap();
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let server =
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("TLS 1.3 is supported")
            .with_no_client_auth();
    let server = server.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    let client =
        rustls::ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("TLS 1.3 is supported")
            .with_root_certificates(roots)
            .with_no_client_auth();
    (Arc::new(server), Arc::new(client))
}

fn start_with_tls(is_optional: bool, has_http2: bool) -> (Fixture, Option<Arc<rustls::ClientConfig>>) {
    let (config, trust) = certificate();
    let tls = Tls { config: Box::new(move || Some(Arc::clone(&config))), is_optional };
    (Fixture::start(ListenerOptions { tls: Some(tls), has_http2 }), Some(trust))
}

/// Empty if the connection has ended.
async fn read(half: &mut ReadHalf) -> Bytes {
    let mut buffer = BytesMut::with_capacity(64 << 10);
    let _ = half.read_into(&mut buffer).await;
    buffer.freeze()
}

async fn write(half: &mut WriteHalf, bytes: impl Into<Bytes>) {
    half.write_chunks(&mut [Chunk::Bytes(bytes.into())].into()).await.unwrap();
}
