//! A group member that commits increasing offsets for its partitions, and rejoins as a new member if it loses its
//! state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::Instant;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{JoinGroupResponse, LeaveGroupRequest};
use protocol::{ErrorCode, Str};

use super::coordinator::{Coordinator, REQUEST_TIMEOUT};
use super::invariants::{offsets_never_regress, one_owner};
use super::{GROUP, Group, REBALANCE, SESSION, requests};

const HEARTBEAT: Duration = Duration::from_millis(500);
/// A member gives up so much earlier than the coordinator would: its clock and the broker's may drift apart.
const SILENCE_MAX: Duration = Duration::from_millis(SESSION.as_millis() as u64 * 9 / 10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Classic,
    Newer,
}

/// It does not know any more what is its own.
struct Lost;

#[derive(PartialEq)]
enum Next {
    Stay,
    Rejoin,
}

/// A member that runs until it is stopped.
pub struct Running {
    stop: Arc<AtomicBool>,
    pub protocol: Protocol,
}

impl Running {
    /// It leaves the group by its own word, in a moment.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// See the module.
struct Member {
    name: String,
    protocol: Protocol,
    group: Group,
    coordinator: Coordinator,
    stop: Arc<AtomicBool>,
    lives: u32,
    id: Str,
    generation: i32,
    /// The next offset to commit, by partition.
    owned: BTreeMap<i32, i64>,
    heard: Instant,
}

/// Starts a member.
pub fn start(name: &str, protocol: Protocol, group: &Group) -> Running {
    let stop = Arc::new(AtomicBool::new(false));
    let member = Member {
        name: name.to_owned(),
        protocol,
        group: group.clone(),
        coordinator: Coordinator::new(group),
        stop: Arc::clone(&stop),
        lives: 0,
        id: Str::default(),
        generation: 0,
        owned: BTreeMap::new(),
        heard: group.host.clock().now(),
    };
    drop(group.host.spawn("member", member.run()));
    Running { stop, protocol }
}

impl Member {
    async fn run(mut self) {
        while !self.is_stopped() {
            self.lives += 1;
            self.id = match self.protocol {
                Protocol::Classic => Str::default(),
                Protocol::Newer => Str::from(format!("{}-{}", self.name, self.lives)),
            };
            self.generation = 0;
            let _ = match self.protocol {
                Protocol::Classic => self.live_classic().await,
                Protocol::Newer => self.live_newer().await,
            };
            self.release_all();
            self.coordinator = Coordinator::new(&self.group);
            let wait_ms = 50 + self.group.host.entropy().below(300);
            self.group.host.clock().sleep(Duration::from_millis(wait_ms)).await;
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn me(&self) -> Arc<str> {
        Arc::from(format!("{}/{}", self.name, self.lives))
    }

    fn has_given_up(&self) -> bool {
        self.group.host.clock().now() >= self.heard + SILENCE_MAX
    }

    fn release_all(&mut self) {
        for partition in std::mem::take(&mut self.owned).into_keys() {
            one_owner::released(&self.group.ledger, &self.me(), partition);
        }
    }

    async fn live_classic(&mut self) -> Result<(), Lost> {
        loop {
            // An eager member: it gives everything back before it joins.
            self.release_all();
            let joined = self.join().await?;
            if self.sync(&joined).await? == Next::Rejoin {
                continue;
            }
            loop {
                if self.is_stopped() {
                    self.release_all();
                    let member = MemberIdentity { member_id: self.id.clone(), ..Default::default() };
                    let members = vec![member];
                    let leave = LeaveGroupRequest { group_id: GROUP.into(), members, ..Default::default() };
                    let _ = self.coordinator.call(&leave, REQUEST_TIMEOUT).await;
                    return Ok(());
                }
                if self.commit_all().await? == Next::Rejoin {
                    break;
                }
                self.group.host.clock().sleep(HEARTBEAT).await;
                if self.heartbeat().await? == Next::Rejoin {
                    break;
                }
            }
        }
    }

    async fn join(&mut self) -> Result<JoinGroupResponse, Lost> {
        loop {
            let result = self
                .coordinator
                .call(&requests::join(&self.id), REBALANCE + REQUEST_TIMEOUT)
                .await
                .ok_or(Lost)?;
            match ErrorCode::from_code(result.error_code) {
                ErrorCode::None => {
                    (self.id, self.generation) = (result.member_id.clone(), result.generation_id);
                    return Ok(result);
                }
                ErrorCode::MemberIdRequired => self.id = result.member_id,
                code if self.coordinator.is_transient(code) || code == ErrorCode::RebalanceInProgress => {
                    self.group.host.clock().sleep(Duration::from_millis(100)).await;
                }
                _ => return Err(Lost),
            }
            if self.is_stopped() {
                return Err(Lost);
            }
        }
    }

    async fn sync(&mut self, joined: &JoinGroupResponse) -> Result<Next, Lost> {
        let sent = self.group.host.clock().now();
        let response =
            self.coordinator.call(&requests::sync(joined), REBALANCE + REQUEST_TIMEOUT).await.ok_or(Lost)?;
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.heard = sent;
                self.take(requests::assigned(&response.assignment)).await?;
                Ok(Next::Stay)
            }
            code if self.coordinator.is_transient(code) || code == ErrorCode::RebalanceInProgress => {
                Ok(Next::Rejoin)
            }
            _ => Err(Lost),
        }
    }

    /// From now on it owns these, in addition to what it has.
    async fn take(&mut self, partitions: Vec<i32>) -> Result<(), Lost> {
        if self.has_given_up() {
            return Err(Lost);
        }
        let generation = self.group.counts_generations.then_some(self.generation);
        for partition in &partitions {
            one_owner::given(&self.group.ledger, &self.me(), generation, *partition);
            self.owned.insert(*partition, 0);
        }
        for partition in partitions {
            let next = self.committed(partition).await? + 1;
            self.owned.insert(partition, next);
        }
        Ok(())
    }

    async fn committed(&self, partition: i32) -> Result<i64, Lost> {
        while !self.has_given_up() {
            if let Some(offset) = fetch_committed(&self.group, &self.coordinator, partition).await {
                return Ok(offset);
            }
            self.group.host.clock().sleep(Duration::from_millis(100)).await;
        }
        Err(Lost)
    }

    async fn heartbeat(&mut self) -> Result<Next, Lost> {
        let sent = self.group.host.clock().now();
        let response =
            self.coordinator.call(&requests::heartbeat(&self.id, self.generation), REQUEST_TIMEOUT).await;
        match response.map(|response| ErrorCode::from_code(response.error_code)) {
            Some(ErrorCode::None) => {
                self.heard = sent;
                Ok(Next::Stay)
            }
            Some(ErrorCode::RebalanceInProgress) => Ok(Next::Rejoin),
            Some(code) if !self.coordinator.is_transient(code) => Err(Lost),
            _ if self.has_given_up() => Err(Lost),
            _ => Ok(Next::Stay),
        }
    }

    async fn commit_all(&mut self) -> Result<Next, Lost> {
        for (partition, offset) in self.owned.clone() {
            if self.has_given_up() {
                return Err(Lost);
            }
            let request = requests::commit(&self.id, self.generation, self.group.topic_id, partition, offset);
            let sent = self.group.host.clock().now();
            self.group.ledger.notes().requested_commits += 1;
            let response = self.coordinator.call(&request, REQUEST_TIMEOUT).await.ok_or(Lost)?;
            let result = response.topics.first().and_then(|topic| topic.partitions.first()).ok_or(Lost)?;
            match ErrorCode::from_code(result.error_code) {
                ErrorCode::None => {
                    offsets_never_regress::committed(&self.group.ledger, partition, offset);
                    let (now, until) = (self.group.host.clock().now(), self.heard.min(sent) + SILENCE_MAX);
                    one_owner::committed(&self.group.ledger, &self.me(), partition, now, until);
                    self.owned.insert(partition, offset + 1);
                }
                ErrorCode::RebalanceInProgress => return Ok(Next::Rejoin),
                // Its next heartbeat returns the epoch.
                ErrorCode::StaleMemberEpoch => {}
                code if self.coordinator.is_transient(code) => {}
                _ => return Err(Lost),
            }
        }
        Ok(Next::Stay)
    }

    async fn live_newer(&mut self) -> Result<(), Lost> {
        loop {
            if self.is_stopped() {
                self.release_all();
                let beat = requests::beat(&self.id, -1, self.group.topic_id, Vec::new());
                let _ = self.coordinator.call(&beat, REQUEST_TIMEOUT).await;
                return Ok(());
            }
            self.beat().await?;
            self.commit_all().await?;
            self.group.host.clock().sleep(HEARTBEAT).await;
        }
    }

    async fn beat(&mut self) -> Result<(), Lost> {
        let sent = self.group.host.clock().now();
        let owned = self.owned.keys().copied().collect();
        let request = requests::beat(&self.id, self.generation, self.group.topic_id, owned);
        let Some(response) = self.coordinator.call(&request, REQUEST_TIMEOUT).await else {
            return if self.has_given_up() && self.generation > 0 { Err(Lost) } else { Ok(()) };
        };
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {}
            code if self.coordinator.is_transient(code) && !(self.has_given_up() && self.generation > 0) => {
                return Ok(());
            }
            _ => return Err(Lost),
        }
        self.heard = sent;
        self.generation = response.member_epoch;
        let Some(assignment) = response.assignment else { return Ok(()) };
        let assigned: Vec<i32> =
            assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        let gone: Vec<i32> =
            self.owned.keys().filter(|partition| !assigned.contains(partition)).copied().collect();
        for partition in gone {
            self.owned.remove(&partition);
            one_owner::released(&self.group.ledger, &self.me(), partition);
        }
        self.take(assigned.into_iter().filter(|partition| !self.owned.contains_key(partition)).collect())
            .await
    }
}

/// The committed offset of a partition, checked against earlier acknowledgements; None without a response.
pub async fn fetch_committed(group: &Group, coordinator: &Coordinator, partition: i32) -> Option<i64> {
    let before = offsets_never_regress::before_fetch(&group.ledger, partition);
    let response = coordinator.call(&requests::fetch(group.topic_id, partition), REQUEST_TIMEOUT).await?;
    let result = response.groups.into_iter().next()?;
    if coordinator.is_transient(ErrorCode::from_code(result.error_code)) || result.error_code != 0 {
        return None;
    }
    let result = result.topics.into_iter().next()?.partitions.into_iter().next()?;
    if result.error_code != 0 {
        return None;
    }
    offsets_never_regress::fetched(&group.ledger, partition, before, result.committed_offset);
    Some(result.committed_offset)
}
