//! Reads the primitive values that Avro and Protobuf have in common.

use super::DecodeError;

/// The unread bytes of a message.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn take(&mut self, length: impl TryInto<usize>) -> Result<&'a [u8], DecodeError> {
        let taken = length.try_into().ok().and_then(|length| self.0.split_off(..length));
        taken.ok_or(DecodeError::Mismatch("a field is longer than the message"))
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    pub(super) fn varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::Mismatch("a number has more than 64 bits"))
    }

    pub(super) fn zigzag(&mut self) -> Result<i64, DecodeError> {
        self.varint().map(from_zigzag)
    }

    /// Reads an index and returns that item.
    pub(super) fn choose<'b, T>(&mut self, items: &'b [T]) -> Result<&'b T, DecodeError> {
        let item = usize::try_from(self.zigzag()?).ok().and_then(|index| items.get(index));
        item.ok_or(DecodeError::Mismatch("an index is out of range"))
    }
}

pub(super) fn from_zigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}
