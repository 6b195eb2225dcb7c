//! AlterConfigs (33): replaces the configs of a resource.

use std::sync::Arc;

use metadata::{ConfigResource, ResourceType};
use protocol::Str;
use protocol::messages::alter_configs_request::AlterConfigsResource;
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use wire::Context;

use crate::authorization::{ConfigChange, take_refused_configs};
use crate::decide;
use crate::node::{Node, error_fields};

pub async fn handle(node: Arc<Node>, cx: Context, mut request: AlterConfigsRequest) -> AlterConfigsResponse {
    let committed = node.publisher.committed();
    let refused = take_refused_configs(&cx, &committed.image, &mut request.resources, id, changes);
    let mut responses = node.local_configs.take_replacing(&cx, &committed.image, &mut request);
    responses.extend(refused.into_iter().map(|(id, error)| response(id, error)));
    let ids: Vec<_> = request.resources.iter().map(id).collect();
    let decided = node.perform(move |context, _| Ok(decide::alter_configs(context, &request))).await;
    let mut whole = decided.unwrap_or_else(|error| AlterConfigsResponse {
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
    configs.map(|it| ConfigChange { name: &it.name, value: it.value.as_ref(), is_deletion: false }).collect()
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
