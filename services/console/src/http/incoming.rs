//! A request that has passed the checks of `source.rs`. Its user is not known yet.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use host::Instant;

use super::source::{Source, header};
use crate::Console;
use crate::problem::Problem;
use crate::url::{self, Pairs, Url};

const FORM_WAIT_MAX: Duration = Duration::from_secs(60);
/// A change waits longer than a page, because giving up leaves its result unknown.
const CHANGE_WAIT_MIN: Duration = Duration::from_secs(10);

pub(crate) struct Incoming {
    pub(crate) console: Arc<Console>,
    pub(crate) source: Source,
    /// GET also for a HEAD request.
    pub(crate) method: Method,
    /// Without the base path.
    pub(crate) path: String,
    pub(crate) query: Pairs,
    pub(crate) headers: HeaderMap,
    pub(crate) received: Instant,
}

impl Incoming {
    pub(crate) fn new(console: Arc<Console>, source: Source, request: Parts) -> Incoming {
        // Some proxies remove the base path, and others pass it on.
        let whole = request.uri.path();
        let rest = whole.strip_prefix(console.config.base_path.as_str());
        Incoming {
            path: rest.filter(|rest| rest.is_empty() || rest.starts_with('/')).unwrap_or(whole).to_owned(),
            query: url::pairs(request.uri.query().unwrap_or_default().as_bytes()),
            method: if request.method == Method::HEAD { Method::GET } else { request.method },
            headers: request.headers,
            received: console.host.clock().now(),
            source,
            console,
        }
    }

    pub(crate) fn url(&self, path: &str) -> Url {
        Url::new(format!("{}{path}", self.console.config.base_path))
    }

    pub(crate) fn here(&self) -> Url {
        Url { query: self.query.clone(), ..self.url(&self.path) }
    }

    /// Whether a script fetches the response, instead of the user navigating to it.
    pub(crate) fn is_from_script(&self) -> bool {
        header(&self.headers, "sec-fetch-dest") == Some("empty")
    }

    /// How long this request waits for a node that does not respond. Scripts only read, even with POST.
    pub(crate) fn wait(&self) -> Duration {
        let is_change = self.method == Method::POST && !self.is_from_script();
        self.console.config.wait.max(if is_change { CHANGE_WAIT_MIN } else { Duration::ZERO })
            + self.console.links.network_time()
    }

    /// Reads the fields of a submitted form.
    pub(crate) async fn form(&self, body: Body, bytes_max: usize) -> Result<Pairs, Problem> {
        const FIELDS_MAX: usize = 50_000;
        if self.method != Method::POST {
            return Ok(Pairs::new());
        }
        match self.console.host.clock().timeout(FORM_WAIT_MAX, axum::body::to_bytes(body, bytes_max)).await {
            Ok(Ok(bytes)) if bytes.split(|byte| *byte == b'&').count() <= FIELDS_MAX => {
                Ok(url::pairs(&bytes))
            }
            _ => Err(Problem::invalid("The form is too large or incomplete.")),
        }
    }
}
