//! Sends file regions to a socket.
//!
//!     plaintext or kernel TLS:  page cache --sendfile--> socket (no copy)
//!     TLS:  page cache --pread--> pooled buffer --> records --> socket
//!
//! A small cached region is instead copied into the surrounding bytes. One read then replaces two probes, a `sendfile`
//! and a separate packet.
//!
//! Reading an uncached page would stall the whole reactor, so each region is probed before it is sent, and another
//! thread reads cold pages ahead. If a region ends early because its file was truncated, the connection is closed with
//! an error, since the region's length has already been sent.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{Advice, Mode, OFlags};
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::fs::FileKind;
use crate::real::watchdog;
use crate::{Chunk, FileRegion, Mutex};

/// The number of bytes probed and sent per step.
const STEP_BYTES: u64 = 1 << 20;
/// The most bytes of a region that another thread loads at a time.
const LOAD_BYTES: u64 = 8 << 20;
/// The bytes covered by one probe: the kernel's read-ahead window, which is roughly its unit of eviction too.
const PROBE_BYTES: u64 = 128 << 10;
/// A buffer for a region that is encrypted: four TLS records.
pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// Buffers that are kept for reuse; more exist while more connections send.
const BUFFERS_MAX: usize = 64;

/// A region up to this size is cheaper to copy than to send separately.
const SMALL_BYTES: u64 = 16 << 10;
/// Copying is limited to this many bytes at the front of the queue, because copies stay in memory until sent.
const SMALL_TOTAL_BYTES: u64 = 64 << 10;

fn real_fd(region: &FileRegion) -> io::Result<Arc<OwnedFd>> {
    match &region.file.0 {
        FileKind::Real(fd) => Ok(Arc::clone(fd)),
        FileKind::Sim(_) => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "cannot send a simulated file over a real socket",
        )),
    }
}

fn ended_early() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a file region ended early")
}

/// Turns the small regions at the front of the queue into bytes: within the first `most` chunks, up to one that is large or
/// not in the page cache.
pub(super) fn copy_small(chunks: &mut VecDeque<Chunk>, most: usize) {
    let mut bytes_before = 0;
    for chunk in chunks.iter_mut().take(most) {
        bytes_before += chunk.len();
        if bytes_before > SMALL_TOTAL_BYTES {
            return;
        }
        if let Chunk::File(region) = chunk {
            let Some(bytes) = copied(region) else { return };
            *chunk = Chunk::Bytes(bytes);
        }
    }
}

/// Copies a small region. None if it is too large, not cached, or truncated; the normal send then reports any error.
fn copied(region: &FileRegion) -> Option<Bytes> {
    if region.length > SMALL_BYTES {
        return None;
    }
    let fd = real_fd(region).ok()?;
    let mut buffer = vec![0; region.length as usize];
    let n = read_cached(&fd, &mut buffer, region.position).ok()?;
    (n == buffer.len()).then(|| Bytes::from(buffer))
}

/// Sends a region from the page cache; `region` shrinks as it goes.
pub(super) async fn send(tcp: &TcpStream, region: &mut FileRegion) -> io::Result<()> {
    let fd = real_fd(region)?;
    while region.length > 0 {
        let step = region.length.min(STEP_BYTES);
        warm(&fd, region.position, region.length).await?;
        let end = region.position + step;
        while region.position < end {
            let most = (end - region.position) as usize;
            let sent =
                tcp.async_io(Interest::WRITABLE, || send_once(tcp, &fd, region.position, most)).await?;
            if sent == 0 {
                return Err(ended_early());
            }
            region.position += sent as u64;
            region.length -= sent as u64;
        }
    }
    Ok(())
}

fn send_once(tcp: &TcpStream, fd: &OwnedFd, mut position: u64, most: usize) -> io::Result<usize> {
    loop {
        match watchdog::outside_of_job(|| rustix::fs::sendfile(tcp, fd, Some(&mut position), most)) {
            Err(Errno::INTR) => {}
            result => return Ok(result?),
        }
    }
}

/// Makes sure that the first step of a region is in the page cache. If it is not, another thread loads it and the next
/// steps.
async fn warm(fd: &Arc<OwnedFd>, position: u64, length: u64) -> io::Result<()> {
    let last = position + length.min(STEP_BYTES) - 1;
    let mut at = position;
    while is_cached(fd, at) {
        if at == last {
            return Ok(());
        }
        at = last.min(at + PROBE_BYTES);
    }
    let (fd, end) = (Arc::clone(fd), position + length.min(LOAD_BYTES));
    tokio::task::spawn_blocking(move || load(&fd, at, end)).await.map_err(io::Error::other)?
}

/// Loads a part of a file into the page cache. If the file is shorter, the send reports that.
fn load(fd: &OwnedFd, mut at: u64, end: u64) -> io::Result<()> {
    // This hint doubles the kernel's read-ahead.
    let _ = rustix::fs::fadvise(fd, 0, None, Advice::Sequential);
    // Sending to /dev/null waits for the pages without copying them. The reads below report any error of the disk.
    if let Ok(null) = rustix::fs::open("/dev/null", OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty()) {
        let most = (end - at) as usize;
        let _ = rustix::fs::sendfile(&null, fd, Some(&mut at), most);
    }
    while at < end {
        let mut buffer = vec![0; (end - at).min(PROBE_BYTES) as usize];
        match crate::real::fs::read_at(fd, &mut buffer, at)? {
            0 => break,
            n => at += n as u64,
        }
    }
    Ok(())
}

/// Probes the page cache with a non-blocking read of one byte.
fn is_cached(fd: &OwnedFd, position: u64) -> bool {
    let mut one = [0u8; 1];
    // If the file system does not support the probe (EOPNOTSUPP), the page counts as cached.
    !matches!(read_cached(fd, &mut one, position), Err(Errno::AGAIN))
}

fn read_cached(fd: &OwnedFd, buffer: &mut [u8], position: u64) -> Result<usize, Errno> {
    let mut slices = [io::IoSliceMut::new(buffer)];
    loop {
        match rustix::io::preadv2(fd, &mut slices, position, rustix::io::ReadWriteFlags::NOWAIT) {
            Err(Errno::INTR) => {}
            result => return result,
        }
    }
}

/// Reads as much of a region as fits into `buffer`, and advances the region.
pub(super) async fn read(region: &mut FileRegion, buffer: &mut Vec<u8>) -> io::Result<usize> {
    let fd = real_fd(region)?;
    let position = region.position;
    let most = (region.length as usize).min(BUFFER_BYTES);
    let n = match read_cached(&fd, &mut buffer[..most], position) {
        Ok(n) => n,
        Err(_) => {
            // The data is cold, or the probe is unsupported. Cancellation loses the buffer, which is then replaced.
            let mut lent = std::mem::take(buffer);
            let reading = tokio::task::spawn_blocking(move || {
                let n = crate::real::fs::read_at(&fd, &mut lent[..most], position);
                (lent, n)
            });
            let (returned, n) = reading.await.map_err(io::Error::other)?;
            *buffer = returned;
            n?
        }
    };
    if n == 0 {
        return Err(ended_early());
    }
    region.position += n as u64;
    region.length -= n as u64;
    Ok(n)
}

/// A pool of reusable buffers.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    free: Mutex<Vec<Vec<u8>>>,
}

impl Buffers {
    /// A buffer of `BUFFER_BYTES`.
    pub(super) fn take(&self) -> Vec<u8> {
        let free = self.free.lock().pop();
        free.unwrap_or_else(|| vec![0; BUFFER_BYTES])
    }

    pub(super) fn give_back(&self, buffer: Vec<u8>) {
        let mut free = self.free.lock();
        if buffer.len() == BUFFER_BYTES && free.len() < BUFFERS_MAX {
            free.push(buffer);
        }
    }
}
