//! The client side of SCRAM (RFC 5802, RFC 7677). The client never sends the password, and the server proves that it
//! knows the credential.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use protocol::scram::ScramMechanism;

use super::proof_error::ProofError;
use crate::security::scram::{client_key, field, hashed, salted_password, signed};

/// Prevents a server from exhausting the client's CPU. Kafka's own limit for users is lower.
const ITERATIONS_MAX: u32 = 10_000_000;

/// One SCRAM exchange.
pub(super) struct Scram {
    mechanism: ScramMechanism,
    password: String,
    nonce: String,
    /// The first message without its header.
    bare: String,
}

/// The response to the server's challenge.
pub(super) struct Proof {
    pub(super) message: Vec<u8>,
    /// The expected signature in the server's final message.
    pub(super) server_signature: Vec<u8>,
}

impl Scram {
    /// `is_token`: user and password are those of a delegation token.
    pub(super) fn new(
        mechanism: ScramMechanism,
        user: &str,
        password: &str,
        is_token: bool,
        nonce: &[u64],
    ) -> Scram {
        let nonce: String = nonce.iter().map(|word| format!("{word:016x}")).collect();
        Scram::with_nonce(mechanism, user, password, is_token, nonce)
    }

    fn with_nonce(
        mechanism: ScramMechanism,
        user: &str,
        password: &str,
        is_token: bool,
        nonce: String,
    ) -> Scram {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={user},r={nonce}{extension}");
        Scram { mechanism, password: password.to_owned(), nonce, bare }
    }

    pub(super) fn first_message(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into_bytes()
    }

    /// # Errors
    /// If the challenge is invalid.
    pub(super) fn prove(&self, challenge: &[u8]) -> Result<Proof, ProofError> {
        let challenge = std::str::from_utf8(challenge).map_err(|_| ProofError::NotText)?;
        let field = |name| field(challenge, name).ok_or(ProofError::NoField(name));
        let nonce = field("r=")?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(ProofError::Nonce);
        }
        let salt = STANDARD.decode(field("s=")?).map_err(|_| ProofError::Salt)?;
        let iterations = field("i=")?.parse().ok().filter(|count: &NonZeroU32| count.get() <= ITERATIONS_MAX);
        let iterations = iterations.ok_or(ProofError::Iterations)?;

        let salted = salted_password(self.mechanism, &self.password, &salt, iterations);
        let without_proof = format!("c=biws,r={nonce}");
        let exchanged = format!("{},{challenge},{without_proof}", self.bare);
        let client_key = client_key(self.mechanism, &salted);
        let signature = signed(self.mechanism, &hashed(self.mechanism, &client_key), exchanged.as_bytes());
        let proof: Vec<u8> =
            client_key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        let server_key = signed(self.mechanism, &salted, b"Server Key");
        Ok(Proof {
            message: format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes(),
            server_signature: signed(self.mechanism, &server_key, exchanged.as_bytes()),
        })
    }

    /// # Errors
    /// If the server rejects the proof or its signature is invalid.
    pub(super) fn check(&self, last: &[u8], server_signature: &[u8]) -> Result<(), ProofError> {
        let last = String::from_utf8_lossy(last);
        if let Some(error) = field(&last, "e=") {
            return Err(ProofError::Rejected(error.to_owned()));
        }
        let signature =
            field(&last, "v=").and_then(|signature| STANDARD.decode(signature).ok()).unwrap_or_default();
        match signature == server_signature {
            true => Ok(()),
            false => Err(ProofError::Signature),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> Scram {
        Scram::with_nonce(ScramMechanism::Sha256, "user", "pencil", false, "rOprNGfwEbeRWgbNEkqO".to_owned())
    }

    const CHALLENGE: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    #[test]
    fn the_exchange_is_that_of_rfc_7677() {
        let scram = user();
        assert_eq!(scram.first_message(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let proof = scram.prove(CHALLENGE.as_bytes()).expect("it is right");
        let message = String::from_utf8(proof.message).expect("text");
        assert!(message.ends_with("k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{message}");
        let last = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(scram.check(last, &proof.server_signature).map_err(|why| why.to_string()), Ok(()));
        assert!(scram.check(b"v=AAAA", &proof.server_signature).is_err(), "it does not know the password");
        assert_eq!(
            scram.check(b"e=other-error", &proof.server_signature).map_err(|why| why.to_string()),
            Err("other-error".to_owned())
        );
    }

    #[test]
    fn an_invalid_challenge_is_rejected() {
        for (from, to) in [
            ("r=rO", "r=xO"),
            ("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", ""),
            ("i=4096", "i=0"),
            ("i=4096", "i=4000000000"),
            ("s=", "t="),
        ] {
            assert!(user().prove(CHALLENGE.replace(from, to).as_bytes()).is_err(), "{from} -> {to}");
        }
    }

    #[test]
    fn names_are_escaped_and_tokens_are_marked() {
        let scram = Scram::with_nonce(ScramMechanism::Sha512, "a=b,c", "p", true, "n".to_owned());
        assert_eq!(scram.first_message(), b"n,,n=a=3Db=2Cc,r=n,tokenauth=true");
    }
}
