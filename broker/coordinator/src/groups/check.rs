//! Checks of a request that do not depend on the state of its group. Handlers run them before they submit an operation.
//!
//! Kafka also runs them first, so a client with an invalid request is not redirected to another coordinator.

use protocol::ErrorCode;
use protocol::messages::JoinGroupRequest;

use crate::groups::config::GroupConfig;
use crate::groups::consumer::check_heartbeat;
use crate::groups::refusal::Refusal;
use crate::groups::request::ConsumerHeartbeat;

/// For the requests of classic members, ConsumerGroupDescribe and OffsetDelete. OffsetCommit, OffsetFetch,
/// DescribeGroups and DeleteGroups accept an empty id.
///
/// # Errors
/// `INVALID_GROUP_ID` if the id is empty.
pub fn check_group_id(group: &str) -> Result<(), ErrorCode> {
    if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { Ok(()) }
}

/// # Errors
/// `INVALID_GROUP_ID`, `INVALID_SESSION_TIMEOUT`
pub fn check_join(request: &JoinGroupRequest, config: &GroupConfig) -> Result<(), ErrorCode> {
    check_group_id(&request.group_id)?;
    let allowed = config.session_timeout_ms_min..=config.session_timeout_ms_max;
    if allowed.contains(&request.session_timeout_ms) { Ok(()) } else { Err(ErrorCode::InvalidSessionTimeout) }
}

/// # Errors
/// If a field is missing or invalid. The message names it.
pub fn check_consumer_heartbeat(beat: &ConsumerHeartbeat, config: &GroupConfig) -> Result<(), Refusal> {
    check_heartbeat(&beat.request, beat.version, &config.consumer_assignors)
}

#[cfg(test)]
mod tests {
    use protocol::config::Configs;

    use super::*;

    fn join(group: &str, session_timeout_ms: i32) -> Result<(), ErrorCode> {
        let server = Configs::parse(protocol::config::server(), [("node.id", "1")]).expect("valid");
        let request = JoinGroupRequest { group_id: group.into(), session_timeout_ms, ..Default::default() };
        check_join(&request, &GroupConfig::new(&server, 0))
    }

    #[test]
    fn a_join_is_checked_for_its_group_id_and_then_for_its_session_timeout() {
        for timeout in [0, 5_999, 1_800_001, -1] {
            assert_eq!(join("g", timeout), Err(ErrorCode::InvalidSessionTimeout));
            assert_eq!(join("", timeout), Err(ErrorCode::InvalidGroupId));
        }
        assert_eq!(join("g", 6_000), Ok(()));
    }
}
