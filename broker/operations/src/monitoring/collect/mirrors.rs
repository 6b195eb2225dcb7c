//! Mirror metrics: lag and stopped partitions.

use broker::metrics::exposition::Pages;
use broker::metrics::names;

use super::BrokerSources;

pub(super) fn write(sources: &BrokerSources, pages: &mut Pages) {
    let now = sources.logs.host.clock().now();
    let source_statuses = sources.mirrors.source_statuses(now);
    if source_statuses.is_empty() {
        return;
    }
    pages.family(&names::MIRROR_UNREACHABLE);
    for status in &source_statuses {
        pages.sample(&[("mirror", &status.name)], f64::from(u8::from(!status.failure.is_empty())));
    }
    let copies: Vec<_> = sources
        .mirrors
        .copies()
        .into_iter()
        .filter_map(|(mirror, id, progress)| Some((mirror, sources.logs.replicas.find(id)?, progress)))
        .collect();
    let families =
        [&names::MIRROR_LAG, &names::MIRROR_LAG_BYTES, &names::MIRROR_BEHIND, &names::MIRROR_STOPPED];
    for (at, name) in families.into_iter().enumerate() {
        pages.family(name);
        for (mirror, partition, progress) in &copies {
            let value = match at {
                0 | 1 if progress.source_end.0 < 0 => continue,
                0 => (progress.source_end.0 - partition.offsets().log_end.0).max(0) as f64,
                1 => progress.lag_bytes(partition.offsets().log_end),
                2 => progress.behind_ms(now) as f64 / 1e3,
                _ => f64::from(u8::from(progress.state.name() == "diverged")),
            };
            let index = partition.id.partition.to_string();
            pages.sample(&[("mirror", mirror), ("topic", &partition.topic), ("partition", &index)], value);
        }
    }
}
