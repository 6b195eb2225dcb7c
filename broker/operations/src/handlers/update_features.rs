//! UpdateFeatures (key 57, KIP-584), forwarded to the controller.

use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::{ErrorCode, Str};
use security::denial;

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<UpdateFeaturesRequest> {
    // ApiVersions reports the finalized levels with their epoch, so a client can detect when they apply here.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &UpdateFeaturesRequest, error: ErrorCode, _version: i16) -> UpdateFeaturesResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UpdateFeaturesResponse { error_code: error.code(), error_message, ..Default::default() }
}
