//! Topic counters, in total and per topic. As in Kafka, a per-topic series appears only once it is non-zero.

use crate::exposition::{Pages, ReaderGone};
use crate::names::{self, Name};
use crate::{Counter, Metrics, TopicCounters};

type Selector = fn(&TopicCounters) -> &Counter;

const BY_TOPIC: [(&Name, Selector); 18] = [
    (&names::TOPIC_MESSAGES_IN, |topic| &topic.messages_in),
    (&names::TOPIC_BYTES_IN, |topic| &topic.bytes_in),
    (&names::TOPIC_BYTES_OUT, |topic| &topic.bytes_out),
    (&names::TOPIC_BYTES_REJECTED, |topic| &topic.bytes_rejected),
    (&names::TOPIC_PRODUCE_REQUESTS, |topic| &topic.produce_requests),
    (&names::TOPIC_FAILED_PRODUCE_REQUESTS, |topic| &topic.failed_produce_requests),
    (&names::TOPIC_FETCH_REQUESTS, |topic| &topic.fetch_requests),
    (&names::TOPIC_FAILED_FETCH_REQUESTS, |topic| &topic.failed_fetch_requests),
    (&names::TOPIC_SHARE_FETCHES, |topic| &topic.share_fetches),
    (&names::TOPIC_FAILED_SHARE_FETCHES, |topic| &topic.failed_share_fetches),
    (&names::TOPIC_SHARE_ACKNOWLEDGEMENTS, |topic| &topic.share_acknowledgements),
    (&names::TOPIC_FAILED_SHARE_ACKNOWLEDGEMENTS, |topic| &topic.failed_share_acknowledgements),
    (&names::TOPIC_INVALID_MAGIC, |topic| &topic.invalid_magic),
    (&names::TOPIC_INVALID_CRC, |topic| &topic.invalid_crc),
    (&names::TOPIC_INVALID_SEQUENCE, |topic| &topic.invalid_sequence),
    (&names::TOPIC_NO_KEY, |topic| &topic.no_key),
    (&names::TOPIC_INVALID_SCHEMA, |topic| &topic.invalid_schema),
    (&names::TOPIC_POSTPONED_VALIDATIONS, |topic| &topic.postponed_validations),
];

const OF_METRICS_REPORTER: [(&Name, Selector); 7] = [
    (&names::REPORTER_MESSAGES_IN, |topic| &topic.messages_in),
    (&names::REPORTER_BYTES_IN, |topic| &topic.bytes_in),
    (&names::REPORTER_BYTES_OUT, |topic| &topic.bytes_out),
    (&names::REPORTER_PRODUCE_REQUESTS, |topic| &topic.produce_requests),
    (&names::REPORTER_FAILED_PRODUCE_REQUESTS, |topic| &topic.failed_produce_requests),
    (&names::REPORTER_FETCH_REQUESTS, |topic| &topic.fetch_requests),
    (&names::REPORTER_FAILED_FETCH_REQUESTS, |topic| &topic.failed_fetch_requests),
];

const OVER_ALL: [(&Name, Selector); 2] = [
    (&names::TOPIC_REPLICATION_BYTES_IN, |topic| &topic.replication_bytes_in),
    (&names::TOPIC_REPLICATION_BYTES_OUT, |topic| &topic.replication_bytes_out),
];

pub async fn write(metrics: &Metrics, pages: &mut Pages) -> Result<(), ReaderGone> {
    let topics = metrics.topics();
    let over_all = |of: Selector| {
        let live: u64 = topics.iter().map(|topic| of(topic).get()).sum();
        (live + of(&metrics.shared.retired).get()) as f64
    };
    for (name, of) in BY_TOPIC.into_iter().chain(OF_METRICS_REPORTER) {
        pages.total(name, over_all(of));
        for topic in &topics {
            let count = of(topic).get();
            if count > 0 {
                pages.sample(&[("topic", &topic.topic)], count as f64);
                pages.turn().await?;
            }
        }
    }
    for (name, of) in OVER_ALL {
        pages.fixed.single(name, over_all(of));
    }
    Ok(())
}
