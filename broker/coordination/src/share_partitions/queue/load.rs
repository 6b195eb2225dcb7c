//! Loads the state of a queue, and repairs it if the log has lost records that the group had already reached.
//!
//! Power loss or an unclean election can remove the end of a log, and new records then get the same offsets. No earlier
//! leader has delivered these records, so whatever it stored about their offsets is void.

use coordinator::share_partition::{OffsetReset, SharePartition};
use coordinator::share_state::ShareState;
use protocol::ErrorCode;
use replica::errors::Coded;
use replica::partition::OffsetQuery;
use replica::partition::waiters::Isolation;

use super::Queue;
use super::lease::SUCCESSOR_WAIT;
use super::task::{QueueTask, RETRY_WAIT, client_error};

impl QueueTask {
    pub(super) async fn load(&self) -> Result<(), ErrorCode> {
        let queue = &self.queue;
        let clock = self.queue.clock();
        let began = clock.now();
        let mut before = None;
        let stored = loop {
            match self.read_state(&mut before).await {
                Err(ErrorCode::CoordinatorNotAvailable | ErrorCode::OffsetNotAvailable) => {
                    clock.sleep(RETRY_WAIT).await
                }
                result => break result?,
            }
        };
        queue.check_open()?;
        let machine = SharePartition::load(&stored, &self.settings(), queue.now_ms());
        {
            let mut state = queue.state.lock();
            state.machine = Some(machine);
            state.state_epoch = stored.state_epoch;
        }
        queue.timer_due.notify_one();
        self.shares.metrics.loaded(clock.now() - began);
        Ok(())
    }

    /// `before` keeps the summary from before the first attempt, because a read replaces the stored leader epoch.
    async fn read_state(&self, before: &mut Option<ShareState>) -> Result<ShareState, ErrorCode> {
        let queue = &self.queue;
        let leader_epoch = self.queue.leader_epoch;
        if leader_epoch > 0 && before.is_none() {
            *before = Some(self.shares.state.summary(&queue.key).await.map_err(client_error)?);
        }
        let read = self.shares.state.read(&queue.key, leader_epoch).await;
        if matches!(read, Err(ErrorCode::InvalidRequest)) {
            queue.incidents.state_is_missing(queue);
        }
        let mut stored = ShareState { leader_epoch, ..read.map_err(client_error)? };
        queue.incidents.loaded(&queue.key, (stored.start_offset >= 0).then_some(stored.state_epoch));
        if stored.start_offset < 0 {
            stored.start_offset = self.reset_offset().await?;
            return Ok(stored);
        }
        if leader_epoch > 0 {
            // The read has fenced the previous leader, but its lease may still run.
            queue.clock().sleep(SUCCESSOR_WAIT).await;
        }
        let end = self.valid_end(&stored, before.as_ref())?;
        let Some(truncated) = stored.truncated(end) else { return Ok(stored) };
        let group = &queue.key.group_id;
        let topic = &queue.partition.topic;
        let partition = queue.key.partition;
        logging::warn!(
            %group, %topic, partition, start_offset = stored.start_offset, offset = end,
            "a share group was ahead of its partition, which may have lost records; the records from this offset on \
             are delivered as new ones"
        );
        self.replace_state(truncated).await.map_err(client_error)
    }

    /// The offset from which stored state cannot describe the records of this log.
    fn valid_end(&self, stored: &ShareState, before: Option<&ShareState>) -> Result<i64, ErrorCode> {
        let Queue { partition, leader_epoch, logs, .. } = &*self.queue;
        let (offsets, epoch_start) =
            partition.offsets_in_epoch(*leader_epoch).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        // The share coordinator of an earlier release stores leader epoch 0 with the offsets that an operator sets.
        let epoch_min = i32::from(!logs.metadata.current().features.has_weir_formats_2());
        let is_from_earlier_leader = before.is_some_and(|before| {
            before.state_epoch == stored.state_epoch
                && before.start_offset >= 0
                && (epoch_min..*leader_epoch).contains(&before.leader_epoch)
        });
        Ok(if is_from_earlier_leader { epoch_start.0 } else { offsets.log_end.0 })
    }

    /// A write cannot move the state backwards, so this initializes it again.
    async fn replace_state(&self, mut state: ShareState) -> Result<ShareState, ErrorCode> {
        let coordinator = &self.shares.state;
        let key = &self.queue.key;
        if state.start_offset == 0 {
            // With the same epoch, the request would count as a delayed copy of the group's first one.
            state.state_epoch = state.state_epoch.saturating_add(1);
        }
        coordinator.initialize(key, state.state_epoch, state.start_offset).await?;
        coordinator.read(key, state.leader_epoch).await?;
        coordinator.write(key, state.clone()).await?;
        Ok(state)
    }

    /// Applies `share.auto.offset.reset`.
    async fn reset_offset(&self) -> Result<i64, ErrorCode> {
        let found = match self.settings().offset_reset {
            OffsetReset::Earliest => self.find_offset(OffsetQuery::Earliest).await?,
            OffsetReset::Latest => self.find_offset(OffsetQuery::Latest).await?,
            OffsetReset::ByDuration { ms } => {
                // The end is read first, so that a record that arrives during the search is not skipped.
                let end = self.find_offset(OffsetQuery::Latest).await?;
                let since_ms = self.queue.clock().wall_ms().saturating_sub(ms).max(0);
                self.find_offset(OffsetQuery::At(since_ms)).await?.or(end)
            }
        };
        found.ok_or(ErrorCode::OffsetNotAvailable)
    }

    async fn find_offset(&self, query: OffsetQuery) -> Result<Option<i64>, ErrorCode> {
        let Queue { partition, logs, .. } = &*self.queue;
        let bytes_max = logs.settings(partition, &logs.metadata.current()).decompressed_record_bytes_max;
        let found = partition.find_offset(query, -1, Isolation::ReadUncommitted, bytes_max).await;
        Ok(found.map_err(|error| error.code())?.map(|found| found.offset.0))
    }
}
