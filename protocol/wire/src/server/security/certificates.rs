//! Selects a certificate from a key store with several keys: the first that is valid for the client's SNI host name.
//!
//! One address can therefore serve an old and a new name. If no certificate matches, the listener uses the first by
//! alias.

use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use x509_parser::parse_x509_certificate;

use crate::security::KeyError;
use crate::security::stores::{Identity, certified};

/// Never empty.
#[derive(Debug)]
pub(super) struct Certificates(Vec<Arc<CertifiedKey>>);

impl Certificates {
    pub(super) fn new(own: Vec<Identity>, provider: &CryptoProvider) -> Result<Certificates, KeyError> {
        let certified = own.into_iter().map(|own| certified(own, provider).map(Arc::new));
        certified.collect::<Result<_, _>>().map(Certificates)
    }

    /// The first certificate that is valid for a host name.
    pub(super) fn valid_for(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        let name = ServerName::try_from(name).ok()?;
        self.0.iter().find(|key| {
            let own = key.cert.first().and_then(|own| ParsedCertificate::try_from(own).ok());
            own.is_some_and(|own| verify_server_name(&own, &name).is_ok())
        })
    }

    pub(super) fn for_name(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        // With only one certificate, the name is not checked.
        let named = name.filter(|_| self.0.len() > 1).and_then(|name| self.valid_for(name));
        named.or(self.0.first()).cloned()
    }

    /// Finds what every client would reject, whichever CAs it trusts.
    pub(super) fn check(&self, now: UnixTime) -> Result<(), KeyError> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        for (at, key) in self.0.iter().enumerate() {
            let Some(Ok((_, own))) = key.cert.first().map(|it| parse_x509_certificate(it)) else { continue };
            let (subject, dates) = (own.subject(), own.validity());
            let usage = own.extended_key_usage().ok().flatten();
            if dates.not_after.timestamp() < now {
                return Err(KeyError::Expired { subject: subject.to_string(), end: dates.not_after });
            }
            if now < dates.not_before.timestamp() {
                return Err(KeyError::NotYetValid { subject: subject.to_string(), start: dates.not_before });
            }
            // A later key may be one that the node uses only as a client.
            if at == 0 && usage.is_some_and(|it| !it.value.server_auth && !it.value.any) {
                return Err(KeyError::NotForServers(subject.to_string()));
            }
        }
        Ok(())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.for_name(hello.server_name())
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::PrivateKeyDer;

    use super::*;

    fn identity(names: &[&str]) -> Identity {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let key = KeyPair::generate().expect("a key");
        let own = CertificateParams::new(names).expect("names").self_signed(&key).expect("signed");
        (vec![own.der().clone()], PrivateKeyDer::try_from(key.serialize_der()).expect("its key"))
    }

    #[test]
    fn the_certificate_is_selected_by_sni_host_name() {
        let own = vec![identity(&["old.example"]), identity(&["*.new.example", "new.example"])];
        let ders: Vec<_> = own.iter().map(|(chain, _)| chain[0].clone()).collect();
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let all = Certificates::new(own, &provider).expect("keys fit");
        for (name, at) in [
            (Some("old.example"), 0),
            (Some("new.example"), 1),
            (Some("kafka-1.new.example"), 1),
            (Some("elsewhere.example"), 0),
            (None, 0),
        ] {
            assert_eq!(all.for_name(name).expect("one").cert[0], ders[at], "{name:?}");
        }
    }

    #[test]
    fn a_key_of_another_certificate_is_refused() {
        let ((chain, _), (_, key)) = (identity(&["a.example"]), identity(&["a.example"]));
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        assert!(Certificates::new(vec![(chain, key)], &provider).is_err());
    }
}
