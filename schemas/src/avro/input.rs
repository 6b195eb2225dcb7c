//! Reads the elements of Avro's binary encoding.

use crate::{PayloadError, PayloadProblem};

pub struct Input<'a> {
    rest: &'a [u8],
}

/// A part of an array or map.
pub struct Block {
    pub count: u64,
    /// The length of the remaining input after the block, if the writer gave the block's size.
    rest_after: Option<usize>,
}

impl<'a> Input<'a> {
    pub const INTEGER_TOO_LARGE: &'static str = "an integer is too large for its type";

    pub fn new(bytes: &'a [u8]) -> Input<'a> {
        Input { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn finish(&self) -> Result<(), PayloadError> {
        if self.rest.is_empty() { Ok(()) } else { Err(PayloadProblem::Trailing.into()) }
    }

    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], PayloadError> {
        self.rest.split_off(..length).ok_or_else(|| PayloadProblem::Truncated.into())
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(PayloadProblem::Truncated)?;
        self.rest = rest;
        Ok(*bytes)
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool, PayloadError> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(PayloadError::mismatch("a boolean is neither 0 nor 1")),
        }
    }

    #[inline]
    pub fn int(&mut self) -> Result<i32, PayloadError> {
        self.zigzag::<32>().map(|value| value as i32)
    }

    #[inline]
    pub fn long(&mut self) -> Result<i64, PayloadError> {
        self.zigzag::<64>()
    }

    /// Most lengths, counts and branches have one byte.
    #[inline(always)]
    fn zigzag<const BITS: usize>(&mut self) -> Result<i64, PayloadError> {
        let [first @ 0..0x80, rest @ ..] = self.rest else { return self.long_zigzag::<BITS>() };
        self.rest = rest;
        Ok(i64::from(first >> 1) ^ -i64::from(first & 1))
    }

    #[inline]
    fn long_zigzag<const BITS: usize>(&mut self) -> Result<i64, PayloadError> {
        let mut value = 0;
        for (at, byte) in self.rest.iter().enumerate() {
            if at == BITS / 7 && byte >> (BITS % 7) != 0 {
                return Err(PayloadError::mismatch(Self::INTEGER_TOO_LARGE));
            }
            value |= u64::from(byte & 0x7f) << (7 * at);
            if *byte < 0x80 {
                self.rest = &self.rest[at + 1..];
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        Err(PayloadProblem::Truncated.into())
    }

    #[inline]
    fn length(&mut self) -> Result<usize, PayloadError> {
        usize::try_from(self.long()?).map_err(|_| PayloadError::mismatch("a length is negative"))
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], PayloadError> {
        let length = self.length()?;
        self.take(length)
    }

    pub fn string(&mut self) -> Result<&'a str, PayloadError> {
        str::from_utf8(self.bytes()?).map_err(|_| not_utf8())
    }

    /// Faster than `string` for short ASCII text.
    #[inline(always)]
    pub(super) fn string_bytes(&mut self) -> Result<&'a [u8], PayloadError> {
        let bytes = self.bytes()?;
        if bytes.is_ascii() || str::from_utf8(bytes).is_ok() { Ok(bytes) } else { Err(not_utf8()) }
    }

    #[inline]
    pub fn symbol(&mut self, count: usize) -> Result<usize, PayloadError> {
        let index = usize::try_from(self.int()?).ok().filter(|index| *index < count);
        index.ok_or_else(|| PayloadError::mismatch("the enum has no symbol with this index"))
    }

    #[inline]
    pub fn branch<'b, T>(&mut self, branches: &'b [T]) -> Result<&'b T, PayloadError> {
        let branch = usize::try_from(self.int()?).ok().and_then(|index| branches.get(index));
        branch.ok_or_else(|| PayloadError::mismatch("the union has no branch with this index"))
    }

    /// Returns None after the last block. A negative count is followed by the size of its block.
    #[inline]
    pub fn start_block(&mut self) -> Result<Option<Block>, PayloadError> {
        let count = self.long()?;
        let mut rest_after = None;
        if count < 0 {
            let size = self.length()?;
            rest_after = Some(self.rest.len().checked_sub(size).ok_or(PayloadProblem::Truncated)?);
        }
        Ok((count != 0).then_some(Block { count: count.unsigned_abs(), rest_after }))
    }

    /// Readers that skip a field rely on the size, so it must be right.
    #[inline]
    pub fn end_block(&self, block: &Block) -> Result<(), PayloadError> {
        if block.rest_after.is_some_and(|length| length != self.rest.len()) {
            return Err(PayloadError::mismatch("the size of a block does not match its items"));
        }
        Ok(())
    }
}

fn not_utf8() -> PayloadError {
    PayloadError::mismatch("a string is not UTF-8")
}
