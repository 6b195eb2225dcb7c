//! Reads the origin of a dead letter from the headers that share groups and common frameworks add.

use protocol::batch::{Record, RecordHeader};

/// The headers of one kind of dead letter.
struct Convention {
    /// All its headers start with this.
    prefix: &'static str,
    /// Follows the prefix in the headers `topic`, `partition` and `offset`.
    infix: &'static str,
    has_binary_numbers: bool,
}

const SHARE_GROUP_PREFIX: &str = "__dlq.errors.";
const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Share groups, Kafka Connect, Kafka Streams, Quarkus and Spring.
const CONVENTIONS: [Convention; 5] = [
    Convention { prefix: SHARE_GROUP_PREFIX, infix: "", has_binary_numbers: false },
    Convention { prefix: "__connect.errors.", infix: "", has_binary_numbers: false },
    Convention { prefix: "__streams.errors.", infix: "", has_binary_numbers: false },
    Convention { prefix: "dead-letter-", infix: "", has_binary_numbers: false },
    Convention { prefix: "kafka_dlt-", infix: "original-", has_binary_numbers: true },
];

/// Where a message was before it became a dead letter.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) topic: String,
    pub(crate) partition: Option<i32>,
    pub(crate) offset: Option<i64>,
    /// Whether the dead letter only points to the message. By default, share groups do not copy the key and value.
    pub(crate) is_pointer: bool,
}

impl Origin {
    pub(crate) fn of(record: &Record) -> Option<Origin> {
        CONVENTIONS.iter().find_map(|convention| {
            let topic =
                convention.header(record, "topic").filter(|name| name.len() <= TOPIC_NAME_BYTES_MAX)?;
            let has_content = record.key.iter().chain(&record.value).any(|bytes| !bytes.is_empty());
            Some(Origin {
                topic: str::from_utf8(topic).ok()?.to_owned(),
                partition: convention.number(record, "partition").and_then(|number| number.try_into().ok()),
                offset: convention.number(record, "offset"),
                is_pointer: convention.prefix == SHARE_GROUP_PREFIX && !has_content,
            })
        })
    }
}

impl Convention {
    /// A message that failed several times may repeat a header. The last one is the newest.
    fn header<'a>(&self, record: &'a Record, name: &str) -> Option<&'a [u8]> {
        let name = format!("{}{}{name}", self.prefix, self.infix);
        record.headers.iter().rfind(|header| header.key == name)?.value.as_deref()
    }

    fn number(&self, record: &Record, name: &str) -> Option<i64> {
        let bytes = self.header(record, name)?;
        match self.has_binary_numbers {
            true => super::decode::big_endian(bytes),
            false => str::from_utf8(bytes).ok()?.parse().ok(),
        }
    }
}

pub(super) fn is_dead_letter_header(header: &RecordHeader) -> bool {
    CONVENTIONS.iter().any(|convention| header.key.starts_with(convention.prefix.as_bytes()))
}

#[cfg(test)]
mod tests {
    use protocol::ids::Offset;

    use super::*;
    use crate::messages::filter::parse_header;

    fn origin(headers: &str, value: Option<&'static str>) -> Option<Origin> {
        let headers = headers.split(' ').map(|text| parse_header(text).unwrap()).collect();
        let value = value.map(Into::into);
        Origin::of(&Record { offset: Offset(0), timestamp: 0, sequence: -1, key: None, value, headers })
    }

    #[test]
    fn the_origin_is_read_from_text_and_binary_headers() {
        let expected =
            |is_pointer| Some(Origin { topic: "t".into(), partition: Some(1024), offset: None, is_pointer });
        let share = "__dlq.errors.topic=older __dlq.errors.topic=t __dlq.errors.partition=1024";
        assert_eq!((origin(share, Some("v")), origin(share, None)), (expected(false), expected(true)));
        let spring = "kafka_dlt-original-topic=t kafka_dlt-original-partition=hex:00000400";
        assert_eq!((origin(spring, None), origin("topic=t", None)), (expected(false), None));
    }
}
