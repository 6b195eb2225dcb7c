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
}
