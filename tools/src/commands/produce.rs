//! `weir produce`: produces lines of standard input, or values from the command line, as records.
//!
//! The command collects one batch per partition until the input pauses or the size limit is reached. It exits if a
//! batch is rejected, because later records would be out of order. With acks=all, retries are idempotent.

use std::collections::BTreeMap;
use std::io::{BufRead, ErrorKind, IsTerminal};

use admin::Client;
use admin::producer::{Producer, partition_for_key};
use protocol::batch::{BatchBuilder, Compression, RecordHeader};
use tokio::sync::mpsc;

use crate::cli::ProduceArgs;
use crate::output::Output;
use crate::progress::Progress;

mod lines;

/// The maximum number of input lines queued for sending.
const LINES_AHEAD: usize = 10_000;
/// A batch is sent when it reaches this size.
const BATCH_BYTES: usize = 256 << 10;

struct Line {
    key: Option<Vec<u8>>,
    value: Vec<u8>,
}

/// Produces all records and returns a summary per partition.
pub async fn run(client: Client, args: ProduceArgs) -> Result<Output, String> {
    let compression = Compression::from_name(&args.compression).ok_or_else(|| {
        format!("unknown compression {:?}; expected none, gzip, snappy, lz4 or zstd", args.compression)
    })?;
    let acks = match args.acks.as_str() {
        "all" | "-1" => -1,
        "1" => 1,
        "0" => 0,
        other => return Err(format!("invalid --acks {other:?}; expected all, 1 or 0")),
    };
    let headers = args.headers.iter().map(|h| header(h)).collect::<Result<Vec<_>, _>>()?;
    let mut partitions: Vec<i32> =
        client.topic(&args.topic).await?.partitions.iter().map(|p| p.partition_index).collect();
    partitions.sort_unstable();
    if let Some(partition) = args.partition.filter(|p| !partitions.contains(p)) {
        let topic = &args.topic;
        return Err(format!("topic {topic} has no partition {partition}; see `weir topic describe {topic}`"));
    }
    let mut lines = match args.values.is_empty() {
        true => read_lines(args.key_separator.clone(), args.raw),
        false => given_lines(args.values, args.key_separator.as_deref()),
    };
    let mut producer = Producer::new(&client, &args.topic, acks).await?;
    let mut progress = progress(&client);
    let mut turn = 0;
    while let Some(first) = lines.recv().await {
        let mut batches: BTreeMap<i32, BatchBuilder> = BTreeMap::new();
        let (mut bytes, mut count) = (0, 0);
        let mut next = Some(first);
        while let Some(line) = next {
            bytes += line.value.len() + line.key.as_ref().map_or(0, Vec::len);
            count += 1;
            let partition = args.partition.unwrap_or_else(|| match &line.key {
                Some(key) => partitions[partition_for_key(key, partitions.len()) as usize],
                None => partitions[turn % partitions.len()],
            });
            let batch = batches.entry(partition).or_insert_with(|| producer.batch(partition, compression));
            let now_ms = client.host.clock().wall_ms();
            batch.append(now_ms, line.key.as_deref(), Some(&line.value), &headers);
            next = if bytes < BATCH_BYTES { lines.try_recv().ok() } else { None };
        }
        turn += 1;
        for (partition, batch) in batches {
            producer.send(partition, batch.finish()).await?;
        }
        progress.add(count);
    }
    drop(progress);
    Ok(summary(&args.topic, &producer))
}

fn progress(client: &Client) -> Progress {
    let mut progress = Progress::new(client.host.clock(), "records sent", None);
    // Interactive input needs no progress line.
    if std::io::stdin().is_terminal() {
        progress.hide();
    }
    progress
}

fn summary(topic: &str, producer: &Producer) -> Output {
    let mut output = Output::new(&["topic", "partition", "records", "last_offset"]);
    for (partition, sent) in producer.sent() {
        output.row(vec![topic.into(), (*partition).into(), sent.records.into(), sent.last_offset.into()]);
    }
    output
}

fn header(text: &str) -> Result<RecordHeader, String> {
    let (key, value) =
        text.split_once('=').ok_or_else(|| format!("--header expects name=value, not {text:?}"))?;
    Ok(RecordHeader { key: key.to_owned().into(), value: Some(value.to_owned().into()) })
}

fn given_lines(values: Vec<String>, separator: Option<&str>) -> mpsc::Receiver<Line> {
    let (sender, receiver) = mpsc::channel(values.len());
    for value in values {
        sender.try_send(split(value.into_bytes(), separator)).expect("there is room for all");
    }
    receiver
}

/// Reads standard input on a separate thread, because a terminal can block indefinitely.
#[allow(clippy::disallowed_methods)]
fn read_lines(separator: Option<String>, is_raw: bool) -> mpsc::Receiver<Line> {
    let (sender, receiver) = mpsc::channel(LINES_AHEAD);
    std::thread::spawn(move || {
        let (mut input, mut lines) = (std::io::stdin().lock(), lines::Lines::new(is_raw));
        loop {
            let (found, read) = match input.fill_buf() {
                Ok(bytes) if !bytes.is_empty() => (lines.push(bytes), bytes.len()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                _ => (lines.finish(), 0),
            };
            input.consume(read);
            for line in found {
                if sender.blocking_send(split(line, separator.as_deref())).is_err() {
                    return;
                }
            }
            if read == 0 {
                return;
            }
        }
    });
    receiver
}

fn split(line: Vec<u8>, separator: Option<&str>) -> Line {
    let Some(separator) = separator.filter(|s| !s.is_empty()) else { return Line { key: None, value: line } };
    match line.windows(separator.len()).position(|w| w == separator.as_bytes()) {
        Some(at) => Line { key: Some(line[..at].to_vec()), value: line[at + separator.len()..].to_vec() },
        None => Line { key: None, value: line },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        let line = split(b"k:v:w".to_vec(), Some(":"));
        assert_eq!((line.key, line.value), (Some(b"k".to_vec()), b"v:w".to_vec()));
        assert_eq!(split(b"k:v".to_vec(), None).key, None);
        assert_eq!(split(b"kv".to_vec(), Some(":")).value, b"kv".to_vec());
    }
}
