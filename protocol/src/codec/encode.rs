//! Writing Kafka's primitive types as chunks.

use bytes::Bytes;

use crate::{Chunk, Records, Str, Uuid};

/// A payload of at least this size is passed on as a chunk of its own; a smaller one is cheaper to copy.
const SHARED_BYTES_MIN: usize = 1 << 10;

/// The reason why a message cannot be encoded in a version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    #[error("{field} is set, but version {version} does not support it")]
    NotInVersion { field: &'static str, version: i16 },
    #[error("{field} is null, but version {version} does not allow that")]
    Null { field: &'static str, version: i16 },
    #[error("a string, array or payload of length {0} is too long for its length field")]
    TooLong(usize),
}

/// Collects small fields in one buffer and keeps large payloads as separate chunks.
#[derive(Debug, Default)]
pub struct Encoder {
    buffer: Vec<u8>,
    /// Each with the number of bytes in `buffer` that precede it.
    payloads: Vec<(usize, Chunk)>,
    payload_bytes: u64,
    errors: ErrorTally,
}

/// The error codes of one message: how often each was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorTally {
    /// The number of fields with code 0.
    pub none: u32,
    /// The counts of the other codes. Usually empty.
    pub others: Vec<(i16, u32)>,
}

impl ErrorTally {
    fn add(&mut self, code: i16) {
        if code == 0 {
            self.none += 1;
        } else if let Some((_, count)) = self.others.iter_mut().find(|(known, _)| *known == code) {
            *count += 1;
        } else {
            self.others.push((code, 1));
        }
    }
}

impl Encoder {
    pub fn new() -> Encoder {
        Encoder::default()
    }

    /// An encoder whose buffer takes `capacity` bytes without growing.
    pub fn with_capacity(capacity: usize) -> Encoder {
        Encoder { buffer: Vec::with_capacity(capacity), ..Encoder::default() }
    }

    /// Bytes written so far, file regions included.
    pub fn len(&self) -> u64 {
        self.payload_bytes + self.buffer.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Passes the chunks to `take`, in order.
    pub fn for_each_chunk(self, mut take: impl FnMut(Chunk)) {
        let mut rest = Bytes::from(self.buffer);
        let mut taken_bytes = 0;
        for (position, payload) in self.payloads {
            if position > taken_bytes {
                take(Chunk::Bytes(rest.split_to(position - taken_bytes)));
                taken_bytes = position;
            }
            take(payload);
        }
        if !rest.is_empty() {
            take(Chunk::Bytes(rest));
        }
    }

    pub fn into_chunks(self) -> Vec<Chunk> {
        let mut chunks = Vec::new();
        self.for_each_chunk(|chunk| chunks.push(chunk));
        chunks
    }

    /// Returns all bytes in one buffer, or None if the chunks include a file region.
    pub fn into_bytes(self) -> Option<Bytes> {
        if self.payloads.is_empty() {
            return Some(Bytes::from(self.buffer));
        }
        Records::from(self.into_chunks()).to_bytes()
    }

    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Replaces a field of a header, such as the length of a frame. No payload may precede it.
    pub fn set_i32(&mut self, position: usize, value: i32) {
        self.buffer[position..position + 4].copy_from_slice(&value.to_be_bytes());
    }

    /// Appends a payload without a length; large ones are shared, not copied.
    pub fn shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            return self.raw(bytes);
        }
        self.chunk(Chunk::Bytes(bytes.clone()));
    }

    fn chunk(&mut self, chunk: Chunk) {
        self.payload_bytes += chunk.len();
        self.payloads.push((self.buffer.len(), chunk));
    }

    /// Appends chunks without a length.
    pub fn chunks(&mut self, chunks: &[Chunk]) {
        for chunk in chunks {
            match chunk {
                Chunk::Bytes(bytes) => self.shared(bytes),
                region => self.chunk(region.clone()),
            }
        }
    }

    pub fn bool(&mut self, value: bool) {
        self.buffer.push(u8::from(value));
    }

    pub fn i8(&mut self, value: i8) {
        self.raw(&value.to_be_bytes());
    }

    pub fn i16(&mut self, value: i16) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes an error code and counts it.
    pub fn error_code(&mut self, value: i16) {
        self.errors.add(value);
        self.i16(value);
    }

    /// Returns the error codes written so far and resets the counts.
    pub fn take_errors(&mut self) -> ErrorTally {
        std::mem::take(&mut self.errors)
    }

    pub fn u16(&mut self, value: u16) {
        self.raw(&value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.raw(&value.to_be_bytes());
    }

    pub fn u32(&mut self, value: u32) {
        self.raw(&value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.raw(&value.to_be_bytes());
    }

    pub fn f64(&mut self, value: f64) {
        self.raw(&value.to_be_bytes());
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.raw(&value.0.to_be_bytes());
    }

    /// An unsigned LEB128 integer.
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buffer.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.buffer.push(value as u8);
    }

    fn compact_length(&mut self, length: usize) -> Result<(), EncodeError> {
        let length = u32::try_from(length)
            .ok()
            .filter(|n| *n < i32::MAX as u32)
            .ok_or(EncodeError::TooLong(length))?;
        self.uvarint(length + 1);
        Ok(())
    }

    fn wide_length(&mut self, length: usize, flexible: bool) -> Result<(), EncodeError> {
        if flexible {
            return self.compact_length(length);
        }
        self.i32(i32::try_from(length).map_err(|_| EncodeError::TooLong(length))?);
        Ok(())
    }

    fn wide_null(&mut self, flexible: bool) {
        if flexible { self.uvarint(0) } else { self.i32(-1) }
    }

    pub fn string(&mut self, value: &Str, flexible: bool) -> Result<(), EncodeError> {
        let short = i16::try_from(value.len()).map_err(|_| EncodeError::TooLong(value.len()))?;
        if flexible {
            self.compact_length(value.len())?
        } else {
            self.i16(short)
        }
        self.raw(value.as_bytes());
        Ok(())
    }

    pub fn nullable_string(&mut self, value: Option<&Str>, flexible: bool) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.string(value, flexible)?,
            None if flexible => self.uvarint(0),
            None => self.i16(-1),
        }
        Ok(())
    }

    pub fn bytes(&mut self, value: &Bytes, flexible: bool) -> Result<(), EncodeError> {
        self.wide_length(value.len(), flexible)?;
        self.shared(value);
        Ok(())
    }

    pub fn nullable_bytes(&mut self, value: Option<&Bytes>, flexible: bool) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.bytes(value, flexible)?,
            None => self.wide_null(flexible),
        }
        Ok(())
    }

    pub fn records(&mut self, value: &Records, flexible: bool) -> Result<(), EncodeError> {
        let length = usize::try_from(value.len()).map_err(|_| EncodeError::TooLong(usize::MAX))?;
        self.wide_length(length, flexible)?;
        self.chunks(value.chunks());
        Ok(())
    }

    pub fn nullable_records(&mut self, value: Option<&Records>, flexible: bool) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.records(value, flexible)?,
            None => self.wide_null(flexible),
        }
        Ok(())
    }

    pub fn array<T>(
        &mut self,
        items: &[T],
        flexible: bool,
        mut element: impl FnMut(&mut Encoder, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.wide_length(items.len(), flexible)?;
        for item in items {
            element(self, item)?;
        }
        Ok(())
    }

    pub fn nullable_array<T>(
        &mut self,
        items: Option<&[T]>,
        flexible: bool,
        element: impl FnMut(&mut Encoder, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        match items {
            Some(items) => self.array(items, flexible, element),
            None => {
                self.wide_null(flexible);
                Ok(())
            }
        }
    }

    /// A struct that may be null: -1, or 1 and the struct.
    pub fn nullable_struct<T>(
        &mut self,
        value: Option<&T>,
        encode: impl FnOnce(&mut Encoder, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => {
                self.i8(1);
                encode(self, value)
            }
            None => {
                self.i8(-1);
                Ok(())
            }
        }
    }

    /// Writes a tagged field. Its error codes are not counted.
    pub fn tagged(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Encoder) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.uvarint(tag);
        let position = self.buffer.len();
        let before = self.len();
        let errors = self.take_errors();
        write(self)?;
        self.errors = errors;
        self.insert_size(position, self.len() - before)
    }

    /// Puts the size of a field in front of it.
    fn insert_size(&mut self, position: usize, size: u64) -> Result<(), EncodeError> {
        let end = self.buffer.len();
        self.uvarint(u32::try_from(size).map_err(|_| EncodeError::TooLong(usize::MAX))?);
        let size_bytes = self.buffer.len() - end;
        self.buffer[position..].rotate_right(size_bytes);
        // The tag separates earlier payloads from the field.
        for (at, _) in self.payloads.iter_mut().rev().take_while(|(at, _)| *at >= position) {
            *at += size_bytes;
        }
        Ok(())
    }
}
