//! The table of the broker's APIs, with their versions and handlers. ApiVersions is derived from it.
//!
//! The broker serves all stable versions of Kafka 4.4.0 (`ApiKey::stable_versions`). Handlers check authorization per
//! resource. The controller handles the rows marked *forward*. Their files define the response when no controller is
//! available, and how to detect that the change has reached this broker.
//!
//! `#[inline]` moves the handlers of rare requests to the crate `node`, as in `broker/tasks.rs`.

use protocol::ApiKey;
use wire::{Api, Table, sasl_rows};

use crate::broker::Broker;
use crate::handlers::*;

/// The APIs that the broker's listeners serve.
#[inline]
pub fn table() -> Table<Broker> {
    let rows = [records(), groups(), transactions(), administration(), forwarded()];
    Table::new(rows.into_iter().flatten().chain(sasl_rows()))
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

#[inline]
fn administration() -> Vec<Api<Broker>> {
    vec![
        Api::new(describe_acls::handle),
        Api::new(describe_configs::handle),
        Api::new(alter_replica_log_dirs::handle),
        Api::new(describe_log_dirs::handle),
        Api::new(describe_delegation_token::handle),
        Api::new(describe_client_quotas::handle),
        Api::new(describe_user_scram_credentials::handle),
        Api::new(describe_cluster::handle),
        Api::new(get_telemetry_subscriptions::handle),
        Api::new(push_telemetry::handle),
        Api::new(list_config_resources::handle),
        Api::new(describe_topic_partitions::handle),
        Api::new(delete_records::handle),
        Api::new(describe_groups::handle),
        Api::new(list_groups::handle),
        Api::new(delete_groups::handle),
        Api::new(offset_delete::handle),
        Api::new(consumer_group_describe::handle),
        Api::new(streams_group_describe::handle),
        Api::new(streams_group_topology_description_update::handle),
        Api::new(share_group_describe::handle),
        Api::new(initialize_share_group_state::handle),
        Api::new(delete_share_group_state::handle),
        Api::new(read_share_group_state_summary::handle),
        Api::new(describe_share_group_offsets::handle),
        Api::new(alter_share_group_offsets::handle),
        Api::new(delete_share_group_offsets::handle),
        Api::new(describe_producers::handle),
        Api::new(describe_transactions::handle),
        Api::new(list_transactions::handle),
    ]
}

#[inline]
fn forwarded() -> Vec<Api<Broker>> {
    vec![
        Api::raw(ApiKey::CreateTopics, create_topics::forward),
        Api::raw(ApiKey::DeleteTopics, delete_topics::forward),
        Api::raw(ApiKey::CreateAcls, create_acls::forward),
        Api::raw(ApiKey::DeleteAcls, delete_acls::forward),
        Api::raw(ApiKey::AlterConfigs, alter_configs::forward),
        Api::raw(ApiKey::CreatePartitions, create_partitions::forward),
        Api::raw(ApiKey::CreateDelegationToken, create_delegation_token::forward),
        Api::raw(ApiKey::RenewDelegationToken, renew_delegation_token::forward),
        Api::raw(ApiKey::ExpireDelegationToken, expire_delegation_token::forward),
        Api::raw(ApiKey::ElectLeaders, elect_leaders::forward),
        Api::raw(ApiKey::IncrementalAlterConfigs, incremental_alter_configs::forward),
        Api::raw(ApiKey::AlterPartitionReassignments, alter_partition_reassignments::forward),
        Api::raw(ApiKey::ListPartitionReassignments, list_partition_reassignments::forward),
        Api::raw(ApiKey::AlterClientQuotas, alter_client_quotas::forward),
        Api::raw(ApiKey::AlterUserScramCredentials, alter_user_scram_credentials::forward),
        Api::raw(ApiKey::DescribeQuorum, describe_quorum::forward),
        Api::raw(ApiKey::UpdateFeatures, update_features::forward),
        Api::raw(ApiKey::UnregisterBroker, unregister_broker::forward),
        Api::raw(ApiKey::AddRaftVoter, add_raft_voter::forward),
        Api::raw(ApiKey::RemoveRaftVoter, remove_raft_voter::forward),
        Api::raw(ApiKey::UnregisterController, unregister_controller::forward),
    ]
}
