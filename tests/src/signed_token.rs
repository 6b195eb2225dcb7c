//! An identity provider for a single test: a key and the tokens signed with it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::process::runtimes;

/// See the module. It lives in a directory.
pub struct IdentityProvider {
    dir: PathBuf,
    key_id: u32,
}

fn base64url(bytes: &[u8]) -> String {
    protocol::value::base64(bytes).trim_end_matches('=').replace('+', "-").replace('/', "_")
}

impl IdentityProvider {
    /// Makes a key, and the file by which others know it.
    pub fn new(dir: &Path) -> IdentityProvider {
        let mut provider = IdentityProvider { dir: dir.to_owned(), key_id: 0 };
        provider.replace_key();
        provider
    }

    /// Earlier tokens are then invalid.
    pub fn replace_key(&mut self) {
        self.key_id += 1;
        self.openssl(&["genrsa", "-out", "provider.pem", "2048"]);
        let modulus = self.openssl(&["rsa", "-in", "provider.pem", "-noout", "-modulus"]);
        let digits = modulus.trim().trim_start_matches("Modulus=");
        let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("it is hexadecimal");
        let modulus: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        let key = json!({"kty": "RSA", "kid": self.key_id.to_string(), "alg": "RS256", "use": "sig", "n": base64url(&modulus), "e": "AQAB"});
        std::fs::write(self.keys(), json!({"keys": [key]}).to_string()).expect("written");
    }

    /// What `sasl.oauthbearer.jwks.endpoint.url` names.
    pub fn keys(&self) -> PathBuf {
        self.dir.join("keys.json")
    }

    /// Writes the file of a user's token, which is valid for ten minutes.
    pub fn token(&self, subject: &str, audience: &str) -> PathBuf {
        let now =
            SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs();
        let claims = json!({"sub": subject, "iss": "tests", "aud": audience, "iat": now, "exp": now + 600, "scope": "kafka"});
        let part = |value: Value| base64url(value.to_string().as_bytes());
        let signed = format!(
            "{}.{}",
            part(json!({"alg": "RS256", "kid": self.key_id.to_string(), "typ": "JWT"})),
            part(claims)
        );
        std::fs::write(self.dir.join("signed"), &signed).expect("written");
        self.openssl(&["dgst", "-sha256", "-sign", "provider.pem", "-out", "signature", "signed"]);
        let signature = std::fs::read(self.dir.join("signature")).expect("it was made");
        let path = self.dir.join(format!("{subject}.jwt"));
        std::fs::write(&path, format!("{signed}.{}", base64url(&signature))).expect("written");
        path
    }

    fn openssl(&self, args: &[&str]) -> String {
        let mut command = Command::new("openssl");
        command.args(args).current_dir(&self.dir);
        runtimes::run(command, b"")
    }
}
