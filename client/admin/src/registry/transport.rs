//! Sends a request to a registry, over HTTP or to a function, and turns the response into JSON or an error.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use host::Host;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use web::UrlParts;
use wire::client::{ClientSecurity, ServiceTrust};

use super::{RegistryClient, RegistryError};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The registry's message can contain a whole schema.
const MESSAGE_BYTES_MAX: usize = 16 << 10;
const IDLE_CONNECTIONS_MAX: usize = 16;
/// Shorter than the time after which servers close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// `user:password`
    Basic(String),
    Bearer(String),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if matches!(self, Credentials::Basic(_)) { "Basic" } else { "Bearer" })
    }
}

impl Credentials {
    fn header(&self) -> Result<HeaderValue, RegistryError> {
        let text = match self {
            Credentials::Basic(user_info) => format!("Basic {}", STANDARD.encode(user_info)),
            Credentials::Bearer(token) => format!("Bearer {token}"),
        };
        let invalid = |_| RegistryError::InvalidRequest("the token contains invalid characters".to_owned());
        let mut header = HeaderValue::try_from(text).map_err(invalid)?;
        header.set_sensitive(true);
        Ok(header)
    }
}

/// `http[s]://[user:password@]host[:port][/path]`. `Display` omits the credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryUrl {
    base: String,
    host: String,
    credentials: Option<Credentials>,
}

impl RegistryUrl {
    /// The error does not repeat the text, which may contain a password.
    pub fn parse(text: &str) -> Result<RegistryUrl, RegistryError> {
        let invalid = || {
            let expected = "expected http://HOST:PORT or https://HOST:PORT, with an optional path";
            RegistryError::InvalidRequest(format!("invalid URL of a schema registry; {expected}"))
        };
        let UrlParts { scheme, rest, .. } = UrlParts::of(text.trim()).ok_or_else(invalid)?;
        let (user_info, rest) = web::split_user(rest);
        let scheme = scheme.to_ascii_lowercase();
        let base = format!("{scheme}://{}", rest.trim_end_matches('/'));
        let uri: Uri = base.parse().map_err(|_| invalid())?;
        let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(invalid)?;
        let has_valid_port =
            uri.port_u16().is_some() || uri.authority().is_some_and(|all| all.as_str() == host);
        let is_ambiguous = rest.contains(['?', '#', ',']) || user_info.is_some_and(|user| user.contains('/'));
        if !matches!(scheme.as_str(), "http" | "https") || !has_valid_port || is_ambiguous {
            return Err(invalid());
        }
        let decoded = |text| Credentials::Basic(percent_decode_str(text).decode_utf8_lossy().into_owned());
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        Ok(RegistryUrl { base, host, credentials: user_info.map(decoded) })
    }

    pub fn is_tls(&self) -> bool {
        self.base.starts_with("https:")
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    }

    /// The user and password in front of the host.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }
}

impl fmt::Display for RegistryUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.base)
    }
}

#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// Credentials in the URL have precedence.
    pub credentials: Option<Credentials>,
    /// The certificates to trust. The default are those of the system.
    pub ca_file: Option<String>,
    /// Its TLS configuration replaces `ca_file`, for example to send a client certificate. Its log-in is not used.
    pub security: Option<ClientSecurity>,
    /// For each request.
    pub timeout: Duration,
    pub response_bytes_max: usize,
}

impl Default for HttpOptions {
    fn default() -> HttpOptions {
        HttpOptions {
            credentials: None,
            ca_file: None,
            security: None,
            timeout: Duration::from_secs(10),
            response_bytes_max: 64 << 20,
        }
    }
}

type Function = dyn Fn(Request<Bytes>) -> BoxFuture<'static, Response<Bytes>> + Send + Sync;

pub(super) enum Transport {
    /// The servers of one registry, and the index of the one that responded last.
    Http(Vec<Http>, AtomicUsize),
    Function(Box<Function>),
}

pub(super) struct Http {
    host: Host,
    client: web::Client,
    url: RegistryUrl,
    authorization: Option<HeaderValue>,
    timeout: Duration,
    response_bytes_max: usize,
}

impl RegistryClient {
    /// `servers` belong to one registry. Opens no connection. For `https` without `HttpOptions::security`, it blocks
    /// while it reads certificates.
    pub fn http(
        host: &Host,
        servers: &[(RegistryUrl, HttpOptions)],
    ) -> Result<RegistryClient, RegistryError> {
        let servers = servers.iter().map(|(url, options)| Http::new(host, url, options));
        let transport = Transport::Http(servers.collect::<Result<_, _>>()?, AtomicUsize::new(0));
        Ok(RegistryClient { transport: Arc::new(transport) })
    }

    /// A registry in this process. Requests have only a path and a query, no credentials and no time-out.
    pub fn local<F>(call: impl Fn(Request<Bytes>) -> F + Send + Sync + 'static) -> RegistryClient
    where
        F: Future<Output = Response<Bytes>> + Send + 'static,
    {
        let function: Box<Function> = Box::new(move |request| call(request).boxed());
        RegistryClient { transport: Arc::new(Transport::Function(function)) }
    }
}

impl Transport {
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, RegistryError> {
        let body = body.map(|json| Bytes::from(json.to_string())).unwrap_or_default();
        match self {
            Transport::Function(call) => to_json(&call(request(method, path, body)?).await),
            // A repeated deletion fails, or deletes another `latest` version. A read selects its only server.
            Transport::Http(servers, current) if method == Method::DELETE && servers.len() > 1 => {
                match call_any(servers, current, Method::GET, "/config", Bytes::new()).boxed().await {
                    Err(error) if error.is_transient() => Err(error),
                    _ => servers[current.load(Ordering::Relaxed)].call(method, path, body).boxed().await,
                }
            }
            Transport::Http(servers, current) => call_any(servers, current, method, path, body).boxed().await,
        }
    }
}

/// Tries each server once, starting with `current`, until one gives a result that is not a transient error.
async fn call_any(
    servers: &[Http],
    current: &AtomicUsize,
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Value, RegistryError> {
    let first = current.load(Ordering::Relaxed);
    let mut failure = RegistryError::InvalidRequest("the schema registry has no URL".to_owned());
    for index in (first..servers.len()).chain(0..first) {
        match servers[index].call(method.clone(), path, body.clone()).await {
            Err(error) if error.is_transient() => failure = combined(failure, error),
            result => {
                current.store(index, Ordering::Relaxed);
                return result;
            }
        }
    }
    Err(failure)
}

/// Prefers a response to a missing one, and names all servers that cannot be reached.
fn combined(earlier: RegistryError, later: RegistryError) -> RegistryError {
    use RegistryError::{Rejected, Unreachable};
    match (earlier, later) {
        (Unreachable { url, reason }, Unreachable { url: next, reason: why }) => {
            Unreachable { url, reason: format!("{reason}; nor at {next}: {why}") }
        }
        (response @ Rejected { .. }, _) => response,
        (_, later) => later,
    }
}

fn request(method: Method, url: &str, body: Bytes) -> Result<Request<Bytes>, RegistryError> {
    let mut request = Request::builder().method(method).uri(url);
    request = request.header(ACCEPT, format!("{MEDIA_TYPE}, application/json"));
    // Confluent Cloud omits GUIDs without it.
    request = request.header("confluent-accept-unknown-properties", "true");
    if !body.is_empty() {
        request = request.header(CONTENT_TYPE, MEDIA_TYPE);
    }
    request.body(body).map_err(|_| RegistryError::InvalidRequest("the subject is too long".to_owned()))
}

impl Http {
    fn new(host: &Host, url: &RegistryUrl, options: &HttpOptions) -> Result<Http, RegistryError> {
        let mut tls = options.security.as_ref().and_then(ClientSecurity::tls);
        if tls.is_none() && url.is_tls() {
            let file = options.ca_file.as_deref();
            let trust = ServiceTrust { file, with_system: file.is_none(), takes_weak: false };
            tls = Some(trust.client_config().map_err(|why| RegistryError::InvalidRequest(why.to_string()))?);
        }
        let pool = web::ClientOptions {
            tls,
            idle_connections_max: IDLE_CONNECTIONS_MAX,
            idle_timeout: IDLE_TIMEOUT,
            ..web::ClientOptions::default()
        };
        let credentials = url.credentials().or(options.credentials.as_ref());
        Ok(Http {
            host: host.clone(),
            client: web::Client::new(host, pool),
            url: url.clone(),
            authorization: credentials.map(Credentials::header).transpose()?,
            timeout: options.timeout,
            response_bytes_max: options.response_bytes_max,
        })
    }

    async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Value, RegistryError> {
        let mut request = request(method, &format!("{}{path}", self.url), body)?;
        request.headers_mut().extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let fetch = self.client.fetch(request.map(Full::new), self.response_bytes_max);
        match self.host.clock().timeout(self.timeout, fetch).await {
            Ok(Ok(response)) => to_json(&response),
            Ok(Err(web::FetchError::TooLarge)) => Err(RegistryError::InvalidResponse("it is too large")),
            Ok(Err(error)) => {
                Err(RegistryError::Unreachable { url: self.url.to_string(), reason: error.to_string() })
            }
            Err(_) => Err(RegistryError::TimedOut(self.timeout)),
        }
    }
}

fn to_json(response: &Response<Bytes>) -> Result<Value, RegistryError> {
    let status = response.status();
    let json = serde_json::from_slice::<Value>(response.body());
    if status.is_success() {
        let json = if response.body().is_empty() { Ok(Value::Null) } else { json };
        return json.map_err(|_| RegistryError::InvalidResponse("it is not JSON; check the URL"));
    }
    let json = json.unwrap_or_default();
    let message = json["message"].as_str().or(status.canonical_reason()).unwrap_or("Unknown status");
    Err(RegistryError::Rejected {
        status: status.as_u16(),
        code: json["error_code"].as_i64().unwrap_or(status.as_u16().into()),
        message: message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned(),
    })
}
