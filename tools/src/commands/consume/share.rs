//! `weir consume --share`: acquires records of a share group, prints them and accepts them.
//!
//! The command asks one leader at a time, so it never holds more records than `--max` lets it print.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use admin::client::{Client, to_message};
use admin::fetched::decode;
use admin::groups::describe::describe;
use admin::groups::share_offsets::{self, ShareOffset};
use admin::offsets::{self, LATEST, Offsets};
use protocol::ErrorCode;
use protocol::batch::Record;
use protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgementBatch};
use protocol::messages::share_fetch_response::PartitionData;
use wire::client::{ClusterError, Fetched};

use super::member::{Member, UNASSIGNED_INTERVAL};
use super::printer::Printer;
use super::reader::Reader;
use super::share_session::ShareSession;
use crate::cli::ConsumeArgs;

/// The default of `max.poll.records` in Kafka's consumer.
const RECORDS_PER_FETCH: u64 = 500;
/// How long all leaders together may wait for records after a round without any.
const IDLE_WAIT: Duration = Duration::from_millis(300);
/// Acknowledgement types. A gap is an offset without a data record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;

struct Consumer<'a> {
    client: &'a Client,
    member: &'a mut Member,
    printer: Printer<'a>,
    sessions: Vec<ShareSession>,
    /// The last round acquired no records.
    is_idle: bool,
}

pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    partitions: &[i32],
    member: &mut Member,
) -> Result<(), String> {
    // With `latest`, the group's `share.auto.offset.reset` applies, which has the same default.
    if args.from != "latest" {
        set_missing_starts(args, partitions, member).await?;
    }
    let partitions: Vec<_> = partitions.iter().map(|index| member.partition(*index)).collect();
    let ends = if args.exit_at_end { Some(offsets::at(client, &partitions, LATEST).await?) } else { None };
    let printer = Printer::until_signal(&client.host, args);
    let mut consumer = Consumer { client, member, printer, sessions: Vec::new(), is_idle: true };
    let consumed = consumer.consume(ends.as_ref()).await;
    consumer.close_sessions().await;
    consumed
}

/// Applies `--from` to the partitions without a start offset. Brokers allow that only for a group without members.
async fn set_missing_starts(args: &ConsumeArgs, partitions: &[i32], member: &Member) -> Result<(), String> {
    let Member { client, group, .. } = member;
    let known = share_offsets::read(client, group).await?;
    let mut starts = Offsets::new();
    for index in partitions.iter().filter(|index| !known.contains_key(&member.partition(**index))) {
        starts.insert(member.partition(*index), Reader::new(client, args, *index).start(&args.from).await?);
    }
    if !starts.is_empty()
        && let Err(why) = share_offsets::alter(client, group, &starts).await
        && describe(client, group).await?.is_none_or(|group| group.members.is_empty())
    {
        return Err(why);
    }
    Ok(())
}

impl Consumer<'_> {
    async fn consume(&mut self, ends: Option<&Offsets>) -> Result<(), String> {
        let clock = self.client.host.clock();
        let mut failing_since = None;
        while self.printer.left() > 0 {
            if self.member.is_heartbeat_due() && self.member.heartbeat().await? {
                self.close_sessions().await;
            }
            if self.member.assigned.is_empty() {
                clock.sleep(UNASSIGNED_INTERVAL).await;
                continue;
            }
            match self.poll_leaders().await {
                Ok(()) if self.is_at_end(ends).await? => break,
                Ok(()) => failing_since = None,
                Err(error) => {
                    let deadline = *failing_since.get_or_insert(clock.now()) + self.client.timeout;
                    if !error.is_retriable() || clock.now() > deadline {
                        return Err(to_message(error));
                    }
                    self.close_sessions().await;
                    clock.sleep(IDLE_WAIT).await;
                }
            }
        }
        Ok(())
    }

    async fn open_sessions(&mut self) -> Result<(), ClusterError> {
        let assigned = self.member.assigned.iter().map(|index| self.member.partition(*index)).collect();
        let mut leaderless = BTreeMap::new();
        let by_leader = self.client.cluster.by_leader::<()>(assigned, true, &mut leaderless).await;
        leaderless.into_values().collect::<Result<(), _>>()?;
        for (leader, led) in by_leader.into_values() {
            self.sessions.push(ShareSession::new(leader.node, led.iter().map(|(_, index)| *index).collect()));
        }
        Ok(())
    }

    async fn close_sessions(&mut self) {
        for session in std::mem::take(&mut self.sessions) {
            session.close(self.member).await;
        }
    }

    /// Fetches from each leader once.
    async fn poll_leaders(&mut self) -> Result<(), ClusterError> {
        if self.sessions.is_empty() {
            self.open_sessions().await?;
        }
        let was_idle = std::mem::replace(&mut self.is_idle, true);
        let wait = if was_idle { IDLE_WAIT / self.sessions.len() as u32 } else { Duration::ZERO };
        for session in &mut self.sessions {
            let wanted = self.printer.left().min(RECORDS_PER_FETCH) as i32;
            if wanted == 0 {
                break;
            }
            let (mut printed, mut result) = (Vec::new(), Ok(()));
            for partition in session.fetch(self.member, wanted, wait).await? {
                match print(&mut self.printer, &self.member.topic, partition) {
                    Ok(partition) if partition.acknowledgement_batches.is_empty() => {}
                    Ok(partition) => printed.push(partition),
                    Err(error) => result = Err(error),
                }
            }
            if !printed.is_empty() {
                self.is_idle = false;
                if let Err(error) = session.acknowledge(self.member, printed).await {
                    self.printer.progress.say(&format!(
                        "printed records were not accepted and may be delivered again: {error}"
                    ));
                }
            }
            result?;
        }
        Ok(())
    }

    /// Whether the whole group has finished the records before `ends`.
    async fn is_at_end(&mut self, ends: Option<&Offsets>) -> Result<bool, String> {
        let Some(ends) = ends else { return Ok(false) };
        let offsets = share_offsets::read_each(&self.member.client, &self.member.group).await?;
        Ok(ends.iter().all(|(partition, end)| match offsets.get(partition) {
            Some(Ok(ShareOffset { start: Some(start), lag: Some(lag) })) => start >= end || *lag == 0,
            // A leader may store the start offset only with the first acknowledgement.
            Some(Ok(_)) => self.is_idle,
            _ => false,
        }))
    }
}

/// Prints the acquired records of a partition, and returns their acknowledgements.
fn print(
    printer: &mut Printer<'_>,
    topic: &str,
    data: PartitionData,
) -> Result<AcknowledgePartition, ClusterError> {
    let partition_index = data.partition_index;
    let what = || format!("{topic}-{partition_index}");
    ClusterError::check(what, data.error_code, data.error_message.as_ref())?;
    let fetched = Fetched { records: data.records.unwrap_or_default(), ..Fetched::default() };
    let (records, _) = decode(&fetched, 0, false).map_err(|error| ClusterError::Refused {
        what: what(),
        code: ErrorCode::InvalidRecord,
        message: error.to_string(),
    })?;
    let mut acknowledgement_batches = Vec::new();
    for acquired in data.acquired_records {
        let offsets = acquired.first_offset..=acquired.last_offset;
        acknowledgement_batches
            .extend(process(&records, offsets, |record| printer.print(partition_index, record)));
    }
    Ok(AcknowledgePartition { partition_index, acknowledgement_batches, ..Default::default() })
}

/// Handles the records in `acquired` until `handle` returns false. Batches may also contain records of other members.
fn process(
    records: &[Record],
    acquired: RangeInclusive<i64>,
    mut handle: impl FnMut(&Record) -> bool,
) -> Vec<AcknowledgementBatch> {
    let mut batches: Vec<AcknowledgementBatch> = Vec::new();
    let mut extend_to = |last_offset: i64, kind: i8| {
        let first_offset = batches.last().map_or(*acquired.start(), |batch| batch.last_offset + 1);
        match batches.last_mut() {
            _ if last_offset < first_offset => {}
            Some(batch) if batch.acknowledge_types == [kind] => batch.last_offset = last_offset,
            _ => batches.push(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
                ..Default::default()
            }),
        }
    };
    let first = records.partition_point(|record| record.offset.0 < *acquired.start());
    for record in records[first..].iter().take_while(|record| acquired.contains(&record.offset.0)) {
        if !handle(record) {
            return batches;
        }
        extend_to(record.offset.0 - 1, GAP);
        extend_to(record.offset.0, ACCEPT);
    }
    extend_to(*acquired.end(), GAP);
    batches
}

#[cfg(test)]
mod tests {
    use protocol::ids::Offset;

    use super::*;

    #[test]
    fn only_printed_records_are_accepted_and_missing_offsets_are_gaps() {
        let records = [0, 2, 3, 6, 9].map(|offset| Record {
            offset: Offset(offset),
            timestamp: 0,
            sequence: -1,
            key: None,
            value: None,
            headers: Vec::new(),
        });
        let printing_before = |end: i64| -> Vec<_> {
            let batches = process(&records, 1..=7, |record| record.offset.0 < end);
            batches.iter().map(|b| (b.first_offset, b.last_offset, b.acknowledge_types[0])).collect()
        };
        assert_eq!(
            printing_before(99),
            [(1, 1, GAP), (2, 3, ACCEPT), (4, 5, GAP), (6, 6, ACCEPT), (7, 7, GAP)]
        );
        assert_eq!(printing_before(3), [(1, 1, GAP), (2, 2, ACCEPT)]);
    }
}
