//! The error of all operations of this crate.
//!
//! An error has two texts. `Display` says what happened, and suits any caller. `full_message` adds the commands and
//! options of `weir` that help. The conversion to `String`, which the commands and the console use, gives the latter.

use ::client::{ClientError, ErrorKind};
use protocol::{ErrorCode, Str};
use wire::client::{CallError, ClusterError, HUNG};

use crate::advice;
use crate::client::is_for_controller;

/// The reason why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct AdminError {
    kind: ErrorKind,
    code: Option<ErrorCode>,
    resource: Option<String>,
    is_retriable: bool,
    message: String,
    full_message: String,
}

impl AdminError {
    /// An error without a Kafka error code.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> AdminError {
        let message = message.into();
        AdminError {
            kind,
            code: None,
            resource: None,
            is_retriable: matches!(kind, ErrorKind::Unavailable | ErrorKind::TimedOut | ErrorKind::Throttled),
            full_message: message.clone(),
            message,
        }
    }

    /// A broker returned `code`, and perhaps its own `message`. `what` names the operation or the resource.
    pub(crate) fn refused(what: &str, code: ErrorCode, message: Option<&str>) -> AdminError {
        AdminError {
            kind: ErrorKind::of_code(code),
            code: Some(code),
            resource: None,
            is_retriable: code.is_retriable(),
            message: advice::sentence_without_advice(what, code, message),
            full_message: advice::sentence(what, code, message),
        }
    }

    pub(crate) fn no_controller() -> AdminError {
        let message = "no active controller answered in time: a majority of the controllers must be up; their logs \
                       show which are unreachable";
        AdminError::new(ErrorKind::TimedOut, message)
    }

    /// Sets the resource.
    pub fn about(self, resource: impl Into<String>) -> AdminError {
        AdminError { resource: Some(resource.into()), ..self }
    }

    /// Records the code of a response that the message explains in its own words.
    pub(crate) fn with_code(self, code: ErrorCode) -> AdminError {
        AdminError { code: Some(code), is_retriable: code.is_retriable(), ..self }
    }

    /// Appends text that only `full_message` shows. It starts with its separator.
    pub fn with_advice(mut self, advice: &str) -> AdminError {
        self.full_message.push_str(advice);
        self
    }

    /// Embeds the texts in a longer sentence, and keeps everything else.
    pub fn context(self, sentence: impl Fn(&str) -> String) -> AdminError {
        AdminError { message: sentence(&self.message), full_message: sentence(&self.full_message), ..self }
    }

    /// Appends the texts of an error that occurred while this one was handled.
    pub(crate) fn followed_by(mut self, separator: &str, next: &AdminError) -> AdminError {
        self.message.extend([separator, &next.message]);
        self.full_message.extend([separator, &next.full_message]);
        self
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Kafka's error code, if a broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        self.code
    }

    /// What the error is about, such as `topic orders`, `orders-0`, `group billing` or `broker 1`.
    pub fn resource(&self) -> Option<&str> {
        self.resource.as_deref()
    }

    /// Whether the same call may succeed later. For an error with a code, Kafka's protocol defines this.
    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }

    /// The message with advice for a user of the `weir` command.
    pub fn full_message(&self) -> &str {
        &self.full_message
    }
}

impl From<ClientError> for AdminError {
    fn from(error: ClientError) -> AdminError {
        let kind = error.kind();
        let explained = match &error {
            ClientError::Cluster(ClusterError::Call(call)) => explain_call(kind, call),
            ClientError::Cluster(ClusterError::Refused { what, code, message }) => {
                AdminError::refused(what, *code, Some(message))
            }
            ClientError::Cluster(ClusterError::NoBootstrap) => {
                AdminError::new(kind, "no bootstrap broker given").with_advice("; use -b host:port")
            }
            other => AdminError::new(kind, other.to_string()),
        };
        let resource = error.resource().map(str::to_owned);
        AdminError { code: error.code(), resource, is_retriable: error.is_retriable(), ..explained }
    }
}

impl From<ClusterError> for AdminError {
    fn from(error: ClusterError) -> AdminError {
        ClientError::from(error).into()
    }
}

impl From<CallError> for AdminError {
    fn from(error: CallError) -> AdminError {
        ClientError::from(error).into()
    }
}

impl From<AdminError> for String {
    fn from(error: AdminError) -> String {
        error.full_message
    }
}

impl From<&AdminError> for String {
    fn from(error: &AdminError) -> String {
        error.full_message.clone()
    }
}

fn explain_call(kind: ErrorKind, error: &CallError) -> AdminError {
    let new = |message: String| AdminError::new(kind, message);
    match error {
        CallError::Connect { peer, reason, .. } | CallError::Closed { peer, reason } if **reason == *HUNG => {
            new(format!("the broker at {peer} does not respond"))
        }
        CallError::Connect { peer, reason, .. } => new(format!("cannot connect to {peer} ({reason})"))
            .with_advice("; check that the broker is running and that -b is correct"),
        CallError::Closed { peer, reason } if reason.contains("CertificateRequired") => {
            new(format!("{peer} requires a client certificate; set ssl.keystore.location"))
        }
        CallError::Closed { peer, reason } => new(format!(
            "the connection to {peer} was closed ({reason}); check that security.protocol matches the listener"
        )),
        CallError::NoVersion { peer, key: protocol::ApiKey::Metadata } => {
            new(format!("{peer} is the listener of a controller; use the listener of a broker"))
        }
        CallError::NoVersion { peer, key } => new(format!(
            "broker {peer} does not support {key}: it is too old or does not implement this request yet"
        )),
        CallError::TimedOut { key, .. } if is_for_controller(*key) => AdminError::no_controller()
            .with_advice("; if they are up, the broker that forwards the request may hang, so try again"),
        CallError::TimedOut { peer, key } => new(format!("{peer} did not answer {key} in time"))
            .with_advice("; increase --timeout to wait longer"),
        other => new(other.to_string()),
    }
}

/// Converts the error code of a response to a `Result`. `what` starts the message.
pub(crate) fn check(what: &str, code: i16, message: Option<&Str>) -> Result<(), AdminError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(AdminError::refused(what, code, message.map(Str::as_str))),
    }
}

/// Like `check`, for an operation on one resource.
pub(crate) fn check_about(
    resource: &str,
    what: &str,
    code: i16,
    message: Option<&Str>,
) -> Result<(), AdminError> {
    check(what, code, message).map_err(|error| error.about(resource))
}

/// Like `check`, with a message that starts with the resource.
pub(crate) fn check_resource(resource: &str, code: i16, message: Option<&Str>) -> Result<(), AdminError> {
    check_about(resource, resource, code, message)
}

#[cfg(test)]
mod tests;
