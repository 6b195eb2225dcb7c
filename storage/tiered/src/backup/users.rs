//! Encrypts the SCRAM credentials and the secrets of deliveries in a backup with `weir.remote.backup.key`.
//!
//! The cipher is AES-256-GCM-SIV with a fixed nonce. The same credentials therefore give the same text, so that an
//! unchanged backup is not written again. With this cipher, that equality is all that a repeated nonce reveals.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const PURPOSE: &[u8] = b"weir backup users 1";

/// One credential of a user. It has no `Debug`, because it must not reach a log.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedUser {
    pub name: String,
    /// Kafka's code.
    pub mechanism: i8,
    pub iterations: i32,
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

/// The key for the secrets of one lineage.
pub struct BackupKey(LessSafeKey);

impl BackupKey {
    /// A shorter secret could be guessed by anyone who can read the bucket.
    pub const SECRET_CHARS_MIN: usize = 32;

    pub fn new(secret: &str, lineage: &str) -> BackupKey {
        let extracted = Salt::new(HKDF_SHA256, lineage.as_bytes()).extract(secret.trim().as_bytes());
        let expanded = extracted.expand(&[PURPOSE], &AES_256_GCM_SIV).expect("the key is short");
        BackupKey(LessSafeKey::new(UnboundKey::from(expanded)))
    }

    pub fn encrypt(&self, users: &[SavedUser]) -> String {
        self.seal(&users, &[])
    }

    /// The text opens only with the same `binding`.
    pub(super) fn seal(&self, value: &impl Serialize, binding: &[u8]) -> String {
        let mut bytes = serde_json::to_vec(value).expect("the keys of maps are strings");
        self.0
            .seal_in_place_append_tag(nonce(), Aad::from(binding), &mut bytes)
            .expect("the text is below 64 GiB");
        BASE64_STANDARD.encode(bytes)
    }

    /// None if the text was encrypted with another key, or was changed.
    pub fn decrypt(&self, text: &str) -> Option<Vec<SavedUser>> {
        self.open(text, &[])
    }

    pub(super) fn open<T: DeserializeOwned>(&self, text: &str, binding: &[u8]) -> Option<T> {
        let mut bytes = BASE64_STANDARD.decode(text).ok()?;
        serde_json::from_slice(self.0.open_in_place(nonce(), Aad::from(binding), &mut bytes).ok()?).ok()
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_and_lineage_decrypt_the_users() {
        let (salt, stored_key, server_key) = (vec![1], vec![2; 32], vec![3; 32]);
        let users = [SavedUser {
            name: "alice".into(),
            mechanism: 1,
            iterations: 4096,
            salt,
            stored_key,
            server_key,
        }];
        let text = BackupKey::new("secret", "a").encrypt(&users);
        let bytes = BASE64_STANDARD.decode(&text).expect("it is Base64");
        assert!(!String::from_utf8_lossy(&bytes).contains("alice"));
        assert!(BackupKey::new(" secret\r\n", "a").decrypt(&text).is_some_and(|found| found == users));
        assert!(BackupKey::new("other", "a").decrypt(&text).is_none());
        assert!(BackupKey::new("secret", "b").decrypt(&text).is_none());
    }
}
