//! Ends hanging transactions, so that they do not block read_committed consumers for ever.
//!
//! Verification prevents most of them. They remain possible after an unclean election, after a power loss of all
//! replicas, or with verification disabled. Kafka leaves them to the operator.
//!
//! **Invariant:** a leader ends a transaction only if every coordinator has responded, and never against the decision
//! of the one that owns it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::{Producer, TopicPartition, TransactionOperation};
use futures_util::future::join_all;
use metadata::Image;
use protocol::config::Value;
use protocol::coordinator_keys::probes_by_leader;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use protocol::transaction_ending::Ending;
use protocol::{ErrorCode, InternalTopic, Str};
use replica::partition::{Partition, Role};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use storage::OpenTransaction;
use wire::client::ClientSecurity;

use super::{MarkerWriter, TransactionCoordinator};
use crate::coordinators::Marker;

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// As in Kafka, a transaction is late when it exceeds `transaction.max.timeout.ms` by this time.
const LATE_MARGIN: Duration = Duration::from_secs(300);
/// One query to the coordinators covers this many late transactions.
const TRANSACTIONS_PER_QUERY_MAX: usize = 1000;

/// The age from which an open transaction is late: its coordinator should have ended it.
pub fn late_age(logs: &LocalLogs) -> Duration {
    Duration::from_millis(logs.config.server.int("transaction.max.timeout.ms").max(0) as u64) + LATE_MARGIN
}

/// Runs until the broker stops.
pub async fn run(
    writer: &MarkerWriter,
    coordinator: &TransactionCoordinator,
    security: Option<ClientSecurity>,
) {
    let logs = &writer.logs;
    loop {
        logs.host.clock().sleep(CHECK_INTERVAL).await;
        let image = logs.metadata.current();
        if logs.configs(&image).value("weir.transaction.abort.hanging.enable") != Value::Boolean(true) {
            continue;
        }
        let check = Check { writer, coordinator, peers: Peers::new(logs, security.clone()) };
        // A partition shows only its oldest transaction. The next one may be late, too.
        let mut partitions = logs.replicas.all();
        while !partitions.is_empty() {
            let late: Vec<Late> =
                partitions.drain(..).filter_map(|partition| Late::of(logs, partition)).collect();
            for some in late.chunks(TRANSACTIONS_PER_QUERY_MAX) {
                partitions.extend(check.end(some).await);
            }
        }
    }
}

/// The leaders of `__transaction_state`, in partition order.
fn shard_leaders(image: &Image) -> Vec<i32> {
    let topic = image.topics.by_name(InternalTopic::TransactionState.name());
    topic.into_iter().flat_map(|topic| topic.partitions.values()).map(|partition| partition.leader).collect()
}

/// The oldest open transaction of a partition that this broker leads, if it is late.
struct Late {
    partition: Arc<Partition>,
    open: OpenTransaction,
}

impl Late {
    fn of(logs: &LocalLogs, partition: Arc<Partition>) -> Option<Late> {
        let (open, _) = partition.oldest_open_transaction().filter(|(_, age)| *age > late_age(logs))?;
        // The transactions of a copy belong to the coordinators of the mirror's source.
        let is_own = partition.role() == Role::Leader
            && logs.settings(&partition, &logs.metadata.current()).writes.mirror.is_none();
        is_own.then_some(Late { partition, open })
    }
}

/// What the coordinators know, by producer id. A broker that has just lost a shard may add a second, outdated state.
type States = BTreeMap<i64, Vec<TransactionState>>;

struct Check<'a> {
    writer: &'a MarkerWriter,
    coordinator: &'a TransactionCoordinator,
    peers: Peers,
}

impl Check<'_> {
    /// Ends those of the transactions that hang, and returns their partitions.
    async fn end(&self, late: &[Late]) -> Vec<Arc<Partition>> {
        let producer_ids = Arc::new(late.iter().map(|late| late.open.producer_id).collect());
        let Some(states) = self.states(&producer_ids).await else { return Vec::new() };
        let mut commits = Vec::new();
        for Late { partition, open } in late {
            let key = (partition.topic.clone(), partition.id.partition);
            let Some(is_commit) = decide(&states, open.producer_id, &key) else { continue };
            let marker = Marker {
                producer: Producer { id: open.producer_id, epoch: open.epoch },
                is_commit,
                decided_ms: None,
                coordinator_epoch: open.coordinator_epoch.max(0),
                transaction_version: 0,
                only_for: Some(*open),
            };
            let committed = self.writer.append(marker, &[key]).await;
            commits.push(async move {
                (committed.await == [ErrorCode::None]).then(|| {
                    logging::warn!(
                        producer_id = open.producer_id,
                        topic = %partition.topic,
                        partition = partition.id.partition,
                        first_offset = %open.first_offset,
                        result = if is_commit { "commit" } else { "abort" },
                        "ended a hanging transaction (weir.transaction.abort.hanging.enable)"
                    );
                    Arc::clone(partition)
                })
            });
        }
        join_all(commits).await.into_iter().flatten().collect()
    }

    /// None unless every coordinator has responded without an error.
    async fn states(&self, producer_ids: &Arc<BTreeSet<i64>>) -> Option<States> {
        let mut states = States::new();
        for (broker, probes) in probes_by_leader(&shard_leaders(&self.writer.logs.metadata.current())) {
            // A broker lists only the shards that it runs, and the local metadata may be outdated.
            self.check_runs_shards(broker, &probes).await?;
            let ids = self.list(broker, producer_ids).await?;
            self.check_runs_shards(broker, &probes).await?;
            for state in self.describe(broker, ids).await? {
                if state.error_code != ErrorCode::None.code() {
                    return None;
                }
                states.entry(state.producer_id).or_default().push(state);
            }
        }
        Some(states)
    }

    async fn check_runs_shards(&self, broker: i32, probes: &[Str]) -> Option<()> {
        let from_shard = [ErrorCode::None.code(), ErrorCode::TransactionalIdNotFound.code()];
        let states = self.describe(broker, probes.to_vec()).await?;
        states.iter().all(|state| from_shard.contains(&state.error_code)).then_some(())
    }

    /// The transactional ids of the producers at one broker. None if it has not responded.
    async fn list(&self, broker: i32, producer_ids: &Arc<BTreeSet<i64>>) -> Option<Vec<Str>> {
        let mut listed = Vec::new();
        if broker == self.writer.logs.config.node_id {
            let list = |ticket| {
                let producer_ids = Arc::clone(producer_ids);
                TransactionOperation::List { states: Vec::new(), producer_ids, duration_ms: -1, ticket }
            };
            for pending in self.coordinator.submit_to_all(list).ok()? {
                listed.extend(pending.await.ok()?);
            }
        } else {
            let producer_id_filters = producer_ids.iter().copied().collect();
            let request = ListTransactionsRequest { producer_id_filters, ..Default::default() };
            let response = self.peers.call(broker, &request).await.ok();
            listed =
                response.filter(|response| response.error_code == ErrorCode::None.code())?.transaction_states;
        }
        Some(listed.into_iter().map(|state| state.transactional_id).collect())
    }

    async fn describe(&self, broker: i32, transactional_ids: Vec<Str>) -> Option<Vec<TransactionState>> {
        if broker != self.writer.logs.config.node_id {
            let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
            return Some(self.peers.call(broker, &request).await.ok()?.transaction_states);
        }
        let mut states = Vec::new();
        for id in transactional_ids {
            let describe = |ticket| TransactionOperation::Describe(id.clone(), ticket);
            states.push(self.coordinator.submit(&id, describe).ok()?.await.ok()?);
        }
        Some(states)
    }
}

/// Whether a late transaction is committed, aborted, or left to its coordinator (None). A coordinator that has decided
/// may be unable to deliver its marker, for example because it cannot reach this broker.
fn decide(states: &States, producer_id: i64, partition: &TopicPartition) -> Option<bool> {
    match states.get(&producer_id).into_iter().flatten().find_map(|state| Ending::of(state, partition)) {
        Some(Ending::Commit) => Some(true),
        Some(Ending::Abort) | None => Some(false),
        Some(Ending::Undecided) => None,
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_transactions_response::TopicData;

    use super::*;

    #[test]
    fn a_late_transaction_ends_as_its_coordinator_has_decided() {
        let key = (Str::from_static("orders"), 1);
        let state = |name: &'static str, index| TransactionState {
            transaction_state: Str::from_static(name),
            topics: vec![TopicData { topic: key.0.clone(), partitions: vec![index], ..Default::default() }],
            ..Default::default()
        };
        // Another producer commits in the same partition.
        let with = |own| decide(&[(6, vec![state("PrepareCommit", 1)]), (7, own)].into(), 7, &key);
        assert_eq!(with(vec![]), Some(false));
        assert_eq!(with(vec![state("Ongoing", 1)]), None);
        assert_eq!(with(vec![state("OfALaterRelease", 1)]), None);
        assert_eq!(with(vec![state("PrepareCommit", 1)]), Some(true));
        assert_eq!(with(vec![state("PrepareAbort", 1)]), Some(false));
        assert_eq!(with(vec![state("PrepareCommit", 2)]), Some(false));
        assert_eq!(with(vec![state("CompleteCommit", 1), state("Ongoing", 1)]), None);
    }
}
