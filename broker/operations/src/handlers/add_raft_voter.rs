//! AddRaftVoter (key 80, KIP-853), forwarded to the active controller.

use protocol::ErrorCode;
use protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<AddRaftVoterRequest> {
    // No need to wait for this broker's image: DescribeQuorum is also forwarded to the controller.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &AddRaftVoterRequest, error: ErrorCode, _version: i16) -> AddRaftVoterResponse {
    AddRaftVoterResponse { error_code: error.code(), ..Default::default() }
}
