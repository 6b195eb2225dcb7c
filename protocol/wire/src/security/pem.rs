//! Reads PEM as Kafka does. One text may hold certificates and a key. It comes from a file or from a setting, where
//! spaces may replace line breaks.

mod legacy;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::security::KeyError;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// The text between BEGIN and END.
struct Section<'a> {
    label: &'a str,
    body: &'a str,
}

pub(crate) fn is_pem(text: &str) -> bool {
    text.contains(BEGIN)
}

fn sections(text: &str) -> Result<Vec<Section<'_>>, KeyError> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((_, begun)) = rest.split_once(BEGIN) {
        let ends = || KeyError::UnfinishedSection;
        let (label, begun) = begun.split_once(DASHES).ok_or_else(ends)?;
        let (body, behind) = begun.split_once("-----END ").ok_or_else(ends)?;
        found.push(Section { label: label.trim(), body });
        rest = behind;
    }
    Ok(found)
}

impl Section<'_> {
    fn der(&self) -> Result<Vec<u8>, KeyError> {
        let body: String = self.body.split_whitespace().collect();
        STANDARD.decode(body).map_err(|_| KeyError::NotBase64(self.label.to_owned()))
    }
}

/// All certificates of a text.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, KeyError> {
    let all = sections(text)?;
    let certificates = all.iter().filter(|section| section.label.ends_with("CERTIFICATE"));
    certificates.map(|section| section.der().map(CertificateDer::from)).collect()
}

/// The first key of a text. `password`: `ssl.key.password`.
pub(crate) fn private_key(text: &str, password: &str) -> Result<PrivateKeyDer<'static>, KeyError> {
    let all = sections(text)?;
    let key = all.iter().find(|section| section.label.ends_with("PRIVATE KEY"));
    let key = key.ok_or(KeyError::NoKeySection)?;
    let with_headers = key.body.split_once("DEK-Info:").map(|(_, rest)| rest.trim_start());
    if password.is_empty() && (with_headers.is_some() || key.label == "ENCRYPTED PRIVATE KEY") {
        return Err(KeyError::Encrypted);
    }
    let der = match with_headers {
        Some(rest) => {
            let (info, body) = rest.split_once(char::is_whitespace).ok_or(KeyError::UnknownEncryption)?;
            legacy::decrypt_openssl(info, &Section { label: key.label, body }.der()?, password)?
        }
        None => key.der()?,
    };
    match key.label {
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED PRIVATE KEY" => decrypted(&der, password).map(PrivateKeyDer::from),
        _ => Ok(PrivateKeyDer::Pkcs8(der.into())),
    }
}

fn decrypted(der: &[u8], password: &str) -> Result<PrivatePkcs8KeyDer<'static>, KeyError> {
    if let Some(key) = legacy::EncryptedKey::parse(der) {
        return Ok(key.decrypt(password).ok_or(KeyError::KeyPassword)?.into());
    }
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| KeyError::UnknownEncryption)?;
    let opened = encrypted.decrypt(password).map_err(|_| KeyError::KeyPassword)?;
    Ok(opened.as_bytes().to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str, password: &str) -> Result<Vec<u8>, String> {
        private_key(text, password).map(|key| key.secret_der().to_vec()).map_err(|why| why.to_string())
    }

    #[test]
    fn key_types_are_recognized_also_on_a_single_line() {
        let text = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAAEC\n-----END CERTIFICATE-----\n\
                    -----BEGIN EC PARAMETERS-----\nAAAA\n-----END EC PARAMETERS-----\n\
                    -----BEGIN EC PRIVATE KEY-----\nAwQ\n F\n-----END EC PRIVATE KEY-----";
        assert_eq!(key(text, "not needed"), Ok(vec![3, 4, 5]));
        assert!(matches!(private_key(text, ""), Ok(PrivateKeyDer::Sec1(_))));
        let line = text.replace('\n', " ");
        assert_eq!(
            (key(&line, ""), certificates(&line).expect("valid")),
            (Ok(vec![3, 4, 5]), certificates(text).expect("valid"))
        );
        assert_eq!(certificates(text).expect("valid").len(), 1);
        for broken in [
            "-----BEGIN PRIVATE KEY-----\nAAEC\n",
            "-----BEGIN PRIVATE KEY-----\n?\n-----END PRIVATE KEY-----",
            "AAEC",
        ] {
            assert!(key(broken, "").is_err(), "{broken}");
        }
    }

    #[test]
    fn encrypted_keys_are_opened_by_their_password() {
        let own = rcgen::KeyPair::generate().expect("a key").serialize_der();
        let parameters =
            pkcs8::pkcs5::pbes2::Parameters::generate_pbkdf2_sha256_aes256cbc(1000, b"of a test", [7; 16]);
        let parameters = parameters.expect("parameters");
        let encrypted_data = parameters.encrypt("sésame", &own).expect("encrypted");
        let info = pkcs8::EncryptedPrivateKeyInfo {
            encryption_algorithm: parameters.into(),
            encrypted_data: pkcs8::der::asn1::OctetStringRef::new(&encrypted_data).expect("short"),
        };
        let der = pkcs8::der::Encode::to_der(&info).expect("encoded");
        let label = "ENCRYPTED PRIVATE KEY-----";
        let text = format!("-----BEGIN {label}\n{}\n-----END {label}\n", STANDARD.encode(der));
        assert_eq!(key(&text, "sésame"), Ok(own));
        assert!(key(&text, "").is_err_and(|why| why.contains("set ssl.key.password")));
        assert!(key(&text, "wrong").is_err_and(|why| why.contains("check ssl.key.password")));
        let old = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAAEC\n-----END RSA PRIVATE KEY-----";
        assert!(key(old, "p").is_err_and(|why| why.contains("openssl pkcs8 -topk8")));
    }
}
