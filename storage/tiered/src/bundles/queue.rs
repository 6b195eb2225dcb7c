//! The pieces that wait for a broker's next bundle. They stay in the queue until an upload succeeds.

use std::collections::VecDeque;
use std::sync::Arc;

use bucket::Condition;
use futures_util::future::try_join_all;
use host::{Instant, Mutex};
use tokio::sync::{Notify, oneshot};

use super::chain::{Placed, Stamp};
use super::format::{BUNDLE_BYTES, Entry, Origin, Pieces, pack};
use super::piece::Piece;
use crate::error::RemoteError;
use crate::remote_store::RemoteStore;

/// Leaders read no further records at this size. The reads that are running may exceed it.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// An estimate of the memory that a piece needs beside its records.
const PIECE_OVERHEAD_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    has_changed: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Waiting>,
    /// The number of pieces that have left the queue.
    uploaded: u64,
    size_bytes: usize,
    /// The earliest deadline of a waiting piece.
    deadline: Option<Instant>,
    /// Why the last upload failed.
    error: Option<RemoteError>,
}

struct Waiting {
    log: (String, Stamp),
    piece: Arc<Piece>,
    deadline: Instant,
    done: oneshot::Sender<()>,
}

impl RemoteStore {
    pub(crate) fn has_room_for_pieces(&self) -> bool {
        self.queue.state.lock().size_bytes < QUEUE_BYTES_MAX
    }

    /// Why the waiting pieces are not uploaded.
    pub fn bundle_error(&self) -> Option<RemoteError> {
        self.queue.state.lock().error.clone()
    }

    pub fn set_bundle_error(&self, error: Option<RemoteError>) {
        self.queue.state.lock().error = error;
    }

    /// The upload begins at `deadline` at the latest. The receiver completes when the bucket has the piece.
    pub(crate) fn enqueue(
        &self,
        log: &str,
        stamp: Stamp,
        piece: Piece,
        deadline: Instant,
    ) -> oneshot::Receiver<()> {
        let (entry, (done, receiver)) = (Entry::of(&piece, stamp), oneshot::channel());
        let mut queue = self.queue.state.lock();
        let entry = Entry { position: queue.uploaded + queue.waiting.len() as u64, ..entry };
        self.bundles
            .state
            .lock()
            .pieces
            .entry(log.to_owned())
            .or_default()
            .push(Placed { bundle: None, entry });
        queue.size_bytes += piece.records.len() + PIECE_OVERHEAD_BYTES;
        queue.deadline = Some(queue.deadline.map_or(deadline, |other| other.min(deadline)));
        queue.waiting.push_back(Waiting {
            log: (log.to_owned(), stamp),
            piece: Arc::new(piece),
            deadline,
            done,
        });
        self.queue.has_changed.notify_one();
        receiver
    }

    /// Makes the waiting pieces due now.
    pub fn hasten_bundle(&self) {
        let mut queue = self.queue.state.lock();
        queue.deadline = queue.deadline.map(|_| Instant::default());
        self.queue.has_changed.notify_one();
    }

    /// Waits until a piece is due or a bundle is full. Cancellation is safe.
    pub async fn bundle_due(&self) {
        let clock = self.host.clock();
        loop {
            let (deadline, size_bytes) = {
                let queue = self.queue.state.lock();
                (queue.deadline, queue.size_bytes)
            };
            let changed = self.queue.has_changed.notified();
            match deadline {
                Some(deadline) if deadline <= clock.now() || size_bytes >= BUNDLE_BYTES => return,
                Some(deadline) => clock.timeout_at(deadline, changed).await.unwrap_or(()),
                None => changed.await,
            }
        }
    }

    /// Uploads all waiting pieces. Only one task may call it. Cancellation is safe: a piece may be stored twice.
    pub async fn upload_bundles(&self, origin: &Origin) -> Result<(), RemoteError> {
        let waiting: Vec<_> = self
            .queue
            .state
            .lock()
            .waiting
            .iter()
            .map(|one| (one.log.clone(), Arc::clone(&one.piece)))
            .collect();
        let (count, mut pieces) = (waiting.len(), Pieces::new());
        for (log, piece) in waiting {
            pieces.entry(log).or_default().push(Piece::clone(&piece));
        }
        self.write_bundles(pieces, origin, 0).await?;
        let queue = &mut *self.queue.state.lock();
        queue.uploaded += count as u64;
        self.bundles
            .state
            .lock()
            .retain(|piece| piece.bundle.is_some() || piece.entry.position >= queue.uploaded);
        for uploaded in queue.waiting.drain(..count) {
            queue.size_bytes -= uploaded.piece.records.len() + PIECE_OVERHEAD_BYTES;
            // The leader of a tiered partition does not wait.
            let _ = uploaded.done.send(());
        }
        queue.deadline = queue.waiting.iter().map(|one| one.deadline).min();
        Ok(())
    }

    pub(super) async fn write_bundles(
        &self,
        pieces: Pieces,
        origin: &Origin,
        level: u32,
    ) -> Result<(), RemoteError> {
        let mut writes = Vec::new();
        for (bundle, table, bytes) in pack(pieces, (&self.bundles.dir, origin, level), &self.host) {
            writes.push(async move {
                self.uploads.pace(&self.host, bundle.size_bytes).await;
                self.bucket.put(&bundle.key, bytes, Condition::Always).await?;
                self.bundles.state.lock().add(bundle, Some(table));
                Ok::<_, RemoteError>(())
            });
        }
        try_join_all(writes).await.map(drop)
    }
}
