//! Chooses the partition of each record, sends the record, and counts it.

use std::collections::{BTreeMap, BTreeSet};

use admin::Client;
use admin::client::{no_such_partition, to_message};
use admin::permissions::{self, Operation};
use client::producer::{Acks, NewRecord, Partitioner, Producer, ProducerOptions, Ticket};
use protocol::Str;
use protocol::batch::Compression;

use super::input::Input;
use crate::cli::ProduceArgs;
use crate::output::Output;

/// Records without a key move to the next partition after this many bytes, or when the input pauses.
const TURN_BYTES: usize = 256 << 10;

pub(super) struct Writer<'a> {
    args: &'a ProduceArgs,
    /// None in a dry run.
    producer: Option<Producer>,
    topic: Str,
    partition_count: i32,
    partitioner: Partitioner,
    /// The topics with another number of partitions. A key is in another partition there.
    unlike_topics: BTreeSet<String>,
    has_misplaced_keys: bool,
    turn_bytes: usize,
    /// The number of records and the ticket of the last one, by partition.
    sent: BTreeMap<i32, (u64, Option<Ticket>)>,
}

impl<'a> Writer<'a> {
    pub(super) async fn connect(client: &Client, args: &'a ProduceArgs) -> Result<Writer<'a>, String> {
        let options = options(args)?;
        let partitions = client.topic_with_leader_of(&args.topic, args.partition).await?.partitions;
        let partition_count = partitions.len() as i32;
        if let Some(partition) = args.partition.filter(|p| !(0..partition_count).contains(p)) {
            return Err(no_such_partition(&args.topic, partition).into());
        }
        let first = partitions.iter().find(|p| p.partition_index == args.partition.unwrap_or(0));
        reach_any_broker(client, first.map(|p| p.leader_id)).await?;
        let sources = if args.input.is_some() { client.metadata(None).await?.topics } else { Vec::new() };
        let producer = if args.target.is_dry_run {
            permissions::check_topic(client, &args.topic, Operation::Write).await?;
            None
        } else {
            // From now on, a refused connection means that a broker has failed, and another replica may take over.
            let cluster = client.cluster.retrying_unconnected();
            Some(Producer::new(&client.host, &cluster, options).await.map_err(to_message)?)
        };
        let unlike = sources.into_iter().filter(|topic| topic.partitions.len() != partitions.len());
        Ok(Writer {
            args,
            producer,
            topic: Str::from(args.topic.as_str()),
            partition_count,
            partitioner: Partitioner::new(partitions.len(), 0),
            unlike_topics: unlike.filter_map(|topic| Some(topic.name?.to_string())).collect(),
            has_misplaced_keys: false,
            turn_bytes: 0,
            sent: BTreeMap::new(),
        })
    }

    pub(super) fn partition_of(&mut self, input: &Input) -> Result<i32, String> {
        if let Some(fixed) = self.args.partition {
            return Ok(fixed);
        }
        let by_key = self.partitioner.partition(input.key.bytes.as_deref());
        let is_unlike = input.topic.as_ref().is_some_and(|topic| self.unlike_topics.contains(topic));
        let Some(given) = input.partition.filter(|_| !self.args.repartition && !is_unlike) else {
            return Ok(by_key);
        };
        if !(0..self.partition_count).contains(&given) {
            return Err(format!(
                "{} (--repartition chooses by the key)",
                no_such_partition(&self.topic, given)
            ));
        }
        self.has_misplaced_keys |= input.key.bytes.is_some() && given != by_key;
        Ok(given)
    }

    pub(super) async fn send(&mut self, partition: i32, record: NewRecord<'_>) -> Result<(), String> {
        let bytes = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        // The broker may reject a long record. The output then ends exactly before it, in all partitions.
        let is_long = bytes >= TURN_BYTES;
        if is_long {
            self.flush().await?;
        }
        let (count, ticket) = self.sent.entry(partition).or_default();
        *count += 1;
        if let Some(producer) = &self.producer {
            *ticket = Some(producer.send(&self.topic, partition, record).await.map_err(to_message)?);
        }
        self.turn_bytes += bytes + 1;
        if is_long { self.flush().await } else { Ok(()) }
    }

    pub(super) fn end_chunk(&mut self, is_pausing: bool) {
        if self.turn_bytes >= TURN_BYTES || self.turn_bytes > 0 && is_pausing {
            self.partitioner.advance();
            self.turn_bytes = 0;
        }
    }

    /// Waits until a batch fails.
    pub(super) async fn failure(&self) -> String {
        match &self.producer {
            Some(producer) => to_message(producer.failure().await),
            None => std::future::pending().await,
        }
    }

    pub(super) async fn flush(&self) -> Result<(), String> {
        let Some(producer) = &self.producer else { return Ok(()) };
        producer.flush().await.map_err(to_message)
    }

    pub(super) fn has_written(&self) -> bool {
        self.producer.is_some() && !self.sent.is_empty()
    }

    pub(super) async fn summary(&self) -> Result<Output, String> {
        let mut output = Output::new(&["topic", "partition", "records", "last_offset"]);
        for (partition, (records, last)) in &self.sent {
            let last_offset = match last {
                Some(last) => last.offset().await.map_err(to_message)?.into(),
                None => serde_json::Value::Null,
            };
            output.row(vec![self.topic.as_str().into(), (*partition).into(), (*records).into(), last_offset]);
        }
        if output.is_empty() {
            output.note("the input has no records");
        }
        if self.has_misplaced_keys {
            output.note("some records kept a partition that is not the one of their key; see --repartition");
        }
        Ok(output)
    }
}

/// Fails if no advertised address is reachable, which retries would not change. It starts with `leader`, whose
/// connection the producer needs anyway.
async fn reach_any_broker(client: &Client, leader: Option<i32>) -> Result<(), String> {
    let mut ids: Vec<i32> = client.cluster.view().brokers.keys().copied().collect();
    ids.sort_by_key(|id| Some(*id) != leader);
    let mut result = Ok(());
    for id in ids {
        match client.broker(id)?.session().await {
            Ok(_) => return Ok(()),
            Err(error) => result = result.and(Err(to_message(error))),
        }
    }
    result
}

fn options(args: &ProduceArgs) -> Result<ProducerOptions, String> {
    let compression = Compression::from_name(&args.compression).ok_or_else(|| {
        format!("unknown compression {:?}; expected none, gzip, snappy, lz4 or zstd", args.compression)
    })?;
    let acks = match args.acks.as_str() {
        "all" | "-1" => Acks::All,
        "1" => Acks::Leader,
        "0" => Acks::None,
        other => return Err(format!("invalid --acks {other:?}; expected all, 1 or 0")),
    };
    Ok(ProducerOptions { acks, compression, stops_at_failure: true, ..ProducerOptions::default() })
}
