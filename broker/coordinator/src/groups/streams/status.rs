//! The conditions that a heartbeat response reports. Unlike an error, a status leaves the member in its group.

use std::fmt::Display;

use protocol::messages::streams_group_heartbeat_response::Status;

/// Kafka's status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub(super) fn with(self, detail: impl Into<String>) -> Status {
        Status { status_code: self as i8, status_detail: detail.into().into(), ..Default::default() }
    }
}

/// Names the first items and counts the others, so that a message stays short. None if there are no items.
pub(super) fn summary(items: impl IntoIterator<Item = impl Display>) -> Option<String> {
    const SHOWN_MAX: usize = 3;
    let mut items = items.into_iter();
    let shown: Vec<String> =
        items.by_ref().take(SHOWN_MAX).map(|item| format!("{:.1000}", item.to_string())).collect();
    match items.count() {
        _ if shown.is_empty() => None,
        0 => Some(shown.join(", ")),
        others => Some(format!("{} and {others} more", shown.join(", "))),
    }
}
