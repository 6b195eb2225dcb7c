//! Verifies the signed request of Amazon MSK's IAM authentication with an access key of this cluster. It arrives as JSON
//! (`AWS_MSK_IAM`) or as a URL in a token (`OAUTHBEARER`).
//!
//! **Invariant:** the URL is only parsed, never opened.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use sigv4::{ALGORITHM, SKEW_MS, Scope};

use super::Credentials;
use super::log_in::{Proof, Refusal};
use crate::security::iam::{
    IAM_ACTION, IAM_EXPIRY_SECONDS_MAX, IAM_MECHANISM, IAM_SERVICE, IAM_VERSION, connect_request,
};

const MESSAGE_BYTES_MAX: usize = 32 << 10;

/// By their names in lower case.
type Fields = BTreeMap<String, String>;

/// Java's client fails if the response has any other field.
pub(super) fn response(request_id: u64) -> Vec<u8> {
    format!(r#"{{"version":"{IAM_VERSION}","request-id":"{request_id:016x}"}}"#).into_bytes()
}

pub(super) fn check_message(keys: &dyn Credentials, now_ms: i64, message: &[u8]) -> Result<Proof, Refusal> {
    verify(keys, now_ms, &fields_of_message(message).ok_or_else(|| Refusal::malformed(IAM_MECHANISM))?)
}

pub(super) fn check_token(keys: &dyn Credentials, now_ms: i64, token: &str) -> Result<Proof, Refusal> {
    verify(keys, now_ms, &fields_of_token(token).ok_or_else(|| Refusal::malformed("OAUTHBEARER"))?)
}

fn fields_of_message(message: &[u8]) -> Option<Fields> {
    let json: BTreeMap<String, Value> =
        serde_json::from_slice(Some(message).filter(|it| it.len() <= MESSAGE_BYTES_MAX)?).ok()?;
    let field = |(name, value): (String, Value)| match value {
        Value::String(text) => Some((name.to_ascii_lowercase(), text)),
        Value::Number(number) => Some((name.to_ascii_lowercase(), number.to_string())),
        _ => None,
    };
    (json.get("version")? == IAM_VERSION).then(|| json.into_iter().filter_map(field).collect())
}

fn fields_of_token(token: &str) -> Option<Fields> {
    let token = Some(token.trim_end_matches('=')).filter(|it| it.len() <= MESSAGE_BYTES_MAX)?;
    let url = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
    let (host, query) = url.split_once("://")?.1.split_once('?')?;
    let field = |(name, value): (&str, &str)| {
        (name.to_ascii_lowercase(), percent_decode_str(value).decode_utf8_lossy().into_owned())
    };
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    Some(pairs.chain([("host", host.trim_end_matches('/'))]).map(field).collect())
}

/// The session does not end when the signature expires.
fn verify(keys: &dyn Credentials, now_ms: i64, fields: &Fields) -> Result<Proof, Refusal> {
    let get = |name: &str| fields.get(name).map_or("", String::as_str);
    let (scope, signed_ms) = Scope::parse(get("x-amz-credential"), get("x-amz-date"))
        .ok_or_else(|| Refusal::malformed(IAM_MECHANISM))?;
    let refuse = |why: &str| Err(Refusal::because(format!("{why} (access key {:?})", scope.key_id)));
    if [scope.service, get("action"), get("x-amz-algorithm"), get("x-amz-signedheaders")]
        != [IAM_SERVICE, IAM_ACTION, ALGORITHM, "host"]
    {
        return refuse("the signature is for another service or action");
    }
    let seconds = get("x-amz-expires").parse().unwrap_or(0).clamp(0, IAM_EXPIRY_SECONDS_MAX);
    if !(signed_ms - SKEW_MS..=signed_ms + seconds * 1000).contains(&now_ms) {
        return refuse("the signature has expired, or the clock of the client is wrong");
    }
    let (principal, secret) = keys.access_key(scope.key_id).unzip();
    match (scope.verify(secret.as_deref(), &connect_request(fields), get("x-amz-signature")), principal) {
        (true, Some(principal)) => Ok(Proof { principal, expires_ms: None, is_by_token: false }),
        _ => refuse("wrong secret or unknown key"),
    }
}

#[cfg(test)]
mod tests {
    use protocol::access::Principal;

    use sigv4::AwsCredentials;

    use super::*;
    use crate::client::iam_message;

    struct OneKey;

    impl Credentials for OneKey {
        fn access_key(&self, id: &str) -> Option<(Principal, String)> {
            (id == "K").then(|| (Principal::user("alice".into()), "s".to_owned()))
        }
    }

    const NOW_MS: i64 = 1_790_000_000_000;

    fn message(key_id: &str, secret: &str, age_seconds: i64) -> Vec<u8> {
        let keys = AwsCredentials {
            key_id: key_id.into(),
            secret: secret.into(),
            session_token: Some("a+/=".into()),
        };
        iam_message(&keys, "localhost", "r", NOW_MS - age_seconds * 1000)
    }

    #[test]
    fn only_a_current_signature_of_a_known_key_is_accepted_and_all_others_fail_alike() {
        for age_seconds in [-300, 0, 900] {
            let proof = check_message(&OneKey, NOW_MS, &message("K", "s", age_seconds)).expect("it is valid");
            assert_eq!((proof.principal.name.as_str(), proof.expires_ms), ("alice", None));
        }
        for wrong in [
            message("K", "x", 0),
            message("L", "s", 0),
            message("L", "", 0),
            message("K", "s", 901),
            message("K", "s", -301),
        ] {
            assert_eq!(check_message(&OneKey, NOW_MS, &wrong).expect_err("it is wrong").client_message, None);
        }
    }

    #[test]
    fn a_changed_byte_is_accepted_only_in_the_user_agent() {
        let valid = message("K", "s", 0);
        let changed = |at: usize| [&valid[..at], b"~", &valid[at + 1..]].concat();
        let accepted = (0..valid.len()).filter(|at| check_message(&OneKey, NOW_MS, &changed(*at)).is_ok());
        assert_eq!(accepted.count(), "user-agent".len() + "weir".len());
    }
}
