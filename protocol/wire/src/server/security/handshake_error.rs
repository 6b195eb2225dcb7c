//! Why a connection gets no principal.

use protocol::{ApiKey, DecodeError};

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Setup(#[from] rustls::Error),
    #[error(transparent)]
    ServerName(#[from] rustls::pki_types::InvalidDnsNameError),
    #[error("{}", super::describe_tls_error(.0))]
    AtServer(rustls::Error),
    #[error("{0}")]
    AtClient(String),
    #[error("cannot parse the client's certificate: {0}")]
    Certificate(String),
    #[error("no rule of ssl.principal.mapping.rules matches {0:?}")]
    NoRule(String),
    #[error("the handshake does not end")]
    Endless,
    #[error("the handshake was not completed in time")]
    TimedOut,
    #[error("{key} has no version {version}")]
    Version { key: ApiKey, version: i16 },
    #[error("{key} cannot be read: {error}")]
    Request { key: ApiKey, error: DecodeError },
}
