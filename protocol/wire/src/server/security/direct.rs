//! Checks credentials by the rules of a listener, without a connection to it. The web console receives them by HTTP.

use std::num::NonZeroU32;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use host::Clock;
use protocol::access::Principal;
use protocol::scram::ScramMechanism;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::log_in::{Mechanism, Sasl};
use super::token_error::TokenError;
use super::{ListenerSecurity, plain, tokens};
use crate::security::{salted_password, scram_credential};

/// The credentials that identify users on a listener.
#[derive(Clone, Debug, Default)]
pub struct LogInMethods {
    pub password: bool,
    pub token: bool,
    pub certificate: bool,
    /// `sasl.oauthbearer.expected.issuer`
    pub issuer: Option<String>,
}

impl ListenerSecurity {
    pub fn log_in_methods(&self) -> LogInMethods {
        let requests_certificate = self.tls.as_ref().is_some_and(|tls| tls.clients.is_some());
        LogInMethods {
            // A listener with only AWS_MSK_IAM accepts no password, but it must not look like one without authentication.
            password: self.mechanisms().any(|(_, mechanism, _)| mechanism != Mechanism::OAuthBearer),
            token: self.mechanisms().any(|(_, mechanism, _)| mechanism == Mechanism::OAuthBearer),
            // With SASL, the certificate does not name the user.
            certificate: requests_certificate && self.sasl.is_none(),
            issuer: self.sasl.as_ref().and_then(|sasl| sasl.token_rules.issuer.clone()),
        }
    }

    /// Whether a certificate of the listener is valid for this host name.
    pub fn has_host_name(&self, name: &str) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.own.valid_for(name).is_some())
    }

    /// Whether clients need a certificate, even if they also use SASL.
    pub fn requires_certificate(&self) -> bool {
        let verifier = self.tls.as_ref().and_then(|tls| tls.clients.as_ref());
        verifier.is_some_and(|verifier| verifier.client_auth_mandatory())
    }

    /// The owner of a certificate chain that the listener trusts. The caller must know that the client has the key.
    pub fn check_certificate(&self, clock: &Clock, chain: &[Vec<u8>]) -> Option<Principal> {
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
        let (tls, (own, intermediates)) = (self.tls.as_ref()?, chain.split_first()?);
        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock.wall_ms().try_into().ok()?));
        tls.clients.as_ref()?.verify_client_cert(own, intermediates, now).ok()?;
        tls.names.principal(own).ok()
    }

    /// If a mechanism accepts the password, returns the matching item of `stored_secrets`.
    pub fn check_password(&self, user: &str, password: &str) -> Option<Vec<u8>> {
        let (sasl, mechanism, _) = self.mechanisms().find(|(sasl, mechanism, _)| match mechanism {
            Mechanism::Plain => plain::check(&sasl.users, format!("\0{user}\0{password}").as_bytes()).is_ok(),
            Mechanism::Scram(scram) => is_scram_password(sasl, *scram, user, password),
            Mechanism::AwsMskIam | Mechanism::OAuthBearer => false,
        })?;
        stored_secret(sasl, mechanism, user)
    }

    /// What the listener knows of a user's passwords. An item changes when the password does.
    pub fn stored_secrets(&self, user: &str) -> Vec<Vec<u8>> {
        self.mechanisms().filter_map(|(sasl, mechanism, _)| stored_secret(sasl, mechanism, user)).collect()
    }

    /// The subject of an identity provider's token. Also returns the token's expiry if it would end a SASL session,
    /// which is the case if `connections.max.reauth.ms` is set.
    ///
    /// # Errors
    /// The reason for the rejection, for the log.
    pub async fn check_token(
        &self,
        clock: &Clock,
        token: &str,
    ) -> Result<(Principal, Option<i64>), TokenError> {
        let found = self.mechanisms().find(|(_, mechanism, _)| *mechanism == Mechanism::OAuthBearer);
        let (sasl, _, lifetime) = found.ok_or(TokenError::NotEnabled)?;
        let message = format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes();
        if let Some(key_id) = tokens::key_id(&message) {
            sasl.token_keys.clone().wait_for(clock.clone(), key_id).await;
        }
        let proof = tokens::check(&sasl.token_rules, &sasl.token_keys, clock.latest_ms(), &message);
        let proof = proof.map_err(|refusal| TokenError::Refused(refusal.why))?;
        Ok((proof.principal, lifetime.and(proof.expires_ms)))
    }

    /// The enabled mechanisms with their session lifetimes.
    fn mechanisms(&self) -> impl Iterator<Item = (&Sasl, Mechanism, Option<Duration>)> {
        let sasl = self.sasl.as_deref().into_iter();
        sasl.flat_map(|sasl| {
            sasl.mechanisms.iter().map(move |&(mechanism, lifetime)| (sasl, mechanism, lifetime))
        })
    }
}

fn stored_secret(sasl: &Sasl, mechanism: Mechanism, user: &str) -> Option<Vec<u8>> {
    match mechanism {
        Mechanism::Plain => sasl.users.get(user).map(|password| password.as_bytes().to_vec()),
        Mechanism::Scram(scram) => sasl.credentials.scram(scram, user).map(|known| known.stored_key.to_vec()),
        Mechanism::AwsMskIam | Mechanism::OAuthBearer => None,
    }
}

/// An unknown user takes as long as a known one, so the time does not reveal which users exist.
fn is_scram_password(sasl: &Sasl, mechanism: ScramMechanism, user: &str, password: &str) -> bool {
    let known = sasl.credentials.scram(mechanism, user);
    let is_known = known.is_some();
    let Some(stored) = known.or(sasl.credentials.stand_in(mechanism, user)) else { return false };
    let Some(iterations) = u32::try_from(stored.iterations).ok().and_then(NonZeroU32::new) else {
        return false;
    };
    let salted = salted_password(mechanism, password, &stored.salt, iterations);
    let derived = scram_credential(mechanism, &salted, stored.salt, stored.iterations);
    verify_slices_are_equal(&derived.stored_key, &stored.stored_key).is_ok() && is_known
}
