//! Why a key, a certificate or a store of them cannot be used.

use x509_parser::time::ASN1Time;

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    Verifier(#[from] rustls::client::VerifierBuilderError),
    #[error(transparent)]
    Pkcs12(#[from] p12_keystore::error::Error),
    #[error("the key's encryption is not supported; convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc`")]
    UnknownEncryption,
    #[error("cannot decrypt the key; check ssl.key.password")]
    KeyPassword,
    #[error("invalid PEM: a BEGIN line has no matching END line")]
    UnfinishedSection,
    #[error("the {0} section is not valid base64")]
    NotBase64(String),
    #[error("no private key found")]
    NoKeySection,
    #[error("the key is encrypted; set ssl.key.password")]
    Encrypted,
    #[error("{path}: {why}; check the password, and that the file is PEM, PKCS#12 or JKS")]
    NoStore { path: String, why: Box<KeyError> },
    #[error("the store contains no key")]
    NoKey,
    #[error("{path}: {error}")]
    Unreadable { path: String, error: std::io::Error },
    #[error("{0}: the file is larger than 16 MiB")]
    TooLarge(String),
    #[error("there is no certificate for the key")]
    NoChain,
    #[error("the certificate belongs to another key")]
    OtherKey,
    #[error("the file is not in JKS format")]
    NotJks,
    #[error("JKS version {0} is not supported")]
    JksVersion(u32),
    #[error("the password is wrong or the JKS file is corrupt")]
    JksChecksum,
    #[error("the JKS file has an entry of unknown type {0}")]
    JksEntry(u32),
    #[error("the JKS file is truncated")]
    JksTruncated,
    #[error("a key in the JKS file is corrupt or uses an unsupported encryption")]
    JksKey,
    #[error("no certificate found")]
    NoCertificate,
    #[error("{path}: {why}")]
    InFile { path: String, why: Box<KeyError> },
    #[error("the certificate {subject} expired on {end}")]
    Expired { subject: String, end: ASN1Time },
    #[error("the certificate {subject} is not valid before {start}")]
    NotYetValid { subject: String, start: ASN1Time },
    #[error("the certificate {0} lacks the extended key usage serverAuth")]
    NotForServers(String),
}
