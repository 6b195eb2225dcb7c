//! Reading Kafka's primitive types from a frame.

use bytes::Bytes;

use crate::bounds::{
    ARRAY_RESERVE_BYTES_MAX, DECODED_BYTES_MAX, REQUEST_ARRAY_ELEMENTS_MAX, REQUEST_TAGGED_FIELDS_MAX,
    STRING_BYTES_MAX, TAGGED_FIELDS_MAX,
};
use crate::{Records, Str, Uuid};

/// The reason why a message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the message ends {missing} bytes too early")]
    TooShort { missing: usize },
    #[error("invalid length {0}")]
    BadLength(i64),
    #[error("a non-nullable field is null")]
    Null,
    #[error("a string is not UTF-8")]
    NotUtf8,
    #[error("a variable-length integer is too long")]
    BadVarint,
    #[error("the decoded message would exceed the memory limit for one frame")]
    TooMuchMemory,
    #[error("an array has {0} elements; the limit is {REQUEST_ARRAY_ELEMENTS_MAX}")]
    TooManyElements(usize),
    #[error("a struct has {0} tagged fields; the limit is {REQUEST_TAGGED_FIELDS_MAX}")]
    TooManyTags(usize),
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    #[error("{0} bytes are left over after the message")]
    LeftOver(usize),
    #[error("unknown {what} {value}")]
    Unknown { what: &'static str, value: i64 },
}

/// A position in a frame. Cloning is cheap; the frame is shared.
///
/// `budget_bytes` is the remaining memory for array elements. An empty string takes one byte on the wire and 32 in
/// memory, and a frame full of them must not use 32 times its size.
#[derive(Clone, Debug)]
pub struct Decoder {
    rest: Bytes,
    budget_bytes: usize,
    is_request: bool,
}

/// Reads the payload of a tag; false if it does not know that tag, and has read nothing.
type TaggedField<'a> = dyn FnMut(u32, &mut Decoder) -> Result<bool, DecodeError> + 'a;

impl Decoder {
    pub fn new(frame: Bytes) -> Decoder {
        Decoder { rest: frame, budget_bytes: DECODED_BYTES_MAX, is_request: false }
    }

    /// A decoder that also enforces Kafka's limits on arrays and tagged fields. Responses and stored data are exempt,
    /// because their size depends on the cluster, and a node must be able to read everything that it wrote.
    pub fn for_request(frame: Bytes) -> Decoder {
        Decoder { is_request: true, ..Decoder::new(frame) }
    }

    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Everything that has not been read.
    pub fn into_rest(self) -> Bytes {
        self.rest
    }

    /// Fails unless everything has been read.
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(DecodeError::LeftOver(self.rest.len())) }
    }

    /// The next `length` bytes, as a slice of the frame.
    pub fn take(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        if length > self.rest.len() {
            return Err(DecodeError::TooShort { missing: length - self.rest.len() });
        }
        Ok(self.rest.split_to(length))
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let Some(head) = self.rest.first_chunk::<N>().copied() else {
            return Err(DecodeError::TooShort { missing: N - self.rest.len() });
        };
        bytes::Buf::advance(&mut self.rest, N);
        Ok(head)
    }

    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        Ok(i8::from_be_bytes(self.fixed()?))
    }

    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        Ok(i16::from_be_bytes(self.fixed()?))
    }

    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        Ok(u16::from_be_bytes(self.fixed()?))
    }

    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        Ok(i32::from_be_bytes(self.fixed()?))
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        Ok(u32::from_be_bytes(self.fixed()?))
    }

    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        Ok(i64::from_be_bytes(self.fixed()?))
    }

    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        Ok(f64::from_be_bytes(self.fixed()?))
    }

    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid(u128::from_be_bytes(self.fixed()?)))
    }

    /// An unsigned LEB128 integer of at most 32 bits.
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in (0..35).step_by(7) {
            let byte = self.i8()? as u8;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                return Err(DecodeError::BadVarint);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::BadVarint)
    }

    /// The length of a string, bytes or array that follows; None for null.
    fn length(&mut self, flexible: bool, short: bool) -> Result<Option<usize>, DecodeError> {
        let length = match (flexible, short) {
            (true, _) => i64::from(self.uvarint()?) - 1,
            (false, true) => i64::from(self.i16()?),
            (false, false) => i64::from(self.i32()?),
        };
        match length {
            -1 => Ok(None),
            n if n < -1 => Err(DecodeError::BadLength(n)),
            n if n as usize > self.rest.len() => {
                Err(DecodeError::TooShort { missing: n as usize - self.rest.len() })
            }
            n => Ok(Some(n as usize)),
        }
    }

    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<Str>, DecodeError> {
        match self.length(flexible, true)? {
            None => Ok(None),
            Some(n) if n > STRING_BYTES_MAX => Err(DecodeError::BadLength(n as i64)),
            Some(n) => Str::from_utf8(self.take(n)?).map(Some).ok_or(DecodeError::NotUtf8),
        }
    }

    pub fn string(&mut self, flexible: bool) -> Result<Str, DecodeError> {
        self.nullable_string(flexible)?.ok_or(DecodeError::Null)
    }

    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        self.length(flexible, false)?.map(|n| self.take(n)).transpose()
    }

    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes, DecodeError> {
        self.nullable_bytes(flexible)?.ok_or(DecodeError::Null)
    }

    pub fn nullable_records(&mut self, flexible: bool) -> Result<Option<Records>, DecodeError> {
        Ok(self.nullable_bytes(flexible)?.map(Records::from))
    }

    pub fn records(&mut self, flexible: bool) -> Result<Records, DecodeError> {
        self.nullable_records(flexible)?.ok_or(DecodeError::Null)
    }

    /// Reads the length of an array, or None for null. Each element takes at least `element_bytes_min` on the wire and
    /// `element_memory_bytes` in memory. The length is rejected if the frame cannot hold that many elements.
    fn count(
        &mut self,
        flexible: bool,
        element_bytes_min: usize,
        element_memory_bytes: usize,
    ) -> Result<Option<usize>, DecodeError> {
        let count = match if flexible { i64::from(self.uvarint()?) - 1 } else { i64::from(self.i32()?) } {
            -1 => return Ok(None),
            n if n < -1 => return Err(DecodeError::BadLength(n)),
            n => n as usize,
        };
        let needed = count.saturating_mul(element_bytes_min.max(1));
        if needed > self.rest.len() {
            return Err(DecodeError::TooShort { missing: needed - self.rest.len() });
        }
        if self.is_request && count > REQUEST_ARRAY_ELEMENTS_MAX {
            return Err(DecodeError::TooManyElements(count));
        }
        let memory = count.saturating_mul(element_memory_bytes);
        self.budget_bytes = self.budget_bytes.checked_sub(memory).ok_or(DecodeError::TooMuchMemory)?;
        Ok(Some(count))
    }

    /// An array whose elements take at least `element_bytes_min` on the wire.
    ///
    /// Memory is reserved in steps, so a small frame cannot cause a large allocation. This function is instantiated for
    /// hundreds of structs, so its non-generic part is in `count`.
    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        element_bytes_min: usize,
        mut element: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.count(flexible, element_bytes_min, size_of::<T>())? else { return Ok(None) };
        let mut items = Vec::with_capacity(count.min(ARRAY_RESERVE_BYTES_MAX / size_of::<T>().max(1)));
        for _ in 0..count {
            items.push(element(self)?);
        }
        Ok(Some(items))
    }

    pub fn array<T>(
        &mut self,
        flexible: bool,
        element_bytes_min: usize,
        element: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(flexible, element_bytes_min, element)?.ok_or(DecodeError::Null)
    }

    /// A struct that may be null: one byte, -1 for null and 1 otherwise.
    pub fn nullable_struct<T>(
        &mut self,
        decode: impl FnOnce(&mut Decoder) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, DecodeError> {
        if self.i8()? < 0 { Ok(None) } else { decode(self).map(Some) }
    }

    /// Reads the tagged fields at the end of a struct. `field` reads the payload of a known tag and returns true. Other
    /// tags are skipped. As in Kafka, tags may be in any order, and the last duplicate wins.
    pub fn tagged(&mut self, field: &mut TaggedField<'_>) -> Result<(), DecodeError> {
        self.each_tag(field, &mut |_, _| Ok(()))
    }

    /// Like `tagged`, but returns the unknown tags with their payloads.
    pub fn tagged_keeping(&mut self, field: &mut TaggedField<'_>) -> Result<Vec<(u32, Bytes)>, DecodeError> {
        let mut unknown = Vec::new();
        self.each_tag(field, &mut |tag, payload| {
            if unknown.len() == TAGGED_FIELDS_MAX {
                return Err(DecodeError::TooMuchMemory);
            }
            unknown.push((tag, payload));
            Ok(())
        })?;
        Ok(unknown)
    }

    /// Skips the tagged fields of a struct that defines no tags.
    pub fn skip_tags(&mut self) -> Result<(), DecodeError> {
        self.tagged(&mut |_, _| Ok(false))
    }

    /// Like `skip_tags`, but returns all tags with their payloads.
    pub fn unknown_tags(&mut self) -> Result<Vec<(u32, Bytes)>, DecodeError> {
        self.tagged_keeping(&mut |_, _| Ok(false))
    }

    fn each_tag(
        &mut self,
        field: &mut TaggedField<'_>,
        unknown: &mut dyn FnMut(u32, Bytes) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.uvarint()? as usize;
        if self.is_request && count > REQUEST_TAGGED_FIELDS_MAX {
            return Err(DecodeError::TooManyTags(count));
        }
        for _ in 0..count {
            let tag = self.uvarint()?;
            let size = self.uvarint()? as usize;
            let mut inner = Decoder { rest: self.take(size)?, ..*self };
            if field(tag, &mut inner)? {
                inner.finish()?;
            } else {
                unknown(tag, inner.rest)?;
            }
            self.budget_bytes = inner.budget_bytes;
        }
        Ok(())
    }
}
