//! AWS Signature Version 4: signs requests and verifies signatures. It performs no I/O.

use aws_lc_rs::{constant_time, digest, hmac};
use jiff::SignedDuration;
use jiff::civil::DateTime;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// How far the clock of a client may differ.
pub const SKEW_MS: i64 = 300_000;
const EPOCH: DateTime = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Not `Debug`, because it contains secrets.
#[derive(Clone)]
pub struct AwsCredentials {
    pub key_id: String,
    pub secret: String,
    pub session_token: Option<String>,
}

impl AwsCredentials {
    /// The texts that no message may contain.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        self.session_token.iter().chain([&self.secret])
    }
}

/// Signs the requests to one service in one region.
pub struct Signer {
    pub keys: AwsCredentials,
    pub region: String,
    pub service: &'static str,
}

impl Signer {
    /// Signs `headers`, and adds its own. The URL has at most one parameter, in its canonical encoding.
    pub fn sign(
        &self,
        method: &str,
        url: &http::Uri,
        mut headers: Vec<(&'static str, String)>,
        body: &[u8],
        now_ms: i64,
    ) -> Vec<(&'static str, String)> {
        let Signer { keys, region, service } = self;
        let time = format_time(now_ms);
        let host = url.authority().map(ToString::to_string).unwrap_or_default();
        headers.extend([("host", host), ("x-amz-date", time.clone())]);
        headers.extend(keys.session_token.clone().map(|token| ("x-amz-security-token", token)));
        headers.sort();
        let request = canonical_request(method, url.path(), url.query().unwrap_or_default(), &headers, body);
        let scope = Scope { key_id: &keys.key_id, time: &time, region, service };
        let authorization = format!(
            "{ALGORITHM} Credential={}, SignedHeaders={}, Signature={}",
            scope.credential(),
            names(&headers),
            scope.sign(&keys.secret, &request)
        );
        headers.push(("authorization", authorization));
        headers
    }
}

/// The text that a signature covers. `query` and `headers` must be sorted and in their canonical form.
pub fn canonical_request(
    method: &str,
    path: &str,
    query: &str,
    headers: &[(&str, String)],
    body: &[u8],
) -> String {
    // Every service except S3 encodes the path a second time.
    let path: Vec<String> = path.split('/').map(escape).collect();
    let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    [method, &path.join("/"), query, &lines, &names(headers), &sha256(body)].join("\n")
}

fn names(headers: &[(&str, String)]) -> String {
    headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";")
}

/// What a signature is valid for.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    pub key_id: &'a str,
    /// As in `20150830T123600Z`.
    pub time: &'a str,
    pub region: &'a str,
    pub service: &'a str,
}

impl<'a> Scope<'a> {
    /// Reads `KEY/DAY/REGION/SERVICE/aws4_request`. Also returns the time in milliseconds.
    pub fn parse(credential: &'a str, time: &'a str) -> Option<(Scope<'a>, i64)> {
        let parts: Vec<&str> = credential.rsplitn(5, '/').collect();
        let ["aws4_request", service, region, day, key_id] = parts[..] else { return None };
        (time.get(..8)? == day && credential.len() <= 256)
            .then_some((Scope { key_id, time, region, service }, parse_time(time)?))
    }

    fn parts(&self) -> [&str; 4] {
        [self.time.get(..8).unwrap_or_default(), self.region, self.service, "aws4_request"]
    }

    pub fn credential(&self) -> String {
        format!("{}/{}", self.key_id, self.parts().join("/"))
    }

    pub fn sign(&self, secret: &str, canonical_request: &str) -> String {
        let hash = sha256(canonical_request.as_bytes());
        let text = [ALGORITHM, self.time, &self.parts().join("/"), &hash].join("\n");
        let step = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        hex(&self.parts().into_iter().chain([text.as_str()]).fold(format!("AWS4{secret}").into_bytes(), step))
    }

    /// An unknown key, which has no secret, takes as long as a known one.
    pub fn verify(&self, secret: Option<&str>, canonical_request: &str, signature: &str) -> bool {
        let expected = self.sign(secret.unwrap_or_default(), canonical_request);
        constant_time::verify_slices_are_equal(expected.as_bytes(), signature.as_bytes()).is_ok()
            && secret.is_some()
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}

/// In hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

pub fn escape(text: impl AsRef<[u8]>) -> String {
    percent_encode(text.as_ref(), ESCAPED).to_string()
}

pub fn format_time(time_ms: i64) -> String {
    EPOCH.saturating_add(SignedDuration::from_millis(time_ms)).strftime(TIME_FORMAT).to_string()
}

fn parse_time(text: &str) -> Option<i64> {
    let time = DateTime::strptime(TIME_FORMAT, text).ok()?;
    let time_ms = time.duration_since(EPOCH).as_secs() * 1000;
    (format_time(time_ms) == text).then_some(time_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_has_the_day_of_a_valid_time() {
        let time_of = |time| Scope::parse("K/20150830/r/s/aws4_request", time).map(|(_, time_ms)| time_ms);
        assert_eq!(time_of("20150830T123600Z"), Some(1_440_938_160_000));
        for wrong in
            ["20150831T123600Z", "20150830T253600Z", "20150830T+13600Z", "20150830T123600", "20150830é", ""]
        {
            assert_eq!(time_of(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn an_unknown_key_does_not_have_the_empty_secret() {
        let scope = Scope { key_id: "K", time: "20150830T123600Z", region: "r", service: "s" };
        assert!(scope.verify(Some(""), "x", &scope.sign("", "x")));
        assert!(!scope.verify(None, "x", &scope.sign("", "x")));
    }

    /// The plain GET among the examples of AWS, with their keys.
    #[test]
    fn a_signature_equals_the_published_one() {
        let keys = AwsCredentials {
            key_id: "AKIDEXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
            session_token: None,
        };
        let signer = Signer { keys, region: "us-east-1".to_owned(), service: "service" };
        let headers = signer.sign(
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
