//! The HTTP layer: where a request comes from, what it contains, and the headers of responses.

pub(crate) mod cookies;
pub(crate) mod incoming;
pub(crate) mod response;
pub(crate) mod source;
