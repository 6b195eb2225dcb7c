//! Requests to a destination that speaks HTTP.
//!
//! **Invariant:** each request goes to an allowed URL, follows no redirect and has a time-out. No text that this module
//! returns contains the credentials.

mod oauth;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Clock, Instant, Mutex};
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, DATE, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Response};
use jiff::fmt::rfc2822::DateTimeParser;
use web::{Client, FetchError};

use self::oauth::Tokens;
pub(crate) use self::settings::{SETTINGS, TIMEOUT_MS, TOKEN, header_value, trusted_roots};
use crate::allowed::AllowedDestinations;
use crate::destination::Failure;
use crate::options::Table;

pub(crate) const TABLES: &[Table] = &[SETTINGS];

const AGENT: &str = concat!("weir/", env!("CARGO_PKG_VERSION"));
const RESPONSE_BYTES_MAX: usize = 8 << 20;
const EXCERPT_CHARS_MAX: usize = 400;

/// A server and the credentials for it. Not `Debug`, because it contains secrets.
pub struct Endpoint {
    client: Arc<Client>,
    clock: Clock,
    allowed: Arc<AllowedDestinations>,
    /// Without the kind of the destination and without the query.
    url: String,
    query: Option<String>,
    /// The scheme, host and port, for messages. The path of a webhook may be a secret.
    server: String,
    headers: HeaderMap,
    tokens: Option<Arc<Tokens>>,
    pause: Arc<Mutex<Option<Pause>>>,
    pause_max: Duration,
    pub(crate) secrets: Vec<String>,
    pub(crate) timeout: Duration,
    /// None for a limit that grows with the request.
    pub(crate) response_bytes_max: Option<usize>,
}

/// The last `Retry-After` of a URL. It applies to all tables of a task.
struct Pause {
    end: Instant,
    reason: String,
}

impl Endpoint {
    pub(crate) fn has_credentials(&self) -> bool {
        self.tokens.is_some() || self.headers.contains_key(AUTHORIZATION)
    }

    /// Gets an OAuth token now, if the next request would need a new one.
    pub(crate) async fn renew_token(&self) -> Result<(), Failure> {
        let Some(tokens) = &self.tokens else { return Ok(()) };
        tokens.get(None).await.map(drop)
    }

    /// The parameters of the URL and of `secret.query`.
    pub(crate) fn query(&self) -> Option<&str> {
        self.query.as_deref()
    }

    /// The scheme, host and port.
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Returns the response, whatever its status. `target` is appended to the URL: it is empty, `/PATH`, `?QUERY` or
    /// both, and the caller has percent-encoded it. It sends nothing while a `Retry-After` lasts.
    pub async fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Response<Bytes>, Failure> {
        let send_with = |token| self.send_once(&method, target, headers, token, body.clone());
        let Some(tokens) = &self.tokens else { return send_with(None).await };
        let token = tokens.get(None).await?;
        let response = send_with(Some(token.clone())).await?;
        // A token can be revoked before it expires. Iceberg's catalogs also use 419 for that.
        if [401, 419].contains(&response.status().as_u16()) {
            return send_with(Some(tokens.get(Some(&token)).await?)).await;
        }
        Ok(response)
    }

    async fn send_once(
        &self,
        method: &Method,
        target: &str,
        headers: &[(&'static str, &str)],
        token: Option<String>,
        body: Bytes,
    ) -> Result<Response<Bytes>, Failure> {
        self.check_pause()?;
        let url = self.url_of(target);
        self.allowed.check(&url).map_err(|why| Failure::Refused(why.to_string()))?;
        let server = &self.server;
        // An error may quote a record several times.
        let bytes_max = self.response_bytes_max.unwrap_or(RESPONSE_BYTES_MAX + 3 * body.len());
        let mut request = Request::builder().method(method).uri(url);
        if !method.is_safe() && body.is_empty() {
            // hyper leaves it out, and some load balancers then respond with 411.
            request = request.header("content-length", "0");
        }
        request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let mut request = request
            .body(Full::new(body))
            .map_err(|why| Failure::Refused(format!("cannot build a request for {server}: {why}")))?;
        request.headers_mut().extend(self.headers.clone());
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        let fetched = Box::pin(self.client.fetch(request, bytes_max));
        match self.clock.timeout(self.timeout, fetched).await {
            Ok(Ok(response)) => {
                self.start_pause(&response);
                Ok(response)
            }
            Ok(Err(FetchError::TooLarge)) => Err(Failure::Refused(format!(
                "the response of {server} is larger than {} MiB: check the URL",
                bytes_max >> 20
            ))),
            Ok(Err(why)) if why.to_string().contains("UnknownIssuer") => Err(Failure::Unavailable(format!(
                "cannot reach {server}: {why}; for a private certificate authority, set ssl.ca.pem"
            ))),
            Ok(Err(why)) => Err(Failure::Unavailable(format!("cannot reach {server}: {why}"))),
            Err(_) => Err(Failure::Unavailable(format!(
                "{server} did not respond within {} ms (request.timeout.ms)",
                self.timeout.as_millis()
            ))),
        }
    }

    fn check_pause(&self) -> Result<(), Failure> {
        let now = self.clock.now();
        match &*self.pause.lock() {
            Some(pause) if now < pause.end => {
                Err(Failure::Throttled(pause.reason.clone(), pause.end.saturating_since(now)))
            }
            _ => Ok(()),
        }
    }

    fn start_pause(&self, response: &Response<Bytes>) {
        let Some(wait) = self.retry_after(response) else { return };
        let new = Pause { end: self.clock.now() + wait, reason: self.failure(response).to_string() };
        let mut pause = self.pause.lock();
        if pause.as_ref().is_none_or(|it| it.end < new.end) {
            *pause = Some(new);
        }
    }

    /// How long an overloaded server wants no requests. Some APIs report their rate limit with 403.
    pub(crate) fn retry_after(&self, response: &Response<Bytes>) -> Option<Duration> {
        if !matches!(response.status().as_u16(), 403 | 408 | 425 | 429 | 500..) {
            return None;
        }
        let header = |name| response.headers().get(name).and_then(|it| it.to_str().ok()).map(str::trim);
        let date_ms = |text: &str| Some(DateTimeParser::new().parse_timestamp(text).ok()?.as_millisecond());
        let text = header(RETRY_AFTER)?;
        let millis = match text.parse::<f64>() {
            Ok(seconds) => (seconds * 1000.0) as i64,
            // The server's clock may differ from ours.
            Err(_) => date_ms(text)? - header(DATE).and_then(date_ms).unwrap_or_else(|| self.clock.wall_ms()),
        };
        Some(Duration::from_millis(millis.try_into().ok()?).min(self.pause_max)).filter(|it| !it.is_zero())
    }

    /// Like `send`, but returns the body, and fails unless the status is 2xx.
    pub async fn call(
        &self,
        method: Method,
        target: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let response = self.send(method, target, headers, body).await?;
        if response.status().is_success() { Ok(response.into_body()) } else { Err(self.failure(&response)) }
    }

    /// Checks that the server responds. Many endpoints reject HEAD with 403, 404, 405 or 501.
    pub(crate) async fn test_server(&self, target: &str) -> Result<(), Failure> {
        let response = self.send(Method::HEAD, target, &[], Bytes::new()).await?;
        match response.status().as_u16() {
            300..=399 | 401 | 502..=504 => Err(self.failure(&response)),
            _ => Ok(()),
        }
    }

    /// It may contain secrets.
    pub(crate) fn url_of(&self, target: &str) -> String {
        let (path, query) = web::split_query(target);
        let base = if path.is_empty() { &self.url } else { self.url.trim_end_matches('/') };
        let queries: Vec<_> = self.query.as_deref().into_iter().chain(query).collect();
        let separator = if queries.is_empty() { "" } else { "?" };
        format!("{base}{path}{separator}{}", queries.join("&"))
    }

    /// Classifies a response that is not a success.
    pub fn failure(&self, response: &Response<Bytes>) -> Failure {
        let server = &self.server;
        let status = self.describe(response);
        if let Some(wait) = self.retry_after(response) {
            let text = format!("{server} is unavailable or overloaded ({status}), and has sent Retry-After");
            return Failure::Throttled(text, wait);
        }
        match response.status().as_u16() {
            300..=399 => Failure::Refused(format!(
                "{server} responded with a redirect (HTTP {}), which deliveries do not follow: use the final URL",
                response.status().as_u16()
            )),
            401 | 403 => {
                Failure::Refused(format!("{server} denied access ({status}): check the credentials"))
            }
            408 | 425 | 429 | 500..=599 => {
                Failure::Unavailable(format!("{server} is unavailable or overloaded ({status})"))
            }
            _ => Failure::Refused(format!("{server} rejected a request ({status})")),
        }
    }

    /// The status and the start of the body.
    pub fn describe(&self, response: &Response<Bytes>) -> String {
        let text = self.excerpt(&String::from_utf8_lossy(response.body()));
        format!("HTTP {} {text}", response.status().as_u16()).trim_end().to_owned()
    }

    /// Makes a text of the server fit for a message: one short line without the credentials.
    pub fn excerpt(&self, text: &str) -> String {
        let tokens = self.tokens.as_ref().map(|it| it.recent()).unwrap_or_default();
        let text = self.secrets.iter().chain(&tokens).fold(text.to_owned(), |text, secret| {
            let in_json = serde_json::Value::from(secret.as_str()).to_string();
            text.replace(secret, "[hidden]").replace(&in_json[1..in_json.len() - 1], "[hidden]")
        });
        one_line(&text)
    }
}

/// Makes a text of another program fit for a message.
pub(crate) fn one_line(text: &str) -> String {
    // The ranges separate lines, or change the direction of text.
    let is_control =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.trim().chars().take(EXCERPT_CHARS_MAX).map(|c| if is_control(c) { ' ' } else { c }).collect()
}
