//! Reads key stores and truststores in PEM, PKCS#12 and JKS format. The format is detected from the content.
#![allow(clippy::disallowed_methods)] // The operator's files, read when a client or a listener is made.

mod jks;

use std::io::Read as _;

use p12_keystore::{KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::x509::X509Version;

use super::pem;
use super::trust::parsed;
use crate::security::KeyError;
use jks::Jks;

/// The chain begins with the certificate of the key.
pub(crate) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The contents of a key store or truststore file.
pub(crate) enum Store {
    Pem(String),
    Jks(Jks),
    Pkcs12(p12_keystore::KeyStore),
}

impl Store {
    pub(crate) fn read(path: &str, password: &str) -> Result<Store, KeyError> {
        let bytes = read_small_file(path)?;
        Store::of(&bytes, password)
            .map_err(|why| KeyError::NoStore { path: path.to_owned(), why: Box::new(why) })
    }

    fn of(bytes: &[u8], password: &str) -> Result<Store, KeyError> {
        if let Ok(text) = std::str::from_utf8(bytes)
            && pem::is_pem(text)
        {
            return Ok(Store::Pem(text.to_owned()));
        }
        if bytes.starts_with(&jks::MAGIC) {
            return Jks::parse(bytes, password).map(Store::Jks);
        }
        let read = |policy| p12_keystore::KeyStore::from_pkcs12(bytes, password, policy);
        let store = read(Pkcs12ImportPolicy::Relaxed)?;
        // OpenSSL does not mark certificates as trusted. A file with only unmarked certificates is still a truststore.
        let store = if store.entries().is_empty() { read(Pkcs12ImportPolicy::Raw) } else { Ok(store) };
        Ok(Store::Pkcs12(store?))
    }

    /// The trusted certificates. As in Java, they include the certificates of keys.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, KeyError> {
        match self {
            Store::Pem(text) => pem::certificates(text),
            Store::Jks(store) => Ok(store.certificates()),
            Store::Pkcs12(store) => {
                let trusted = store.entries().filter_map(|(_, entry)| match entry {
                    KeyStoreEntry::Certificate(it) => Some(it),
                    KeyStoreEntry::PrivateKeyChain(chain) => chain.certs().first(),
                    _ => None,
                });
                Ok(trusted.map(|it| CertificateDer::from(it.as_der().to_vec())).collect())
            }
        }
    }

    /// The first of `identities`.
    pub(crate) fn identity(&self, key_password: &str) -> Result<Identity, KeyError> {
        self.identities(key_password).map(|mut found| found.swap_remove(0))
    }

    /// The keys with their certificate chains, ordered by alias. Never empty.
    pub(crate) fn identities(&self, key_password: &str) -> Result<Vec<Identity>, KeyError> {
        let found = match self {
            Store::Pem(text) => vec![identity_of(text, text, key_password)?],
            Store::Jks(store) => store.identities(key_password)?,
            Store::Pkcs12(store) => {
                let mut chains: Vec<_> = store
                    .entries()
                    .filter_map(|(alias, entry)| match entry {
                        KeyStoreEntry::PrivateKeyChain(chain) => Some((alias, chain)),
                        _ => None,
                    })
                    .collect();
                chains.sort_by_key(|(alias, _)| *alias);
                let identity = |(_, found): (_, &p12_keystore::PrivateKeyChain)| {
                    let chain = found.certs().iter().map(|it| CertificateDer::from(it.as_der().to_vec()));
                    (chain.collect(), PrivatePkcs8KeyDer::from(found.key().as_der().to_vec()).into())
                };
                chains.into_iter().map(identity).collect()
            }
        };
        if found.is_empty() { Err(KeyError::NoKey) } else { Ok(found) }
    }
}

/// Reads a file of certificates or keys. The limit protects against a path such as `/dev/zero`.
#[allow(clippy::disallowed_types)] // The operator's file.
pub fn read_small_file(path: &str) -> Result<Vec<u8>, KeyError> {
    const BYTES_MAX: u64 = 16 << 20;
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|error| KeyError::Unreadable { path: path.to_owned(), error })? as u64 {
        ..=BYTES_MAX => Ok(bytes),
        _ => Err(KeyError::TooLarge(path.to_owned())),
    }
}

/// Reads a key and its certificates, which may be in the same text.
pub(crate) fn identity_of(key: &str, chain: &str, key_password: &str) -> Result<Identity, KeyError> {
    let key = pem::private_key(key, key_password)?;
    match pem::certificates(chain)? {
        chain if chain.is_empty() => Err(KeyError::NoChain),
        chain => Ok((chain, key)),
    }
}

/// Converts an identity for rustls. rustls checks that key and certificate match, except for X.509 version 1.
pub(crate) fn certified((chain, key): Identity, provider: &CryptoProvider) -> Result<CertifiedKey, KeyError> {
    let own = chain.first().and_then(parsed).filter(|own| own.version() != X509Version::V3);
    let Some(public_key) = own.map(|own| own.public_key().raw.to_vec()) else {
        return CertifiedKey::from_der(chain, key, provider).map_err(KeyError::from);
    };
    let key = provider.key_provider.load_private_key(key)?;
    match key.public_key() {
        Some(own) if *own != *public_key => Err(KeyError::OtherKey),
        _ => Ok(CertifiedKey::new(chain, key)),
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;

    use super::*;

    /// A store with several keys, and one with Unicode passwords. None without keytool, except in CI.
    #[allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr)] // Runs a real program.
    fn java_stores() -> Option<&'static [Vec<u8>; 2]> {
        static STORES: std::sync::OnceLock<Option<[Vec<u8>; 2]>> = std::sync::OnceLock::new();
        let create = || {
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/java_stores.sh");
            let out = std::process::Command::new(script).output().expect("the script starts");
            if out.status.code() == Some(127) && std::env::var_os("CI").is_none() {
                eprintln!("SKIPPED: keytool is missing; run `make test-deps`");
                return None;
            }
            assert!(out.status.success(), "{out:?}");
            let mut lines = out.stdout.split(|byte| *byte == b'\n');
            Some([(); 2].map(|()| BASE64_STANDARD.decode(lines.next().expect("a store")).expect("Base64")))
        };
        STORES.get_or_init(create).as_ref()
    }

    fn subjects(certificates: &[CertificateDer<'static>]) -> Vec<String> {
        certificates.iter().map(|der| parsed(der).expect("a certificate").subject().to_string()).collect()
    }

    /// The subjects in the chain of each key. Checks that each key matches its certificate.
    fn chains(store: &Store, key_password: &str) -> Vec<Vec<String>> {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let identities = store.identities(key_password).expect("keys").into_iter();
        identities.map(|identity| subjects(&certified(identity, &provider).expect("a pair").cert)).collect()
    }

    #[test]
    fn java_stores_are_read_with_and_without_the_store_password() {
        let Some([file, _]) = java_stores() else { return };
        for password in ["changeit", ""] {
            let store = Store::of(file, password).expect("a store");
            assert_eq!(subjects(&store.certificates().expect("read")), ["CN=ec", "CN=rsa", "CN=unicode"]);
            assert_eq!(chains(&store, "key-secret"), [vec!["CN=ec", "CN=rsa"], vec!["CN=rsa"]]);
        }
    }

    #[test]
    fn passwords_of_java_stores_may_have_any_characters() {
        let Some([_, file]) = java_stores() else { return };
        let store = Store::of(file, "größer zażółć € \u{1f511}").expect("a store");
        assert_eq!(chains(&store, "clé € \u{1f511}"), [["CN=unicode"]]);
    }

    #[test]
    fn wrong_passwords_of_java_stores_are_rejected() {
        let Some([file, _]) = java_stores() else { return };
        assert!(
            Store::of(file, "key-secret").is_err_and(|why| why.to_string().contains("the password is wrong"))
        );
        let store = Store::of(file, "changeit").expect("a store");
        for password in ["changeit", ""] {
            assert!(
                store.identities(password).is_err_and(|why| why.to_string().contains("ssl.key.password"))
            );
        }
    }

    #[test]
    fn java_stores_of_version_1_have_no_certificate_types() {
        let start = b"\xFE\xED\xFE\xED\0\0\0\x01\0\0\0\x01\0\0\0\x02\0\x02ca";
        let bytes = [&start[..], &[0; 8], b"\0\0\0\x03DER", &[0; 20]].concat();
        let store = Store::of(&bytes, "").expect("a store");
        assert_eq!(store.certificates().ok(), Some(vec![CertificateDer::from(&b"DER"[..])]));
        assert!(store.identities("").is_err());
    }

    #[test]
    fn truncated_java_stores_are_rejected() {
        let Some([file, _]) = java_stores() else { return };
        for length in jks::MAGIC.len()..file.len() {
            for password in ["changeit", ""] {
                assert!(
                    Store::of(&file[..length], password)
                        .is_err_and(|why| why.to_string().contains("truncated")),
                    "{length}"
                );
            }
        }
    }

    #[test]
    fn corrupt_java_stores_are_rejected_and_never_yield_a_wrong_key() {
        let Some([file, _]) = java_stores() else { return };
        let keys = |bytes: &[u8]| Store::of(bytes, "")?.identities("key-secret");
        let intact = keys(file).expect("keys");
        for (at, mask) in (0..file.len()).flat_map(|at| [(at, 0x01), (at, 0xFF)]) {
            let mut bytes = file.clone();
            bytes[at] ^= mask;
            assert!(Store::of(&bytes, "changeit").is_err(), "{at}");
            for (_, key) in keys(&bytes).unwrap_or_default() {
                assert!(intact.iter().any(|(_, known)| *known == key), "{at}");
            }
        }
    }
}
