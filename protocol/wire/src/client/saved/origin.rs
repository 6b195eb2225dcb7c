//! The header that says where a saved record comes from.

use bytes::Bytes;
use protocol::batch::{Record, RecordHeader};
use protocol::{Str, Uuid};

/// The last header of a saved record.
pub const SAVED_HEADER: &str = "weir.saved";

/// Whether a saved record counted in the cluster that had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// It was written without a transaction, or its transaction was committed.
    Committed,
    Aborted,
    /// Its transaction had not ended.
    Open,
    /// Committed, but the primary has deleted this offset, so it may have had the record too.
    Unverified,
}

impl Status {
    pub const ALL: [Status; 4] = [Status::Committed, Status::Aborted, Status::Open, Status::Unverified];

    pub fn name(self) -> &'static str {
        match self {
            Status::Committed => "committed",
            Status::Aborted => "aborted",
            Status::Open => "open",
            Status::Unverified => "unverified",
        }
    }

    pub fn parse(name: &str) -> Option<Status> {
        Status::ALL.into_iter().find(|status| status.name() == name)
    }
}

/// The topic id, partition, leader epoch and offset identify a record in both clusters of a pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub topic: Str,
    pub partition: i32,
    pub offset: i64,
    pub status: Status,
    pub leader_epoch: i32,
    pub topic_id: Uuid,
}

impl Origin {
    pub fn to_header(&self, key: &'static str) -> RecordHeader {
        let Origin { topic, partition, offset, status, leader_epoch, topic_id } = self;
        let value = format!("{topic} {partition} {offset} {} {leader_epoch} {topic_id}", status.name());
        RecordHeader { key: Bytes::from_static(key.as_bytes()), value: Some(Bytes::from(value)) }
    }

    /// Reads only the last header, because the record's producer has chosen the others.
    pub fn of(record: &Record, key: &str) -> Option<Origin> {
        let header = record.headers.last().filter(|header| header.key == key.as_bytes())?;
        let mut words = std::str::from_utf8(header.value.as_deref()?).ok()?.split(' ');
        Some(Origin {
            topic: Str::from(words.next()?),
            partition: words.next()?.parse().ok()?,
            offset: words.next()?.parse().ok().filter(|offset| *offset < i64::MAX)?,
            status: Status::parse(words.next()?)?,
            leader_epoch: words.next()?.parse().ok()?,
            topic_id: words.next()?.parse().ok()?,
        })
    }
}
