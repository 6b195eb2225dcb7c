//! Nothing piles up: files, objects, tasks and descriptors return to their first level when the topics are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use host::Fs;
use protocol::{ErrorCode, Uuid};
use storage::{LogDir, MoveMark};

use super::{Chaos, LIMIT, SECOND};
use crate::sim::connections::Endpoints;
use crate::sim::invariants::tiered_logs;
use crate::sim::tiered::requests;

/// By name, the highest number on one machine.
pub(super) type Tasks = BTreeMap<&'static str, usize>;

/// Connections, fetchers and coordinators come and go with the leaders, so their number varies within a limit.
const TASK_VARIATION_MAX: usize = 8;
/// Longer than `connections.max.idle.ms` and `file.delete.delay.ms`.
const IDLE_TIME_MAX: Duration = Duration::from_mins(11);
/// The tasks that wait for these settings.
pub(super) const WAITING_TASKS: &[&str] =
    &["wire connection", "wire client", "controller broker connection", "remove segments", "remove log"];
/// By default, a follower removes deleted segments a minute after its next retention check, which runs every five.
const REMOVAL_DELAY_MAX: Duration = Duration::from_mins(7);
const LOG_DIRS: [&str; 2] = ["/data", "/other"];

impl Chaos {
    /// Deletes all topics of users, and returns the first thing that remains.
    pub(super) fn check_leftovers(&mut self, first_tasks: &Tasks) -> Result<(), String> {
        let image = self.cluster.committed().expect("a controller runs").image;
        let client = Endpoints::of(&self.cluster).connect().client;
        let delete = async move {
            for topic in image.topics.iter().filter(|topic| !topic.name.starts_with("__")) {
                while !matches!(
                    requests::delete_topic(&client.any(), &topic.name).await,
                    Ok(()) | Err(ErrorCode::UnknownTopicOrPartition)
                ) {
                    client.pause(SECOND / 4).await;
                }
            }
        };
        self.cluster
            .world
            .block_on(LIMIT, delete)
            .map_err(|stuck| format!("a topic cannot be deleted: {stuck}"))?;
        if self.cluster.is_tiered() {
            self.check_objects()?;
        }
        self.let_pass(SECOND);
        self.suspend_world(IDLE_TIME_MAX);
        self.until_gone("files", |chaos| chaos.on_all_disks(logs_of_users))?;
        self.check_tasks(first_tasks, &[])?;
        self.check_descriptors()
    }

    fn until_gone(&mut self, what: &str, remaining: impl Fn(&Chaos) -> Vec<String>) -> Result<(), String> {
        let remaining = self.wait(REMOVAL_DELAY_MAX, remaining);
        if remaining.is_empty() { Ok(()) } else { Err(format!("{what} pile up: {remaining:?}")) }
    }

    fn on_all_disks(&self, find: impl Fn(&Fs) -> Vec<String> + Clone + Send + 'static) -> Vec<String> {
        let of_broker =
            |id| self.on_disk(id, find.clone()).into_iter().map(move |path| format!("{path} on {id}"));
        self.cluster.brokers.iter().flat_map(|(id, _)| of_broker(*id)).collect()
    }

    fn check_objects(&mut self) -> Result<(), String> {
        // The delays are hours, and up to a day after a clock has jumped.
        let day = 25 * 3600 * SECOND;
        for _ in 0..3 {
            self.let_pass(5 * SECOND);
            self.suspend_world(day);
        }
        let deleted_by_ms = self.cluster.world.host().clock().wall_ms() - day.as_millis() as i64;
        self.until_gone("objects", |chaos| tiered_logs::leaks(&chaos.cluster, deleted_by_ms))
    }

    /// Lets time pass without the cost of heartbeats and polls.
    fn suspend_world(&self, duration: Duration) {
        self.cluster.world.driver().delay_tasks("reader", 0);
        self.cluster.world.block_on(2 * duration, self.cluster.suspend(duration)).expect("a sleep ends");
    }

    pub(super) fn tasks(&self) -> Tasks {
        let mut highest = Tasks::new();
        for (_, machine) in self.cluster.machines() {
            let mut names = machine.tasks();
            names.sort_unstable();
            for equal in names.chunk_by(|one, other| one == other) {
                let count = highest.entry(equal[0]).or_default();
                *count = equal.len().max(*count);
            }
        }
        highest
    }

    pub(super) fn check_tasks(&mut self, first: &Tasks, ignored: &[&str]) -> Result<(), String> {
        self.until_gone("tasks", |chaos| {
            let grown = |(name, count): (&str, usize)| {
                let first = first.get(name).unwrap_or(&0);
                (count > 2 * first + TASK_VARIATION_MAX)
                    .then(|| format!("{name}: {count} instead of {first}"))
            };
            chaos.tasks().into_iter().filter(|(name, _)| !ignored.contains(name)).filter_map(grown).collect()
        })
    }

    /// The cache of downloaded blocks consists of such files, until they have been idle for minutes.
    pub(super) fn check_descriptors(&mut self) -> Result<(), String> {
        self.until_gone("descriptors", |chaos| {
            let machines = chaos.cluster.machines().filter(|(_, machine)| machine.open_removed_files() > 0);
            machines.map(|(id, _)| format!("{id} keeps removed files open")).collect()
        })
    }

    pub(super) fn check_deleted_segments(&mut self) -> Result<(), String> {
        let first = self.on_all_disks(deleted_segments);
        self.until_gone("deleted segments", |chaos| {
            chaos.on_all_disks(deleted_segments).into_iter().filter(|file| first.contains(file)).collect()
        })
    }

    /// Call it before segments are damaged, because a repair may set a log aside.
    pub(super) fn check_no_strays(&self) -> Result<(), String> {
        let leaderless = self.cluster.running().leaderless.clone();
        self.on_all_disks(move |fs| needless_strays(fs, &leaderless))
            .into_iter()
            .find(|stray| {
                !self.stopped.started_with_read_errors.iter().any(|id| stray.ends_with(&format!(" on {id}")))
            })
            .map_or(Ok(()), |stray| Err(format!("stray logs pile up: {stray}")))
    }
}

fn directories(fs: &Fs) -> impl Iterator<Item = String> {
    let of = |dir| {
        fs.list(Path::new(dir))
            .expect("the log dir exists")
            .into_iter()
            .map(move |name| format!("{dir}/{name}"))
    };
    LOG_DIRS.into_iter().flat_map(of).filter(|path| fs.is_dir(Path::new(path)))
}

fn logs_of_users(fs: &Fs) -> Vec<String> {
    let is_of_user = |path: &String| !path.contains("/__") && path.contains(char::is_numeric);
    directories(fs).filter(|path| is_of_user(path) && !path.ends_with("-stray")).collect()
}

fn deleted_segments(fs: &Fs) -> Vec<String> {
    let files_of =
        |log: String| fs.list(Path::new(&log)).into_iter().flatten().map(move |name| format!("{log}/{name}"));
    logs_of_users(fs).into_iter().flat_map(files_of).filter(|file| file.ends_with(".deleted")).collect()
}

/// Leaves out what the manual says to stay: a log without a topic id or without a leader, the copy of an interrupted move
/// between disks, and committed batches after a torn one. The last have their offsets in their name.
fn needless_strays(fs: &Fs, leaderless: &BTreeSet<Uuid>) -> Vec<String> {
    let is_copy = |path: &Path| MoveMark::read(fs, path).is_ok_and(|mark| mark == Some(MoveMark::Copying));
    let is_needless = |path: &Path| {
        !is_copy(path)
            && LogDir::summarize(fs, path)
                .is_ok_and(|log| log.topic_id.is_some_and(|id| !leaderless.contains(&id)))
    };
    directories(fs)
        .filter(|path| {
            path.ends_with("-stray") && !path.contains(".00000000") && is_needless(Path::new(path))
        })
        .collect()
}
