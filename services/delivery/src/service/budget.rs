//! The memory of a worker, which its tasks take as records arrive.
//!
//! **Invariant:** a task never waits for a task of another owner, and the tasks of one owner never all wait. For that,
//! a task can always use its reserve, and `Room::resize` exceeds the limits if waiting could not help.
//! At most one batch of a task exceeds them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::Clock;
use metadata::deliveries::{Delivery, TO};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::messages::Role;

const RESERVE_BYTES_MAX: u64 = 4 << 20;
/// Encoding a batch needs as much memory again.
const BYTES_PER_RECORD_BYTE: usize = 2;
const RETRY_WAIT: Duration = Duration::from_millis(20);

/// What a job takes from its worker even while it has no records.
pub(super) fn reserve_bytes(delivery: &Delivery, role: Role) -> u64 {
    let full_bytes = delivery.batch_bytes().saturating_mul(BYTES_PER_RECORD_BYTE as u64);
    if role == Role::Reset || delivery.is_paused() {
        0
    } else if crate::function::is_url(delivery.value(TO)) {
        full_bytes
    } else {
        full_bytes.min(RESERVE_BYTES_MAX)
    }
}

/// The memory of one task.
struct Account {
    owner: String,
    reserve_bytes: usize,
    held_bytes: usize,
    /// The calls of `Room::resize` that have not returned.
    waits: usize,
}

impl Account {
    fn counted_bytes(&self) -> usize {
        self.held_bytes.max(self.reserve_bytes)
    }

    fn can_release(&self) -> bool {
        self.held_bytes > self.reserve_bytes && self.waits == 0
    }
}

#[derive(Default)]
struct Accounts {
    bytes_max: usize,
    owner_bytes_max: usize,
    by_id: BTreeMap<u64, Account>,
}

impl Accounts {
    fn get_mut(&mut self, id: u64) -> &mut Account {
        self.by_id.get_mut(&id).expect("an account exists until its share is dropped")
    }

    /// The other accounts of the same owner.
    fn siblings(&self, id: u64) -> impl Iterator<Item = &Account> {
        let owner = &self.by_id[&id].owner;
        self.by_id.iter().filter(move |(other, it)| **other != id && it.owner == *owner).map(|(_, it)| it)
    }

    fn has_room(&self, id: u64, held_bytes: usize) -> bool {
        let own_bytes = self.by_id[&id].counted_bytes();
        if held_bytes <= own_bytes {
            return true;
        }
        let of_all: usize = self.by_id.values().map(Account::counted_bytes).sum();
        let of_siblings: usize = self.siblings(id).map(Account::counted_bytes).sum();
        held_bytes.saturating_add(of_all - own_bytes) <= self.bytes_max
            && held_bytes.saturating_add(of_siblings) <= self.owner_bytes_max
    }
}

#[derive(Clone, Default)]
pub(super) struct Memory(watch::Sender<Accounts>);

impl Memory {
    pub(super) fn set_limits(&self, bytes_max: u64, owner_bytes_max: Option<u64>) {
        self.0.send_modify(|accounts| {
            accounts.bytes_max = bytes_max as usize;
            accounts.owner_bytes_max = owner_bytes_max.unwrap_or(bytes_max) as usize;
        });
    }

    pub(super) fn budget(&self, owner: &str, reserve_bytes: u64) -> Budget {
        let account = Account {
            owner: owner.to_owned(),
            reserve_bytes: reserve_bytes as usize,
            held_bytes: 0,
            waits: 0,
        };
        let mut id = 0;
        self.0.send_modify(|accounts| {
            id = accounts.by_id.last_key_value().map_or(0, |(last, _)| last + 1);
            accounts.by_id.insert(id, account);
        });
        let excess = Arc::new(Semaphore::new(1));
        Budget(Arc::new(Share { accounts: self.0.clone(), id, queue: Semaphore::new(1), excess }))
    }
}

struct Share {
    accounts: watch::Sender<Accounts>,
    id: u64,
    /// The task's batch that has waited longest has the permit.
    queue: Semaphore,
    /// The batch that may exceed the limits has the permit.
    excess: Arc<Semaphore>,
}

impl Drop for Share {
    fn drop(&mut self) {
        self.accounts.send_modify(|accounts| drop(accounts.by_id.remove(&self.id)));
    }
}

/// One task's access to the memory of its worker. The default has no limit.
#[derive(Clone)]
pub struct Budget(Arc<Share>);

impl Default for Budget {
    fn default() -> Budget {
        Budget::limited(u64::MAX)
    }
}

impl Budget {
    /// For a task that shares its memory with no other.
    pub fn limited(bytes: u64) -> Budget {
        Memory::default().budget("", bytes)
    }

    /// It starts with no bytes.
    pub(crate) fn room(&self) -> Room {
        Room { share: Arc::clone(&self.0), bytes: 0, excess: None }
    }

    /// Whether another topic or task waits for memory that this one could release by writing its batch.
    pub(crate) fn is_wanted(&self) -> bool {
        let accounts = self.0.accounts.borrow();
        self.0.queue.available_permits() == 0
            || accounts.by_id[&self.0.id].can_release() && accounts.siblings(self.0.id).any(|it| it.waits > 0)
    }
}

/// The memory of one batch, which counts until this is dropped. Its methods take the size of the records.
pub(crate) struct Room {
    share: Arc<Share>,
    bytes: usize,
    excess: Option<OwnedSemaphorePermit>,
}

impl Room {
    /// False if there is no room. Shrinking always succeeds.
    pub(crate) fn try_resize(&mut self, bytes: usize) -> bool {
        self.excess.take_if(|_| bytes == 0);
        self.attempt(bytes, false)
    }

    /// For a batch that has no records yet, and therefore keeps no other waiting.
    pub(crate) async fn reserve(&mut self, clock: &Clock, bytes: usize) {
        self.try_resize(0);
        if self.try_resize(bytes) {
            return;
        }
        let share = Arc::clone(&self.share);
        let _first = share.queue.acquire().await;
        while !self.try_resize(bytes) {
            self.excess = Arc::clone(&share.excess).try_acquire_owned().ok();
            match self.excess {
                Some(_) => return self.resize(bytes).await,
                None => clock.sleep(RETRY_WAIT).await,
            }
        }
    }

    /// For memory without which the task cannot continue, such as that of a batch that it must repeat. Cancellation is
    /// safe: the size then stays.
    async fn resize(&mut self, bytes: usize) {
        if self.try_resize(bytes) {
            return;
        }
        let mut changes = self.share.accounts.subscribe();
        self.share.accounts.send_modify(|accounts| accounts.get_mut(self.share.id).waits += 1);
        let mut wait = Wait(Some(Arc::clone(&self.share)));
        while !self.attempt(bytes, true) {
            // The share has a sender, so this cannot fail.
            let _ = changes.changed().await;
        }
        wait.0.take();
    }

    /// A success ends the wait under the same lock, so that only one task at a time exceeds the limits.
    fn attempt(&mut self, bytes: usize, is_waiting: bool) -> bool {
        let id = self.share.id;
        let former_bytes = self.bytes;
        let bytes = bytes.saturating_mul(BYTES_PER_RECORD_BYTE);
        let is_granted = self.share.accounts.send_if_modified(|accounts| {
            let held_bytes = (accounts.by_id[&id].held_bytes - former_bytes).saturating_add(bytes);
            let is_granted = accounts.has_room(id, held_bytes)
                || (is_waiting && !accounts.siblings(id).any(Account::can_release));
            if is_granted {
                let account = accounts.get_mut(id);
                account.held_bytes = held_bytes;
                account.waits -= usize::from(is_waiting);
            }
            is_granted
        });
        if is_granted {
            self.bytes = bytes;
        }
        is_granted
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.attempt(0, false);
    }
}

/// Ends the wait of a `resize` that is cancelled.
struct Wait(Option<Arc<Share>>);

impl Drop for Wait {
    fn drop(&mut self) {
        if let Some(share) = &self.0 {
            share.accounts.send_modify(|accounts| accounts.get_mut(share.id).waits -= 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Each task reserves the memory for 10 of 100 bytes of records.
    fn budgets(owner_bytes_max: Option<u64>) -> [Budget; 3] {
        let memory = Memory::default();
        memory.set_limits(200, owner_bytes_max.map(|bytes| 2 * bytes));
        ["a", "a", "b"].map(|owner| memory.budget(owner, 20))
    }

    #[test]
    fn tasks_grow_up_to_the_limits_of_their_owner_and_their_worker() {
        let [mut first, mut second, mut other] = budgets(Some(60)).map(|it| it.room());
        assert!(!first.try_resize(51) && first.try_resize(50));
        assert!(!second.try_resize(11) && second.try_resize(10));
        assert!(!other.try_resize(41) && other.try_resize(40));
        drop(first);
        assert!(second.try_resize(60));
    }

    #[test]
    fn a_task_waits_only_for_tasks_of_its_owner_that_do_not_wait() {
        let budgets = budgets(None);
        let [mut first, mut second, mut other] = budgets.each_ref().map(Budget::room);
        assert!(first.try_resize(40) && second.try_resize(50));
        assert!(other.resize(30).now_or_never().is_some());
        assert!(first.resize(60).now_or_never().is_none());
        assert!(!budgets[1].is_wanted(), "that wait was cancelled");

        let mut waiting = Box::pin(first.resize(60));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(budgets[1].is_wanted() && !budgets[2].is_wanted());
        assert!(second.resize(60).now_or_never().is_some(), "both would wait without end");
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(second);
        assert!(waiting.now_or_never().is_some());
    }

    #[tokio::test]
    async fn only_one_batch_at_a_time_exceeds_the_limit() {
        let host = host::real::host();
        let memory = Budget::limited(100);
        let [mut first, mut second] = [(); 2].map(|()| memory.room());
        first.reserve(host.clock(), 60).await;
        assert!(!memory.is_wanted());
        let mut waiting = Box::pin(second.reserve(host.clock(), 60));
        assert!(waiting.as_mut().now_or_never().is_none() && memory.is_wanted());
        drop(first);
        waiting.await;
    }
}
