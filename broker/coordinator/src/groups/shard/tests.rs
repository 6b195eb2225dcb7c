//! The test fixture for a shard. Tests advance its clock explicitly and can replay its log.

mod classic;
mod consumer;
mod crowds;
mod migration;
mod offsets;
mod reload;
mod share;
mod static_members;
mod streams;
mod subscriptions;
mod transactions;
mod visibility;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use metadata::{Image, Topics};
use protocol::config::Configs;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitValue, SyncGroupRequest, SyncGroupResponse,
};
use protocol::record_frame::encode_versioned;
use protocol::{ErrorCode, Str, Uuid};

use super::GroupShard;
use crate::groups::classic::State;
use crate::groups::config::{GroupConfig, MigrationPolicy};
use crate::groups::operation::{FetchedOffset, GroupOperation};
use crate::groups::request::{Commit, Fetch, Join};
use crate::groups::turn::Effects;
use crate::groups::turn::ShareStateChange;
use crate::machine::{Entry, Machine, Moment, Response, Ticket};

const GROUP: &str = "g";
/// The default for all joins.
const SESSION_MS: i64 = 10_000;
const REBALANCE_MS: i64 = 60_000;
/// `group.initial.rebalance.delay.ms`.
const DELAY_MS: i64 = 3_000;

/// Kafka's defaults.
fn config() -> GroupConfig {
    let server = Configs::parse(protocol::config::server(), [("node.id", "1")]).expect("valid");
    GroupConfig { batch_bytes_max: 1_000_000, ..GroupConfig::new(&server, 0) }
}

/// A shard, its log and its clocks.
struct Bench {
    shard: GroupShard,
    image: Arc<Image>,
    log: Vec<Entry>,
    /// The actions that the test has not performed yet.
    actions: Vec<ShareStateChange>,
    responses: BTreeMap<u64, Response>,
    now_ms: i64,
    /// The wall-clock time at the start of the test.
    wall_ms: i64,
    /// The size of a forward jump of the wall clock that is not trusted yet.
    jump_ms: i64,
    tickets: u64,
}

impl Bench {
    fn new() -> Bench {
        Bench::with(config())
    }

    fn with(config: GroupConfig) -> Bench {
        let mut bench = Bench {
            shard: GroupShard::new(config),
            image: Arc::default(),
            log: Vec::new(),
            actions: Vec::new(),
            responses: BTreeMap::new(),
            now_ms: 0,
            wall_ms: 1_700_000_000_000,
            jump_ms: 0,
            tickets: 0,
        };
        bench.on_shard(|shard, now, effects| shard.loaded(now, effects));
        bench
    }

    fn moment(&self) -> Moment {
        // The clocks differ, so that code that confuses them fails.
        let earliest_ms = self.wall_ms + self.now_ms;
        Moment { wall_ms: earliest_ms + self.jump_ms, earliest_ms, timer_ms: self.now_ms }
    }

    fn on_shard(&mut self, act: impl FnOnce(&mut GroupShard, Moment, &mut Effects)) {
        let mut effects = Effects::default();
        let now = self.moment();
        self.shard.set_image(Arc::clone(&self.image));
        act(&mut self.shard, now, &mut effects);
        self.log.append(&mut effects.entries);
        self.actions.append(&mut effects.actions);
        for response in effects.responses {
            assert!(response.ticket_id() <= self.tickets, "this ticket was not issued");
            assert!(self.responses.insert(response.ticket_id(), response).is_none(), "two responses");
        }
    }

    /// Replaces the topics of the cluster.
    fn show(&mut self, topics: &Arc<Topics>) {
        let mut image = Image::default();
        image.topics = Arc::clone(topics);
        self.image = Arc::new(image);
    }

    fn submit<R>(&mut self, operation: impl FnOnce(Ticket<R>) -> GroupOperation) -> Ticket<R> {
        self.tickets += 1;
        let ticket = Ticket::new(self.tickets);
        self.on_shard(|shard, now, effects| shard.perform(now, operation(ticket), effects));
        ticket
    }

    /// Performs an operation that must respond immediately.
    fn call<R: 'static>(&mut self, operation: impl FnOnce(Ticket<R>) -> GroupOperation) -> R {
        let ticket = self.submit(operation);
        self.take_response(ticket).expect("the operation does not wait")
    }

    /// Advances the clock from one deadline to the next.
    fn pass(&mut self, ms: i64) {
        let end_ms = self.now_ms + ms;
        while let Some(due_ms) = self.shard.next_deadline_ms().filter(|due| *due <= end_ms) {
            self.now_ms = self.now_ms.max(due_ms);
            self.on_shard(|shard, now, effects| shard.expire(now, effects));
        }
        self.now_ms = end_ms;
    }

    /// A new shard that has replayed the log.
    fn replayed(&self) -> GroupShard {
        let mut shard = GroupShard::new(self.shard.config.clone());
        self.log.iter().for_each(|entry| shard.replay(entry, None));
        assert!(shard.take_unreadable().is_empty(), "what a shard writes can be read");
        shard
    }

    /// Moves the coordinator. Waiting requests get no response.
    fn fail_over(&mut self) {
        self.shard = self.replayed();
        self.actions.clear();
        self.on_shard(|shard, now, effects| shard.loaded(now, effects));
    }

    fn state(&self) -> State {
        self.shard.group(GROUP).expect("the group is there").state()
    }

    fn take_response<R: 'static>(&mut self, ticket: Ticket<R>) -> Option<R> {
        self.responses.remove(&ticket.id()).map(|response| response.into_value(ticket))
    }

    fn joined(&mut self, ticket: Ticket<JoinGroupResponse>) -> JoinGroupResponse {
        self.take_response(ticket).expect("the join has completed")
    }

    fn synced(&mut self, ticket: Ticket<SyncGroupResponse>) -> SyncGroupResponse {
        self.take_response(ticket).expect("the sync has completed")
    }

    fn join(&mut self, join: Join) -> Ticket<JoinGroupResponse> {
        self.submit(|ticket| GroupOperation::Join(join, ticket))
    }

    /// Joins without a member id, and rejoins with the issued one.
    fn join_as_new(&mut self, join: Join) -> (Str, Ticket<JoinGroupResponse>) {
        let ticket = self.join(join.clone());
        let response = self.joined(ticket);
        assert_eq!(response.error_code, ErrorCode::MemberIdRequired.code());
        let ticket = self.join(Join { request: named(join.request, &response.member_id), ..join });
        (response.member_id, ticket)
    }

    fn sync(
        &mut self,
        member: &Str,
        generation: i32,
        assignments: &[(&Str, &'static str)],
    ) -> Ticket<SyncGroupResponse> {
        let one = |(member, bytes): &(&Str, &'static str)| SyncGroupRequestAssignment {
            member_id: (*member).clone(),
            assignment: Bytes::from_static(bytes.as_bytes()),
            ..Default::default()
        };
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: member.clone(),
            assignments: assignments.iter().map(one).collect(),
            ..Default::default()
        };
        self.submit(|ticket| GroupOperation::Sync(request, ticket))
    }

    fn heartbeat(&mut self, member: &Str, generation: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: member.clone(),
            ..Default::default()
        };
        self.call(|ticket| GroupOperation::Heartbeat(request, ticket))
    }

    /// Returns one error code for each member.
    fn leave(&mut self, members: &[(&str, Option<&str>)]) -> Vec<ErrorCode> {
        let one = |(member, instance): &(&str, Option<&str>)| MemberIdentity {
            member_id: Str::from(*member),
            group_instance_id: instance.map(Str::from),
            ..Default::default()
        };
        let members = members.iter().map(one).collect();
        let request = LeaveGroupRequest { group_id: GROUP.into(), members, ..Default::default() };
        let response = self.call(|ticket| GroupOperation::Leave(request, ticket));
        response.members.iter().map(|m| ErrorCode::from_code(m.error_code)).collect()
    }

    fn commit(&mut self, commit: Commit) -> Result<Vec<ErrorCode>, ErrorCode> {
        self.call(|ticket| GroupOperation::Commit(commit, ticket))
    }

    /// The committed offset of partition 0 of a topic.
    fn committed(&mut self, topic: &str) -> Option<i64> {
        let partitions = Some(vec![(Str::from(topic), 0)]);
        let fetch = Fetch { group: GROUP.into(), member: None, partitions, require_stable: false };
        match self.fetch(fetch).pop().expect("one group was requested").committed {
            Ok(committed) => committed.map(|committed| committed.offset),
            Err(code) => panic!("{code:?}"),
        }
    }

    fn fetch(&mut self, fetch: Fetch) -> Vec<FetchedOffset> {
        self.call(|ticket| GroupOperation::Fetch(fetch, ticket)).expect("the fetch is accepted")
    }

    fn delete_group(&mut self) -> ErrorCode {
        self.call(|ticket| GroupOperation::DeleteGroup(GROUP.into(), ticket))
    }

    /// A stable group with two members in generation 1. The first is the leader.
    fn two_members(&mut self) -> (Str, Str) {
        let (a, join_a) = self.join_as_new(consumer("a"));
        let (b, join_b) = self.join_as_new(consumer("b"));
        self.pass(2 * DELAY_MS);
        let (joined_a, joined_b) = (self.joined(join_a), self.joined(join_b));
        assert_eq!((joined_a.generation_id, joined_b.generation_id), (1, 1));
        assert_eq!((&joined_a.leader, &joined_b.leader), (&a, &a));
        let sync_b = self.sync(&b, 1, &[]);
        assert_eq!(self.take_response(sync_b), None, "it waits for the leader");
        let sync_a = self.sync(&a, 1, &[(&a, "of a"), (&b, "of b")]);
        assert_eq!(self.synced(sync_a).assignment, "of a");
        assert_eq!(self.synced(sync_b).assignment, "of b");
        assert_eq!(self.state(), State::Stable);
        (a, b)
    }
}

/// The join of a consumer of the topic `t` that has no member id. `client` is its client id.
fn consumer(client: &str) -> Join {
    consumer_of(client, &["t"])
}

fn consumer_of(client: &str, topics: &[&str]) -> Join {
    let topics = topics.iter().map(|topic| Str::from(*topic)).collect();
    let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
    let metadata = encode_versioned(&subscription, 1).expect("it fits");
    joining(client, &[("range", metadata)])
}

fn joining(client: &str, protocols: &[(&str, Bytes)]) -> Join {
    let one = |(name, metadata): &(&str, Bytes)| JoinGroupRequestProtocol {
        name: Str::from(*name),
        metadata: metadata.clone(),
        ..Default::default()
    };
    let request = JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: SESSION_MS as i32,
        rebalance_timeout_ms: REBALANCE_MS as i32,
        protocol_type: "consumer".into(),
        protocols: protocols.iter().map(one).collect(),
        ..Default::default()
    };
    let unique = Uuid(client.bytes().fold(1, |n, byte| n * 256 + u128::from(byte)));
    Join { request, version: 9, client_id: client.into(), client_host: "/127.0.0.1".into(), unique }
}

fn named(request: JoinGroupRequest, member: &Str) -> JoinGroupRequest {
    JoinGroupRequest { member_id: member.clone(), ..request }
}

/// The same join, with a member id.
fn again(join: Join, member: &Str) -> Join {
    Join { request: named(join.request, member), ..join }
}

/// A commit of `offset` for partition 0 of a topic. With "" and -1 the sender is not a member.
fn commit(member: &str, generation: i32, topic: &str, offset: i64, now: Moment) -> Commit {
    let value = OffsetCommitValue {
        offset,
        leader_epoch: -1,
        commit_timestamp: now.wall_ms,
        expire_timestamp: -1,
        ..Default::default()
    };
    Commit {
        version: 10,
        group: GROUP.into(),
        member_id: member.into(),
        instance_id: None,
        generation,
        offsets: vec![((Str::from(topic), 0), value)],
    }
}
