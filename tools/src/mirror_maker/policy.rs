//! Kafka's two replication policies, which define the names of remote topics and identify internal topics.

/// Kafka's replication policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Policy {
    /// `IdentityReplicationPolicy`: topics keep their names, except those that end with `heartbeats`.
    pub(super) keeps_names: bool,
    pub(super) separator: String,
    /// Whether the names of internal topics also use the separator.
    pub(super) internal_separator: bool,
}

const HEARTBEATS: &str = "heartbeats";

impl Policy {
    fn internal(&self) -> &str {
        if self.internal_separator { &self.separator } else { "." }
    }

    /// Whether the name includes the source cluster's alias.
    fn has_prefix(&self, topic: &str) -> bool {
        !self.keeps_names || topic.ends_with(HEARTBEATS)
    }

    /// The remote name of a topic of `source`.
    pub(super) fn remote_topic(&self, source: &str, topic: &str) -> String {
        match self.has_prefix(topic) {
            true => format!("{source}{}{topic}", self.separator),
            false => topic.to_owned(),
        }
    }

    /// The source cluster and upstream name of a remote topic. None for other topics.
    fn upstream<'a>(&self, topic: &'a str) -> Option<(&'a str, &'a str)> {
        if !self.has_prefix(topic) {
            return None;
        }
        if self.separator.is_empty() {
            // Java then splits between all characters.
            let second = topic.char_indices().nth(1)?.0;
            return Some(topic.split_at(second));
        }
        // Java's split drops trailing empty parts, so `a.` is not a remote topic.
        let parts = topic.trim_end_matches(&self.separator);
        parts.contains(&self.separator).then(|| topic.split_once(&self.separator)).flatten()
    }

    /// `heartbeats`, or a copy of it.
    pub(super) fn is_heartbeats(&self, topic: &str) -> bool {
        let mut original = topic;
        while let Some((_, upstream)) = self.upstream(original) {
            original = upstream;
        }
        original == HEARTBEATS
    }

    /// Whether a topic came from `target` over any number of hops. Copying it back would cause an endless loop.
    pub(super) fn is_cycle(&self, topic: &str, target: &str) -> bool {
        let mut topic = topic;
        while let Some((source, upstream)) = self.upstream(topic) {
            if source == target {
                return true;
            }
            topic = upstream;
        }
        false
    }

    /// Internal topics of Kafka and MirrorMaker are never copied, regardless of the patterns. `orders.internal` is not
    /// one of them.
    pub(super) fn is_internal(&self, topic: &str) -> bool {
        let dot = self.internal();
        let ends = |suffix: String| topic.ends_with(&suffix);
        topic.starts_with("__")
            || topic.starts_with('.')
            || topic.starts_with("mm2") && ends(format!("{dot}internal"))
            || ends(format!("{dot}checkpoints{dot}internal"))
    }

    pub(super) fn offset_syncs_topic(&self, other: &str) -> String {
        let dot = self.internal();
        format!("mm2-offset-syncs{dot}{other}{dot}internal")
    }

    pub(super) fn checkpoints_topic(&self, source: &str) -> String {
        let dot = self.internal();
        format!("{source}{dot}checkpoints{dot}internal")
    }

    pub(super) const fn heartbeats_topic() -> &'static str {
        HEARTBEATS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(keeps_names: bool, separator: &str) -> Policy {
        Policy { keeps_names, separator: separator.to_owned(), internal_separator: true }
    }

    #[test]
    fn topic_names_identify_the_source_cluster() {
        let named = policy(false, ".");
        assert_eq!(named.remote_topic("a", "orders"), "a.orders");
        for (topic, is_cycle) in [
            ("orders", false),
            ("b.orders", true),
            ("a.b.orders", true),
            ("a.orders", false),
            ("b.", false),
            (".b.orders", true),
            ("b..", false),
        ] {
            assert_eq!(named.is_cycle(topic, "b"), is_cycle, "{topic}");
        }
    }

    #[test]
    fn the_identity_policy_renames_all_topics_that_end_with_heartbeats() {
        let kept = policy(true, ".");
        for (topic, remote) in [
            ("b.orders", "b.orders"),
            ("heartbeats", "a.heartbeats"),
            ("sensor-heartbeats", "a.sensor-heartbeats"),
            ("heartbeats-of-sensors", "heartbeats-of-sensors"),
        ] {
            assert_eq!(kept.remote_topic("a", topic), remote);
        }
        assert!(!kept.is_cycle("b.orders", "b"));
        assert!(kept.is_cycle("b.heartbeats", "b") && kept.is_cycle("b.sensor-heartbeats", "b"));
        assert!(kept.is_heartbeats("b.heartbeats") && !kept.is_heartbeats("sensor-heartbeats"));
    }

    #[test]
    fn an_empty_separator_causes_no_endless_loop() {
        let joined = policy(false, "");
        assert_eq!(joined.remote_topic("", "orders"), "orders");
        assert!(!joined.is_cycle("orders", "backup") && !joined.is_heartbeats("orders"));
    }

    #[test]
    fn only_topics_of_kafka_and_mirror_maker_are_internal() {
        let named = policy(false, ".");
        for (topic, is_internal) in [
            ("__consumer_offsets", true),
            ("mm2-configs.a.internal", true),
            ("mm2-offset-syncs.b.internal", true),
            ("a.checkpoints.internal", true),
            (".x", true),
            ("orders", false),
            ("orders.internal", false),
            ("orders-internal", false),
            ("checkpoints.internal", false),
        ] {
            assert_eq!(named.is_internal(topic), is_internal, "{topic}");
        }
        assert_eq!(named.offset_syncs_topic("b"), "mm2-offset-syncs.b.internal");
        assert!(policy(false, "_").is_internal("a_checkpoints_internal"));
    }
}
