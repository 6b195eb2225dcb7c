//! The errors of the REST API. Clients match Confluent's codes, and some match its messages.

use std::fmt::Display;

/// Messages quote requests, which may be large.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RegistryError {
    /// The HTTP status, usually followed by two more digits.
    pub code: u32,
    pub message: String,
}

impl RegistryError {
    pub(crate) fn new(code: u32, message: impl Into<String>) -> RegistryError {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        RegistryError { code, message }
    }

    pub fn status(&self) -> u16 {
        (if self.code < 1000 { self.code } else { self.code / 100 }) as u16
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        self.status() >= 500
    }

    pub(crate) fn is_invalid_schema(&self) -> bool {
        self.code == 42201
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> RegistryError {
        RegistryError::new(400, message)
    }

    pub(crate) fn no_route() -> RegistryError {
        RegistryError::new(404, "HTTP 404 Not Found")
    }

    pub(crate) fn denied(message: impl Into<String>) -> RegistryError {
        RegistryError::new(40301, message)
    }

    pub(crate) fn no_subject(subject: &str) -> RegistryError {
        RegistryError::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(version: impl Display) -> RegistryError {
        RegistryError::new(40402, format!("Version {version} not found."))
    }

    pub(crate) fn no_match() -> RegistryError {
        RegistryError::new(40403, "Schema not found")
    }

    pub(crate) fn no_schema(id: impl Display) -> RegistryError {
        RegistryError::new(40403, format!("Schema {id} not found"))
    }

    pub(crate) fn invalid_schema(why: impl Display) -> RegistryError {
        RegistryError::new(42201, format!("Invalid schema: {why}"))
    }

    pub(crate) fn invalid_version(version: &str) -> RegistryError {
        let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
        RegistryError::new(
            42202,
            format!("The specified version '{version}' is not a valid version id. {allowed}"),
        )
    }

    pub(crate) fn not_permitted(message: impl Into<String>) -> RegistryError {
        RegistryError::new(42205, message)
    }

    pub(crate) fn invalid_subject(subject: &str) -> RegistryError {
        let rule = "A name has 1 to 1024 bytes and no control characters.";
        RegistryError::new(42208, format!("{rule} The specified subject '{subject:.1024}' is not valid."))
    }

    pub(crate) fn too_large(why: impl Display) -> RegistryError {
        RegistryError::new(42209, format!("The schema is too large: {why}"))
    }

    pub(crate) fn internal() -> RegistryError {
        RegistryError::new(500, "An internal error occurred; see the node's log")
    }

    pub(crate) fn store(why: impl Display) -> RegistryError {
        RegistryError::new(50001, format!("Error in the topic _schemas: {why}"))
    }

    pub(crate) fn timed_out(why: impl Display) -> RegistryError {
        RegistryError::new(50002, format!("Operation timed out: {why}"))
    }
}
