//! `weir consume --group`: reads the partitions that a consumer group assigns, and commits the printed records.
//!
//! **Invariant:** the command commits only records that it has written, and commits them before it releases their
//! partition. A partition therefore moves to its next owner without duplicates.

use std::time::Duration;

use ::client::consumer::{Consumer, Event, PartitionRecords};
use ::client::{ClientError, ErrorKind};
use admin::client::{Client, to_message};
use admin::groups::offsets;
use admin::offsets::{EARLIEST, LATEST, Offsets, at};
use admin::position::Position;
use host::Instant;
use wire::client::NamedPartition;

use super::decoder::Decoder;
use super::printer::Printer;
use super::{
    GROUP_IS_AT_END, TopicIds, check_id, connections, explain, follow_end, offsets_at, options, pause_at_end,
};
use crate::cli::ConsumeArgs;

/// How long the command waits for records before it checks for a signal or the end.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// How long a new member waits for partitions before `--exit-at-end` applies, so that it can commit their starts.
const ASSIGNMENT_WAIT: Duration = Duration::from_millis(500);

struct GroupPrinter<'a> {
    client: &'a Client,
    args: &'a ConsumeArgs,
    group: &'a str,
    topics: &'a TopicIds,
    consumer: Consumer,
    printer: Printer<'a>,
    /// With `--exit-at-end`, the end offsets of the partitions that have records.
    ends: Option<Offsets>,
    uncommitted: Offsets,
    committed_at: Instant,
    joined_at: Option<Instant>,
}

pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    decoder: Option<Decoder>,
    group: &str,
    topics: &TopicIds,
    partitions: &[NamedPartition],
) -> Result<(), String> {
    let mut ends = None;
    if args.exit_at_end {
        let mut found = offsets_at(client, args.read_committed, partitions, &Position::Latest).await?;
        let starts = at(client, partitions, EARLIEST).await?;
        found.retain(|partition, end| *end > starts[partition]);
        ends = Some(found);
    }
    let names: Vec<_> = topics.keys().cloned().collect();
    let mut command = GroupPrinter {
        client,
        args,
        group,
        topics,
        printer: Printer::until_signal(&client.host, args, decoder),
        consumer: Consumer::subscribe(connections(client), options(args), group, &names),
        ends,
        uncommitted: Offsets::new(),
        committed_at: client.host.clock().now(),
        joined_at: None,
    };
    let consumed = command.consume().await;
    let committed = command.commit().await;
    command.consumer.close().await;
    command.printer.check_output().and(consumed).and(committed)?;
    command.printer.note_if_empty(GROUP_IS_AT_END);
    Ok(())
}

impl GroupPrinter<'_> {
    async fn consume(&mut self) -> Result<(), String> {
        let clock = self.client.host.clock();
        while self.printer.left() > 0 {
            self.commit_if_due().await?;
            match clock.timeout(IDLE_WAIT, self.consumer.poll()).await {
                Ok(Ok(event)) => self.handle(event).await?,
                Ok(Err(error)) => self.await_coordinator(error)?,
                Err(_) => {}
            }
            if self.is_at_end().await? {
                break;
            }
        }
        Ok(())
    }

    /// A member with partitions keeps reading them while its coordinator moves, which can take longer than `--timeout`.
    fn await_coordinator(&mut self, error: ClientError) -> Result<(), String> {
        if !error.is_retriable() || self.consumer.is_all_paused() {
            return Err(to_message(error));
        }
        self.printer.progress.say(&format!("waiting for the coordinator of group {}: {error}", self.group));
        Ok(())
    }

    async fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Records(records) => self.print(records).await,
            Event::Assigned(partitions) => self.start(&partitions).await,
            Event::Revoked(_) | Event::Lost(_) => self.commit().await,
            Event::Failed { partition, error } => Err(explain(&self.consumer, &partition, error)),
            event => {
                if let Event::Truncated { partition, offset } = &event {
                    self.uncommitted.insert(partition.clone(), *offset);
                }
                follow_end(&mut self.consumer, self.args, self.ends.as_mut(), &event);
                Ok(())
            }
        }
    }

    /// Prints in small chunks, so that a slow pipe does not delay heartbeats, commits and rebalances.
    async fn print(&mut self, mut records: PartitionRecords) -> Result<(), String> {
        loop {
            let has_more = self.printer.print_chunk(&mut records).await;
            if self.printer.is_closed() {
                return Ok(());
            }
            let next = self.printer.undecoded_offset().unwrap_or_else(|| records.next_offset());
            self.uncommitted.insert(records.partition.clone(), next);
            if !has_more.map_err(to_message)? {
                pause_at_end(&mut self.consumer, self.ends.as_ref(), &records.partition);
                return Ok(());
            }
            self.printer.let_tasks_run().await;
            self.commit_if_due().await?;
            if self.consumer.is_rebalancing() {
                self.consumer.seek(&records.partition, next);
                return Ok(());
            }
        }
    }

    /// Starts added partitions at their committed offsets or at `--from`, within the bounds of their logs.
    async fn start(&mut self, partitions: &[NamedPartition]) -> Result<(), String> {
        for partition in partitions {
            check_id(self.topics, &partition.0, self.consumer.assigned_topic_id(partition))?;
        }
        let mut new = partitions.to_vec();
        new.retain(|partition| self.consumer.position(partition).is_none());
        let defaults = offsets_at(self.client, self.args.read_committed, &new, &self.args.from).await?;
        let earliest = at(self.client, partitions, EARLIEST).await?;
        let latest = at(self.client, partitions, LATEST).await?;
        for partition in partitions {
            let wanted = self.consumer.position(partition).unwrap_or_else(|| defaults[partition]);
            let from = wanted.max(earliest[partition]).min(latest[partition]);
            self.consumer.seek(partition, from);
            pause_at_end(&mut self.consumer, self.ends.as_ref(), partition);
            // Without this commit, the next owner would apply `--from` again and could skip records.
            self.uncommitted.insert(partition.clone(), from);
        }
        self.commit().await
    }

    async fn commit_if_due(&mut self) -> Result<(), String> {
        let interval = self.consumer.heartbeat_interval().unwrap_or_default();
        if self.client.host.clock().now() - self.committed_at < interval {
            return Ok(());
        }
        self.try_commit().await.or_else(|error| self.await_coordinator(error))
    }

    async fn commit(&mut self) -> Result<(), String> {
        self.try_commit().await.map_err(to_message)
    }

    /// After an error, the offsets remain for the next attempt.
    async fn try_commit(&mut self) -> Result<(), ClientError> {
        let result = self.consumer.commit(&offsets::plain(self.uncommitted.clone())).await;
        self.committed_at = self.client.host.clock().now();
        match result {
            Err(error) if error.kind() == ErrorKind::Fenced => {
                self.printer.progress.say(&format!(
                    "the session in group {} has expired; records since the last commit will be read again",
                    self.group
                ));
            }
            result => result?,
        }
        self.uncommitted.clear();
        Ok(())
    }

    /// Considers the whole group, because the partitions of other members may still move to this one.
    async fn is_at_end(&mut self) -> Result<bool, String> {
        if self.ends.is_none() || !self.consumer.is_all_paused() || self.consumer.group_metadata().is_none() {
            return Ok(false);
        }
        let now = self.client.host.clock().now();
        let is_new = now - *self.joined_at.get_or_insert(now) < ASSIGNMENT_WAIT;
        if is_new && self.consumer.assignment().next().is_none() {
            return Ok(false);
        }
        self.commit().await?;
        let committed = offsets::committed(self.client, self.group).await?;
        let mut ends = self.ends.iter().flatten();
        Ok(ends.all(|(partition, end)| committed.get(partition).is_some_and(|offset| offset >= end)))
    }
}
