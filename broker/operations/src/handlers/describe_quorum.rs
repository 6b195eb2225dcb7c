//! DescribeQuorum (key 55, KIP-595), forwarded because only the active controller knows the voters' offsets.

use protocol::ErrorCode;
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<DescribeQuorumRequest> {
    // The request is read-only, so there is no change to wait for.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(_: &DescribeQuorumRequest, error: ErrorCode, _version: i16) -> DescribeQuorumResponse {
    DescribeQuorumResponse { error_code: error.code(), ..Default::default() }
}
