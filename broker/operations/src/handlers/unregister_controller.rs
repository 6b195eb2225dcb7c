//! UnregisterController (key 94, KIP-1312), forwarded to the controller.

use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use protocol::{ErrorCode, Str};
use security::denial;

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<UnregisterControllerRequest> {
    // No response of a broker shows the registrations of controllers.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &UnregisterControllerRequest, error: ErrorCode, _version: i16) -> UnregisterControllerResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UnregisterControllerResponse { error_code: error.code(), error_message, ..Default::default() }
}
