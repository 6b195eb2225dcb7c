//! Sends actions with the bulk API, and decides whether a document has caused an error.
//!
//! **Invariant:** an action keeps its outcome, so a write may be cancelled, and the next one sends only the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::Method;
use serde::Deserialize;

use super::documents::Target;
use super::server::{DENIED, NO_INDEX, Server, ServerError};
use crate::destination::Failure;

const BULK: &str =
    "/_bulk?filter_path=items.*.status,items.*.error.type,items.*.error.reason,items.*.error.caused_by";
/// Items that the server has throttled are repeated after these pauses. Then the runner reports the failure.
const PAUSES_MS: [u64; 3] = [50, 200, 800];
/// These need no probe, because only a document causes them.
const DOCUMENT_ERRORS: [&str; 10] = [
    "document_parsing_exception",
    "fail_processor_exception",
    "illegal_argument_exception",
    "invalid_index_name_exception",
    "mapper_exception",
    "mapper_parsing_exception",
    "parse_exception",
    "routing_missing_exception",
    "script_exception",
    "strict_dynamic_mapping_exception",
];
/// A document causes these only if it selects its index.
const INDEX_ERRORS: [&str; 3] = ["index_closed_exception", NO_INDEX, DENIED];
/// The reasons for an `illegal_argument_exception` that every document would get.
const SETUP_REASONS: [&str; 3] = ["no write index is defined", "only write ops with", "pipeline with id"];
/// Parts of the names of errors that report an outage with the status 500. A probe may not meet them.
const OUTAGES: [&str; 9] =
    ["circuit_break", "connect", "engine", "i_o_", "node_", "shard", "timeout", "translog", "transport"];
const PROBE_ID: &str = "weir-probe-of-a-missing-document";

#[derive(PartialEq)]
pub(super) enum Outcome {
    Written,
    /// The server has this version, or a later one.
    Conflict,
    Rejected(String),
}

pub(super) struct Action {
    /// In `Batch::records`.
    pub(super) record: usize,
    pub(super) outcome: Option<Outcome>,
    /// Without the last line break.
    pub(super) lines: Vec<u8>,
    target: Target,
    routing: Option<String>,
    /// An error that it got, and that a write without a document did not get.
    own_error: Option<String>,
}

impl Action {
    /// `parameters` are members of a JSON object, each after a comma. `document` is empty for a delete.
    pub(super) fn new(
        verb: &str,
        target: Target,
        routing: Option<&str>,
        parameters: &str,
        document: &[u8],
    ) -> Action {
        let mut lines = format!(r#"{{"{verb}":{{"_index":"{}","_id":"#, target.index).into_bytes();
        rows::write_string(&target.id, &mut lines);
        if let Some(routing) = routing {
            lines.extend_from_slice(br#","routing":"#);
            rows::write_string(routing, &mut lines);
        }
        lines.extend_from_slice(parameters.as_bytes());
        lines.extend_from_slice(if document.is_empty() { b"}}" } else { b"}}\n" });
        lines.extend_from_slice(document);
        Action {
            record: 0,
            outcome: None,
            lines,
            target,
            routing: routing.map(str::to_owned),
            own_error: None,
        }
    }

    pub(super) fn of_record(self, record: usize) -> Action {
        Action { record, ..self }
    }

    pub(super) fn rejection(&self) -> Option<&str> {
        if let Some(Outcome::Rejected(reason)) = &self.outcome { Some(reason) } else { None }
    }

    /// A write to the same shard that changes nothing.
    fn probe(&self) -> Action {
        let target = Target { index: self.target.index.clone(), id: PROBE_ID.to_owned() };
        Action::new(
            "update",
            target,
            Some(self.routing.as_ref().unwrap_or(&self.target.id)),
            "",
            br#"{"doc":{}}"#,
        )
    }
}

#[derive(Deserialize)]
struct BulkResponse {
    /// Each has one entry, whose name is the action.
    items: Vec<BTreeMap<String, Item>>,
}

#[derive(Deserialize)]
struct Item {
    status: u16,
    error: Option<ServerError>,
}

impl Item {
    fn kind(&self) -> &str {
        self.error.as_ref().map_or("", |error| &error.kind)
    }

    fn is_outage(&self) -> bool {
        matches!(self.status, 408 | 429 | 501..)
            || self.status == 500 && OUTAGES.iter().any(|it| self.kind().contains(it))
    }

    fn may_blame_document(&self) -> bool {
        let reason = self.error.as_ref().and_then(|error| error.reason.as_deref()).unwrap_or_default();
        !self.is_outage()
            && !matches!(self.status, 401 | 403 | 404)
            && !INDEX_ERRORS.contains(&self.kind())
            && !SETUP_REASONS.iter().any(|it| reason.starts_with(it))
    }
}

impl Server {
    /// Returns when each action has an outcome.
    pub(super) async fn write(&self, actions: &mut [Action]) -> Result<(), Failure> {
        let mut pauses = PAUSES_MS.iter();
        let mut count_max = self.limits.records_max;
        loop {
            let mut request = self.next_request(actions, count_max);
            if request.is_empty() {
                return Ok(());
            }
            let lines: Vec<_> = request.iter().map(|it| it.lines.as_slice()).collect();
            let Some(items) = self.post(&lines).await? else {
                count_max = request.len().div_ceil(2);
                if let [action] = &mut request[..] {
                    let reason = "the document is too large for the server (HTTP 413)";
                    action.outcome = Some(Outcome::Rejected(reason.to_owned()));
                }
                continue;
            };
            count_max = self.limits.records_max.min(2 * count_max);
            let mut failed = self.apply(request, items);
            let Some((_, first)) = failed.first() else {
                pauses = PAUSES_MS.iter();
                continue;
            };
            let failure = self.failure(first);
            let has_suspects = self.probe(&mut failed).await?;
            match pauses.next().filter(|_| has_suspects || matches!(failure, Failure::Unavailable(_))) {
                Some(&pause) => self.clock.sleep(Duration::from_millis(pause)).await,
                None => return Err(failure),
            }
        }
    }

    /// For actions that no record can be blamed for.
    pub(super) async fn write_all(&self, actions: &mut [Action]) -> Result<(), Failure> {
        self.write(actions).await?;
        let rejected =
            actions.iter().find_map(|it| Some(format!("index {}: {}", it.target.index, it.rejection()?)));
        rejected.map_or(Ok(()), |why| Err(Failure::Refused(why)))
    }

    fn next_request<'a>(&self, actions: &'a mut [Action], count_max: usize) -> Vec<&'a mut Action> {
        let mut request = Vec::new();
        let mut size = 0;
        for action in actions.iter_mut().filter(|it| it.outcome.is_none()).take(count_max) {
            size += action.lines.len() + 1;
            if size > self.limits.bytes_max && !request.is_empty() {
                break;
            }
            request.push(action);
        }
        request
    }

    /// One item for each action. None if the request is too large.
    async fn post(&self, actions: &[&[u8]]) -> Result<Option<Vec<Item>>, Failure> {
        let mut body = actions.join(&b'\n');
        body.push(b'\n');
        let mut headers = vec![("content-type", "application/x-ndjson")];
        let body = self.limits.encode(body, &mut headers);
        let response = self.endpoint.send(Method::POST, BULK, &headers, body).await?;
        if response.status() == 413 {
            return Ok(None);
        }
        let BulkResponse { items } = self.parse(&response)?;
        let items: Vec<_> = items.into_iter().filter_map(|it| it.into_values().next()).collect();
        if items.len() == actions.len() { Ok(Some(items)) } else { Err(self.unexpected(&response)) }
    }

    /// Returns the actions that are left without an outcome.
    fn apply<'a>(&self, mut request: Vec<&'a mut Action>, items: Vec<Item>) -> Vec<(&'a mut Action, Item)> {
        for (action, item) in request.iter_mut().zip(&items) {
            action.outcome = self.outcome(action, item);
        }
        let first_failed = request.iter().position(|it| it.outcome.is_none()).unwrap_or(request.len());
        let mut written = BTreeSet::new();
        let mut failed = Vec::new();
        for (action, item) in request.into_iter().zip(items).skip(first_failed).rev() {
            let place = (action.target.clone(), action.routing.clone());
            match action.outcome {
                Some(Outcome::Rejected(_)) => {}
                Some(_) => drop(written.insert(place)),
                // The server forgets the version of a deleted document, so a late retry would bring it back.
                None if item.is_outage() && written.contains(&place) => {
                    action.outcome = Some(Outcome::Conflict)
                }
                None => failed.push((action, item)),
            }
        }
        failed.reverse();
        failed
    }

    fn outcome(&self, action: &Action, item: &Item) -> Option<Outcome> {
        let kind = item.kind();
        let is_own = || DOCUMENT_ERRORS.contains(&kind) || action.own_error.as_deref() == Some(kind);
        match (item.status, kind) {
            // A deletion gets 404 if the document does not exist.
            (200..=299 | 404, "") => Some(Outcome::Written),
            (409, "version_conflict_engine_exception") => Some(Outcome::Conflict),
            _ if item.may_blame_document() && is_own()
                || self.has_index_from_field && INDEX_ERRORS.contains(&kind) =>
            {
                Some(Outcome::Rejected(format!("the server rejected the document ({})", self.status(item))))
            }
            _ => None,
        }
    }

    /// An unknown error is that of a document if the document gets it before and after a probe that does not get it.
    /// True if there are such suspects.
    async fn probe(&self, failed: &mut Vec<(&mut Action, Item)>) -> Result<bool, Failure> {
        failed.retain(|(_, item)| item.may_blame_document());
        if failed.is_empty() {
            return Ok(false);
        }
        let probes: Vec<_> = failed.iter().map(|(action, _)| action.probe()).collect();
        let lines: Vec<_> = probes.iter().map(|it| it.lines.as_slice()).collect();
        let results = self.post(&lines).await?.unwrap_or_default();
        for ((action, item), probe) in failed.iter_mut().zip(results) {
            let is_healthy = probe.status < 500 && !probe.is_outage() && probe.kind() != item.kind();
            action.own_error = is_healthy.then(|| item.kind().to_owned());
        }
        Ok(failed.iter().any(|(action, _)| action.own_error.is_some()))
    }

    fn status(&self, item: &Item) -> String {
        format!("{} {}", item.status, item.error.as_ref().map(|it| self.describe(it)).unwrap_or_default())
    }

    fn failure(&self, item: &Item) -> Failure {
        let server = self.endpoint.server();
        if item.is_outage() || item.status == 500 {
            Failure::Unavailable(format!("{server} could not write a document ({})", self.status(item)))
        } else {
            Failure::Refused(format!("{server} refused a write ({})", self.status(item)))
        }
    }
}
