//! Requests to the server, other than writes of documents.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::Clock;
use hyper::{Method, Response};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::documents::Target;
use crate::destination::Failure;
use crate::destinations::endpoint::Endpoint;
use crate::destinations::requests::Limits;

pub(super) const NO_INDEX: &str = "index_not_found_exception";
pub(super) const DENIED: &str = "security_exception";

pub(super) struct Server {
    pub(super) endpoint: Endpoint,
    pub(super) clock: Clock,
    pub(super) limits: Limits,
    /// A missing, closed or forbidden index is then the fault of a record.
    pub(super) has_index_from_field: bool,
}

#[derive(Clone, Default, Deserialize)]
pub(super) struct ServerError {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) reason: Option<String>,
    caused_by: Option<Box<ServerError>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Document {
    #[serde(rename = "_id")]
    pub(super) id: String,
    #[serde(rename = "_routing")]
    pub(super) routing: Option<String>,
    #[serde(rename = "_seq_no")]
    pub(super) sequence: i64,
    #[serde(rename = "_primary_term")]
    pub(super) term: i64,
    #[serde(rename = "_version")]
    pub(super) version: i64,
    #[serde(rename = "_source")]
    pub(super) source: Option<Box<RawValue>>,
    pub(super) found: bool,
    pub(super) error: Option<ServerError>,
}

impl Document {
    pub(super) fn has_error(&self, kind: &str) -> bool {
        self.error.as_ref().is_some_and(|error| error.kind == kind)
    }
}

/// The result of a search.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Page {
    #[serde(rename = "_scroll_id")]
    pub(super) scroll_id: Option<String>,
    pub(super) hits: Hits,
    #[serde(rename = "_shards")]
    shards: Json,
    timed_out: bool,
}

#[derive(Default, Deserialize)]
pub(super) struct Hits {
    pub(super) hits: Vec<Document>,
}

/// The error of a whole request.
pub(super) fn error_of(response: &Response<Bytes>) -> ServerError {
    let body: Json = serde_json::from_slice(response.body()).unwrap_or_default();
    ServerError::deserialize(&body["error"]).unwrap_or_default()
}

/// For the result of `Server::definition`.
pub(super) fn has_pipeline(definition: &Json) -> bool {
    let settings = &definition["settings"]["index"];
    ["default_pipeline", "final_pipeline"]
        .iter()
        .any(|name| settings[name].as_str().is_some_and(|it| it != "_none"))
}

impl Server {
    pub(super) async fn test(&self) -> Result<(), Failure> {
        let response = self.send(Method::GET, "/", Json::Null).await?;
        // The user is known, and may have permission only to write.
        if response.status() == 403 && error_of(&response).kind == DENIED {
            return Ok(());
        }
        let about: Json = self.parse(&response)?;
        if about["version"]["number"].is_string() { Ok(()) } else { Err(self.unexpected(&response)) }
    }

    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Json,
    ) -> Result<Response<Bytes>, Failure> {
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        self.endpoint.send(method, path, &[("content-type", "application/json")], body).await
    }

    pub(super) async fn call(&self, method: Method, path: &str, body: Json) -> Result<Json, Failure> {
        self.parse(&self.send(method, path, body).await?)
    }

    pub(super) fn parse<T: DeserializeOwned>(&self, response: &Response<Bytes>) -> Result<T, Failure> {
        if !response.status().is_success() {
            return Err(self.endpoint.failure(response));
        }
        serde_json::from_slice(response.body()).map_err(|_| self.unexpected(response))
    }

    pub(super) fn unexpected(&self, response: &Response<Bytes>) -> Failure {
        let server = self.endpoint.server();
        let response = self.endpoint.describe(response);
        Failure::Refused(format!("{server} does not respond like OpenSearch ({response}): check the URL"))
    }

    /// The error and its root cause. Each is shortened separately, because the first may quote a long value.
    pub(super) fn describe(&self, error: &ServerError) -> String {
        let text = |it: &ServerError| {
            self.endpoint.excerpt(&format!("{}: {}", it.kind, it.reason.as_deref().unwrap_or_default()))
        };
        match std::iter::successors(error.caused_by.as_deref(), |it| it.caused_by.as_deref()).last() {
            Some(cause) => format!("{}; caused by {}", text(error), text(cause)),
            None => text(error),
        }
    }

    /// The current state of each document, by its target and routing. Its only errors are `NO_INDEX` and `DENIED`.
    pub(super) async fn get(&self, wanted: &[(&Target, Option<&str>)]) -> Result<Vec<Document>, Failure> {
        #[derive(Deserialize)]
        struct Found {
            docs: Vec<Document>,
        }
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let mut requested = Vec::new();
        for (target, routing) in wanted {
            let mut item = json!({ "_index": target.index, "_id": target.id });
            if let Some(routing) = routing {
                item["routing"] = json!(routing);
            }
            requested.push(item);
        }
        let response = self.send(Method::POST, "/_mget", json!({ "docs": requested })).await?;
        if response.status() == 403 && error_of(&response).kind == DENIED {
            let error = ServerError { kind: DENIED.to_owned(), ..ServerError::default() };
            return Ok(wanted
                .iter()
                .map(|_| Document { error: Some(error.clone()), ..Document::default() })
                .collect());
        }
        let Found { docs } = self.parse(&response)?;
        let mut errors = docs.iter().filter_map(|it| it.error.as_ref());
        if let Some(error) = errors.find(|it| ![NO_INDEX, DENIED].contains(&it.kind.as_str())) {
            let server = self.endpoint.server();
            return Err(Failure::Unavailable(format!(
                "{server} could not read a document ({})",
                self.describe(error)
            )));
        }
        if docs.len() == wanted.len() { Ok(docs) } else { Err(self.unexpected(&response)) }
    }

    /// The settings and mappings of an index, of the latest one behind an alias, or of the template for a new one.
    pub(super) async fn definition(&self, index: &str) -> Result<Json, Failure> {
        let response = self.send(Method::GET, &format!("/{index}"), Json::Null).await?;
        if response.status() == 404 {
            let path = format!("/_index_template/_simulate_index/{index}");
            return Ok(self.call(Method::POST, &path, Json::Null).await?["template"].clone());
        }
        let indexes: BTreeMap<String, Json> = self.parse(&response)?;
        Ok(indexes.into_values().next_back().unwrap_or_default())
    }

    /// A search or a refresh, which must reach all shards. The page is empty if the index does not exist.
    pub(super) async fn search(&self, path: &str, body: Json) -> Result<Page, Failure> {
        let response = self.send(Method::POST, path, body).await?;
        if response.status() == 404 && error_of(&response).kind == NO_INDEX {
            return Ok(Page::default());
        }
        let page: Page = self.parse(&response)?;
        if page.timed_out || page.shards["failed"] != 0 {
            return Err(Failure::Unavailable(format!(
                "{} could not read all shards",
                self.endpoint.server()
            )));
        }
        Ok(page)
    }
}
