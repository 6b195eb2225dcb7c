//! Requests to a destination that speaks HTTP.
//!
//! **Invariant:** each request goes to an allowed URL, follows no redirect and has a time-out. No text that this module
//! returns contains the credentials.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use host::Clock;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Response, Uri};
use web::{Client, ClientOptions, FetchError};

use crate::allowed::{AllowedDestinations, without_kind};
use crate::destination::{Context, Failure};
use crate::options::{Options, SettingError};

/// As in Firehose.
const TIMEOUT_MS: u64 = 180_000;
const TIMEOUT_MS_MAX: u64 = 3_600_000;
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Below the five seconds after which many servers close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const EXCERPT_CHARS_MAX: usize = 400;
const HEADERS_MAX: usize = 32;
/// These decide where a request goes, where it ends and what it means.
const RESERVED_HEADERS: [&str; 10] = [
    "host",
    "connection",
    "content-",
    "expect",
    "idempotency-key",
    "proxy-",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-amz-firehose-",
];

/// A server and the credentials for it. Not `Debug`, because it contains secrets.
pub struct Endpoint {
    client: Client,
    clock: Clock,
    allowed: Arc<AllowedDestinations>,
    /// Without the kind of the destination and without the query.
    url: String,
    query: Option<String>,
    /// The scheme, host and port, for messages. The path of a webhook may be a secret.
    server: String,
    headers: HeaderMap,
    pub(crate) secrets: Vec<String>,
    pub(crate) timeout: Duration,
    /// None for a limit that grows with the request.
    pub(crate) response_bytes_max: Option<usize>,
}

impl Endpoint {
    /// Takes the settings `request.timeout.ms`, `secret.query`, and `user` with `secret.password` (basic) or
    /// `secret.token` (bearer). The URL may start with the kind of the destination, as in `clickhouse+https://`.
    pub fn open(url: &str, options: &mut Options, context: &Context) -> Result<Endpoint, SettingError> {
        let url = without_kind(url);
        context.allowed.check(url)?;
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let Some((Some(scheme), Some(authority))) = uri.as_ref().map(|it| (it.scheme(), it.authority()))
        else {
            return Err(SettingError::Url(
                "the URL is not valid: use https://HOST[:PORT][/PATH] or http://HOST[:PORT][/PATH]",
            ));
        };
        let timeout_ms = options.limit("request.timeout.ms", 1, TIMEOUT_MS_MAX)?.unwrap_or(TIMEOUT_MS);
        let pool = ClientOptions {
            tls: context.tls.clone(),
            idle_connections_max: 32,
            idle_timeout: IDLE_TIMEOUT,
            ..Default::default()
        };
        let (url, query) = web::split_query(url);
        let agent = HeaderValue::from_static(concat!("weir/", env!("CARGO_PKG_VERSION")));
        let mut endpoint = Endpoint {
            client: Client::new(&context.host, pool),
            clock: context.host.clock().clone(),
            allowed: Arc::clone(&context.allowed),
            url: url.to_owned(),
            query: query.map(str::to_owned),
            server: format!("{scheme}://{authority}"),
            headers: HeaderMap::from_iter([(USER_AGENT, agent)]),
            secrets: Vec::new(),
            response_bytes_max: None,
            timeout: Duration::from_millis(timeout_ms),
        };
        endpoint.take_credentials(options)?;
        endpoint.take_secret_query(options)?;
        Ok(endpoint)
    }

    fn take_credentials(&mut self, options: &mut Options) -> Result<(), SettingError> {
        match (options.text("user"), options.text("secret.password"), options.text("secret.token")) {
            (None, None, None) => Ok(()),
            (None, None, Some(token)) => self.set_secret(AUTHORIZATION, "Bearer ", &token, "secret.token"),
            (Some(user), _, None) if user.contains(':') => {
                Err(SettingError::invalid("user", "must not contain a colon"))
            }
            (Some(user), password, None) => {
                let pair = STANDARD.encode(format!("{user}:{}", password.as_deref().unwrap_or_default()));
                self.set_secret(AUTHORIZATION, "Basic ", &pair, "user")?;
                self.secrets.extend(password);
                Ok(())
            }
            (None, Some(_), None) => Err(SettingError::conflict("secret.password needs the setting user")),
            (.., Some(_)) => {
                Err(SettingError::conflict("set either secret.token, or user and secret.password"))
            }
        }
    }

    /// For servers that expect a token in the URL, which is not a secret setting.
    fn take_secret_query(&mut self, options: &mut Options) -> Result<(), SettingError> {
        let Some(secret) = options.text("secret.query") else { return Ok(()) };
        let secret = secret.trim().trim_start_matches('?');
        if secret.is_empty() || secret.contains('#') || format!("/?{secret}").parse::<Uri>().is_err() {
            return Err(SettingError::invalid(
                "secret.query",
                "must have the form NAME=VALUE&NAME=VALUE, with percent-encoded values",
            ));
        }
        let values = secret.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        self.secrets.extend(values.filter(|value| !value.is_empty()).map(str::to_owned));
        self.query = Some(self.query.as_deref().into_iter().chain([secret]).collect::<Vec<_>>().join("&"));
        Ok(())
    }

    /// Takes the setting `secret.headers`.
    pub(crate) fn take_headers(&mut self, options: &mut Options) -> Result<(), SettingError> {
        let headers = options.pairs("secret.headers")?;
        if headers.len() > HEADERS_MAX {
            return Err(SettingError::invalid(
                "secret.headers",
                format!("has more than {HEADERS_MAX} headers"),
            ));
        }
        for (name, value) in headers {
            let name = HeaderName::try_from(name)
                .map_err(|_| SettingError::invalid("secret.headers", "has an invalid name"))?;
            if RESERVED_HEADERS.iter().any(|reserved| name.as_str().starts_with(reserved)) {
                return Err(SettingError::invalid("secret.headers", format!("must not set {name}")));
            }
            self.set_secret(name, "", &value, "secret.headers")?;
        }
        Ok(())
    }

    /// Sends `prefix` and `secret` as a header of every request. `setting` names the source of the secret.
    pub fn set_secret(
        &mut self,
        name: HeaderName,
        prefix: &str,
        secret: &str,
        setting: &str,
    ) -> Result<(), SettingError> {
        // A value from a file often ends with a line break.
        let secret = secret.trim();
        let mut value = HeaderValue::try_from(format!("{prefix}{secret}")).map_err(|_| {
            SettingError::invalid(setting, "contains a character that an HTTP header cannot have")
        })?;
        value.set_sensitive(true);
        if self.headers.insert(&name, value).is_some() {
            return Err(SettingError::conflict(format!(
                "{setting} cannot be combined with another setting for the header {name}"
            )));
        }
        self.secrets.extend(Some(secret.to_owned()).filter(|secret| !secret.is_empty()));
        Ok(())
    }

    /// The scheme, host and port.
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Returns the response, whatever its status. `target` is appended to the URL: it is empty, `/PATH`, `?QUERY` or
    /// both, and the caller has percent-encoded it.
    pub async fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
    ) -> Result<Response<Bytes>, Failure> {
        let url = self.url_of(target);
        self.allowed.check(&url).map_err(|why| Failure::Refused(why.to_string()))?;
        let server = &self.server;
        // An error may quote a record several times.
        let bytes_max = self.response_bytes_max.unwrap_or(RESPONSE_BYTES_MAX + 3 * body.len());
        let mut request = Request::builder().method(&method).uri(url);
        if method == Method::POST && body.is_empty() {
            // hyper leaves it out, and some load balancers then respond with 411.
            request = request.header("content-length", "0");
        }
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut request = request
            .body(Full::new(body))
            .map_err(|why| Failure::Refused(format!("cannot build a request for {server}: {why}")))?;
        request.headers_mut().extend(self.headers.clone());
        let fetched = Box::pin(self.client.fetch(request, bytes_max));
        match self.clock.timeout(self.timeout, fetched).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(FetchError::TooLarge)) => Err(Failure::Refused(format!(
                "the response of {server} is larger than {} MiB: check the URL",
                bytes_max >> 20
            ))),
            Ok(Err(why)) => Err(Failure::Unavailable(format!("cannot reach {server}: {why}"))),
            Err(_) => Err(Failure::Unavailable(format!(
                "{server} did not respond within {} ms (request.timeout.ms)",
                self.timeout.as_millis()
            ))),
        }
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

    fn url_of(&self, target: &str) -> String {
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
        let text = self.secrets.iter().fold(text.to_owned(), |text, secret| {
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
