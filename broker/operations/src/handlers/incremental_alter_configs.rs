//! IncrementalAlterConfigs (key 44, KIP-339), forwarded to the controller, except for the broker's log levels.

use std::sync::Arc;

use broker::Broker;
use metadata::Image;
use metadata::configs::{ConfigResource, ResourceType};
use metadata::deliveries::{Delivery, PREVIOUS_VERSION};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use protocol::{Decoder, ErrorCode, Str};
use settings::cordoned_dirs;
use wire::{Body, Context, Reply};

use crate::handlers::forwarding::{self, Forwarded, LocalPart};

/// Kafka's `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

pub async fn forward(broker: Arc<Broker>, cx: Context, body: Decoder) -> Reply<Body> {
    forwarding::forward_checked(broker, cx, body, Forwarded { refuse, is_visible }, take_local)
}

fn take_local(
    broker: &Broker,
    cx: &Context,
    request: &mut IncrementalAlterConfigsRequest,
) -> Option<LocalPart<IncrementalAlterConfigsRequest>> {
    let mut responses = broker.local_configs.take_incremental(cx, &broker.metadata.current(), request);
    let refused = cordoned_dirs::take_refused(&broker.config, &mut request.resources, id, new_cordons);
    responses.extend(refused.into_iter().map(|(id, why)| refusal(id, ErrorCode::InvalidRequest, why)));
    (!responses.is_empty()).then(|| LocalPart {
        response: IncrementalAlterConfigsResponse { responses, ..Default::default() },
        is_whole: request.resources.is_empty(),
        add: |whole: &mut IncrementalAlterConfigsResponse, part: IncrementalAlterConfigsResponse| {
            whole.responses.extend(part.responses)
        },
    })
}

/// Dirs that are removed from the setting need not exist.
fn new_cordons(resource: &AlterConfigsResource) -> Option<&Str> {
    let mut added = resource.configs.iter().filter(|config| [SET, APPEND].contains(&config.config_operation));
    added.find(|config| config.name == *cordoned_dirs::SETTING)?.value.as_ref()
}

fn id(resource: &AlterConfigsResource) -> ConfigResource {
    ConfigResource { kind: ResourceType(resource.resource_type), name: resource.resource_name.clone() }
}

fn refusal(id: ConfigResource, error: ErrorCode, why: Str) -> AlterConfigsResourceResponse {
    let (resource_type, resource_name, error_message) = (id.kind.0, id.name, Some(why));
    AlterConfigsResourceResponse { error_code: error.code(), error_message, resource_type, resource_name }
}

fn refuse(
    request: &IncrementalAlterConfigsRequest,
    error: ErrorCode,
    _version: i16,
) -> IncrementalAlterConfigsResponse {
    let responses =
        request.resources.iter().map(|resource| refusal(id(resource), error, Str::default())).collect();
    IncrementalAlterConfigsResponse { responses, ..Default::default() }
}

/// Checks set and deleted values. Additions to a list are not checked.
fn is_visible(
    request: &IncrementalAlterConfigsRequest,
    response: &IncrementalAlterConfigsResponse,
    image: &Image,
) -> bool {
    let is_done = |resource: &AlterConfigsResource| {
        let id = id(resource);
        if id.kind == ResourceType::DELIVERY {
            return is_delivery_visible(resource, image);
        }
        resource.configs.iter().all(|config| match config.config_operation {
            SET => image.configs.value(&id, &config.name) == config.value.as_ref(),
            DELETE => image.configs.value(&id, &config.name).is_none(),
            _ => true,
        })
    };
    let was_refused = response.responses.iter().any(|r| r.error_code != ErrorCode::None.code());
    request.validate_only || was_refused || request.resources.iter().all(is_done)
}

/// The controller and the workers change some values themselves, so only the version shows a change.
fn is_delivery_visible(resource: &AlterConfigsResource, image: &Image) -> bool {
    let version = Delivery::named(image, &resource.resource_name).map_or(0, |it| it.version());
    let previous = resource.configs.iter().find(|config| config.name == *PREVIOUS_VERSION);
    previous.and_then(|config| config.value.as_deref()).is_none_or(|previous| previous != version.to_string())
}
