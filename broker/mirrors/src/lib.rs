//! Mirrors copy topics from another cluster. The leader of each local partition copies it batch by batch.
//!
//! ```text
//!   mirror resource ──► task.rs, one task per mirror and broker
//!       ├─► topics.rs     on one broker, the owner: creates the source's topics
//!       ├─► access.rs     on the owner: copies ACLs and quotas
//!       ├─► fetchers.rs   fetches from the source's leaders and appends batches unchanged
//!       │     └─► log_start.rs   applies the source's record deletions
//!       └─► groups.rs     copies the committed offsets of local groups, up to the end of the copy
//!   state of a pair ──► partner.rs, on every broker: exchanges it with the other cluster
//!                   ──► standby.rs: copies all objects and offsets of the primary
//!   Produce to a copy ──► producer.rs, if allowed: writes to the source and waits until it is copied back
//! ```
//!
//! **Invariant:** a mirror writes nothing to the source except forwarded records. The log is a copy's only state: a new
//! leader resumes at its end.

mod access;
mod context;
mod copying;
mod divergence;
mod error;
mod fetch;
mod fetchers;
mod group_progress;
mod groups;
pub mod local_copy;
mod log_start;
mod missed_tombstones;
mod pair_ends;
mod partner;
mod producer;
mod rate_limit;
mod realignment;
mod rejoin;
mod replaced_records;
mod source;
mod standby;
mod status;
mod task;
mod tombstones;
mod topics;
mod validation;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use futures_util::future::{join, join_all};
use host::{Disk, Host, Instant, Mutex, Task};
use metadata::configs::Values;
use metadata::pair::Phase;
use metadata::pair::calls::{Call, Failure, Reply};
use metadata::{Image, Mirror};
use protocol::ids::PartitionId;
use protocol::messages::describe_log_dirs_response::SourceStatus;
use protocol::{CollectMap, ErrorCode, Str};
use tracing::Instrument;
use wire::client::Cluster;

use copying::Copying;
use partner::Partner;
pub use producer::SourceProducer;
use rejoin::RunningRejoin;
use status::MirrorStatus;

pub use context::MirrorContext;
pub use error::SyncError;
pub use groups::OffsetKind;
pub use pair_ends::freeze_copies;
pub use partner::{Contact, change_pair};
pub use status::CopyProgress;

/// A task that is cancelled on drop.
struct OwnedTask(Task<()>);

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The runtime state of a mirror on this broker.
struct RunningMirror {
    values: Arc<Values>,
    status: Arc<MirrorStatus>,
    /// None if producers must write directly to the source.
    producer: Option<Arc<SourceProducer>>,
    /// Lives as long as the task.
    copying: Weak<Copying>,
    task: OwnedTask,
    /// The phase and promotion in which the mirror of a pair was started.
    pair_state: Option<(Phase, u32)>,
    exchange: Option<Exchange>,
    rejoin: Option<RunningRejoin>,
}

/// The partner of a pair, and the task that contacts it.
struct Exchange {
    partner: Arc<Partner>,
    _task: OwnedTask,
    _expiry: OwnedTask,
}

impl Exchange {
    fn start(context: &Arc<MirrorContext>, mirror: &Mirror) -> Exchange {
        let partner = Arc::new(Partner::new(context, mirror.clone()));
        let run = Arc::clone(&partner).run().instrument(copying::span(&mirror.name));
        let expiry = standby::expire(Arc::clone(context), mirror.clone());
        Exchange {
            partner,
            _task: OwnedTask(context.host.spawn("pair exchange", run)),
            _expiry: OwnedTask(context.host.spawn("deleted topics", expiry)),
        }
    }
}

/// The running mirrors, by name.
#[derive(Default)]
pub struct Mirrors(Mutex<BTreeMap<Str, RunningMirror>>);

impl Mirrors {
    /// Starts and stops mirrors to match the metadata. A configuration change restarts a mirror, which loses only its
    /// connections.
    fn follow(&self, context: &Arc<MirrorContext>, image: &Image) {
        let wanted = Mirror::all(image);
        let mut running = self.0.lock();
        // A former primary has no copies whose progress is known.
        let copied =
            running.iter().filter(|(_, it)| it.pair_state.is_none_or(|(phase, _)| phase == Phase::Standby));
        let former: BTreeMap<Str, Arc<MirrorStatus>> =
            copied.map(|(name, it)| (name.clone(), Arc::clone(&it.status))).collect_map();
        running.retain(|name, mirror| wanted.get(name).is_some_and(|values| **values == *mirror.values));
        for (name, values) in wanted {
            let pair_state = image.configs.pair_of(&name).map(|pair| (pair.phase, pair.promotion));
            if running.get(&name).is_some_and(|mirror| mirror.pair_state == pair_state) {
                continue;
            }
            let exchange = running.remove(&name).and_then(|mirror| mirror.exchange);
            let status = Arc::new(MirrorStatus::new(
                pair_state.is_some(),
                former.get(&name).map(Arc::as_ref),
                context.host.clock().now(),
            ));
            let mirror = match Mirror::parse(&name, &values) {
                Ok(mirror) => mirror,
                Err(error) => {
                    // The controller validated it, so it must come from a newer release.
                    logging::warn!(mirror = %name, %error, "invalid mirror configuration; the mirror is not running");
                    continue;
                }
            };
            let exchange = pair_state.map(|_| exchange.unwrap_or_else(|| Exchange::start(context, &mirror)));
            let of_pair = exchange.as_ref().zip(image.configs.pair());
            let rejoin = of_pair.map(|(it, pair)| RunningRejoin::start(context, &mirror, &it.partner, pair));
            let producer = mirror.forwards_produce.then(|| SourceProducer::new(context, &mirror)).transpose();
            let producer = producer.unwrap_or_default().map(Arc::new);
            let copying = task::prepare(context, mirror, &status);
            let weak = copying.as_ref().map(Arc::downgrade).unwrap_or_default();
            let run = async move {
                if let Some(copying) = copying {
                    task::run(copying).await;
                }
            };
            let task = OwnedTask(context.host.spawn("mirror", run.instrument(copying::span(&name))));
            running.insert(
                name,
                RunningMirror { values, status, producer, copying: weak, task, pair_state, exchange, rejoin },
            );
        }
    }

    /// Replaces the tasks of all mirrors whenever a disk stalls. A task that waits for it also serves other disks.
    async fn restart_at_stalls(&self, host: &Host, disk: &Disk) {
        loop {
            disk.until_stalled(true).await;
            for (name, mirror) in self.0.lock().iter_mut() {
                if let Some(copying) = mirror.copying.upgrade() {
                    let run = task::run(copying).instrument(copying::span(name));
                    mirror.task = OwnedTask(host.spawn("mirror", run));
                }
            }
            disk.until_stalled(false).await;
        }
    }

    fn of_pair(&self) -> Option<Arc<Partner>> {
        self.0.lock().values().find_map(|mirror| Some(Arc::clone(&mirror.exchange.as_ref()?.partner)))
    }

    /// The last response of the other cluster of a pair.
    pub fn partner(&self) -> Option<Contact> {
        self.of_pair()?.contact()
    }

    /// A client of that cluster, for short requests.
    pub fn partner_link(&self) -> Option<Cluster> {
        self.of_pair()?.cluster()
    }

    /// Why the last exchange with that cluster failed.
    pub fn link_failure(&self) -> Option<Failure> {
        self.of_pair()?.failure()
    }

    /// Passes a call to that cluster.
    pub async fn relay(&self, call: &Call) -> Reply {
        let unpaired = || Failure::Unavailable("the broker has no link to a partner".to_owned());
        self.of_pair().ok_or_else(unpaired)?.relay(call).await
    }

    /// Stops all mirrors.
    pub fn stop(&self) {
        self.0.lock().clear();
    }

    /// The producer that forwards records to a mirror's source; None if clients may not write to its copies.
    pub fn producer(&self, mirror: &str) -> Option<Arc<SourceProducer>> {
        self.0.lock().get(mirror)?.producer.clone()
    }

    /// Returns a future that waits until a migrating group's committed offsets are copied from the source. Returns None
    /// if no mirror copies the group.
    pub fn admission(
        &self,
        group: &Str,
    ) -> Option<impl Future<Output = Result<(), ErrorCode>> + Send + use<>> {
        self.admission_for(group, OffsetKind::Committed)
    }

    /// Like `admission`, for either kind of offsets.
    pub fn admission_for(
        &self,
        group: &Str,
        kind: OffsetKind,
    ) -> Option<impl Future<Output = Result<(), ErrorCode>> + Send + use<>> {
        let running = self.0.lock();
        let copying = running.values().filter_map(|mirror| mirror.copying.upgrade());
        let of_group: Vec<Arc<Copying>> = copying
            .filter(|copying| {
                copying.standby.is_none() && copying.mirror.syncs_groups && copying.mirror.has_group(group)
            })
            .collect();
        let group = group.detached();
        (!of_group.is_empty()).then_some(async move {
            for copying in of_group {
                groups::admit(&copying, &group, kind).await?;
            }
            Ok(())
        })
    }

    /// The progress of a copy that this broker leads.
    pub fn progress(&self, id: PartitionId) -> Option<CopyProgress> {
        self.0.lock().values().find_map(|mirror| mirror.status.progress(id))
    }

    /// When this broker began to run a mirror. None if there is no such mirror.
    pub fn started(&self, mirror: &str) -> Option<Instant> {
        Some(self.0.lock().get(mirror)?.status.started)
    }

    /// The latest result of querying each mirror's source.
    pub fn source_statuses(&self, now: Instant) -> Vec<SourceStatus> {
        self.0.lock().iter().map(|(name, mirror)| mirror.status.source_status(name, now)).collect()
    }
}

/// Runs until the broker stops.
pub async fn run(mirrors: &Mirrors, context: Arc<MirrorContext>) {
    let follow = |image: &Image| mirrors.follow(&context, image);
    let stalls = context.log_dirs.all().map(|dir| mirrors.restart_at_stalls(&context.host, &dir.disk));
    join(context.metadata.follow_configs(context.host.clock(), follow), join_all(stalls)).await;
}
