//! `weir consume --group`: reads the partitions that a consumer group assigns, and commits the printed records.
//!
//! **Invariant:** a commit precedes each heartbeat, and no record is printed between the two. A partition that the
//! heartbeat revokes therefore moves to its next owner without duplicates.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::client::{Client, check_code};
use admin::groups::offsets;
use admin::offsets::{EARLIEST, LATEST, Offsets};
use protocol::messages::OffsetCommitRequest;
use tokio::sync::mpsc;

use super::member::{Member, is_fenced};
use super::printer::Printer;
use super::reader::{BATCHES_AHEAD, Decoded, Reader};
use crate::cli::ConsumeArgs;

/// How long the command waits for records before it checks for a signal or the end.
const IDLE_WAIT: Duration = Duration::from_millis(100);

struct Consumer<'a> {
    client: &'a Client,
    args: &'a ConsumeArgs,
    member: &'a mut Member,
    printer: Printer<'a>,
    /// With `--exit-at-end`, the end offsets of the partitions that have records.
    ends: Option<Offsets>,
    uncommitted: Offsets,
    batches: mpsc::Receiver<Result<Decoded, String>>,
    /// The batch that is being printed.
    batch: Option<Decoded>,
}

pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    partitions: &[i32],
    member: &mut Member,
) -> Result<(), String> {
    let mut ends = args.exit_at_end.then(Offsets::new);
    if let Some(ends) = &mut ends {
        for index in partitions {
            let reader = Reader::new(client, args, *index);
            let end = reader.start("latest").await?;
            if end > reader.offset_at(EARLIEST).await? {
                ends.insert(member.partition(*index), end);
            }
        }
    }
    let (printer, (_, batches)) = (Printer::until_signal(&client.host, args), mpsc::channel(1));
    let mut consumer =
        Consumer { client, args, member, printer, ends, uncommitted: Offsets::new(), batches, batch: None };
    let consumed = consumer.consume().await;
    consumed.and(consumer.commit().await)
}

impl Consumer<'_> {
    async fn consume(&mut self) -> Result<(), String> {
        let clock = self.client.host.clock();
        while self.printer.left() > 0 {
            if self.member.is_heartbeat_due() {
                self.commit().await?;
                if self.member.heartbeat().await? {
                    self.restart_readers().await?;
                }
            } else if let Some(batch) = self.batch.take() {
                self.batch = self.print_next(batch);
            } else {
                // Cancellation is safe: a batch that arrives later stays in the channel.
                match clock.timeout(IDLE_WAIT, self.batches.recv()).await {
                    Ok(Some(batch)) => self.batch = Some(batch?),
                    Ok(None) if self.is_at_end().await? => break,
                    Ok(None) => clock.sleep(IDLE_WAIT).await,
                    Err(_) => {}
                }
            }
        }
        Ok(())
    }

    /// Prints only one record, so that a slow pipe does not delay heartbeats. Returns the rest of the batch.
    fn print_next(&mut self, mut batch: Decoded) -> Option<Decoded> {
        if batch.records.next().is_some_and(|record| !self.printer.print(batch.partition, &record)) {
            return None;
        }
        let following = batch.records.as_slice().first().map(|record| record.offset.0);
        self.uncommitted.insert(self.member.partition(batch.partition), following.unwrap_or(batch.next));
        following.map(|_| batch)
    }

    /// Discards the records that are not printed yet, and reads the assigned partitions from their committed offsets.
    async fn restart_readers(&mut self) -> Result<(), String> {
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        (self.batches, self.batch) = (batches, None);
        let committed = offsets::committed(&self.member.client, &self.member.group).await?;
        for index in &self.member.assigned {
            let partition = self.member.partition(*index);
            // Lookups on the readers' connections would wait behind their fetches.
            let lookup = Reader::new(&self.member.client, self.args, *index);
            let wanted = match committed.get(&partition) {
                Some(offset) => *offset,
                None => lookup.start(&self.args.from).await?,
            };
            let from = wanted.max(lookup.offset_at(EARLIEST).await?).min(lookup.offset_at(LATEST).await?);
            let until = self.ends.as_ref().map(|ends| ends.get(&partition).copied().unwrap_or(0));
            Reader::new(self.client, self.args, *index).spawn(from, until, sender.clone());
            // Without this commit, the next owner would apply `--from` again and could skip records.
            self.uncommitted.insert(partition, from);
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), String> {
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        let Member { client, group, id, epoch, topic, topic_id, .. } = &*self.member;
        let printed = offsets::plain(std::mem::take(&mut self.uncommitted));
        let request = OffsetCommitRequest {
            member_id: id.clone(),
            generation_id_or_member_epoch: *epoch,
            ..offsets::request(group, &printed, &BTreeMap::from([(*topic_id, topic.clone())]))
        };
        let code = offsets::send(client, &request).await?;
        if is_fenced(code) {
            self.printer.progress.say(&format!(
                "the session in group {group} has expired; records since the last commit will be read again"
            ));
            return Ok(());
        }
        check_code(&format!("cannot commit the offsets of group {group}"), code.code(), None)
    }

    /// Considers the whole group, because the partitions of other members may still move to this one.
    async fn is_at_end(&mut self) -> Result<bool, String> {
        self.commit().await?;
        let Some(ends) = &self.ends else { return Ok(false) };
        let committed = offsets::committed(&self.member.client, &self.member.group).await?;
        Ok(ends.iter().all(|(partition, end)| committed.get(partition).is_some_and(|offset| offset >= end)))
    }
}
