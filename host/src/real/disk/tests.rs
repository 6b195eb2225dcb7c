//! Tests a directory queue's scheduling: which thread runs a job, and which syncs are combined.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use super::flush::FLUSH_THREADS_MAX;
use super::inline_policy::VERY_LONG_JOB;
use super::*;
use crate::OpenMode;

/// Only a failing test waits this long.
const LIMIT: Duration = Duration::from_secs(30);

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// Polls a future that is ready.
fn now<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    match future.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())) {
        std::task::Poll::Ready(value) => value,
        std::task::Poll::Pending => panic!("it had to wait"),
    }
}

/// Waits for a future without a runtime: the disk's threads need none.
fn wait<T: Send>(future: impl Future<Output = T> + Send) -> T {
    runtime().block_on(async { tokio::time::timeout(LIMIT, future).await.expect("in time") })
}

fn public(disk: &RealDisk) -> Disk {
    Disk::new(DiskKind::Real(disk.clone()))
}

fn thread_of(_: &Fs) -> ThreadId {
    thread::current().id()
}

/// A job that the policy counts as slow on any machine: it polls the clock until the limit has passed.
fn slow(_: &Fs) {
    let began = Instant::now();
    while began.elapsed() <= VERY_LONG_JOB {
        thread::yield_now();
    }
}

#[test]
fn a_job_on_an_idle_queue_is_run_by_its_caller() {
    let disk = RealDisk::new(OnPanic::Continues);
    assert_eq!(now(disk.run(thread_of)), Ok(thread::current().id()));
    assert_eq!(now(public(&disk).read(thread_of)), Ok(thread::current().id()));
    assert!(!disk.handle.shared.lock().thread_started, "a quick disk has no thread");
}

#[test]
fn a_slow_job_is_run_by_the_thread_of_its_directory() {
    let disk = RealDisk::new(OnPanic::Continues);
    let first = wait(disk.run_slow(thread_of)).unwrap();
    assert_ne!(first, thread::current().id());
    assert_eq!(wait(disk.run_slow(thread_of)).unwrap(), first, "one directory, one thread");
}

fn is_queued(job: &mut (impl Future + Unpin)) -> bool {
    std::pin::Pin::new(job).poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending()
}

/// A job that reports its start, and ends when the returned sender is dropped.
fn held() -> (impl FnOnce(&Fs) + Send, mpsc::Receiver<()>, mpsc::Sender<()>) {
    let ((start, started), (release, released)) = (mpsc::channel(), mpsc::channel());
    let job = move |_: &Fs| {
        start.send(()).unwrap();
        let _ = released.recv_timeout(LIMIT);
    };
    (job, started, release)
}

#[test]
fn a_slow_job_delays_only_its_own_lane() {
    let (disk, own, other) = (RealDisk::new(OnPanic::Continues), Lane::default(), Lane::default());
    let public = public(&disk);
    let (job, started, release) = held();
    let mut slow = Box::pin(disk.run_slow_in(&own, job));
    assert!(is_queued(&mut slow));
    started.recv_timeout(LIMIT).unwrap();
    assert_eq!(now(public.run_in(&other, thread_of)), Ok(thread::current().id()));
    let mut behind = Box::pin(public.run_in(&own, thread_of));
    assert!(is_queued(&mut behind));
    drop(release);
    assert_ne!(wait(behind), Ok(thread::current().id()));
    disk.handle.shared.inline_writes.end_pause();
    assert_eq!(now(public.run_in(&own, thread_of)), Ok(thread::current().id()));
}

#[test]
fn lanes_run_at_the_same_time_and_an_exclusive_job_separates_them() {
    let (disk, lanes) = (RealDisk::new(OnPanic::Continues), [Lane::default(), Lane::default()]);
    let public = public(&disk);
    let (job, started, release) = held();
    let (done, order) = mpsc::channel();
    let note = |name: &'static str| {
        let done = done.clone();
        move |_: &Fs| done.send(name).unwrap()
    };
    let earlier = note("earlier");
    thread::scope(|scope| {
        scope.spawn(|| now(public.run_in(&lanes[0], move |fs| (job(fs), earlier(fs)))));
        started.recv_timeout(LIMIT).unwrap();
        now(public.run_in(&lanes[1], note("beside"))).unwrap();
        let mut exclusive = Box::pin(disk.run_slow(note("exclusive")));
        let mut later = Box::pin(public.run_in(&lanes[1], note("later")));
        assert!(is_queued(&mut exclusive) && is_queued(&mut later));
        assert_eq!(order.recv_timeout(LIMIT), Ok("beside"));
        assert!(order.recv_timeout(VERY_LONG_JOB).is_err(), "both wait for the running job");
        drop(release);
        wait(later).unwrap();
    });
    assert_eq!(order.try_iter().collect::<Vec<_>>(), ["earlier", "exclusive", "later"]);
}

#[test]
fn jobs_of_many_items_run_concurrently() {
    let disk = RealDisk::new(OnPanic::Continues);
    let began = Arc::new(AtomicUsize::new(0));
    let job = move |_: &Fs, ()| {
        began.fetch_add(1, Ordering::SeqCst);
        let since = Instant::now();
        while began.load(Ordering::SeqCst) < 2 && since.elapsed() < LIMIT {
            thread::yield_now();
        }
        began.load(Ordering::SeqCst)
    };
    assert_eq!(wait(disk.run_each(2, vec![(), ()], job)), Ok(vec![2, 2]), "each has seen the other begin");
}

#[test]
fn a_panic_in_a_concurrent_job_fails_the_call_but_not_the_queue() {
    let disk = RealDisk::new(OnPanic::Continues);
    for threads in [1, 2, 3] {
        let job = |_: &Fs, item: i32| assert!(item != 2, "deliberate panic");
        assert_eq!(wait(disk.run_each(threads, vec![0, 1, 2, 3], job)), Err(DiskGone));
    }
    assert_eq!(wait(disk.run_slow(|_: &Fs| 7)), Ok(7));
}

#[test]
fn jobs_that_find_the_queue_busy_go_to_the_thread_in_their_order() {
    let disk = RealDisk::new(OnPanic::Continues);
    let (order, taken) = mpsc::channel();
    let (begun, begins) = mpsc::channel();
    let (open, gate) = mpsc::channel::<()>();
    let (first, sender) = (disk.clone(), order.clone());
    let caller = thread::spawn(move || {
        now(first.run(move |_: &Fs| {
            begun.send(()).unwrap();
            gate.recv().unwrap();
            sender.send((0, thread::current().id())).unwrap();
        }))
    });
    begins.recv_timeout(LIMIT).unwrap();
    let mut later: Vec<_> = (1..=20)
        .map(|n| {
            let order = order.clone();
            Box::pin(disk.run(move |_: &Fs| order.send((n, thread::current().id())).unwrap()))
        })
        .collect();
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(later.iter_mut().all(|job| job.as_mut().poll(&mut cx).is_pending()));
    open.send(()).unwrap();
    let inline_thread = caller.thread().id();
    caller.join().unwrap().unwrap();
    for job in later {
        wait(job).unwrap();
    }
    let ran: Vec<(usize, ThreadId)> = taken.try_iter().collect();
    assert_eq!(ran.iter().map(|(n, _)| *n).collect::<Vec<_>>(), (0..=20).collect::<Vec<_>>());
    assert_eq!(ran[0].1, inline_thread);
    assert!(ran[1..].iter().all(|(_, by)| *by == ran[1].1 && *by != inline_thread), "{ran:?}");
}

#[test]
fn a_disk_that_was_slow_gets_no_job_inline_for_a_while() {
    let (disk, here) = (RealDisk::new(OnPanic::Continues), thread::current().id());
    now(disk.run(slow)).unwrap();
    assert_ne!(wait(disk.run(thread_of)).unwrap(), here, "the caller is not stalled a second time");
    assert_ne!(wait(disk.run(thread_of)).unwrap(), here);
    assert!(disk.handle.shared.inline_writes.end_pause());
    // The thread releases the queue shortly after it has sent the result.
    while disk.handle.shared.lock().busy {
        thread::yield_now();
    }
    assert_eq!(now(disk.run(thread_of)), Ok(here), "afterwards it is tried again");
}

#[test]
fn a_disk_that_was_slow_to_read_gets_no_read_inline_for_a_while() {
    let (disk, here) = (RealDisk::new(OnPanic::Continues), thread::current().id());
    now(public(&disk).read(slow)).unwrap();
    let runtime = runtime();
    assert_ne!(runtime.block_on(public(&disk).read(thread_of)).unwrap(), here);
    assert_eq!(
        now(disk.run(thread_of)),
        Ok(here),
        "writes go to the page cache and are judged by themselves"
    );
    assert!(disk.handle.shared.inline_reads.end_pause());
    assert_eq!(now(public(&disk).read(thread_of)), Ok(here));
}

#[test]
fn a_job_that_panics_fails_its_caller_but_not_the_queue() {
    let disk = RealDisk::new(OnPanic::Continues);
    let lost = wait(disk.run_slow(|_: &Fs| panic!("deliberate panic")));
    assert_eq!(lost, Err(DiskGone));
    let inline = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        wait(disk.run(|_: &Fs| panic!("deliberate panic")))
    }));
    assert!(matches!(inline, Err(_) | Ok(Err(DiskGone))));
    assert_eq!(wait(disk.run_slow(|_: &Fs| 7)), Ok(7));
}

/// A disk whose syncs are counted, signal their start, and block until released.
struct Gated {
    disk: RealDisk,
    files: Vec<File>,
    syncs: Arc<AtomicUsize>,
    begun: mpsc::Receiver<()>,
    open: mpsc::Sender<io::Result<()>>,
    _dir: tempfile::TempDir,
}

fn gated() -> Gated {
    let (begins, begun) = mpsc::channel();
    let (open, gate) = mpsc::channel();
    let (syncs, gate) = (Arc::new(AtomicUsize::new(0)), Mutex::new(gate));
    let counter = Arc::clone(&syncs);
    let flushes = Flushes::new(move |_: &File| {
        counter.fetch_add(1, Ordering::SeqCst);
        begins.send(()).unwrap();
        // The lock is held while waiting, so later syncs block on it, which is harmless.
        let outcome = gate.lock().recv_timeout(LIMIT);
        outcome.expect("the test opens the gate")
    });
    let disk = RealDisk::syncing_with(flushes, OnPanic::Continues);
    let dir = tempfile::tempdir().unwrap();
    let files = (0..6).map(|n| FS.open(&dir.path().join(n.to_string()), OpenMode::Create).unwrap()).collect();
    Gated { disk, files, syncs, begun, open, _dir: dir }
}

type Syncing = std::pin::Pin<Box<dyn Future<Output = Result<io::Result<()>, DiskGone>> + Send>>;

impl Gated {
    /// Requests a sync, and does not wait for it.
    fn start_sync(&self, file: usize) -> Syncing {
        let (disk, file) = (self.disk.clone(), self.files[file].clone());
        let mut syncing: Syncing = Box::pin(async move { disk.sync(file).await });
        let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(syncing.as_mut().poll(&mut cx).is_pending());
        syncing
    }
}

#[test]
fn syncs_of_a_file_that_wait_together_are_one() {
    let gated = gated();
    let first = gated.start_sync(0);
    gated.begun.recv_timeout(LIMIT).unwrap();
    let crowd: Vec<Syncing> = (0..100).map(|_| gated.start_sync(0)).collect();
    gated.open.send(Ok(())).unwrap();
    wait(first).unwrap().unwrap();
    // The later requests may cover writes that the first sync missed, so they need another sync.
    gated.begun.recv_timeout(LIMIT).unwrap();
    gated.open.send(Ok(())).unwrap();
    for sync in crowd {
        wait(sync).unwrap().unwrap();
    }
    assert_eq!(gated.syncs.load(Ordering::SeqCst), 2, "101 requests");
}

#[test]
fn files_are_synced_side_by_side_but_never_more_than_a_few() {
    let gated = gated();
    let all: Vec<Syncing> = (0..6).map(|file| gated.start_sync(file)).collect();
    for _ in 0..FLUSH_THREADS_MAX {
        gated.begun.recv_timeout(LIMIT).expect("as many as there are threads, with none of them done");
    }
    assert_eq!(gated.syncs.load(Ordering::SeqCst), FLUSH_THREADS_MAX);
    for _ in 0..all.len() {
        gated.open.send(Ok(())).unwrap();
    }
    for sync in all {
        wait(sync).unwrap().unwrap();
    }
    assert_eq!(gated.syncs.load(Ordering::SeqCst), 6);
}

#[test]
fn a_failed_sync_returns_its_error_to_all_waiting_callers() {
    let gated = gated();
    let first = gated.start_sync(0);
    gated.begun.recv_timeout(LIMIT).unwrap();
    let crowd: Vec<Syncing> = (0..3).map(|_| gated.start_sync(0)).collect();
    gated.open.send(Ok(())).unwrap();
    gated.open.send(Err(io::Error::from_raw_os_error(libc::EIO))).unwrap();
    wait(first).unwrap().unwrap();
    for sync in crowd {
        assert_eq!(wait(sync).unwrap().unwrap_err().raw_os_error(), Some(libc::EIO));
    }
}

#[test]
fn a_sync_waits_for_the_jobs_before_it_and_not_for_those_behind() {
    let gated = gated();
    let (open, gate) = mpsc::channel::<()>();
    let before = gated.disk.handle.shared.lock();
    let before = gated.disk.queue(before, None, move |_: &Fs| gate.recv().unwrap());
    let sync = gated.start_sync(0);
    let behind = gated.disk.queue(gated.disk.handle.shared.lock(), None, |_: &Fs| ());
    assert_eq!(gated.syncs.load(Ordering::SeqCst), 0, "what it shall make durable is not written yet");
    open.send(()).unwrap();
    wait(before).unwrap();
    gated.begun.recv_timeout(LIMIT).unwrap();
    wait(behind).expect("a job goes on while the sync is under way");
    gated.open.send(Ok(())).unwrap();
    wait(sync).unwrap().unwrap();
}

#[test]
fn after_a_slow_sync_more_files_are_synced_side_by_side() {
    let gated = gated();
    let all: Vec<Syncing> = (0..6).map(|file| gated.start_sync(file)).collect();
    let begin = |count| (0..count).for_each(|_| assert!(gated.begun.recv_timeout(LIMIT).is_ok()));
    begin(FLUSH_THREADS_MAX);
    thread::sleep(SLOW_FROM);
    gated.open.send(Ok(())).unwrap();
    begin(2);
    (1..all.len()).for_each(|_| gated.open.send(Ok(())).unwrap());
    all.into_iter().for_each(|sync| wait(sync).unwrap().unwrap());
}

#[test]
fn after_a_slow_job_the_queued_lanes_run_side_by_side_and_each_in_order() {
    let (disk, order) = (gated().disk, Arc::new(Mutex::new(Vec::new())));
    let ((open, gate), (meet, met)) = (mpsc::channel(), mpsc::channel());
    let queue = |lane, number, job: Box<dyn FnOnce() + Send>| {
        let order = Arc::clone(&order);
        disk.queue(disk.handle.shared.lock(), lane, move |_| {
            job();
            order.lock().push(number);
        })
    };
    drop(queue(None, 0, Box::new(move || thread::sleep(gate.recv().unwrap()))));
    drop(queue(Some(1), 2, Box::new(move || met.recv_timeout(LIMIT).unwrap())));
    drop(queue(Some(1), 3, Box::new(|| ())));
    drop(queue(Some(2), 1, Box::new(|| ())));
    drop(disk.queue(disk.handle.shared.lock(), Some(2), move |_| meet.send(()).unwrap()));
    let last = queue(None, 4, Box::new(|| ()));
    open.send(SLOW_FROM).unwrap();
    wait(last).unwrap();
    assert_eq!(*order.lock(), [0, 1, 2, 3, 4]);
}
