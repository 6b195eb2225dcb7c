//! Compares a replica with its other copies. A check of the own files cannot show that batches are absent, or that
//! another copy has other batches at the same offsets.
//!
//! Each replica looks for what it lacks itself, and the repair inserts it. No replica changes another one.
//!
//! **Invariant:** a comparison never replaces or removes an intact batch. If intact copies disagree, it only reports,
//! except about a base offset, which has no checksum (`moves`).

mod backup;
mod bucket;
mod gaps;
mod keys;
mod moves;
mod replicas;
mod walk;

use std::sync::Arc;
use std::time::Duration;

use replica::partition::Partition;
use replica::partition::comparison::{Counterpart, Mismatch, Report, Requested};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use tokio::sync::watch;
use wire::client::ClientSecurity;

use super::scrub;

/// The bytes of a log that one digest covers at most.
pub(crate) const DIGEST_BYTES_MAX: u64 = 16 << 20;
/// How long one request waits for a comparison. The client continues with another.
const RESPONSE_WAIT: Duration = Duration::from_secs(5);
/// A requested comparison stops if no client has waited for it for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// Who wants a comparison. It determines the speed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Scrub,
    Request,
    /// A start has found changed files.
    Loss,
}

/// Why a comparison has ended early.
#[derive(Debug, thiserror::Error)]
enum Stop {
    #[error("the comparison was cancelled")]
    Cancelled,
    #[error("the broker is not the leader any more; repeat the command")]
    NotLeader,
    #[error("the log cannot be read: {0}")]
    Log(#[from] std::io::Error),
    #[error("the bucket cannot be read: {0}")]
    Bucket(#[from] tiered::RemoteError),
}

/// One comparison in progress.
struct Comparison<'a> {
    logs: &'a LocalLogs,
    peers: &'a Peers,
    partition: &'a Arc<Partition>,
    with: Counterpart,
    purpose: Purpose,
    report: Report,
}

impl Comparison<'_> {
    /// The bytes of the own log that one step reads.
    fn step_bytes(&self) -> u64 {
        match self.purpose {
            Purpose::Scrub => scrub::step_bytes(self.logs),
            Purpose::Request | Purpose::Loss => DIGEST_BYTES_MAX,
        }
    }

    /// Whether compaction may have removed records of this replica.
    fn was_compacted(&self) -> bool {
        let settings = self.logs.settings(self.partition, &self.logs.metadata.current());
        settings.compacted || self.partition.checkpoint().cleaned_to > 0
    }

    /// Accounts for bytes that this or another broker has read, and waits as long as the rate of the scrub demands.
    async fn pause(&mut self, read_bytes: u64) -> Result<(), Stop> {
        self.report.read_bytes = self.report.read_bytes.saturating_add(read_bytes);
        let continues = match self.purpose {
            Purpose::Scrub => scrub::pause(self.logs, read_bytes).await,
            Purpose::Loss => true,
            Purpose::Request => {
                let awaited =
                    self.partition.compared(self.with, |known| Some(known.requested.as_ref()?.awaited));
                awaited.is_some_and(|awaited| self.logs.host.clock().now() < awaited + ABANDONED_AFTER)
            }
        };
        let is_offline = self.logs.log_dirs.is_offline(&self.partition.place().log_dir);
        if continues && !is_offline && !self.partition.is_retired() { Ok(()) } else { Err(Stop::Cancelled) }
    }
}

/// Compares a replica, repairs what is possible, and logs and remembers the rest.
pub(super) async fn compare(
    (logs, peers): (&LocalLogs, &Peers),
    partition: &Arc<Partition>,
    with: Counterpart,
    purpose: Purpose,
) -> Report {
    let mut comparison = Comparison { logs, peers, partition, with, purpose, report: Report::default() };
    let result = match with {
        Counterpart::Replicas => Box::pin(comparison.compare_replicas()).await,
        Counterpart::Bucket => Box::pin(comparison.compare_bucket()).await,
    };
    let (mut report, topic, index) = (comparison.report, &partition.topic, partition.id.partition);
    if let Err(error) = result {
        if !matches!(error, Stop::Cancelled) && !partition.is_retired() {
            logging::warn!( %topic, partition = index, %error, "cannot compare the copies of a partition");
        }
        report.failure = Some(error.to_string());
    }
    for omission in &report.omissions {
        logging::debug!( %topic, partition = index, omission, "left a replica out of a comparison");
    }
    for Mismatch { offsets, state, object, detail } in partition.remember_findings(with, &report) {
        logging::error!(
            %topic,
            partition = index,
            first_offset = offsets.start,
            last_offset = offsets.end - 1,
            state,
            object,
            detail,
            "copies of a partition differ; list the differences with `weir partition verify`"
        );
    }
    report
}

/// Starts a comparison for a client, unless one is running.
pub(crate) fn start(
    logs: &LocalLogs,
    security: Option<ClientSecurity>,
    partition: &Arc<Partition>,
    with: Counterpart,
) {
    let ((sender, report), awaited) = (watch::channel(None), logs.host.clock().now());
    let is_started = partition.compared(with, |known| {
        let is_running = known.requested.as_ref().is_some_and(|running| running.report.borrow().is_none());
        if !is_running {
            known.requested = Some(Requested { report, awaited });
        }
        !is_running
    });
    if is_started {
        let (own_logs, partition) = (logs.clone(), Arc::clone(partition));
        drop(logs.host.spawn("compare copies", async move {
            let peers = Peers::new(&own_logs, security);
            let report = compare((&own_logs, &peers), &partition, with, Purpose::Request).await;
            sender.send_replace(Some(Arc::new(report)));
        }));
    }
}

/// Waits some seconds for the comparison that `start` has begun. Returns None while it runs.
pub(crate) async fn wait(logs: &LocalLogs, partition: &Partition, with: Counterpart) -> Option<Arc<Report>> {
    let clock = logs.host.clock();
    let now = clock.now();
    let report = partition.compared(with, |known| {
        let requested = known.requested.as_mut()?;
        requested.awaited = now;
        Some(requested.report.clone())
    });
    let lost = || {
        let failure = "the replica was opened again during the comparison; repeat the command".to_owned();
        Some(Arc::new(Report { failure: Some(failure), ..Report::default() }))
    };
    let Some(mut report) = report else { return lost() };
    let ended =
        async { report.wait_for(Option::is_some).await.map_or_else(|_| lost(), |report| report.clone()) };
    // Cancellation is safe: waiting changes nothing.
    clock.timeout(RESPONSE_WAIT, ended).await.ok().flatten()
}
