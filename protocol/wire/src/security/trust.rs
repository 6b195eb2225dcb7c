//! Decides which certificates are trusted. It extends webpki with the cases that Java also accepts, so certificates
//! created for Kafka keep working.
//!
//! | a certificate | Java | here |
//! |---|---|---|
//! | is in the truststore itself | yes | yes |
//! | is of X.509 version 1 (`openssl x509 -req` without extensions) | yes | yes |
//! | is signed by a truststore certificate that is not a CA | no | no; webpki would accept it |
//! | is signed with SHA-1, or by an RSA key of 1024 bits | yes | with `weir.ssl.weak.certificates.enable` |
//! | is expired, and in the truststore itself | yes | no |

use std::sync::{Arc, LazyLock};

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime, alg_id,
};
use rustls::{DistinguishedName, RootCertStore};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ExtendedKeyUsage, ParsedExtension};
use x509_parser::public_key::PublicKey;
use x509_parser::x509::{SubjectPublicKeyInfo, X509Version};

use crate::security::KeyError;

/// The maximum length of a certificate chain that is checked.
const CHAIN_MAX: usize = 8;

/// The minimum size of RSA keys that sign handshakes.
const RSA_BITS_MIN: usize = 2048;
/// The setting that allows SHA-1 signatures and CAs with 1024-bit keys.
pub(crate) const SETTING: &str = "weir.ssl.weak.certificates.enable";

/// The role of the peer that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}

/// The certificates of a truststore.
#[derive(Debug)]
pub(crate) struct Trust {
    /// The CA certificates.
    pub(super) authorities: Arc<RootCertStore>,
    pub(super) all: Vec<CertificateDer<'static>>,
    /// How many of `all`, from the front, were configured. The others are the system's.
    configured: usize,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// # Errors
    /// If a certificate cannot be parsed or the list is empty.
    pub(crate) fn new(all: Vec<CertificateDer<'static>>, takes_weak: bool) -> Result<Trust, KeyError> {
        let mut authorities = RootCertStore::empty();
        for certificate in &all {
            if parsed(certificate).is_none_or(|read| is_authority(&read)) {
                authorities.add(certificate.clone())?;
            }
        }
        if all.is_empty() {
            Err(KeyError::NoCertificate)
        } else {
            Ok(Trust::of(authorities, all, takes_weak))
        }
    }

    /// Trusts no certificate.
    pub(crate) fn empty(takes_weak: bool) -> Trust {
        Trust::of(RootCertStore::empty(), Vec::new(), takes_weak)
    }

    /// Adds the certificates of the system, or of `SSL_CERT_FILE` and `SSL_CERT_DIR` if they are set.
    pub(crate) fn with_system(self) -> Trust {
        self.with_unconfigured(rustls_native_certs::load_native_certs().certs)
    }

    /// The rules of a truststore apply, but a certificate that cannot be parsed is skipped.
    fn with_unconfigured(mut self, certificates: Vec<CertificateDer<'static>>) -> Trust {
        let authorities = certificates.iter().filter(|it| parsed(it).is_none_or(|read| is_authority(&read)));
        Arc::make_mut(&mut self.authorities).add_parsable_certificates(authorities.cloned());
        self.all.extend(certificates);
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The certificates that are not the system's.
    pub(crate) fn configured(&self) -> &[CertificateDer<'static>] {
        &self.all[..self.configured]
    }

    fn of(authorities: RootCertStore, all: Vec<CertificateDer<'static>>, takes_weak: bool) -> Trust {
        let mut algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
        if takes_weak {
            algorithms.all = &WITH_WEAK;
        }
        Trust { authorities: Arc::new(authorities), configured: all.len(), all, algorithms }
    }

    /// The trusted subjects that this node sends to clients.
    pub(super) fn subjects(&self) -> Vec<DistinguishedName> {
        let subjects = self.all.iter().filter_map(parsed);
        subjects
            .filter_map(|read| Some(DistinguishedName::in_sequence(element(read.subject().as_raw())?.0)))
            .collect()
    }

    /// A provider for webpki with the accepted signature algorithms.
    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let default = rustls::crypto::aws_lc_rs::default_provider();
        Arc::new(CryptoProvider { signature_verification_algorithms: self.algorithms, ..default })
    }

    /// Whether the common name may serve as a host name. It would bypass the name constraints of a CA.
    pub(super) fn is_unconstrained(&self, intermediates: &[CertificateDer<'_>]) -> bool {
        let has_none =
            |link| parsed(link).is_some_and(|it| it.name_constraints().is_ok_and(|it| it.is_none()));
        self.authorities.roots.iter().all(|root| root.name_constraints.is_none())
            && intermediates.iter().all(has_none)
    }

    /// Whether to accept a certificate that webpki has rejected.
    pub(super) fn takes(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> bool {
        let Some(read) = parsed(certificate) else { return false };
        let may_sign_handshakes =
            read.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.digital_signature()));
        if !is_in_force(&read, now, role) || !may_sign_handshakes {
            return false;
        }
        let is_listed = self.all.iter().any(|listed| **listed == **certificate);
        // Java also rejects the other certificates.
        is_listed
            || read.version() != X509Version::V3 && self.has_issued(certificate, intermediates, now, role)
    }

    /// Verifies the chain, in the order in which it was sent, up to a certificate in the truststore.
    fn has_issued(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        role: Role,
    ) -> bool {
        let chain = std::iter::once(certificate).chain(intermediates).take(CHAIN_MAX);
        let chain: Vec<_> = chain.map_while(|der| Some((der, parsed(der)?))).collect();
        let has_signed = |issuer: &X509Certificate<'_>, at: usize| {
            let (der, signed) = &chain[at];
            issuer.subject().as_raw() == signed.issuer().as_raw()
                && is_authority(issuer)
                && issuer.name_constraints().is_ok_and(|constraints| constraints.is_none())
                && self.is_signed_by(der, signed, issuer.public_key())
        };
        for at in 0..chain.len() {
            if self.all.iter().filter_map(parsed).any(|anchor| has_signed(&anchor, at)) {
                return true;
            }
            let Some((_, next)) = chain.get(at + 1) else { return false };
            // The maximum number of intermediate CAs below it.
            let limit = next.basic_constraints().ok().flatten().map(|it| it.value.path_len_constraint);
            let is_high_enough = limit.is_some_and(|limit| limit.is_none_or(|limit| limit as usize >= at));
            if !is_high_enough || !is_in_force(next, now, role) || !has_signed(next, at) {
                return false;
            }
        }
        false
    }

    fn is_signed_by(&self, der: &[u8], read: &X509Certificate<'_>, key: &SubjectPublicKeyInfo<'_>) -> bool {
        let algorithms = signature_algorithm(der).zip(key_algorithm(key.raw));
        let Some((of_signature, of_key)) = algorithms else { return false };
        let fits = |known: &&&dyn SignatureVerificationAlgorithm| {
            *known.signature_alg_id() == *of_signature && *known.public_key_alg_id() == *of_key
        };
        let signed = read.tbs_certificate.as_ref();
        let signature = &read.signature_value.data;
        let mut known = self.algorithms.all.iter().filter(fits);
        known.any(|known| known.verify_signature(&key.subject_public_key.data, signed, signature).is_ok())
    }

    /// Verifies a handshake signature for a certificate that webpki cannot parse.
    pub(super) fn is_signed(
        &self,
        certificate: &CertificateDer<'_>,
        message: &[u8],
        signed: &rustls::DigitallySignedStruct,
    ) -> bool {
        let Some(read) = parsed(certificate) else { return false };
        let key = read.public_key();
        let Some(of_key) = key_algorithm(key.raw) else { return false };
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut known =
            schemes.flat_map(|(_, known)| *known).filter(|known| *known.public_key_alg_id() == *of_key);
        known.any(|known| {
            known.verify_signature(&key.subject_public_key.data, message, signed.signature()).is_ok()
        })
    }
}

pub(super) fn parsed<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, read)| read)
}

/// Whether a certificate may sign others. Version 1 has no CA flag, so such a certificate must be self-signed and in
/// the truststore.
fn is_authority(read: &X509Certificate<'_>) -> bool {
    let is_marked = read.basic_constraints().is_ok_and(|it| it.is_some_and(|it| it.value.ca));
    let may_sign = read.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()));
    match read.version() {
        X509Version::V3 => is_marked && may_sign,
        _ => read.subject().as_raw() == read.issuer().as_raw(),
    }
}

/// Checks the validity period, the extended key usage, and that all critical extensions are known.
fn is_in_force(read: &X509Certificate<'_>, now: UnixTime, role: Role) -> bool {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let (begins, ends) = (read.validity().not_before.timestamp(), read.validity().not_after.timestamp());
    let is_for = |usage: &ExtendedKeyUsage<'_>| match role {
        Role::Client => usage.any || usage.client_auth,
        Role::Server => usage.any || usage.server_auth,
    };
    let is_understood = |extension: &ParsedExtension<'_>| {
        use ParsedExtension::{ParseError, Unparsed, UnsupportedExtension};
        !matches!(extension, UnsupportedExtension { .. } | ParseError { .. } | Unparsed)
    };
    (begins..=ends).contains(&now)
        && read.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| is_for(usage.value)))
        && read.extensions().iter().all(|it| !it.critical || is_understood(it.parsed_extension()))
}

/// Returns the content of the first DER element and the remaining bytes.
pub(super) fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&length, rest) = der.get(1..)?.split_first()?;
    let (length, rest) = match length {
        0..=0x7f => (usize::from(length), rest),
        0x81..=0x84 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(length & 0x7f))?;
            (bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    rest.split_at_checked(length)
}

fn signature_algorithm(certificate: &[u8]) -> Option<&[u8]> {
    let (_signed, rest) = element(element(certificate)?.0)?;
    element(rest).map(|(algorithm, _)| algorithm)
}

fn key_algorithm(key: &[u8]) -> Option<&[u8]> {
    element(element(key)?.0).map(|(algorithm, _)| algorithm)
}

/// An insecure signature algorithm that private CAs still use.
#[derive(Debug)]
struct Weak {
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    how: &'static dyn VerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for Weak {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        UnparsedPublicKey::new(self.how, key).verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }
}

/// sha1WithRSAEncryption
const RSA_SHA1: AlgorithmIdentifier =
    AlgorithmIdentifier::from_slice(b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05\x05\x00");
/// ecdsa-with-SHA1
const ECDSA_SHA1: AlgorithmIdentifier =
    AlgorithmIdentifier::from_slice(b"\x06\x07\x2a\x86\x48\xce\x3d\x04\x01");

static WEAK: [Weak; 4] = [
    Weak {
        key: alg_id::RSA_ENCRYPTION,
        signature: RSA_SHA1,
        how: &signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
    },
    Weak {
        key: alg_id::RSA_ENCRYPTION,
        signature: alg_id::RSA_PKCS1_SHA256,
        how: &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
    },
    Weak {
        key: alg_id::RSA_ENCRYPTION,
        signature: alg_id::RSA_PKCS1_SHA512,
        how: &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
    },
    Weak { key: alg_id::ECDSA_P256, signature: ECDSA_SHA1, how: &signature::ECDSA_P256_SHA1_ASN1 },
];

/// webpki uses the first matching algorithm. The weak ones come first, because they also accept longer keys.
static WITH_WEAK: LazyLock<Vec<&'static dyn SignatureVerificationAlgorithm>> = LazyLock::new(|| {
    let default = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms;
    let weak = WEAK.iter().map(|weak| weak as &dyn SignatureVerificationAlgorithm);
    weak.chain(default.all.iter().copied()).collect()
});

/// Describes the weak signature or key of a certificate, for the log. Returns None if neither is weak.
pub(super) fn weakness(certificate: &CertificateDer<'_>) -> Option<String> {
    const SHA1_AND_MD5: [&[u8]; 3] = [
        // The last is md5WithRSAEncryption.
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05",
        b"\x2a\x86\x48\xce\x3d\x04\x01",
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04",
    ];
    let read = parsed(certificate)?;
    let subject = read.subject();
    let algorithm =
        SHA1_AND_MD5.iter().position(|known| read.signature_algorithm.algorithm.as_bytes() == *known);
    let bits = match read.public_key().parsed() {
        Ok(PublicKey::RSA(key)) => key.key_size(),
        _ => RSA_BITS_MIN,
    };
    match algorithm {
        Some(2) => Some(format!("the certificate of {subject} is signed with MD5")),
        Some(_) => Some(format!(
            "the certificate of {subject} is signed with SHA-1; set {SETTING}=true to accept it"
        )),
        None if bits < RSA_BITS_MIN => {
            Some(format!("the RSA key of {subject} has {bits} bits, and {RSA_BITS_MIN} are needed"))
        }
        None => None,
    }
}
