//! AlterClientQuotas (key 49, KIP-546), forwarded to the controller.

use metadata::Image;
use metadata::quotas::Entity;
use protocol::ErrorCode;
use protocol::messages::alter_client_quotas_request::{
    EntityData as RequestEntity, EntryData as RequestEntry,
};
use protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<AlterClientQuotasRequest> {
    Forwarded { refuse, is_visible }
}

fn refuse(request: &AlterClientQuotasRequest, error: ErrorCode, _version: i16) -> AlterClientQuotasResponse {
    let part = |part: &RequestEntity| EntityData {
        entity_type: part.entity_type.clone(),
        entity_name: part.entity_name.clone(),
        ..Default::default()
    };
    let refused = |entry: &RequestEntry| EntryData {
        error_code: error.code(),
        error_message: None,
        entity: entry.entity.iter().map(part).collect(),
        ..Default::default()
    };
    AlterClientQuotasResponse { entries: request.entries.iter().map(refused).collect(), ..Default::default() }
}

fn is_visible(
    request: &AlterClientQuotasRequest,
    response: &AlterClientQuotasResponse,
    image: &Image,
) -> bool {
    let is_done = |entry: &RequestEntry| {
        let entity: Entity =
            entry.entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect();
        let present = image.client_quotas.of(&entity);
        entry.ops.iter().all(|op| {
            let value = present.and_then(|limits| limits.get(op.key.as_str())).copied();
            value == (!op.remove).then_some(op.value)
        })
    };
    let was_refused = response.entries.iter().any(|entry| entry.error_code != ErrorCode::None.code());
    request.validate_only || was_refused || request.entries.iter().all(is_done)
}
