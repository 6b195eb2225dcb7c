//! Kafka's internal topics, in which coordinators store their state, and the configuration that they need.
//!
//! **Invariant:** every request that creates one of these topics uses this configuration. Another configuration loses
//! state: `cleanup.policy=delete` deletes old committed offsets even if their group is active.

/// A topic in which a coordinator stores its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalTopic {
    /// `__consumer_offsets`: groups and their offsets.
    ConsumerOffsets,
    /// `__transaction_state`
    TransactionState,
    /// `__share_group_state`
    ShareGroupState,
}

pub const CLEANUP_POLICY: &str = "cleanup.policy";

impl InternalTopic {
    pub const ALL: [InternalTopic; 3] =
        [InternalTopic::ConsumerOffsets, InternalTopic::TransactionState, InternalTopic::ShareGroupState];

    pub fn of(name: &str) -> Option<InternalTopic> {
        InternalTopic::ALL.into_iter().find(|topic| topic.name() == name)
    }

    pub const fn name(self) -> &'static str {
        match self {
            InternalTopic::ConsumerOffsets => "__consumer_offsets",
            InternalTopic::TransactionState => "__transaction_state",
            InternalTopic::ShareGroupState => "__share_group_state",
        }
    }

    /// The server setting for its number of partitions.
    pub const fn partitions_setting(self) -> &'static str {
        match self {
            InternalTopic::ConsumerOffsets => "offsets.topic.num.partitions",
            InternalTopic::TransactionState => "transaction.state.log.num.partitions",
            InternalTopic::ShareGroupState => "share.coordinator.state.topic.num.partitions",
        }
    }

    /// The server setting for its replication factor.
    pub const fn replication_factor_setting(self) -> &'static str {
        match self {
            InternalTopic::ConsumerOffsets => "offsets.topic.replication.factor",
            InternalTopic::TransactionState => "transaction.state.log.replication.factor",
            InternalTopic::ShareGroupState => "share.coordinator.state.topic.replication.factor",
        }
    }

    /// The only `cleanup.policy` that preserves the state. Share groups delete obsolete records themselves (KIP-932).
    pub const fn cleanup_policy(self) -> &'static str {
        match self {
            InternalTopic::ConsumerOffsets | InternalTopic::TransactionState => "compact",
            InternalTopic::ShareGroupState => "delete",
        }
    }

    /// Whether `cleanup_policy` is the policy that this topic requires.
    pub fn keeps_state_with(self, cleanup_policy: &str) -> bool {
        cleanup_policy.split(',').all(|policy| policy.trim() == self.cleanup_policy())
    }

    /// The configs of the topic by name. `server` gives the text of a server setting.
    pub fn configs(self, server: impl Fn(&str) -> String) -> Vec<(&'static str, String)> {
        let mut configs = vec![(CLEANUP_POLICY, self.cleanup_policy().to_owned())];
        match self {
            InternalTopic::ConsumerOffsets => {
                configs.push(("compression.type", "producer".to_owned()));
                configs.push(("segment.bytes", server("offsets.topic.segment.bytes")));
            }
            InternalTopic::TransactionState => {
                configs.push(("compression.type", "uncompressed".to_owned()));
                configs.push(("min.insync.replicas", server("transaction.state.log.min.isr")));
                configs.push(("segment.bytes", server("transaction.state.log.segment.bytes")));
                configs.push(("unclean.leader.election.enable", "false".to_owned()));
            }
            InternalTopic::ShareGroupState => {
                configs.push(("compression.type", "producer".to_owned()));
                configs.push(("min.insync.replicas", server("share.coordinator.state.topic.min.isr")));
                configs.push(("retention.ms", "-1".to_owned()));
                configs.push(("segment.bytes", server("share.coordinator.state.topic.segment.bytes")));
            }
        }
        configs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{self, Configs};

    #[test]
    fn internal_topic_configs_are_valid() {
        let server = Configs::new(config::server());
        for internal in InternalTopic::ALL {
            assert_eq!(InternalTopic::of(internal.name()), Some(internal));
            assert_eq!(server.int(internal.partitions_setting()), 50);
            assert_eq!(server.int(internal.replication_factor_setting()), 3);
            for (name, value) in internal.configs(|name| server.value(name).to_string()) {
                let definition = config::topic().get(name).expect("a topic config");
                definition.parse(&value).expect("a valid value");
            }
        }
        assert_eq!(InternalTopic::of("orders"), None);
    }

    #[test]
    fn a_policy_that_deletes_does_not_keep_offsets() {
        let offsets = InternalTopic::ConsumerOffsets;
        assert!(offsets.keeps_state_with("compact"));
        for other in ["delete", "compact,delete", ""] {
            assert!(!offsets.keeps_state_with(other), "{other:?}");
        }
        assert!(InternalTopic::ShareGroupState.keeps_state_with("delete"));
    }
}
