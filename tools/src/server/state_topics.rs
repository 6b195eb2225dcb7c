//! The replication settings of `__transaction_state` and `__share_group_state`, derived from that of the offsets topic.

use std::collections::BTreeMap;

use protocol::InternalTopic;
use protocol::config::Configs;

const OFFSETS_REPLICAS: &str = InternalTopic::ConsumerOffsets.replication_factor_setting();

/// A feature, and the names of the settings of its topic.
struct StateTopic {
    feature: &'static str,
    replicas: &'static str,
    min_isr: &'static str,
}

const TOPICS: [StateTopic; 2] = [
    StateTopic {
        feature: "transactions",
        replicas: InternalTopic::TransactionState.replication_factor_setting(),
        min_isr: "transaction.state.log.min.isr",
    },
    StateTopic {
        feature: "share groups",
        replicas: InternalTopic::ShareGroupState.replication_factor_setting(),
        min_isr: "share.coordinator.state.topic.min.isr",
    },
];

/// The minimum ISR that lets one of several replicas fail, up to Kafka's default.
pub(crate) fn min_isr(replicas: usize) -> usize {
    if replicas < 3 { 1 } else { 2 }
}

/// For a node without a config file. Its default of one replica must not apply to a cluster that replicates its
/// offsets: one failed broker would block transactions, their readers and share groups.
pub(super) fn follow_offsets_topic(values: &mut BTreeMap<String, String>) {
    let Some(count @ 1..) = values.get(OFFSETS_REPLICAS).and_then(|text| text.parse::<i16>().ok()) else {
        return;
    };
    for topic in TOPICS {
        if !values.contains_key(topic.replicas) {
            values.insert(topic.replicas.to_owned(), count.to_string());
            values.entry(topic.min_isr.to_owned()).or_insert_with(|| min_isr(count as usize).to_string());
        }
    }
}

/// A note for each topic that has Kafka's defaults although the configuration describes a small cluster.
pub(super) fn advice(configs: &Configs) -> impl Iterator<Item = String> {
    TOPICS.into_iter().filter_map(|StateTopic { feature, replicas, min_isr }| {
        let (count, needed) = (configs.int(OFFSETS_REPLICAS), configs.int(replicas));
        (!configs.is_set(replicas) && count < needed).then(|| {
            format!(
                "{feature} need {needed} brokers with this configuration; for a smaller cluster, set \
                 {replicas}={count} and {min_isr}=1"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_state_topic_follows_the_offsets_topic_unless_it_is_configured() {
        for StateTopic { replicas, min_isr, .. } in TOPICS {
            for (given, expected) in [
                (&[(OFFSETS_REPLICAS, "3")][..], [Some("3"), Some("2")]),
                (&[(OFFSETS_REPLICAS, "2")], [Some("2"), Some("1")]),
                (&[(OFFSETS_REPLICAS, "3"), (min_isr, "3")], [Some("3"), Some("3")]),
                (&[(OFFSETS_REPLICAS, "3"), (replicas, "1")], [Some("1"), None]),
                (&[(OFFSETS_REPLICAS, "0")], [None, None]),
                (&[], [None, None]),
            ] {
                let mut values = values(given);
                follow_offsets_topic(&mut values);
                assert_eq!([replicas, min_isr].map(|name| values.get(name).map(String::as_str)), expected);
            }
        }
    }
}
