//! Advice for the user that depends only on the Kafka error code.

use protocol::ErrorCode;

/// The advice to append to the message of an error.
pub fn next_step(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition => "`weir topic list` shows the topics that exist",
        ErrorCode::TopicAlreadyExists => "`weir topic describe` shows it",
        ErrorCode::InvalidConfig => {
            "`weir config describe --all` shows the config names and their current values"
        }
        ErrorCode::TopicDeletionDisabled => "the brokers have delete.topic.enable=false",
        ErrorCode::GroupIdNotFound => "`weir group list` shows the groups that exist",
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::GroupSubscribedToTopic => {
            "stop the group's members first; `weir group describe --members` shows them"
        }
        ErrorCode::TransactionalIdNotFound => "`weir transaction list` shows the ids that exist",
        ErrorCode::ConcurrentTransactions => {
            "its transaction is still ending; `weir transaction describe` shows the partitions, which must be writable"
        }
        ErrorCode::UnstableOffsetCommit => {
            "an open transaction is committing offsets of the group; `weir transaction list` shows the open ones"
        }
        ErrorCode::InvalidReplicationFactor => "`weir cluster describe` shows how many brokers there are",
        ErrorCode::InvalidPartitions => {
            "the partition count can only be increased; `weir topic describe` shows it"
        }
        ErrorCode::OffsetOutOfRange => "`weir topic offsets` shows the valid range",
        ErrorCode::RequestTimedOut => {
            "the operation may still complete; check the result, or increase --timeout. A majority of the controllers must be up"
        }
        ErrorCode::CoordinatorNotAvailable => {
            "try again in a moment, or in the primary if this cluster is a standby; see `weir cluster health`"
        }
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotController | ErrorCode::BrokerNotAvailable => {
            "try again in a moment; `weir cluster quorum` shows the active controller"
        }
        ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower => {
            "`weir topic describe --unavailable` shows the partitions without a leader. A standby rejects all writes"
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "`weir topic describe --under-replicated` shows the affected partitions"
        }
        ErrorCode::PreferredLeaderNotAvailable => {
            "the preferred replica is not in sync; see `weir partition list --under-replicated`"
        }
        ErrorCode::EligibleLeadersNotAvailable => {
            "start a broker that has a replica of the partition, or run `weir partition elect unclean`, which may lose records"
        }
        ErrorCode::InvalidReplicaAssignment | ErrorCode::BrokerIdNotRegistered => {
            "`weir broker list` shows the registered brokers"
        }
        ErrorCode::MessageTooLarge => "`weir config set topic NAME max.message.bytes=N` raises the limit",
        ErrorCode::LogDirNotFound => "`weir cluster log-dirs` shows the log directories",
        ErrorCode::UnknownServerError => {
            "the broker's log shows the cause, such as a failed read from tiered storage"
        }
        ErrorCode::KafkaStorageError => "`weir cluster log-dirs` shows the directories that failed",
        _ => return None,
    })
}

/// Joins `what`, the error code, the broker's message and the advice.
pub fn sentence(what: &str, code: ErrorCode, message: Option<&str>) -> String {
    let mut text = sentence_without_advice(what, code, message);
    if let Some(advice) = next_step(code) {
        append(&mut text, advice);
    }
    text
}

pub(crate) fn sentence_without_advice(what: &str, code: ErrorCode, message: Option<&str>) -> String {
    let mut text = match what.rsplit_once(" was not ") {
        // After a time-out, the change may still take effect.
        Some((subject, verb)) if code == ErrorCode::RequestTimedOut => {
            format!("{subject} may not have been {verb}: {code}")
        }
        _ => format!("{what}: {code}"),
    };
    if let Some(message) = message.filter(|message| !message.is_empty()) {
        append(&mut text, message);
    }
    text
}

fn append(text: &mut String, part: &str) {
    text.push_str(if text.ends_with(['.', ':']) { " " } else { ": " });
    text.push_str(part.trim_end_matches('.'));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sentence_has_the_subject_the_code_and_advice() {
        let message = sentence("group g", ErrorCode::NonEmptyGroup, Some("The group is not empty."));
        let expected = "group g: NON_EMPTY_GROUP: The group is not empty: stop the group's members first; \
                        `weir group describe --members` shows them";
        assert_eq!(message, expected);
        assert_eq!(sentence("t", ErrorCode::CorruptMessage, None), "t: CORRUPT_MESSAGE");
    }
}
