//! The client and topic quotas of consumers, for Fetch and ShareFetch.

use std::time::Duration;

use metadata::Image;
use protocol::Str;
use security::{ClientQuotas, Rate};
use wire::Context;

use crate::broker::Broker;

/// The bytes per second that the strictest quota of the consumer or its topics allows. A response holds no more than
/// that, so that one response does not throttle the consumer for long.
pub(super) fn bytes_max<'a>(
    broker: &Broker,
    cx: &Context,
    image: &Image,
    topics: impl Iterator<Item = &'a Str>,
) -> Option<u64> {
    let limits = &image.client_quotas;
    if limits.is_empty() {
        return None;
    }
    let of_client = broker.client_quotas.limit(limits, cx, broker.host.clock().now(), Rate::ConsumerBytes);
    let of_topics = topics.filter_map(|topic| ClientQuotas::topic_limit(limits, topic, Rate::ConsumerBytes));
    of_client.into_iter().chain(of_topics).map(|rate| rate as u64).min()
}

/// Charges the bytes of a response, in total and by topic. Returns the throttle time.
pub(super) fn charge<'a>(
    broker: &Broker,
    cx: &Context,
    image: &Image,
    bytes: u64,
    by_topic: impl Iterator<Item = (&'a Str, u64)>,
) -> Duration {
    let quotas = &broker.client_quotas;
    let limits = &image.client_quotas;
    if limits.is_empty() {
        return Duration::ZERO;
    }
    let now = broker.host.clock().now();
    let by_topic: Vec<_> = by_topic.collect();
    let uncharged = zones::steering::uncharged_bytes(&broker.config, image, cx, by_topic.iter().copied());
    let of_client =
        quotas.charge(limits, cx, now, Rate::ConsumerBytes, bytes.saturating_sub(uncharged) as f64);
    of_client.max(quotas.charge_topics(limits, cx, now, Rate::ConsumerBytes, by_topic.into_iter()))
}
