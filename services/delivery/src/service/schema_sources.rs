//! Chooses the schema registry of a delivery: the built-in one with the owner's permissions, or another.

use std::sync::Arc;

use admin::registry::{Credentials, HttpOptions, RegistryClient, RegistryUrl};
use admin::{Client, ErrorKind};
use bytes::Bytes;
use hyper::{Response, StatusCode};

use super::messages::WorkerCall;
use crate::allowed::AllowedDestinations;
use crate::decoding::SchemaSource;
use crate::options::Options;

pub(super) fn open(
    options: &mut Options,
    allowed: &AllowedDestinations,
    owner: &Client,
) -> Result<Arc<dyn SchemaSource>, String> {
    let Some(urls) = options.text("schema.registry.url") else {
        return Ok(Arc::new(built_in(owner.clone())));
    };
    let credentials = options.text("secret.schema.registry.basic.auth.user.info").map(Credentials::Basic);
    let server = |url: &str| {
        allowed.check(url.trim()).map_err(|why| format!("schema.registry.url: {why}"))?;
        let url = RegistryUrl::parse(url).map_err(|error| error.to_string())?;
        Ok((url, HttpOptions { credentials: credentials.clone(), ..HttpOptions::default() }))
    };
    let servers = urls.split(',').map(server).collect::<Result<Vec<_>, String>>()?;
    Ok(Arc::new(RegistryClient::http(&owner.host, &servers).map_err(|error| error.to_string())?))
}

fn built_in(owner: Client) -> RegistryClient {
    RegistryClient::local(move |request| {
        let (owner, call) = (owner.clone(), WorkerCall::Registry { path: request.uri().to_string() });
        async move {
            let (status, body): (u16, String) =
                admin::deliveries::call(&owner, &call).await.unwrap_or_else(|error| {
                    let status = if error.kind() == ErrorKind::Forbidden { 403 } else { 503 };
                    (status, serde_json::json!({ "message": error.to_string() }).to_string())
                });
            let mut response = Response::new(Bytes::from(body));
            *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
            response
        }
    })
}
