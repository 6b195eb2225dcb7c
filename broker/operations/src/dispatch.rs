//! The table of the broker's APIs, with their versions and handlers. ApiVersions is derived from it.
//!
//! The broker serves all stable versions of Kafka 4.4.0 (`ApiKey::stable_versions`). Handlers check authorization per
//! resource. The controller handles the rows marked *forward*. Their files define the response when no controller is
//! available, and how to detect that the change has reached this broker.

use std::sync::{Arc, Weak};

use broker::Broker;
use broker::dispatch::{Apis, Row};
use broker::handlers::access::Access::*;
use protocol::{ApiKey, Request};
use wire::{Api, Context, Reply};

use crate::handlers::*;
use crate::server::BrokerServer;

/// The APIs that the broker's listeners serve.
pub fn table(server: &Weak<BrokerServer>) -> Apis {
    let forwarded = forwarded().into_iter().map(|api| (Forward, api));
    Apis::with(administration(server).into_iter().chain(forwarded))
}

/// A row whose handler also needs the state of background tasks. The reference is weak, because the server owns the table.
fn with_server<R: Request, F: Future<Output = Reply<R::Response>> + Send + 'static>(
    server: &Weak<BrokerServer>,
    handler: fn(Arc<BrokerServer>, Context, R) -> F,
) -> Api<Broker> {
    let server = Weak::clone(server);
    Api::new(move |_, cx, request| {
        let reply = server.upgrade().map(|server| handler(server, cx, request));
        async move {
            match reply {
                Some(reply) => reply.await,
                None => Reply::Close("the broker has stopped"),
            }
        }
    })
}

fn administration(server: &Weak<BrokerServer>) -> Vec<Row> {
    vec![
        (Always, Api::new(describe_acls::handle)),
        (Always, Api::new(describe_configs::handle)),
        (Always, with_server(server, alter_replica_log_dirs::handle)),
        (Always, with_server(server, describe_log_dirs::handle)),
        (Always, Api::new(describe_delegation_token::handle)),
        (Always, Api::new(describe_client_quotas::handle)),
        (Always, Api::new(describe_user_scram_credentials::handle)),
        (Always, with_server(server, describe_cluster::handle)),
        (Always, Api::new(get_telemetry_subscriptions::handle)),
        (Always, Api::new(push_telemetry::handle)),
        (Always, Api::new(list_config_resources::handle)),
        (Always, Api::new(describe_topic_partitions::handle)),
        (Write, Api::new(delete_records::handle)),
        (Always, Api::new(describe_groups::handle)),
        (Always, Api::new(list_groups::handle)),
        (Coordinate, Api::new(delete_groups::handle)),
        (Coordinate, Api::new(offset_delete::handle)),
        (Always, Api::new(consumer_group_describe::handle)),
        (Always, Api::new(streams_group_describe::handle)),
        (Always, Api::new(streams_group_topology_description_update::handle)),
        (Always, Api::new(share_group_describe::handle)),
        (Always, Api::new(describe_share_group_offsets::handle)),
        (Commit, Api::new(alter_share_group_offsets::handle)),
        (Coordinate, Api::new(delete_share_group_offsets::handle)),
        (Always, with_server(server, describe_producers::handle)),
        (Always, Api::new(describe_transactions::handle)),
        (Always, Api::new(list_transactions::handle)),
    ]
}

fn forwarded() -> Vec<Api<Broker>> {
    vec![
        create_topics::forward().row(),
        Api::raw(ApiKey::DeleteTopics, delete_topics::forward),
        Api::raw(ApiKey::CreateAcls, create_acls::forward),
        Api::raw(ApiKey::DeleteAcls, delete_acls::forward),
        Api::raw(ApiKey::AlterConfigs, alter_configs::forward),
        create_partitions::forward().row(),
        Api::raw(ApiKey::CreateDelegationToken, create_delegation_token::forward),
        Api::raw(ApiKey::RenewDelegationToken, renew_delegation_token::forward),
        Api::raw(ApiKey::ExpireDelegationToken, expire_delegation_token::forward),
        elect_leaders::forward().row(),
        Api::raw(ApiKey::IncrementalAlterConfigs, incremental_alter_configs::forward),
        alter_partition_reassignments::forward().row(),
        list_partition_reassignments::forward().row(),
        alter_client_quotas::forward().row(),
        alter_user_scram_credentials::forward().row(),
        describe_quorum::forward().row(),
        update_features::forward().row(),
        unregister_broker::forward().row(),
        add_raft_voter::forward().row(),
        remove_raft_voter::forward().row(),
        unregister_controller::forward().row(),
    ]
}
