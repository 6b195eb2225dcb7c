//! Protobuf's binary encoding, for payloads and descriptors.

use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::{PayloadError, PayloadProblem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
    Group = 3,
    Fixed32 = 5,
}

const GROUP_END: u32 = 4;

/// A value as it is encoded.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    Varint(u64),
    Fixed64(u64),
    Delimited(&'a [u8]),
    /// The fields between the start and the end of a group.
    Group(&'a [u8]),
    Fixed32(u32),
}

impl<'a> Raw<'a> {
    /// The value of a field that a writer omitted.
    pub fn default_of(wire_type: WireType) -> Raw<'a> {
        match wire_type {
            WireType::Varint => Raw::Varint(0),
            WireType::Fixed64 => Raw::Fixed64(0),
            WireType::Delimited | WireType::Group => Raw::Delimited(&[]),
            WireType::Fixed32 => Raw::Fixed32(0),
        }
    }

    #[inline(always)]
    pub fn wire_type(self) -> WireType {
        match self {
            Raw::Varint(_) => WireType::Varint,
            Raw::Fixed64(_) => WireType::Fixed64,
            Raw::Delimited(_) => WireType::Delimited,
            Raw::Group(_) => WireType::Group,
            Raw::Fixed32(_) => WireType::Fixed32,
        }
    }

    /// Zero if the value has bytes instead.
    pub fn number(self) -> u64 {
        match self {
            Raw::Varint(number) | Raw::Fixed64(number) => number,
            Raw::Fixed32(number) => number.into(),
            Raw::Delimited(_) | Raw::Group(_) => 0,
        }
    }

    /// Empty if the value is a number.
    pub fn bytes(self) -> &'a [u8] {
        if let Raw::Delimited(bytes) | Raw::Group(bytes) = self { bytes } else { &[] }
    }

    pub(super) fn is_default(self) -> bool {
        self.number() == 0 && self.bytes().is_empty()
    }
}

/// The bytes that are left to read.
#[derive(Clone, Copy)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline(always)]
    pub fn varint(&mut self) -> Result<u64, PayloadError> {
        if let [first @ 0..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok((*first).into());
        }
        let (mut number, mut position) = (0, 0);
        while position < 10 {
            let Some(&byte) = self.0.get(position) else { return Err(PayloadProblem::Truncated.into()) };
            number |= u64::from(byte & 0x7f) << (7 * position);
            position += 1;
            if byte < 0x80 {
                self.0 = &self.0[position..];
                return Ok(number);
            }
        }
        Err(PayloadError::mismatch("a number has more than 10 bytes"))
    }

    #[inline(always)]
    fn array<const SIZE: usize>(&mut self) -> Result<[u8; SIZE], PayloadError> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(PayloadProblem::Truncated)?;
        self.0 = rest;
        Ok(*bytes)
    }

    /// Returns the number of the field and the bits of its wire type.
    #[inline(always)]
    pub(super) fn tag(&mut self) -> Result<(u32, u32), PayloadError> {
        match u32::try_from(self.varint()?) {
            Ok(tag @ 8..) => Ok((tag >> 3, tag & 7)),
            _ => Err(PayloadError::mismatch("a field has an invalid number")),
        }
    }

    /// Reads the value after a tag.
    #[inline(always)]
    pub(super) fn value(&mut self, number: u32, wire_type: u32) -> Result<Raw<'a>, PayloadError> {
        if wire_type == WireType::Group as u32 { self.group(number) } else { self.plain_value(wire_type) }
    }

    /// Reads a value that is not a group.
    #[inline(always)]
    pub fn plain_value(&mut self, wire_type: u32) -> Result<Raw<'a>, PayloadError> {
        match wire_type {
            0 => Ok(Raw::Varint(self.varint()?)),
            1 => Ok(Raw::Fixed64(u64::from_le_bytes(self.array()?))),
            2 => {
                let length = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
                let Some((bytes, rest)) = self.0.split_at_checked(length) else {
                    return Err(PayloadProblem::Truncated.into());
                };
                self.0 = rest;
                Ok(Raw::Delimited(bytes))
            }
            5 => Ok(Raw::Fixed32(u32::from_le_bytes(self.array()?))),
            _ => Err(PayloadError::mismatch("a field has an invalid wire type")),
        }
    }

    #[cold]
    fn group(&mut self, number: u32) -> Result<Raw<'a>, PayloadError> {
        let (start, mut open, mut depth) = (self.0, [number; PAYLOAD_DEPTH_MAX], 0);
        loop {
            let length = start.len() - self.0.len();
            let (number, wire_type) = self.tag()?;
            if wire_type == WireType::Group as u32 {
                depth += 1;
                *open.get_mut(depth).ok_or(PayloadProblem::TooDeep)? = number;
            } else if wire_type != GROUP_END {
                self.plain_value(wire_type)?;
            } else if number != open[depth] {
                return Err(PayloadError::mismatch("a group ends with another number than it starts with"));
            } else if depth == 0 {
                return Ok(Raw::Group(&start[..length]));
            } else {
                depth -= 1;
            }
        }
    }

    pub fn field(&mut self) -> Result<(u32, Raw<'a>), PayloadError> {
        let (number, wire_type) = self.tag()?;
        Ok((number, self.value(number, wire_type)?))
    }
}

#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
    }

    /// Writes a value without a tag, as packed fields do.
    pub(super) fn value(&mut self, value: Raw) {
        match value {
            Raw::Varint(number) => self.varint(number),
            Raw::Fixed64(number) => self.0.extend(number.to_le_bytes()),
            Raw::Fixed32(number) => self.0.extend(number.to_le_bytes()),
            Raw::Group(bytes) => self.0.extend(bytes),
            Raw::Delimited(bytes) => {
                self.varint(bytes.len() as u64);
                self.0.extend(bytes);
            }
        }
    }

    pub(super) fn field(&mut self, number: u32, value: Raw) {
        self.varint(u64::from(number) << 3 | value.wire_type() as u64);
        self.value(value);
        if let Raw::Group(_) = value {
            self.varint(u64::from(number) << 3 | u64::from(GROUP_END));
        }
    }

    pub(super) fn integer(&mut self, number: u32, value: impl Into<i64>) {
        self.field(number, Raw::Varint(value.into().cast_unsigned()));
    }

    pub(super) fn string(&mut self, number: u32, text: &str) {
        self.field(number, Raw::Delimited(text.as_bytes()));
    }

    pub(super) fn message(&mut self, number: u32, write: impl FnOnce(&mut Writer)) {
        let mut inner = Writer::default();
        write(&mut inner);
        self.field(number, Raw::Delimited(&inner.0));
    }

    /// Omits the field if it has its default value, as proto3 does.
    pub(super) fn unless_default(&mut self, number: u32, value: Raw) {
        if !value.is_default() {
            self.field(number, value);
        }
    }
}

pub fn from_zigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

pub(super) fn to_zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63).cast_unsigned()
}
