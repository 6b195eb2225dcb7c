//! The consumers of a journal. They follow the bootstrap name, and note each value that they read.

use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};

use super::{Journal, LOST_OFFSET, OFFSET_COMMITTED, PAUSE_MS_MAX};
use crate::sim::committer;
use crate::sim::transactions::consumer::{self, BYTES_MAX, Fetched};

impl Journal {
    async fn poll(&self, name: &'static str, site: usize, index: i32, position: i64) -> Option<Fetched> {
        self.notes.lock().read.entry((name, index)).or_default();
        self.notes.lock().positions.insert((name, index), position);
        let (leader, id) = self.client_at(site).leader(self.topic.name, index).await?;
        let fetched = consumer::fetch(&leader, id, (index, position), BYTES_MAX, 0).await.ok()?;
        let values = fetched.records.iter().map(|record| record.value.clone());
        self.notes.lock().read.entry((name, index)).or_default().extend(values);
        Some(fetched)
    }

    /// Keeps its own position, and validates it at a new cluster with the epoch of its last record (KIP-320).
    pub(super) async fn consume_with_epochs(self, index: i32) {
        let (mut site, mut position, mut epoch) = (self.topic.site(), 0, 0);
        loop {
            self.topic.client().pause_up_to(PAUSE_MS_MAX).await;
            let primary = self.topic.site();
            if site != primary {
                let Some(end) = self.end_of_epoch(primary, index, epoch).await else { continue };
                (site, position) = (primary, end.min(position));
            }
            if let Some(fetched) = self.poll("a consumer with epochs", site, index, position).await {
                position = fetched.next;
                epoch = fetched.epoch.unwrap_or(epoch);
            }
        }
    }

    async fn end_of_epoch(&self, site: usize, partition: i32, leader_epoch: i32) -> Option<i64> {
        let partitions = vec![OffsetForLeaderPartition { partition, leader_epoch, ..Default::default() }];
        let topics =
            vec![OffsetForLeaderTopic { topic: self.topic.name.into(), partitions, ..Default::default() }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() };
        let (leader, _) = self.client_at(site).leader(self.topic.name, partition).await?;
        let result = leader.call(&request).await.ok()?.topics.pop()?.partitions.pop()?;
        (result.error_code == 0 && result.end_offset >= 0).then_some(result.end_offset)
    }

    /// Always continues at its committed offset, and knows no epochs.
    pub(super) async fn consume_with_commits(self) {
        loop {
            let site = self.topic.site();
            if self.poll_and_commit(site).await.is_some() {
                self.note_success("group", site, OFFSET_COMMITTED);
            }
            self.topic.client().pause_up_to(PAUSE_MS_MAX).await;
        }
    }

    async fn poll_and_commit(&self, site: usize) -> Option<()> {
        let client = self.client_at(site);
        let topic = (self.topic.name, client.leader(self.topic.name, 0).await?.1);
        let coordinator = client.node(committer::coordinator(client).await?)?;
        let position = committer::committed(&coordinator, topic, true).await?.max(0);
        let next = self.poll("the group", site, 0, position).await?.next;
        let is_new = self.notes.lock().doubtful_offsets.insert(next);
        // Only a commit that succeeds shows that this coordinator is the right one.
        committer::commit(client, topic, next).await.filter(|is_stored| *is_stored)?;
        let notes = &mut *self.notes.lock();
        if is_new {
            notes.doubtful_offsets.remove(&next);
        }
        let acknowledged = notes.committed_offset;
        if position < acknowledged && !notes.had_disaster && !notes.doubtful_offsets.contains(&position) {
            notes.findings.report(LOST_OFFSET, format_args!("{position} instead of {acknowledged}"));
        }
        notes.committed_offset = next;
        Some(())
    }
}
