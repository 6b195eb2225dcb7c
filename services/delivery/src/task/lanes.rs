//! Reads the stored progress of a topic's lanes.

use std::collections::BTreeMap;
use std::time::Duration;

use client::consumer::{Connections, Positions, fetch_committed};
use metadata::deliveries::TASKS_MAX;
use protocol::{Str, Uuid};

use super::ledger::{Header, Input, Metadata, Progress};
use super::{TaskError, describe};

const ATTEMPTS_MAX: usize = 6;
const RETRY_WAIT: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// All lanes, perhaps without their latest transactions. It does not wait for other tasks.
    Overview,
    All,
    /// One lane, if the topic is divided as in this header.
    Lane(u32, &'a Header),
}

pub(super) struct Lanes {
    pub(super) topic_id: Uuid,
    pub(super) partitions: i32,
    found: BTreeMap<i32, (i64, Metadata)>,
}

impl Lanes {
    pub(super) async fn read(
        kafka: &Connections,
        input: &Input,
        scope: Scope<'_>,
    ) -> Result<Lanes, TaskError> {
        let mut attempts = 1;
        loop {
            // The group's coordinator may still be applying the last transaction.
            match Box::pin(Lanes::read_once(kafka, input, scope)).await {
                Err(TaskError::Unavailable(_)) if attempts < ATTEMPTS_MAX => attempts += 1,
                result => return result,
            }
            kafka.host.clock().sleep(RETRY_WAIT).await;
        }
    }

    async fn read_once(kafka: &Connections, input: &Input, scope: Scope<'_>) -> Result<Lanes, TaskError> {
        let (topic_id, partitions) = describe(kafka, &input.topic).await?;
        let indexes: Vec<i32> = match scope {
            Scope::Lane(lane, header) => header.partitions_of(lane, partitions).collect(),
            Scope::Overview | Scope::All => (0..partitions).collect(),
        };
        let topic = Str::from(input.topic.as_str());
        let wanted = indexes.into_iter().map(|index| ((topic.clone(), index), topic_id)).collect();
        let is_stable = !matches!(scope, Scope::Overview);
        let mut lanes = Lanes { topic_id, partitions, found: BTreeMap::new() };
        for ((_, index), it) in
            fetch_committed(kafka, &input.group.as_str().into(), &wanted, is_stable).await?
        {
            let mut metadata: Metadata = serde_json::from_str(&it.metadata).unwrap_or_default();
            let is_valid = |it: &Header| it.tasks <= TASKS_MAX && (1..=it.tasks).contains(&it.lane_count());
            metadata.header.take_if(|header| header.topic_id != topic_id.0 || !is_valid(header));
            lanes.found.insert(index, (it.offset, metadata));
        }
        if lanes.headers().any(|header| header.partitions > partitions) {
            return Err(TaskError::Unavailable("the metadata of a broker lacks partitions".to_owned()));
        }
        Ok(lanes)
    }

    fn headers(&self) -> impl Iterator<Item = &Header> {
        self.found.values().filter_map(|(_, metadata)| metadata.header.as_ref())
    }

    pub(super) fn has_any(&self) -> bool {
        self.headers().next().is_some()
    }

    /// Fails if a later version of the definition has started.
    pub(super) fn check_version(&self, version: u64) -> Result<(), TaskError> {
        if self.headers().any(|header| header.version > version) { Err(TaskError::Fenced) } else { Ok(()) }
    }

    /// None if offsets are missing, or belong to an earlier topic with this name.
    pub(super) fn progress(&self, lane: u32) -> Option<Progress> {
        let header = self.found.get(&(lane as i32))?.1.header.as_ref()?;
        let mut progress = Progress { header: header.clone(), ..Progress::default() };
        for partition in header.partitions_of(lane, header.partitions) {
            let (offset, metadata) = self.found.get(&partition)?;
            progress.offsets.insert(partition, *offset);
            progress.ends.extend(metadata.end.map(|end| (partition, end)));
            progress.stops.extend(metadata.stop.clone().map(|stop| (partition, stop)));
            progress.errors.extend(metadata.function_error.clone().map(|error| (partition, error)));
        }
        Some(progress)
    }

    /// The offsets of one lane of `all`, which replaces these lanes. The overflowed fields of each go to one new lane.
    pub(super) fn successor(&self, all: &Progress, lane: u32, topic: &str) -> Positions {
        let mut own = Progress { header: all.header.clone(), ..Progress::default() };
        for partition in all.header.partitions_of(lane, all.header.partitions) {
            own.offsets.insert(partition, all.offsets.get(&partition).copied().unwrap_or(0));
            own.stops.extend(all.stops.get(&partition).map(|stop| (partition, stop.clone())));
            if let Some((_, Metadata { header: Some(former), .. })) = self.found.get(&partition) {
                let sum = &mut own.header.overflowed;
                sum.version = sum.version.max(former.overflowed.version);
                former.overflowed.fields.iter().for_each(|it| it.clone().add_to(&mut sum.fields));
            }
        }
        own.header.limit_overflowed();
        own.changes_from(&Progress::default(), topic)
    }
}
