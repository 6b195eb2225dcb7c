//! The steps of a switchover and a fail-over that concern transactions. Every broker performs its part of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::coordinators::{locate, response_of};
use coordinator::TransactionOperation;
use futures_util::future::join_all;
use metadata::Image;
use metadata::pair::calls::Cut;
use mirrors::local_copy::{self, MirrorError, SavedEnd};
use protocol::ids::{Offset, PartitionId};
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use protocol::{ErrorCode, InternalTopic, Str};
use replica::cluster::auto_creation::Requester;
use wire::client::{ClusterError, Node};

use crate::broker::Broker;

const TOPIC: InternalTopic = InternalTopic::TransactionState;
const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// Why a step is not complete. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("cannot read the transactional ids of the primary: {0}")]
    Primary(#[from] ClusterError),
    #[error("a transaction coordinator is not ready: {0}")]
    Coordinator(ErrorCode),
    #[error("cannot cut a log: {0}")]
    Cut(#[from] MirrorError),
    #[error("the followers of topic {0} have not removed the cut records yet")]
    Followers(Str),
}

impl Broker {
    /// Names a transaction of this broker's coordinator that has not ended.
    pub async fn transactions_obstacle(&self) -> Option<String> {
        let list = |ticket| TransactionOperation::List {
            states: OPEN_STATES.map(Str::from_static).to_vec(),
            producer_ids: Arc::default(),
            duration_ms: -1,
            ticket,
        };
        let shards = self.transactions.partitions().into_iter();
        let pending: Vec<_> =
            shards.map(|shard| response_of(self.transactions.submit_to_shard(shard, list))).collect();
        join_all(pending).await.into_iter().find_map(|listed| match listed {
            Ok(open) => open
                .first()
                .map(|it| format!("the transaction of {:?} has not ended", it.transactional_id.as_str())),
            Err(error) => Some(StepError::Coordinator(error).to_string()),
        })
    }

    /// Replaces the transactional ids of this standby with those of the primary.
    pub async fn copy_transactional_ids(&self) -> Result<(), StepError> {
        let primary = self.mirrors.partner_link().ok_or(ClusterError::NoBootstrap)?;
        let metadata = primary.refresh(Some(&[Str::from_static(TOPIC.name())])).await?;
        if metadata.topics.iter().all(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code()) {
            return self.forget_transactional_ids().await;
        }
        let image = self.metadata.applied();
        let nodes: Vec<Node> = metadata.brokers.iter().filter_map(|it| primary.broker(it.node_id)).collect();
        let calls: Vec<_> = nodes.iter().map(|node| self.describe_own_ids(&image, node)).collect();
        let mut by_shard: BTreeMap<i32, Vec<TransactionState>> = BTreeMap::new();
        for described in join_all(calls).await {
            for state in described? {
                let Some(location) = locate(&image, TOPIC, &state.transactional_id) else {
                    self.auto_creation.start(&Requester::Broker, vec![Str::from_static(TOPIC.name())]);
                    return Err(StepError::Coordinator(ErrorCode::CoordinatorNotAvailable));
                };
                by_shard.entry(location.partition).or_default().push(state);
            }
        }
        self.replace_ids(&image, by_shard).await
    }

    /// After a fail-over, every transactional producer needs a new producer id.
    pub async fn forget_transactional_ids(&self) -> Result<(), StepError> {
        self.replace_ids(&self.metadata.applied(), BTreeMap::new()).await
    }

    /// The ids of one broker of the primary, except those that another broker coordinates here.
    async fn describe_own_ids(
        &self,
        image: &Image,
        node: &Node,
    ) -> Result<Vec<TransactionState>, ClusterError> {
        let listed = node.call(&ListTransactionsRequest::default()).await?;
        ClusterError::check(|| node.name().to_owned(), listed.error_code, None)?;
        let mut transactional_ids: Vec<Str> =
            listed.transaction_states.into_iter().map(|it| it.transactional_id).collect();
        transactional_ids
            .retain(|id| locate(image, TOPIC, id).is_none_or(|it| it.leader == self.config.node_id));
        if transactional_ids.is_empty() {
            return Ok(Vec::new());
        }
        let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
        let states = node.call(&request).await?.transaction_states;
        states
            .iter()
            .try_for_each(|it| ClusterError::check(|| node.name().to_owned(), it.error_code, None))?;
        Ok(states)
    }

    async fn replace_ids(
        &self,
        image: &Image,
        mut by_shard: BTreeMap<i32, Vec<TransactionState>>,
    ) -> Result<(), StepError> {
        let Some(topic) = image.topics.by_name(TOPIC.name()) else { return Ok(()) };
        let mut pending = Vec::new();
        for (shard, _) in topic.partitions.iter().filter(|(_, it)| it.leader == self.config.node_id) {
            let states = by_shard.remove(shard).unwrap_or_default();
            let replace = |ticket| TransactionOperation::Replace(states, ticket);
            pending.push(response_of(self.transactions.submit_to_shard(*shard, replace)));
        }
        join_all(pending).await.into_iter().try_for_each(Result::flatten).map_err(StepError::Coordinator)
    }

    /// Cuts the frozen copies that this broker leads. Succeeds when their followers have done the same.
    pub async fn cut_frozen_copies(&self, cuts: &[Cut]) -> Result<(), StepError> {
        let image = self.metadata.applied();
        let floor = image.configs.pair().map_or(0, |pair| pair.epoch_floor);
        for cut in cuts {
            let id = image
                .topics
                .id(&cut.topic)
                .map(|topic_id| PartitionId { topic_id, partition: cut.partition });
            let Some(partition) = id.and_then(|id| self.replicas.find(id)) else { continue };
            let Some((_, leader_epoch)) = local_copy::mirror_of(&partition) else { continue };
            let epochs =
                partition.query_log(|log| log.leader_epochs().to_vec()).await.map_err(MirrorError::from)?;
            let has_new_markers = epochs.iter().any(|(epoch, start)| *epoch >= floor && *start == cut.from);
            if partition.offsets().log_end.0 > cut.from && !has_new_markers {
                let saved = SavedEnd {
                    leader_epoch,
                    from: Offset(cut.from),
                    end: Offset(cut.end),
                    commits: cut.commits.clone(),
                };
                local_copy::cut_saved(&partition, saved, self.host.clock().latest_ms()).await?;
            }
        }
        let waiting = self.replicas.all().into_iter().find(|partition| partition.awaits_followers());
        waiting.map_or(Ok(()), |partition| Err(StepError::Followers(partition.topic.clone())))
    }
}
