//! Builds DescribeDelegationToken responses for brokers and controllers.

use metadata::DelegationTokens;
use metadata::credentials::DelegationToken;
use protocol::access::Principal;
use protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use protocol::messages::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Resource, ResourceType};

use crate::delegation_tokens::delegation_token_hmac;

/// Authorizes the request and builds its response.
pub fn describe_delegation_tokens(
    cx: &Context,
    tokens: &DelegationTokens,
    secret_key: Option<&str>,
    request: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    let refused =
        |code: ErrorCode| DescribeDelegationTokenResponse { error_code: code.code(), ..Default::default() };
    if !cx.may_have_tokens() {
        return refused(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let Some(secret_key) = secret_key.filter(|key| !key.is_empty()) else {
        return refused(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners: Option<Vec<Principal>> = request.owners.map(|owners| {
        let owner =
            |owner: protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner| {
                Principal { kind: owner.principal_type, name: owner.principal_name }
            };
        owners.into_iter().map(owner).collect()
    });
    let is_wanted = |token: &DelegationToken| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| is_of(token, owner)))
    };
    let may_see = |id: &Str, token: &DelegationToken| {
        let the_token = Resource { resource_type: ResourceType::DelegationToken, name: id };
        let the_user = Resource { resource_type: ResourceType::User, name: &token.owner };
        is_of(token, &cx.principal)
            || cx.allowed(Operation::Describe, the_token)
            || cx.allowed(Operation::DescribeTokens, the_user)
    };
    let found = tokens.iter().filter(|(id, token)| is_wanted(token) && may_see(id, token));
    let tokens = found.map(|(id, token)| describe_token(id, token, secret_key)).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }
}

/// Whether the principal is the token's owner or a renewer.
fn is_of(token: &DelegationToken, principal: &Principal) -> bool {
    std::iter::once(&token.owner).chain(&token.renewers).any(|who| principal.is(who))
}

fn describe_token(id: &Str, token: &DelegationToken, secret_key: &str) -> DescribedDelegationToken {
    let principal = |text: &Str| Principal::parse(text).unwrap_or_else(|| Principal::user(text.clone()));
    let renewer = |text: &Str| {
        let Principal { kind, name } = principal(text);
        DescribedDelegationTokenRenewer { principal_type: kind, principal_name: name, ..Default::default() }
    };
    let (owner, requester) = (principal(&token.owner), principal(&token.requester));
    DescribedDelegationToken {
        principal_type: owner.kind,
        principal_name: owner.name,
        token_requester_principal_type: requester.kind,
        token_requester_principal_name: requester.name,
        issue_timestamp: token.issue_timestamp_ms,
        expiry_timestamp: token.expiration_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        token_id: id.clone(),
        hmac: delegation_token_hmac(secret_key, id).into(),
        renewers: token.renewers.iter().map(renewer).collect(),
        ..Default::default()
    }
}
