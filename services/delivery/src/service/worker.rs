//! A worker asks the dispatcher for its jobs, starts and stops them, and reports their status.
//!
//! It runs on other threads than the jobs, so that a long computation does not delay a poll.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin::deliveries::call;
use admin::{AdminError, Client, ErrorKind};
use futures_util::future::BoxFuture;
use host::Instant;
use metadata::deliveries::OWNER;

use super::budget::{Memory, reserve_bytes};
use super::job::{Assignment, RunningJob};
use super::launch::{self, Equipment, EquipmentError, LaunchError};
use super::messages::{Job, Orders, Poll, TrialFailure, TrialOrder, Tried};

/// Without a dispatcher, the jobs run this long. They may have been paused or deleted meanwhile.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(60);
const RETRY_WAIT: Duration = Duration::from_millis(500);
const LEAVING_POLL: Duration = Duration::from_millis(100);
const LEAVING_CALL_WAIT: Duration = Duration::from_secs(2);

pub struct WorkerContext {
    /// With the permissions of the process.
    pub client: Client,
    pub name: String,
    /// Set in a broker.
    pub broker_id: Option<i32>,
    pub memory_bytes: u64,
    /// Starts the threads of deliveries. The worker calls it for its first job.
    pub equip: Box<dyn Fn() -> Result<Equipment, EquipmentError> + Send + Sync>,
    /// A worker without jobs polls only after this has resolved.
    pub until_needed: Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>,
}

pub struct Worker {
    context: WorkerContext,
    id: u64,
    equipment: Option<Arc<Equipment>>,
    memory: Memory,
    jobs: BTreeMap<Job, RunningJob>,
    /// Jobs that have ended, until the dispatcher has their last counts.
    ended: Vec<Job>,
    confirmed: Instant,
    last_error: Option<String>,
}

impl Worker {
    pub fn new(context: WorkerContext) -> Worker {
        let (id, confirmed) =
            (context.client.host.entropy().u128() as u64, context.client.host.clock().now());
        Worker {
            context,
            id,
            equipment: None,
            memory: Memory::default(),
            jobs: BTreeMap::new(),
            ended: Vec::new(),
            confirmed,
            last_error: None,
        }
    }

    /// Returns if the brokers refuse this worker. Cancellation is safe: the jobs keep running.
    pub async fn run(&mut self) -> AdminError {
        let clock = self.context.client.host.clock().clone();
        loop {
            if self.jobs.is_empty() {
                (self.context.until_needed)().await;
            }
            let error = match self.poll(false).await {
                Ok(orders) => self.apply(orders).err().map(|error| error.to_string()),
                Err(error) if matches!(error.kind(), ErrorKind::Forbidden | ErrorKind::Unauthenticated) => {
                    self.jobs.clear();
                    return error;
                }
                Err(error) => Some(error.to_string()),
            };
            if let Some(error) = &error {
                if self.last_error.as_ref() != Some(error) {
                    tracing::warn!(error, "this worker cannot get its deliveries; retrying");
                }
                if clock.now().saturating_since(self.confirmed) > UNCONFIRMED_MAX {
                    self.jobs.clear();
                }
                clock.sleep(RETRY_WAIT).await;
            }
            self.last_error = error;
        }
    }

    /// Finishes the open batches, and lets other workers take the jobs at once.
    pub async fn leave(mut self) {
        let clock = self.context.client.host.clock().clone();
        self.jobs.values().for_each(RunningJob::stop);
        loop {
            let is_last = self.jobs.is_empty();
            let _ = clock.timeout(LEAVING_CALL_WAIT, self.poll(true)).await;
            if is_last {
                return;
            }
            self.remove_ended();
            clock.sleep(LEAVING_POLL).await;
        }
    }

    async fn poll(&mut self, is_leaving: bool) -> Result<Orders, AdminError> {
        self.ended = self.jobs.iter().filter(|(_, it)| it.has_ended()).map(|(job, _)| job.clone()).collect();
        let WorkerContext { client, name, broker_id, memory_bytes, .. } = &self.context;
        let poll = Poll {
            worker_id: self.id,
            name: name.clone(),
            broker_id: *broker_id,
            memory_bytes: *memory_bytes,
            is_leaving,
            reports: self.jobs.iter().map(|(job, running)| (job.clone(), running.report())).collect(),
        };
        call(client, &poll).await
    }

    fn remove_ended(&mut self) {
        for job in std::mem::take(&mut self.ended) {
            self.jobs.remove(&job);
        }
    }

    /// Fails if the threads cannot start.
    fn apply(&mut self, orders: Orders) -> Result<(), EquipmentError> {
        let Orders { allowed, deliveries, trials, owner_memory_bytes } = orders;
        self.memory.set_limits(self.context.memory_bytes, owner_memory_bytes);
        self.confirmed = self.context.client.host.clock().now();
        self.remove_ended();
        let mut wanted = BTreeMap::new();
        for (stored, roles) in deliveries {
            let assignment = Arc::new(Assignment {
                delivery: stored.delivery(),
                failover: stored.failover,
                allowed: allowed.clone(),
            });
            for role in roles {
                wanted.insert(Job { delivery: stored.name.clone(), role }, Arc::clone(&assignment));
            }
        }
        for (job, running) in &self.jobs {
            match wanted.remove(job).is_some_and(|assignment| assignment == running.assignment) {
                true => running.confirm(),
                false => running.stop(),
            }
        }
        for (job, assignment) in wanted {
            tracing::info!(delivery = job.delivery, task = job.role.name(), "starting a task of a delivery");
            let delivery = &assignment.delivery;
            let budget = self.memory.budget(delivery.value(OWNER), reserve_bytes(delivery, job.role));
            let running = RunningJob::start(&self.equipment()?, &assignment, job.role, budget);
            self.jobs.insert(job, running);
        }
        for order in trials {
            let equipment = self.equipment()?;
            self.start_trial(equipment, order, allowed.clone());
        }
        Ok(())
    }

    fn equipment(&mut self) -> Result<Arc<Equipment>, EquipmentError> {
        let equipment = self.equipment.take().map_or_else(|| (self.context.equip)().map(Arc::new), Ok)?;
        Ok(Arc::clone(self.equipment.insert(equipment)))
    }

    fn start_trial(
        &self,
        equipment: Arc<Equipment>,
        TrialOrder { id, stored, rows }: TrialOrder,
        allowed: Vec<String>,
    ) {
        // On the connection of the polls, the result would wait behind one.
        let (client, host) =
            (self.context.client.with_timeout(self.context.client.timeout), equipment.host.clone());
        let trial = async move {
            Box::pin(launch::try_out(launch::prepare(&equipment, &stored.delivery(), &allowed).await?, rows))
                .await
        };
        let trial = host.spawn_isolated("delivery trial", Box::pin(trial));
        self.context.client.host.spawn_isolated("delivery trial result", async move {
            let result =
                trial.await.unwrap_or(Err(LaunchError::Panicked)).map_err(|it| TrialFailure(it.to_string()));
            // The dispatcher reports a missing result to the user.
            let _ = call(&client, &Tried { id, result }).await;
        });
    }
}
