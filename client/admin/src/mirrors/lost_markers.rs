//! Completes transactions whose commit marker was copied to only some partitions before the source was lost.
//!
//! ```text
//!   orders-0   records, epoch 7   commit marker, epoch 8
//!   orders-1   records, epoch 7                            gets a commit marker, too
//! ```
//!
//! With transaction version 2, the epoch identifies a transaction. With version 1, many transactions share an epoch,
//! and nothing in the logs relates a marker to the records of another partition. Those transactions are left open.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use protocol::batch::{Batch, batches};
use protocol::messages::describe_producers_response::ProducerState;
pub use wire::client::saved::is_commit;
use wire::client::{FetchOptions, NamedPartition};

use super::Ends;
use super::transactions::{Producers, some_of};
use crate::AdminError;
use crate::client::Client;
use crate::offsets::EARLIEST;
use crate::transactions::open::write_marker;

/// Applications are down during the search.
const SEARCH_WITHIN: Duration = Duration::from_secs(30);
/// The search starts with this many offsets at the end of each log, and then widens.
pub(super) const FIRST_OFFSETS: i64 = 1_000;

/// A producer id and the epoch of the transaction's records.
type Transaction = (i64, i32);

/// Commits the open transactions that another partition proves to be committed. Returns notes for the user.
pub async fn complete(
    client: &Client,
    producers: &Producers,
    ends: &Ends,
) -> Result<Vec<String>, AdminError> {
    let mut outcomes = BTreeMap::new();
    // Cancellation is safe: the outcomes that were found so far are correct.
    let searched =
        client.host.clock().timeout(SEARCH_WITHIN, search(client, producers, ends, &mut outcomes)).await;
    searched.unwrap_or(Ok(()))?;
    let (mut committed, mut unknown) = (BTreeSet::new(), BTreeSet::new());
    for (partition, state) in producers.open() {
        match outcomes.get(&(state.producer_id, state.producer_epoch)) {
            Some(true) => {
                write_marker(client, partition, state, true).await?;
                committed.insert(place(partition, state));
            }
            // With version 1, an abort that raises the epoch may belong to a later transaction.
            Some(false) | None => drop(unknown.insert(place(partition, state))),
        }
    }
    let notes = [
        ("open transactions were committed, because other partitions have their commit markers", committed),
        (
            "open transactions were aborted, although the source may have committed them in other partitions",
            unknown,
        ),
    ];
    let notes = notes.into_iter().filter(|(_, places)| !places.is_empty());
    Ok(notes.map(|(what, places)| format!("{what}: {}", some_of(places))).collect())
}

pub(super) fn place((topic, index): &NamedPartition, state: &ProducerState) -> String {
    format!(
        "producer {} from offset {} of {topic}-{index}",
        state.producer_id, state.current_txn_start_offset
    )
}

/// Searches the partitions in which the producer of an open transaction has a newer epoch.
async fn search(
    client: &Client,
    producers: &Producers,
    ends: &Ends,
    outcomes: &mut BTreeMap<Transaction, bool>,
) -> Result<(), AdminError> {
    let open: BTreeSet<Transaction> =
        producers.open().map(|(_, state)| (state.producer_id, state.producer_epoch)).collect();
    let mut remaining: BTreeMap<&NamedPartition, BTreeSet<Transaction>> = BTreeMap::new();
    for ((id, partition), state) in &producers.0 {
        remaining
            .entry(partition)
            .or_default()
            .extend(open.range((*id, i32::MIN)..(*id, state.producer_epoch)));
    }
    let mut offsets = FIRST_OFFSETS;
    while !remaining.is_empty() {
        for (partition, mut wanted) in std::mem::take(&mut remaining) {
            wanted.retain(|transaction| !outcomes.contains_key(transaction));
            let Some(end) = ends.get(partition).filter(|_| !wanted.is_empty()) else { continue };
            let start = client.cluster.offset_for(&partition.0, partition.1, EARLIEST).await?;
            let from = start.max(end - offsets);
            let mut scan = Scan::default();
            read(client, partition, from..*end, |batch| scan.visit(batch, &wanted)).await?;
            outcomes.append(&mut scan.outcomes);
            // Epochs only increase, so the transaction cannot precede a batch with an older epoch.
            wanted.retain(|(id, epoch)| scan.first_epochs.get(id).is_none_or(|first| first > epoch));
            if from > start {
                remaining.insert(partition, wanted);
            }
        }
        offsets = offsets.saturating_mul(8);
    }
    Ok(())
}

pub(super) async fn read(
    client: &Client,
    (topic, index): &NamedPartition,
    mut offsets: Range<i64>,
    mut visit: impl FnMut(&Batch),
) -> Result<(), AdminError> {
    while !offsets.is_empty() {
        let from = offsets.start;
        let fetched = client.cluster.fetch_existing(topic, *index, from, FetchOptions::default()).await?;
        for batch in batches(fetched.records.to_bytes().unwrap_or_default()).map_while(Result::ok) {
            offsets.start = batch.header.next_offset().0;
            visit(&batch);
        }
        if offsets.start <= from {
            break;
        }
    }
    Ok(())
}

/// The findings in consecutive batches of one partition.
#[derive(Default)]
struct Scan {
    first_epochs: BTreeMap<i64, i32>,
    /// The epoch of each producer's records that have no marker yet.
    open_epochs: BTreeMap<i64, i32>,
    outcomes: BTreeMap<Transaction, bool>,
}

impl Scan {
    fn visit(&mut self, batch: &Batch, wanted: &BTreeSet<Transaction>) {
        let (id, epoch) = (batch.header.producer_id.0, i32::from(batch.header.producer_epoch));
        if wanted.range((id, i32::MIN)..=(id, i32::MAX)).next().is_none() {
            return;
        }
        self.first_epochs.entry(id).or_insert(epoch);
        if !batch.header.is_control() {
            self.open_epochs.insert(id, epoch);
        } else if self.open_epochs.remove(&id) == Some(epoch - 1) && wanted.contains(&(id, epoch - 1)) {
            self.outcomes.extend(is_commit(batch).map(|is_commit| ((id, epoch - 1), is_commit)));
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, end_transaction_batch};
    use protocol::ids::ProducerId;

    use super::*;

    #[test]
    fn only_a_marker_that_raises_the_epoch_of_its_records_proves_a_commit() {
        let producer_id = ProducerId(3);
        let records = |producer_epoch| {
            let options =
                BatchOptions { transactional: true, producer_id, producer_epoch, ..Default::default() };
            let mut batch = BatchBuilder::new(options);
            batch.append(0, None, Some(b"v"), &[]);
            batch.finish()
        };
        let marker = |is_commit, epoch| end_transaction_batch(is_commit, producer_id, epoch, 0, 0);
        let is_proven = |log: &[Batch]| {
            let mut scan = Scan::default();
            log.iter().for_each(|batch| scan.visit(batch, &BTreeSet::from([(3, 7)])));
            scan.outcomes.get(&(3, 7)) == Some(&true)
        };
        assert!(is_proven(&[records(7), marker(true, 8), records(8), marker(false, 9)]));
        assert!(!is_proven(&[records(7), marker(false, 8), records(8), marker(true, 9)]));
        assert!(!is_proven(&[records(7), marker(true, 7), marker(true, 8)]), "transaction version 1");
    }
}
