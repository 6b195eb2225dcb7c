//! The dispatcher's state: the workers, their reports, and the place of each job. It performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::deliveries::{Description, LastError, Rates, State, TaskDescription};
use host::Instant;
use metadata::deliveries::{DISMISS, Delivery, OWNER, PENDING};

use super::budget::reserve_bytes;
use super::description;
use super::history::History;
use super::messages::{Job, Poll, Report, Role};
use super::placement::{Demand, Places, decide_places};
use crate::definition::interval_of;

/// A worker that has not polled for this long loses its jobs.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new dispatcher lets the workers report their jobs, before it gives those to others.
const SETTLING_TIME: Duration = Duration::from_secs(3);
pub(super) const NO_WORKER: &str = "no worker is running; start `weir delivery worker`, or set weir.delivery.run.on.brokers=true on all brokers";
const NO_MEMORY: &str = "no worker has memory for the task";

/// What the board needs from the metadata.
pub(super) struct Facts {
    pub(super) deliveries: BTreeMap<String, Delivery>,
    /// Unfenced, and not shutting down.
    pub(super) brokers: BTreeSet<i32>,
    pub(super) runs_on_brokers: bool,
    /// The cluster is not the primary of its pair, so no job runs.
    pub(super) is_suspended: bool,
    pub(super) owner_memory_bytes: Option<u64>,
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
    is_suspended: bool,
    places: Places,
    /// The memory that the placed jobs of each owner reserve.
    reserved_bytes: BTreeMap<String, u64>,
    owner_memory_bytes: Option<u64>,
    histories: BTreeMap<String, History>,
}

impl Board {
    pub(super) fn apply_poll(&mut self, poll: Poll, now: Instant) {
        let Poll { worker_id, name, broker_id, memory_bytes, is_leaving, reports } = poll;
        let former = self.workers.remove(&worker_id).map(|it| it.reports).unwrap_or_default();
        for (job, report) in &reports {
            let history = self.histories.entry(job.delivery.clone()).or_insert_with(|| History::new(now));
            history.apply(former.get(job).filter(|it| it.run_id == report.run_id), report, now);
            if job.role == Role::Task(0) {
                history.apply_dead_letters(report);
            }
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
        let mut demands = Vec::new();
        for (name, delivery) in &facts.deliveries {
            let history = self.histories.entry(name.clone()).or_insert_with(|| History::new(now));
            history.set_interval(interval_of(delivery.value("interval")).unwrap_or_default());
            history.sample_rate(now);
            for job in Job::all_of(delivery).into_iter().filter(|_| !facts.is_suspended) {
                demands.push(Demand {
                    bytes: reserve_bytes(delivery, job.role),
                    job,
                    owner: delivery.value(OWNER),
                });
            }
        }
        self.owner_memory_bytes = facts.owner_memory_bytes;
        self.is_suspended = facts.is_suspended;
        self.place(&demands);
    }

    /// Whether a worker runs a job, or may not have reported one yet.
    pub(super) fn has_jobs(&self, facts: &Facts) -> bool {
        let awaits_workers = !self.is_settled && (facts.runs_on_brokers || !self.workers.is_empty());
        (awaits_workers && !facts.deliveries.is_empty())
            || self.workers.values().any(|worker| !worker.reports.is_empty())
    }

    fn place(&mut self, demands: &[Demand<'_>]) {
        let mut former = std::mem::take(&mut self.places);
        let staying = self.workers.iter().filter(|(_, worker)| !worker.is_leaving);
        for (id, worker) in staying.clone() {
            for job in worker.reports.keys() {
                former.entry(job.clone()).or_insert(*id);
            }
        }
        let workers = staying.map(|(id, it)| (*id, it.memory_bytes)).collect();
        self.places = match self.is_settled {
            true => decide_places(demands, &workers, self.owner_memory_bytes, &former),
            false => demands.iter().filter_map(|it| former.remove_entry(&it.job)).collect(),
        };
        self.reserved_bytes.clear();
        for demand in demands.iter().filter(|it| self.places.contains_key(&it.job)) {
            let bytes = self.reserved_bytes.entry(demand.owner.to_owned()).or_default();
            *bytes = bytes.saturating_add(demand.bytes);
        }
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
            jobs.iter().map(|job| self.describe_job(job, delivery, is_new)).unzip();
        let of_tasks = jobs.iter().zip(&reports).filter(|(job, _)| matches!(job.role, Role::Task(_)));
        let oldest =
            of_tasks.map(|(_, it)| it.map_or(history.oldest_undelivered_ms, |it| it.oldest_undelivered_ms));
        history.oldest_undelivered_ms = oldest.flatten().min();
        let worst = tasks.iter().max_by_key(|task| task.state);
        let mut description = Description {
            state: worst.map(|task| task.state).unwrap_or_default(),
            error: worst.and_then(|task| task.error.clone()),
            last_error: (history.last_error.clone()).map(|(message, at)| LastError {
                message,
                age_ms: now.saturating_since(at).as_millis() as i64,
            }),
            waiting_dead_letters: history.waiting_dead_letters,
            oldest_undelivered_age_ms: history
                .oldest_undelivered_ms
                .map(|ms| now_ms.saturating_sub(ms).max(0)),
            records_per_second: history.records_per_second(now),
            counts: history.counts,
            last_write: history.last_write.clone(),
            gaps: history.gaps.clone(),
            tasks,
            ..description::of_definition(delivery)
        };
        description::add_reports(&mut description, &reports.into_iter().flatten().collect::<Vec<_>>());
        self.histories.insert(name, history);
        description
    }

    pub(super) fn rates(&self, name: &str) -> Rates {
        self.histories.get(name).map(History::rates).unwrap_or_default()
    }

    fn describe_job(
        &self,
        job: &Job,
        delivery: &Delivery,
        is_new: bool,
    ) -> (TaskDescription, Option<&Report>) {
        let worker = self.places.get(job).and_then(|id| self.workers.get(id));
        let report =
            worker.and_then(|it| it.reports.get(job)).filter(|report| report.version == delivery.version());
        let (state, error) = match (report, worker) {
            _ if self.is_suspended => (State::Paused, None),
            (Some(report), _) => (report.state, report.error.clone()),
            (None, None) if self.is_settled => {
                (State::Waiting, Some(self.explain_memory(delivery, job.role)))
            }
            (None, None) if self.workers.is_empty() && !is_new => {
                (State::Waiting, Some(NO_WORKER.to_owned()))
            }
            (None, _) => (State::Starting, None),
        };
        let dismisses = job.role == Role::Resend && delivery.value(PENDING) == DISMISS;
        let name = if dismisses { DISMISS.to_owned() } else { job.role.name() };
        (TaskDescription { name, worker: worker.map(|it| it.name.clone()), state, error }, report)
    }

    /// It names no other owner, because the user may not be allowed to see their deliveries.
    fn explain_memory(&self, delivery: &Delivery, role: Role) -> String {
        let owner = delivery.value(OWNER);
        let of_owner = self.reserved_bytes.get(owner).copied().unwrap_or(0);
        let of_others = self.reserved_bytes.values().copied().fold(0, u64::saturating_add) - of_owner;
        let owner_limit =
            self.owner_memory_bytes.map(|bytes| format!(" or weir.delivery.owner.memory.bytes ({bytes})"));
        format!(
            "{NO_MEMORY}: it needs {} bytes, the tasks of {owner} reserve {of_owner}, and those of other owners \
             {of_others}; lower tasks or batch.bytes, add a worker, or raise weir.delivery.memory.bytes{}",
            reserve_bytes(delivery, role),
            owner_limit.unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests;
