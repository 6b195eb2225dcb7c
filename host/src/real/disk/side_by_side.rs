//! Runs one job per item on several threads and returns when all have finished.

use crate::Mutex;

/// Runs `job` for each item on up to `threads` threads, including the caller's. Results are in item order. A panic in a
/// job is propagated to the caller after all threads have ended.
pub(super) fn run<I: Send, T: Send>(
    threads: usize,
    items: Vec<I>,
    job: impl Fn(I) -> T + Send + Sync,
) -> Vec<T> {
    let threads = threads.min(items.len());
    if threads <= 1 {
        return items.into_iter().map(job).collect();
    }
    let waiting = Mutex::new(items.into_iter().enumerate());
    let next = || waiting.lock().next();
    let work = || {
        let mut done = Vec::new();
        while let Some((at, item)) = next() {
            done.push((at, job(item)));
        }
        done
    };
    let mut done = std::thread::scope(|scope| {
        // If the system refuses a thread, the others do its share.
        let others: Vec<_> =
            (1..threads).map_while(|_| std::thread::Builder::new().spawn_scoped(scope, work).ok()).collect();
        let mut done = work();
        for other in others {
            done.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        done
    });
    done.sort_unstable_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}
