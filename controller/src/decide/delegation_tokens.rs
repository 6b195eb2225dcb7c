//! Creates, renews and expires delegation tokens (KIP-48, KIP-373). Token secrets are handled elsewhere.

use metadata::Record;
use metadata::credentials::{DelegationToken, token_record};
use protocol::access::Principal;
use protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenResponse,
    RemoveDelegationTokenRecord, RenewDelegationTokenResponse,
};
use protocol::{ErrorCode, Str};

use super::{Context, Decision, Random, Refusal};

/// The requester, the current time and the configured token lifetimes.
#[derive(Clone, Debug)]
pub struct TokenFacts {
    pub requester: Principal,
    /// The start time of new periods.
    pub now_ms: i64,
    /// An upper bound of the current time. A token that may have expired is rejected.
    pub latest_ms: i64,
    /// `delegation.token.max.lifetime.ms`
    pub lifetime_max_ms: i64,
    /// `delegation.token.expiry.time.ms`: the lifetime without renewal.
    pub renew_ms: i64,
}

impl TokenFacts {
    /// The end of the requested period, limited to `longest_ms`. Saturates, because a configured or requested period
    /// may overflow the timestamp.
    fn end_of(&self, longest_ms: i64, requested_ms: i64) -> i64 {
        let period_ms = if requested_ms > 0 { longest_ms.min(requested_ms) } else { longest_ms };
        self.now_ms.saturating_add(period_ms)
    }
}

/// Creates a token. The response does not include the HMAC yet.
pub fn create_delegation_token(
    facts: &TokenFacts,
    request: &CreateDelegationTokenRequest,
    owner: &Principal,
    random: &mut Random<'_>,
) -> Result<Decision<CreateDelegationTokenResponse>, Refusal> {
    let renewers = request.renewers.iter();
    let renewers =
        renewers.map(|renewer| Str::from(format!("{}:{}", renewer.principal_type, renewer.principal_name)));
    let max_ms = facts.end_of(facts.lifetime_max_ms, request.max_lifetime_ms);
    let token = DelegationToken {
        owner: Str::from(owner.to_string()),
        requester: Str::from(facts.requester.to_string()),
        renewers: renewers.collect(),
        issue_timestamp_ms: facts.now_ms,
        max_timestamp_ms: max_ms,
        expiration_timestamp_ms: max_ms.min(facts.end_of(facts.renew_ms, 0)),
    };
    let token_id = Str::from(random.uuid().to_string());
    let response = CreateDelegationTokenResponse {
        principal_type: owner.kind.clone(),
        principal_name: owner.name.clone(),
        token_requester_principal_type: facts.requester.kind.clone(),
        token_requester_principal_name: facts.requester.name.clone(),
        issue_timestamp_ms: token.issue_timestamp_ms,
        expiry_timestamp_ms: token.expiration_timestamp_ms,
        max_timestamp_ms: token.max_timestamp_ms,
        token_id: token_id.clone(),
        ..Default::default()
    };
    Ok(Decision { records: vec![token_record(&token_id, &token)], response })
}

fn found<'a>(context: &'a Context<'_>, token_id: &str) -> Result<&'a DelegationToken, Refusal> {
    let token = context.image.delegation_tokens.get(token_id);
    token.ok_or_else(|| Refusal::new(ErrorCode::DelegationTokenNotFound, ""))
}

fn check_not_expired(token: &DelegationToken, now_ms: i64) -> Result<(), Refusal> {
    let is_expired = token.max_timestamp_ms.min(token.expiration_timestamp_ms) < now_ms;
    if is_expired { Err(Refusal::new(ErrorCode::DelegationTokenExpired, "")) } else { Ok(()) }
}

/// Checks that the requester is the token's owner or a renewer.
fn check_may_change(token: &DelegationToken, requester: &Principal) -> Result<(), Refusal> {
    let may_change = std::iter::once(&token.owner).chain(&token.renewers).any(|who| requester.is(who));
    if may_change { Ok(()) } else { Err(Refusal::new(ErrorCode::DelegationTokenOwnerMismatch, "")) }
}

fn until(token_id: &Str, token: &DelegationToken, expires_ms: i64) -> (Vec<Record>, i64) {
    let expires_ms = token.max_timestamp_ms.min(expires_ms);
    (
        vec![token_record(
            token_id,
            &DelegationToken { expiration_timestamp_ms: expires_ms, ..token.clone() },
        )],
        expires_ms,
    )
}

/// Extends a token's expiry time.
pub fn renew_delegation_token(
    context: &Context<'_>,
    facts: &TokenFacts,
    token_id: &Str,
    renew_period_ms: i64,
) -> Result<Decision<RenewDelegationTokenResponse>, Refusal> {
    let token = found(context, token_id)?;
    check_not_expired(token, facts.latest_ms)?;
    check_may_change(token, &facts.requester)?;
    let expires_ms = facts.end_of(facts.renew_ms, renew_period_ms);
    let (records, expiry_timestamp_ms) = until(token_id, token, expires_ms);
    Ok(Decision {
        records,
        response: RenewDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() },
    })
}

/// Expires a token, immediately if the period is negative.
pub fn expire_delegation_token(
    context: &Context<'_>,
    facts: &TokenFacts,
    token_id: &Str,
    period_ms: i64,
) -> Result<Decision<ExpireDelegationTokenResponse>, Refusal> {
    let token = found(context, token_id)?;
    check_may_change(token, &facts.requester)?;
    let (records, expiry_timestamp_ms) = if period_ms < 0 {
        // This also removes an expired token, so its owner need not wait for the periodic cleanup.
        let removed = RemoveDelegationTokenRecord { token_id: token_id.clone(), ..Default::default() };
        (vec![Record::from(removed)], facts.now_ms)
    } else {
        check_not_expired(token, facts.latest_ms)?;
        until(token_id, token, facts.now_ms.saturating_add(period_ms))
    };
    Ok(Decision {
        records,
        response: ExpireDelegationTokenResponse { expiry_timestamp_ms, ..Default::default() },
    })
}

/// Removes expired tokens.
pub fn remove_expired_tokens(context: &Context<'_>, now_ms: i64) -> Decision<()> {
    let is_over =
        |token: &DelegationToken| token.max_timestamp_ms.min(token.expiration_timestamp_ms) < now_ms;
    let over = context.image.delegation_tokens.iter().filter(|(_, token)| is_over(token));
    let remove = |(id, _): (&Str, &DelegationToken)| {
        Record::from(RemoveDelegationTokenRecord { token_id: id.clone(), ..Default::default() })
    };
    Decision { records: over.map(remove).collect(), response: () }
}
