//! Writes documents to OpenSearch or Elasticsearch with the bulk API.
//!
//! **Invariant:** a repeated item is a version conflict, which counts as done. An appended document has an id made of
//! its topic id, partition and offset. A document with a key has `Plan::version` as an external version.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::Clock;
use hyper::{Method, Response};
use rows::{Row, RowError, Value};
use serde::Deserialize;

use super::endpoint::Endpoint;
use super::requests::{Item, Requests};
use super::template::{Template, time_ms};
use crate::batch::{Batch, Record};
use crate::changes::{Change, Changes, Mode};
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Options, SettingError};

const BULK: &str = "/_bulk?filter_path=items.*.status,items.*.error.type,items.*.error.reason";
const RECORDS_DEFAULT: u64 = 2000;
/// Amazon's smaller instances accept 10 MiB.
const BYTES_DEFAULT: u64 = 8 << 20;
/// The server rejects the whole request for a longer id.
const ID_BYTES_MAX: usize = 512;
const INDEX_BYTES_MAX: usize = 255;
/// Items that the server has throttled are repeated after these pauses. Then the runner reports the failure.
const PAUSES_MS: [u64; 3] = [50, 200, 800];
/// The errors that a document causes.
const DOCUMENT_ERRORS: [&str; 8] = [
    "document_parsing_exception",
    "illegal_argument_exception",
    "invalid_index_name_exception",
    "mapper_exception",
    "mapper_parsing_exception",
    "parse_exception",
    "routing_missing_exception",
    "strict_dynamic_mapping_exception",
];
/// The errors of an ingest pipeline for one document. They and `mapper_exception` may have the status 500.
const PIPELINE_ERRORS: [&str; 2] = ["fail_processor_exception", "script_exception"];
/// With some thousand, the server's thread dies and never responds.
const PATH_PARTS_MAX: usize = 200;
/// A document causes these only if it selects its index.
const INDEX_ERRORS: [&str; 3] = ["index_closed_exception", "index_not_found_exception", "security_exception"];
/// The reasons for an `illegal_argument_exception` that every document would get.
const SETUP_REASONS: [&str; 3] = ["no write index is defined", "only write ops with", "pipeline with id"];

struct OpenSearch {
    endpoint: Endpoint,
    clock: Clock,
    documents: Documents,
    requests: Requests,
}

/// Turns records into the items of a bulk request.
struct Documents {
    changes: Changes,
    index: Template,
    timestamp_field: Option<String>,
}

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let mut endpoint = Endpoint::open(url, options, context)?;
    if let Some(key) = options.text("secret.api.key") {
        endpoint.set_secret(hyper::header::AUTHORIZATION, "ApiKey ", &key, "secret.api.key")?;
    }
    let changes = Changes::new(options)?;
    let index = parse_index(options.text("index").as_deref().unwrap_or("!{topic}"))?;
    if changes.mode() != Mode::Append && (index.has_time() || index.has_fields()) {
        return Err(SettingError::conflict(
            "index can contain a time or a field only with mode=append, because a later change of a key \
                    must find its document",
        ));
    }
    Ok(Box::new(OpenSearch {
        endpoint,
        clock: context.host.clock().clone(),
        documents: Documents { changes, index, timestamp_field: options.text("timestamp.field") },
        requests: Requests::new(RECORDS_DEFAULT, BYTES_DEFAULT, options)?,
    }))
}

fn parse_index(text: &str) -> Result<Template, SettingError> {
    let template = Template::parse(text, escape).map_err(|why| SettingError::Template("index", why))?;
    let example = template.example();
    if !example.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !example.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.'))
    {
        return Err(SettingError::invalid(
            "index",
            "must start with a letter or a digit, and contain only a-z, 0-9 and -_.",
        ));
    }
    if text.starts_with("!{field") {
        return Err(SettingError::invalid(
            "index",
            "must not start with a field, because a producer could then select any index",
        ));
    }
    Ok(template)
}

/// Index names must be in lower case. Other bytes become `~` and two hexadecimal digits, which URLs need not encode.
fn escape(value: &str, name: &mut String) {
    if value.is_empty() {
        name.push_str("~none");
    }
    for byte in value.bytes() {
        if byte.is_ascii_alphanumeric() || !name.is_empty() && b"-_.".contains(&byte) {
            name.push(byte.to_ascii_lowercase().into());
        } else {
            name.push_str(&format!("~{byte:02x}"));
        }
    }
}

fn id_of(key: &Row<'_>) -> Result<String, RowError> {
    let id = match &key[..] {
        [(_, value)] => value.text().into_owned(),
        _ => Value::List(key.iter().map(|(_, value)| value.clone()).collect()).to_json(),
    };
    if id.is_empty() || id.len() > ID_BYTES_MAX {
        return Err(RowError(format!("the key has {} bytes, and an id needs 1 to {ID_BYTES_MAX}", id.len())));
    }
    Ok(id)
}

/// Of the longest path. The server reads a dot in a name as nesting.
fn path_parts(row: &Row<'_>) -> usize {
    fn below(value: &Value<'_>) -> usize {
        let longest = match value {
            Value::Struct(fields) => Some(path_parts(fields)),
            Value::List(items) => items.iter().map(below).max(),
            Value::Map(entries) => {
                entries.iter().map(|(key, it)| key.text().split('.').count() + below(it)).max()
            }
            _ => None,
        };
        longest.unwrap_or(0)
    }
    row.iter().map(|(name, value)| name.split('.').count() + below(value)).max().unwrap_or(0)
}

impl Documents {
    /// Appends the line with the action, and the line with the document, without the last line break.
    fn encode(&self, batch: &Batch, record: &Record, out: &mut Vec<u8>) -> Result<bool, RowError> {
        let (action, id, mut row) = match self.changes.change(&*batch.decoder, record)? {
            Change::Skip => return Ok(false),
            Change::Append { row, .. } => (
                "create",
                format!(
                    "{}-{}-{}{}",
                    batch.plan.topic_id,
                    record.partition,
                    record.offset,
                    record.part_suffix()
                ),
                Some(row),
            ),
            Change::Upsert { unchanged, .. } if !unchanged.is_empty() => {
                return Err(RowError(format!(
                    "Debezium sent a placeholder for the field {:?}: set REPLICA IDENTITY FULL on the source table",
                    unchanged[0]
                )));
            }
            Change::Upsert { key, mut row, .. } => {
                // The server rejects this name in a document. MongoDB's keys have it.
                if matches!(&key[..], [(name, _)] if name == "_id") {
                    row.retain(|(name, _)| name != "_id");
                }
                ("index", id_of(&key)?, Some(row))
            }
            Change::Delete { key } => ("delete", id_of(&key)?, None),
        };
        if row.as_ref().is_some_and(|row| path_parts(row) > PATH_PARTS_MAX) {
            return Err(RowError(format!("the path of a field has more than {PATH_PARTS_MAX} parts")));
        }
        let mut index = String::new();
        self.index.render(&batch.plan, record, row.as_ref().unwrap_or(&Row::new()), &mut index)?;
        if index.len() > INDEX_BYTES_MAX {
            return Err(RowError(format!("the name of the index is longer than {INDEX_BYTES_MAX} bytes")));
        }
        if let (Some(name), Some(row)) = (&self.timestamp_field, &mut row)
            && rows::field(row, name).is_none()
        {
            let micros = time_ms(&batch.plan, record).saturating_mul(1000);
            row.push((name.clone().into(), Value::Timestamp { micros, has_zone: true }));
        }
        out.extend_from_slice(format!(r#"{{"{action}":{{"_index":"{index}","_id":"#).as_bytes());
        rows::write_string(&id, out);
        if action != "create" {
            out.extend_from_slice(
                format!(r#","version":{},"version_type":"external""#, batch.plan.version(record)).as_bytes(),
            );
        }
        out.extend_from_slice(b"}}");
        if let Some(row) = row {
            out.push(b'\n');
            rows::write_row(&row, out);
        }
        Ok(true)
    }

    /// The id of an item's document, if it has a key.
    fn id(&self, batch: &Batch, item: &Item) -> Option<String> {
        match self.changes.change(&*batch.decoder, &batch.records[item.index]).ok()? {
            Change::Upsert { key, .. } | Change::Delete { key } => id_of(&key).ok(),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
struct BulkResponse {
    /// Each has one entry, whose name is the action.
    items: Vec<BTreeMap<String, ItemResponse>>,
}

#[derive(Deserialize)]
struct ItemResponse {
    status: u16,
    error: Option<ItemError>,
}

#[derive(Deserialize)]
struct ItemError {
    #[serde(rename = "type")]
    kind: String,
    reason: Option<String>,
}

enum Outcome {
    Done,
    Rejected(String),
    Failed(Failure),
}

impl OpenSearch {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        self.requests.resume(batch);
        let mut pauses = PAUSES_MS.iter();
        while self.requests.advance(batch, |record, out| self.documents.encode(batch, record, out)).await {
            let mut headers = vec![("content-type", "application/x-ndjson")];
            let body = self.requests.body(["", "\n", "\n"], &mut headers);
            let response = self.endpoint.send(Method::POST, BULK, &headers, body).await?;
            if response.status() == 413 {
                self.requests.divide(None, "the document is too large for the server (HTTP 413)".to_owned());
                continue;
            }
            let outcomes = self.outcomes(&response)?;
            match (self.apply(batch, outcomes), pauses.next()) {
                (None, _) => pauses = PAUSES_MS.iter(),
                (Some(Failure::Unavailable(_)), Some(&pause)) => {
                    self.clock.sleep(Duration::from_millis(pause)).await;
                }
                (Some(failure), _) => return Err(failure),
            }
        }
        Ok(self.requests.finish())
    }

    /// One for each item of the current request.
    fn outcomes(&self, response: &Response<Bytes>) -> Result<Vec<Outcome>, Failure> {
        if !response.status().is_success() {
            return Err(self.endpoint.failure(response));
        }
        let items = serde_json::from_slice(response.body()).map_or(Vec::new(), |it: BulkResponse| it.items);
        let outcomes: Vec<_> =
            items.iter().filter_map(|it| Some(self.outcome(it.values().next()?))).collect();
        if outcomes.len() == self.requests.current().len() {
            Ok(outcomes)
        } else {
            Err(self.unexpected(response))
        }
    }

    fn unexpected(&self, response: &Response<Bytes>) -> Failure {
        let (server, response) = (self.endpoint.server(), self.endpoint.describe(response));
        Failure::Refused(format!("{server} does not respond like OpenSearch ({response}): check the URL"))
    }

    fn outcome(&self, item: &ItemResponse) -> Outcome {
        let kind = item.error.as_ref().map_or("", |error| error.kind.as_str());
        let reason = item.error.as_ref().and_then(|error| error.reason.as_deref()).unwrap_or_default();
        let server = self.endpoint.server();
        let text = || self.endpoint.excerpt(&format!("{} {kind}: {reason}", item.status));
        let is_of_document = DOCUMENT_ERRORS.contains(&kind)
            && !SETUP_REASONS.iter().any(|it| reason.starts_with(it))
            || PIPELINE_ERRORS.contains(&kind)
            || INDEX_ERRORS.contains(&kind) && self.documents.index.has_fields();
        match (item.status, kind) {
            // A deletion gets 404 if the document does not exist.
            (200..=299 | 404, "") | (409, "version_conflict_engine_exception") => Outcome::Done,
            (429 | 500.., _) if kind != "mapper_exception" && !PIPELINE_ERRORS.contains(&kind) => {
                Outcome::Failed(Failure::Unavailable(format!(
                    "{server} could not write a document ({})",
                    text()
                )))
            }
            _ if is_of_document => {
                Outcome::Rejected(format!("the server rejected the document ({})", text()))
            }
            _ => Outcome::Failed(Failure::Refused(format!("{server} refused a write ({})", text()))),
        }
    }

    /// Keeps only the failed items in the current request, and returns the failure of the first.
    fn apply(&mut self, batch: &Batch, outcomes: Vec<Outcome>) -> Option<Failure> {
        let has_failures = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Failed(_)));
        let (mut failed, mut first_failure, mut written_ids) = (Vec::new(), None, BTreeSet::new());
        for (item, outcome) in self.requests.take().into_iter().zip(outcomes).rev() {
            let id = has_failures.then(|| self.documents.id(batch, &item)).flatten();
            match outcome {
                Outcome::Done => written_ids.extend(id),
                Outcome::Rejected(reason) => self.requests.reject(item.index, reason),
                // The server forgets the version of a deleted document, so a late retry would bring it back.
                Outcome::Failed(_) if id.is_some_and(|id| written_ids.contains(&id)) => {}
                Outcome::Failed(failure) => {
                    failed.push(item);
                    first_failure = Some(failure);
                }
            }
        }
        failed.reverse();
        self.requests.repeat(failed);
        first_failure
    }
}

impl Destination for OpenSearch {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let response = self.endpoint.send(Method::GET, "/", &[], Bytes::new()).await?;
            let about = serde_json::from_slice::<serde_json::Value>(response.body()).unwrap_or_default();
            match response.status().as_u16() {
                200 if about["version"]["number"].is_string() => Ok(()),
                200 => Err(self.unexpected(&response)),
                // The user is known, and may have permission only to write.
                403 if about["error"]["type"] == "security_exception" => Ok(()),
                _ => Err(self.endpoint.failure(&response)),
            }
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }
}
