//! `weir produce`: produces lines of standard input, or values from the command line, as records.
//!
//! The command exits if a batch is rejected, because later records would be out of order. Batches that are in flight to
//! other partitions at that time may still be written.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, ErrorKind, IsTerminal};

use admin::Client;
use admin::client::{no_such_partition, to_message};
use client::ClientError;
use client::producer::{Acks, NewRecord, Partitioner, Producer, ProducerOptions, Ticket};
use protocol::Str;
use protocol::batch::{Compression, RecordHeader};
use tokio::sync::mpsc;

use crate::cli::ProduceArgs;
use crate::commands::schema::connection::Settings;
use crate::output::Output;
use crate::progress::Progress;
use encoder::Encoder;
use lines::Chunk;

mod encoder;
mod lines;

/// The most bytes of one read from standard input.
const READ_BYTES: usize = 128 << 10;
/// The maximum number of reads that wait for the producer.
const CHUNKS_AHEAD: usize = 8;
/// Records without a key move to the next partition after this many bytes, or when the input pauses.
const TURN_BYTES: usize = 256 << 10;

/// Turns lines into records of one topic.
struct Writer {
    producer: Producer,
    topic: Str,
    fixed_partition: Option<i32>,
    partitioner: Partitioner,
    separator: Option<String>,
    headers: Vec<RecordHeader>,
    encoder: Option<Encoder>,
    turn_bytes: usize,
    /// The number of records and the ticket of the last one, by partition.
    sent: BTreeMap<i32, (u64, Ticket)>,
}

/// Produces all records and returns a summary per partition.
pub async fn run(client: Client, registry: Settings, args: ProduceArgs) -> Result<Output, String> {
    let options = options(&args)?;
    let headers = args.headers.iter().map(|h| header(h)).collect::<Result<Vec<_>, _>>()?;
    let encoder = Box::pin(Encoder::load(&client.host, &registry, &args)).await?;
    let partitions = client.topic(&args.topic).await?.partitions;
    let partition_count = partitions.len();
    if let Some(partition) = args.partition.filter(|p| !(0..partition_count as i32).contains(p)) {
        return Err(no_such_partition(&args.topic, partition).into());
    }
    let first = partitions.iter().find(|p| p.partition_index == args.partition.unwrap_or(0));
    reach_any_broker(&client, first.map(|p| p.leader_id)).await?;
    // From now on, a refused connection means that a broker has failed, and another replica may take over.
    let cluster = client.cluster.retrying_unconnected();
    let input = if args.values.is_empty() { read_lines(args.raw) } else { given_lines(&args.values) };
    let mut writer = Writer {
        producer: Producer::new(&client.host, &cluster, options).await.map_err(to_message)?,
        topic: Str::from(args.topic),
        fixed_partition: args.partition,
        partitioner: Partitioner::new(partition_count, 0),
        separator: args.key_separator,
        headers,
        encoder,
        turn_bytes: 0,
        sent: BTreeMap::new(),
    };
    let written = writer.write_all(&client, input).await;
    let flushed = writer.producer.flush().await;
    // A failed batch is reported first, because an error about a line says that the earlier ones were written.
    flushed.map_err(to_message).and(written)?;
    writer.summary().await.map_err(to_message)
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

impl Writer {
    async fn write_all(&mut self, client: &Client, mut input: mpsc::Receiver<Chunk>) -> Result<(), String> {
        let mut progress = progress(client);
        loop {
            // Cancellation is safe: neither call takes anything before it completes.
            let chunk = tokio::select! {
                biased;
                error = self.producer.failure() => return Err(to_message(error)),
                chunk = input.recv() => chunk,
            };
            let Some(chunk) = chunk else { return Ok(()) };
            let now_ms = client.host.clock().wall_ms();
            let mut count = 0;
            for line in chunk.lines() {
                self.write(line, now_ms).await?;
                count += 1;
            }
            progress.add(count);
            // The producer's task runs on this thread.
            tokio::task::yield_now().await;
            if self.turn_bytes >= TURN_BYTES || self.turn_bytes > 0 && input.is_empty() {
                self.partitioner.advance();
                self.turn_bytes = 0;
            }
        }
    }

    async fn write(&mut self, line: &[u8], timestamp_ms: i64) -> Result<(), String> {
        let (mut key, mut value) = split(line, self.separator.as_deref());
        let mut headers = self.headers.as_slice();
        let encoded;
        if let Some(encoder) = &mut self.encoder {
            let Some(record) = encoder.encode((key, value), headers)? else { return Ok(()) };
            encoded = record;
            (key, value, headers) =
                (encoded.key.as_deref(), encoded.value.as_slice(), encoded.headers.as_slice());
        }
        let partition = self.fixed_partition.unwrap_or_else(|| self.partitioner.partition(key));
        let record = NewRecord { timestamp_ms, key, value: Some(value), headers };
        // The broker may reject a long line. The output then ends exactly before it, in all partitions.
        let is_long = line.len() >= TURN_BYTES;
        if is_long {
            self.producer.flush().await.map_err(to_message)?;
        }
        let ticket = self.producer.send(&self.topic, partition, record).await.map_err(to_message)?;
        if is_long {
            self.producer.flush().await.map_err(to_message)?;
        }
        self.turn_bytes += line.len() + 1;
        match self.sent.get_mut(&partition) {
            Some(sent) => *sent = (sent.0 + 1, ticket),
            None => drop(self.sent.insert(partition, (1, ticket))),
        }
        Ok(())
    }

    async fn summary(&self) -> Result<Output, ClientError> {
        let mut output = Output::new(&["topic", "partition", "records", "last_offset"]);
        for (partition, (records, last)) in &self.sent {
            let last_offset = last.offset().await?;
            output.row(vec![
                self.topic.as_str().into(),
                (*partition).into(),
                (*records).into(),
                last_offset.into(),
            ]);
        }
        Ok(output)
    }
}

fn progress(client: &Client) -> Progress {
    let mut progress = Progress::new(client.host.clock(), "records sent", None);
    // Interactive input needs no progress line.
    if std::io::stdin().is_terminal() {
        progress.hide();
    }
    progress
}

fn header(text: &str) -> Result<RecordHeader, String> {
    let (key, value) =
        text.split_once('=').ok_or_else(|| format!("--header expects name=value, not {text:?}"))?;
    Ok(RecordHeader { key: key.to_owned().into(), value: Some(value.to_owned().into()) })
}

fn given_lines(values: &[String]) -> mpsc::Receiver<Chunk> {
    let mut chunk = Chunk::default();
    for value in values {
        chunk.push(value.as_bytes(), &[]);
    }
    let (sender, receiver) = mpsc::channel(1);
    sender.try_send(chunk).expect("the channel is empty");
    receiver
}

/// Reads standard input on a separate thread, because a terminal can block indefinitely.
#[allow(clippy::disallowed_methods)]
fn read_lines(is_raw: bool) -> mpsc::Receiver<Chunk> {
    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    std::thread::spawn(move || {
        let mut input = BufReader::with_capacity(READ_BYTES, std::io::stdin().lock());
        let mut lines = lines::Lines::new(is_raw);
        loop {
            let (chunk, read) = match input.fill_buf() {
                Ok(bytes) if !bytes.is_empty() => (lines.push(bytes), bytes.len()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                _ => (lines.finish(), 0),
            };
            input.consume(read);
            if sender.blocking_send(chunk).is_err() || read == 0 {
                return;
            }
        }
    });
    receiver
}

/// Returns the key and the value.
fn split<'a>(line: &'a [u8], separator: Option<&str>) -> (Option<&'a [u8]>, &'a [u8]) {
    let Some(separator) = separator.map(str::as_bytes).filter(|s| !s.is_empty()) else { return (None, line) };
    match memchr::memchr_iter(separator[0], line).find(|at| line[*at..].starts_with(separator)) {
        Some(at) => (Some(&line[..at]), &line[at + separator.len()..]),
        None => (None, line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        assert_eq!(split(b"k:v:w", Some(":")), (Some(&b"k"[..]), &b"v:w"[..]));
        assert_eq!(split(b"k:v::w", Some("::")), (Some(&b"k:v"[..]), &b"w"[..]));
        assert_eq!(split(b"k:v", None).0, None);
        assert_eq!(split(b"kv", Some(":")).1, b"kv");
    }
}
