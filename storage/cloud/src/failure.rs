//! Turns a failed request into one sentence with the setting to check and the remedy.
//!
//! Responses and URLs can contain keys, tokens and signatures. Only the status, the error code and the region are kept.

use std::error::Error;
use std::time::Duration;

use bucket::StoreError;
use hyper::StatusCode;

/// Why the transport failed a request.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// The host and port of a service that issues credentials. None for the store itself.
    pub(crate) credential_service: Option<String>,
    /// The address of the proxy that the request used, and its variable.
    pub(crate) proxy: Option<String>,
    pub(crate) cause: Cause,
}

#[derive(Clone, Debug)]
pub(crate) enum Cause {
    Connection(String),
    Certificate(String),
    /// The granted identity of a delivery has no credentials.
    Identity(String),
    /// No byte was sent or received for this long.
    Stalled(Duration),
    /// Azure has accepted a copy, but has not finished it. The text shows its progress.
    PendingCopy(String),
    Response(Rejection),
}

impl Cause {
    /// For an error of the HTTP client.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Cause {
        let text = chain(error).last().map(ToString::to_string).unwrap_or_default();
        match chain(error).find_map(|error| error.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Cause::Certificate(text),
            Some(rustls::Error::InvalidMessage(_)) => {
                Cause::Connection("the server does not use TLS".to_owned())
            }
            _ => Cause::Connection(text),
        }
    }
}

impl Failure {
    pub(crate) fn of(error: &object_store::Error) -> Option<&Failure> {
        chain(error).find_map(|error| error.downcast_ref())
    }

    /// Whether the same request fails until a person changes something.
    fn is_refusal(&self) -> bool {
        match &self.cause {
            Cause::Certificate(_) | Cause::Identity(_) => true,
            Cause::Response(it) => matches!(it.status.as_u16(), 300..=407) && !it.is_temporary(),
            _ => false,
        }
    }

    pub(crate) fn code(&self) -> Option<&str> {
        match &self.cause {
            Cause::Response(rejection) => Some(&rejection.code),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rejection {
    pub(crate) status: StatusCode,
    /// Empty if the response has none.
    pub(crate) code: String,
    /// The region of the bucket.
    pub(crate) region: Option<String>,
    pub(crate) is_conditional: bool,
    /// Azure has no error code for a wrong clock.
    pub(crate) mentions_date: bool,
    pub(crate) retry_after: Option<Duration>,
}

impl Rejection {
    /// Whether the store is overloaded or failing, so that the same request may succeed later.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504) || TEMPORARY.contains(&self.code.as_str())
    }
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(format!("HTTP {} {}", self.status.as_u16(), self.code).trim_end())
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cause {
            Cause::Connection(why) | Cause::Certificate(why) | Cause::Identity(why) => f.write_str(why),
            Cause::Stalled(limit) => write!(f, "no progress for {} s", limit.as_secs()),
            Cause::PendingCopy(_) => f.write_str("the copy is still pending"),
            Cause::Response(rejection) => rejection.fmt(f),
        }
    }
}

impl Error for Failure {}

/// The error and its sources, outermost first.
fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    // `io::Error::source` skips the error that it wraps.
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<std::io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => error.source(),
    })
}

/// What the sentences say about a store.
pub(crate) struct Explainer {
    pub(crate) location: String,
    pub(crate) endpoint: String,
    /// The setting or the variables that the credentials come from.
    pub(crate) credentials: &'static str,
    /// Removed from the texts of the library.
    pub(crate) secrets: Vec<String>,
    pub(crate) reports_refusals: bool,
}

const TEXT_CHARS_MAX: usize = 200;

impl Explainer {
    pub(crate) fn explain(&self, key: &str, error: &object_store::Error) -> StoreError {
        use object_store::Error::{AlreadyExists, NotFound, NotModified, Precondition};
        match (Failure::of(error), error) {
            (Some(failure), _) => {
                let mut text = self.sentence(key, failure);
                if let Some(proxy) = &failure.proxy {
                    text = format!("{text}; the request used the proxy {proxy}, see NO_PROXY");
                }
                match self.reports_refusals && failure.is_refusal() {
                    true => StoreError::Refused(text),
                    false => StoreError::Failed(text),
                }
            }
            (None, NotFound { .. }) => StoreError::NotFound(key.to_owned()),
            (None, AlreadyExists { .. } | Precondition { .. } | NotModified { .. }) => {
                StoreError::Changed(key.to_owned())
            }
            (None, _) => StoreError::Failed(format!(
                "a request to {} failed ({}): check weir.remote.storage.endpoint, {} and its permissions",
                self.location,
                self.innermost_text(error),
                self.credentials
            )),
        }
    }

    /// The outer errors contain the URL of the request.
    fn innermost_text(&self, error: &object_store::Error) -> String {
        let text = chain(error).last().map(ToString::to_string).unwrap_or_default();
        let text = self.secrets.iter().fold(text, |text, secret| text.replace(secret, "[hidden]"));
        text.chars().take_while(|c| !c.is_control() && *c != '<').take(TEXT_CHARS_MAX).collect()
    }

    pub(crate) fn without_conditions(&self, evidence: &str) -> String {
        format!(
            "{} does not support conditional writes ({evidence}): upgrade the store, or set weir.remote.storage.url \
             to one that supports If-Match and If-None-Match",
            self.location
        )
    }

    fn sentence(&self, key: &str, failure: &Failure) -> String {
        let Explainer { location, endpoint, credentials, .. } = self;
        match (&failure.credential_service, &failure.cause) {
            (Some(service), _) => {
                format!(
                    "cannot get credentials for {location} from {service} ({failure}): check {credentials}"
                )
            }
            (None, Cause::Identity(why)) => format!("cannot get credentials for {location}: {why}"),
            (None, Cause::Connection(why)) => format!(
                "cannot reach {location} at {endpoint} ({why}): check the network and weir.remote.storage.endpoint"
            ),
            (None, Cause::Certificate(why)) => format!(
                "the certificate of {endpoint} is not trusted ({why}): correct weir.remote.storage.endpoint, or set \
                 AWS_CA_BUNDLE (S3) or SSL_CERT_FILE to a file with the certificate of its CA"
            ),
            (None, Cause::Stalled(limit)) => format!(
                "{location} did not respond within {} s: check the network and weir.remote.storage.endpoint",
                limit.as_secs()
            ),
            (None, Cause::PendingCopy(_)) => {
                format!("{location} has not finished the copy of {key}: check the store, and try again")
            }
            (None, Cause::Response(rejection)) => self.rejected(key, rejection),
        }
    }

    fn rejected(&self, key: &str, rejection: &Rejection) -> String {
        let Explainer { location, endpoint, credentials, .. } = self;
        let status = rejection.status.as_u16();
        let code = rejection.code.as_str();
        let is_redirect =
            rejection.status.is_redirection() && (rejection.region.is_some() || !code.is_empty());
        if ["NoSuchBucket", "ContainerNotFound", "InvalidBucketName", "InvalidResourceName"].contains(&code) {
            format!("the bucket of {location} does not exist: create it, or correct weir.remote.storage.url")
        } else if code == "RequestTimeTooSkewed" || rejection.mentions_date {
            format!(
                "{location} rejected the time of a request ({rejection}): synchronize the clock of this machine, for \
                 example with NTP"
            )
        } else if is_redirect
            || WRONG_REGION.contains(&code) && (rejection.region.is_some() || code != MALFORMED)
        {
            let region = rejection.region.as_deref().unwrap_or("the region of the bucket");
            format!(
                "{location} is in another region ({rejection}): set weir.remote.storage.region to {region}"
            )
        } else if status == 401 || WRONG_KEY.contains(&code) {
            format!("{location} rejected the credentials ({rejection}): correct {credentials}")
        } else if status == 403 || code == "AccessDenied" {
            format!(
                "{location} denied access ({rejection}): check {credentials}, and allow reading, writing, listing and \
                 deleting objects in weir.remote.storage.url"
            )
        } else if rejection.is_conditional && (status == 501 || UNSUPPORTED.contains(&code)) {
            self.without_conditions(&rejection.to_string())
        } else if status == 416 {
            format!(
                "the object {key} in {location} is shorter than expected: restore it from a backup of the bucket"
            )
        } else if status == 407 {
            format!("the proxy requires authentication ({rejection}): add USER:PASSWORD@ to its URL")
        } else if status >= 500 || rejection.is_temporary() {
            format!(
                "{location} is unavailable, full or overloaded ({rejection}): check the store in \
                 weir.remote.storage.url if this continues"
            )
        } else if code.is_empty() {
            format!(
                "{endpoint} does not respond like an object store ({rejection}): correct weir.remote.storage.endpoint"
            )
        } else {
            format!(
                "{location} rejected a request ({rejection}): check weir.remote.storage.url, \
                 weir.remote.storage.endpoint and the policy of the bucket"
            )
        }
    }
}

/// Means a wrong region if the response names the right one, and a malformed key otherwise.
const MALFORMED: &str = "AuthorizationHeaderMalformed";
const WRONG_REGION: [&str; 3] = [MALFORMED, "IllegalLocationConstraintException", "InvalidRegion"];
const WRONG_KEY: [&str; 9] = [
    MALFORMED,
    "AuthenticationFailed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidAuthenticationInfo",
    "InvalidSecurity",
    "InvalidToken",
    "InvalidTokenId",
    "SignatureDoesNotMatch",
];
const TEMPORARY: [&str; 6] =
    ["InternalError", "OperationAborted", "RequestTimeout", "ServerBusy", "ServiceUnavailable", "SlowDown"];
const UNSUPPORTED: [&str; 3] = ["NotImplemented", "UnsupportedHeader", "ConditionHeadersNotSupported"];
