//! Selects the links that a user sees, and names the permission that a refused page needs.
//!
//! **Invariant:** nothing here grants access. The brokers authorize each request.

use metadata::acls::{self, Authorizer, Requester};
use protocol::access::Operation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use protocol::access::{Resource, ResourceType};

use crate::prelude::*;

/// The authorizer settings of this node. All nodes of a cluster should have the same.
struct Rules(Authorizer);

impl Visit {
    pub(crate) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide(|acls, rules, user| acls::authorize(acls, rules, user, operation, resource))
    }

    pub(crate) fn may_on_cluster(&self, operation: Operation) -> bool {
        self.may(operation, Resource::CLUSTER)
    }

    /// Whether the operation is allowed on at least one resource of the type.
    pub(crate) fn may_on_any(&self, operation: Operation, kind: ResourceType) -> bool {
        self.decide(|acls, rules, user| acls::authorize_any(acls, rules, user, operation, kind))
    }

    fn decide(&self, decide: impl FnOnce(&acls::Acls, &Authorizer, Requester<'_>) -> bool) -> bool {
        let properties = &self.request().console.config.properties;
        let rules = self.shared_with(|| Rules(security::rules(properties).unwrap_or_default()));
        let user = Requester { principal: self.user(), address: self.address() };
        decide(&self.unfiltered_image().acls, &rules.0, user)
    }

    /// The sentence for a broker's refusal, which names only the type of the resource.
    pub(crate) fn missing_permission(&self, kind: ResourceType, is_change: bool) -> String {
        let mut operations = needed(&self.request().path, kind, is_change).to_vec();
        if kind == ResourceType::Cluster && !operations.iter().all(|it| self.may_on_cluster(*it)) {
            operations.retain(|it| !self.may_on_cluster(*it));
        }
        let names: Vec<&str> = operations.into_iter().map(Operation::name).collect();
        let plural = if names.len() > 1 { "s" } else { "" };
        let resource = kind.name().to_lowercase().replace('_', " ");
        format!("You need the {} permission{plural} on the {resource}.", names.join(" and "))
    }
}

/// The operations on a resource that the requests of a page need.
fn needed(path: &str, kind: ResourceType, is_change: bool) -> &'static [Operation] {
    use ResourceType::{Cluster, Group, Topic};
    let segments: Vec<&str> = path.split('/').skip(1).collect();
    let (to_read, to_change): (&[Operation], &[Operation]) = match (kind, &segments[..]) {
        (
            _,
            ["topics" | "brokers", _, "settings", ..]
            | ["quotas" | "mirrors" | "deliveries" | "delivery", ..],
        ) => (&[DescribeConfigs], &[AlterConfigs]),
        (Cluster, ["configurations", ..]) => (&[DescribeConfigs], &[AlterConfigs]),
        (Cluster, ["acls", "check"]) => (&[Describe, DescribeConfigs], &[Alter]),
        (Cluster, ["brokers", _, "uncordon"] | ["balancer", ..]) => (&[Describe], &[AlterConfigs]),
        (Cluster, ["brokers", "rebalance"] | ["brokers", _, "drain"] | ["topics", _, "replication"]) => {
            (&[Describe, DescribeConfigs], &[Alter, AlterConfigs])
        }
        (Cluster, ["brokers", ..]) => (&[Describe], &[Alter, AlterConfigs]),
        (Cluster, _) | (Topic, ["topics", _, "add-partitions"]) => (&[Describe], &[Alter]),
        (Topic, ["topic", "new"]) => (&[Describe], &[Create]),
        (Topic, ["brokers", ..] | ["topics", _, "replication"]) => (&[DescribeConfigs], &[AlterConfigs]),
        (Topic, ["topics", _, "delete" | "empty"]) | (Group, ["groups", "delete" | "delete-offsets"]) => {
            (&[Describe], &[Delete])
        }
        (Topic, ["topics", _, "produce" | "copy"]) => (&[Read], &[Write]),
        (Topic, ["topics" | "transactions" | "audit", ..]) => (&[Read], &[Read]),
        (Topic | Group, _) => (&[Describe], &[Read]),
        _ => (&[Describe], &[Write]),
    };
    if is_change { to_change } else { to_read }
}
