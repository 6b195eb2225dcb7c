//! `weir consume`: prints the records of topics, alone or as a member of a consumer group or share group.
//!
//! Records are ordered within a partition, but not across partitions. A share group does not order them at all.

mod decoder;
mod group;
mod printer;
pub(crate) mod share;
mod template;

use std::collections::BTreeMap;

use ::client::ClientError;
use ::client::consumer::{Connections, Consumer, ConsumerOptions, Event, OffsetReset, start_offsets};
use admin::client::{Client, no_such_partition, to_message};
use admin::offsets::{LATEST, Offsets};
use admin::position::Position;
use admin::words::list_at_most;
use protocol::{ErrorCode, Str, Uuid};
use wire::client::NamedPartition;

use self::decoder::Decoder;
use self::printer::Printer;
use crate::cli::ConsumeArgs;
use crate::commands::schema::connection::Settings;
use crate::output::Format;
use crate::progress::Progress;
pub use template::Template;

const GROUP_IS_AT_END: &str =
    "this member can read no further record now; a new group starts at --from, whose default is latest";

/// The ids that the topics had when the command started.
type TopicIds = BTreeMap<Str, Uuid>;

/// Whether the client's properties hide open and aborted transactions.
pub fn reads_committed(properties: &BTreeMap<String, String>) -> Result<bool, String> {
    match properties.get("isolation.level").map(|level| level.trim().to_ascii_lowercase()).as_deref() {
        None | Some("read_uncommitted") => Ok(false),
        Some("read_committed") => Ok(true),
        Some(other) => {
            Err(format!("isolation.level must be read_committed or read_uncommitted, not {other:?}"))
        }
    }
}

/// Consumes until interrupted, or until `--max` or `--exit-at-end` applies.
pub async fn run(client: Client, registry: Settings, args: ConsumeArgs) -> Result<(), String> {
    if args.template.is_some() && args.target.format == Format::Json {
        return Err("--format and `--output json` both choose the output; give only one".to_owned());
    }
    let decoder = Decoder::new(&client.host, &registry, &args).await?;
    let mut topics = TopicIds::new();
    let mut partitions = Vec::new();
    let mut is_replicated = true;
    for name in &args.topics {
        let topic = client.topic_with_leader_of(name, args.partition).await?;
        let all: Vec<i32> = topic.partitions.iter().map(|p| p.partition_index).collect();
        if let Some(absent) = args.partition.filter(|one| !all.contains(one)) {
            return Err(no_such_partition(name, absent).into());
        }
        let name = Str::from(name.as_str());
        partitions.extend(
            args.partition.map_or(all, |one| vec![one]).into_iter().map(|index| (name.clone(), index)),
        );
        is_replicated &= topic.partitions.iter().all(|it| it.replica_nodes.len() > 1);
        topics.insert(name, topic.topic_id);
    }
    partitions.sort_unstable();
    partitions.dedup();
    let warn = |text: &str| Progress::new(client.host.clock(), "records", None).say(text);
    if let Some(warning) = args.from.warning(&client, &partitions).await {
        warn(&format!("--from: {warning}"));
    }
    if args.exit_at_end
        && args.read_committed
        && let Some(places) = open_transactions(&client, &partitions).await
    {
        warn(&format!(
            "--exit-at-end: the output may lack the records after open transactions, which begin in {places}; see \
             `weir transaction find-hanging --all`"
        ));
    }
    // A member of a group must survive a broker restart. Otherwise the user gets connection errors immediately.
    match (&args.group, &args.share) {
        (Some(group), _) => {
            group::run(&client.reconnecting(), &args, decoder, group, &topics, &partitions).await
        }
        (_, Some(group)) => {
            share::run(&client.reconnecting(), &args, decoder, group, &topics, &partitions).await
        }
        // Another replica takes over from a leader that has failed.
        _ if is_replicated => without_group(&client.reconnecting(), &args, decoder, partitions).await,
        _ => without_group(&client, &args, decoder, partitions).await,
    }
}

/// Lists the partitions with an open transaction, and their last stable offsets. The reading itself reports errors.
async fn open_transactions(client: &Client, partitions: &[NamedPartition]) -> Option<String> {
    const PARTITIONS_MAX: usize = 10;
    // In this order, new records cannot look like an open transaction.
    let ends = offsets_at(client, false, partitions, &Position::Latest).await.ok()?;
    let mut stable_ends = offsets_at(client, true, partitions, &Position::Latest).await.ok()?;
    stable_ends.retain(|partition, stable_end| *stable_end < ends[partition]);
    let places =
        stable_ends.iter().map(|((topic, index), offset)| format!("{topic}-{index} at offset {offset}"));
    (!stable_ends.is_empty()).then(|| list_at_most(places, PARTITIONS_MAX))
}

async fn without_group(
    client: &Client,
    args: &ConsumeArgs,
    decoder: Option<Decoder>,
    partitions: Vec<NamedPartition>,
) -> Result<(), String> {
    let mut consumer = Consumer::new(connections(client), options(args));
    let starts = offsets_at(client, args.read_committed, &partitions, &args.from).await?;
    let mut ends = None;
    let mut expected = None;
    if args.exit_at_end {
        let found = admin::offsets::at(client, &partitions, LATEST).await?;
        let counts = found.iter().map(|(partition, end)| end.saturating_sub(starts[partition]).max(0) as u64);
        expected = Some(counts.fold(0, u64::saturating_add));
        ends = Some(found);
    }
    for (partition, start) in starts {
        consumer.assign(partition.clone(), Some(start));
        pause_at_end(&mut consumer, ends.as_ref(), &partition);
    }
    let mut printer = Printer::new(&client.host, args, decoder, expected);
    let mut result = Ok(());
    // After an error, the other partitions are still printed to their ends. Without ends, the error would never show.
    while printer.left() > 0 && !consumer.is_all_paused() && (result.is_ok() || ends.is_some()) {
        match consumer.poll().await.map_err(to_message)? {
            Event::Records(mut records) => {
                if let Err(error) = printer.print_all(&mut records).await {
                    consumer.pause(&records.partition);
                    result = result.and(Err(to_message(error)));
                }
                pause_at_end(&mut consumer, ends.as_ref(), &records.partition);
            }
            Event::Failed { partition, error } => {
                result = result.and(Err(explain(&consumer, &partition, error)))
            }
            event => follow_end(&mut consumer, args, ends.as_mut(), &event),
        }
    }
    printer.check_output()?;
    if result.is_ok() {
        printer.note_if_empty(match (expected, &args.from) {
            (Some(0), Position::Earliest) => "the partitions are empty",
            (Some(0), Position::Latest) => {
                "the command starts at the end; to read stored records, add --from earliest"
            }
            (Some(0), _) => "--from is at or after the end of every partition; see `weir topic offsets`",
            _ => "the offsets from this position on have no readable records",
        });
    }
    if printer.left() == 0 { Ok(()) } else { result }
}

fn connections(client: &Client) -> Connections {
    Connections { host: client.host.clone(), cluster: client.cluster.clone() }
}

fn options(args: &ConsumeArgs) -> ConsumerOptions {
    ConsumerOptions {
        read_committed: args.read_committed,
        offset_reset: OffsetReset::Fail,
        // On a slow link, a larger response would not arrive within the time-out.
        fetch_bytes_max: 1 << 20,
        ..ConsumerOptions::default()
    }
}

/// The offsets that a value of `--from` selects.
async fn offsets_at(
    client: &Client,
    read_committed: bool,
    partitions: &[NamedPartition],
    from: &Position,
) -> Result<Offsets, String> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let Some(timestamp) = from.timestamp(client.host.clock().wall_ms()) else {
        return Ok(Box::pin(from.offsets(client, partitions)).await?);
    };
    let found = start_offsets(&client.cluster, partitions.to_vec(), timestamp, read_committed).await;
    found.into_iter().map(|(partition, offset)| Ok((partition, offset.map_err(to_message)?))).collect()
}

/// With `--exit-at-end`, stops reading a partition that has reached its end or has none.
fn pause_at_end(consumer: &mut Consumer, ends: Option<&Offsets>, partition: &NamedPartition) {
    if ends
        .is_some_and(|ends| consumer.position(partition) >= Some(ends.get(partition).copied().unwrap_or(0)))
    {
        consumer.pause(partition);
    }
}

/// With `--exit-at-end`, handles the events which show that a partition will not reach its end.
fn follow_end(consumer: &mut Consumer, args: &ConsumeArgs, ends: Option<&mut Offsets>, event: &Event) {
    let Some(ends) = ends else { return };
    match event {
        // The remaining records are not committed.
        Event::Idle { partition, high_watermark }
            if args.read_committed && ends.get(partition).is_none_or(|end| high_watermark >= end) =>
        {
            consumer.pause(partition);
        }
        Event::Truncated { partition, offset } => {
            ends.entry(partition.clone()).and_modify(|end| *end = (*end).min(*offset));
            pause_at_end(consumer, Some(ends), partition);
        }
        _ => {}
    }
}

fn explain(consumer: &Consumer, partition: &NamedPartition, error: ClientError) -> String {
    match (error.code(), consumer.position(partition)) {
        (Some(ErrorCode::OffsetOutOfRange), Some(offset)) => format!(
            "{}-{} has no offset {offset}; use `--from earliest` to start at the first record",
            partition.0, partition.1
        ),
        _ => to_message(error),
    }
}

fn check_id(topics: &TopicIds, name: &Str, id: Option<Uuid>) -> Result<(), String> {
    if topics.get(name).copied() == id {
        Ok(())
    } else {
        Err(format!("topic {name} was deleted and created again"))
    }
}
