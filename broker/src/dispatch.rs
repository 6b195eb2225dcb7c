//! The handlers of frequent requests. `operations/src/dispatch.rs` adds the others.

use std::sync::Arc;

use wire::{Api, Table, sasl_rows};

use crate::broker::Broker;
use crate::handlers::access::Access::{self, *};
use crate::handlers::access::AccessByKey;
use crate::handlers::*;

/// A handler, and the class that decides in which states of the cluster it serves.
pub type Row = (Access, Api<Broker>);

/// All APIs of the broker.
pub struct Apis {
    pub table: Arc<Table<Broker>>,
    pub(crate) access: AccessByKey,
}

impl Apis {
    /// The rows of this file, and `others`.
    pub fn with(others: impl Iterator<Item = Row>) -> Apis {
        let own = [records(), groups(), transactions()].into_iter().flatten();
        let mut access = AccessByKey::default();
        let mut apis = Vec::from(sasl_rows());
        for (class, api) in own.chain(others) {
            access.insert(api.key(), class);
            apis.push(api);
        }
        Apis { table: Arc::new(Table::new(apis)), access }
    }
}

fn records() -> Vec<Row> {
    vec![
        (Write, Api::new(produce::handle)),
        (Read, Api::new(fetch::handle)),
        (Read, Api::new(list_offsets::handle)),
        (Read, Api::new(offset_for_leader_epoch::handle)),
        (Always, Api::new(metadata::handle)),
        (Always, Api::new(api_versions::handle)),
        (Always, Api::new(envelope::handle).unadvertised()),
    ]
}

fn groups() -> Vec<Row> {
    vec![
        (Commit, Api::new(offset_commit::handle)),
        (Lookup, Api::new(offset_fetch::handle)),
        (Always, Api::new(find_coordinator::handle)),
        (Join, Api::new(join_group::handle)),
        (Heartbeat, Api::new(heartbeat::handle)),
        (Lookup, Api::new(leave_group::handle)),
        (Member, Api::new(sync_group::handle)),
        (Write, Api::new(share_fetch::handle)),
        (Write, Api::new(share_acknowledge::handle)),
        (Heartbeat, Api::new(consumer_group_heartbeat::handle)),
        (Heartbeat, Api::new(streams_group_heartbeat::handle)),
        (Heartbeat, Api::new(share_group_heartbeat::handle)),
        (Always, Api::new(read_share_group_state::handle)),
        (Always, Api::new(write_share_group_state::handle)),
        (Always, Api::new(initialize_share_group_state::handle)),
        (Always, Api::new(delete_share_group_state::handle)),
        (Always, Api::new(read_share_group_state_summary::handle)),
    ]
}

fn transactions() -> Vec<Row> {
    vec![
        (Coordinate, Api::new(init_producer_id::handle)),
        (Coordinate, Api::new(add_partitions_to_txn::handle)),
        (Coordinate, Api::new(add_offsets_to_txn::handle)),
        (Coordinate, Api::new(end_txn::handle)),
        (Always, Api::new(write_txn_markers::handle)),
        (Coordinate, Api::new(txn_offset_commit::handle)),
    ]
}
