//! The state that the tasks of one mirror share on one broker.

use std::sync::Arc;
use std::time::Duration;

use host::{Instant, Mutex};
use metadata::Mirror;
use metadata::pair::objects::calls::Content;
use protocol::{Str, bounds};
use replica::partition::Partition;
use tokio::sync::Notify;
use wire::client::{Cluster, NodeOptions};

use super::MirrorContext;
use super::group_progress::{Arrivals, LocalReaders};
use super::rate_limit::{RateLimit, Turn};
use super::source::{cluster, node_options};
use super::status::MirrorStatus;
use crate::error::SyncError;

/// A copy that this broker leads, and the leader epoch.
pub(super) type LedCopy = (Arc<Partition>, i32);

/// State shared by the tasks of a mirror.
pub(super) struct Copying {
    pub(super) context: Arc<MirrorContext>,
    pub(super) mirror: Mirror,
    pub(super) source: Cluster,
    pub(super) node_options: NodeOptions,
    pub(super) status: Arc<MirrorStatus>,
    pub(super) arrivals: Arrivals,
    pub(super) readers: LocalReaders,
    /// Set in a pair.
    pub(super) standby: Option<Standby>,
    rate_limit: Mutex<RateLimit>,
    /// Signals that the cached metadata of the source is outdated.
    pub(super) is_stale: Notify,
}

/// The span of all tasks of a mirror.
pub(super) fn span(name: &str) -> tracing::Span {
    logging::debug_span!(parent: None, "mirror", mirror = name)
}

impl Copying {
    pub(super) fn new(
        context: Arc<MirrorContext>,
        mirror: Mirror,
        status: Arc<MirrorStatus>,
    ) -> Result<Copying, SyncError> {
        let node_options = node_options(&context, &mirror)?;
        let source = cluster(&context.host, &mirror, node_options.clone());
        let rate_limit = Mutex::new(RateLimit::new(context.host.clock().now()));
        let standby = context.metadata.applied().configs.pair_of(&mirror.name).map(|_| Standby::new());
        let copying = Copying {
            context,
            mirror,
            source,
            node_options,
            status,
            arrivals: Arrivals::default(),
            readers: LocalReaders::default(),
            standby,
            rate_limit,
            is_stale: Notify::new(),
        };
        copying.count(0, false);
        Ok(copying)
    }

    /// Counts copied bytes against this broker's share of the cluster-wide limit.
    pub(super) fn count(&self, bytes: u64, has_backlog: bool) {
        let Some(limit) = self.mirror.bytes_per_second_max else { return };
        let share = self.context.client_quotas.shares.rate(&self.account(), limit as f64, bytes as f64);
        self.rate_limit.lock().count(bytes, has_backlog, share, self.context.host.clock().now());
    }

    /// This broker's share of the limit.
    pub(super) fn bytes_per_second_max(&self) -> Option<u64> {
        self.mirror.bytes_per_second_max.map(|_| self.rate_limit.lock().bytes_per_second())
    }

    /// The copies that the rate limit lets a fetcher fetch now.
    pub(super) fn turn(&self, last_turn_ended_at: Instant) -> Turn {
        self.count(0, false);
        let turn = self.rate_limit.lock().turn(last_turn_ended_at);
        if turn != Turn::All {
            self.context.client_quotas.shares.lacks(&self.account());
        }
        turn
    }

    fn account(&self) -> Str {
        Str::from(format!("mirror {}", self.mirror.name))
    }
}

/// The minimum and maximum backoff after consecutive failures.
pub(super) fn waits() -> (Duration, Duration) {
    (bounds::MIRROR_RETRY_WAIT_MIN, bounds::MIRROR_RETRY_WAIT_MAX)
}

/// The state of a standby on one broker. Each lock is held for a whole pass, so that no pass overwrites a later one.
pub(super) struct Standby {
    pub(super) objects: tokio::sync::Mutex<LastExport>,
    pub(super) positions: tokio::sync::Mutex<()>,
    /// Why no records may be fetched.
    pub(super) source_obstacle: Mutex<Option<String>>,
}

impl Standby {
    pub(super) fn new() -> Standby {
        Standby {
            objects: Default::default(),
            positions: Default::default(),
            source_obstacle: Mutex::new(Some("the primary was not reached yet".to_owned())),
        }
    }

    pub(super) fn source_obstacle(&self) -> Option<String> {
        self.source_obstacle.lock().clone()
    }
}

/// The primary sends its objects only if they have changed.
#[derive(Default)]
pub(super) struct LastExport {
    pub(super) digest: Option<u64>,
    pub(super) content: Content,
}
