//! AlterConfigs (key 33), forwarded to the controller. Settings that the request omits revert to their defaults.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use metadata::configs::{ConfigResource, ResourceType};
use protocol::messages::alter_configs_request::AlterConfigsResource;
use protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::{Decoder, ErrorCode, Str};
use settings::cordoned_dirs;
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded, LocalPart};

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    forwarding::forward_checked(broker, cx, body, Forwarded { refuse, is_visible }, take_local)
}

fn take_local(
    broker: &Broker,
    cx: &Context,
    request: &mut AlterConfigsRequest,
) -> Option<LocalPart<AlterConfigsRequest>> {
    let mut responses = broker.local_configs.take_replacing(cx, &broker.metadata.current(), request);
    let refused = cordoned_dirs::take_refused(&broker.config, &mut request.resources, id, new_cordons);
    responses.extend(refused.into_iter().map(|(id, why)| refusal(id, ErrorCode::InvalidRequest, why)));
    (!responses.is_empty()).then(|| LocalPart {
        response: AlterConfigsResponse { responses, ..Default::default() },
        is_whole: request.resources.is_empty(),
        add: |whole: &mut AlterConfigsResponse, part: AlterConfigsResponse| {
            whole.responses.extend(part.responses)
        },
    })
}

fn new_cordons(resource: &AlterConfigsResource) -> Option<&Str> {
    resource.configs.iter().find(|config| config.name == *cordoned_dirs::SETTING)?.value.as_ref()
}

fn id(resource: &AlterConfigsResource) -> ConfigResource {
    ConfigResource { kind: ResourceType(resource.resource_type), name: resource.resource_name.clone() }
}

fn refusal(id: ConfigResource, error: ErrorCode, why: Str) -> AlterConfigsResourceResponse {
    let (resource_type, resource_name, error_message) = (id.kind.0, id.name, Some(why));
    AlterConfigsResourceResponse { error_code: error.code(), error_message, resource_type, resource_name }
}

fn refuse(request: &AlterConfigsRequest, error: ErrorCode, _version: i16) -> AlterConfigsResponse {
    let responses =
        request.resources.iter().map(|resource| refusal(id(resource), error, Str::default())).collect();
    AlterConfigsResponse { responses, ..Default::default() }
}

fn is_visible(request: &AlterConfigsRequest, response: &AlterConfigsResponse, image: &Image) -> bool {
    let is_set = |resource: &AlterConfigsResource| {
        let id = id(resource);
        let values = image.configs.values(&id);
        let wanted = resource.configs.iter();
        values.map_or(0, |values| {
            values
                .keys()
                .filter(|name| !metadata::documents::RUN_TIME_SETTINGS.contains(&name.as_str()))
                .count()
        }) == resource.configs.len()
            && wanted.into_iter().all(|c| image.configs.value(&id, &c.name) == c.value.as_ref())
    };
    let was_refused = response.responses.iter().any(|r| r.error_code != ErrorCode::None.code());
    request.validate_only || was_refused || request.resources.iter().all(is_set)
}
