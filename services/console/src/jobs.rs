//! Work that continues after its request, such as a cut-over. The user who started it sees its result on this node.
//!
//! Jobs are kept only in memory. After a restart of the node, the user can start the same work again.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use admin::Remarks;
use host::Mutex;

use crate::prelude::*;

const JOBS_MAX: usize = 32;
/// How long pages show the result of a job.
const SHOWN_FOR_MS: i64 = 15 * 60_000;

/// Oldest first.
#[derive(Default)]
struct Jobs(Mutex<VecDeque<Arc<Job>>>);

struct Job {
    /// What the job changes. Only one job runs for each subject.
    subject: String,
    title: String,
    user: String,
    started_ms: i64,
    /// The time of the end, and the result.
    end: OnceLock<(i64, Remarks)>,
}

/// Starts `work` with the rights of the visit's user.
pub(crate) fn start<F>(
    visit: &Visit,
    subject: &str,
    title: String,
    work: impl FnOnce(Visit) -> F,
) -> Result<(), Problem>
where
    F: Future<Output = Result<Remarks, String>> + Send + 'static,
{
    let (subject, user) = (subject.to_owned(), visit.user().to_string());
    let job = Arc::new(Job { subject, title, user, started_ms: visit.now_ms(), end: OnceLock::new() });
    register(&mut visit.shared::<Jobs>().0.lock(), &job)?;
    let (host, clock) = (visit.host(), visit.host().clock().clone());
    let work = host.spawn_isolated("console job", Box::pin(work(visit.clone())));
    // A second task records the end, so that a panic does not leave the job running forever.
    drop(host.spawn_isolated("console job result", async move {
        let result = work.await.unwrap_or_else(|ended| Err(ended.to_string()));
        let remarks = result.unwrap_or_else(|why| Remarks { failures: vec![why], ..Remarks::default() });
        job.end.get_or_init(|| (clock.wall_ms(), remarks));
    }));
    Ok(())
}

fn register(jobs: &mut VecDeque<Arc<Job>>, job: &Arc<Job>) -> Result<(), Problem> {
    if let Some(other) = jobs.iter().find(|other| other.subject == job.subject && other.end.get().is_none()) {
        return Err(Problem::invalid(format!(
            "{} is still running. Try again when it has ended.",
            other.title
        )));
    }
    if jobs.len() >= JOBS_MAX {
        let ended = jobs.iter().position(|other| other.end.get().is_some());
        jobs.remove(ended.ok_or_else(|| Problem::unavailable("Too many jobs are running on this node."))?);
    }
    jobs.push_back(Arc::clone(job));
    Ok(())
}

/// The state of the user's newest job for a subject, unless it ended long ago.
pub(crate) fn status(visit: &Visit, subject: &str) -> Option<Markup> {
    let (jobs, user) = (visit.shared::<Jobs>(), visit.user().to_string());
    let job = Arc::clone(jobs.0.lock().iter().rfind(|job| job.subject == subject && job.user == user)?);
    let Some((ended_ms, remarks)) = job.end.get() else {
        let text = html! { strong { (job.title) " is running." } " It started at " (visit.time(job.started_ms)) "." };
        return Some(widgets::note(Tone::Neutral, text));
    };
    let (tone, outcome) =
        if remarks.failures.is_empty() { (Tone::Good, "finished") } else { (Tone::Bad, "failed") };
    let lines: Vec<&String> = remarks.failures.iter().chain(&remarks.notes).collect();
    let text = html! {
        p { strong { (job.title) " " (outcome) } " at " (visit.time(*ended_ms)) "." }
        @if !lines.is_empty() { ul { @for line in lines { li { (widgets::sentence(&visit.readable(line, true))) } } } }
    };
    (visit.now_ms() - ended_ms < SHOWN_FOR_MS).then(|| widgets::note(tone, text))
}
