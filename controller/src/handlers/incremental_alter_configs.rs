//! IncrementalAlterConfigs (44): changes individual configs.

use std::sync::Arc;

use metadata::{ConfigResource, ResourceType};
use protocol::Str;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use wire::Context;

use crate::authorization::{ConfigChange, take_refused_configs};
use crate::decide;
use crate::node::{Node, error_fields};

/// Kafka's `AlterConfigOp.OpType`.
const DELETE: i8 = 1;

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    mut request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let committed = node.publisher.committed();
    let refused = take_refused_configs(&cx, &committed.image, &mut request.resources, id, changes);
    let mut responses = node.local_configs.take_incremental(&cx, &committed.image, &mut request);
    let is_local = request.resources.is_empty() && !responses.is_empty();
    responses.extend(refused.into_iter().map(|(id, error)| response(id, error)));
    // The log levels can also be changed on a controller that is not active.
    if is_local {
        return IncrementalAlterConfigsResponse { responses, ..Default::default() };
    }
    let ids: Vec<_> = request.resources.iter().map(id).collect();
    let changes_delivery = request.resources.iter().any(|it| it.resource_type == ResourceType::DELIVERY.0);
    let author = security::delivery_author(&cx, changes_delivery, node.host.clock().wall_ms());
    let decided = node
        .perform(move |context, _| Ok(decide::incremental_alter_configs_by(context, &request, Some(&author))))
        .await;
    let mut whole = decided.unwrap_or_else(|error| IncrementalAlterConfigsResponse {
        responses: ids.into_iter().map(|id| response(id, error_fields(&error))).collect(),
        ..Default::default()
    });
    whole.responses.extend(responses);
    whole
}

fn id(resource: &AlterConfigsResource) -> ConfigResource {
    ConfigResource { kind: ResourceType(resource.resource_type), name: resource.resource_name.clone() }
}

fn changes(resource: &AlterConfigsResource) -> Vec<ConfigChange<'_>> {
    let configs = resource.configs.iter();
    configs
        .map(|it| ConfigChange {
            name: &it.name,
            value: it.value.as_ref(),
            is_deletion: it.config_operation == DELETE,
        })
        .collect()
}

fn response(
    id: ConfigResource,
    (error_code, error_message): (i16, Option<Str>),
) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse {
        resource_type: id.kind.0,
        resource_name: id.name,
        error_code,
        error_message,
    }
}
