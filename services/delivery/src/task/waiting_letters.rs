//! Counts the dead letters that were neither sent again nor dismissed: those after the offsets of the group for resends.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use protocol::Uuid;
use wire::client::{EARLIEST, LATEST};

use super::journal::Journal;
use super::lanes::{Lanes, Scope};
use super::ledger::{Input, Progress};
use super::shared::Shared;
use super::source::{Source, offsets_at};
use super::{TaskError, describe, letters};

const TICK: Duration = Duration::from_millis(500);
/// For the letters of other tasks, and for retention.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// How often the offsets are committed again, so that they do not expire. A resend does that itself.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3600);
/// How much one round reads. Beyond that, each offset counts as a letter, also that of a marker.
const ROUND_BYTES_MAX: usize = 64 << 20;
const STEP_BYTES: usize = 256 << 10;

#[derive(Default)]
struct Counter {
    topic_id: Uuid,
    /// By partition: the offsets that are counted, and their letters.
    counted: BTreeMap<i32, (Range<i64>, u64)>,
    /// Usually the owner lacks the permissions for the letters, which only a resend needs. Each further refusal would be
    /// audited, so the offsets count as letters until the task restarts, as it does for a resend or a dismissal.
    is_unreadable: bool,
}

/// It never returns.
pub(super) async fn watch(task: &Shared, has_resend: bool) {
    let clock = task.kafka.host.clock();
    let input = Input::letters(&task.definition);
    let mut counter = Counter::default();
    let mut own_letters = 0;
    let mut count_at = clock.now();
    let mut refresh_at = clock.now();
    loop {
        if clock.now() >= count_at {
            if let Ok(count) = Box::pin(counter.count(task, &input)).await {
                task.status.send_modify(|status| status.waiting_dead_letters = count);
            }
            count_at = clock.now() + COUNT_INTERVAL;
        }
        if clock.now() >= refresh_at && !has_resend {
            refresh_at = clock.now() + REFRESH_INTERVAL;
            // A failure must not stop the delivery, and the offsets outlast many attempts.
            if let Err(error) = Box::pin(refresh(task, &input)).await {
                tracing::debug!(
                    target: super::runner::LOG_TARGET,
                    group = input.group,
                    error = ?error.to_string(),
                    "cannot refresh offsets"
                );
            }
        }
        let written = task.status.borrow().dead_letters;
        if std::mem::replace(&mut own_letters, written) != written {
            count_at = clock.now();
        }
        clock.sleep(TICK).await;
    }
}

async fn refresh(task: &Shared, input: &Input) -> Result<(), TaskError> {
    if task.kafka.cluster.committed_offsets(&input.group.as_str().into()).await?.is_empty() {
        return Ok(());
    }
    let session = Journal::new(&task.kafka, &input.group, 0).open().await?;
    if let Some(progress) = Lanes::read(&task.kafka, input, Scope::All).await?.progress(0) {
        session.commit(progress.changes_from(&Progress::default(), &input.topic)).await?;
    }
    Ok(())
}

impl Counter {
    async fn count(&mut self, task: &Shared, input: &Input) -> Result<u64, TaskError> {
        let (topic_id, partitions) = describe(&task.kafka, &input.topic).await?;
        if topic_id != self.topic_id {
            *self = Counter { topic_id, ..Counter::default() };
        }
        let starts = offsets_at(&task.kafka, &input.topic, 0..partitions, EARLIEST).await?;
        let ends = offsets_at(&task.kafka, &input.topic, 0..partitions, LATEST).await?;
        if starts == ends {
            return Ok(0);
        }
        if !self.is_unreadable {
            match self.read(task, input, &starts, &ends).await {
                Err(TaskError::Stopped(_)) => self.is_unreadable = true,
                result => return result,
            }
        }
        Ok(ends.iter().map(|(partition, end)| (end - starts[partition]).max(0).unsigned_abs()).sum())
    }

    /// Reads only the letters that are new since the last round.
    async fn read(
        &mut self,
        task: &Shared,
        input: &Input,
        starts: &BTreeMap<i32, i64>,
        ends: &BTreeMap<i32, i64>,
    ) -> Result<u64, TaskError> {
        let Progress { header, offsets: handled, .. } =
            Lanes::read(&task.kafka, input, Scope::Overview).await?.progress(0).unwrap_or_default();
        task.status.send_modify(|status| status.overflowed_in_resends = header.overflowed.fields);
        let mut read_bytes = 0;
        for (&partition, &end) in ends {
            let start = starts[&partition].max(handled.get(&partition).copied().unwrap_or(0));
            let (offsets, count) = self.counted.entry(partition).or_default();
            if offsets.start != start {
                *offsets = start..start;
                *count = 0;
            }
            let mut source =
                Source::of_range(&task.kafka, (&input.topic, self.topic_id), partition, offsets.end..end);
            while offsets.end < end && read_bytes < ROUND_BYTES_MAX {
                let read = source.read_some(usize::MAX, STEP_BYTES).await?;
                *count += read.records.iter().filter_map(|it| letters::topic_of(&task.definition, it)).count()
                    as u64;
                offsets.end = read.ends.get(&partition).copied().unwrap_or(end);
                read_bytes += read.bytes;
            }
            *count += (end - offsets.end).max(0).unsigned_abs();
            offsets.end = offsets.end.max(end);
        }
        Ok(self.counted.values().map(|(_, count)| count).sum())
    }
}
