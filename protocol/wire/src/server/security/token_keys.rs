//! The public keys of `sasl.oauthbearer.jwks.endpoint.url`, with which an identity provider signs tokens.
//!
//! ```text
//!   token with an unknown key ─► `missing` wakes the key fetcher ─► `set` or `not_found` ─► authentication continues
//! ```
//! Authentication waits for the keys, because many clients do not retry after their token is rejected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use host::{Clock, Instant, Mutex};
use protocol::config::SecurityProtocol;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use super::token_error::TokenError;
use crate::client::ClientSecurity;
use crate::security::jaas::Jaas;
use crate::security::settings::{SecurityError, refused};

/// How long an authentication waits for keys to be fetched.
const KEY_WAIT_MAX: Duration = Duration::from_secs(5);
/// A missing key is not fetched again for this long, because clients keep retrying tokens of other providers.
const ABSENT_FOR: Duration = Duration::from_secs(60);
/// The maximum number and length of cached missing key ids.
const ABSENT_MAX: usize = 16;
const KEY_ID_BYTES_MAX: usize = 1000;

#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    #[error("the key set is not valid JSON: {0}")]
    NotJson(serde_json::Error),
    #[error("the key set has no keys")]
    NoKeys,
    #[error("the key set has no RSA or EC signing key")]
    NoSigningKey,
}

/// The signing keys of an identity provider. Clones share them.
#[derive(Clone, Default)]
pub struct TokenKeys(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    missing: Notify,
    /// How often keys were fetched, successfully or not.
    fetches: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    keys: Arc<Vec<Key>>,
    /// Key ids that were not found, with the time of the look-up.
    absent: Vec<(String, Instant)>,
}

struct Key {
    id: Option<String>,
    key: PublicKey,
}

enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// The curve as JOSE names it, and the uncompressed point.
    Ec(String, Vec<u8>),
}

impl std::fmt::Debug for TokenKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TokenKeys({})", self.0.state.lock().keys.len())
    }
}

impl TokenKeys {
    /// Replaces the keys by a JSON Web Key Set (RFC 7517). Keys that cannot sign tokens are left out.
    ///
    /// # Errors
    /// If the key set is invalid. The previous keys are kept.
    pub fn set(&self, text: &str) -> Result<(), KeySetError> {
        let set: Value = serde_json::from_str(text).map_err(KeySetError::NotJson)?;
        let keys = set["keys"].as_array().ok_or(KeySetError::NoKeys)?;
        let keys: Vec<Key> = keys.iter().filter_map(key).collect();
        if keys.is_empty() {
            return Err(KeySetError::NoSigningKey);
        }
        self.0.state.lock().keys = Arc::new(keys);
        self.0.fetches.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Reports that the keys could not be fetched, so that authentications stop waiting.
    pub fn not_found(&self) {
        self.0.fetches.send_modify(|count| *count += 1);
    }

    /// Requests an immediate fetch of the keys.
    pub fn request(&self) {
        self.0.missing.notify_one();
    }

    /// Resolves when keys are requested, or immediately if they were requested since the last call. Cancellation is
    /// safe.
    pub async fn missing(&self) {
        self.0.missing.notified().await;
    }

    fn has(&self, key_id: Option<&str>) -> bool {
        self.0.state.lock().keys.iter().any(|key| key_id.is_none() || key.id.as_deref() == key_id)
    }

    /// Waits until the key is available or the attempt to fetch it has failed.
    pub(super) async fn wait_for(self, clock: Clock, key_id: Option<String>) {
        let id = key_id.as_deref();
        if self.has(id) || id.is_some_and(|id| id.len() > KEY_ID_BYTES_MAX || self.is_absent(id, clock.now()))
        {
            return;
        }
        let mut fetches = self.0.fetches.subscribe();
        self.request();
        // The token is rejected in the same way after a time-out and after a failed fetch.
        let _ = clock.timeout(KEY_WAIT_MAX, fetches.changed()).await;
        if let Some(id) = key_id.filter(|id| !self.has(Some(id))) {
            let mut state = self.0.state.lock();
            if state.absent.len() >= ABSENT_MAX {
                state.absent.remove(0);
            }
            state.absent.push((id, clock.now()));
        }
    }

    fn is_absent(&self, key_id: &str, now: Instant) -> bool {
        let mut state = self.0.state.lock();
        state.absent.retain(|(_, since)| now - *since < ABSENT_FOR);
        state.absent.iter().any(|(absent, _)| absent == key_id)
    }

    pub(super) fn verify(
        &self,
        key_id: Option<&str>,
        algorithm: &str,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        let keys = Arc::clone(&self.0.state.lock().keys);
        let mut named = keys.iter().filter(|key| key_id.is_none() || key.id.as_deref() == key_id).peekable();
        if named.peek().is_none() {
            return Err(TokenError::UnknownKey(key_id.unwrap_or_default().to_owned()));
        }
        let is_signed = named.any(|key| key.key.has_signed(algorithm, signed, signature));
        if is_signed { Ok(()) } else { Err(TokenError::Signature) }
    }
}

/// The TLS configuration for connecting to a listener's identity provider. The JAAS options may replace the system's
/// CAs (`ssl.truststore.location`) or specify a client certificate. None if the URL does not use TLS.
///
/// # Errors
/// The option that cannot be used.
pub fn provider_access(
    settings: &BTreeMap<String, String>,
    url: &str,
) -> Result<Option<ClientSecurity>, SecurityError> {
    const JAAS: &str = "sasl.jaas.config";
    const WEAK: &str = crate::security::trust::SETTING;
    if !url.starts_with("https:") {
        return Ok(None);
    }
    let text = settings.get(&format!("oauthbearer.{JAAS}")).map_or("m required;", String::as_str);
    let Jaas { mut options, .. } = Jaas::parse(text).map_err(|why| refused(JAAS, why))?;
    options.retain(|name, _| name.starts_with("ssl."));
    options.extend(settings.get_key_value(WEAK).map(|(name, value)| (name.clone(), value.clone())));
    options.insert("security.protocol".to_owned(), SecurityProtocol::Ssl.name().to_owned());
    ClientSecurity::of(&options)
}

fn key(value: &Value) -> Option<Key> {
    let bytes = |name: &str| URL_SAFE_NO_PAD.decode(value[name].as_str()?.trim_end_matches('=')).ok();
    // Some providers add a leading zero byte.
    let number =
        |name: &str| bytes(name).map(|bytes| bytes.into_iter().skip_while(|byte| *byte == 0).collect());
    let key = match value["kty"].as_str()? {
        "RSA" => PublicKey::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
        "EC" => {
            let point = [vec![4], bytes("x")?, bytes("y")?].concat();
            PublicKey::Ec(value["crv"].as_str()?.to_owned(), point)
        }
        _ => return None,
    };
    let is_for_signatures = value["use"].as_str().is_none_or(|purpose| purpose == "sig");
    is_for_signatures.then(|| Key { id: value["kid"].as_str().map(str::to_owned), key })
}

impl PublicKey {
    fn has_signed(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        match self {
            PublicKey::Rsa(key) => {
                rsa_parameters(algorithm).is_some_and(|how| key.verify(how, signed, signature).is_ok())
            }
            PublicKey::Ec(curve, point) => {
                let how = match (algorithm, curve.as_str()) {
                    ("ES256", "P-256") => &signature::ECDSA_P256_SHA256_FIXED,
                    ("ES384", "P-384") => &signature::ECDSA_P384_SHA384_FIXED,
                    ("ES512", "P-521") => &signature::ECDSA_P521_SHA512_FIXED,
                    _ => return false,
                };
                UnparsedPublicKey::new(how, point).verify(signed, signature).is_ok()
            }
        }
    }
}

fn rsa_parameters(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}
