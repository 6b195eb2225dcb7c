//! Sends file regions on a thread that lets all other threads go first.
//!
//! One `sendfile` of a megabyte keeps a core for longer than a whole produce request takes, and many kernels do not
//! interrupt it. This thread has a low priority, sends in small steps, and offers its core after each. It also waits
//! for pages that are not cached.
//!
//! On a busy machine the thread makes little progress. Connections then send their regions themselves for a while.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::{Mutex, oneshot};

use super::{SMALL_BYTES, STEP_BYTES, real_fd};
use crate::FileRegion;

const SMALL_STEP_BYTES: u64 = 64 << 10;
/// A job that waits longer for a core is starved.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// After a starved job, the thread is not used for this multiple of the job's wait.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The thread starts with the first job of the process.
static SENDER: Mutex<Option<Sender>> = Mutex::const_new(None);

struct Sender {
    jobs: mpsc::Sender<Job>,
    paused_until: Instant,
}

struct Job {
    tcp: Arc<TcpStream>,
    fd: Arc<OwnedFd>,
    position: u64,
    length: u64,
    queued_at: Instant,
    /// The sent bytes, and the wait for a core.
    result: oneshot::Sender<(u64, Duration)>,
}

/// Like `region::send`. After cancellation, the thread may still send a part of the region.
pub(in crate::real::net) async fn send(tcp: &Arc<TcpStream>, region: &mut FileRegion) -> io::Result<()> {
    let fd = real_fd(region)?;
    while region.length > SMALL_BYTES {
        let length = region.length.min(STEP_BYTES);
        let Some(mut sent) = send_on_thread(tcp, &fd, region.position, length).await else { break };
        if sent < length {
            // This step waits for room in the socket, or finds the error.
            let length = (length - sent).min(SMALL_BYTES);
            super::send(tcp, &mut FileRegion { position: region.position + sent, length, ..region.clone() })
                .await?;
            sent += length;
        }
        region.position += sent;
        region.length -= sent;
    }
    super::send(tcp, region).await
}

/// Returns how many bytes the socket took without a wait. None if the thread is not available.
async fn send_on_thread(tcp: &Arc<TcpStream>, fd: &Arc<OwnedFd>, position: u64, length: u64) -> Option<u64> {
    // The disk of another connection's job may hang.
    let mut sender = tokio::time::timeout(WAIT_MAX, SENDER.lock()).await.ok()?;
    // The state is taken out, so that a cancelled caller leaves no job for the next one to wait behind.
    let mut running = sender.take().or_else(Sender::start)?;
    let sent = running.send(tcp, fd, position, length).await;
    *sender = Some(running);
    sent
}

impl Sender {
    fn start() -> Option<Sender> {
        let (jobs, queue) = mpsc::channel();
        let work = move || {
            crate::real::disk::low_priority::lower_this_thread();
            queue.into_iter().for_each(Job::run);
        };
        std::thread::Builder::new().name("weir-send".to_owned()).spawn(work).ok()?;
        Some(Sender { jobs, paused_until: Instant::now() })
    }

    async fn send(
        &mut self,
        tcp: &Arc<TcpStream>,
        fd: &Arc<OwnedFd>,
        position: u64,
        length: u64,
    ) -> Option<u64> {
        let queued_at = Some(Instant::now()).filter(|now| *now >= self.paused_until)?;
        let (result, finished) = oneshot::channel();
        self.jobs
            .send(Job { tcp: Arc::clone(tcp), fd: Arc::clone(fd), position, length, queued_at, result })
            .ok()?;
        let (sent, waited) = finished.await.expect("the thread finishes every job");
        if waited > WAIT_MAX {
            self.paused_until = Instant::now() + PAUSE_MAX.min(waited * PAUSE_FACTOR);
        }
        Some(sent)
    }
}

impl Job {
    fn run(self) {
        let (mut at, end, mut waited) =
            (self.position, self.position + self.length, self.queued_at.elapsed());
        while at < end && waited <= WAIT_MAX {
            let yielded_at = Instant::now();
            std::thread::yield_now();
            waited += yielded_at.elapsed();
            let most = (end - at).min(SMALL_STEP_BYTES) as usize;
            match super::send_once(&self.tcp, &self.fd, at, most) {
                Ok(0) | Err(_) => break,
                Ok(sent) => at += sent as u64,
            }
        }
        // The connection may have closed.
        let _ = self.result.send((at - self.position, waited));
    }
}
