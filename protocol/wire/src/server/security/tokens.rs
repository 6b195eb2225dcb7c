//! SASL OAUTHBEARER (RFC 7628): verifies tokens of an identity provider with the keys from `token_keys.rs`.
//!
//! ```text
//!   n,,^Aauth=Bearer <header>.<claims>.<signature>^A^A ─►
//!               ◄─ empty on success; or {"status":"invalid_token"}, which the client confirms with ^A
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::Str;
use protocol::access::Principal;
use serde_json::Value;

use super::log_in::{Proof, Refusal};
use super::token_error::TokenError;
use super::token_keys::TokenKeys;

/// The response to a rejected token.
pub(super) const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// The rules for validating tokens.
#[derive(Clone, Debug, Default)]
pub(super) struct TokenRules {
    /// `sasl.oauthbearer.expected.audience`: one must match. Empty if the operator has disabled the check.
    pub(super) audiences: Vec<String>,
    /// `sasl.oauthbearer.expected.issuer`
    pub(super) issuer: Option<String>,
    /// `sasl.oauthbearer.clock.skew.seconds`
    pub(super) skew_ms: i64,
    /// `sasl.oauthbearer.sub.claim.name`: the claim that names the user.
    pub(super) subject_claim: String,
    /// Whether unsigned tokens are accepted, for tests.
    pub(super) takes_unsigned: bool,
}

/// The token in a first message.
pub(super) fn token_in(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once('\x01')?;
    let (kind, token) = rest.split('\x01').find_map(|part| part.strip_prefix("auth="))?.split_once(' ')?;
    kind.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

fn json(part: &str) -> Result<Value, TokenError> {
    let text = URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::NotBase64)?;
    serde_json::from_slice(&text).map_err(|_| TokenError::NotJson)
}

/// The signing key id of the token in a first message. None if no key is needed; `Some(None)` if any key may match.
pub(super) fn key_id(message: &[u8]) -> Option<Option<String>> {
    let (head, _) = token_in(std::str::from_utf8(message).ok()?)?.split_once('.')?;
    let head = json(head).ok()?;
    (head["alg"].as_str()? != "none").then(|| head["kid"].as_str().map(str::to_owned))
}

/// Checks the first message. On failure the client gets `INVALID_TOKEN`, and the reason is logged.
pub(super) fn check(
    rules: &TokenRules,
    keys: &TokenKeys,
    now_ms: i64,
    message: &[u8],
) -> Result<Proof, Refusal> {
    let text = std::str::from_utf8(message).map_err(|_| Refusal::malformed("OAUTHBEARER"))?;
    let token = token_in(text).ok_or_else(|| Refusal::malformed("OAUTHBEARER"))?;
    let proof = verify(rules, keys, now_ms, token)
        .map_err(|why| Refusal::because(format!("invalid token: {why}")))?;
    let header = text.split('\x01').next().unwrap_or_default();
    match header.split(',').find_map(|part| part.strip_prefix("a=")) {
        Some(id) if *id != *proof.principal.name => Err(Refusal::another_id(&proof.principal.name)),
        _ => Ok(proof),
    }
}

fn verify(rules: &TokenRules, keys: &TokenKeys, now_ms: i64, token: &str) -> Result<Proof, TokenError> {
    let mut parts = token.split('.');
    let (Some(header), Some(claims), Some(signature), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(TokenError::NotSigned);
    };
    let (head, payload) = (json(header)?, json(claims)?);
    let is_signed = !(rules.takes_unsigned && head["alg"] == "none" && signature.is_empty());
    if is_signed {
        let signed = &token[..header.len() + 1 + claims.len()];
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenError::NotBase64)?;
        let algorithm = head["alg"].as_str().unwrap_or_default();
        keys.verify(head["kid"].as_str(), algorithm, signed.as_bytes(), &signature)?;
        // Kafka requires the issue time.
        payload["iat"].as_f64().ok_or(TokenError::NoClaim("iat".to_owned()))?;
    }
    // Providers may send any number, so the conversion and the sum saturate.
    let moment = |name: &str| payload[name].as_f64().map(|seconds| (seconds * 1000.0) as i64);
    let expires_ms = moment("exp").ok_or(TokenError::NoClaim("exp".to_owned()))?;
    if expires_ms.saturating_add(rules.skew_ms) <= now_ms {
        return Err(TokenError::Expired);
    }
    if moment("nbf").is_some_and(|begins_ms| begins_ms.saturating_sub(rules.skew_ms) > now_ms) {
        return Err(TokenError::NotYetValid);
    }
    if rules.issuer.is_some() && payload["iss"].as_str() != rules.issuer.as_deref() {
        return Err(TokenError::Issuer(payload["iss"].clone()));
    }
    check_audience(rules, &payload["aud"])?;
    let subject =
        payload[rules.subject_claim.as_str()].as_str().map(str::trim).filter(|name| !name.is_empty());
    let subject = subject.ok_or_else(|| TokenError::NoClaim(rules.subject_claim.clone()))?;
    // A token that is accepted only because of the clock skew is valid until that tolerance ends.
    let expires_ms = if expires_ms > now_ms { expires_ms } else { expires_ms.saturating_add(rules.skew_ms) };
    Ok(Proof {
        principal: Principal::user(Str::from(subject)),
        expires_ms: Some(expires_ms),
        is_by_token: false,
    })
}

/// Rejects tokens that were issued for other services, which could use them to impersonate the user.
fn check_audience(rules: &TokenRules, audience: &Value) -> Result<(), TokenError> {
    let is_expected =
        |audience: &Value| audience.as_str().is_some_and(|one| rules.audiences.iter().any(|a| a == one));
    let is_for_us = match audience {
        Value::Array(all) => all.iter().any(is_expected),
        one => is_expected(one),
    };
    if is_for_us || rules.audiences.is_empty() {
        return Ok(());
    }
    Err(TokenError::Audience(audience.clone()))
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    const NOW_MS: i64 = 1_000_000_000;

    fn part(json: &Value) -> String {
        URL_SAFE_NO_PAD.encode(json.to_string())
    }

    /// An issuer that signs tokens and publishes its keys.
    fn issuer() -> (EcdsaKeyPair, TokenKeys) {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        let keys = TokenKeys::default();
        keys.set(&key_set(&[("k", &key)])).expect("a key");
        (key, keys)
    }

    fn key_set(keys: &[(&str, &EcdsaKeyPair)]) -> String {
        let jwk = |(id, key): &(&str, &EcdsaKeyPair)| {
            let point = &key.public_key().as_ref()[1..];
            let coordinate = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
            json!({"kty": "EC", "crv": "P-256", "kid": id, "x": coordinate(&point[..32]), "y": coordinate(&point[32..])})
        };
        let all: Vec<Value> = std::iter::once(json!({"kty": "oct"})).chain(keys.iter().map(jwk)).collect();
        json!({ "keys": all }).to_string()
    }

    fn message(key: &EcdsaKeyPair, key_id: &str, claims: &Value) -> Vec<u8> {
        let signed = format!("{}.{}", part(&json!({"alg": "ES256", "kid": key_id})), part(claims));
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).expect("signed");
        format!("n,,\x01auth=Bearer {signed}.{}\x01\x01", URL_SAFE_NO_PAD.encode(signature)).into_bytes()
    }

    fn rules() -> TokenRules {
        TokenRules {
            audiences: vec!["kafka".to_owned()],
            issuer: Some("us".to_owned()),
            skew_ms: 30_000,
            subject_claim: "sub".to_owned(),
            takes_unsigned: false,
        }
    }

    fn claims() -> Value {
        let now = NOW_MS / 1000;
        json!({"sub": " alice ", "iss": "us", "aud": ["other", "kafka"], "iat": now, "exp": now + 60})
    }

    #[test]
    fn a_token_with_all_required_claims_authenticates_its_user() {
        let (key, keys) = issuer();
        let Ok(proof) = check(&rules(), &keys, NOW_MS, &message(&key, "k", &claims())) else {
            panic!("refused")
        };
        assert_eq!(
            (proof.principal.to_string().as_str(), proof.expires_ms),
            ("User:alice", Some(NOW_MS + 60_000))
        );
    }

    #[test]
    fn a_token_that_expired_within_the_clock_skew_is_valid_for_the_rest_of_it() {
        let (key, keys) = issuer();
        for (age_s, left_ms) in [(0, 30_000), (10, 20_000), (29, 1000)] {
            let mut claims = claims();
            claims["exp"] = json!(NOW_MS / 1000 - age_s);
            let proof = check(&rules(), &keys, NOW_MS, &message(&key, "k", &claims)).expect("accepted");
            assert_eq!(proof.expires_ms, Some(NOW_MS + left_ms));
        }
    }

    #[test]
    fn every_claim_that_is_wrong_is_named_in_the_log_and_not_to_the_client() {
        let (key, keys) = issuer();
        for (claim, value, word) in [
            ("exp", json!(NOW_MS / 1000 - 31), "expired"),
            ("exp", Value::Null, "exp"),
            ("iat", Value::Null, "iat"),
            ("nbf", json!(NOW_MS / 1000 + 31), "yet"),
            ("iss", json!("them"), "issuer"),
            ("aud", json!("other"), "audience"),
            ("aud", Value::Null, "audience"),
            ("sub", json!(" "), "sub"),
        ] {
            let mut claims = claims();
            claims[claim] = value;
            let Err(refusal) = check(&rules(), &keys, NOW_MS, &message(&key, "k", &claims)) else {
                panic!("{claim}")
            };
            assert!(
                refusal.why.contains(word) && refusal.client_message.is_none(),
                "{claim}: {}",
                refusal.why
            );
        }
    }

    #[test]
    fn without_an_expected_audience_every_audience_is_accepted() {
        let (key, keys) = issuer();
        let any = TokenRules { audiences: Vec::new(), ..rules() };
        for audience in [Value::Null, json!("kafka"), json!(["another application"]), json!([])] {
            let mut claims = claims();
            claims["aud"] = audience;
            let accepted = check(&any, &keys, NOW_MS, &message(&key, "k", &claims)).is_ok();
            assert!(accepted, "{}", claims["aud"]);
        }
    }

    #[test]
    fn times_that_are_too_large_to_be_added_are_far_away() {
        let (key, keys) = issuer();
        let lenient = TokenRules { skew_ms: i64::MAX, ..rules() };
        for (exp, nbf) in [(json!(1e300), json!(-1e300)), (json!(i64::MAX), json!(i64::MIN))] {
            let mut claims = claims();
            (claims["exp"], claims["nbf"]) = (exp, nbf);
            for rules in [&rules(), &lenient] {
                let Ok(proof) = check(rules, &keys, NOW_MS, &message(&key, "k", &claims)) else {
                    panic!("{claims}")
                };
                assert_eq!(proof.expires_ms, Some(i64::MAX));
            }
        }
    }

    #[test]
    fn a_token_is_accepted_when_its_key_has_been_fetched() {
        let world = host::sim::World::new(1);
        let host = world.node("a").host();
        let ((key, _), (stranger, _)) = (issuer(), issuer());
        let set = key_set(&[("k", &key)]);
        let keys = TokenKeys::default();
        let (of_provider, clock) = (keys.clone(), host.clock().clone());
        let fetching = host.spawn("provider", async move {
            let mut fetches = 0;
            while clock.timeout(std::time::Duration::from_secs(20), of_provider.missing()).await.is_ok() {
                of_provider.set(&set).expect("a key");
                fetches += 1;
            }
            fetches
        });
        let clock = host.clock().clone();
        let clients = host.spawn("clients", async move {
            for (signer, id, is_accepted) in [
                (&key, "k", true),
                (&stranger, "k", false),
                (&stranger, "unknown", false),
                (&stranger, "unknown", false),
            ] {
                let message = message(signer, id, &claims());
                let wanted = key_id(&message).expect("it is signed");
                assert_eq!(wanted.as_deref(), Some(id));
                keys.clone().wait_for(clock.clone(), wanted).await;
                assert_eq!(check(&rules(), &keys, NOW_MS, &message).is_ok(), is_accepted, "{id}");
            }
        });
        let limit = std::time::Duration::from_secs(60);
        world.block_on(limit, clients).expect("in time").expect("it ended");
        let fetches = world.block_on(limit, fetching).expect("in time").expect("it ended");
        assert_eq!(fetches, 2, "the unknown key is looked for once");
    }

    #[test]
    fn unsigned_tokens_are_accepted_only_if_enabled() {
        let token =
            format!("n,,\x01auth=Bearer {}.{}.\x01\x01", part(&json!({"alg": "none"})), part(&claims()));
        let taken =
            |rules: &TokenRules| check(rules, &TokenKeys::default(), NOW_MS, token.as_bytes()).is_ok();
        assert!(!taken(&rules()));
        assert!(taken(&TokenRules { takes_unsigned: true, ..rules() }));
        for bad in [&b"n,,"[..], b"n,,\x01auth=Basic x\x01\x01", b"n,,\x01auth=Bearer a.b\x01\x01", b"\xff"] {
            assert!(check(&rules(), &TokenKeys::default(), NOW_MS, bad).is_err());
        }
    }
}
