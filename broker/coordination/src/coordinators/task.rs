//! The task of a shard. It owns the state machine and writes all entries that change it.
//!
//! Operations that arrive during an append share the next batch (group commit).
//!
//! **Invariant:** a response is sent, and an action starts, only after all entries before it are committed. If an
//! append fails, the state machine is ahead of the log, so the task drops it and loads it again.

use std::sync::Arc;
use std::time::Duration;

use coordinator::{Effects, Machine, Moment, Producer, Response, Ticket};
use host::TimeBounds;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};
use protocol::{ErrorCode, bounds};
use replica::errors::Coded;
use replica::partition::waiters::Commit;
use replica::partition::{AppendError, AppendRequest, CommitWait, Role};
use settings::topic_settings::TopicSettings;
use storage::{Origin, VerificationGuard};
use tokio::sync::watch;

use super::Marker;
use super::load::replay_log;
use super::queue::Work;
use super::runtime::{Action, CoordinatorContext, Kind, Operation, Shard};

/// How much work that needs a batch of its own counts against the size of a round. Deadlines are checked between rounds.
const OWN_BATCH_COST_BYTES: usize = 16 * 1024;
/// `message.max.bytes` may be 0. A round without room would do no work, and be repeated for ever.
const BATCH_BYTES_MIN: usize = 1024;

/// A state machine and its position in the log.
struct LoadedMachine<K: Kind> {
    machine: K::Machine,
    /// One element for each call of the machine since the last append.
    round: Vec<Effects<Action<K>>>,
    last_offset: Offset,
    /// Dropping it cancels the actions of this machine.
    lifetime: watch::Sender<()>,
}

impl<K: Kind> LoadedMachine<K> {
    /// Calls the machine and adds its effects to the round. Returns the size of their entries.
    fn call(&mut self, call: impl FnOnce(&mut K::Machine, &mut Effects<Action<K>>)) -> usize {
        let mut effects = Effects::default();
        call(&mut self.machine, &mut effects);
        let bytes = effects.size_bytes();
        self.round.push(effects);
        bytes
    }
}

pub(super) struct ShardTask<K: Kind> {
    shard: Arc<Shard<K>>,
    context: Arc<CoordinatorContext<K>>,
}

impl<K: Kind> ShardTask<K> {
    pub(super) fn spawn(shard: Arc<Shard<K>>, context: &Arc<CoordinatorContext<K>>) {
        let host = &context.host;
        let context = Arc::clone(context);
        let mut is_first = true;
        host.spawn_restarting("coordinator shard", move || {
            if !std::mem::take(&mut is_first) {
                // The task has panicked and lost the responses to earlier operations.
                shard.queue.reset(ErrorCode::NotCoordinator);
            }
            ShardTask { shard: Arc::clone(&shard), context: Arc::clone(&context) }.run()
        });
    }

    /// Runs until the shard is closed. Cancellation is safe: entries that were not appended were not acknowledged.
    async fn run(self) {
        while !self.shard.queue.is_closed() {
            if self.shard.partition.role_and_epoch() != (Role::Leader, self.shard.leader_epoch) {
                // A stalled disk postpones the replica's role. Until then, commits fail and actions would be lost.
                self.context.host.clock().sleep(bounds::GROUP_RELOAD_WAIT).await;
                continue;
            }
            if let Err(error) = self.serve().await {
                let partition = self.shard.partition.id.partition;
                logging::warn!(partition, ?error, "{} is reloading a partition after an error", K::NAME);
                self.shard.queue.reset(error);
                self.wait_before_reload().await;
            }
        }
    }

    async fn wait_before_reload(&self) {
        let clock = self.context.host.clock();
        let latest = clock.now() + self.context.settings.replicas_wait;
        loop {
            clock.sleep(bounds::GROUP_RELOAD_WAIT).await;
            if clock.now() >= latest || !self.shard.partition.lacks_replicas(&self.settings()) {
                return;
            }
        }
    }

    /// Loads a state machine and runs it until the shard is closed or an error occurs.
    async fn serve(&self) -> Result<(), ErrorCode> {
        let queue = &self.shard.queue;
        let mut loaded = self.load().await?;
        loaded.call(|machine, effects| machine.loaded(self.now(), effects));
        queue.open();
        loop {
            self.finish_round(&mut loaded, None).await?;
            self.wait(loaded.machine.next_deadline_ms()).await;
            if queue.is_closed() {
                return Ok(());
            }

            // A round ends at half a batch, because one more operation may need a whole batch.
            let bytes_max = self.batch_bytes_max() / 2;
            loaded.machine.set_image(self.context.metadata.current());
            let mut bytes = loaded.call(|machine, effects| machine.expire(self.now(), effects));
            while bytes < bytes_max
                && let Some(work) = queue.pop()
            {
                bytes += match work {
                    Work::Operation(operation) => {
                        loaded.call(|machine, effects| machine.perform(self.now(), operation, effects))
                    }
                    Work::Transactional { operation, producer, guard, ticket_id } => {
                        self.perform_transactional(&mut loaded, operation, producer, guard, ticket_id)
                            .await?;
                        OWN_BATCH_COST_BYTES
                    }
                    Work::Marker(marker, ticket) => {
                        self.write_marker(&mut loaded, marker, ticket).await?;
                        OWN_BATCH_COST_BYTES
                    }
                };
            }
            if bytes >= bytes_max {
                // More operations may be queued: the next round must not wait.
                queue.notify();
            }
        }
    }

    /// Checks the producer before the machine changes, so that a stale producer cannot force a reload. No marker can
    /// come between the check and the append, because this task writes the markers too.
    async fn perform_transactional(
        &self,
        loaded: &mut LoadedMachine<K>,
        operation: Operation<K>,
        producer: Producer,
        guard: Option<VerificationGuard>,
        ticket_id: u64,
    ) -> Result<(), ErrorCode> {
        self.finish_round(loaded, None).await?;
        if let Err(error) = self.shard.partition.check_transactional(producer.id, producer.epoch, guard).await
        {
            return self.reject(ticket_id, &error);
        }
        loaded.call(|machine, effects| machine.perform(self.now(), operation, effects));
        self.finish_round(loaded, Some(producer)).await
    }

    /// Appends a marker, and applies it to the machine if the log accepts it.
    async fn write_marker(
        &self,
        loaded: &mut LoadedMachine<K>,
        marker: Marker,
        ticket: Ticket<()>,
    ) -> Result<(), ErrorCode> {
        self.finish_round(loaded, None).await?;
        let mut request = marker.append_request(self.settings(), self.now().wall_ms);
        request.leader_epoch = Some(LeaderEpoch(self.shard.leader_epoch));
        match self.shard.partition.append_as_leader(request).await {
            Ok((appended, _)) => loaded.last_offset = appended.last_offset,
            Err(error) => return self.reject(ticket.id(), &error),
        }
        loaded.call(|machine, effects| {
            machine.replay_end_of_transaction(marker.producer.id, marker.is_commit);
            effects.respond(ticket, ());
        });
        Ok(())
    }

    /// Fails one caller if the error has left the log unchanged, and the whole shard otherwise.
    fn reject(&self, ticket_id: u64, error: &AppendError) -> Result<(), ErrorCode> {
        match error {
            AppendError::Log(storage::AppendError::Producer(_)) | AppendError::NotEnoughReplicas { .. } => {
                self.shard.queue.reject(ticket_id, error.code());
                Ok(())
            }
            _ => Err(self.append_failed(error)),
        }
    }

    /// Appends the entries of the round. Its responses and actions wait for their commit, but the next round does not.
    async fn finish_round(
        &self,
        loaded: &mut LoadedMachine<K>,
        producer: Option<Producer>,
    ) -> Result<(), ErrorCode> {
        let mut round = std::mem::take(&mut loaded.round);
        self.append(&mut round, producer, &mut loaded.last_offset).await?;
        let mut responses = Vec::new();
        for effects in round {
            responses.extend(effects.responses);
            effects.actions.into_iter().for_each(|action| self.start_action(loaded, action));
        }
        self.respond(responses, loaded.last_offset)
    }

    /// Builds a state machine from the log.
    async fn load(&self) -> Result<LoadedMachine<K>, ErrorCode> {
        let context = &self.context;
        let replica = &self.shard.partition;
        let partition = replica.id.partition;
        let start = context.host.clock().now();
        let mut machine = K::new_machine(&context.config, self.batch_bytes_max());
        machine.set_image(context.metadata.current());
        let buffer_bytes = context.settings.load_buffer_bytes;
        let end = replay_log(&context.host, replica, &mut machine, buffer_bytes).await.map_err(|error| {
            logging::error!(partition, %error, "{} failed to load a partition", K::NAME);
            if error.is_failure() {
                replica.log_failed(&context.log_dirs, &error.to_string());
            }
            ErrorCode::NotCoordinator
        })?;
        for error in machine.take_unreadable() {
            logging::warn!(partition, %error, "{} skipped an unreadable record", K::NAME);
        }
        context.kind.report_load(partition, &machine, context.host.clock().now() - start);
        Ok(LoadedMachine {
            machine,
            round: Vec::new(),
            last_offset: end - 1,
            lifetime: watch::Sender::new(()),
        })
    }

    /// Waits until an operation is queued, the deadline is due or the shard is closed, and then for the linger time.
    async fn wait(&self, deadline_ms: Option<i64>) {
        let clock = self.context.host.clock();
        let queue = &self.shard.queue;
        match deadline_ms.map(|ms| host::Instant::from_start(Duration::from_millis(ms.max(0) as u64))) {
            None => queue.changed().await,
            Some(deadline) if deadline > clock.now() => {
                // Cancellation is safe: the queue keeps a notification that was not consumed.
                let _ = clock.timeout_at(deadline, queue.changed()).await;
            }
            Some(_) => {}
        }
        // Without a linger time, operations accumulate only during the previous append, as with Kafka's -1.
        if !self.context.settings.linger.is_zero() {
            clock.sleep(self.context.settings.linger).await;
        }
    }

    /// Takes the entries out of `round`, appends them, and advances `last_offset`.
    async fn append(
        &self,
        round: &mut [Effects<Action<K>>],
        producer: Option<Producer>,
        last_offset: &mut Offset,
    ) -> Result<(), ErrorCode> {
        if round.iter().all(|effects| effects.entries.is_empty()) {
            return Ok(());
        }
        let settings = self.settings();
        let bytes_max = self.batch_bytes_max();
        let time = self.context.host.clock().bounds();
        let mut options =
            BatchOptions { compression: self.context.settings.compression, ..BatchOptions::default() };
        if let Some(Producer { id, epoch }) = producer {
            options.producer_id = ProducerId(id);
            options.producer_epoch = epoch;
            options.transactional = true;
            options.base_sequence = 0;
        }
        let mut batches: Vec<BatchBuilder> = Vec::new();
        for effects in round {
            // The first entry needs room for all entries of its operation, so that they stay in one batch. They are
            // split only if they exceed a whole batch.
            let mut needed_bytes = effects.size_bytes();
            for entry in std::mem::take(&mut effects.entries) {
                needed_bytes = needed_bytes.max(entry.size_bytes());
                if batches.last().is_none_or(|last| last.size_bytes() + needed_bytes > bytes_max) {
                    batches.push(BatchBuilder::new(options));
                }
                let builder = batches.last_mut().expect("a batch was started above");
                builder.append(time.latest_ms, Some(&entry.key), entry.value.as_deref(), &[]);
                needed_bytes = 0;
            }
        }
        for builder in batches {
            let request = AppendRequest {
                batch: builder.finish(),
                origin: Origin::Coordinator,
                settings: Arc::clone(&settings),
                now_ms: time.latest_ms,
                requires_min_isr: true,
                leader_epoch: Some(LeaderEpoch(self.shard.leader_epoch)),
                conditions: Default::default(),
                holders: None,
            };
            match self.shard.partition.append_as_leader(request).await {
                Ok((appended, _)) => *last_offset = appended.last_offset,
                Err(error) => return Err(self.append_failed(&error)),
            }
        }
        Ok(())
    }

    /// Reports a failed append. Returns the code that makes clients retry or look up the coordinator again.
    fn append_failed(&self, error: &AppendError) -> ErrorCode {
        let partition = self.shard.partition.id.partition;
        logging::warn!(partition, %error, "{} failed to append to a partition", K::NAME);
        if error.is_failure() {
            // Reloading does not help, because this log accepts no more writes. Another broker must become the leader.
            self.shard.partition.log_failed(&self.context.log_dirs, &error.to_string());
        }
        match error {
            AppendError::NotEnoughReplicas { .. } => ErrorCode::CoordinatorNotAvailable,
            AppendError::Leader(_) | AppendError::Refused(_) | AppendError::UnexpectedOffset { .. } => {
                ErrorCode::NotCoordinator
            }
            AppendError::Flush(_) | AppendError::Disk(_) | AppendError::Log(_) => ErrorCode::NotCoordinator,
        }
    }

    /// Sends the responses when `last_offset` is committed.
    fn respond(&self, responses: Vec<Response>, last_offset: Offset) -> Result<(), ErrorCode> {
        let shard = &self.shard;
        let context = &self.context;
        if responses.is_empty() {
            return Ok(());
        }
        match shard.partition.committed(last_offset, shard.leader_epoch) {
            _ if context.config.broken.responds_to_groups_early => shard.queue.respond(responses, Ok(())),
            CommitWait::Ready(Commit::Reached) => shard.queue.respond(responses, Ok(())),
            CommitWait::Ready(Commit::Lost) => return Err(ErrorCode::NotCoordinator),
            waiting @ CommitWait::Waiting(_) => {
                let shard = Arc::clone(shard);
                let clock = context.host.clock().clone();
                let limit = context.settings.commit_timeout;
                context.host.spawn("coordinator responses", async move {
                    let commit = match clock.timeout(limit, waiting.wait()).await {
                        Ok(Commit::Reached) => Ok(()),
                        Ok(Commit::Lost) => Err(ErrorCode::NotCoordinator),
                        // The entries may still be committed later. Clients retry.
                        Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
                    };
                    shard.queue.respond(responses, commit);
                });
            }
        }
        Ok(())
    }

    /// Performs an action when the entries before it are committed, and queues its result. The wait has no time limit,
    /// because no client retries an action.
    fn start_action(&self, loaded: &LoadedMachine<K>, action: Action<K>) {
        let shard = Arc::clone(&self.shard);
        let context = Arc::clone(&self.context);
        let commit = shard.partition.committed(loaded.last_offset, shard.leader_epoch);
        let mut lifetime = loaded.lifetime.subscribe();
        self.context.host.spawn("coordinator action", async move {
            let act = async {
                let may_act =
                    context.config.broken.sends_markers_early || commit.wait().await == Commit::Reached;
                if may_act { Some(context.kind.act(&action, shard.leader_epoch).await) } else { None }
            };
            // Cancellation is safe: the next machine returns the action again.
            let outcome = tokio::select! {
                biased;
                _ = lifetime.changed() => None,
                outcome = act => outcome,
            };
            if let Some(outcome) = outcome {
                shard.queue.push_result(|ticket| {
                    lifetime.has_changed().is_ok().then(|| K::acted(action, outcome, ticket))
                });
            }
        });
    }

    fn batch_bytes_max(&self) -> usize {
        self.settings().batch_bytes_max.max(BATCH_BYTES_MIN)
    }

    /// The current settings of the internal topic.
    fn settings(&self) -> Arc<TopicSettings> {
        let context = &self.context;
        self.shard.partition.settings(
            &context.metadata.current(),
            &context.config.server,
            context.config.node_id,
        )
    }

    fn now(&self) -> Moment {
        let clock = self.context.host.clock();
        let TimeBounds { mut earliest_ms, latest_ms } = clock.bounds();
        if self.context.config.broken.believes_clock {
            earliest_ms = clock.wall_ms();
        }
        Moment { wall_ms: latest_ms, earliest_ms, timer_ms: clock.now().since_start().as_millis() as i64 }
    }
}
