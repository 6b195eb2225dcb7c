//! Authenticates users of the console with the configuration of a broker's listeners.
//!
//! **Invariant:** the console accepts only credentials that a listener accepts, and derives the same principal.

use std::sync::Arc;

use host::Clock;
use wire::{ListenerSecurity, LiveSecurity};

use super::{Identity, LogIn, Secret, Session, SessionToken, User};

#[derive(Clone)]
pub struct Authenticator {
    pub clock: Clock,
    /// The listeners with TLS or SASL, except for the inter-broker listener.
    pub for_clients: Vec<LiveSecurity>,
    pub for_brokers: Option<LiveSecurity>,
    /// `weir.services.anonymous.enable`. The console ignores it.
    pub services_stay_open: bool,
}

impl Authenticator {
    /// A valid session takes precedence over a certificate.
    pub fn identify(&self, session: Option<(&SessionToken, Session)>, certificates: &[Vec<u8>]) -> Identity {
        let mut identity = Identity::default();
        for listener in self.with_sasl() {
            let methods = listener.log_in_methods();
            identity.accepts_passwords |= methods.password;
            identity.accepts_tokens |= methods.token;
            identity.token_issuer = identity.token_issuer.or(methods.issuer);
        }
        let all = self.for_clients.iter().chain(&self.for_brokers).map(LiveSecurity::current);
        let by_certificate: Vec<_> = all.filter(|listener| listener.log_in_methods().certificate).collect();
        identity.accepts_certificates = !by_certificate.is_empty();
        let is_open =
            !(identity.accepts_passwords || identity.accepts_tokens || identity.accepts_certificates);
        identity.user = match session {
            _ if is_open => Some(User::Anonymous),
            Some((token, session)) if self.is_valid(token, &session) => Some(User::Session(session.user)),
            _ => {
                let owner =
                    by_certificate.iter().find_map(|it| it.check_certificate(&self.clock, certificates));
                owner.map(|owner| User::Certificate(owner.name.to_string()))
            }
        };
        identity
    }

    /// Checks the credentials, and returns the session for `token`.
    ///
    /// # Errors
    /// The reason for the log. It must not reach the visitor.
    pub async fn log_in(&self, request: &LogIn, token: &SessionToken) -> Result<Session, String> {
        let expires_ms = self.clock.latest_ms().saturating_add(request.lifetime_ms);
        let mut listeners = self.with_sasl();
        listeners.retain(|it| {
            !it.requires_certificate() || it.check_certificate(&self.clock, &request.certificates).is_some()
        });
        let mut why = "no listener accepts such credentials without a trusted client certificate".to_owned();
        for listener in listeners {
            why = match &request.secret {
                Secret::Password { user, password } => match listener.check_password(user, password) {
                    Some(stored) => {
                        let password_digest = Some(token.digest(&stored));
                        return Ok(Session { user: user.clone(), expires_ms, password_digest });
                    }
                    None => format!("wrong password or unknown user {user:?}"),
                },
                Secret::Token(_) if !listener.log_in_methods().token => continue,
                Secret::Token(signed) => match listener.check_token(&self.clock, signed).await {
                    Ok((subject, ends_ms)) => {
                        let expires_ms = expires_ms.min(ends_ms.unwrap_or(i64::MAX));
                        return Ok(Session {
                            user: subject.name.to_string(),
                            expires_ms,
                            password_digest: None,
                        });
                    }
                    Err(why) => why.to_string(),
                },
            };
        }
        Err(why)
    }

    fn is_valid(&self, token: &SessionToken, session: &Session) -> bool {
        let is_accepted = |listener: &Arc<ListenerSecurity>| match &session.password_digest {
            Some(digest) => {
                listener.stored_secrets(&session.user).iter().any(|it| token.digest(it) == *digest)
            }
            None => listener.log_in_methods().token,
        };
        self.clock.latest_ms() < session.expires_ms && self.with_sasl().iter().any(is_accepted)
    }

    /// The inter-broker listener counts only if no other has SASL, because its users often rely on a firewall.
    fn with_sasl(&self) -> Vec<Arc<ListenerSecurity>> {
        let of = |listeners: &[LiveSecurity]| -> Vec<_> {
            let current = listeners.iter().map(LiveSecurity::current);
            current.filter(|it| it.log_in_methods().password || it.log_in_methods().token).collect()
        };
        let for_clients = of(&self.for_clients);
        if for_clients.is_empty() { of(self.for_brokers.as_slice()) } else { for_clients }
    }
}
