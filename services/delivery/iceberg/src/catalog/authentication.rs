//! The credentials for a REST catalog, and AWS Signature Version 4.

use aws_lc_rs::{digest, hmac};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub(super) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Not `Debug`, because it contains secrets.
pub enum Authentication {
    None,
    Token(String),
    /// OAuth2 with client credentials. Without a URL, the catalog issues the tokens.
    Client {
        id: String,
        secret: String,
        scope: String,
        url: Option<String>,
    },
    Aws(AwsKeys),
}

pub struct AwsKeys {
    pub id: String,
    pub secret: String,
    pub session_token: Option<String>,
    pub region: String,
    /// `glue`, `s3tables` or `lambda`.
    pub service: String,
}

impl Authentication {
    pub(super) fn secrets(&self) -> Vec<&String> {
        match self {
            Authentication::None => Vec::new(),
            Authentication::Token(secret) | Authentication::Client { secret, .. } => vec![secret],
            Authentication::Aws(keys) => keys.session_token.iter().chain([&keys.secret]).collect(),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

impl AwsKeys {
    /// Signs `headers`, and adds its own. The URL has at most one parameter, in its canonical encoding.
    pub fn sign(
        &self,
        method: &str,
        url: &hyper::Uri,
        mut headers: Vec<(&'static str, String)>,
        body: &[u8],
        now_ms: i64,
    ) -> Vec<(&'static str, String)> {
        let time = schemas::temporal::format_timestamp(i128::from(now_ms / 1000) * 1_000_000_000)
            .unwrap_or_default();
        let digits: String = time.chars().filter(char::is_ascii_digit).chain(['0'; 14]).collect();
        let (day, time) = (&digits[..8], format!("{}T{}Z", &digits[..8], &digits[8..14]));
        let host = url.authority().map(ToString::to_string).unwrap_or_default();
        headers.extend([("host", host), ("x-amz-date", time.clone())]);
        headers.extend(self.session_token.clone().map(|token| ("x-amz-security-token", token)));
        headers.sort();
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        // Every service except S3 encodes the path a second time.
        let path: Vec<_> =
            url.path().split('/').map(|part| utf8_percent_encode(part, ESCAPED).to_string()).collect();
        let (path, query) = (path.join("/"), url.query().unwrap_or_default());
        let request = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{}", sha256(body));
        let scope = format!("{day}/{}/{}/aws4_request", self.region, self.service);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(request.as_bytes()));
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in [day, &self.region, &self.service, "aws4_request", &text] {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
        }
        let credential = format!("Credential={}/{scope}", self.id);
        headers.push((
            "authorization",
            format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={}", hex(&key)),
        ));
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plain GET among the examples of AWS, with their keys.
    #[test]
    fn a_signature_equals_the_published_one() {
        let keys = AwsKeys {
            id: "AKIDEXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
            session_token: None,
            region: "us-east-1".to_owned(),
            service: "service".to_owned(),
        };
        let headers = keys.sign(
            "GET",
            &"https://example.amazonaws.com/".parse().unwrap(),
            Vec::new(),
            b"",
            1_440_938_160_000,
        );
        assert_eq!(headers[1].1, "20150830T123600Z");
        assert!(headers[2].1.ends_with("=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"));
    }
}
