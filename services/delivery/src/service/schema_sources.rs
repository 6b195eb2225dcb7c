//! Chooses the schema registry of a delivery: the built-in one with the owner's permissions, or another.

use std::sync::Arc;

use admin::registry::{Credentials, HttpOptions, RegistryClient, RegistryUrl};
use admin::{Client, ErrorKind};
use bytes::Bytes;
use hyper::{Response, StatusCode};

use super::messages::Registry;
use crate::allowed::AllowedDestinations;
use crate::decoding::{REGISTRY_URL, REGISTRY_USER, SchemaSource};
use crate::options::{Options, SettingError};

pub(super) fn open(
    options: &mut Options,
    allowed: &AllowedDestinations,
    owner: &Client,
) -> Result<Arc<dyn SchemaSource>, SettingError> {
    let Some(urls) = options.find(&REGISTRY_URL)? else {
        return Ok(Arc::new(built_in(owner.clone())));
    };
    let credentials = options.find(&REGISTRY_USER)?.map(Credentials::Basic);
    let server = |url: &str| {
        allowed.check(url.trim()).map_err(|why| SettingError::from(why).within("schema.registry.url"))?;
        let url = RegistryUrl::parse(url)?;
        Ok((url, HttpOptions { credentials: credentials.clone(), ..HttpOptions::default() }))
    };
    let servers = urls.split(',').map(server).collect::<Result<Vec<_>, SettingError>>()?;
    Ok(Arc::new(RegistryClient::http(&owner.host, &servers)?))
}

fn built_in(owner: Client) -> RegistryClient {
    RegistryClient::local(move |request| {
        let (owner, call) = (owner.clone(), Registry { path: request.uri().to_string() });
        async move {
            let (status, body) =
                admin::deliveries::call(&owner, &call).await.map(hidden_as_unknown).unwrap_or_else(|error| {
                    let status = if error.kind() == ErrorKind::Forbidden { 403 } else { 503 };
                    (status, serde_json::json!({ "message": error.to_string() }).to_string())
                });
            let mut response = Response::new(Bytes::from(body));
            *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
            response
        }
    })
}

/// Who may read a topic may read its subjects. A hidden schema therefore belongs to another topic, and its records must
/// become dead letters instead of stopping the delivery.
fn hidden_as_unknown((status, body): (u16, String)) -> (u16, String) {
    let message =
        "the owner of the delivery may not read this schema: grant Describe on the topic of its subject";
    match status {
        403 => (404, serde_json::json!({ "error_code": 40403, "message": message }).to_string()),
        _ => (status, body),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use schemas::framing::SchemaId;

    use super::*;
    use crate::decoding::LoadError;

    #[test]
    fn a_hidden_schema_is_unusable() {
        let registry = RegistryClient::local(|_| {
            let (status, body) = hidden_as_unknown((403, r#"{"error_code":40301}"#.to_owned()));
            std::future::ready(Response::builder().status(status).body(Bytes::from(body)).unwrap())
        });
        let loaded = SchemaSource::schema(&registry, SchemaId::Number(1), "t-value").now_or_never().unwrap();
        assert!(matches!(loaded, Err(LoadError::Unusable(why)) if why.contains("may not read")));
    }
}
