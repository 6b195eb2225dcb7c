//! Commits the output of one partition together with its offset.
//!
//! **Invariant:** the offset is read after the transactional id has fenced all earlier owners. Results therefore appear
//! once even if two members believe that they own the partition.

use std::collections::BTreeSet;
use std::time::Duration;

use client::consumer::{Connections, fetch_committed};
use client::producer::{OffsetCommitter, Producer, ProducerOptions, TransactionOptions};
use protocol::{Str, Uuid};
use wire::client::NamedPartition;

use super::track::Mark;
use crate::function::writer::{Outgoing, Writer, producer_options};
use crate::task::TaskError;
use crate::task::ledger::position;

/// No transaction is open during a call of the handler.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Transactions {
    producer: Producer,
    committer: OffsetCommitter,
    partition: NamedPartition,
}

impl Transactions {
    /// Also returns the committed offset.
    pub(super) async fn open(
        kafka: &Connections,
        group_id: Str,
        partition: NamedPartition,
        topic_id: Uuid,
    ) -> Result<(Box<Transactions>, Option<i64>), TaskError> {
        let transactional_id = format!("{group_id}/{}/{}", partition.0, partition.1).into();
        let transaction = Some(TransactionOptions { transactional_id, timeout: TIMEOUT });
        let producer =
            Producer::new(&kafka.host, &kafka.cluster, ProducerOptions { transaction, ..producer_options() })
                .await?;
        let committed =
            fetch_committed(kafka, &group_id, &[(partition.clone(), topic_id)].into(), true).await?;
        let offset = committed.get(&partition).map(|committed| committed.offset);
        let committer = OffsetCommitter { group_id, member_id: Str::default(), generation: -1 };
        Ok((Box::new(Transactions { producer, committer, partition }), offset))
    }

    /// After an error, the result is unknown until the partition is opened again.
    pub(super) async fn commit(
        &mut self,
        writer: &Writer,
        output: &[Outgoing],
        mark: &Mark,
    ) -> Result<(), TaskError> {
        let indexes: BTreeSet<i32> = output.iter().map(|record| record.partition).collect();
        let partitions: Vec<_> = indexes.into_iter().map(|index| (writer.topic.clone(), index)).collect();
        let offsets = [(self.partition.clone(), position(mark.offset, mark.error.clone()))].into();
        let sent = async {
            self.producer.add_to_transaction(&partitions).await?;
            writer.send(&self.producer, output).await?;
            Ok(self.producer.send_offsets(&self.committer, &offsets).await?)
        };
        if let Err(error) = sent.await {
            // An open transaction would hold back the results of all other partitions.
            let _ = self.producer.abort().await;
            return Err(error);
        }
        Ok(self.producer.commit().await?)
    }
}
