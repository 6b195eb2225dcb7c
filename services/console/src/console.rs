//! The console of one node, and the path of a request through it. Start reading here.
//!
//! ```text
//!   source and initiator ─► asset? ─► identify at a broker ─► log-in page, or a page with the user's client
//! ```

use std::net::IpAddr;
use std::sync::Arc;

use admin::deliveries::form::DestinationForm;
use axum::body::{Body, HttpBody};
use axum::http::{Extensions, Request, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use gateway::{ClientKey, Clients, Gateway, ImageSource, Links, NodeAccess};
use host::{Host, Mutex};
use security::console::{HttpPeer, SessionToken, User};
use tokio::sync::Semaphore;
use wire::client::ClientSecurity;
use wire::{BoxFuture, Principal};

use crate::config::{ConsoleConfig, RemoteAccess};
use crate::html::layout;
use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::http::response;
use crate::http::source::{Refusal, Source};
use crate::prelude::*;
use crate::route::{self, Content, FORM_BYTES_MAX};
use crate::{log_in, page, pages};

const CLIENT_ID: &str = "weir-console";
const LARGE_FORMS_IN_FLIGHT_MAX: usize = 2;
const PAGES_IN_FLIGHT_MAX: usize = 64;

/// Sends a request with an absolute URL to an external service. An `https` URL requires trust settings.
pub type HttpClient =
    Box<dyn Fn(Request<Bytes>, Option<ClientSecurity>) -> BoxFuture<'static, HttpResult> + Send + Sync>;

type HttpResult = Result<(StatusCode, Bytes), String>;

/// The schema registry of this node.
pub struct BuiltInRegistry {
    pub call: RegistryCall,
    /// Whether this node serves the registry, or the cluster has stored schemas.
    pub is_in_use: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Runs a request of the REST API with the permissions of a user at an address.
type RegistryCall =
    Box<dyn Fn(Principal, IpAddr, Request<Bytes>) -> BoxFuture<'static, Response<Bytes>> + Send + Sync>;

pub struct Console {
    pub(crate) host: Host,
    pub(crate) config: ConsoleConfig,
    pub(crate) cluster_id: String,
    /// The node's metadata. It is not filtered by any user's permissions.
    pub(crate) image: ImageSource,
    pub(crate) http_client: HttpClient,
    pub(crate) registry: Option<BuiltInRegistry>,
    pub(crate) delivery_forms: fn() -> Vec<DestinationForm>,
    pub(crate) gateway: Gateway,
    pub(crate) links: Arc<Links>,
    pub(crate) lanes: log_in::Lanes,
    /// The state of pages, by its type.
    pub(crate) shared: Mutex<Extensions>,
    clients: Arc<Clients>,
    routes: Vec<Route>,
    pages_in_flight: Semaphore,
    large_forms_in_flight: Semaphore,
}

impl Console {
    /// The console opens no connection before its first request.
    pub fn start(
        host: &Host,
        config: ConsoleConfig,
        node: NodeAccess,
        http_client: HttpClient,
        registry: Option<BuiltInRegistry>,
        delivery_forms: fn() -> Vec<DestinationForm>,
    ) -> Arc<Console> {
        let links = Arc::new(Links::new(host, CLIENT_ID, node.bootstrap, node.security));
        let clients = Arc::new(Clients::new(Arc::clone(&links)));
        host.spawn_isolated("console clients", Arc::clone(&clients).close_idle());
        let gateway = Gateway::new(Arc::clone(&links), Arc::clone(&node.image), config.wait);
        Arc::new(Console {
            host: host.clone(),
            config,
            cluster_id: node.cluster_id,
            image: node.image,
            http_client,
            registry,
            delivery_forms,
            gateway,
            links,
            lanes: log_in::Lanes::default(),
            shared: Mutex::default(),
            clients,
            routes: pages::routes().into_iter().chain(layout::assets()).collect(),
            pages_in_flight: Semaphore::new(PAGES_IN_FLIGHT_MAX),
            large_forms_in_flight: Semaphore::new(LARGE_FORMS_IN_FLIGHT_MAX),
        })
    }

    pub fn respond(self: Arc<Self>, peer: HttpPeer, request: Request<Body>) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let target = request.uri().path_and_query().map_or("/", |target| target.as_str()).to_owned();
            let response = self.admit(peer, request).await;
            response::protected(response.unwrap_or_else(|refusal| self.refuse(refusal, &target)))
        })
    }

    async fn admit(self: &Arc<Self>, peer: HttpPeer, request: Request<Body>) -> Result<Response, Refusal> {
        let (parts, body) = request.into_parts();
        let source = Source::of(&self.config, peer, &parts)?;
        source.check_initiator(&parts.method, &parts.headers)?;
        let request = Arc::new(Incoming::new(Arc::clone(self), source, parts));
        if request.path.is_empty() {
            return Ok(response::redirect(&request.url("/").to_string()));
        }
        if let Some((Content::Asset { media_type, text }, _)) =
            route::find(&self.routes, &request.method, &request.path)
        {
            return Ok(response::asset(&request.headers, media_type, text));
        }
        let source = &request.source;
        let session = request.cookie(Cookie::Session).filter(|_| source.is_confidential()).map(SessionToken);
        let visitor = match self.gateway.identify(source.address, session, source.certificates.clone()).await
        {
            Ok(visitor) => visitor,
            Err(error) => return Ok(problem_page(&request, &error.into())),
        };
        let admits_anonymous =
            request.source.is_local || self.config.remote_access == RemoteAccess::Anonymous;
        let outcome = match visitor.identity.user.clone() {
            Some(User::Anonymous) if !admits_anonymous => return Err(Refusal::Remote),
            Some(User::Anonymous) => self.show(&request, User::Anonymous, visitor.broker, body).await,
            _ if !request.source.is_confidential() => return Err(Refusal::Remote),
            Some(user) if !log_in::has_path(&request.path) => {
                self.show(&request, user, visitor.broker, body).await
            }
            _ => Box::pin(log_in::respond(&request, &visitor, body)).await,
        };
        Ok(outcome.unwrap_or_else(|problem| problem_page(&request, &problem)))
    }

    /// Runs a page with the rights of the user.
    async fn show(&self, request: &Arc<Incoming>, user: User, bootstrap: String, body: Body) -> Outcome {
        let busy = |_| Problem::unavailable("The console of this node is busy. Try again in a moment.");
        let _permit = self.pages_in_flight.try_acquire().map_err(busy)?;
        let principal = match &user {
            User::Anonymous => Principal::ANONYMOUS,
            User::Session(name) | User::Certificate(name) => Principal::user(name.as_str().into()),
        };
        let wait = request.wait();
        let lease =
            self.clients.lease(ClientKey { principal, address: request.source.address, bootstrap, wait })?;
        let (content, captures) = route::find(&self.routes, &request.method, &request.path).unzip();
        let mut params = captures.unwrap_or_default();
        let bytes_max = match content {
            Some(Content::Page { form_bytes_max, .. }) => *form_bytes_max,
            _ => FORM_BYTES_MAX,
        };
        let is_large = bytes_max > FORM_BYTES_MAX
            && body.size_hint().upper().is_none_or(|bytes| bytes > FORM_BYTES_MAX as u64);
        let _large = is_large.then(|| self.large_forms_in_flight.try_acquire()).transpose().map_err(busy)?;
        params.extend(request.form(body, bytes_max).await?);
        let visit = Visit::new(Arc::clone(request), user, lease, params);
        let outcome = match content {
            Some(Content::Page { handler, .. }) => handler(visit.clone()).await,
            _ => Err(Problem::not_found("The console has no page at this address.")),
        };
        outcome.inspect(|_| visit.finish()).or_else(|problem| page::of_problem(&visit, problem))
    }

    /// These responses contain nothing about the cluster.
    fn refuse(&self, refusal: Refusal, target: &str) -> Response {
        match refusal {
            Refusal::Remote if self.config.remote_access == RemoteAccess::None => {
                response::text(StatusCode::NOT_FOUND, "")
            }
            Refusal::Remote => response::text(
                StatusCode::NOT_FOUND,
                "Outside of loopback, the console requires HTTPS and a cluster with authentication.\n\
                 See weir.console.tls.enable, weir.console.trusted.proxies and weir.console.remote.access.\n",
            ),
            Refusal::NeedsTls(origin) => response::redirect(&format!("{origin}{target}")),
            Refusal::UnknownHost => {
                response::text(StatusCode::FORBIDDEN, "This host name is not in weir.console.hosts.\n")
            }
            Refusal::UnknownClient => response::text(
                StatusCode::BAD_REQUEST,
                "The proxy did not send the IP address of the client. Make it set X-Forwarded-For.\n",
            ),
            Refusal::ForeignPage => response::text(
                StatusCode::FORBIDDEN,
                "The request comes from another site. Behind a proxy, see weir.console.trusted.proxies.\n",
            ),
        }
    }
}

fn problem_page(request: &Incoming, problem: &Problem) -> Response {
    response::html(problem.status, layout::entrance(request, problem.title(), widgets::alert(&problem.text)))
}
