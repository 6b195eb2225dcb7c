//! The audit log of a node: one line of JSON for each change, denied request and failed authentication.
//!
//! ```text
//!   wire: response, denial, failed authentication ──► entry ──► queue ──► chain.rs (number, hash) ──► file
//!                                                                      topic ◄── unpublished.rs ◄──────┘
//! ```
//! **Invariant:** requests never wait for the file. Entries that cannot be written are counted, and the next line
//! reports the count. Secrets are masked (masked.rs).

mod chain;
mod masked;
mod unpublished;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::{Clock, Disk, Fs, Host, Instant, Mutex, OpenMode};
pub(crate) use protocol::calendar::in_utc;
use protocol::{ApiKey, ErrorCode, ErrorTally};
use serde_json::{Map, Value as Json, json};
use tokio::sync::{mpsc, oneshot};
use wire::{Auditor, Context, Operation, Peer, Principal, Resource};

use chain::Chain;
pub use chain::{Checked, LineFault, check_line, hash};
pub use unpublished::NumberedLine;
use unpublished::Unpublished;

/// The maximum number of entries waiting to be written.
const QUEUE_MAX: usize = 10_000;
/// The maximum number of lines per write.
const BATCH_MAX: usize = 256;
/// A repeated denial is logged once per interval, because an unauthorized consumer retries ten times a second.
const REPEATED_WITHIN: Duration = Duration::from_secs(60);
/// The maximum number of decisions tracked to suppress repeats.
const DECISIONS_MAX: usize = 1000;
/// The name of the schema registry's listener, in the audit log and in the prefix `listener.name.registry.`.
pub const REGISTRY_LISTENER: &str = "REGISTRY";
const LINE_BEGIN: &[u8] = b"{\"sequence\":";
/// The number of bytes at the end of the file that are searched for the last line.
const TAIL_BYTES_MAX: u64 = 4 << 20;

/// Requests that change state. They are logged with their content and result.
const CHANGES: [ApiKey; 26] = [
    ApiKey::AddRaftVoter,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::AlterReplicaLogDirs,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteAcls,
    ApiKey::DeleteGroups,
    ApiKey::DeleteRecords,
    ApiKey::DeleteShareGroupOffsets,
    ApiKey::DeleteTopics,
    ApiKey::ElectLeaders,
    ApiKey::ExpireDelegationToken,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::OffsetDelete,
    ApiKey::RemoveRaftVoter,
    ApiKey::RenewDelegationToken,
    ApiKey::UnregisterBroker,
    ApiKey::UnregisterController,
    ApiKey::UpdateFeatures,
    ApiKey::WriteTxnMarkers,
];

/// Requests that filter their response by permission, or try several permissions in turn. A failed check is not logged
/// as a denial.
pub(crate) const FILTERING_REQUESTS: [ApiKey; 10] = [
    ApiKey::ConsumerGroupDescribe,
    ApiKey::DescribeCluster,
    ApiKey::DescribeGroups,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeTopicPartitions,
    ApiKey::InitProducerId,
    ApiKey::ListGroups,
    ApiKey::Metadata,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupDescribe,
];

/// Requests for data. They are logged only for users of the console, once per resource and `REPEATED_WITHIN`.
const ACCESSES: [ApiKey; 3] = [ApiKey::Fetch, ApiKey::OffsetCommit, ApiKey::Produce];

/// `weir.audit.events`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuditedEvents {
    pub changes: bool,
    pub refusals: bool,
    pub log_ins: bool,
}

impl AuditedEvents {
    pub fn of(names: &[String]) -> AuditedEvents {
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        AuditedEvents { changes: has("changes"), refusals: has("refusals"), log_ins: has("log-ins") }
    }
}

enum Entry {
    Event(Map<String, Json>),
    Flush(oneshot::Sender<()>),
}

/// The event, principal, request, operation and resource of an authorizer's decision.
type Decision = (&'static str, Principal, &'static str, Operation, String);

pub struct AuditLog {
    clock: Clock,
    disk: Disk,
    node_id: i32,
    events: AuditedEvents,
    queue: mpsc::Sender<Entry>,
    lost: Arc<AtomicU64>,
    unpublished: Option<Arc<Unpublished>>,
    /// For each decision, when it was last logged and how often it has occurred since.
    decisions: Mutex<BTreeMap<Decision, (Instant, u64)>>,
}

impl AuditLog {
    /// Opens the log for appending, and removes a partial line left by a crash. If `publishes` is set, lines are
    /// retained until they are published to a topic.
    ///
    /// # Errors
    /// The file cannot be written or is not an audit log.
    pub async fn open(
        host: &Host,
        path: &Path,
        node_id: i32,
        events: AuditedEvents,
        publishes: bool,
    ) -> Result<Arc<AuditLog>, String> {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let disk = host.disk(directory.unwrap_or(Path::new(".")));
        let failed = |error: &dyn std::fmt::Display| format!("weir.audit.file: {}: {error}", path.display());
        let file = path.to_owned();
        let opened = disk.run_slow(move |fs| {
            let chain = last_of(fs, &file)?;
            let unpublished = publishes.then(|| Unpublished::open(fs, &file)).transpose()?;
            Ok::<_, std::io::Error>((chain, unpublished.map(Arc::new)))
        });
        let (chain, unpublished) =
            opened.await.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
        let (queue, entries) = mpsc::channel(QUEUE_MAX);
        let lost = Arc::<AtomicU64>::default();
        let path = path.to_owned();
        let to_write = unpublished.clone();
        let writer =
            Writer { disk: disk.clone(), path, chain, lost: Arc::clone(&lost), unpublished: to_write };
        host.spawn("audit log", writer.run(entries));
        let clock = host.clock().clone();
        let decisions = Mutex::default();
        Ok(Arc::new(AuditLog { clock, disk, node_id, events, queue, lost, unpublished, decisions }))
    }

    /// Waits until all queued events are in the file.
    pub async fn flush(&self) {
        let (done, written) = oneshot::channel();
        if self.queue.send(Entry::Flush(done)).await.is_ok() {
            // An error means that the writer has stopped, so there is nothing to wait for.
            let _ = written.await;
        }
    }

    /// Waits for unpublished lines and returns the oldest ones. They stay queued until `published` is called.
    pub async fn unpublished(&self) -> Vec<NumberedLine> {
        match &self.unpublished {
            Some(unpublished) => unpublished.first().await,
            None => std::future::pending().await,
        }
    }

    /// Marks the lines up to `sequence` as published.
    pub async fn published(&self, sequence: u64) {
        if let Some(unpublished) = &self.unpublished {
            unpublished.published(&self.disk, sequence).await;
        }
    }

    fn log_event(&self, event: &str, address: std::net::IpAddr, listener: &str, more: Json) {
        let mut fields = Map::new();
        fields.insert("time".to_owned(), Json::String(in_utc(self.clock.wall_ms())));
        fields.insert("node".to_owned(), self.node_id.into());
        fields.insert("event".to_owned(), event.into());
        fields.insert("address".to_owned(), address.to_string().into());
        fields.insert("listener".to_owned(), listener.into());
        if let Json::Object(more) = more {
            fields.extend(more);
        }
        if self.queue.try_send(Entry::Event(fields)).is_err() {
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn log_request_event(&self, event: &str, cx: &Context, mut more: Json) {
        more["principal"] = cx.principal.to_string().into();
        more["client_id"] = cx.client_id.as_deref().into();
        more["request"] = cx.key.name().into();
        if let Some(node) = cx.relayed_by() {
            more["console"] =
                json!({ "principal": node.to_string(), "address": cx.address().ip().to_string() });
        }
        self.log_event(event, cx.client_ip(), &cx.listener().name, more);
    }

    /// Logs an attempt to log in to the console, with the user's name or the reason for the failure.
    pub fn console_log_in(&self, address: std::net::IpAddr, result: Result<&str, &str>) {
        let (event, more) = match result {
            Ok(user) => ("session", json!({ "principal": Principal::user(user.into()).to_string() })),
            Err(why) => ("log-in", json!({ "why": why })),
        };
        if self.events.log_ins {
            self.log_event(event, address, "HTTP", more);
        }
    }

    pub fn http_authentication_failed(&self, listener: &str, address: std::net::IpAddr, why: &str) {
        if self.events.log_ins {
            self.log_event("log-in", address, listener, json!({ "why": why }));
        }
    }

    /// Logs a change that a service has made, after its commit.
    pub fn service_change(
        &self,
        (listener, request): (&str, &str),
        user: &Principal,
        address: std::net::IpAddr,
        details: Json,
    ) {
        if self.events.changes {
            let more =
                json!({ "principal": user.to_string(), "request": request, "asked": details, "errors": {} });
            self.log_event("change", address, listener, more);
        }
    }

    pub fn service_refusal(
        &self,
        (listener, request): (&str, &str),
        user: &Principal,
        address: std::net::IpAddr,
        operation: Operation,
        mut resource: String,
    ) {
        resource.truncate(resource.floor_char_boundary(1100));
        if self.events.refusals
            && let Some(before) = self.unwritten((
                "refusal",
                user.clone(),
                "service",
                operation,
                format!("{request} {resource}"),
            ))
        {
            let more = json!({
                "principal": user.to_string(), "request": request, "operation": operation.name(),
                "resource": resource, "unwritten": before,
            });
            self.log_event("refusal", address, listener, more);
        }
    }

    fn log_decision(&self, event: &'static str, cx: &Context, operation: Operation, resource: Resource<'_>) {
        let of = format!("{}:{}", resource.resource_type.name(), resource.name);
        let decision = (event, Principal::clone(&cx.principal), cx.key.name(), operation, of.clone());
        if let Some(before) = self.unwritten(decision) {
            let more = json!({ "operation": operation.name(), "resource": of, "unwritten": before });
            self.log_request_event(event, cx, more);
        }
    }

    /// The number of suppressed repeats of a decision. None if this occurrence is suppressed too.
    fn unwritten(&self, decision: Decision) -> Option<u64> {
        let now = self.clock.now();
        let mut decisions = self.decisions.lock();
        if decisions.len() >= DECISIONS_MAX {
            decisions.retain(|_, (written, _)| now - *written < REPEATED_WITHIN);
        }
        if decisions.len() >= DECISIONS_MAX {
            return Some(0);
        }
        match decisions.get_mut(&decision) {
            Some((written, unwritten)) if now - *written < REPEATED_WITHIN => {
                *unwritten += 1;
                None
            }
            _ => Some(decisions.insert(decision, (now, 0)).map_or(0, |(_, unwritten)| unwritten)),
        }
    }
}

impl Auditor for AuditLog {
    fn keeps(&self, key: ApiKey) -> bool {
        self.events.changes && CHANGES.contains(&key)
    }

    fn completed(&self, context: &Context, body: Bytes, errors: &ErrorTally) {
        // The markers of coordinators are not logged, because every transaction has some.
        if context.key == ApiKey::WriteTxnMarkers && context.peer().is_broker() {
            return;
        }
        let errors = errors.others.iter();
        let errors: Map<String, Json> = errors
            .map(|(code, count)| (ErrorCode::from_code(*code).name().to_owned(), (*count).into()))
            .collect();
        let request = masked::request(context.key, context.version, body);
        self.log_request_event("change", context, json!({ "asked": request, "errors": errors }));
    }

    fn refused(&self, context: &Context, operation: Operation, resource: Resource<'_>) {
        let key = context.key;
        if self.events.refusals && !self.keeps(key) && !FILTERING_REQUESTS.contains(&key) {
            self.log_decision("refusal", context, operation, resource);
        }
    }

    fn allowed_through_node(&self, context: &Context, operation: Operation, resource: Resource<'_>) {
        if self.events.changes && ACCESSES.contains(&context.key) {
            self.log_decision("access", context, operation, resource);
        }
    }

    fn authentication_failed(&self, peer: &Peer, why: &str) {
        if self.events.log_ins {
            self.log_event("log-in", peer.address.ip(), &peer.listener.name, json!({ "why": why }));
        }
    }
}

impl std::fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AuditLog({:?})", self.events)
    }
}

struct Writer {
    disk: Disk,
    path: PathBuf,
    chain: Chain,
    lost: Arc<AtomicU64>,
    unpublished: Option<Arc<Unpublished>>,
}

impl Writer {
    async fn run(mut self, mut entries: mpsc::Receiver<Entry>) {
        let mut batch = Vec::new();
        while entries.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let mut events = Vec::new();
            let mut waiting = Vec::new();
            for entry in batch.drain(..) {
                match entry {
                    Entry::Event(event) => events.push(event),
                    Entry::Flush(done) => waiting.push(done),
                }
            }
            self.write(events).await;
            for done in waiting {
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
        }
    }

    async fn write(&mut self, events: Vec<Map<String, Json>>) {
        let count = events.len() as u64;
        let mut chain = self.chain.clone();
        let mut lines = Vec::new();
        let lost = self.lost.swap(0, Ordering::Relaxed);
        for (at, mut event) in events.into_iter().enumerate() {
            if at == 0 && lost > 0 {
                event.insert("lost".to_owned(), lost.into());
            }
            lines.push(chain.line(&event));
        }
        if lines.is_empty() {
            self.lost.fetch_add(lost, Ordering::Relaxed);
            return;
        }
        let path = self.path.clone();
        let text = lines.concat();
        let end = chain.to_text();
        let why = match self.disk.run(move |fs| append(fs, &path, text.as_bytes(), &end)).await {
            Ok(Ok(())) => {
                if let Some(unpublished) = &self.unpublished {
                    unpublished.add(self.chain.number_of_next(), lines);
                }
                self.chain = chain;
                return;
            }
            Ok(Err(error)) => error.to_string(),
            Err(disk_error) => disk_error.to_string(),
        };
        self.lost.fetch_add(lost + count, Ordering::Relaxed);
        tracing::error!(path = %self.path.display(), why, "cannot write the audit log; entries are lost");
    }
}

/// Reopens the file each time, because it may have been rotated. `chain` is the state of the chain after these lines.
fn append(fs: &Fs, path: &Path, lines: &[u8], chain: &str) -> std::io::Result<()> {
    let file = fs.open(path, OpenMode::Create)?;
    let end = file.len()?;
    file.write_all_at(lines, end).inspect_err(|_| {
        // Remove the partial line, which would corrupt the next one.
        let _ = file.set_len(end);
    })?;
    // This fixed-length state lets a node continue the chain if it restarts after the log was rotated.
    fs.open(&beside(path, "last"), OpenMode::Create)?.write_all_at(chain.as_bytes(), 0)
}

/// The path of a companion file, such as `audit.log.last`.
fn beside(path: &Path, what: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(what);
    PathBuf::from(name)
}

/// Reads the state of the chain at the end of a file.
fn last_of(fs: &Fs, path: &Path) -> std::io::Result<Chain> {
    let file = fs.open(path, OpenMode::Create)?;
    let length = file.len()?;
    let from = length.saturating_sub(TAIL_BYTES_MAX);
    let mut tail = vec![0; usize::try_from(length - from).expect("it is bounded")];
    file.read_exact_at(&mut tail, from)?;
    let whole = tail.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let others = || std::io::Error::other("the last line is not an audit log entry; choose a different file");
    let chain = match tail[..whole].strip_suffix(b"\n") {
        Some(text) => {
            let begin = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            let last = std::str::from_utf8(&text[begin..]).map_err(|_| others())?;
            check_line(last).map(Chain::after).map_err(|_| others())?
        }
        // The file is empty or has only a partial first line: the log is new or was rotated.
        None if tail.iter().zip(LINE_BEGIN).all(|(is, wanted)| is == wanted) => {
            let former = fs.read_to_end(&beside(path, "last")).unwrap_or_default();
            std::str::from_utf8(&former).ok().and_then(Chain::from_text).unwrap_or_default()
        }
        None => return Err(others()),
    };
    if whole < tail.len() {
        file.set_len(from + whole as u64)?;
    }
    Ok(chain)
}

#[cfg(test)]
mod tests;
