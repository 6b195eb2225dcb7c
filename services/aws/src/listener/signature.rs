//! Verifies the signature in the header `Authorization`.

use axum::http::HeaderValue;
use axum::http::request::Parts;
use sigv4::{ALGORITHM, SKEW_MS, Scope, escape, format_time};
use wire::Principal;

use crate::error::{ApiError, Kind, Result};
use crate::request::Api;
use crate::store::Store;

const INVALID: &str = "InvalidSignatureException";

pub(super) struct Signature<'a> {
    pub(super) scope: Scope<'a>,
    time_ms: i64,
    /// Separated by semicolons.
    headers: &'a str,
    value: &'a str,
}

/// A signature of which only the check of the body is missing.
pub(super) struct Claim<'a> {
    api: Api,
    signature: Signature<'a>,
    user: Principal,
    secret: String,
}

fn refusal(api: Api, name: &'static str, message: String) -> ApiError {
    Kind::Named(if api.is_rest() || api == Api::Sts { 403 } else { 400 }, name).error(message)
}

impl<'a> Signature<'a> {
    pub(super) fn read(head: &'a Parts) -> Option<Signature<'a>> {
        let header = |name: &str| head.headers.get(name)?.to_str().ok();
        let parts = header("authorization")?.strip_prefix(ALGORITHM)?.split([',', ' ']);
        let part = |name: &str| parts.clone().find_map(|part| part.strip_prefix(name));
        let (scope, time_ms) = Scope::parse(part("Credential=")?, header("x-amz-date")?)?;
        let headers = part("SignedHeaders=").filter(|names| names.split(';').is_sorted_by(|a, b| a < b))?;
        Some(Signature { scope, time_ms, headers, value: part("Signature=")? })
    }

    /// Otherwise an observer could send the request to another cluster, or as another operation.
    fn covers_target(&self, head: &Parts) -> bool {
        let is_signed = |name| self.headers.split(';').any(|own| own == name);
        (is_signed("host") || is_signed(":authority"))
            && (is_signed("x-amz-target") || !head.headers.contains_key("x-amz-target"))
    }

    fn canonical_request(&self, head: &Parts, body: &[u8]) -> String {
        let pairs = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let mut pairs: Vec<_> = pairs.map(|(name, value)| [escape(&*name), escape(&*value)]).collect();
        pairs.sort();
        let query: Vec<String> = pairs.iter().map(|pair| pair.join("=")).collect();
        let trim = |value: &HeaderValue| {
            String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace().collect::<Vec<_>>().join(" ")
        };
        let header = |name: &'a str| {
            // The SDK for JavaScript signs the name that HTTP/2 has for the host.
            let values = head.headers.get_all(if name == ":authority" { "host" } else { name });
            (name, values.iter().map(trim).collect::<Vec<_>>().join(","))
        };
        let headers: Vec<_> = self.headers.split(';').map(header).collect();
        sigv4::canonical_request(head.method.as_str(), head.uri.path(), &query.join("&"), &headers, body)
    }
}

pub(super) fn claim<'a>(store: &Store, api: Api, head: &'a Parts) -> Result<Claim<'a>> {
    let Some(signature) = Signature::read(head).filter(|it| it.covers_target(head)) else {
        let name = if head.headers.contains_key("authorization") {
            "IncompleteSignatureException"
        } else {
            "MissingAuthenticationTokenException"
        };
        return Err(refusal(
            api,
            name,
            "The request needs X-Amz-Date and a SigV4 signature that covers Host and X-Amz-Target".to_owned(),
        ));
    };
    let (Scope { key_id, time, service, .. }, now_ms) = (signature.scope, store.now_ms());
    if service != api.service() {
        return Err(refusal(
            api,
            INVALID,
            format!(
                "The signature is for the service {service:?}, to which Weir does not route this request"
            ),
        ));
    }
    if (now_ms - signature.time_ms).abs() > SKEW_MS {
        // The SDKs correct their clocks after these words.
        let state = if now_ms > signature.time_ms { "expired" } else { "not yet current" };
        return Err(refusal(
            api,
            INVALID,
            format!(
                "Signature {state}: {time} is more than 5 minutes from {} (access key {key_id:?})",
                format_time(now_ms)
            ),
        ));
    }
    let unknown = || {
        refusal(
            api,
            "UnrecognizedClientException",
            format!("The access key {key_id:?} is not known; see `weir user key list`"),
        )
    };
    let (user, secret) = security::access_key(&store.image().configs, key_id).ok_or_else(unknown)?;
    Ok(Claim { api, signature, user, secret })
}

impl Claim<'_> {
    pub(super) fn verify(self, head: &Parts, body: &[u8]) -> Result<Principal> {
        let Claim { api, signature, user, secret } = self;
        match signature.scope.verify(Some(&secret), &signature.canonical_request(head, body), signature.value)
        {
            true => Ok(user),
            false => Err(refusal(
                api,
                INVALID,
                format!(
                    "The signature does not match; check the secret of the access key {:?}",
                    signature.scope.key_id
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plain GET among the examples of AWS, with their keys.
    #[test]
    fn the_published_signature_is_valid_and_no_changed_one() {
        let valid = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders=host;x-amz-date, \
                     Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        let is_valid = |authorization: &[u8], body: &[u8]| {
            let request = axum::http::Request::get("/")
                .header("host", "example.amazonaws.com")
                .header("x-amz-date", "20150830T123600Z");
            let (head, ()) = request.header("authorization", authorization).body(()).unwrap().into_parts();
            Signature::read(&head).is_some_and(|it| {
                let secret =
                    (it.scope.key_id == "AKIDEXAMPLE").then_some("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY");
                it.scope.verify(secret, &it.canonical_request(&head, body), it.value)
            })
        };
        assert!(is_valid(valid.as_bytes(), b"") && !is_valid(valid.as_bytes(), b"x"));
        for (at, byte) in (0..valid.len()).flat_map(|at| b"/;=~\xff".map(|byte| (at, byte))) {
            let mut changed = valid.as_bytes().to_vec();
            assert_eq!(std::mem::replace(&mut changed[at], byte) == byte, is_valid(&changed, b""), "{at}");
        }
    }
}
