//! The settings `ssl.mode` and `ssl.ca.pem`.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use super::settings::{SSL_CA, SSL_MODE};
use crate::destination::Context;
use crate::destinations::endpoint::trusted_roots;
use crate::options::{Options, SettingError};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SslMode {
    VerifyFull,
    VerifyCa,
    Require,
    Disable,
}

/// None for a connection without TLS.
pub(super) fn config(
    options: &mut Options,
    context: &Context,
    is_loopback: bool,
) -> Result<Option<Arc<ClientConfig>>, SettingError> {
    let authorities = options.find(&SSL_CA)?;
    let mode = match is_loopback && authorities.is_none() {
        true => options.find(&SSL_MODE)?.unwrap_or(SslMode::Disable),
        false => options.get(&SSL_MODE)?,
    };
    let provider = Arc::new(aws_lc_rs::default_provider());
    let chain = match (mode, authorities) {
        (SslMode::Disable, None) => return Ok(None),
        (SslMode::Require, None) => None,
        (SslMode::Disable | SslMode::Require, Some(_)) => {
            return Err(SettingError::conflict(
                "ssl.ca.pem needs ssl.mode=verify-full or ssl.mode=verify-ca",
            ));
        }
        (SslMode::VerifyCa, None) => {
            return Err(SettingError::conflict("ssl.mode=verify-ca needs ssl.ca.pem"));
        }
        (SslMode::VerifyFull, None) => {
            let missing = SettingError::NoTrustedCertificates;
            let mut config = ClientConfig::clone(context.tls.as_ref().ok_or(missing)?);
            config.alpn_protocols.clear();
            return Ok(Some(Arc::new(config)));
        }
        (_, Some(pem)) => {
            let roots = trusted_roots(&pem)?;
            let chain = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
            Some(
                chain.build().map_err(|_| {
                    SettingError::invalid("ssl.ca.pem", "contains no certificate in PEM format")
                })?,
            )
        }
    };
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Arc::new(Verifier { chain, checks_name: mode == SslMode::VerifyFull, algorithms });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder?.dangerous();
    Ok(Some(Arc::new(builder.with_custom_certificate_verifier(verifier).with_no_client_auth())))
}

#[derive(Debug)]
struct Verifier {
    /// None accepts every certificate.
    chain: Option<Arc<WebPkiServerVerifier>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(chain) = &self.chain else { return Ok(ServerCertVerified::assertion()) };
        match chain.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The name is checked after the chain.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
