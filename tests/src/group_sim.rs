//! The members of a simulated group, of both protocols, which join, leave and commit.
//!
//! A member behaves like a real client and records its assignments and acknowledged commits in [`ledger::Ledger`]. It
//! releases its partitions before the coordinator would reassign them. If the outcome of a commit is unknown, it
//! rejoins as a new member, because the old request may still be in flight.

pub mod coordinator;
pub mod invariants;
pub mod ledger;
pub mod member;
pub(crate) mod requests;

use std::time::Duration;

use host::Host;
use protocol::Uuid;
use wire::client::ClientSecurity;

use ledger::Ledger;

pub const TOPIC: &str = "t";
pub const GROUP: &str = "g";
pub const PARTITIONS: i32 = 4;
/// Of members of both protocols.
pub const SESSION: Duration = Duration::from_secs(6);
/// Longer than a session: who hears nothing gives up before it is given up.
pub const REBALANCE: Duration = Duration::from_secs(10);

/// What the members of a group have in common.
#[derive(Clone)]
pub struct Group {
    /// Where members live: nothing happens to it.
    pub host: Host,
    /// Ids and addresses; any of them says who the coordinator is.
    pub brokers: Vec<(i32, String)>,
    pub topic_id: Uuid,
    pub ledger: Ledger,
    /// Generations are never given again in this run.
    pub counts_generations: bool,
    /// None: members are not authenticated.
    pub security: Option<ClientSecurity>,
}
