//! Metrics of the share sessions and share-partitions on this broker.

use coordination::share_partitions::{Queue, SharePartitions};
use coordinator::share_partition::SharePartition;
use metrics::exposition::{Pages, ReaderGone};
use metrics::names::{self, Name};

type Selector = fn(&Queue, &SharePartition) -> i64;

const BY_PARTITION: [(&Name, Selector); 4] = [
    (&names::SHARE_LOCK_TIMEOUTS, |queue, _| queue.lock_timeouts.get() as i64),
    (&names::SHARE_IN_FLIGHT_RECORDS, |_, machine| machine.end_offset() - machine.start_offset()),
    (&names::SHARE_IN_FLIGHT_RANGES, |_, machine| machine.in_flight().count() as i64),
    (&names::DEAD_LETTERS_PENDING, |_, machine| {
        machine.dead_letters().map(|letters| letters.offsets.end - letters.offsets.start).sum()
    }),
];

pub(super) async fn write(shares: &SharePartitions, pages: &mut Pages) -> Result<(), ReaderGone> {
    let (sessions, partitions) = shares.sessions.counts();
    pages.fixed.single(&names::SHARE_SESSIONS, sessions as f64);
    pages.fixed.single(&names::SHARE_SESSION_PARTITIONS, partitions as f64);
    let mut queues = shares.all();
    queues.retain(|queue| queue.check_open().is_ok());
    for (name, value) in BY_PARTITION {
        pages.family(name);
        for queue in &queues {
            let Some(value) = queue.inspect(|machine| value(queue, machine)) else { continue };
            let (group, partition) = (queue.key.group_id.as_str(), queue.key.partition.to_string());
            pages.sample(
                &[("group", group), ("partition", &partition), ("topic", &queue.partition.topic)],
                value as f64,
            );
            pages.turn().await?;
        }
    }
    Ok(())
}
