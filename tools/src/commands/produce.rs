//! `weir produce`: produces lines of standard input, or values from the command line, as records.
//!
//! The command exits if a batch is rejected, because later records would be out of order. Batches that are in flight to
//! other partitions at that time may still be written.

use std::io::{BufRead, BufReader, ErrorKind, IsTerminal};

use admin::Client;
use admin::position::TIMESTAMPS_IN_SECONDS;
use client::producer::NewRecord;
use protocol::batch::RecordHeader;
use tokio::sync::mpsc;

use crate::cli::ProduceArgs;
use crate::commands::schema::connection::Settings;
use crate::output::{Output, printable};
use crate::progress::Progress;
use encoder::Encoder;
use input::{Input, TextInput};
use json::Objects;
use lines::Chunk;
use writer::Writer;

mod encoder;
mod input;
mod json;
mod lines;
mod writer;

/// The most bytes of one read from standard input.
const READ_BYTES: usize = 128 << 10;
/// The maximum number of reads that wait for the producer.
const CHUNKS_AHEAD: usize = 8;

type Chunks = mpsc::Receiver<std::io::Result<Chunk>>;

/// Takes lines through the parser and the encoder to the writer.
struct Pipeline<'a> {
    text: TextInput<'a>,
    /// With `--input json`, it replaces `text`.
    objects: Option<Objects>,
    /// Those of `--header`.
    headers: &'a [RecordHeader],
    encoder: Encoder<'a>,
    writer: Writer<'a>,
    line_number: u64,
    has_noted_seconds: bool,
    progress: Progress,
}

/// Produces all records and returns a summary per partition.
pub async fn run(client: Client, registry: Settings, args: ProduceArgs) -> Result<Output, String> {
    let headers = args.headers.iter().map(|h| header(h)).collect::<Result<Vec<_>, _>>()?;
    let mut pipeline = Pipeline {
        text: TextInput::new(&args),
        objects: args.input.map(|_| Objects::default()),
        headers: &headers,
        encoder: Box::pin(Encoder::load(&client.host, &registry, &args)).await?,
        writer: Box::pin(Writer::connect(&client, &args)).await?,
        line_number: 0,
        has_noted_seconds: false,
        progress: progress(&client),
    };
    if let Some(word) =
        args.key_separator.as_ref().filter(|it| it.chars().next().is_none_or(char::is_alphanumeric))
    {
        pipeline
            .progress
            .say(&format!("-k makes {word:?} the separator between key and value; --key sets a key"));
    }
    let input = match args.values.as_slice() {
        _ if args.tombstone && args.key.is_some() => given_lines(&[String::new()]),
        [] => read_lines(args.raw),
        values => given_lines(values),
    };
    let written = pipeline.write_all(&client, input).await;
    // A failed batch is reported first, because an error about a line says that the earlier ones were written.
    pipeline.writer.flush().await.and(written)?;
    pipeline.writer.summary().await
}

impl<'a> Pipeline<'a> {
    async fn write_all(&mut self, client: &Client, mut input: Chunks) -> Result<(), String> {
        loop {
            // Cancellation is safe: neither call takes anything before it completes.
            let chunk = tokio::select! {
                biased;
                error = self.writer.failure() => return Err(error),
                chunk = input.recv() => chunk,
            };
            let Some(chunk) = chunk else { break };
            let chunk =
                chunk.map_err(|error| self.stopped(&format!("cannot read standard input: {error}")))?;
            let now_ms = client.host.clock().wall_ms();
            let mut count = 0;
            for line in chunk.lines() {
                count += self.write_line(line, now_ms).await?;
            }
            self.progress.add(count);
            // The producer's task runs on this thread.
            tokio::task::yield_now().await;
            self.writer.end_chunk(input.is_empty());
        }
        if self.objects.as_ref().is_some_and(Objects::is_open) {
            return Err(self.bad_line("the input ends inside a record"));
        }
        Ok(())
    }

    /// Returns the number of its records.
    async fn write_line(&mut self, mut line: &[u8], now_ms: i64) -> Result<u64, String> {
        self.line_number += 1;
        let mut count = 0;
        while let Some(objects) = &mut self.objects {
            let Some(input) = objects.take(&mut line).map_err(|why| self.bad_line(&why))? else {
                return Ok(count);
            };
            if !self.has_noted_seconds
                && input.timestamp_ms.is_some_and(|ms| TIMESTAMPS_IN_SECONDS.contains(&ms))
            {
                self.has_noted_seconds = true;
                self.progress.say(
                    "a timestamp is in 1970, so retention may delete its record; the unit is milliseconds",
                );
            }
            self.write(input, now_ms).await?;
            count += 1;
        }
        if self.line_number == 1 && line.starts_with(br#"{"headers":["#) {
            self.progress.say(
                "each line becomes a value; to read what `weir consume -o json` prints, add --input json",
            );
        }
        let Some(input) = self.text.read(line).map_err(|why| self.bad_line(&why))? else { return Ok(0) };
        self.write(input, now_ms).await.map(|()| 1)
    }

    async fn write<'b>(&mut self, mut input: Input<'b>, now_ms: i64) -> Result<(), String>
    where
        'a: 'b,
    {
        match input.headers.is_empty() {
            true => input.headers = self.headers.into(),
            false => input.headers.to_mut().extend_from_slice(self.headers),
        }
        self.encoder.encode(&mut input, self.line_number).await.map_err(|why| self.stopped(&why))?;
        let partition = self.writer.partition_of(&input).map_err(|why| self.bad_line(&why))?;
        let record = NewRecord {
            timestamp_ms: input.timestamp_ms.unwrap_or(now_ms),
            key: input.key.bytes.as_deref(),
            value: input.value.bytes.as_deref(),
            headers: &input.headers,
        };
        self.writer.send(partition, record).await
    }

    fn bad_line(&self, why: &str) -> String {
        self.stopped(&format!("line {}: {why}", self.line_number))
    }

    fn stopped(&self, why: &str) -> String {
        let before = match (self.writer.has_written(), &self.objects) {
            (false, _) => "nothing was",
            (true, None) => "only the lines before it were",
            (true, Some(_)) => "only the records before it were",
        };
        format!("{}; {before} written", printable(why))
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

fn given_lines(values: &[String]) -> Chunks {
    let mut chunk = Chunk::default();
    for value in values {
        chunk.push(value.as_bytes(), &[]);
    }
    let (sender, receiver) = mpsc::channel(1);
    sender.try_send(Ok(chunk)).expect("the channel is empty");
    receiver
}

/// Reads standard input on a separate thread, because a terminal can block indefinitely.
#[allow(clippy::disallowed_methods)]
fn read_lines(is_raw: bool) -> Chunks {
    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    std::thread::spawn(move || {
        let mut input = BufReader::with_capacity(READ_BYTES, std::io::stdin().lock());
        let mut lines = lines::Lines::new(is_raw);
        loop {
            let (chunk, read) = match input.fill_buf() {
                Ok(bytes) if !bytes.is_empty() => (Ok(lines.push(bytes)), bytes.len()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => (Err(error), 0),
                Ok(_) => (Ok(lines.finish()), 0),
            };
            input.consume(read);
            if sender.blocking_send(chunk).is_err() || read == 0 {
                return;
            }
        }
    });
    receiver
}
