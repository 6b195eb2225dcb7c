//! The TLS configuration for services other than Kafka, such as object stores. It accepts the same certificates and
//! truststore formats as the Kafka client.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs::default_provider;

use crate::security::KeyError;
use crate::security::stores::Store;
use crate::security::trust::Trust;
use crate::security::verifiers::OfServers;

/// The certificates that a client of a service trusts.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceTrust<'a> {
    /// A truststore without a password.
    pub file: Option<&'a str>,
    /// Whether the system's certificates are trusted too.
    pub with_system: bool,
    /// `weir.ssl.weak.certificates.enable`
    pub takes_weak: bool,
}

impl ServiceTrust<'_> {
    /// # Errors
    /// If the file cannot be read or has no certificate. The message names the file.
    pub fn client_config(self) -> Result<Arc<ClientConfig>, KeyError> {
        let trust = match self.file {
            Some(path) => {
                let certificates = Store::read(path, "")?.certificates();
                let trust = certificates.and_then(|all| Trust::new(all, self.takes_weak));
                trust.map_err(|why| KeyError::InFile { path: path.to_owned(), why: Box::new(why) })?
            }
            None => Trust::empty(self.takes_weak),
        };
        let verifier = OfServers::new(if self.with_system { trust.with_system() } else { trust }, true)?;
        let builder = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(Arc::new(builder.with_no_client_auth()))
    }
}
