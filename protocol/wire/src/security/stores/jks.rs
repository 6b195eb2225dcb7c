//! Reads Java key stores (JKS).
//!
//! ```text
//! file         FE ED FE ED | version: u32 (1 or 2) | count: u32 | entries | checksum
//! entry        1: u32 | alias: string | created: u64 | encrypted key: bytes | count: u32 | certificates
//!              2: u32 | alias: string | created: u64 | trusted certificate
//! certificate  type: string (version 2 only) | DER: bytes
//! checksum     SHA-1(password, "Mighty Aphrodite", all previous bytes)
//! ```
//! Numbers are big-endian. A string starts with its length as u16, bytes with their length as u32. Passwords are hashed
//! as UTF-16BE.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{self, SHA1_OUTPUT_LEN};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromBer};

use super::Identity;
use crate::security::KeyError;

pub(super) const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];
const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
/// The object identifier 1.3.6.1.4.1.42.2.17.1.1: the only key encryption that JKS has.
const KEY_ALGORITHM: [u8; 10] = [0x2B, 6, 1, 4, 1, 42, 2, 17, 1, 1];

pub(crate) struct Jks {
    /// By alias. Aliases are in Java's modified UTF-8 and only determine the order, so they are not decoded.
    entries: BTreeMap<Vec<u8>, Entry>,
}

struct Entry {
    /// None for a trusted certificate.
    encrypted_key: Option<Vec<u8>>,
    chain: Vec<CertificateDer<'static>>,
}

impl Jks {
    /// As in Java, the checksum is not verified if there is no password.
    pub(super) fn parse(bytes: &[u8], password: &str) -> Result<Jks, KeyError> {
        let mut reader = Reader(bytes.strip_prefix(&MAGIC).ok_or(KeyError::NotJks)?);
        let version = reader.u32()?;
        if !matches!(version, 1 | 2) {
            return Err(KeyError::JksVersion(version));
        }
        let entries = (0..reader.u32()?).map(|_| reader.entry(version)).collect::<Result<_, _>>()?;
        let content = &bytes[..bytes.len() - reader.0.len()];
        let checksum = reader.array()?;
        if !password.is_empty() && sha1(password, &[b"Mighty Aphrodite", content]) != checksum {
            return Err(KeyError::JksChecksum);
        }
        Ok(Jks { entries })
    }

    /// The trusted certificates and the certificate of each key.
    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.entries.values().filter_map(|entry| entry.chain.first().cloned()).collect()
    }

    /// The keys with their chains, ordered by alias.
    pub(super) fn identities(&self, key_password: &str) -> Result<Vec<Identity>, KeyError> {
        let keys =
            self.entries.values().filter_map(|entry| Some((&entry.chain, entry.encrypted_key.as_ref()?)));
        keys.map(|(chain, key)| Ok((chain.clone(), decrypt(key, key_password)?.into()))).collect()
    }
}

/// The unread part of a file. No length or count from the file reserves memory.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], KeyError> {
        self.0.split_off(..length).ok_or(KeyError::JksTruncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], KeyError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn u32(&mut self) -> Result<u32, KeyError> {
        self.array().map(u32::from_be_bytes)
    }

    fn string(&mut self) -> Result<&'a [u8], KeyError> {
        let length = u16::from_be_bytes(self.array()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Result<Vec<u8>, KeyError> {
        let length = self.u32()?;
        self.take(length as usize).map(<[u8]>::to_vec)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, KeyError> {
        if version == 2 {
            let _type = self.string()?;
        }
        self.bytes().map(CertificateDer::from)
    }

    fn entry(&mut self, version: u32) -> Result<(Vec<u8>, Entry), KeyError> {
        let kind = self.u32()?;
        let alias = self.string()?;
        let _created = self.take(8)?;
        let (encrypted_key, count) = match kind {
            PRIVATE_KEY => (Some(self.bytes()?), self.u32()?),
            TRUSTED_CERTIFICATE => (None, 1),
            _ => return Err(KeyError::JksEntry(kind)),
        };
        let chain = (0..count).map(|_| self.certificate(version)).collect::<Result<_, _>>()?;
        Ok((alias.to_vec(), Entry { encrypted_key, chain }))
    }
}

/// The encrypted data is `salt | key XOR stream | SHA-1(password, key)`. Each block of the stream is the SHA-1 of the
/// password and the previous block, starting from the salt.
fn decrypt(der: &[u8], password: &str) -> Result<PrivatePkcs8KeyDer<'static>, KeyError> {
    let invalid = || KeyError::JksKey;
    let (salt, rest) =
        encrypted_data(der).and_then(<[u8]>::split_first_chunk::<SHA1_OUTPUT_LEN>).ok_or_else(invalid)?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or_else(invalid)?;
    let mut key = Vec::with_capacity(encrypted.len());
    let mut block = *salt;
    for chunk in encrypted.chunks(SHA1_OUTPUT_LEN) {
        block = sha1(password, &[&block]);
        key.extend(chunk.iter().zip(block).map(|(byte, mask)| byte ^ mask));
    }
    if sha1(password, &[&key]) != *checksum {
        return Err(KeyError::KeyPassword);
    }
    Ok(key.into())
}

/// Unwraps an EncryptedPrivateKeyInfo of PKCS#8: `SEQUENCE { SEQUENCE { algorithm, .. }, data }`.
fn encrypted_data(der: &[u8]) -> Option<&[u8]> {
    let (_, info) = Any::from_ber(der).ok()?;
    let (rest, identifier) = Any::from_ber(info.data).ok()?;
    let (_, algorithm) = Any::from_ber(identifier.data).ok()?;
    let (_, encrypted) = Any::from_ber(rest).ok()?;
    (algorithm.data == KEY_ALGORITHM).then_some(encrypted.data)
}

fn sha1(password: &str, parts: &[&[u8]]) -> [u8; SHA1_OUTPUT_LEN] {
    let mut context = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    password.encode_utf16().for_each(|unit| context.update(&unit.to_be_bytes()));
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().try_into().expect("SHA-1 has this length")
}
