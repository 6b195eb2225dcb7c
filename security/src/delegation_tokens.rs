//! Derives a delegation token's secret (KIP-48) from the token id and `delegation.token.secret.key`, so the secret need
//! not be stored.

use aws_lc_rs::{constant_time, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use metadata::DelegationTokens;
use protocol::access::Principal;
use protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};
use protocol::{ErrorCode, Str};

/// The token's HMAC, as sent in responses.
pub fn delegation_token_hmac(secret_key: &str, token_id: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes());
    hmac::sign(&key, token_id.as_bytes()).as_ref().to_vec()
}

/// The owner named in the request, or else the requester. None if the owner has a name but no type, which Kafka treats
/// as an internal error.
pub fn token_owner(request: &CreateDelegationTokenRequest, requester: &Principal) -> Option<Principal> {
    match request.owner_principal_name.as_ref().filter(|name| !name.is_empty()) {
        None => Some(requester.clone()),
        Some(name) => {
            let kind = request.owner_principal_type.clone()?;
            Some(Principal { kind, name: name.clone() })
        }
    }
}

pub fn token_refused(
    owner: &Principal,
    requester: &Principal,
    code: ErrorCode,
) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: code.code(),
        principal_type: owner.kind.clone(),
        principal_name: owner.name.clone(),
        token_requester_principal_type: requester.kind.clone(),
        token_requester_principal_name: requester.name.clone(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    }
}

/// Adapts a response to its version: before version 3, it omits the requester.
pub fn token_response(
    version: i16,
    response: CreateDelegationTokenResponse,
) -> CreateDelegationTokenResponse {
    const FIRST_VERSION_WITH_REQUESTER: i16 = 3;
    if version >= FIRST_VERSION_WITH_REQUESTER {
        return response;
    }
    CreateDelegationTokenResponse {
        token_requester_principal_type: Str::default(),
        token_requester_principal_name: Str::default(),
        ..response
    }
}

/// Encodes the HMAC as the password that clients use.
pub fn delegation_token_password(hmac: &[u8]) -> String {
    STANDARD.encode(hmac)
}

/// The id of the token with this HMAC.
pub fn delegation_token_of(tokens: &DelegationTokens, secret_key: &str, hmac: &[u8]) -> Option<Str> {
    let is_its_own = |id: &&Str| {
        constant_time::verify_slices_are_equal(&delegation_token_hmac(secret_key, id), hmac).is_ok()
    };
    tokens.iter().map(|(id, _)| id).find(is_its_own).cloned()
}
