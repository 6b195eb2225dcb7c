//! The simulated store as one node sees it: each request with its delays and its fault.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use host::Clock;

use super::objects::{Objects, Write};
use super::{Fault, Outage, SimStore, Step};
use crate::bucket::Operation;
use crate::store::{Condition, Listed, Object, ObjectStore, Parts, StoreError, StoreFuture, Version};

const OF_WRITES: [Fault; 3] = [Fault::FailedAfterSuccess, Fault::Late, Fault::Repeated];

#[derive(Clone)]
pub(super) struct View {
    pub(super) store: SimStore,
    pub(super) node: i32,
    pub(super) clock: Clock,
}

/// The fate of one request.
struct Plan {
    fault: Option<Fault>,
    outage: Option<Outage>,
    request_delay: Duration,
    response_delay: Duration,
}

fn failure() -> StoreError {
    StoreError::Failed("the simulated store failed".to_owned())
}

impl View {
    fn plan(&self, operation: Operation, key: &str, special: &[Fault]) -> Plan {
        let mut state = self.store.0.lock_anyway();
        drop(state.steps.send(Step { node: self.node, operation, key: key.to_owned() }));
        let outage = state.outage.or(state.outages_of_nodes.get(&self.node).copied());
        let is_refused =
            state.refused.is_some_and(|(refused, end)| refused == operation && key.ends_with(end));
        let outage = outage.or(is_refused.then_some(Outage::Rejecting));
        let fault = if outage.is_none() { state.draw_fault(key, special) } else { None };
        let mut delays = [state.delay(), state.delay()];
        if fault == Some(Fault::Stalled) {
            let stall_max = state.faults.stall_max;
            delays[state.entropy.below(2) as usize] += state.up_to(stall_max);
        }
        Plan { fault, outage, request_delay: delays[0], response_delay: delays[1] }
    }

    /// Ends a request that must have no effect.
    async fn admit(&self, plan: &Plan) -> Result<(), StoreError> {
        if plan.outage == Some(Outage::Silent) {
            return Err(self.stay_silent().await);
        }
        if plan.outage.is_some() || plan.fault == Some(Fault::Rejected) {
            self.clock.sleep(plan.request_delay + plan.response_delay).await;
            return Err(failure());
        }
        Ok(())
    }

    async fn respond(&self, plan: &Plan) -> Result<(), StoreError> {
        if plan.fault == Some(Fault::LostResponse) {
            return Err(self.stay_silent().await);
        }
        self.clock.sleep(plan.response_delay).await;
        Ok(())
    }

    async fn stay_silent(&self) -> StoreError {
        let reset_after = self.store.0.lock_anyway().faults.reset_after;
        match reset_after {
            Some(duration) => self.clock.sleep(duration).await,
            None => std::future::pending().await,
        }
        failure()
    }

    async fn read<T>(&self, plan: &Plan, read: impl FnOnce(&Objects) -> T) -> Result<T, StoreError> {
        self.admit(plan).await?;
        self.clock.sleep(plan.request_delay).await;
        let result = {
            let objects = &mut self.store.0.lock_anyway().objects;
            objects.apply_until(self.clock.now());
            read(objects)
        };
        self.respond(plan).await?;
        Ok(result)
    }

    async fn write(&self, operation: Operation, key: &str, mut write: Write) -> Result<Version, StoreError> {
        let special = match &write {
            Write::Put(_, _, Condition::Absent | Condition::Unchanged(_)) => Some(Fault::FalseConflict),
            Write::Delete(_) => Some(Fault::Partial),
            _ => None,
        };
        let mut plan = self.plan(operation, key, &OF_WRITES.into_iter().chain(special).collect::<Vec<_>>());
        if let Write::Put(_, bytes, _) = &write {
            let mebibytes = bytes.len() as f64 / f64::from(1 << 20);
            plan.request_delay += self.store.0.lock_anyway().s3_delay(60.0 + 20.0 * mebibytes, 0.29);
        }
        self.admit(&plan).await?;
        let arrival = self.clock.now() + plan.request_delay;
        let written = {
            let mut state = self.store.0.lock_anyway();
            if let (Some(Fault::Partial), Write::Delete(keys)) = (plan.fault, &mut write) {
                keys.retain(|_| state.entropy.below(2) == 0);
            }
            if matches!(plan.fault, Some(Fault::Late | Fault::Repeated)) {
                let late_max = state.faults.late_max;
                let later = arrival + plan.response_delay + state.up_to(late_max);
                drop(state.objects.send(write.clone(), later));
            }
            (plan.fault != Some(Fault::Late)).then(|| state.objects.send(write, arrival))
        };
        self.clock.sleep_until(arrival).await;
        self.store.0.lock_anyway().objects.apply_until(arrival);
        self.respond(&plan).await?;
        let version = written.ok_or_else(failure)?.await.expect("the write was applied")?;
        match plan.fault {
            Some(Fault::FailedAfterSuccess | Fault::Partial) => Err(failure()),
            Some(Fault::FalseConflict) => Err(StoreError::Changed(key.to_owned())),
            _ => Ok(version),
        }
    }

    /// A request of an upload before the last one. It changes no object.
    async fn send_part(&self, key: &str) -> Result<(), StoreError> {
        self.read(&self.plan(Operation::Upload, key, &[]), |_| ()).await
    }
}

impl ObjectStore for View {
    fn location(&self) -> String {
        "sim://bucket".to_owned()
    }

    fn detects_stalls(&self) -> bool {
        self.store.0.lock_anyway().detects_stalls
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Object> {
        Box::pin(async move {
            let mut plan = self.plan(Operation::Get, key, &[Fault::Partial]);
            plan.response_delay += self.store.0.lock_anyway().s3_delay(27.0, 0.62);
            let mut object = self.read(&plan, |objects| objects.get(key, range)).await??;
            if plan.fault == Some(Fault::Partial) {
                let length = self.store.0.lock_anyway().entropy.below(object.bytes.len().max(1) as u64);
                object.bytes.truncate(length as usize);
            }
            Ok(object)
        })
    }

    fn put<'a>(&'a self, key: &'a str, bytes: Bytes, condition: Condition) -> StoreFuture<'a, Version> {
        Box::pin(self.write(Operation::Put, key, Write::Put(key.to_owned(), bytes, condition)))
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn Parts>> {
        Box::pin(async move {
            self.send_part(key).await?;
            let parts = SimParts { view: self.clone(), key: key.to_owned(), bytes: BytesMut::new() };
            Ok(Box::new(parts) as Box<dyn Parts>)
        })
    }

    fn copy<'a>(&'a self, from: &'a str, to: &'a str) -> StoreFuture<'a, ()> {
        let write = Write::Copy { from: from.to_owned(), to: to.to_owned() };
        Box::pin(async move { self.write(Operation::Copy, to, write).await.map(drop) })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> StoreFuture<'a, ()> {
        let first = keys.first().map_or("", String::as_str);
        Box::pin(
            async move { self.write(Operation::Delete, first, Write::Delete(keys.to_vec())).await.map(drop) },
        )
    }

    fn list<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        let listed =
            |(key, bytes): (&String, &Bytes)| Listed { key: key.clone(), size_bytes: bytes.len() as u64 };
        Box::pin(async move {
            let plan = self.plan(Operation::List, dir, &[]);
            self.read(&plan, |objects| objects.below(dir).map(listed).collect()).await
        })
    }

    fn list_dirs<'a>(&'a self, dir: &'a str) -> StoreFuture<'a, Vec<String>> {
        Box::pin(async move {
            let objects = self.list(dir).await?;
            let start = if dir.is_empty() { 0 } else { dir.len() + 1 };
            let names: BTreeSet<&str> =
                objects.iter().filter_map(|object| Some(object.key[start..].split_once('/')?.0)).collect();
            Ok(names.into_iter().map(str::to_owned).collect())
        })
    }
}

struct SimParts {
    view: View,
    key: String,
    bytes: BytesMut,
}

impl Parts for SimParts {
    fn write(&mut self, bytes: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            self.view.send_part(&self.key).await?;
            self.bytes.extend_from_slice(&bytes);
            Ok(())
        })
    }

    fn finish(self: Box<Self>) -> StoreFuture<'static, ()> {
        let SimParts { view, key, bytes } = *self;
        let write = Write::Put(key.clone(), bytes.freeze(), Condition::Always);
        Box::pin(async move { view.write(Operation::Upload, &key, write).await.map(drop) })
    }
}
