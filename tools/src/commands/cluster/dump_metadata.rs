//! `weir cluster dump-metadata`: exports the metadata log in the file format of a Kafka controller.
//!
//! ```text
//! 00000000000000000512-0000000003.checkpoint   the state up to offset 512, if the log no longer starts at 0
//! 00000000000000000512.log                     all batches from there to the high watermark
//! ```
//!
//! `kafka-dump-log --cluster-metadata-decoder` reads both files. It cannot read Weir's own metadata log, which is
//! stored in RocksDB.
//!
//! **Invariant:** the files contain no secret (`dump_metadata/secrets.rs`), and only their owner can read them.

mod secrets;

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin::client::{Client, to_message};
use admin::quorum::describe_quorum;
use bytes::Bytes;
use protocol::batch::batches;
use wire::client::{MetadataFetched, MetadataLog, MetadataLogError};

use crate::output::Output;

/// Reads the log from the active controller, and writes the files into `directory`.
pub(super) async fn run(
    client: &Client,
    directory: PathBuf,
    controller: Option<String>,
) -> Result<Output, String> {
    let (active, leader_epoch) = active_controller(client).await?;
    let address = controller.or(active);
    let address =
        address.ok_or("the brokers do not report the controller's address; use --controller host:port")?;
    let session = client.node(&address).session().await.map_err(to_message)?;
    let log = MetadataLog::new(session, None).in_epoch(leader_epoch);
    let read = read(&log).await.map_err(|error| explain(&address, error))?;
    let mut output = Output::new(&["file", "bytes", "first_offset", "next_offset"]);
    let mut files = Vec::new();
    if let Some((end_offset, epoch, bytes)) = read.checkpoint {
        files.push((format!("{end_offset:020}-{epoch:010}.checkpoint"), bytes, 0, end_offset));
    }
    files.push((format!("{:020}.log", read.first), read.records.into(), read.first, read.next));
    let mut hidden = secrets::Hidden::default();
    for (name, bytes, first, next) in files {
        let path = directory.join(&name);
        let bytes =
            secrets::hide(bytes, &mut hidden).map_err(|e| format!("the metadata log cannot be read: {e}"))?;
        write(&directory, &path, &bytes).map_err(|e| format!("{} cannot be written: {e}", path.display()))?;
        output.row(vec![path.display().to_string().into(), bytes.len().into(), first.into(), next.into()]);
    }
    if hidden.secrets > 0 {
        output.note(format!("Records whose secrets are hidden in the export: {}.", hidden.secrets));
    }
    if hidden.unknown > 0 {
        output.note(format!(
            "Records that this release cannot read, and has replaced because they may contain secrets: {}. Use the \
             release of the controllers to export them.",
            hidden.unknown
        ));
    }
    Ok(output)
}

/// The address of the active controller, if known, and its epoch.
async fn active_controller(client: &Client) -> Result<(Option<String>, i32), String> {
    let response = describe_quorum(client).await?;
    let partition = response.topics.iter().flat_map(|t| &t.partitions).next();
    let (leader, epoch) = partition.map_or((-1, -1), |p| (p.leader_id, p.leader_epoch));
    let node = response.nodes.iter().find(|n| n.node_id == leader);
    let listener = node.and_then(|n| n.listeners.first());
    Ok((listener.map(|l| format!("{}:{}", l.host, l.port)), epoch))
}

/// The fetched metadata log.
struct Read {
    /// The snapshot's end offset, epoch and bytes.
    checkpoint: Option<(i64, i32, Bytes)>,
    records: Vec<u8>,
    first: i64,
    next: i64,
}

async fn read(log: &MetadataLog) -> Result<Read, MetadataLogError> {
    let mut all = Read { checkpoint: None, records: Vec::new(), first: 0, next: 0 };
    // The last fetched epoch. Kafka's controllers expect 0 at the start.
    let mut epoch = 0;
    loop {
        // Do not wait for new records at the log end.
        match log.fetch(all.next, epoch, Duration::ZERO).await? {
            // This can also happen midway, if a newer snapshot replaces the log prefix. Restart from that snapshot.
            MetadataFetched::Snapshot { end_offset, epoch: of } => {
                let bytes = log.fetch_snapshot(end_offset, of).await?;
                all = Read {
                    checkpoint: Some((end_offset, of, bytes)),
                    records: Vec::new(),
                    first: end_offset,
                    next: end_offset,
                };
                epoch = of;
            }
            MetadataFetched::Batches { records, high_watermark } => {
                let before = all.next;
                for batch in batches(records) {
                    let batch = batch.map_err(|_| MetadataLogError::Malformed("a batch cannot be read"))?;
                    let (first, next) = (batch.header.base_offset.0, batch.header.next_offset().0);
                    if first >= all.next {
                        all.records.extend_from_slice(&batch.to_bytes());
                        (all.next, epoch) = (next, batch.header.leader_epoch.0);
                    }
                }
                if all.next >= high_watermark || all.next == before {
                    return Ok(all);
                }
            }
        }
    }
}

fn explain(address: &str, error: MetadataLogError) -> String {
    match error {
        MetadataLogError::NotActive { .. } => {
            format!("controller {address} is not the active controller; see `weir cluster quorum`")
        }
        MetadataLogError::Call(error) => to_message(error),
        error => format!("{address}: {error}; check that this is a controller listener"),
    }
}

/// Replaces an existing file, which would keep its permissions.
#[allow(clippy::disallowed_methods, clippy::disallowed_types)] // `host` cannot set permissions, and this is not simulated.
fn write(directory: &Path, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    // If the file stays, the next call fails.
    let _ = std::fs::remove_file(path);
    std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(bytes)
}
