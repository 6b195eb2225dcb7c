//! The loop of the balancer: measure, decide, send the step to the controller, and wait.

use std::sync::Arc;
use std::time::Duration;

use admin::balance::loads::read_dirs;
use admin::balancer::Status;
use admin::cluster_state::ClusterState;
use admin::reassignments::log_dirs;
use admin::{AdminError, Client};
use host::Instant;
use metadata::Image;
use metadata::balancer::{self, Basis, Mode, Step};
use protocol::Str;

use crate::decide::{Decision, Input, Memory, brokers_of, decide};
use crate::presence::Presence;
use crate::reports::LogDirs;
use crate::settings::Settings;
use crate::situation::obstacle;
use crate::{Balancer, Config};

/// The time between two rounds while replicas move or brokers change.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// A broker that has nothing to measure waits only for changes of the metadata.
const IDLE_PAUSE: Duration = Duration::from_secs(3600);
/// The pause after a round is at least this multiple of the time of its planning.
const PAUSE_PER_PLANNING: u32 = 4;
/// Unless the mode is `balance`, a quiet cluster is measured less often the larger it is.
const PARTITIONS_PER_INTERVAL: usize = 1000;
const INTERVALS_MAX: usize = 10;
/// A broker that does not respond within this time has no statistics.
const BROKER_WAIT: Duration = Duration::from_secs(3);
/// Long enough for the election of another controller.
const COMMIT_WAIT: Duration = Duration::from_secs(8);

#[derive(Debug, thiserror::Error)]
pub(crate) enum StepError {
    #[error("no controller has responded in time, so a change may or may not be stored")]
    NoController,
    #[error("the cluster has changed meanwhile")]
    Outdated,
    #[error("a move between log directories has failed: {0}")]
    LogDirs(#[from] AdminError),
}

/// The state of the broker while it is the active one.
#[derive(Default)]
struct Term {
    memory: Memory,
    next_probe: Instant,
}

/// The next round starts after `min` if the cluster has changed, and otherwise after `max`.
struct Pause {
    min: Duration,
    max: Duration,
}

impl Balancer {
    /// Runs until the broker stops.
    pub async fn run(self: Arc<Self>) {
        let Config { host, broker, node_id, .. } = &self.config;
        let clock = host.clock();
        let mut presence = Presence::default();
        let mut term = Term::default();
        loop {
            let image = broker.image();
            presence.observe(&image, clock.now());
            let pause = if balancer::active_broker(&image) == Some(*node_id) {
                Box::pin(self.round(&image, &presence, &mut term)).await
            } else {
                term = Term::default();
                self.publish(None);
                Pause { min: Duration::ZERO, max: IDLE_PAUSE }
            };
            let ended = clock.now();
            self.until_changed(image, ended + pause.max).await;
            while clock.now() < ended + pause.min {
                let image = broker.image();
                presence.observe(&image, clock.now());
                self.until_changed(image, ended + pause.min).await;
            }
        }
    }

    async fn until_changed(&self, mut known: Arc<Image>, deadline: Instant) {
        let mut has_changed = |image: &Arc<Image>| {
            let before = std::mem::replace(&mut known, Arc::clone(image));
            !Arc::ptr_eq(&image.cluster, &before.cluster)
                || !Arc::ptr_eq(&image.features, &before.features)
                || !Arc::ptr_eq(&image.configs, &before.configs) && Basis::of(image) != Basis::of(&before)
        };
        self.config.broker.wait_for(deadline, &mut has_changed).await;
    }

    async fn round(&self, image: &Arc<Image>, presence: &Presence, term: &mut Term) -> Pause {
        let Config { host, server, broken, .. } = &self.config;
        let mut settings = Settings::of(image, server);
        if broken.never_waits {
            settings.lost_after = Duration::ZERO;
        }
        let disks: usize = image.cluster.brokers().map(|broker| broker.log_dirs.len().max(1)).sum();
        let may_move = settings.mode != Mode::Off && disks > 1 || !balancer::moves(&image.configs).is_empty();
        let dirs = match may_move && !image.topics.is_empty() {
            true => Some(self.measure(image, &settings, term).await),
            false => None,
        };
        let began = host.clock().now();
        let decided = self.decide_aside(image, &settings, presence, dirs, term.memory.clone()).await;
        let mut min =
            BUSY_PAUSE.min(settings.interval).max((host.clock().now() - began) * PAUSE_PER_PLANNING);
        let Some((mut decision, memory)) = decided else { return Pause { min, max: settings.interval } };
        term.memory = memory;
        let has_step = !decision.step.changes.is_empty() || !decision.step.cluster_notes.is_empty();
        if has_step {
            match self.execute(&decision).await {
                Ok(()) => {}
                Err(StepError::Outdated) => return Pause { min, max: min },
                Err(error) => {
                    // The next round would start the same move again.
                    if matches!(error, StepError::LogDirs(_)) {
                        min = min.max(settings.interval);
                    }
                    let blocks_healing = decision.status.lost_replicas > 0;
                    decision.status.obstacles.insert(0, obstacle(error.to_string(), blocks_healing));
                }
            }
        }
        let intervals = (image.topics.partition_count() / PARTITIONS_PER_INTERVAL).clamp(1, INTERVALS_MAX);
        let max = match settings.mode {
            _ if has_step || decision.status.running > 0 => min,
            _ if !may_move => IDLE_PAUSE,
            Mode::Balance => settings.interval,
            _ => settings.interval * intervals as u32,
        };
        self.publish(Some((decision.status, presence.now())));
        Pause { min, max: decision.expires_in.map_or(max, |limit| limit.min(max)) }
    }

    pub(crate) fn client(&self) -> &Client {
        self.client.get_or_init(|| self.config.links.own_client(&self.config.broker.image(), BROKER_WAIT))
    }

    /// The client, after it has loaded the current addresses of the brokers.
    pub(crate) async fn connect(&self) -> &Client {
        if let Err(error) = self.client().metadata(Some(&[])).await {
            tracing::debug!(%error, "the balancer cannot reach its own broker");
        }
        self.client()
    }

    /// It cannot fail, because healing needs no statistics.
    async fn measure(&self, image: &Image, settings: &Settings, term: &mut Term) -> LogDirs {
        let client = self.connect().await;
        let now = client.host.clock().now();
        if settings.mode != Mode::Balance {
            term.memory.slowness = Default::default();
        } else if now >= term.next_probe {
            term.next_probe = now + settings.interval;
            term.memory.slowness.observe(&self.probe_brokers().await);
        }
        read_dirs(client, &ClusterState { brokers: brokers_of(image), partitions: Vec::new() }).await.received
    }

    /// Planning can take seconds, so it runs on a thread for disk jobs. None if that fails.
    async fn decide_aside(
        &self,
        image: &Arc<Image>,
        settings: &Settings,
        presence: &Presence,
        dirs: Option<LogDirs>,
        mut memory: Memory,
    ) -> Option<(Decision, Memory)> {
        let Config { host, broker, .. } = &self.config;
        let mut disks = broker.log_dirs().into_iter().map(|dir| host.disk(&dir));
        let disk = disks.find(|disk| dirs.is_some() && !disk.is_stalled());
        let image = Arc::clone(image);
        let settings = settings.clone();
        let presence = presence.clone();
        let broken = self.config.broken;
        let host = host.clone();
        let work = move || {
            let input = Input {
                image: &image,
                settings: &settings,
                presence: &presence,
                dirs: dirs.as_ref(),
                broken,
            };
            Some((host.attempt("balancer plan", || decide(&input, &mut memory))?, memory))
        };
        match disk {
            Some(disk) => disk.unless_stalled(disk.read_slow(|_| work())).await?.ok()?,
            None => work(),
        }
    }

    async fn execute(&self, decision: &Decision) -> Result<(), StepError> {
        let client = self.client();
        if !decision.selected_dirs.is_empty()
            && let Err(error) = log_dirs::assign(client, &decision.selected_dirs).await
        {
            tracing::info!(%error, "the balancer cannot select the log directories of replicas");
        }
        let result = self.commit(&decision.step).await;
        self.record(&decision.step, &result);
        let applied = decision.step.changes.iter().zip(result?).filter(|(_, is_applied)| *is_applied);
        let dir_moves: Vec<_> = applied
            .filter_map(|(it, _)| {
                decision.dir_moves.get(&(Str::from(it.topic.as_str()), it.partition)).cloned()
            })
            .collect();
        if !dir_moves.is_empty() {
            log_dirs::assign(client, &dir_moves).await?;
        }
        Ok(())
    }

    /// Returns whether each change was applied, when this broker has seen the result.
    pub(crate) async fn commit(&self, step: &Step) -> Result<Vec<bool>, StepError> {
        let Config { host, broker, .. } = &self.config;
        let deadline = host.clock().now() + COMMIT_WAIT;
        let outcome = broker.commit(step, deadline).await.ok_or(StepError::NoController)?;
        broker.wait_for(deadline, &mut |image| image.end_offset >= outcome.end_offset).await;
        outcome.applied.ok_or(StepError::Outdated)
    }

    fn publish(&self, new: Option<(Status, Instant)>) {
        let mut last = self.status.lock();
        let status = new.as_ref().map(|(status, _)| status);
        if let Some(status) = status.filter(|status| status.is_blocked())
            && !last.as_ref().is_some_and(|(last, _)| last.is_blocked())
        {
            tracing::warn!(obstacle = %status.obstacles[0], "healing is blocked; see `weir cluster balancer`");
        }
        self.metrics.set(status);
        *last = new;
    }
}
