//! Writes records to standard output in chunks, and decides when the command has printed enough.

use std::borrow::Borrow;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ::client::ClientError;
use ::client::consumer::PartitionRecords;
use admin::streams::aggregate;
use host::{Clock, Host, Instant};
use protocol::batch::Record;
use schemas::framing::SchemaId;
use wire::client::NamedPartition;

use super::decoder::{Decoded, DecodedPart, Decoder};
use crate::cli::ConsumeArgs;
use crate::output::Format;
use crate::progress::Progress;

/// The capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// A write blocks the thread, and with it the heartbeats of a member. A full pipe accepts one page at a time.
const MEMBER_CHUNK_BYTES: usize = 4 << 10;
/// The records of an aggregate repeat its keys and headers, so their output can be much larger than the aggregate.
const UNPACKED_BYTES_MAX: usize = 16 << 20;
/// After this time of printing, the other tasks get a hundredth of it.
const BUSY_MAX: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_millis(200);

pub(super) struct Printer<'a> {
    args: &'a ConsumeArgs,
    clock: Clock,
    chunk: Vec<u8>,
    chunk_bytes: usize,
    left: u64,
    write_error: Option<std::io::Error>,
    decoder: Option<Decoder>,
    /// The offset of the record that could not be decoded, and the reason.
    undecoded: Option<(i64, String)>,
    is_interrupted: Arc<AtomicBool>,
    paused_at: Instant,
    pub(super) progress: Progress,
}

impl<'a> Printer<'a> {
    /// `expected` is the number of records up to the end offsets, if the command stops there.
    pub(super) fn new(
        host: &Host,
        args: &'a ConsumeArgs,
        decoder: Option<Decoder>,
        expected: Option<u64>,
    ) -> Printer<'a> {
        let clock = host.clock();
        Printer {
            args,
            clock: clock.clone(),
            chunk: Vec::new(),
            chunk_bytes: CHUNK_BYTES,
            left: args.max.unwrap_or(u64::MAX),
            write_error: None,
            decoder,
            undecoded: None,
            is_interrupted: Arc::default(),
            paused_at: clock.now(),
            progress: Progress::beside_stdout(clock, "records", args.max.into_iter().chain(expected).min()),
        }
    }

    /// A printer that stops at SIGINT or SIGTERM, so that the command can store its progress and leave its group.
    pub(super) fn until_signal(host: &Host, args: &'a ConsumeArgs, decoder: Option<Decoder>) -> Printer<'a> {
        let mut printer = Printer::new(host, args, decoder, None);
        printer.chunk_bytes = MEMBER_CHUNK_BYTES;
        let is_interrupted = Arc::clone(&printer.is_interrupted);
        drop(host.spawn("signal", async move {
            is_interrupted.store(host::real::until_stopped().await.is_ok(), Ordering::Relaxed);
        }));
        printer
    }

    /// How many more records may be printed. It is 0 after `--max` records, a signal or a failure.
    pub(super) fn left(&self) -> u64 {
        let has_failed = self.is_closed() || self.undecoded.is_some();
        if has_failed || self.is_interrupted.load(Ordering::Relaxed) { 0 } else { self.left }
    }

    /// Whether a write has failed. The records of its chunk count as not printed.
    pub(super) fn is_closed(&self) -> bool {
        self.write_error.is_some()
    }

    pub(super) fn check_output(&self) -> Result<(), String> {
        crate::output::check_write(self.write_error.as_ref())?;
        self.undecoded.as_ref().map_or(Ok(()), |(_, reason)| Err(reason.clone()))
    }

    /// Explains an end without any record, unless the user has stopped the command.
    pub(super) fn note_if_empty(&mut self, reason: &str) {
        if self.left() > 0 && self.left == self.args.max.unwrap_or(u64::MAX) {
            self.progress.say(&format!("no records: {reason}"));
        }
    }

    pub(super) fn decodes(&self) -> bool {
        self.decoder.is_some() || self.args.unpack_kpl
    }

    /// The printer has taken this record, but has not printed it.
    pub(super) fn undecoded_offset(&self) -> Option<i64> {
        self.undecoded.as_ref().map(|(offset, _)| *offset)
    }

    /// Writes one chunk, and returns the number of its records. Takes no record that it does not try to write.
    pub(super) fn print_some(
        &mut self,
        partition: &NamedPartition,
        records: impl Iterator<Item = impl Borrow<Record>>,
    ) -> usize {
        self.chunk.clear();
        let mut count = 0;
        for record in records.take(usize::try_from(self.left()).unwrap_or(usize::MAX)) {
            self.add(partition, record.borrow(), &Decoded::default());
            count += 1;
            if self.chunk.len() >= self.chunk_bytes {
                break;
            }
        }
        self.write_chunk(count)
    }

    /// Like `print_some`, but may wait for the registry. It stops at a record that cannot be decoded.
    ///
    /// An aggregate counts as one record, because a group cannot commit a part of an offset.
    pub(super) async fn print_decoded(
        &mut self,
        partition: &NamedPartition,
        next: &mut (dyn FnMut() -> Option<Record> + Send),
    ) -> usize {
        self.chunk.clear();
        let mut count = 0;
        while (count as u64) < self.left() && self.chunk.len() < self.chunk_bytes {
            let Some(record) = next() else { break };
            let offset = record.offset.0;
            match self.add_unpacked(partition, record).await {
                Ok(()) => count += 1,
                Err(reason) => self.undecoded = Some((offset, reason)),
            }
        }
        if self.is_closed() { 0 } else { self.write_chunk(count) }
    }

    /// Adds the record, or with `--unpack-kpl` the records inside it.
    async fn add_unpacked(&mut self, partition: &NamedPartition, mut record: Record) -> Result<(), String> {
        let packed = record.value.as_ref().filter(|_| self.args.unpack_kpl);
        let Some(records) = packed.and_then(aggregate::unpack) else {
            return self.add_decoded(partition, &record).await;
        };
        let mut start = self.chunk.len();
        for inner in records {
            (record.key, record.value) = (Some(inner.key), Some(inner.data));
            // After an error, the group reads the whole aggregate again.
            self.add_decoded(partition, &record).await.inspect_err(|_| self.chunk.truncate(start))?;
            if self.chunk.len() >= UNPACKED_BYTES_MAX {
                self.write_chunk(0);
                self.chunk.clear();
                start = 0;
            }
            if self.is_closed() {
                break;
            }
        }
        Ok(())
    }

    async fn add_decoded(&mut self, partition: &NamedPartition, record: &Record) -> Result<(), String> {
        let decoded = match &mut self.decoder {
            Some(decoder) => decoder.decode(partition, record).await?,
            None => Decoded::default(),
        };
        self.add(partition, record, &decoded);
        Ok(())
    }

    #[inline]
    fn add(&mut self, (topic, partition): &NamedPartition, record: &Record, decoded: &Decoded) {
        if let Some(template) = &self.args.template {
            template
                .write(&mut self.chunk, topic, *partition, record, decoded)
                .expect("a Vec accepts all bytes");
            return;
        }
        if self.args.target.format == Format::Table {
            let json = decoded.value.as_ref().map(|it| it.json.as_bytes());
            self.chunk.extend_from_slice(json.or(record.value.as_deref()).unwrap_or_default());
        } else {
            write_json(&mut self.chunk, topic, *partition, record, decoded).expect("a Vec accepts all bytes");
        }
        self.chunk.push(b'\n');
    }

    fn write_chunk(&mut self, count: usize) -> usize {
        let mut out = std::io::stdout().lock();
        if let Err(error) = out.write_all(&self.chunk).and_then(|()| out.flush()) {
            self.write_error.get_or_insert(error);
            return 0;
        }
        self.left -= count as u64;
        self.progress.add(count as u64);
        count
    }

    /// Returns whether another chunk may follow. The records before a damaged one are printed.
    pub(super) async fn print_chunk(&mut self, records: &mut PartitionRecords) -> Result<bool, ClientError> {
        let mut failure = None;
        let partition = &records.partition.clone();
        let mut next = || records.next()?.map_err(|e| failure = Some(e)).ok();
        let count = match self.decodes() {
            true => self.print_decoded(partition, &mut next).await,
            false => self.print_some(partition, std::iter::from_fn(next)),
        };
        failure.map_or(Ok(count > 0), Err)
    }

    pub(super) async fn print_all(&mut self, records: &mut PartitionRecords) -> Result<(), ClientError> {
        while self.print_chunk(records).await? {}
        Ok(())
    }

    /// The command has one thread. Heartbeats and signals are handled only while it pauses.
    pub(super) async fn let_tasks_run(&mut self) {
        let busy = self.clock.now() - self.paused_at;
        if busy >= BUSY_MAX {
            // A heartbeat needs two round trips, and a slow pipe may block the next write for seconds again.
            self.clock.sleep((busy / 100).min(PAUSE_MAX)).await;
            self.paused_at = self.clock.now();
        }
    }
}

/// Writes the fields in alphabetical order.
fn write_json(
    out: &mut Vec<u8>,
    topic: &str,
    partition: i32,
    record: &Record,
    decoded: &Decoded,
) -> std::io::Result<()> {
    out.extend_from_slice(b"{\"headers\":[");
    for (index, header) in record.headers.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"[" } else { b",[" });
        write_text(out, Some(&header.key))?;
        out.push(b',');
        write_text(out, header.value.as_deref())?;
        out.push(b']');
    }
    out.extend_from_slice(b"],\"key\":");
    write_part(out, "key", record.key.as_deref(), decoded.key.as_ref())?;
    let Record { offset, timestamp, .. } = record;
    write!(out, ",\"offset\":{},\"partition\":{partition},\"timestamp\":{timestamp},\"topic\":", offset.0)?;
    serde_json::to_writer(&mut *out, topic)?;
    out.extend_from_slice(b",\"value\":");
    write_part(out, "value", record.value.as_deref(), decoded.value.as_ref())?;
    out.push(b'}');
    Ok(())
}

/// Decoded data is followed by the id of its schema, which distinguishes it from other data.
#[inline]
fn write_part(
    out: &mut Vec<u8>,
    name: &str,
    bytes: Option<&[u8]>,
    decoded: Option<&DecodedPart>,
) -> std::io::Result<()> {
    let Some(DecodedPart { id, message, json }) = decoded else { return write_text(out, bytes) };
    out.extend_from_slice(json.as_bytes());
    if let Some(message) = message {
        write!(out, ",\"{name}_message\":")?;
        serde_json::to_writer(&mut *out, message)?;
    }
    match id {
        SchemaId::Number(id) => write!(out, ",\"{name}_schema_id\":{id}"),
        SchemaId::Guid(guid) => write!(out, ",\"{name}_schema_id\":\"{guid}\""),
    }
}

/// Valid UTF-8 becomes a string. Other bytes become an object with base64, so that the two cannot be confused.
fn write_text(out: &mut Vec<u8>, bytes: Option<&[u8]>) -> std::io::Result<()> {
    let Some(bytes) = bytes else { return out.write_all(b"null") };
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(serde_json::to_writer(out, text)?),
        Err(_) => write!(out, "{{\"base64\":\"{}\"}}", protocol::value::base64(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::batch::RecordHeader;
    use protocol::ids::Offset;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_json_line_equals_that_of_serde_json() {
        let record = Record {
            offset: Offset(5),
            timestamp: -1,
            sequence: -1,
            key: None,
            value: Some(Bytes::from("a \"ü\"\n")),
            headers: vec![
                RecordHeader { key: Bytes::from("h"), value: None },
                RecordHeader { key: Bytes::from_static(&[0xff]), value: Some(Bytes::new()) },
            ],
        };
        let mut line = Vec::new();
        write_json(&mut line, "t", 2, &record, &Decoded::default()).unwrap();
        let expected = json!({
            "topic": "t", "partition": 2, "offset": 5, "timestamp": -1, "key": null, "value": "a \"ü\"\n",
            "headers": [["h", null], [{"base64": "/w=="}, ""]],
        });
        assert_eq!(String::from_utf8(line).unwrap(), expected.to_string());
    }
}
