//! Reports the transactions that block read_committed consumers, as metrics and as warnings.
//!
//! Only the oldest open transaction of a partition matters, because it holds the last stable offset. The leader reports
//! it. Ordinary transactions end before they get a series or a warning.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordination::transactions::hanging::late_age;
use metrics::exposition::{Pages, ReaderGone};
use metrics::names;
use protocol::ids::{Offset, PartitionId};
use replica::partition::{Partition, Role};
use replica::replication::local_logs::LocalLogs;
use storage::OpenTransaction;

/// The default `transaction.timeout.ms` of producers.
const SERIES_FROM: Duration = Duration::from_secs(60);
const SERIES_MAX: usize = 100;
const WARNING_FROM: Duration = Duration::from_secs(300);
/// The number of warnings in one check. Later checks report the remaining producers.
const WARNINGS_MAX: usize = 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

struct Blocker {
    partition: Arc<Partition>,
    transaction: OpenTransaction,
    age: Duration,
}

impl Blocker {
    fn key(&self) -> (PartitionId, Offset) {
        (self.partition.id, self.transaction.first_offset)
    }
}

/// The oldest open transaction of each partition that this broker leads, oldest first.
fn blockers(logs: &LocalLogs) -> Vec<Blocker> {
    let blocker = |partition: Arc<Partition>| {
        let (transaction, age) = partition.oldest_open_transaction()?;
        (partition.role() == Role::Leader).then_some(Blocker { partition, transaction, age })
    };
    let mut all: Vec<Blocker> = logs.replicas.all().into_iter().filter_map(blocker).collect();
    all.sort_by_key(|blocker| Reverse(blocker.age));
    all
}

/// The partitions whose readers have waited for a transaction for a long time, with that time, longest first.
pub(super) fn blocked_partitions(logs: &LocalLogs) -> impl Iterator<Item = (Arc<Partition>, Duration)> {
    let old = blockers(logs).into_iter().take_while(|blocker| blocker.age >= SERIES_FROM);
    old.map(|blocker| (blocker.partition, blocker.age))
}

pub(super) async fn write(logs: &LocalLogs, pages: &mut Pages) -> Result<(), ReaderGone> {
    let all = blockers(logs);
    let late = late_age(logs);
    pages.fixed.single(&names::LATE_TRANSACTIONS, all.partition_point(|blocker| blocker.age > late) as f64);
    pages
        .fixed
        .single(&names::OLDEST_TRANSACTION, all.first().map_or(0.0, |oldest| oldest.age.as_secs_f64()));
    pages.family(&names::BLOCKING_TRANSACTION);
    for Blocker { partition, transaction, age } in all.iter().take(SERIES_MAX) {
        if *age < SERIES_FROM {
            break;
        }
        let (index, producer) = (partition.id.partition.to_string(), transaction.producer_id.to_string());
        let labels = [("partition", index.as_str()), ("producer_id", &producer), ("topic", &partition.topic)];
        pages.sample(&labels, age.as_secs_f64());
        pages.turn().await?;
    }
    Ok(())
}

/// Warns once about each transaction that stays open. Runs until the broker stops.
pub(crate) async fn watch(logs: &LocalLogs) {
    let mut reported = BTreeSet::new();
    loop {
        logs.host.clock().sleep(CHECK_INTERVAL).await;
        warn(logs, &mut reported);
    }
}

/// Logs one line for each producer with old transactions that are not in `reported`. Returns the number of lines.
pub(crate) fn warn(logs: &LocalLogs, reported: &mut BTreeSet<(PartitionId, Offset)>) -> usize {
    let before = std::mem::take(reported);
    let mut by_producer: BTreeMap<i64, Vec<Blocker>> = BTreeMap::new();
    for blocker in blockers(logs).into_iter().take_while(|blocker| blocker.age >= WARNING_FROM) {
        let producer_id = blocker.transaction.producer_id;
        if before.contains(&blocker.key()) {
            reported.insert(blocker.key());
        } else if by_producer.len() < WARNINGS_MAX || by_producer.contains_key(&producer_id) {
            reported.insert(blocker.key());
            by_producer.entry(producer_id).or_default().push(blocker);
        }
    }
    for (producer_id, blocked) in &by_producer {
        let Blocker { partition, transaction, age } = &blocked[0];
        logging::warn!(
            producer_id,
            producer_epoch = transaction.epoch,
            topic = %partition.topic,
            partition = partition.id.partition,
            first_offset = %transaction.first_offset,
            open_seconds = age.as_secs(),
            other_partitions = blocked.len() - 1,
            "an open transaction blocks read_committed consumers; `weir transaction list` shows its \
             transactional id"
        );
    }
    by_producer.len()
}
