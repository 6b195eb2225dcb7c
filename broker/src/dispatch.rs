//! The handlers of frequent requests. `operations/src/dispatch.rs` adds the others.

use wire::{Api, sasl_rows};

use crate::broker::Broker;
use crate::handlers::*;

pub fn rows() -> impl Iterator<Item = Api<Broker>> {
    [records(), groups(), transactions()].into_iter().flatten().chain(sasl_rows())
}

fn records() -> Vec<Api<Broker>> {
    vec![
        Api::new(produce::handle),
        Api::new(fetch::handle),
        Api::new(list_offsets::handle),
        Api::new(offset_for_leader_epoch::handle),
        Api::new(metadata::handle),
        Api::new(api_versions::handle),
        Api::new(envelope::handle).unadvertised(),
    ]
}

fn groups() -> Vec<Api<Broker>> {
    vec![
        Api::new(offset_commit::handle),
        Api::new(offset_fetch::handle),
        Api::new(find_coordinator::handle),
        Api::new(join_group::handle),
        Api::new(heartbeat::handle),
        Api::new(leave_group::handle),
        Api::new(sync_group::handle),
        Api::new(share_fetch::handle),
        Api::new(share_acknowledge::handle),
        Api::new(consumer_group_heartbeat::handle),
        Api::new(streams_group_heartbeat::handle),
        Api::new(share_group_heartbeat::handle),
        Api::new(read_share_group_state::handle),
        Api::new(write_share_group_state::handle),
        Api::new(initialize_share_group_state::handle),
        Api::new(delete_share_group_state::handle),
        Api::new(read_share_group_state_summary::handle),
    ]
}

fn transactions() -> Vec<Api<Broker>> {
    vec![
        Api::new(init_producer_id::handle),
        Api::new(add_partitions_to_txn::handle),
        Api::new(add_offsets_to_txn::handle),
        Api::new(end_txn::handle),
        Api::new(write_txn_markers::handle),
        Api::new(txn_offset_commit::handle),
    ]
}
