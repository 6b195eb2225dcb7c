//! Every message of Kafka 4.4.0: requests and responses of the broker and controller listeners, headers, and the
//! records of the internal logs. `build.rs` generates them from `schema/kafka-4.4.0.schema` and `schema/weir.schema`.
//!
//! Each message has a module with its structs (`messages::fetch_request::FetchTopic`); the message itself is also
//! reachable directly (`messages::FetchRequest`). Field names are Kafka's in snake case; defaults are Kafka's.
#![allow(clippy::all, unreachable_pub, unused_mut, unused_variables)] // Generated for machines: clarity is the generator's.

mod prelude {
    pub(super) use bytes::Bytes;

    pub(super) use crate::codec::{DecodeError, Decoder, EncodeError, Encoder, LogRecord, Message, Request};
    pub(super) use crate::{ApiKey, Records, Str, Uuid};
}
use prelude::*;

include!(concat!(env!("OUT_DIR"), "/messages.rs"));
