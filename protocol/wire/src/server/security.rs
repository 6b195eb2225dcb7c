//! Authenticates the clients of a listener, by TLS certificate or by SASL before the first request.
//!
//! ```text
//!   TCP ─► TLS (settings.rs: ssl.*) ─► ApiVersions? ─► SaslHandshake ─► SaslAuthenticate ... ─► requests, as a principal
//!            certificate_names.rs               log_in.rs: plain.rs, scram.rs, tokens.rs, token_keys.rs, iam.rs
//! ```
//! **Invariant:** an unauthenticated client learns only the API versions and SASL mechanisms. Errors never reveal a
//! secret or whether a user exists.

mod certificate_names;
mod certificates;
mod direct;
#[cfg(fuzzing)]
pub mod fuzzing;
pub(super) mod handshake_error;
mod iam;
mod log_in;
mod plain;
mod scram;
mod settings;
#[cfg(test)]
mod tests;
mod token_error;
mod token_keys;
mod tokens;
mod trial;

use std::io::ErrorKind;
use std::sync::{Arc, RwLock};

use host::Stream;
use protocol::access::Principal;
use protocol::scram::{ScramCredential, ScramMechanism};
use rustls::server::danger::ClientCertVerifier;

use crate::security::CertificateEnd;
use crate::server::security::handshake_error::HandshakeError;
use certificate_names::CertificateNames;
use certificates::Certificates;
use log_in::Sasl;

pub use direct::LogInMethods;
pub(super) use log_in::{Gate, LogIn};
pub use token_keys::{TokenKeys, provider_access};
pub use trial::TlsEnds;

/// Looks up credentials. A higher layer implements this with the cluster metadata.
pub trait Credentials: Send + Sync {
    fn scram(&self, _mechanism: ScramMechanism, _user: &str) -> Option<ScramCredential> {
        None
    }

    /// The user and the secret of an access key.
    fn access_key(&self, _id: &str) -> Option<(Principal, String)> {
        None
    }

    /// Returns the delegation token if it is still valid.
    fn delegation_token(&self, _token_id: &str) -> Option<DelegationTokenSecret> {
        None
    }

    /// The credential of a real user, whose iteration count and salt format are used to challenge an unknown user. A
    /// name always gets the same credential on every node, until that real user changes. None if there are no users.
    fn stand_in(&self, _mechanism: ScramMechanism, _user: &str) -> Option<ScramCredential> {
        None
    }

    /// A secret that all nodes of the cluster share. Salts for delegation tokens are derived from it.
    fn secret(&self) -> Vec<u8> {
        Vec::new()
    }
}

/// The secret that proves possession of a delegation token.
pub struct DelegationTokenSecret {
    pub owner: Principal,
    /// The token's HMAC in base64, as users enter it.
    pub password: String,
    pub expires_ms: i64,
}

/// An empty set of credentials.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoCredentials;

impl Credentials for NoCredentials {}

/// The security configuration of a listener, including its certificates. It is rebuilt when the settings change.
pub struct ListenerSecurity {
    tls: Option<Tls>,
    sasl: Option<Arc<Sasl>>,
}

struct Tls {
    config: Arc<rustls::ServerConfig>,
    own: Arc<Certificates>,
    /// None if the listener does not ask for client certificates.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    names: CertificateNames,
    certificate_ends: Arc<[CertificateEnd]>,
}

impl ListenerSecurity {
    /// Performs the TLS handshake if the listener uses TLS, and derives the principal from the client's certificate.
    /// The caller must apply a time-out. Returns None if the client disconnects first, as probes do.
    ///
    /// # Errors
    /// The reason for the failure, for the log.
    pub(super) async fn encrypt(
        &self,
        stream: Stream,
    ) -> Result<Option<(Stream, Principal)>, HandshakeError> {
        let Some(tls) = &self.tls else { return Ok(Some((stream, Principal::ANONYMOUS))) };
        let stream = match host::real::accept_tls(stream, Arc::clone(&tls.config)).await {
            Ok(stream) => stream,
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) => {
                let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref().cloned());
                return Err(of_tls.map_or(error.into(), HandshakeError::AtServer));
            }
        };
        let principal = match stream.peer_certificates().first() {
            Some(certificate) => tls.names.principal(certificate)?,
            None => Principal::ANONYMOUS,
        };
        Ok(Some((stream, principal)))
    }

    /// The SASL state for a new client, or None if the listener does not use SASL.
    pub(super) fn log_in(&self) -> Option<LogIn> {
        self.sasl.as_ref().map(|sasl| LogIn::new(Arc::clone(sasl)))
    }
}

/// Describes an error in a client's handshake.
fn describe_tls_error(error: &rustls::Error) -> String {
    use rustls::CertificateError::{Expired, ExpiredContext, Other, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, NoCertificatesPresented};
    match error {
        InvalidMessage(_) => "the client does not use TLS".to_owned(),
        NoCertificatesPresented => "the client sent no certificate, but ssl.client.auth=required".to_owned(),
        InvalidCertificate(Other(why)) => why.to_string(),
        InvalidCertificate(UnknownIssuer) => {
            "the client's certificate is not signed by a CA in ssl.truststore.location".to_owned()
        }
        InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "the client's certificate has expired".to_owned()
        }
        AlertReceived(alert) => format!("the client rejected this node's certificate ({alert:?})"),
        error => error.to_string(),
    }
}

/// The security configuration of a running listener. A change applies only to new connections.
#[derive(Clone)]
pub struct LiveSecurity(Arc<RwLock<Arc<ListenerSecurity>>>);

impl LiveSecurity {
    pub fn new(security: ListenerSecurity) -> LiveSecurity {
        LiveSecurity(Arc::new(RwLock::new(Arc::new(security))))
    }

    pub fn set(&self, security: ListenerSecurity) {
        *self.0.write().expect("the lock is not poisoned") = Arc::new(security);
    }

    /// The TLS configuration for the HTTP server, which runs its own handshakes. None without TLS.
    pub fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.current().tls.as_ref().map(|tls| Arc::clone(&tls.config))
    }

    /// The expiry dates of the listener's own and trusted certificates.
    pub fn certificate_ends(&self) -> Arc<[CertificateEnd]> {
        self.current().tls.as_ref().map(|tls| Arc::clone(&tls.certificate_ends)).unwrap_or_default()
    }

    /// The configuration in effect.
    pub fn current(&self) -> Arc<ListenerSecurity> {
        Arc::clone(&self.0.read().expect("the lock is not poisoned"))
    }
}

impl std::fmt::Debug for LiveSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let security = self.current();
        write!(f, "LiveSecurity(TLS {}, SASL {})", security.tls.is_some(), security.sasl.is_some())
    }
}
