//! Reads Kafka's `ssl.*` settings for both client and server.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version;

use super::pem;
use super::stores::{self, Identity, Store};
use super::trust::{SETTING, Trust};

/// A setting that cannot be used, and why. Values are not shown: they may be secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {why}")]
pub struct SecurityError {
    pub name: &'static str,
    pub why: String,
}

pub(crate) fn refused(name: &'static str, why: impl ToString) -> SecurityError {
    SecurityError { name, why: why.to_string() }
}

/// A view of settings that trims values and treats empty ones as unset.
pub(crate) struct Settings<'a>(pub(crate) &'a BTreeMap<String, String>);

impl<'a> Settings<'a> {
    pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The items of a list.
    pub(crate) fn items(&self, name: &str) -> Vec<&'a str> {
        let items = self.get(name).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }
}

/// Enables the suites in `ssl.cipher.suites`, which uses Java's names, or all if it is empty. A client ignores
/// unsupported suites if one remains. A listener rejects them, because its clients may need them.
pub(crate) fn provider(
    settings: &Settings<'_>,
    is_client: bool,
) -> Result<Arc<CryptoProvider>, SecurityError> {
    const NAME: &str = "ssl.cipher.suites";
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    let wanted = settings.items(NAME);
    if !wanted.is_empty() {
        let name =
            |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
        let known: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider.cipher_suites.retain(|suite| wanted.contains(&name(suite).as_str()));
        let stranger = wanted.iter().find(|wanted| !known.iter().any(|known| known == *wanted));
        if let Some(stranger) = stranger.filter(|_| !is_client || provider.cipher_suites.is_empty()) {
            return Err(refused(
                NAME,
                format!("{stranger} is not supported; supported values: {}", known.join(", ")),
            ));
        }
    }
    Ok(Arc::new(provider))
}

pub(crate) fn versions(
    settings: &Settings<'_>,
) -> Result<Vec<&'static rustls::SupportedProtocolVersion>, SecurityError> {
    const NAME: &str = "ssl.enabled.protocols";
    let names = settings.get(NAME).unwrap_or("TLSv1.2,TLSv1.3").split(',').map(str::trim);
    let versions: Vec<_> = names
        .filter_map(|name| match name {
            "TLSv1.2" => Some(&version::TLS12),
            "TLSv1.3" => Some(&version::TLS13),
            _ => None,
        })
        .collect();
    if versions.is_empty() {
        Err(refused(NAME, "only TLSv1.2 and TLSv1.3 are supported"))
    } else {
        Ok(versions)
    }
}

/// The format of a store is detected from its content. The type setting only serves to reject unsupported formats.
fn check_type(settings: &Settings<'_>, name: &'static str) -> Result<(), SecurityError> {
    const TYPES: [&str; 3] = ["PEM", "PKCS12", "JKS"];
    match settings.get(name) {
        Some(kind) if !TYPES.iter().any(|known| known.eq_ignore_ascii_case(kind)) => {
            Err(refused(name, format!("{kind} is not supported; supported types: {}", TYPES.join(", "))))
        }
        _ => Ok(()),
    }
}

pub(crate) fn takes_weak(settings: &Settings<'_>) -> bool {
    settings.get(SETTING).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Loads the truststore. Returns None if it is not configured.
pub(crate) fn trust(settings: &Settings<'_>) -> Result<Option<Trust>, SecurityError> {
    const LOCATION: &str = "ssl.truststore.location";
    const CERTIFICATES: &str = "ssl.truststore.certificates";
    check_type(settings, "ssl.truststore.type")?;
    let (name, certificates) = match (settings.get(CERTIFICATES), settings.get(LOCATION)) {
        (Some(text), _) => (CERTIFICATES, pem::certificates(text)),
        (None, Some(path)) => {
            let password = settings.get("ssl.truststore.password").unwrap_or_default();
            (LOCATION, Store::read(path, password).and_then(|store| store.certificates()))
        }
        (None, None) => return Ok(None),
    };
    let trust = certificates.and_then(|all| Trust::new(all, takes_weak(settings)));
    trust.map(Some).map_err(|why| refused(name, why))
}

/// The first of `identities`.
pub(crate) fn identity(settings: &Settings<'_>) -> Result<Option<Identity>, SecurityError> {
    Ok(identities(settings)?.into_iter().next())
}

/// Loads the keys and their certificates. Empty if no key is configured.
pub(crate) fn identities(settings: &Settings<'_>) -> Result<Vec<Identity>, SecurityError> {
    const KEY: &str = "ssl.keystore.key";
    const LOCATION: &str = "ssl.keystore.location";
    check_type(settings, "ssl.keystore.type")?;
    if let Some(key) = settings.get(KEY) {
        let chain = settings.get("ssl.keystore.certificate.chain").unwrap_or_default();
        let own = stores::identity_of(key, chain, settings.get("ssl.key.password").unwrap_or_default());
        return own.map(|own| vec![own]).map_err(|why| refused(KEY, why));
    }
    let Some(path) = settings.get(LOCATION) else { return Ok(Vec::new()) };
    let password = settings.get("ssl.keystore.password").unwrap_or_default();
    let key_password = settings.get("ssl.key.password").unwrap_or(password);
    let found = Store::read(path, password).and_then(|store| store.identities(key_password));
    found.map_err(|why| refused(LOCATION, why))
}
