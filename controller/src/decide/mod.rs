//! The active controller's decisions: pure functions of the metadata, an operation, and external facts passed as
//! arguments.
//!
//! ```text
//!  operation ──► decide(image + proposed records) ──► records  ──► quorum ──► apply on every node
//!                                                └──► response ──► sent after the records are applied
//! ```
//!
//! **Invariant:** a decision does no I/O and has no side effects. It may reject all or part of a request. Its records
//! cannot be rejected later, so each must be valid for `Delta::apply` and supported by the finalized feature levels.
//! After every decision, a partition's leader is in its ISR, its ISR and ELR are disjoint subsets of its replicas, and
//! epochs have only increased.

mod acls;
mod allowance;
mod alter_partition;
mod balancer;
mod bootstrap;
mod brokers;
mod catalog;
mod client_quotas;
mod configs;
mod delegation_tokens;
mod delete_topics;
mod deliveries;
mod directories;
mod documents;
mod elections;
mod group_configs;
mod leader_epochs;
mod ownership;
mod pair;
mod pair_objects;
mod partition_change;
mod partitions;
mod producer_ids;
mod reassignments;
mod scram_users;
mod steering;
mod tiering_configs;
mod topics;
mod unclean_recovery;
mod update_features;
mod validation_configs;
mod voters;

#[cfg(test)]
mod tests;

pub use acls::{create_acls, delete_acls};
pub use allowance::Allowance;
pub use alter_partition::alter_partition;
pub use balancer::balancer_step;
pub use bootstrap::{bootstrap_records, register_controller, unregister_controller};
pub use brokers::{
    BrokerState, Contact, HeartbeatFacts, controlled_shutdown_reached, fence_broker, heartbeat,
    register_broker, unregister_broker,
};
pub use client_quotas::alter_client_quotas;
pub use configs::{alter_configs, incremental_alter_configs, incremental_alter_configs_by};
pub use delegation_tokens::{
    TokenFacts, create_delegation_token, expire_delegation_token, remove_expired_tokens,
    renew_delegation_token,
};
pub use delete_topics::{TopicAccess, delete_topics};
pub use directories::assign_replicas_to_dirs;
pub use documents::change_documents;
pub use elections::{balance_leaders, elect_leaders, elect_missing_leaders};
pub use pair::{await_partner, change_pair};
pub use pair_objects::{check_shared_objects, import_objects};
pub use partitions::create_partitions;
pub use producer_ids::{allocate_producer_ids, dated_producer_id};
pub use reassignments::{alter_partition_reassignments, list_partition_reassignments};
pub use scram_users::{alter_scram_credentials, scram_record};
pub use steering::epochs_for_entries;
pub use tiering_configs::check_local_retention;
pub use topics::create_topics;
pub use unclean_recovery::{Recoveries, Recovery, RecoveryOutcome, recover_partitions, returned_last_leader};
pub use update_features::{kraft_version_update, update_features};
pub use voters::{Seat, add_voter, give_back_vote, remove_voter, update_voter};

use std::collections::BTreeMap;

use metadata::{Image, Record};
use protocol::{ClusterId, ErrorCode, Str};

/// The settings from this controller's `server.properties` that decisions use.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub node_id: i32,
    pub cluster_id: ClusterId,
    /// The static configs: all properties by name, unparsed.
    pub properties: BTreeMap<Str, Str>,
    /// Whether a quorum initialized here starts at the level that allows voter changes.
    pub dynamic_quorum: bool,
    /// A new cluster's initial records other than feature levels: the users given when formatting the directory.
    pub first_records: Vec<Record>,
    /// Bugs that a simulation injects to verify that it detects them.
    pub broken: Broken,
}

/// Deliberate bugs. Only simulations enable them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Broken {
    /// A broker is still considered in sync after an unclean shutdown.
    pub trusts_unclean: bool,
    /// A leader of another epoch may change the ISR.
    pub ignores_epochs: bool,
    /// A move of the balancer drops the old replica before the new one is in sync.
    pub drops_replicas_early: bool,
    /// The balancer still owns a move that an operator has replaced.
    pub keeps_balancer_notes: bool,
    /// A promoted standby uses leader epochs that its primary may have used.
    pub keeps_epochs_at_promotion: bool,
    /// A primary stays one although its partner has a newer promotion.
    pub ignores_promotions: bool,
    /// The entry of a zone changes within a leader epoch.
    pub keeps_epoch_of_entries: bool,
}

/// The input of a decision.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// Committed state plus everything proposed since. Its `end_offset` is the offset of the first record decided now.
    pub image: &'a Image,
    pub settings: &'a Settings,
}

/// The records to write, and the response to send once they are committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<A> {
    pub records: Vec<Record>,
    pub response: A,
}

/// The rejection of all or part of an operation, with Kafka's error code and message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }

    /// The message for a response. None if it is empty.
    pub(crate) fn text(&self) -> Option<Str> {
        (!self.message.is_empty()).then(|| Str::from(self.message.as_str()))
    }
}

/// Rejects a request whose time-out is not positive. In Kafka, such a request expires in the controller's queue.
///
/// # Errors
/// `REQUEST_TIMED_OUT`, without a message.
pub fn in_time(timeout_ms: i32) -> Result<(), Refusal> {
    if timeout_ms > 0 { Ok(()) } else { Err(Refusal::new(ErrorCode::RequestTimedOut, "")) }
}

/// Whether any item occurs exactly once. Duplicates are rejected before the queue, so they cannot time out.
pub fn has_single<T: Ord>(items: impl Iterator<Item = T>) -> bool {
    let mut times: std::collections::BTreeMap<T, usize> = std::collections::BTreeMap::new();
    items.for_each(|item| *times.entry(item).or_default() += 1);
    times.into_values().any(|times| times == 1)
}

/// Converts a result to the error code and message of a response.
fn code_and_message<T>(result: &Result<T, Refusal>) -> (i16, Option<Str>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(refusal) => (refusal.code.code(), refusal.text()),
    }
}

/// Random numbers for decisions that clients must not predict. The caller seeds them, so simulations are repeatable.
pub struct Random<'a>(pub &'a mut dyn FnMut() -> u64);

impl Random<'_> {
    /// A number below `bound`, which is not 0. The bias is below 2^-32 for the few brokers that a cluster has.
    pub fn below(&mut self, bound: usize) -> usize {
        usize::try_from((self.0)() % bound as u64).expect("it is below a usize")
    }

    pub fn uuid(&mut self) -> protocol::Uuid {
        protocol::Uuid::from_random(|| (u128::from((self.0)()) << 64) | u128::from((self.0)()))
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}

impl Context<'_> {
    /// Rejects a broker that is not registered or whose epoch differs from its registration.
    fn check_broker_epoch(&self, id: i32, epoch: i64) -> Result<&metadata::Broker, Refusal> {
        let stale = |message| Refusal::new(ErrorCode::StaleBrokerEpoch, message);
        let broker = self.image.cluster.broker(id);
        let broker =
            broker.ok_or_else(|| stale(format!("No broker registration found for broker id {id}")))?;
        if broker.epoch != epoch {
            return Err(stale(format!(
                "Expected broker epoch {}, but got broker epoch {epoch}",
                broker.epoch
            )));
        }
        Ok(broker)
    }

    fn level(&self) -> metadata::MetadataVersion {
        self.image.features.metadata_version()
    }
}
