//! The result of a handler: typed (`Reply`), then encoded for the socket (`EncodedReply`).

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use protocol::header::response_header_version;
use protocol::{ApiKey, EncodeError, Encoder, ErrorTally, Message};

use crate::BoxFuture;

/// A handler's reply. The future that returns it is the *ordered part* of the request: the connection's next request is
/// dispatched when it is done. Work that may overlap with later requests belongs in `Later`.
pub enum Reply<T> {
    Now(T),
    /// The ordered part is done, and the rest only waits. Responses are still sent in request order.
    Later(BoxFuture<'static, Reply<T>>),
    /// The client expects no response: Produce with acks=0.
    Nothing,
    /// Closes the connection and logs the reason.
    Close(&'static str),
}

impl<T: 'static> Reply<T> {
    /// A deferred reply that always yields a response.
    pub fn later(response: impl Future<Output = T> + Send + 'static) -> Reply<T> {
        Reply::Later(Box::pin(async move { Reply::Now(response.await) }))
    }

    /// A deferred reply that may yield any kind of `Reply`.
    pub fn later_reply(reply: impl Future<Output = Reply<T>> + Send + 'static) -> Reply<T> {
        Reply::Later(Box::pin(reply))
    }
}

impl<T> From<T> for Reply<T> {
    fn from(response: T) -> Reply<T> {
        Reply::Now(response)
    }
}

/// An encoded response body, as returned by a forwarding handler.
#[derive(Clone, Debug, Default)]
pub struct Body {
    pub chunks: Vec<protocol::Chunk>,
    /// The error codes in the response, if the encoder counted them.
    pub errors: ErrorTally,
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Body {
        Body { chunks: vec![protocol::Chunk::Bytes(bytes)], errors: ErrorTally::default() }
    }
}

impl From<Encoder> for Body {
    fn from(mut out: Encoder) -> Body {
        let errors = out.take_errors();
        Body { chunks: out.into_chunks(), errors }
    }
}

/// A `Reply` after encoding.
pub enum EncodedReply {
    Now(Encoded),
    Later(BoxFuture<'static, EncodedReply>),
    Nothing,
    Close(String),
}

impl EncodedReply {
    pub(crate) fn unencodable(error: EncodeError) -> EncodedReply {
        EncodedReply::Close(format!("the response cannot be encoded: {error}"))
    }
}

/// A whole frame: length, header, body.
#[derive(Debug, Default)]
pub struct Encoded {
    pub(crate) chunks: VecDeque<host::Chunk>,
    /// The bytes held in memory, which excludes file regions.
    pub(crate) memory_bytes: usize,
    pub(crate) errors: ErrorTally,
}

impl Encoded {
    /// Header and body in one buffer, or None if the response contains a file region.
    pub(crate) fn into_payload(self) -> Option<Bytes> {
        let mut whole = BytesMut::with_capacity(self.memory_bytes);
        for chunk in self.chunks {
            let host::Chunk::Bytes(bytes) = chunk else { return None };
            whole.extend_from_slice(&bytes);
        }
        Some(whole.split_off(4).freeze())
    }
}

/// The API key, version and correlation id of the response to encode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addressed {
    pub(crate) key: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
}

impl Addressed {
    pub(crate) fn message<T: Message>(self, message: &T) -> Result<Encoded, EncodeError> {
        let mut out = self.start();
        message.encode(&mut out, self.version)?;
        Ok(framed(out))
    }

    pub(crate) fn body(self, body: Body) -> Encoded {
        let mut out = self.start();
        out.chunks(&body.chunks);
        Encoded { errors: body.errors, ..framed(out) }
    }

    fn start(self) -> Encoder {
        let mut out = start_frame();
        out.i32(self.correlation_id);
        if response_header_version(self.key, self.version) >= 1 {
            out.uvarint(0); // No tags.
        }
        out
    }
}

/// An encoder for [`framed`]. It reserves space for the length, so that a small frame is a single buffer.
pub(crate) fn start_frame() -> Encoder {
    let mut out = Encoder::with_capacity(256);
    out.i32(0);
    out
}

/// Writes the length into the first four bytes and converts regions to file regions.
pub(crate) fn framed(mut out: Encoder) -> Encoded {
    let length = i32::try_from(out.len() - 4).expect("a response is bounded by what its request may ask for");
    out.set_i32(0, length);
    let mut encoded =
        Encoded { errors: out.take_errors(), chunks: VecDeque::with_capacity(4), memory_bytes: 0 };
    out.for_each_chunk(|chunk| match chunk {
        protocol::Chunk::Bytes(bytes) => {
            encoded.memory_bytes += bytes.len();
            encoded.chunks.push_back(host::Chunk::Bytes(bytes));
        }
        protocol::Chunk::Region(region) => encoded.chunks.push_back(host::Chunk::File(file_region(&region))),
    });
    encoded
}

fn file_region(region: &protocol::Region) -> host::FileRegion {
    let file = region.source.downcast_ref::<host::File>().expect("only storage makes regions, of its files");
    host::FileRegion { file: file.clone(), position: region.position, length: region.length }
}
