//! Authenticates single HTTP requests, without a session, by the rules of a broker's listeners.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use host::{Host, Mutex, WarningLimiter};
use tokio::sync::Semaphore;
use wire::Principal;

use crate::AuditLog;
use crate::console::{Authenticator, LogIn, Secret, Session, SessionToken, User};

const REMEMBERED_MAX: usize = 4096;
/// A changed password ends this time immediately.
const PASSWORD_LIFETIME_MS: i64 = 600_000;
/// A token is accepted for at most this long after it has expired.
const TOKEN_LIFETIME_MS: i64 = 1000;
/// Checking a password takes milliseconds. This pause limits the share of a core that wrong ones can use.
const FAILURE_PAUSE: Duration = Duration::from_millis(20);

pub struct HttpUsers {
    /// The listener's name in the audit log.
    listener: &'static str,
    authenticator: Authenticator,
    audit_log: Option<Arc<AuditLog>>,
    /// A random key for the hashes below.
    key: SessionToken,
    /// Accepted credentials, by their hash.
    accepted: Mutex<BTreeMap<Vec<u8>, Session>>,
    password_check: Semaphore,
    warnings: WarningLimiter,
}

impl HttpUsers {
    pub fn new(
        host: &Host,
        listener: &'static str,
        authenticator: Authenticator,
        audit_log: Option<Arc<AuditLog>>,
    ) -> HttpUsers {
        HttpUsers {
            listener,
            authenticator,
            audit_log,
            key: SessionToken::new(host),
            accepted: Mutex::default(),
            password_check: Semaphore::new(1),
            warnings: WarningLimiter::new(host.clock(), 10, Duration::from_secs(60)),
        }
    }

    /// Whether clients are also served without credentials and without TLS.
    pub fn stays_open(&self) -> bool {
        self.authenticator.services_stay_open
    }

    /// None if the cluster requires credentials and does not accept these. A secret takes precedence over a certificate.
    pub async fn authenticate(
        &self,
        secret: Option<Secret>,
        certificates: &[Vec<u8>],
        address: IpAddr,
    ) -> Option<Principal> {
        let hash = secret.as_ref().map(|secret| self.hash(secret, certificates));
        let session = hash.as_ref().and_then(|hash| self.accepted.lock().get(hash).cloned());
        let identity = self.authenticator.identify(session.map(|session| (&self.key, session)), certificates);
        let name = match (identity.user, secret.zip(hash)) {
            (Some(User::Anonymous), _) => return Some(Principal::ANONYMOUS),
            (Some(User::Session(name)), _) => name,
            (_, Some((secret, hash))) if identity.accepts_passwords || identity.accepts_tokens => {
                Box::pin(self.check(secret, hash, certificates, address)).await?
            }
            (Some(User::Certificate(name)), _) => name,
            (None, _) => return None,
        };
        Some(Principal::user(name.into()))
    }

    async fn check(
        &self,
        secret: Secret,
        hash: Vec<u8>,
        certificates: &[Vec<u8>],
        address: IpAddr,
    ) -> Option<String> {
        let (lifetime_ms, _turn) = match secret {
            Secret::Password { .. } => (PASSWORD_LIFETIME_MS, self.password_check.acquire().await.ok()),
            Secret::Token(_) => (TOKEN_LIFETIME_MS, None),
        };
        let request = LogIn { secret, certificates: certificates.to_vec(), lifetime_ms };
        match self.authenticator.log_in(&request, &self.key).await {
            Ok(session) => {
                let mut accepted = self.accepted.lock();
                if accepted.len() >= REMEMBERED_MAX {
                    accepted.clear();
                }
                accepted.insert(hash, session.clone());
                Some(session.user)
            }
            Err(why) => {
                let why = &why[..why.floor_char_boundary(500)];
                if let Some(log) = &self.audit_log {
                    log.http_authentication_failed(self.listener, address, why);
                }
                if self.warnings.admit().is_some() {
                    tracing::warn!(%address, listener = self.listener, why, "failed authentication of an HTTP request");
                }
                self.authenticator.clock.sleep(FAILURE_PAUSE).await;
                None
            }
        }
    }

    fn hash(&self, secret: &Secret, certificates: &[Vec<u8>]) -> Vec<u8> {
        let texts = match secret {
            Secret::Password { user, password } => ["password", user, password],
            Secret::Token(token) => ["token", token, ""],
        };
        let mut hash = Context::new(&SHA256);
        let parts = [self.key.0.as_str()].into_iter().chain(texts).map(str::as_bytes);
        for part in parts.chain(certificates.iter().map(Vec::as_slice)) {
            hash.update(&part.len().to_be_bytes());
            hash.update(part);
        }
        hash.finish().as_ref().to_vec()
    }
}
