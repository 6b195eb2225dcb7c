//! RemoveRaftVoter (key 81, KIP-853), forwarded to the active controller.

use protocol::ErrorCode;
use protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<RemoveRaftVoterRequest> {
    // No need to wait for this broker's image: DescribeQuorum is also forwarded to the controller.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &RemoveRaftVoterRequest, error: ErrorCode, _version: i16) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse { error_code: error.code(), ..Default::default() }
}
