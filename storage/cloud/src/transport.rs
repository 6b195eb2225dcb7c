//! The HTTP client that `object_store` uses. It repeats failed requests, and ends those that make no progress.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use host::{ConnectOptions, Host};
use http_body_util::BodyExt;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Method, Uri};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use web::{Client, Proxies, Versions, is_tls};
use wire::client::ServiceTrust;

use crate::credentials::Expiry;
use crate::failure::{Cause, Failure};
use crate::location::Endpoint;
use crate::progress::{Progress, Receiving, Sending};
use crate::responses;
use crate::retry::RetryPolicy;
use crate::variables::Variables;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Without a limit, the kernel takes megabytes at once, and a slow link would then look like a stalled one.
const UNSENT_BYTES_MAX: u32 = 256 << 10;
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A store may be silent while it copies an object or joins its parts.
const LONG_STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Amazon S3 closes a connection after about 20 idle seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    client: Client<Sending>,
    endpoint: Endpoint,
    allows_http: bool,
    pub(crate) expiry: Expiry,
}

impl Transport {
    /// Trusts the system's certificates and those in `ca_file`.
    pub(crate) fn new(
        host: &Host,
        endpoint: Endpoint,
        ca_file: Option<&str>,
        takes_weak: bool,
        environment: &Variables,
    ) -> Result<Transport, String> {
        let proxies = Proxies::new(|name| environment.get(name));
        for name in proxies.ignored() {
            tracing::warn!(
                target: "cloud::proxy",
                "{name} is ignored for the object store: use http://[USER:PASSWORD@]HOST[:PORT]"
            );
        }
        let tls =
            ServiceTrust { file: ca_file, with_system: true, takes_weak }.client_config().map_err(|why| {
                format!("cannot read a certificate from {why}: set AWS_CA_BUNDLE to a PEM file")
            })?;
        let options = web::ClientOptions {
            tls: Some(tls),
            proxies,
            versions: Versions::Http1,
            idle_connections_max: IDLE_CONNECTIONS_MAX,
            idle_timeout: IDLE_TIMEOUT,
            socket: ConnectOptions {
                timeout: Some(CONNECT_TIMEOUT),
                unsent_bytes_max: Some(UNSENT_BYTES_MAX),
            },
        };
        let client = Client::new(host, options);
        Ok(Transport { client, endpoint, allows_http: true, expiry: Expiry::default() })
    }

    /// A transport for another store that uses the same connections.
    pub(crate) fn sibling(&self, endpoint: Endpoint) -> Transport {
        Transport { endpoint, expiry: Expiry::default(), ..self.clone() }
    }

    /// Describes the way of a request, for its failures.
    fn failure(&self, uri: &Uri) -> impl Fn(Cause) -> HttpError + Send + Sync + use<> {
        let host = uri.host().unwrap_or_default();
        let credential_service = (!self.is_for_store(uri))
            .then(|| uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")));
        let proxy = self.client.proxy(uri).map(ToString::to_string);
        move |cause| {
            let failure =
                Failure { credential_service: credential_service.clone(), proxy: proxy.clone(), cause };
            // The library does not repeat a request after an error of this kind.
            HttpError::new(HttpErrorKind::Unknown, failure)
        }
    }

    fn is_for_store(&self, uri: &Uri) -> bool {
        self.endpoint.serves(uri) && !uri.query().is_some_and(|it| it.contains("Action=Assume"))
    }

    async fn attempt(&self, request: &HttpRequest) -> Result<HttpResponse, Cause> {
        let joins_parts = request.method() == Method::POST
            && request.uri().query().is_some_and(|it| it.contains("uploadId="));
        let limit =
            if joins_parts || responses::is_copy(request) { LONG_STALL_TIMEOUT } else { STALL_TIMEOUT };
        let progress = Progress::start();
        let sent = self.client.send(request.clone().map(|body| Sending::new(body, progress.clone())));
        let (head, body) = progress.watch(limit, sent).await?.map_err(|e| Cause::of(&e))?.into_parts();
        let body = Receiving::new(body, limit);
        let is_success = head.status.is_success();
        let is_for_store = self.is_for_store(request.uri());
        if is_for_store && is_success && responses::reads_object(request) && !responses::is_page(&head) {
            let body = HttpResponseBody::new(body.map_err(self.failure(request.uri())));
            return Ok(HttpResponse::from_parts(head, body));
        }
        let bytes = responses::read_body(&head, body).await?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        match (is_for_store, is_success) {
            (true, _) => responses::check(request, &head, &text)?,
            (false, true) => self.expiry.observe(&text),
            (false, false) => return Err(Cause::Response(responses::rejection(&head, &text))),
        }
        // The library puts the body of an error into its messages.
        Ok(HttpResponse::from_parts(head, if is_success { bytes.into() } else { String::new().into() }))
    }
}

impl HttpConnector for Transport {
    /// The library forbids plain HTTP for the exchange of a web identity token.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "true");
        Ok(HttpClient::new(Transport { allows_http, ..self.clone() }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri().clone();
        if !self.allows_http && !is_tls(&uri) {
            return Err(self.failure(&uri)(Cause::Connection("it must use https".to_owned())));
        }
        let agent = HeaderValue::from_static(concat!("weir/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let peer = self.client.proxy(&uri).map_or(&uri, |proxy| &proxy.uri);
        assert!(!cfg!(test) || peer.host() == Some("127.0.0.1"), "tests use only loopback");
        let policy = RetryPolicy::current();
        let mut first_failure = None;
        let mut retries = 0;
        loop {
            let cause = match self.attempt(&request).await {
                Ok(response) => return Ok(response),
                Err(cause) => cause,
            };
            let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
            let mut jitter = [0];
            let _ = aws_lc_rs::rand::fill(&mut jitter);
            match policy.pause(&cause, retries, failing_for, jitter[0]) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return Err(self.failure(&uri)(cause)),
            }
            retries += 1;
        }
    }
}
