//! Cluster metrics under kafka_exporter's names: brokers and partition counts.
//!
//! kafka_exporter runs once per cluster. To keep sums correct, only one broker reports each value: the leader of a
//! topic's first partition reports the topic, and the first live broker reports the broker count.

use metrics::exposition::{Pages, ReaderGone};
use metrics::names;

use super::BrokerSources;

pub(super) async fn write(sources: &BrokerSources, pages: &mut Pages) -> Result<(), ReaderGone> {
    let image = sources.logs.metadata.applied();
    let own = sources.logs.config.node_id;
    let live = || image.cluster.brokers().filter(|other| !other.fenced);
    if live().next().is_some_and(|first| first.id == own) {
        pages.fixed.single(&names::EXPORTER_BROKERS, live().count() as f64);
    }
    if let Some(endpoint) = sources.advertised.first() {
        let address = format!("{}:{}", endpoint.host, endpoint.port);
        pages.fixed.family(&names::EXPORTER_BROKER_INFO);
        pages.fixed.sample(&[("address", &address), ("id", &own.to_string())], 1.0);
    }
    pages.family(&names::EXPORTER_PARTITIONS);
    for topic in image.topics.iter() {
        let first = topic.partitions.iter().next();
        if first.is_some_and(|(_, partition)| partition.leader == own) {
            pages.sample(&[("topic", &topic.name)], f64::from(topic.partition_count()));
            pages.turn().await?;
        }
    }
    Ok(())
}
