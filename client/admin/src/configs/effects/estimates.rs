//! Measures how much of a topic a change deletes, and says which part it could not measure.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::Str;
use wire::client::NamedPartition;

use crate::client::Client;
use crate::offsets::{self, EARLIEST, LATEST};
use crate::replica_sizes::{self, ReplicaSize};
use crate::{AdminError, ErrorKind};

/// A broker that hangs must not block the change.
const WAIT_MAX: Duration = Duration::from_secs(3);
const NO_SIZES: &str =
    "a broker did not report its sizes, which needs the Describe permission on the cluster";

/// Records or bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Estimate {
    /// The sum over the partitions that were measured.
    amount: u64,
    /// Why other partitions were not.
    gap: Option<String>,
}

impl Estimate {
    fn failed(error: AdminError) -> Estimate {
        Estimate { amount: 0, gap: Some(error.into()) }
    }

    /// Adds the amount of one replica.
    fn add(&mut self, amount: Option<u64>) {
        match amount {
            Some(amount) => self.amount = self.amount.saturating_add(amount),
            None => _ = self.gap.get_or_insert_with(|| NO_SIZES.to_owned()),
        }
    }

    /// `rule` describes the deletion without an amount. None only if it is certain that nothing is deleted.
    pub(super) fn note(self, measured: impl Fn(u64) -> String, rule: &str) -> Option<String> {
        match (self.amount, self.gap) {
            (0, None) => None,
            (amount, None) => Some(measured(amount)),
            (0, Some(why)) => Some(format!("{rule}; the amount is unknown: {why}")),
            (amount, Some(why)) => {
                Some(format!("{}, and an unknown further amount: {why}", measured(amount)))
            }
        }
    }
}

pub(super) async fn in_time<T>(
    client: &Client,
    read: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, AdminError> {
    // Cancellation is safe: the requests only read or validate.
    let result = client.host.clock().timeout(client.timeout.min(WAIT_MAX), Box::pin(read)).await;
    result
        .unwrap_or_else(|_| Err(AdminError::new(ErrorKind::TimedOut, "the brokers did not respond in time")))
}

/// The partitions with their leaders, and an empty estimate that accounts for those without one.
async fn partitions(
    client: &Client,
    topic: &str,
) -> Result<(BTreeSet<(i32, NamedPartition)>, Estimate), AdminError> {
    let all = client.topics(&[topic.to_owned()]).await?.pop().unwrap_or_default().partitions;
    let online = all.iter().filter(|p| p.leader_id >= 0);
    let online: BTreeSet<_> = online.map(|p| (p.leader_id, (Str::from(topic), p.partition_index))).collect();
    let offline = all.len() - online.len();
    let gap = (offline > 0).then(|| format!("{offline} of {} partitions have no leader", all.len()));
    Ok((online, Estimate { amount: 0, gap }))
}

/// Counts the records that are older than `age_ms`.
pub(super) async fn older_than(client: &Client, topic: &str, age_ms: i64) -> Estimate {
    let count = async {
        let (online, mut estimate) = partitions(client, topic).await?;
        let keys: Vec<NamedPartition> = online.into_iter().map(|(_, key)| key).collect();
        let limit_ms = client.host.clock().wall_ms().saturating_sub(age_ms).max(0);
        let first = offsets::at(client, &keys, EARLIEST).await?;
        let end = offsets::at(client, &keys, LATEST).await?;
        let younger = offsets::at(client, &keys, limit_ms).await?;
        for (key, first) in first {
            // An offset of -1 means that all records are older.
            let until = younger.get(&key).filter(|offset| **offset >= 0).or(end.get(&key));
            estimate.add(until.map(|until| until.saturating_sub(first).max(0).unsigned_abs()));
        }
        Ok(estimate)
    };
    in_time(client, count).await.unwrap_or_else(Estimate::failed)
}

/// The total bytes by which partitions exceed `bytes_max`.
pub(super) async fn larger_than(client: &Client, topic: &str, bytes_max: u64) -> Estimate {
    of_leaders(client, topic, |size| size.total_bytes().saturating_sub(bytes_max)).await
}

/// The bytes that are only in the object store.
pub(super) async fn only_remote(client: &Client, topic: &str) -> Estimate {
    of_leaders(client, topic, |size| size.total_bytes().saturating_sub(size.local_bytes)).await
}

async fn of_leaders(client: &Client, topic: &str, bytes: impl Fn(&ReplicaSize) -> u64) -> Estimate {
    let measure = async {
        let (leaders, mut estimate) = partitions(client, topic).await?;
        let sizes = replica_sizes::read(client, &leaders).await;
        for leader in &leaders {
            if sizes.get(leader).is_some_and(|size| !size.is_known()) {
                estimate.gap.get_or_insert_with(|| "a leader cannot read the object store".to_owned());
            }
            estimate.add(sizes.get(leader).map(&bytes));
        }
        Ok(estimate)
    };
    in_time(client, measure).await.unwrap_or_else(Estimate::failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_estimate_of_zero_has_no_note() {
        let note = |amounts: &[Option<u64>]| {
            let mut estimate = Estimate::default();
            amounts.iter().for_each(|amount| estimate.add(*amount));
            estimate.note(|amount| format!("deletes {amount}"), "deletes some")
        };
        assert_eq!(note(&[Some(0)]), None);
        assert_eq!(note(&[Some(3), Some(4)]).unwrap(), "deletes 7");
        assert!(note(&[Some(0), None]).unwrap().starts_with("deletes some; the amount is unknown"));
        assert!(note(&[None, Some(3)]).unwrap().starts_with("deletes 3, and an unknown further amount"));
    }
}
