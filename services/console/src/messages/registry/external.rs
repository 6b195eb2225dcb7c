//! Reads the registry that the settings name. Requests have the node's credentials, so this module applies the ACLs.
//!
//! **Invariant:** a user gets no response about the subjects `T-key` and `T-value` of a topic that the user may not
//! describe, or about a schema that only such subjects have. This is checked for each request, also for a cached one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use admin::registry::{Credentials, RegistryUrl};
use axum::http::{Method, Request, StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use host::{Instant, Mutex};
use percent_encoding::percent_decode_str;
use protocol::ErrorCode;
use protocol::config::Configs;
use serde_json::{Value, json};
use wire::client::ClientSecurity;

use super::{CACHED_MAX, SOURCE_BYTES_MAX};
use crate::config::WEAK_CERTIFICATES;
use crate::prelude::*;
use crate::url::{self, encoded};
use crate::workers;

const USER_INFO: &str = "weir.console.schema.registry.basic.auth.user.info";
const TRUSTSTORE: &str = "weir.console.schema.registry.ssl.truststore.location";

/// How long a server may take while another one is left to try.
const SERVER_WAIT: Duration = Duration::from_secs(3);
const KEEP_SCHEMA: Duration = Duration::from_secs(600);
const KEEP_OTHER: Duration = Duration::from_secs(30);
/// For more topics, the console lists those of the user, because each denied name is an event in the audit log.
const NAMED_TOPICS_MAX: usize = 3;

type Reply = Result<(StatusCode, Bytes), String>;

/// The responses by their path and query, with the times at which they expire.
#[derive(Default)]
struct Cache(Mutex<BTreeMap<String, (Instant, Reply)>>);

/// An index into the URLs of the registry.
#[derive(Default)]
struct CurrentServer(AtomicUsize);

#[derive(Clone)]
pub(super) struct External {
    pub(super) visit: Visit,
    /// Only for requests whose response does not change.
    pub(super) uses_cache: bool,
}

impl External {
    pub(super) async fn send(self, request: Request<Bytes>) -> Reply {
        let path = request.uri().path();
        let query = request.uri().query().unwrap_or_default();
        let segments: Vec<_> =
            path.split('/').skip(1).map(|it| percent_decode_str(it).decode_utf8_lossy()).collect();
        let segments: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
        if request.method() != Method::GET || segments.iter().any(|segment| matches!(*segment, "." | "..")) {
            return Err("the console does not send this request to an external registry".to_owned());
        }
        let target = request.uri().path_and_query().map_or(path, |target| target.as_str());
        if self.visit.settings().string("authorizer.class.name").is_empty() {
            return self.get(target).await;
        }
        let subjects = match segments[..] {
            ["subjects" | "config" | "mode", subject, ..] => vec![subject.to_owned()],
            ["schemas", "ids", id, ..] => {
                let pairs = url::pairs(query.as_bytes());
                let subject = url::value(&pairs, "subject");
                match self.subjects_of_id(id, subject).await? {
                    // A registry may find nothing under a subject, and yet ignore it when it returns the schema.
                    subjects if subjects.is_empty() && !subject.is_empty() => {
                        self.subjects_of_id(id, "").await?
                    }
                    subjects => subjects,
                }
            }
            ["schemas", "guids", guid, ..] => self.subjects_of_guid(guid).await?,
            _ => Vec::new(),
        };
        let is_hidden = self.hidden(subjects.iter().map(String::as_str).collect()).await?;
        if !subjects.is_empty() && subjects.iter().all(|subject| is_hidden(subject)) {
            let error =
                json!({ "error_code": 40301, "message": "you may not describe the topic of this schema" });
            return Ok((StatusCode::FORBIDDEN, error.to_string().into()));
        }
        let (status, body) = self.get(target).await?;
        if !body.trim_ascii_start().starts_with(b"[") {
            return Ok((status, body));
        }
        let mut items: Vec<Value> = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        let is_hidden = self.hidden(items.iter().map(subject_of).collect()).await?;
        items.retain(|item| !is_hidden(subject_of(item)));
        Ok((status, Value::from(items).to_string().into()))
    }

    /// Empty if the registry does not have the schema, or cannot list its subjects.
    async fn subjects_of_id(&self, id: &str, context: &str) -> Result<Vec<String>, String> {
        let context =
            if context.is_empty() { String::new() } else { format!("&subject={}", encoded(context)) };
        let versions =
            self.list(&format!("/schemas/ids/{}/versions?deleted=true{context}", encoded(id))).await?;
        Ok(versions.iter().map(|version| subject_of(version).to_owned()).collect())
    }

    async fn subjects_of_guid(&self, guid: &str) -> Result<Vec<String>, String> {
        const CONTEXTS_MAX: usize = 10;
        let mut subjects = Vec::new();
        for found in
            self.list(&format!("/schemas/guids/{}/ids", encoded(guid))).await?.iter().take(CONTEXTS_MAX)
        {
            let context = found["context"].as_str().filter(|context| *context != ".");
            let context = context.map(|context| format!(":{context}:")).unwrap_or_default();
            subjects.extend(self.subjects_of_id(&found["id"].to_string(), &context).await?);
        }
        Ok(subjects)
    }

    async fn list(&self, target: &str) -> Result<Vec<Value>, String> {
        match self.get(target).await? {
            (StatusCode::OK, body) => {
                serde_json::from_slice(&body).map_err(|_| "the registry's response is not a list".to_owned())
            }
            (StatusCode::NOT_FOUND, _) => Ok(Vec::new()),
            (status, _) => Err(format!("the registry returned {status} for the subjects of the schema")),
        }
    }

    /// Returns a test for these subjects.
    async fn hidden(&self, subjects: Vec<&str>) -> Result<impl Fn(&str) -> bool + use<>, String> {
        let image = self.visit.unfiltered_image();
        let existing =
            subjects.into_iter().filter_map(topic_of).filter(|name| image.topics.by_name(name).is_some());
        let mut hidden: BTreeSet<String> = existing.map(str::to_owned).collect();
        if !hidden.is_empty() {
            let names = (hidden.len() <= NAMED_TOPICS_MAX).then(|| Vec::from_iter(hidden.iter().cloned()));
            for topic in self.visit.client().metadata(names.as_deref()).await?.topics {
                if topic.error_code != ErrorCode::TopicAuthorizationFailed.code() {
                    hidden.remove(topic.name.as_deref().unwrap_or_default());
                }
            }
        }
        Ok(move |subject: &str| topic_of(subject).is_some_and(|topic| hidden.contains(topic)))
    }

    async fn get(&self, target: &str) -> Reply {
        if !self.uses_cache {
            return fetch(&self.visit, target).await;
        }
        let cache = self.visit.shared::<Cache>();
        let now = self.visit.host().clock().now();
        let lock = || cache.0.lock();
        if let Some((_, reply)) = lock().get(target).filter(|(expiry, _)| *expiry > now) {
            return reply.clone();
        }
        let reply = fetch(&self.visit, target).await.and_then(|(status, body)| match body.len() {
            ..=SOURCE_BYTES_MAX => Ok((status, body)),
            _ => Err("the schema is too large".to_owned()),
        });
        // A schema can get further subjects.
        let is_final = matches!(&reply, Ok((StatusCode::OK, body)) if !body.starts_with(b"["));
        let mut responses = lock();
        responses.insert(
            target.to_owned(),
            (now + if is_final { KEEP_SCHEMA } else { KEEP_OTHER }, reply.clone()),
        );
        if responses.len() > CACHED_MAX
            && let Some(first) =
                responses.iter().min_by_key(|(_, (expiry, _))| *expiry).map(|(key, _)| key.clone())
        {
            responses.remove(&first);
        }
        reply
    }
}

/// The subject in an entry of a list. Empty if it has none.
fn subject_of(item: &Value) -> &str {
    item.as_str().or_else(|| item["subject"].as_str()).unwrap_or_default()
}

/// The subject may start with a context, such as `:.staging:`.
fn topic_of(subject: &str) -> Option<&str> {
    let name = subject.rsplit(':').next()?;
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"))
}

/// Tries each server once, and starts with the one after the latest failure.
async fn fetch(visit: &Visit, target: &str) -> Reply {
    let servers = &visit.request().console.config.registry_urls;
    let current = visit.shared::<CurrentServer>();
    let mut index = current.0.load(Ordering::Relaxed);
    for _ in 1..servers.len() {
        let attempt = Box::pin(fetch_from(visit, &servers[index], target));
        match visit.host().clock().timeout(SERVER_WAIT, attempt).await {
            Ok(Ok((status, body))) if !status.is_server_error() => return Ok((status, body)),
            _ => index = (index + 1) % servers.len(),
        }
        current.0.store(index, Ordering::Relaxed);
    }
    fetch_from(visit, &servers[index], target).await
}

async fn fetch_from(visit: &Visit, server: &RegistryUrl, target: &str) -> Reply {
    let owned = visit.clone();
    let security = match server.is_tls() {
        true => workers::run_urgent(visit, move || security(owned.settings())).await??,
        false => None,
    };
    let mut request = Request::get(format!("{server}{target}")).header(header::ACCEPT, "application/json");
    let user_info = match server.credentials() {
        Some(Credentials::Basic(user_info)) => Some(user_info.clone()),
        _ => visit.settings().opt_string(USER_INFO),
    };
    if let Some(user_info) = user_info {
        request = request.header(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(user_info)));
    }
    let request = request.body(Bytes::new()).map_err(|error| error.to_string())?;
    match visit.fetch(request, security).await? {
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
            Err(format!("the registry denied access; check `{USER_INFO}`"))
        }
        response => Ok(response),
    }
}

/// Reads the trusted certificates from their files.
fn security(settings: &Configs) -> Result<Option<ClientSecurity>, String> {
    let mut options = BTreeMap::from([("security.protocol".to_owned(), "SSL".to_owned())]);
    options.insert(WEAK_CERTIFICATES.to_owned(), settings.bool(WEAK_CERTIFICATES).to_string());
    let truststore = Some(settings.string(TRUSTSTORE)).filter(|path| !path.is_empty());
    options.extend(truststore.map(|path| ("ssl.truststore.location".to_owned(), path)));
    ClientSecurity::of(&options).map_err(|error| format!("check `{TRUSTSTORE}`: {error}"))
}
