//! The errors of a request to a schema registry. No text contains credentials.

use std::time::Duration;

use schemas::SchemaError;

/// Values of `error_code`.
pub mod codes {
    pub const SUBJECT_NOT_FOUND: i64 = 40401;
    pub const VERSION_NOT_FOUND: i64 = 40402;
    pub const SUBJECT_SOFT_DELETED: i64 = 40404;
    pub const VERSION_SOFT_DELETED: i64 = 40406;
    pub const REFERENCED: i64 = 42206;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// The registry returned an error. Without an error object in the response, `code` is the HTTP status.
    #[error("{message} (error {code} of the schema registry)")]
    Rejected { status: u16, code: i64, message: String },
    #[error("cannot reach the schema registry at {url}: {reason}")]
    Unreachable { url: String, reason: String },
    #[error("the schema registry did not respond within {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("invalid response from the schema registry: {0}")]
    InvalidResponse(&'static str),
    /// Nothing was sent, because a URL, a certificate file or a subject is unusable.
    #[error("{0}")]
    InvalidRequest(String),
    /// The schema or its references are invalid, circular or too large.
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

impl RegistryError {
    /// The registry's `error_code`.
    pub fn code(&self) -> Option<i64> {
        if let RegistryError::Rejected { code, .. } = self { Some(*code) } else { None }
    }

    /// The HTTP status.
    pub fn status(&self) -> Option<u16> {
        if let RegistryError::Rejected { status, .. } = self { Some(*status) } else { None }
    }

    pub fn is_not_found(&self) -> bool {
        self.status() == Some(404)
    }

    /// A soft deletion found a subject or version that is already soft-deleted.
    pub fn is_soft_deleted(&self) -> bool {
        matches!(self.code(), Some(codes::SUBJECT_SOFT_DELETED | codes::VERSION_SOFT_DELETED))
    }

    /// The credentials are missing or wrong, or the user lacks a permission.
    pub fn is_denied(&self) -> bool {
        matches!(self.status(), Some(401 | 403))
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self, RegistryError::Unreachable { .. } | RegistryError::TimedOut(_))
            || matches!(self.status(), Some(408 | 429 | 500..))
    }
}
