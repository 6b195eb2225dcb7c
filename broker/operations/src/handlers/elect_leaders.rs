//! ElectLeaders (key 43), forwarded to the controller.

use protocol::ErrorCode;
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<ElectLeadersRequest> {
    // Clients find the new leader by refreshing their metadata, so there is no need to wait for this broker's image.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &ElectLeadersRequest, error: ErrorCode, _version: i16) -> ElectLeadersResponse {
    ElectLeadersResponse { error_code: error.code(), ..Default::default() }
}
