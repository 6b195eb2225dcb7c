//! The state that a connection shares with its handlers, the watch task and the listener.
//!
//! **Invariant:** progress is stored in atomics without locks, and only the connection's task writes it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::{Abort, Clock, Host, Instant, Task};
use protocol::bounds::{FRAME_RECEIVE_BYTES_PER_SECOND_MIN, FRAME_RECEIVE_TIMEOUT, LOG_IN_TIMEOUT};
use tokio::sync::Notify;

use super::Inner;
use crate::audit::Auditor;
use crate::context::{Authorizer, Peer};
use crate::frame::Progress;
use crate::quotas::Admitted;
use crate::request_time::RequestTimeQuotas;

/// No frame is being received.
const NO_FRAME: u64 = 0;

pub(crate) struct Shared {
    pub(crate) peer: Peer,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(super) server: Arc<Inner>,
    /// Counted against the quotas until the connection ends; None for a stream in memory.
    admitted: Option<Admitted>,
    pub(super) opened_at: Instant,
    /// The authentication deadline. 0 after authentication.
    known_by_ms: AtomicU64,
    /// When bytes last went in or out, in ms of the host's clock.
    active_ms: AtomicU64,
    /// The connection is waiting for the peer to send a request or read responses.
    is_peers_turn: AtomicBool,
    /// The start time of the current frame, or NO_FRAME, and the bytes received so far.
    frame_began_ms: AtomicU64,
    frame_bytes: AtomicU64,
    muted_until_ms: AtomicU64,
    is_draining: AtomicBool,
    /// Wakes the reading side for `is_draining`.
    signal: Notify,
    is_ended: AtomicBool,
    end: Notify,
    abort: Abort,
    task: OnceLock<Task<()>>,
}

/// The host's monotonic clock in milliseconds; never zero.
pub(super) fn now_ms(host: &Host) -> u64 {
    host.clock().now().since_start().as_millis() as u64 + 1
}

impl Shared {
    pub(super) fn new(server: Arc<Inner>, peer: Peer, abort: Abort, admitted: Option<Admitted>) -> Shared {
        let must_authenticate = admitted.is_some() && server.config.security.is_some();
        let known_by_ms = now_ms(&server.host) + LOG_IN_TIMEOUT.as_millis() as u64;
        Shared {
            peer,
            known_by_ms: AtomicU64::new(if must_authenticate { known_by_ms } else { 0 }),
            authorizer: Arc::clone(&server.config.authorizer),
            admitted,
            opened_at: server.host.clock().now(),
            active_ms: AtomicU64::new(now_ms(&server.host)),
            is_peers_turn: AtomicBool::new(true),
            frame_began_ms: AtomicU64::new(NO_FRAME),
            frame_bytes: AtomicU64::new(0),
            muted_until_ms: AtomicU64::new(0),
            is_draining: AtomicBool::new(false),
            signal: Notify::new(),
            is_ended: AtomicBool::new(false),
            end: Notify::new(),
            abort,
            task: OnceLock::new(),
            server,
        }
    }

    pub(super) fn started(&self, task: Task<()>) {
        assert!(self.task.set(task).is_ok(), "a connection is started once");
    }

    pub(crate) fn now_ms(&self) -> u64 {
        now_ms(&self.server.host)
    }

    pub(crate) fn clock(&self) -> &Clock {
        self.server.host.clock()
    }

    pub(crate) fn auditor(&self) -> Option<&Arc<dyn Auditor>> {
        self.server.config.auditor.as_ref()
    }

    /// Logs a warning about the peer, at a limited rate.
    pub(crate) fn warn_about_client(&self, what: &str) {
        self.server.complaints.warn(|| format!("the client at {} {what}", self.peer.address));
    }

    /// Logs and audits a failed authentication.
    pub(super) fn turn_away(&self, why: &str) {
        let address = self.peer.address;
        self.server.complaints.warn(|| format!("failed authentication from {address}: {why}"));
        if let Some(auditor) = self.auditor() {
            auditor.authentication_failed(&self.peer, why);
        }
    }

    pub(crate) fn request_time_quotas(&self) -> Option<&Arc<dyn RequestTimeQuotas>> {
        self.server.config.request_time_quotas.as_ref()
    }

    /// Whether this is an in-memory stream within the process.
    pub(super) fn is_within_process(&self) -> bool {
        self.admitted.is_none()
    }

    /// Clears the authentication deadline.
    pub(super) fn set_known(&self) {
        self.known_by_ms.store(0, Ordering::Relaxed);
    }

    /// Records that bytes were sent or received.
    pub(super) fn touch(&self) {
        self.active_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    pub(super) fn set_peers_turn(&self, is_peers_turn: bool) {
        self.is_peers_turn.store(is_peers_turn, Ordering::Relaxed);
    }

    /// Stops the time-out of the current frame.
    pub(super) fn frame_done(&self) {
        self.frame_began_ms.store(NO_FRAME, Ordering::Relaxed);
    }

    pub(crate) fn mute_until(&self, at_ms: u64) {
        self.muted_until_ms.fetch_max(at_ms, Ordering::Relaxed);
    }

    /// The remaining throttle time, or None if the connection is not throttled.
    pub(super) fn muted_for(&self) -> Option<Duration> {
        let until = self.muted_until_ms.load(Ordering::Relaxed);
        if until == 0 {
            return None;
        }
        until.checked_sub(self.now_ms()).filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// Returns the reason if the connection has timed out.
    pub(super) fn is_late(&self, now_ms: u64, idle_max: Duration) -> Option<&'static str> {
        // In-process connections do not time out.
        self.admitted.as_ref()?;
        let known_by = self.known_by_ms.load(Ordering::Relaxed);
        if known_by != 0 && now_ms > known_by {
            return Some("authentication timed out");
        }
        let began = self.frame_began_ms.load(Ordering::Relaxed);
        if began != NO_FRAME {
            let earned = self.frame_bytes.load(Ordering::Relaxed) / FRAME_RECEIVE_BYTES_PER_SECOND_MIN as u64;
            let allowed = FRAME_RECEIVE_TIMEOUT + Duration::from_secs(earned);
            if now_ms.saturating_sub(began) > allowed.as_millis() as u64 {
                return Some("a frame was not completed in time");
            }
        }
        let quiet_ms = now_ms.saturating_sub(self.active_ms.load(Ordering::Relaxed));
        let is_idle = self.is_peers_turn.load(Ordering::Relaxed) && quiet_ms > idle_max.as_millis() as u64;
        is_idle.then_some("idle for connections.max.idle.ms")
    }

    /// Closes the connection after its pending responses.
    pub(crate) fn drain(&self) {
        self.is_draining.store(true, Ordering::SeqCst);
        self.signal.notify_one();
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::SeqCst)
    }

    pub(super) async fn until_draining(&self) {
        while !self.is_draining() {
            self.signal.notified().await;
        }
    }

    /// Closes a timed-out connection gracefully, because clients treat a reset as a server failure. If the peer does
    /// not read its responses, the next check kills the connection.
    pub(super) fn dismiss(&self) {
        if self.is_draining() { self.kill() } else { self.drain() }
    }

    /// Closes the connection immediately and discards unsent data in the kernel.
    pub(super) fn kill(&self) {
        self.abort.abort();
        // If the task is not registered yet, the next check aborts it.
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    pub(super) fn ended(&self) {
        self.is_ended.store(true, Ordering::SeqCst);
        self.end.notify_waiters();
        self.server.ended(self);
    }

    pub(crate) async fn until_ended(&self) {
        let mut end = std::pin::pin!(self.end.notified());
        end.as_mut().enable();
        if !self.is_ended.load(Ordering::SeqCst) {
            end.await;
        }
    }
}

impl Progress for Shared {
    fn received(&self, frame_bytes: usize) {
        let now_ms = self.now_ms();
        self.active_ms.store(now_ms, Ordering::Relaxed);
        self.frame_bytes.store(frame_bytes as u64, Ordering::Relaxed);
        if self.frame_began_ms.load(Ordering::Relaxed) == NO_FRAME {
            self.frame_began_ms.store(now_ms, Ordering::Relaxed);
        }
    }

    fn waits_for_memory(&self) {
        // The frame's time-out restarts when memory is available, because the peer did not cause the wait.
        self.frame_done();
        self.touch();
    }
}
