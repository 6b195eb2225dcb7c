//! The client side of TLS and SASL authentication, which run before the first request.
//!
//! ```text
//!   TCP ─► TLS (server and client certificates) ─► ApiVersions ─► SaslHandshake ─► SaslAuthenticate ... ─► requests
//! ```
//! `settings.rs` reads the configuration from Kafka's client settings. **Invariant:** errors and `Debug` output never
//! contain secrets.

mod iam;
mod librdkafka;
mod portable;
mod proof_error;
mod scram;
mod service_trust;
mod settings;

use std::io::ErrorKind;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Stream};
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::scram::ScramMechanism;
use protocol::{ErrorCode, Str};
use rustls::pki_types::ServerName;

use super::connection::{CallError, Connection};
use crate::security::CertificateEnd;
use crate::security::KeyError;
use scram::Scram;

pub use iam::{AwsCredentialSource, FoundCredentials, IamOptions, iam_message, key_in_options};
pub use librdkafka::with_java_names;
pub use portable::without_files;
pub use service_trust::ServiceTrust;
pub use settings::file_of_url;

/// The number of random 64-bit words in a nonce.
const NONCE_WORDS: usize = 3;

/// The TLS and SASL configuration of a client. Clones share it, so `renew` affects all of them.
#[derive(Clone)]
pub struct ClientSecurity {
    parts: Arc<RwLock<Parts>>,
}

#[derive(Clone)]
struct Parts {
    /// None: the connection is not encrypted.
    tls: Option<Arc<rustls::ClientConfig>>,
    login: Option<Login>,
    certificate_ends: Arc<[CertificateEnd]>,
}

/// A SASL mechanism with its credentials.
#[derive(Clone)]
enum Login {
    Plain { user: String, password: String },
    Scram { mechanism: ScramMechanism, user: String, password: String, is_token: bool },
    OAuthBearer(Token),
    Iam(iam::IamLogin),
}

/// The source of a token. It is read for each authentication.
#[derive(Clone)]
enum Token {
    File(std::path::PathBuf),
    /// An unsigned token, for test servers that accept them.
    Unsecured {
        subject: String,
    },
}

impl std::fmt::Debug for ClientSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.parts();
        let login = parts.login.as_ref().map_or("no login", Login::mechanism);
        write!(f, "ClientSecurity({}, {login})", if parts.tls.is_some() { "TLS" } else { "plaintext" })
    }
}

impl Login {
    fn mechanism(&self) -> &'static str {
        match self {
            Login::Plain { .. } => "PLAIN",
            Login::Scram { mechanism, .. } => mechanism.name(),
            Login::OAuthBearer(_) => "OAUTHBEARER",
            Login::Iam(_) => crate::security::iam::IAM_MECHANISM,
        }
    }
}

impl ClientSecurity {
    fn new(parts: Parts) -> ClientSecurity {
        ClientSecurity { parts: Arc::new(RwLock::new(parts)) }
    }

    fn parts(&self) -> Parts {
        self.parts.read().expect("the lock is not poisoned").clone()
    }

    /// The expiry dates of the client's own and trusted certificates.
    pub fn certificate_ends(&self) -> Arc<[CertificateEnd]> {
        self.parts().certificate_ends
    }

    /// Makes new connections use the certificates and credentials of `other`.
    pub fn renew(&self, other: &ClientSecurity) {
        let parts = other.parts();
        *self.parts.write().expect("the lock is not poisoned") = parts;
    }

    /// Lets `AWS_MSK_IAM` use credentials that are not in the settings.
    pub fn use_aws_credentials(&self, source: &AwsCredentialSource) {
        if let Some(Login::Iam(login)) = &mut self.parts.write().expect("the lock is not poisoned").login {
            login.source = Some(source.clone());
        }
    }

    /// The TLS configuration for other protocols, such as HTTP. None without TLS.
    pub fn tls(&self) -> Option<Arc<rustls::ClientConfig>> {
        self.parts().tls
    }

    /// The user and password for other protocols. A delegation token is not a password.
    pub fn user_and_password(&self) -> Option<(String, String)> {
        match self.parts().login? {
            Login::Plain { user, password } | Login::Scram { user, password, is_token: false, .. } => {
                Some((user, password))
            }
            _ => None,
        }
    }

    /// The OAuth token for other protocols. It may be read from a file.
    pub fn bearer_token(&self, now_ms: i64) -> Option<Result<String, KeyError>> {
        if let Login::OAuthBearer(token) = self.parts().login? { Some(token.value(now_ms)) } else { None }
    }

    /// Performs the TLS handshake if TLS is configured. `address` is the `host:port` that the client connected to.
    pub(super) async fn encrypt(&self, stream: Stream, address: &Arc<str>) -> Result<Stream, CallError> {
        let Some(config) = self.parts().tls else { return Ok(stream) };
        let untrusted =
            |reason: String| CallError::Untrusted { peer: Arc::clone(address), reason: reason.into() };
        let host = address.rsplit_once(':').map_or(&**address, |(host, _)| host);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|_| untrusted(format!("{host} is not a valid TLS server name")))?;
        let encrypted = host::real::connect_tls(stream, config, name).await;
        encrypted.map_err(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(error) => untrusted(describe_tls_error(error)),
            None => {
                // Kafka and earlier releases close a plaintext listener's connection without a response.
                let is_closed = matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
                let hint =
                    if is_closed { "; the listener may not use TLS, see security.protocol" } else { "" };
                CallError::unreachable(Arc::clone(address), format!("{error}{hint}"))
            }
        })
    }

    /// Authenticates if SASL is configured. Returns the session lifetime, or None if it is unlimited.
    pub(super) async fn log_in(
        &self,
        host: &Host,
        connection: &Connection,
    ) -> Result<Option<Duration>, CallError> {
        let Some(login) = self.parts().login else { return Ok(None) };
        let refused = |why: String| CallError::Untrusted {
            peer: Arc::from(connection.peer()),
            reason: format!("{} authentication failed: {why}", login.mechanism()).into(),
        };
        let request =
            SaslHandshakeRequest { mechanism: Str::from_static(login.mechanism()), ..Default::default() };
        let response = connection.call(1, &request).await?;
        if response.error_code == ErrorCode::IllegalSaslState.code() {
            return Err(refused("the listener does not use SASL; check security.protocol".to_owned()));
        }
        if response.error_code != ErrorCode::None.code() {
            let served: Vec<&str> = response.mechanisms.iter().map(Str::as_str).collect();
            return Err(refused(format!("the listener supports only {}", served.join(", "))));
        }
        let step = |bytes: Vec<u8>| authenticate(connection, bytes);
        let (last, lifetime) = match &login {
            Login::Plain { user, password } => step(format!("\0{user}\0{password}").into_bytes()).await?,
            Login::Scram { mechanism, user, password, is_token } => {
                let nonce: Vec<u64> = (0..NONCE_WORDS).map(|_| host.entropy().u64()).collect();
                let scram = Scram::new(*mechanism, user, password, *is_token, &nonce);
                let (challenge, _) = step(scram.first_message()).await?;
                let proof = scram.prove(&challenge).map_err(|why| refused(why.to_string()))?;
                let (last, lifetime) = step(proof.message).await?;
                scram.check(&last, &proof.server_signature).map_err(|why| refused(why.to_string()))?;
                (last, lifetime)
            }
            Login::Iam(iam) => {
                step(iam.message(host, connection.peer()).await.map_err(|why| refused(why.to_string()))?)
                    .await?
            }
            Login::OAuthBearer(token) => {
                let token = token.value(host.clock().wall_ms()).map_err(|why| refused(why.to_string()))?;
                step(format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()).await?
            }
        };
        // A server that rejects a token sends the reason in a final challenge.
        if matches!(login, Login::OAuthBearer(_)) && !last.is_empty() {
            // The server waits for a confirmation, and only then reports why (RFC 7628). The connection ends in any case.
            let _ = step(vec![1]).await;
            return Err(refused(String::from_utf8_lossy(&last).into_owned()));
        }
        Ok(lifetime)
    }
}

/// Describes a handshake error and how to fix it.
pub(crate) fn describe_tls_error(error: &rustls::Error) -> String {
    use rustls::CertificateError::{
        BadSignature, Expired, ExpiredContext, NotValidForName, NotValidForNameContext, Other, UnknownIssuer,
    };
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    match error {
        // Another CA with the same name gives a bad signature.
        InvalidCertificate(UnknownIssuer | BadSignature) => {
            "the server's certificate is not signed by a trusted CA; check ssl.truststore.location".to_owned()
        }
        InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            "the server's certificate is for another name; connect with that host name, or disable the \
             check with ssl.endpoint.identification.algorithm="
                .to_owned()
        }
        InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "the server's certificate has expired".to_owned()
        }
        InvalidMessage(_) => "the listener does not use TLS; check security.protocol".to_owned(),
        AlertReceived(alert) => format!(
            "the server rejected this client ({alert:?}); check the client certificate in ssl.keystore.location"
        ),
        InvalidCertificate(Other(why)) => why.to_string(),
        error => error.to_string(),
    }
}

async fn authenticate(
    connection: &Connection,
    bytes: Vec<u8>,
) -> Result<(Bytes, Option<Duration>), CallError> {
    let request = SaslAuthenticateRequest { auth_bytes: Bytes::from(bytes), ..Default::default() };
    let response = connection.call(1, &request).await?;
    if response.error_code != ErrorCode::None.code() {
        let why =
            response.error_message.as_deref().unwrap_or("the server rejected the credentials").to_owned();
        return Err(CallError::Untrusted { peer: Arc::from(connection.peer()), reason: why.into() });
    }
    let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
    Ok((response.auth_bytes, lifetime.map(Duration::from_millis)))
}

impl Token {
    #[allow(clippy::disallowed_methods)] // The operator's file, of a few hundred bytes.
    fn value(&self, now_ms: i64) -> Result<String, KeyError> {
        use base64::Engine as _;
        match self {
            Token::File(path) => {
                let text = std::fs::read_to_string(path)
                    .map_err(|e| KeyError::Unreadable { path: path.display().to_string(), error: e })?;
                Ok(text.trim().to_owned())
            }
            Token::Unsecured { subject } => {
                let part = |json: String| base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(json);
                let now = now_ms / 1000;
                let subject = subject.replace(['"', '\\'], "_");
                let claims = format!("{{\"sub\":\"{subject}\",\"iat\":{now},\"exp\":{}}}", now + 3600);
                Ok(format!("{}.{}.", part("{\"alg\":\"none\"}".to_owned()), part(claims)))
            }
        }
    }
}

#[cfg(test)]
mod tests;
