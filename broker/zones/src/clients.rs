//! Finds the zone of a client, and counts the record bytes that cross zones.
//!
//! The zone comes from the first of: a hint in the client id, `weir.zone.listeners`, `weir.zone.subnets`. The server of a
//! connection counts both directions, so a sum over all brokers has each byte once.

use metadata::Image;
use metrics::TopicMetrics;
use metrics::zones::Distance;
use settings::config::BrokerConfig;
use wire::Context;

/// Weir's hint, and those of other products, so that their clients need no change.
const HINTS: [&str; 4] = ["weir_zone", "diskless_az", "automq_az", "warpstream_az"];
/// The hint of a client that needs the true leaders.
const NO_ZONE: &str = "none";

/// The zone to whose replicas a client is sent. None sends it to the leaders.
pub fn of_client<'a>(config: &'a BrokerConfig, image: &'a Image, cx: &'a Context) -> Option<&'a str> {
    // The listener does not identify a node, because applications often share the inter-broker listener.
    let is_node = is_in_memory(cx) || cx.peer().is_broker() || cx.relayed_by().is_some();
    if is_node || hint(cx.client_id.as_deref()).is_some_and(|hint| begins_with_zone(hint, NO_ZONE)) {
        return None;
    }
    location(config, image, cx).filter(|zone| racks(image).any(|rack| rack == *zone))
}

pub fn has_hint(cx: &Context) -> bool {
    hint(cx.client_id.as_deref()).is_some()
}

/// Counts a batch that a client has sent.
pub fn count_produced(config: &BrokerConfig, image: &Image, cx: &Context, topic: &TopicMetrics, bytes: u64) {
    match distance_of_client(config, image, cx, None) {
        Distance::SameZone => {}
        Distance::Unknown => topic.zones.unknown_produced.inc_by(bytes),
        Distance::RemoteClient | Distance::RemoteBroker => topic.zones.produced.inc_by(bytes),
    }
}

/// Counts records for a consumer. `rack` is its `client.rack`, which applies if it has no other zone.
pub fn count_consumed(
    config: &BrokerConfig,
    image: &Image,
    cx: &Context,
    rack: Option<&str>,
    topic: &TopicMetrics,
    bytes: u64,
) {
    match distance_of_client(config, image, cx, rack) {
        Distance::SameZone => {}
        Distance::Unknown => topic.zones.unknown_consumed.inc_by(bytes),
        Distance::RemoteClient | Distance::RemoteBroker => topic.zones.consumed.inc_by(bytes),
    }
}

/// Lets the `client.rack` of a request apply to the later counts with the same image.
pub fn note_consumer(config: &BrokerConfig, image: &Image, cx: &Context, rack: &str) {
    distance_of_client(config, image, cx, Some(rack));
}

/// Counts records that this broker exchanges with the broker that sent the request.
pub fn count_replicated(
    config: &BrokerConfig,
    image: &Image,
    cx: &Context,
    broker_id: i32,
    topic: &TopicMetrics,
    bytes: u64,
) {
    if distance_of_broker(config, image, cx, broker_id) == Distance::RemoteBroker {
        topic.zones.replicated.inc_by(bytes);
    }
}

/// Names the broker at the other end, so that the requests and responses of the connection are counted.
pub fn note_broker(config: &BrokerConfig, image: &Image, cx: &Context, broker_id: i32) {
    distance_of_broker(config, image, cx, broker_id);
}

fn distance_of_broker(config: &BrokerConfig, image: &Image, cx: &Context, broker_id: i32) -> Distance {
    let Some(own) = config.rack.as_deref() else { return Distance::SameZone };
    Distance::cached(cx.peer(), image.end_offset, || {
        match image.cluster.broker(broker_id).and_then(|broker| broker.rack.as_deref()) {
            Some(rack) if rack == own => Distance::SameZone,
            Some(_) => Distance::RemoteBroker,
            None => Distance::Unknown,
        }
    })
}

fn distance_of_client(config: &BrokerConfig, image: &Image, cx: &Context, rack: Option<&str>) -> Distance {
    let Some(own) = config.rack.as_deref() else { return Distance::SameZone };
    Distance::cached(cx.peer(), image.end_offset, || {
        match location(config, image, cx).or_else(|| racks(image).find(|known| Some(*known) == rack)) {
            _ if is_in_memory(cx) => Distance::SameZone,
            Some(zone) if zone == own => Distance::SameZone,
            Some(_) => Distance::RemoteClient,
            None => Distance::Unknown,
        }
    })
}

fn is_in_memory(cx: &Context) -> bool {
    cx.address().port() == 0
}

/// The tables may name a zone without brokers. A hint may not, because its end would be unknown.
fn location<'a>(config: &'a BrokerConfig, image: &'a Image, cx: &Context) -> Option<&'a str> {
    let listeners = image.configs.listener_zones().unwrap_or(&config.listener_zones);
    let subnets = image.configs.subnets().unwrap_or(&config.subnets);
    hinted_zone(cx.client_id.as_deref(), racks(image))
        .or_else(|| listeners.zone_of(&cx.listener().name))
        .or_else(|| subnets.zone_of(cx.address().ip()))
}

fn racks(image: &Image) -> impl Iterator<Item = &str> {
    image.cluster.brokers().filter_map(|broker| broker.rack.as_deref())
}

/// The rest of the client id after the name of its first hint.
fn hint(client_id: Option<&str>) -> Option<&str> {
    let id = client_id?;
    let (at, _) = id.match_indices('=').find(|(at, _)| HINTS.iter().any(|name| id[..*at].ends_with(name)))?;
    Some(&id[at + 1..])
}

/// Streams, Connect and MirrorMaker append suffixes to the client id, so the longest rack that fits applies.
fn hinted_zone<'a>(client_id: Option<&str>, racks: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let hint = hint(client_id)?;
    racks.filter(|rack| begins_with_zone(hint, rack)).max_by_key(|rack| rack.len())
}

fn begins_with_zone(hint: &str, zone: &str) -> bool {
    hint.strip_prefix(zone).is_some_and(|suffix| !suffix.starts_with(char::is_alphanumeric))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_names_the_longest_rack_before_any_suffix() {
        for (client_id, zone) in [
            ("weir_zone=az1", Some("az1")),
            ("weir_zone=az10", Some("az10")),
            ("weir_zone=az1-b-0", Some("az1-b")),
            ("app,diskless_az=az1|a->b|MirrorSourceConnector-0|replication-consumer", Some("az1")),
            ("automq_type=producer&automq_az=az1&x=y", Some("az1")),
            ("é_warpstream_az=az1-StreamThread-1-producer", Some("az1")),
            ("weir_zone=az11", None),
            ("weir_zone=", None),
            ("zone=az1", None),
        ] {
            assert_eq!(
                hinted_zone(Some(client_id), ["az1-b", "az1", "az10"].into_iter()),
                zone,
                "{client_id}"
            );
        }
    }
}
