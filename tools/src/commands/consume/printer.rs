//! Writes records to standard output, and decides when the command has printed enough.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use host::Host;
use protocol::batch::Record;
use serde_json::{Value, json};

use crate::cli::ConsumeArgs;
use crate::output::Format;
use crate::progress::Progress;

pub(super) struct Printer<'a> {
    args: &'a ConsumeArgs,
    left: u64,
    is_interrupted: Arc<AtomicBool>,
    pub(super) progress: Progress,
}

impl<'a> Printer<'a> {
    /// `expected` is the number of records up to the end offsets, if the command stops there.
    pub(super) fn new(host: &Host, args: &'a ConsumeArgs, expected: Option<u64>) -> Printer<'a> {
        let progress =
            Progress::beside_stdout(host.clock(), "records", args.max.into_iter().chain(expected).min());
        Printer { args, left: args.max.unwrap_or(u64::MAX), is_interrupted: Arc::default(), progress }
    }

    /// A printer that stops at SIGINT or SIGTERM, so that the command can store its progress and leave its group.
    pub(super) fn until_signal(host: &Host, args: &'a ConsumeArgs) -> Printer<'a> {
        let printer = Printer::new(host, args, None);
        let is_interrupted = Arc::clone(&printer.is_interrupted);
        drop(host.spawn("signal", async move {
            is_interrupted.store(host::real::until_stopped().await.is_ok(), Ordering::Relaxed);
        }));
        printer
    }

    /// How many more records may be printed. It is 0 after `--max` records, a signal or a closed pipe.
    pub(super) fn left(&self) -> u64 {
        if self.is_interrupted.load(Ordering::Relaxed) { 0 } else { self.left }
    }

    /// Returns whether the record was written.
    pub(super) fn print(&mut self, partition: i32, record: &Record) -> bool {
        let mut out = std::io::stdout().lock();
        let is_written = self.left() > 0
            && write(&mut out, self.args, partition, record).and_then(|()| out.flush()).is_ok();
        self.left = if is_written { self.left - 1 } else { 0 };
        self.progress.add(u64::from(is_written));
        is_written
    }
}

fn write(out: &mut impl Write, args: &ConsumeArgs, partition: i32, record: &Record) -> std::io::Result<()> {
    if args.target.format == Format::Table {
        out.write_all(record.value.as_deref().unwrap_or_default())?;
        return out.write_all(b"\n");
    }
    let headers: Vec<Value> =
        record.headers.iter().map(|h| json!([text(Some(&h.key)), text(h.value.as_ref())])).collect();
    let line = json!({
        "topic": args.topic,
        "partition": partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp,
        "key": text(record.key.as_ref()),
        "value": text(record.value.as_ref()),
        "headers": headers,
    });
    writeln!(out, "{line}")
}

/// Valid UTF-8 becomes a string. Other bytes become an object with base64, so that the two cannot be confused.
fn text(bytes: Option<&bytes::Bytes>) -> Value {
    match bytes {
        None => Value::Null,
        Some(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => text.into(),
            Err(_) => json!({ "base64": protocol::value::base64(bytes) }),
        },
    }
}
