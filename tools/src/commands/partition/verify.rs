//! `weir partition verify` and `weir partition discard-damaged`: checks the stored batches of every replica, and has
//! them compared with each other and with the bucket.

use std::collections::BTreeMap;
use std::ops::Range;

use admin::client::{Client, check_code};
use admin::cluster_state::PartitionState;
use futures_util::future::join_all;
use protocol::ErrorCode;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::{DamagedRange, PartitionResponse};
use protocol::stored_batches::{
    COMPARE, COMPARE_BUCKET, DAMAGED, DIFFERENT, DISCARD, DISCARD_FORCED, DISCARDED, MISSING, VERIFY,
};

use super::Detail;
use crate::cli::{DiscardDamagedArgs, PartitionVerifyArgs};
use crate::output::Output;

const COLUMNS: [&str; 7] = ["topic", "partition", "broker", "state", "first_offset", "last_offset", "file"];

/// The result of checking one replica.
#[derive(Default)]
struct Verified {
    bytes: u64,
    damage: Vec<DamagedRange>,
    /// Why the check is incomplete.
    failure: Option<String>,
    /// The comparisons that were left out.
    omissions: Vec<String>,
}

#[derive(Clone, Copy)]
pub(super) struct Replica<'a> {
    pub(super) client: &'a Client,
    pub(super) partition: &'a PartitionState,
    pub(super) broker: i32,
}

impl Replica<'_> {
    async fn send(self, batch_action: i8, offsets: Range<i64>) -> Result<PartitionResponse, String> {
        self.accept(self.call(batch_action, offsets, false).await?)
    }

    fn name(self) -> String {
        format!("partition {} on broker {}", self.partition, self.broker)
    }

    pub(super) async fn call(
        self,
        batch_action: i8,
        offsets: Range<i64>,
        continues: bool,
    ) -> Result<PartitionResponse, String> {
        let Replica { client, partition, broker } = self;
        let topic = TopicRequest {
            name: partition.topic.clone(),
            partition_indexes: vec![partition.index],
            ..Default::default()
        };
        let request = DescribeProducersRequest {
            topics: vec![topic],
            batch_action,
            from_offset: offsets.start,
            to_offset: offsets.end,
            continues,
            ..Default::default()
        };
        let what = self.name();
        let response = client.call_broker(broker, &request).await;
        let response = response.map_err(|error| error.context(|why| format!("{what}: {why}")))?;
        let result = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        result.ok_or_else(|| format!("{what}: the response is empty"))
    }

    fn accept(self, result: PartitionResponse) -> Result<PartitionResponse, String> {
        let what = self.name();
        check_code(&what, result.error_code, result.error_message.as_ref())?;
        if result.to_offset < 0 {
            return Err(format!(
                "{what}: the broker cannot check stored records; this needs a newer release of Weir"
            ));
        }
        Ok(result)
    }

    /// Checks the records up to the log end at the time of the first request.
    async fn verify(self) -> Verified {
        if self.client.is_dry_run {
            // A broker repairs the damage that it reads, so the range is empty.
            return Verified { failure: self.send(VERIFY, 0..0).await.err(), ..Verified::default() };
        }
        let mut verified = Verified::default();
        let mut rest = 0..i64::MAX;
        while !rest.is_empty() {
            match self.send(VERIFY, rest.clone()).await {
                Ok(part) => {
                    rest = part.to_offset..rest.end.min(part.log_end_offset);
                    verified.bytes = verified.bytes.saturating_add(part.checked_bytes.unsigned_abs());
                    verified.damage.extend(part.damage);
                }
                Err(why) => return Verified { failure: Some(why), ..verified },
            }
        }
        verified
    }

    /// Has the broker compare its replica with the other replicas or the bucket, and waits for the result.
    async fn compare(self, batch_action: i8, verified: &mut Verified) -> Result<(), String> {
        let mut result = self.call(batch_action, 0..i64::MAX, false).await?;
        if result.error_code == ErrorCode::InvalidRequest.code() {
            let other = if batch_action == COMPARE { "the other replicas" } else { "the bucket" };
            verified.omissions.push(format!("not compared with {other}: this needs a newer release of Weir"));
            return Ok(());
        }
        while result.is_running {
            result = self.call(batch_action, 0..i64::MAX, true).await?;
        }
        let result = self.accept(result)?;
        if batch_action == COMPARE_BUCKET {
            verified.bytes = verified.bytes.saturating_add(result.checked_bytes.unsigned_abs());
        }
        verified.damage.extend(result.damage);
        verified.omissions.extend(result.omissions.iter().map(ToString::to_string));
        Ok(())
    }

    fn row(self, output: &mut Output, state: &str, range: Option<&DamagedRange>) {
        let mut row = vec![
            self.partition.topic.as_str().into(),
            self.partition.index.into(),
            self.broker.into(),
            state.into(),
            range.map(|range| range.first_offset).into(),
            range.map(|range| range.last_offset).into(),
            range.map(|range| range.file.as_str()).filter(|file| !file.is_empty()).into(),
        ];
        row.extend(
            range.map(|range| range.detail.as_str()).filter(|detail| !detail.is_empty()).map(Into::into),
        );
        output.row(row);
    }

    fn report(self, output: &mut Output, verified: &Verified) {
        verified.damage.iter().for_each(|range| self.row(output, &range.state, Some(range)));
        match &verified.failure {
            Some(why) => {
                self.row(output, "unknown", None);
                output.failure(why.clone());
            }
            None if self.client.is_dry_run => self.row(output, "unchecked", None),
            None if verified.damage.is_empty() => self.row(output, "intact", None),
            None => {}
        }
    }
}

/// Checks the replicas of a partition on `brokers`, or all, at the same time.
async fn verify_replicas<'a>(
    client: &'a Client,
    partition: &'a PartitionState,
    brokers: &[i32],
) -> Vec<(Replica<'a>, Verified)> {
    let wanted = partition.replicas.iter().filter(|id| brokers.is_empty() || brokers.contains(id));
    let replicas = wanted.map(|broker| Replica { client, partition, broker: *broker });
    join_all(replicas.map(|replica| async move { (replica, replica.verify().await) })).await
}

fn is_damaged(range: &DamagedRange) -> bool {
    range.state.as_str() == DAMAGED
}

/// Runs one kind of comparison on those replicas that could be checked and are `wanted`.
async fn compare_all(replicas: &mut [(Replica<'_>, Verified)], action: i8, wanted: impl Fn(i32) -> bool) {
    let ready = replicas.iter_mut().filter(|(replica, verified)| {
        !replica.client.is_dry_run && verified.failure.is_none() && wanted(replica.broker)
    });
    join_all(ready.map(|(replica, verified)| async move {
        verified.failure = replica.compare(action, verified).await.err();
    }))
    .await;
}

fn report_failures(partition: &PartitionState, replicas: &[(Replica<'_>, Verified)], output: &mut Output) {
    let has = |state: &str| {
        replicas.iter().flat_map(|(_, verified)| &verified.damage).any(|range| range.state.as_str() == state)
    };
    // Without a manifest, there is no file whose records could be discarded.
    let mut ranges = replicas.iter().flat_map(|(_, verified)| &verified.damage);
    if let Some(lost) =
        ranges.find(|range| is_damaged(range) && range.file.is_empty() && !range.detail.is_empty())
    {
        output.failure(format!("partition {partition} has damaged records: {}", lost.detail));
    } else if has(DAMAGED) {
        output.failure(format!(
            "partition {partition} has damaged records that are not repaired yet; if no intact copy exists, give them \
             up with `weir partition discard-damaged {}:{}`",
            partition.topic, partition.index
        ));
    }
    if has(DIFFERENT) || has(MISSING) {
        output.failure(format!(
            "the copies of partition {partition} differ, and Weir has replaced none of these records. To \
             rebuild a wrong replica, move it away and back with `weir partition reassign`"
        ));
    }
}

pub(super) async fn verify(client: &Client, args: &PartitionVerifyArgs) -> Result<Output, String> {
    let mut output = Output::new(&COLUMNS).with_optional(&["detail"]);
    let mut bytes = 0_u64;
    // By broker and reason: the first partition, and the number of all.
    let mut omissions = BTreeMap::<(i32, String), (&PartitionState, usize)>::new();
    let partitions = super::read(client, &args.topics, Detail::Metadata).await?.partitions;
    for partition in &partitions {
        // The checks correct the indexes of aborted transactions, so all of them end before the first comparison.
        let mut replicas = verify_replicas(client, partition, &args.brokers).await;
        compare_all(&mut replicas, COMPARE, |_| partition.replicas.len() > 1).await;
        compare_all(&mut replicas, COMPARE_BUCKET, |broker| {
            !args.skip_bucket && Some(broker) == partition.leader
        })
        .await;
        for (replica, verified) in &replicas {
            replica.report(&mut output, verified);
            bytes = bytes.saturating_add(verified.bytes);
            for omission in &verified.omissions {
                omissions.entry((replica.broker, omission.clone())).or_insert((partition, 0)).1 += 1;
            }
        }
        if !args.skip_bucket && !partition.is_available() {
            output.note(format!(
                "partition {partition} has no leader; if it has records in the bucket, they were not checked"
            ));
        }
        report_failures(partition, &replicas, &mut output);
    }
    if output.is_empty() && !args.brokers.is_empty() {
        return Err(
            "the given brokers have no replica of these partitions; see `weir partition list`".to_owned()
        );
    }
    output.note(format!("checked {bytes} bytes"));
    for ((broker, omission), (first, count)) in omissions {
        let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
        output.note(format!("partition {first}{others} on broker {broker}: {omission}"));
    }
    Ok(output)
}

pub(super) async fn discard(client: &Client, args: &DiscardDamagedArgs) -> Result<Output, String> {
    let mut output = Output::new(&COLUMNS);
    let mut damaged_before = 0;
    let mut damaged_after = 0;
    let mut is_complete = true;
    let count = |verified: &Verified| verified.damage.iter().filter(|range| is_damaged(range)).count();
    let action = if args.force { DISCARD_FORCED } else { DISCARD };
    for partition in &super::read(client, &args.topics, Detail::Metadata).await?.partitions {
        for (replica, mut verified) in verify_replicas(client, partition, &[]).await {
            damaged_before += count(&verified);
            is_complete &= verified.failure.is_none();
            if args.execute && args.object.is_none() {
                for range in std::mem::take(&mut verified.damage) {
                    let ranges = discard_range(replica, action, range, &mut output).await;
                    verified.damage.extend(ranges);
                }
            }
            damaged_after += count(&verified);
            replica.report(&mut output, &verified);
        }
        let lost = super::lost_objects::discard(client, partition, args, &mut output).await;
        damaged_before += lost.before;
        damaged_after += lost.after;
        is_complete &= lost.is_complete;
    }
    output.note(match (damaged_before, damaged_after) {
        (0, _) if is_complete => "found no damaged records to discard",
        (0, _) => "nothing was discarded; some replicas could not be checked",
        _ if !args.execute => {
            "this was a dry run; --execute gives up the records in the state `damaged` for ever"
        }
        (_, 0) => "consumers skip the discarded offsets",
        _ => "the records in the state `damaged` were not discarded",
    });
    Ok(output)
}

/// Returns what has become of a range.
async fn discard_range(
    replica: Replica<'_>,
    action: i8,
    range: DamagedRange,
    output: &mut Output,
) -> Vec<DamagedRange> {
    if !is_damaged(&range) {
        return vec![range];
    }
    match replica.send(action, range.first_offset..range.last_offset.saturating_add(1)).await {
        // The check has just found no copy, so the replica has taken the empty batches of one that discarded them first.
        Ok(result) if result.damage.is_empty() => vec![DamagedRange { state: DISCARDED.into(), ..range }],
        Ok(result) => {
            if result.damage.iter().any(|range| range.state.as_str() != DISCARDED) {
                let Replica { partition, broker, .. } = replica;
                output.failure(format!("partition {partition} on broker {broker} still has damaged records; run the command again"));
            }
            result.damage
        }
        Err(why) => {
            output.failure(why);
            vec![range]
        }
    }
}
