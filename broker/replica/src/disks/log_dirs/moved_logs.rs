//! Cleans up at startup after moves between log dirs.
//!
//! **Invariant:** a mark only says which copy to prefer. The other copy is deleted if the preferred one covers its
//! offsets, and is set aside otherwise.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use host::{Fs, Host};
use protocol::Uuid;
use storage::{Authority, LogDir};

use super::{Dir, FoundIn, UnfinishedMove};

type LogName = (String, i32);

/// Removes the originals of moved logs. `logs` has each log with the index of its dir and the time of its move. Both
/// copies stay in the result if the original has more records; the metadata then decides.
pub(super) async fn settle_moved(
    host: &Host,
    dirs: &[Arc<Dir>],
    mut logs: Vec<(LogName, usize, Option<i64>)>,
) -> FoundIn {
    // Prefer the most recently moved log, then the first dir.
    logs.sort_by_key(|(_, at, moved_ms)| (std::cmp::Reverse(*moved_ms), *at));
    let mut has_moved = BTreeSet::new();
    let mut found = FoundIn::new();
    for (log, at, moved_ms) in logs {
        let path = dirs[at].files.partition_dir(&log.0, log.1);
        if has_moved.contains(&log) && is_covered(&log, (&dirs[at], &path), &dirs[found[&log][0]]).await {
            if let Err(error) = dispose(host, &dirs[at], log, path, true).await {
                logging::warn!(%error, "cannot remove a moved log from its previous log dir");
            }
            continue;
        }
        has_moved.extend(moved_ms.map(|_| log.clone()));
        found.entry(log).or_default().push(at);
    }
    found
}

/// Removes the copies of interrupted moves, and returns the moves to repeat.
pub(super) async fn settle_unfinished(
    host: &Host,
    dirs: &[Arc<Dir>],
    found: &FoundIn,
    copies: Vec<(LogName, usize, PathBuf)>,
) -> Vec<UnfinishedMove> {
    let mut moves = Vec::new();
    for (log, at, path) in copies {
        let to = Arc::clone(&dirs[at]);
        let original = found.get(&log).and_then(|places| places.first());
        let has_original = match original {
            Some(original) => is_covered(&log, (&to, &path), &dirs[*original]).await,
            None => false,
        };
        match dispose(host, &to, log.clone(), path, has_original).await {
            Ok(()) => moves.push(UnfinishedMove { topic: log.0, partition: log.1, to }),
            Err(error) => {
                // The copy may have the name of the log, so no replica may be opened here.
                logging::error!(dir = %to.files.path().display(), reason = error.to_string(), "log dir failed; taking it offline");
                to.offline.store(true, Ordering::SeqCst);
            }
        }
    }
    moves
}

/// Whether the log in `preferred` covers the offsets of a copy. False if one of them cannot be read.
async fn is_covered(log: &LogName, (dir, copy): (&Dir, &PathBuf), preferred: &Dir) -> bool {
    let log_start = |dir: &Dir| dir.files.checkpoint(&log.0, log.1, None).log_start_offset;
    let deleted_below = log_start(dir).max(log_start(preferred));
    let copy = copy.clone();
    let kept = preferred.files.partition_dir(&log.0, log.1);
    let copy = dir.disk.run_slow(move |fs| LogDir::summarize(fs, &copy)).await;
    let kept = preferred.disk.run_slow(move |fs| LogDir::summarize(fs, &kept)).await;
    matches!((kept, copy), (Ok(Ok(kept)), Ok(Ok(copy))) if kept.covers(&copy, deleted_below))
}

/// Deletes a copy that is covered, and sets any other aside.
async fn dispose(
    host: &Host,
    dir: &Arc<Dir>,
    log: LogName,
    path: PathBuf,
    is_covered: bool,
) -> std::io::Result<()> {
    let job_dir = Arc::clone(dir);
    let unique = Uuid::from_random(|| host.entropy().u128());
    let job = move |fs: &Fs| {
        let topic = log.0.as_str();
        let partition = log.1;
        if is_covered {
            let gone =
                job_dir.files.mark_deleted(fs, &path, (topic, partition), unique, Authority::OtherLogDir)?;
            return LogDir::remove_log(fs, &gone, Authority::OtherLogDir);
        }
        let to = job_dir.files.set_aside(fs, &path, (topic, partition), unique)?;
        logging::warn!(
            topic, partition, to = %to.display(),
            "renamed the copy of an unfinished move, because no other log has all its records; see `weir storage stray list`"
        );
        Ok(())
    };
    dir.disk.run_slow(job).await.map_err(std::io::Error::other)?
}
