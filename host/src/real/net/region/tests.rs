//! Tests that cold pages are detected, read ahead on another thread and then sent. The tests make a file cold by
//! evicting it from the page cache.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::*;
use crate::{File, OpenMode};

const LENGTH: u64 = 3 * STEP_BYTES + 777;
const LIMIT: Duration = Duration::from_secs(30);
const EVICTIONS_MAX: usize = 50;

fn byte_at(position: u64) -> u8 {
    (position % 251) as u8
}

fn content(from: u64, to: u64) -> Vec<u8> {
    (from..to).map(byte_at).collect()
}

struct OnDisk {
    file: File,
    _dir: tempfile::TempDir,
}

impl OnDisk {
    fn new() -> OnDisk {
        // The test binary is on a disk. A temporary directory may be in memory, where pages cannot be evicted.
        let program = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
        let file = crate::real::fs::open(&dir.path().join("file"), OpenMode::CreateNew).unwrap();
        file.write_all_at(&content(0, LENGTH), 0).unwrap();
        file.sync().unwrap();
        OnDisk { file, _dir: dir }
    }

    fn region(&self, position: u64, length: u64) -> FileRegion {
        FileRegion { file: self.file.clone(), position, length }
    }

    fn fd(&self) -> Arc<OwnedFd> {
        real_fd(&self.region(0, 0)).unwrap()
    }

    /// Evicts the file's pages from this position on.
    fn chill(&self, from: u64) {
        // The kernel keeps pages that it is still reading, or that another processor is busy with.
        self.file.read_exact_at(&mut vec![0; (LENGTH - from) as usize], from).unwrap();
        for _ in 0..3 {
            rustix::fs::fadvise(self.fd(), from, None, rustix::fs::Advice::DontNeed).unwrap();
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Whether `is_noticed` is true after one of several evictions. A probe starts a read, and it finds the page if that
    /// read ends before the probe returns.
    fn notices_eviction(&self, from: u64, mut is_noticed: impl FnMut() -> bool) -> bool {
        (0..EVICTIONS_MAX).any(|_| {
            self.chill(from);
            is_noticed()
        })
    }

    /// Asserts that `is_noticed` detects evicted pages, unless the file system cannot evict them.
    fn assert_notices_eviction(&self, from: u64, is_noticed: impl FnMut() -> bool) {
        let would_block = || {
            let flags = rustix::io::ReadWriteFlags::NOWAIT;
            rustix::io::preadv2(self.fd(), &mut [io::IoSliceMut::new(&mut [0])], from, flags)
                == Err(Errno::AGAIN)
        };
        if self.notices_eviction(from, would_block) {
            assert!(self.notices_eviction(from, is_noticed), "the reactor reads from the disk itself");
        } else {
            println!("SKIPPED: this file system does not evict pages");
        }
    }
}

/// A runtime with one blocking thread, which a test can occupy so that other blocking work must wait.
fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap()
}

fn poll_once<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Runs the future to completion. Also returns whether it had to wait for the blocking thread.
fn needs_other_thread<T>(future: impl Future<Output = T>) -> (bool, T) {
    runtime().block_on(async {
        let (release, held) = oneshot::channel::<()>();
        tokio::task::spawn_blocking(move || held.blocking_recv());
        let mut future = pin!(future);
        let first = poll_once(future.as_mut());
        drop(release);
        match first {
            Poll::Ready(output) => (false, output),
            Poll::Pending => (true, tokio::time::timeout(LIMIT, future).await.unwrap()),
        }
    })
}

#[test]
fn a_warm_region_needs_no_other_thread() {
    let on_disk = OnDisk::new();
    let fd = on_disk.fd();
    runtime().block_on(async {
        assert!(poll_once(pin!(warm(&fd, 0, LENGTH))).is_ready());
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut region = on_disk.region(5, 100);
        assert!(matches!(poll_once(pin!(read(&mut region, &mut buffer))), Poll::Ready(Ok(100))));
        assert_eq!((&buffer[..100], region.position, region.length), (&content(5, 105)[..], 105, 0));
    });
}

#[test]
fn a_cold_region_is_read_ahead_on_another_thread() {
    let on_disk = OnDisk::new();
    let fd = on_disk.fd();
    on_disk.assert_notices_eviction(0, || {
        // The probe runs after the first poll of `warm`, while the only thread that may read is busy.
        let probe = async { !is_cached(&fd, LENGTH / 2) };
        let (has_waited, (warmed, was_unread)) =
            needs_other_thread(async { tokio::join!(biased; warm(&fd, 0, LENGTH), probe) });
        warmed.unwrap();
        assert!((0..LENGTH).step_by(PROBE_BYTES as usize).all(|at| is_cached(&fd, at)));
        has_waited && was_unread
    });
}

#[test]
fn a_region_that_is_cold_only_at_its_end_is_detected() {
    let on_disk = OnDisk::new();
    let fd = on_disk.fd();
    on_disk.assert_notices_eviction(2 * STEP_BYTES, || {
        assert!(!needs_other_thread(warm(&fd, 0, STEP_BYTES)).0);
        needs_other_thread(warm(&fd, STEP_BYTES + 1, STEP_BYTES)).0
    });
}

#[test]
fn a_cold_region_arrives_whole() {
    let on_disk = OnDisk::new();
    on_disk.chill(0);
    runtime().block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut far, _) = listener.accept().await.unwrap();
        let mut region = on_disk.region(3, LENGTH - 4);
        let sent = async {
            send(&near, &mut region).await.unwrap();
            drop(near);
        };
        let mut got = Vec::new();
        let (_, received) = tokio::join!(sent, far.read_to_end(&mut got));
        received.unwrap();
        assert!(got == content(3, LENGTH - 1), "{} bytes of {}", got.len(), LENGTH - 4);
        assert_eq!(region.length, 0);
    });
}

#[test]
fn a_cold_region_that_is_encrypted_is_read_on_another_thread_too() {
    let on_disk = OnDisk::new();
    on_disk.assert_notices_eviction(0, || {
        let (mut buffer, mut region) = (vec![0; BUFFER_BYTES], on_disk.region(LENGTH - 10, 10));
        let (has_waited, length) = needs_other_thread(read(&mut region, &mut buffer));
        assert_eq!(length.unwrap(), 10);
        assert_eq!((buffer.len(), &buffer[..10]), (BUFFER_BYTES, &content(LENGTH - 10, LENGTH)[..]));
        has_waited
    });
}

#[test]
fn small_regions_are_copied_up_to_the_first_large_region_or_the_total_limit() {
    let on_disk = OnDisk::new();
    let head = || Chunk::Bytes(Bytes::from_static(b"head"));
    let region = |position, length| Chunk::File(on_disk.region(position, length));
    let lengths = |chunks: &VecDeque<Chunk>| -> Vec<(bool, u64)> {
        chunks.iter().map(|chunk| (matches!(chunk, Chunk::Bytes(_)), chunk.len())).collect()
    };
    let mut chunks =
        VecDeque::from([head(), region(7, 100), head(), region(0, SMALL_BYTES + 1), region(9, 5)]);
    copy_small(&mut chunks, 64);
    assert!(matches!(&chunks[1], Chunk::Bytes(bytes) if bytes[..] == content(7, 107)[..]));
    let large = (false, SMALL_BYTES + 1);
    assert_eq!(lengths(&chunks), [(true, 4), (true, 100), (true, 4), large, (false, 5)]);

    let mut many: VecDeque<Chunk> = (0..10).map(|_| region(0, SMALL_BYTES)).collect();
    copy_small(&mut many, 64);
    let copied = SMALL_TOTAL_BYTES / SMALL_BYTES;
    assert_eq!(many.iter().filter(|chunk| matches!(chunk, Chunk::Bytes(_))).count() as u64, copied);

    on_disk.file.set_len(50).unwrap();
    let mut cut = VecDeque::from([region(49, 1), region(0, 51)]);
    copy_small(&mut cut, 64);
    assert_eq!(lengths(&cut), [(true, 1), (false, 51)]);
}

#[test]
fn a_small_region_that_is_cold_is_left_to_another_thread() {
    let on_disk = OnDisk::new();
    on_disk.assert_notices_eviction(0, || {
        let mut chunks = VecDeque::from([Chunk::File(on_disk.region(0, 10))]);
        copy_small(&mut chunks, 64);
        matches!(chunks[0], Chunk::File(_))
    });
}

#[test]
fn a_region_whose_file_was_cut_is_an_error() {
    let on_disk = OnDisk::new();
    on_disk.file.set_len(100).unwrap();
    runtime().block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut region = on_disk.region(0, 101);
        assert_eq!(send(&near, &mut region).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut region = on_disk.region(100, 1);
        let error = read(&mut region, &mut buffer).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    });
}

#[test]
fn buffers_are_reused_and_their_number_is_limited() {
    let buffers = Buffers::default();
    for _ in 0..BUFFERS_MAX + 10 {
        buffers.give_back(vec![0; BUFFER_BYTES]);
    }
    buffers.give_back(Vec::new());
    assert_eq!(buffers.free.lock().len(), BUFFERS_MAX);
    assert_eq!(buffers.take().len(), BUFFER_BYTES);
    assert_eq!(buffers.free.lock().len(), BUFFERS_MAX - 1);
}

#[test]
fn a_region_arrives_whole_through_a_small_buffer_and_a_short_file_is_an_error() {
    let on_disk = OnDisk::new();
    for (length, error) in [(LENGTH - 3, None), (2 * LENGTH, Some(io::ErrorKind::UnexpectedEof))] {
        runtime().block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let near = Arc::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            rustix::net::sockopt::set_socket_send_buffer_size(&near, 100_000).unwrap();
            let (mut far, _) = listener.accept().await.unwrap();
            let (mut region, mut got) = (on_disk.region(3, length), Vec::new());
            let send = async move { send(&near, &mut region).await };
            let (sent, received) = tokio::join!(send, far.read_to_end(&mut got));
            assert_eq!((sent.err().map(|error| error.kind()), received.unwrap() as u64), (error, LENGTH - 3));
            assert!(got == content(3, LENGTH));
        });
    }
}
