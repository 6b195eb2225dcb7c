//! Loads a schema and its references through Confluent's REST API.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::{Request, StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use protocol::config::Configs;
use serde_json::Value;
use wire::client::ClientSecurity;

use crate::config::WEAK_CERTIFICATES;
use crate::messages::decode::Schema;
use crate::prelude::*;
use crate::url::encoded;
use crate::workers;

pub(super) const URL: &str = "weir.console.schema.registry.url";
const USER_INFO: &str = "weir.console.schema.registry.basic.auth.user.info";
const TRUSTSTORE: &str = "weir.console.schema.registry.ssl.truststore.location";

/// The limits of a schema together with its references.
const SOURCE_BYTES_MAX: usize = 1 << 20;
const REFERENCES_MAX: usize = 100;

pub(super) async fn load(visit: &Visit, id: u32) -> Result<Schema, String> {
    let owned = visit.clone();
    let security = workers::run_urgent(visit, move || security(owned.settings())).await??;
    let mut unread = vec![format!("schemas/ids/{id}")];
    let (mut seen, mut sources, mut kind) = (BTreeSet::new(), Vec::new(), None);
    while let Some(path) = unread.pop() {
        let json = get(visit, &path, security.clone()).await?;
        kind.get_or_insert_with(|| json["schemaType"].as_str().unwrap_or("AVRO").to_owned());
        sources.push(json["schema"].as_str().ok_or("the registry's response contains no schema")?.to_owned());
        let references = json["references"].as_array().into_iter().flatten().filter_map(reference_path);
        unread.extend(references.filter(|path| seen.insert(path.clone())));
        if seen.len() > REFERENCES_MAX || sources.iter().map(String::len).sum::<usize>() > SOURCE_BYTES_MAX {
            return Err("the schema is too large".to_owned());
        }
    }
    workers::run_urgent(visit, move || Schema::parse(&kind.unwrap_or_default(), &sources[0], &sources[1..]))
        .await?
}

fn reference_path(reference: &Value) -> Option<String> {
    let subject = reference["subject"].as_str().filter(|subject| !matches!(*subject, "." | ".."))?;
    Some(format!("subjects/{}/versions/{}", encoded(subject), reference["version"].as_i64()?))
}

/// Reads the trusted certificates from their files.
fn security(settings: &Configs) -> Result<Option<ClientSecurity>, String> {
    if !settings.string(URL).starts_with("https:") {
        return Ok(None);
    }
    let mut options = BTreeMap::from([("security.protocol".to_owned(), "SSL".to_owned())]);
    options.insert(WEAK_CERTIFICATES.to_owned(), settings.bool(WEAK_CERTIFICATES).to_string());
    let truststore = Some(settings.string(TRUSTSTORE)).filter(|path| !path.is_empty());
    options.extend(truststore.map(|path| ("ssl.truststore.location".to_owned(), path)));
    ClientSecurity::of(&options).map_err(|error| format!("check `{TRUSTSTORE}`: {error}"))
}

async fn get(visit: &Visit, path: &str, security: Option<ClientSecurity>) -> Result<Value, String> {
    let url = format!("{}/{path}", visit.settings().string(URL).trim_end_matches('/'));
    let mut request = Request::get(url).header(header::ACCEPT, "application/json");
    if let Some(user_info) = visit.settings().opt_string(USER_INFO) {
        request = request.header(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(user_info)));
    }
    let request = request.body(Bytes::new()).map_err(|_| format!("`{URL}` is not a valid URL"))?;
    match visit.fetch(request, security).await? {
        (StatusCode::OK, body) => {
            serde_json::from_slice(&body).map_err(|_| "the registry's response is not JSON".to_owned())
        }
        (StatusCode::NOT_FOUND, _) => Err("the registry does not have this schema".to_owned()),
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
            Err(format!("the registry denied access; check `{USER_INFO}`"))
        }
        (status, _) => Err(format!("the registry returned {status}")),
    }
}
