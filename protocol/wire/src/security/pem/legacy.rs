//! Decrypts PEM keys with the older encryptions that Java or librdkafka read and the `pkcs8` crate does not.
//!
//! | encryption | key derivation | ciphers |
//! |---|---|---|
//! | PKCS#12 (`PBE-SHA1-3DES`) | RFC 7292, appendix B | 3DES, RC2, RC4 |
//! | PKCS#5 version 1 (`PBE-MD5-DES`) | RFC 8018, section 5.1 | DES |
//! | OpenSSL's `DEK-Info` header | MD5 of the password and the IV | AES, 3DES, DES |

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use md5::{Digest, Md5};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use sha1::Sha1;

use crate::security::KeyError;
use crate::security::trust::element;

/// 1.2.840.113549.1, with which the identifiers of all these algorithms begin.
const PKCS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01";
/// Limits the time for one key to a few seconds.
const ITERATIONS_MAX: i32 = 10_000_000;
const IV_BYTES: usize = 8;

/// Decrypts data with a key and an IV.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

#[derive(Clone, Copy)]
enum Scheme {
    /// With the length of the key in bytes.
    Pkcs12(Cipher, usize),
    Md5Des,
}

/// An `EncryptedPrivateKeyInfo` of PKCS#8.
pub(super) struct EncryptedKey<'a> {
    scheme: Scheme,
    salt: &'a [u8],
    iterations: i32,
    data: &'a [u8],
}

impl<'a> EncryptedKey<'a> {
    /// None if the key has another encryption or is malformed.
    pub(super) fn parse(der: &'a [u8]) -> Option<EncryptedKey<'a>> {
        let (algorithm, rest) = element(element(der)?.0)?;
        let (identifier, parameters) = element(algorithm)?;
        let scheme = match identifier.strip_prefix(PKCS)? {
            [12, 1, 1] => Scheme::Pkcs12(rc4, 16),
            [12, 1, 2] => Scheme::Pkcs12(rc4, 5),
            [12, 1, 3] => Scheme::Pkcs12(chained::<des::TdesEde3>, 24),
            [12, 1, 4] => Scheme::Pkcs12(chained::<des::TdesEde2>, 16),
            [12, 1, 5] => Scheme::Pkcs12(chained::<rc2::Rc2>, 16),
            [12, 1, 6] => Scheme::Pkcs12(chained::<rc2::Rc2>, 5),
            [5, 3] => Scheme::Md5Des,
            _ => return None,
        };
        let (salt, count) = element(element(parameters)?.0)?;
        let mut digits = element(count)?.0.iter();
        let iterations =
            digits.try_fold(0i32, |sum, byte| sum.checked_mul(256)?.checked_add((*byte).into()))?;
        let data = element(rest)?.0;
        (!salt.is_empty() && (1..=ITERATIONS_MAX).contains(&iterations)).then_some(EncryptedKey {
            scheme,
            salt,
            iterations,
            data,
        })
    }

    /// None if the password is wrong.
    pub(super) fn decrypt(&self, password: &str) -> Option<Vec<u8>> {
        let plain = match self.scheme {
            Scheme::Pkcs12(cipher, key_bytes) => {
                let derive =
                    |kind, bytes| derive_key_utf8::<Sha1>(password, self.salt, kind, self.iterations, bytes);
                let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes).ok()?;
                cipher(&key, &derive(Pkcs12KeyType::Iv, IV_BYTES).ok()?, self.data)
            }
            Scheme::Md5Des => {
                let first = Md5::digest([password.as_bytes(), self.salt].concat());
                let hash = (1..self.iterations).fold(first, |hash, _| Md5::digest(hash));
                chained::<des::Des>(&hash[..IV_BYTES], &hash[IV_BYTES..], self.data)
            }
        };
        plain.filter(|plain| is_one_sequence(plain))
    }
}

/// `info` is the value of the `DEK-Info` header: the cipher, a comma, and the IV in hexadecimal.
pub(super) fn decrypt_openssl(info: &str, data: &[u8], password: &str) -> Result<Vec<u8>, KeyError> {
    let (name, iv) = info.split_once(',').ok_or(KeyError::UnknownEncryption)?;
    let (cipher, key_bytes): (Cipher, usize) = match name {
        "AES-128-CBC" => (chained::<aes::Aes128>, 16),
        "AES-192-CBC" => (chained::<aes::Aes192>, 24),
        "AES-256-CBC" => (chained::<aes::Aes256>, 32),
        "DES-EDE3-CBC" => (chained::<des::TdesEde3>, 24),
        "DES-CBC" => (chained::<des::Des>, 8),
        _ => return Err(KeyError::UnknownEncryption),
    };
    let byte = |at: usize| u8::from_str_radix(iv.get(at..at + 2)?, 16).ok();
    let iv: Vec<u8> =
        (0..iv.len()).step_by(2).map(byte).collect::<Option<_>>().ok_or(KeyError::UnknownEncryption)?;
    let secret = [password.as_bytes(), iv.get(..IV_BYTES).ok_or(KeyError::UnknownEncryption)?].concat();
    let first = Md5::digest(&secret);
    let key = [first, Md5::digest([&first[..], &secret[..]].concat())].concat();
    cipher(&key[..key_bytes], &iv, data).filter(|plain| is_one_sequence(plain)).ok_or(KeyError::KeyPassword)
}

/// A wrong password often gives valid padding, but hardly ever a DER sequence of the right length.
fn is_one_sequence(der: &[u8]) -> bool {
    der.first() == Some(&0x30) && element(der).is_some_and(|(_, rest)| rest.is_empty())
}

fn chained<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

fn rc4(key: &[u8], _iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut state: Vec<u8> = (0..=u8::MAX).collect();
    let mut j = 0u8;
    for (i, byte) in key.iter().cycle().take(256).enumerate() {
        j = j.wrapping_add(state[i]).wrapping_add(*byte);
        state.swap(i, j.into());
    }
    let (mut i, mut j) = (0u8, 0u8);
    let decrypt = |byte: &u8| {
        i = i.wrapping_add(1);
        j = j.wrapping_add(state[usize::from(i)]);
        state.swap(i.into(), j.into());
        byte ^ state[usize::from(state[usize::from(i)].wrapping_add(state[usize::from(j)]))]
    };
    Some(data.iter().map(decrypt).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Runs a real program.

    use std::process::Command;

    use super::super::private_key;

    #[test]
    fn keys_that_openssl_has_encrypted_are_decrypted() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("key.pem");
        std::fs::write(&path, rcgen::KeyPair::generate().expect("a key").serialize_pem()).expect("written");
        let openssl = |args: &str| {
            let output = Command::new("openssl").args(args.split(' ')).arg("-in").arg(&path).output();
            let output = output.expect("openssl is installed");
            output.status.success().then(|| String::from_utf8(output.stdout).expect("PEM"))
        };
        let der = |text: &str, password| {
            private_key(text, password).map(|key| key.secret_der().to_vec()).map_err(|why| why.to_string())
        };
        let check = |plain: &str, encrypted: &str| {
            let plain = der(&openssl(plain).expect("converted"), "");
            assert_eq!(der(encrypted, "secret"), plain);
            assert_eq!(der(&encrypted.replace('\n', " "), "secret"), plain);
            assert!(der(encrypted, "wrong").is_err_and(|why| why.contains("check ssl.key.password")));
        };
        let pkcs8 = |how: &str| openssl(&format!("pkcs8 -topk8 -passout pass:secret -v1 {how}"));
        for name in ["PBE-SHA1-3DES", "PBE-SHA1-2DES"] {
            check("pkcs8 -topk8 -nocrypt", &pkcs8(name).expect("encrypted"));
        }
        // Not every installation has the provider for these.
        for name in
            ["PBE-SHA1-RC2-128", "PBE-SHA1-RC2-40", "PBE-SHA1-RC4-128", "PBE-SHA1-RC4-40", "PBE-MD5-DES"]
        {
            if let Some(encrypted) = pkcs8(&format!("{name} -provider legacy -provider default")) {
                check("pkcs8 -topk8 -nocrypt", &encrypted);
            }
        }
        for name in ["aes128", "aes192", "aes256", "des3"] {
            check("ec", &openssl(&format!("ec -passout pass:secret -{name}")).expect("encrypted"));
        }
    }
}
