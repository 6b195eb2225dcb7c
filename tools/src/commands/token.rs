//! `weir token`: manages delegation tokens (KIP-48), which let a client authenticate as a user without the password.
//!
//! The client uses SCRAM with `tokenauth=true`, the token id as user name and the HMAC as password.

use admin::client::{Client, check_code};
use admin::pasted;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use protocol::access::Principal;
use protocol::messages::create_delegation_token_request::CreatableRenewers;
use protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use crate::cli::TokenCommand;
use crate::output::Output;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: TokenCommand) -> Result<Output, String> {
    match command {
        TokenCommand::List { owners } => list(&client, &owners).await,
        TokenCommand::Renew { hmac, .. } | TokenCommand::Expire { hmac } if client.is_dry_run => {
            find(&client, &hmac).await
        }
        TokenCommand::Create { owner, renewers, lifetime } => {
            create(&client, owner.as_deref(), &renewers, lifetime).await
        }
        TokenCommand::Renew { hmac, period } => {
            let renew_period_ms = period.unwrap_or(-1);
            let request =
                RenewDelegationTokenRequest { hmac: bytes_of(&hmac)?, renew_period_ms, ..Default::default() };
            let response = client.call_controller(&request).await?;
            check_code("cannot renew the token", response.error_code, None)?;
            Ok(Output::single(&[("expires_ms", response.expiry_timestamp_ms.into())]))
        }
        TokenCommand::Expire { hmac } => {
            let expiry_time_period_ms = -1;
            let request = ExpireDelegationTokenRequest {
                hmac: bytes_of(&hmac)?,
                expiry_time_period_ms,
                ..Default::default()
            };
            let response = client.call(&request).await?;
            check_code("cannot expire the token", response.error_code, None)?;
            Ok(Output::single(&[("expired", hmac.into())]))
        }
    }
}

/// The owner and the renewers of a token can describe it.
async fn find(client: &Client, hmac: &str) -> Result<Output, String> {
    let hmac = bytes_of(hmac)?;
    let response =
        client.call(&DescribeDelegationTokenRequest { owners: None, ..Default::default() }).await?;
    check_code("cannot list tokens", response.error_code, None)?;
    let token = response.tokens.iter().find(|token| token.hmac == hmac);
    let token = token.ok_or("there is no token with this HMAC; see `weir token list`")?;
    Ok(Output::single(&[("token_id", token.token_id.as_str().into())]))
}

fn bytes_of(hmac: &str) -> Result<Bytes, String> {
    let wrong = |_| format!("invalid HMAC {hmac:?}; see `weir token list`");
    STANDARD.decode(hmac.trim()).map(Bytes::from).map_err(wrong)
}

fn principal(text: &str) -> Result<Principal, String> {
    Ok(admin::acls::principal_of(pasted::name(text))?)
}

const COLUMNS: [&str; 7] = ["token_id", "owner", "requester", "renewers", "expires_ms", "ends_ms", "hmac"];

async fn list(client: &Client, owners: &[String]) -> Result<Output, String> {
    let owner = |text: &String| {
        let Principal { kind, name } = principal(text)?;
        Ok(DescribeDelegationTokenOwner { principal_type: kind, principal_name: name, ..Default::default() })
    };
    let owners = owners.iter().map(owner).collect::<Result<Vec<_>, String>>()?;
    let request = DescribeDelegationTokenRequest {
        owners: (!owners.is_empty()).then_some(owners),
        ..Default::default()
    };
    let response = client.call(&request).await?;
    check_code("cannot list tokens", response.error_code, None)?;
    let mut output = Output::new(&COLUMNS);
    for token in response.tokens {
        let renewers =
            token.renewers.iter().map(|one| format!("{}:{}", one.principal_type, one.principal_name));
        output.row(vec![
            token.token_id.to_string().into(),
            format!("{}:{}", token.principal_type, token.principal_name).into(),
            format!("{}:{}", token.token_requester_principal_type, token.token_requester_principal_name)
                .into(),
            renewers.collect::<Vec<_>>().join(",").into(),
            token.expiry_timestamp.into(),
            token.max_timestamp.into(),
            STANDARD.encode(&token.hmac).into(),
        ]);
    }
    Ok(output)
}

async fn create(
    client: &Client,
    owner: Option<&str>,
    renewers: &[String],
    lifetime: Option<i64>,
) -> Result<Output, String> {
    let owner = owner.map(principal).transpose()?;
    let renewer = |text: &String| {
        let Principal { kind, name } = principal(text)?;
        Ok(CreatableRenewers { principal_type: kind, principal_name: name, ..Default::default() })
    };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: owner.as_ref().map(|owner| owner.kind.clone()),
        owner_principal_name: owner.as_ref().map(|owner| owner.name.clone()),
        renewers: renewers.iter().map(renewer).collect::<Result<_, String>>()?,
        max_lifetime_ms: lifetime.unwrap_or(-1),
        ..Default::default()
    };
    if client.is_dry_run {
        // The list fails in the same way if tokens are disabled, or if this connection may not use them.
        list(client, &[]).await?;
        let owner = owner.map(|owner| owner.to_string());
        return Ok(Output::single(&[("owner", owner.into()), ("renewers", renewers.join(",").into())]));
    }
    let token = client.call(&request).await?;
    check_code("cannot create the token", token.error_code, None)?;
    let mut output = Output::new(&COLUMNS);
    output.row(vec![
        token.token_id.to_string().into(),
        format!("{}:{}", token.principal_type, token.principal_name).into(),
        format!("{}:{}", token.token_requester_principal_type, token.token_requester_principal_name).into(),
        renewers.join(",").into(),
        token.expiry_timestamp_ms.into(),
        token.max_timestamp_ms.into(),
        STANDARD.encode(&token.hmac).into(),
    ]);
    Ok(output)
}
