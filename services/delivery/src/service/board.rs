//! The dispatcher's state: the workers, their reports, and the place of each job. It performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::deliveries::{Description, LastError, State, TaskDescription};
use host::Instant;
use metadata::deliveries::{Delivery, OWNER, PENDING, RESTORED, SECRET_PREFIX, STATE};

use super::history::History;
use super::messages::{Job, Poll, Report, Role};
use super::placement::{Places, decide_places};
use crate::definition::interval_of;

/// A worker that has not polled for this long loses its jobs.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new dispatcher lets the workers report their jobs, before it gives those to others.
const SETTLING_TIME: Duration = Duration::from_secs(3);
pub(super) const NO_WORKER: &str = "no worker is running; start `weir delivery worker`, or set weir.delivery.run.on.brokers=true on all brokers";
const NO_MEMORY: &str = "no worker has memory for the task; lower batch.bytes, add a worker, or raise \
                         weir.delivery.memory.bytes";

/// What the board needs from the metadata.
pub(super) struct Facts {
    pub(super) deliveries: BTreeMap<String, Delivery>,
    /// Unfenced, and not shutting down.
    pub(super) brokers: BTreeSet<i32>,
    pub(super) runs_on_brokers: bool,
}

struct Member {
    name: String,
    broker_id: Option<i32>,
    memory_bytes: u64,
    is_leaving: bool,
    reports: BTreeMap<Job, Report>,
    polled: Instant,
}

#[derive(Default)]
pub(super) struct Board {
    workers: BTreeMap<u64, Member>,
    has_workers_since: Option<Instant>,
    is_settled: bool,
    places: Places,
    histories: BTreeMap<String, History>,
}

fn memory_bytes(delivery: &Delivery, role: Role) -> u64 {
    if role == Role::Reset { 0 } else { delivery.batch_bytes().saturating_mul(2) }
}

impl Board {
    pub(super) fn apply_poll(&mut self, poll: Poll, now: Instant) {
        let Poll { worker_id, name, broker_id, memory_bytes, is_leaving, reports } = poll;
        let former = self.workers.remove(&worker_id).map(|it| it.reports).unwrap_or_default();
        for (job, report) in &reports {
            let history = self.histories.entry(job.delivery.clone()).or_insert_with(|| History::new(now));
            history.apply(former.get(job).filter(|it| it.run_id == report.run_id), report, now);
        }
        // A broker that has restarted replaces itself.
        self.workers.retain(|_, other| broker_id.is_none() || other.broker_id != broker_id);
        if !is_leaving || !reports.is_empty() {
            let reports = reports.into_iter().collect();
            self.workers.insert(
                worker_id,
                Member { name, broker_id, memory_bytes, is_leaving, reports, polled: now },
            );
        }
    }

    /// Removes failed workers and deleted deliveries, and places the jobs.
    pub(super) fn update(&mut self, facts: &Facts, now: Instant) {
        self.workers.retain(|_, worker| {
            now.saturating_since(worker.polled) < SESSION_TIMEOUT
                && worker.broker_id.is_none_or(|id| facts.brokers.contains(&id))
        });
        self.has_workers_since = (!self.workers.is_empty()).then(|| self.has_workers_since.unwrap_or(now));
        let polling = self.workers.values().filter(|worker| worker.broker_id.is_some()).count();
        self.is_settled = (facts.runs_on_brokers && polling == facts.brokers.len())
            || self.has_workers_since.is_some_and(|since| now.saturating_since(since) >= SETTLING_TIME);
        self.histories.retain(|name, _| facts.deliveries.contains_key(name));
        let mut jobs = BTreeMap::new();
        for (name, delivery) in &facts.deliveries {
            let history = self.histories.entry(name.clone()).or_insert_with(|| History::new(now));
            history.set_interval(interval_of(delivery.value("interval")).unwrap_or_default());
            jobs.extend(
                Job::all_of(delivery).into_iter().map(|job| (job.clone(), memory_bytes(delivery, job.role))),
            );
        }
        let mut former = std::mem::take(&mut self.places);
        let staying = self.workers.iter().filter(|(_, worker)| !worker.is_leaving);
        for (id, worker) in staying.clone() {
            for job in worker.reports.keys() {
                former.entry(job.clone()).or_insert(*id);
            }
        }
        self.places = match self.is_settled {
            true => decide_places(&jobs, &staying.map(|(id, it)| (*id, it.memory_bytes)).collect(), &former),
            false => former.into_iter().filter(|(job, _)| jobs.contains_key(job)).collect(),
        };
    }

    /// A job starts after its former worker has stopped it. A reset starts after all tasks have stopped.
    pub(super) fn jobs_of(&self, worker_id: u64) -> Vec<Job> {
        let is_free = |job: &Job| {
            self.workers.iter().all(|(id, worker)| match job.role {
                Role::Reset => !worker.reports.keys().any(|it| it.delivery == job.delivery && it != job),
                _ => *id == worker_id || !worker.reports.contains_key(job),
            })
        };
        let own = self.workers.get(&worker_id).filter(|worker| !worker.is_leaving);
        let placed =
            self.places.iter().filter(|(_, id)| own.is_some() && **id == worker_id).map(|(job, _)| job);
        placed
            .filter(|job| own.is_some_and(|it| it.reports.contains_key(*job)) || is_free(job))
            .cloned()
            .collect()
    }

    /// Whether the worker runs exactly its jobs, in their latest versions, and none is starting.
    pub(super) fn is_steady(&self, worker_id: u64, facts: &Facts) -> bool {
        let Some(worker) = self.workers.get(&worker_id) else { return true };
        let placed = self.places.iter().filter(|(_, id)| **id == worker_id).map(|(job, _)| job);
        let is_current = |(job, report): (&Job, &Report)| {
            report.state != State::Starting
                && facts.deliveries.get(&job.delivery).is_some_and(|it| it.version() == report.version)
        };
        placed.eq(worker.reports.keys()) && worker.reports.iter().all(is_current)
    }

    pub(super) fn describe(&mut self, delivery: &Delivery, now: Instant, now_ms: i64) -> Description {
        let name = delivery.name.to_string();
        let mut history = self.histories.remove(&name).unwrap_or_else(|| History::new(now));
        let is_new = now.saturating_since(history.began) < SETTLING_TIME;
        let jobs = Job::all_of(delivery);
        let (tasks, reports): (Vec<_>, Vec<_>) =
            jobs.iter().map(|job| self.describe_job(job, delivery.version(), is_new)).unzip();
        let of_tasks = jobs.iter().zip(&reports).filter(|(job, _)| matches!(job.role, Role::Task(_)));
        let oldest =
            of_tasks.map(|(_, it)| it.map_or(history.oldest_undelivered_ms, |it| it.oldest_undelivered_ms));
        history.oldest_undelivered_ms = oldest.flatten().min();
        let worst = tasks.iter().max_by_key(|task| task.state);
        let (secrets, settings): (BTreeMap<_, _>, _) = (delivery.values.iter())
            .filter(|(name, _)| !STATE.contains(&name.as_str()))
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .partition(|(name, _)| name.starts_with(SECRET_PREFIX));
        let description = Description {
            name: name.clone(),
            version: delivery.version(),
            owner: delivery.value(OWNER).to_owned(),
            settings,
            secrets: secrets.into_keys().collect(),
            pending: delivery.values.get(PENDING).map(ToString::to_string),
            restored: delivery.values.get(RESTORED).map(ToString::to_string),
            state: worst.map(|task| task.state).unwrap_or_default(),
            error: worst.and_then(|task| task.error.clone()),
            last_error: (history.last_error.clone()).map(|(message, at)| LastError {
                message,
                age_ms: now.saturating_since(at).as_millis() as i64,
            }),
            maintenance_error: reports.iter().flatten().find_map(|it| it.maintenance_error.clone()),
            oldest_undelivered_age_ms: history
                .oldest_undelivered_ms
                .map(|ms| now_ms.saturating_sub(ms).max(0)),
            records_per_second: history.records_per_second(now),
            counts: history.counts,
            gaps: history.gaps.clone(),
            tasks,
        };
        self.histories.insert(name, history);
        description
    }

    fn describe_job(&self, job: &Job, version: u64, is_new: bool) -> (TaskDescription, Option<&Report>) {
        let worker = self.places.get(job).and_then(|id| self.workers.get(id));
        let report = worker.and_then(|it| it.reports.get(job)).filter(|report| report.version == version);
        let (state, error) = match (report, worker) {
            (Some(report), _) => (report.state, report.error.clone()),
            (None, None) if self.is_settled => (State::Waiting, Some(NO_MEMORY.to_owned())),
            (None, None) if self.workers.is_empty() && !is_new => {
                (State::Waiting, Some(NO_WORKER.to_owned()))
            }
            (None, _) => (State::Starting, None),
        };
        (
            TaskDescription { name: job.role.name(), worker: worker.map(|it| it.name.clone()), state, error },
            report,
        )
    }
}

#[cfg(test)]
mod tests;
