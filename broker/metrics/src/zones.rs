//! The bytes between this broker and other zones: records by topic and cause, and whole connections.

use std::sync::atomic::Ordering;

use prometheus::{IntCounter, Registry};
use wire::{CompletedRequest, Peer};

use super::exposition::{Pages, ReaderGone};
use super::{Counter, Metrics, names};

/// Where the other end of a connection is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distance {
    Unknown = 0,
    SameZone = 1,
    RemoteClient = 2,
    RemoteBroker = 3,
}

impl Distance {
    /// Calls `find` once for each version of the metadata. `Peer::zone` has that version above two bits for the result.
    #[inline]
    pub fn cached(peer: &Peer, metadata_end_offset: i64, find: impl FnOnce() -> Distance) -> Distance {
        let version = metadata_end_offset.unsigned_abs();
        let known = peer.zone.load(Ordering::Relaxed);
        if known >> 2 >= version {
            return Distance::decode(known);
        }
        let distance = find();
        peer.zone.store((version << 2) | distance as u64, Ordering::Relaxed);
        distance
    }

    fn decode(bits: u64) -> Distance {
        match bits & 3 {
            0 => Distance::Unknown,
            1 => Distance::SameZone,
            2 => Distance::RemoteClient,
            _ => Distance::RemoteBroker,
        }
    }
}

/// The record bytes of one topic.
#[derive(Debug, Default)]
pub struct ZoneCounters {
    pub produced: Counter,
    pub consumed: Counter,
    pub replicated: Counter,
    pub unknown_produced: Counter,
    pub unknown_consumed: Counter,
}

#[derive(Debug)]
pub(super) struct ZoneConnections {
    client_bytes: IntCounter,
    broker_bytes: IntCounter,
}

impl ZoneConnections {
    pub(super) fn new(registry: &Registry) -> ZoneConnections {
        let counter = |peer: &str| names::ZONE_CONNECTION_BYTES.counter(registry, &[("peer", peer)]);
        ZoneConnections { client_bytes: counter("client"), broker_bytes: counter("broker") }
    }

    pub(super) fn record(&self, request: &CompletedRequest<'_>) {
        let counter = match Distance::decode(request.peer.zone.load(Ordering::Relaxed)) {
            Distance::Unknown | Distance::SameZone => return,
            Distance::RemoteClient => &self.client_bytes,
            Distance::RemoteBroker => &self.broker_bytes,
        };
        counter.inc_by(request.request_bytes + request.response_bytes);
    }
}

type TrafficCause = (&'static str, fn(&ZoneCounters) -> &Counter);

const KNOWN: &[TrafficCause] =
    &[("produce", |it| &it.produced), ("consume", |it| &it.consumed), ("replication", |it| &it.replicated)];
const UNKNOWN: &[TrafficCause] =
    &[("produce", |it| &it.unknown_produced), ("consume", |it| &it.unknown_consumed)];

fn write_topic(topic: &super::TopicMetrics, causes: &[TrafficCause], pages: &mut Pages) {
    for (cause, of) in causes {
        let bytes = of(&topic.zones).get();
        if bytes > 0 {
            pages.sample(&[("topic", topic.topic.as_str()), ("cause", *cause)], bytes as f64);
        }
    }
}

pub(super) async fn write(metrics: &Metrics, pages: &mut Pages) -> Result<(), ReaderGone> {
    let topics = metrics.topics();
    for (name, causes) in [(names::ZONE_RECORD_BYTES, KNOWN), (names::ZONE_UNKNOWN_BYTES, UNKNOWN)] {
        pages.family(&name);
        for topic in &topics {
            write_topic(topic, causes, pages);
            pages.turn().await?;
        }
    }
    Ok(())
}
