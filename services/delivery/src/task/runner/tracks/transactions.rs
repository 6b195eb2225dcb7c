//! Commits the output of one partition together with its offset.
//!
//! **Invariant:** the offset is read after the transactional id has fenced all earlier owners. Results therefore appear
//! once even if two members believe that they own the partition.

use client::consumer::{Connections, fetch_committed};
use client::producer::{OffsetCommitter, Producer};
use protocol::{Str, Uuid};
use wire::client::{CommittedOffset, NamedPartition};

use crate::function::writer::{Outgoing, Writer, transactional_producer};
use crate::task::TaskError;

pub(super) fn id_of(group: &str, topic: &str, partition: i32) -> String {
    format!("{group}/{topic}/{partition}")
}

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
        let producer =
            transactional_producer(kafka, id_of(&group_id, &partition.0, partition.1).into()).await?;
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
        position: CommittedOffset,
    ) -> Result<(), TaskError> {
        let offsets = [(self.partition.clone(), position)].into();
        let sent = async {
            writer.send_in_transaction(&self.producer, output).await?;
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
