//! Certificate verifiers for rustls. They try webpki first, then the additional cases of [`Trust`].

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Version;

use super::trust::{Role, Trust, parsed, weakness};
use crate::security::KeyError;

/// Verifies client certificates on a listener with `ssl.client.auth`.
#[derive(Debug)]
pub(crate) struct OfClients {
    trust: Trust,
    /// None if the truststore has only client certificates and no CA.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
    /// The trusted subjects. A client with several certificates uses them to select one.
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

/// Verifies server certificates for a client.
#[derive(Debug)]
pub(crate) struct OfServers {
    trust: Trust,
    webpki: Option<Arc<WebPkiServerVerifier>>,
    /// `ssl.endpoint.identification.algorithm` is not empty.
    checks_name: bool,
}

impl OfClients {
    pub(crate) fn new(trust: Trust, is_required: bool) -> Result<OfClients, KeyError> {
        let authorities = Some(Arc::clone(&trust.authorities)).filter(|authorities| !authorities.is_empty());
        let webpki =
            authorities.map(|it| WebPkiClientVerifier::builder_with_provider(it, trust.provider()).build());
        let webpki = webpki.transpose()?;
        Ok(OfClients { webpki, subjects: trust.subjects(), trust, is_required })
    }
}

impl OfServers {
    pub(crate) fn new(trust: Trust, checks_name: bool) -> Result<OfServers, KeyError> {
        let authorities = Some(Arc::clone(&trust.authorities)).filter(|authorities| !authorities.is_empty());
        let webpki =
            authorities.map(|it| WebPkiServerVerifier::builder_with_provider(it, trust.provider()).build());
        Ok(OfServers { webpki: webpki.transpose()?, trust, checks_name })
    }

    fn verify_name(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let by_extension = ParsedCertificate::try_from(certificate)
            .and_then(|read| rustls::client::verify_server_name(&read, name));
        let is_good = !self.checks_name
            || by_extension.is_ok()
            || self.trust.is_unconstrained(intermediates) && is_common_name(certificate, name);
        if is_good { Ok(()) } else { Err(CertificateError::NotValidForName.into()) }
    }
}

/// Whether a certificate has no DNS names and its common name matches. CAs issued these before RFC 6125.
fn is_common_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let (ServerName::DnsName(name), Some(read)) = (name, parsed(certificate)) else { return false };
    let Ok(names) = read.subject_alternative_name() else { return false };
    let has_names =
        names.is_some_and(|it| it.value.general_names.iter().any(|it| matches!(it, GeneralName::DNSName(_))));
    // The last common name is the most specific.
    let common_name = read.subject().iter_common_name().last().and_then(|it| it.as_str().ok());
    !has_names && common_name.is_some_and(|common| is_same_host(common, name.as_ref()))
}

/// A leading `*` matches exactly one label.
fn is_same_host(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.trim_end_matches('.'), name.trim_end_matches('.'));
    let below = |name: &str| name.split_once('.').map(|(_, parent)| parent.to_owned());
    match pattern.strip_prefix("*.") {
        Some(parent) => {
            parent.contains('.') && below(name).is_some_and(|own| own.eq_ignore_ascii_case(parent))
        }
        None => pattern.eq_ignore_ascii_case(name),
    }
}

/// Replaces a signature error of webpki with a description of the weak signature or key, if there is one.
fn explain(error: Error, certificate: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> Error {
    use CertificateError::{
        BadSignature, UnsupportedSignatureAlgorithmContext, UnsupportedSignatureAlgorithmForPublicKeyContext,
    };
    let (Error::InvalidCertificate(BadSignature)
    | Error::InvalidCertificate(UnsupportedSignatureAlgorithmContext { .. })
    | Error::InvalidCertificate(UnsupportedSignatureAlgorithmForPublicKeyContext { .. })) = error
    else {
        return error;
    };
    match std::iter::once(certificate).chain(intermediates).find_map(weakness) {
        Some(why) => {
            let why: Box<dyn std::error::Error + Send + Sync> = why.into();
            CertificateError::Other(OtherError(why.into())).into()
        }
        None => error,
    }
}

/// The reason for rejecting a certificate. For version 1, webpki reports only that the version is unsupported.
fn refusal(
    error: Error,
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> Error {
    let old = parsed(certificate).filter(|read| read.version() != X509Version::V3);
    let Some(old) = old else { return explain(error, certificate, intermediates) };
    let ends = u64::try_from(old.validity().not_after.timestamp()).unwrap_or(0);
    if ends < now.as_secs() {
        CertificateError::Expired.into()
    } else {
        match explain(CertificateError::BadSignature.into(), certificate, intermediates) {
            Error::InvalidCertificate(CertificateError::BadSignature) => unknown_issuer(),
            named => named,
        }
    }
}

fn unknown_issuer() -> Error {
    CertificateError::UnknownIssuer.into()
}

impl Trust {
    fn tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms);
        }
        if self.is_signed(certificate, message, signed) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match parsed(certificate).filter(|_| ParsedCertificate::try_from(certificate).is_err()) {
            Some(read) => {
                let key = SubjectPublicKeyInfoDer::from(read.public_key().raw);
                verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
            None => verify_tls13_signature(message, certificate, signed, &self.algorithms),
        }
    }
}

/// Both traits of rustls have these.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.tls12(message, certificate, signed).map_err(|error| explain(error, certificate, &[]))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.tls13(message, certificate, signed).map_err(|error| explain(error, certificate, &[]))
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for OfClients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let webpki = self.webpki.as_ref();
        let verified = webpki.map_or_else(
            || Err(unknown_issuer()),
            |it| it.verify_client_cert(certificate, intermediates, now),
        );
        match verified {
            Err(_) if self.trust.takes(certificate, intermediates, now, Role::Client) => {
                Ok(ClientCertVerified::assertion())
            }
            verified => verified.map_err(|error| refusal(error, certificate, intermediates, now)),
        }
    }

    signature_methods!();
}

impl ServerCertVerifier for OfServers {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        let verified = self.webpki.as_ref().map_or_else(
            || Err(unknown_issuer()),
            |it| it.verify_server_cert(certificate, intermediates, name, ocsp_response, now),
        );
        match verified {
            Ok(verified) => Ok(verified),
            // The chain is valid; only the name check failed.
            Err(error @ Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                self.verify_name(certificate, intermediates, name).map_err(|_| error)?;
                Ok(ServerCertVerified::assertion())
            }
            Err(_) if self.trust.takes(certificate, intermediates, now, Role::Server) => {
                self.verify_name(certificate, intermediates, name)?;
                Ok(ServerCertVerified::assertion())
            }
            Err(error) => Err(refusal(error, certificate, intermediates, now)),
        }
    }

    signature_methods!();
}
