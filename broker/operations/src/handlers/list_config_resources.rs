//! ListConfigResources (key 74, KIP-1142): the resources that have a configuration, by type.

use std::sync::Arc;

use broker::Broker;
use metadata::configs::ResourceType as Kind;
use metadata::{Image, RESOURCE_KINDS, ResourceKind};
use protocol::messages::list_config_resources_response::ConfigResource;
use protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use protocol::{ErrorCode, Str};
use wire::{Context, Operation, Reply, Resource};

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ListConfigResourcesRequest,
) -> Reply<ListConfigResourcesResponse> {
    let refused =
        |error: ErrorCode| ListConfigResourcesResponse { error_code: error.code(), ..Default::default() };
    if !cx.allowed(Operation::DescribeConfigs, Resource::CLUSTER) {
        return Reply::Now(refused(ErrorCode::ClusterAuthorizationFailed));
    }
    let lists_all = request.resource_types.is_empty();
    let is_supported = |kind: &&ResourceKind| match cx.version {
        // Version 0 supports only client metrics subscriptions.
        0 => kind.id == Kind::CLIENT_METRICS,
        _ => kind.is_known_to_kafka || !lists_all,
    };
    let supported: Vec<Kind> = RESOURCE_KINDS.iter().filter(is_supported).map(|kind| kind.id).collect();
    if request.resource_types.iter().any(|kind| !supported.contains(&Kind(*kind))) {
        return Reply::Now(refused(ErrorCode::UnsupportedVersion));
    }
    let image = broker.metadata.current();
    let is_requested = |kind: &&Kind| lists_all || request.resource_types.contains(&kind.0);
    let resources = supported.iter().filter(is_requested).flat_map(|kind| {
        let resource = |name: Str| ConfigResource { resource_name: name, resource_type: kind.0 };
        names(&image, *kind).into_iter().map(resource)
    });
    Reply::Now(ListConfigResourcesResponse { config_resources: resources.collect(), ..Default::default() })
}

fn names(image: &Image, kind: Kind) -> Vec<Str> {
    match kind {
        Kind::TOPIC => image.topics.iter().map(|topic| topic.name.clone()).collect(),
        Kind::BROKER | Kind::BROKER_LOGGER => {
            let live = image.cluster.brokers().filter(|broker| !broker.fenced);
            live.map(|broker| Str::from(broker.id.to_string())).collect()
        }
        // Other resources are listed only if they have configs.
        _ => {
            let set = image.configs.iter().filter(|(resource, _)| resource.kind == kind);
            set.map(|(resource, _)| resource.name.clone()).collect()
        }
    }
}
