//! UnregisterBroker (key 64, KIP-500), forwarded to the controller.

use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::{ErrorCode, Str};
use security::denial;

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<UnregisterBrokerRequest> {
    // Another broker is being removed. As in Kafka, clients may still see it briefly.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &UnregisterBrokerRequest, error: ErrorCode, _version: i16) -> UnregisterBrokerResponse {
    let error_message = denial(error).or(Some(Str::default()));
    UnregisterBrokerResponse { error_code: error.code(), error_message, ..Default::default() }
}
