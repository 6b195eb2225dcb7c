//! The zig-zag variable-length integers of records. They are read from a slice or from a window over a decompressor.
//!
//! A number takes at most 5 (32-bit) or 10 (64-bit) bytes. Bits beyond the type's width are an error here; Kafka's
//! readers drop them, each in its own way.

use super::BatchError;
use super::compression::Decompressor;
use crate::bounds::DECOMPRESS_WINDOW_BYTES;

/// The reason why a record cannot be read. It is a plain string, so that successful results stay in registers. The
/// [`Window`] stores decompression errors.
pub(super) type Malformed = &'static str;

/// The batch error for a failure to read record `index` from `source`.
#[cold]
pub(super) fn failure<S: Source>(source: &mut S, index: i32, what: Malformed) -> BatchError {
    source.decompress_error().unwrap_or(BatchError::Record { index, what })
}

const END: Malformed = "it is truncated";
const OVERLONG: Malformed = "a variable-length integer is too long";

/// A sequential source of bytes.
pub(super) trait Source {
    /// The next byte.
    fn byte(&mut self) -> Result<u8, Malformed>;
    fn skip(&mut self, count: usize) -> Result<(), Malformed>;
    /// The number of bytes consumed so far.
    fn position(&self) -> usize;
    fn at_end(&mut self) -> Result<bool, Malformed>;

    /// The decompression error that caused the last failure, if any.
    fn decompress_error(&mut self) -> Option<BatchError> {
        None
    }

    /// Numbers are decoded inline, because scanning is most of the cost of accepting small records.
    #[inline(always)]
    fn varint(&mut self) -> Result<i32, Malformed> {
        let raw = self.varint_raw(5)?;
        u32::try_from(raw).map_err(|_| OVERLONG).map(|raw| zigzag(u64::from(raw)) as i32)
    }

    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, Malformed> {
        Ok(zigzag(self.varint_raw(10)?))
    }

    /// An unsigned integer of at most `bytes_max` bytes.
    #[inline(always)]
    fn varint_raw(&mut self, bytes_max: u32) -> Result<u64, Malformed> {
        let first = self.byte()?;
        if first < 0x80 {
            return Ok(u64::from(first));
        }
        let second = self.byte()?;
        let low = u64::from(first & 0x7f) | u64::from(second & 0x7f) << 7;
        if second < 0x80 { Ok(low) } else { self.varint_rest(low, bytes_max) }
    }

    /// Reads the rest of an unsigned integer of at most `bytes_max` bytes, after its first two bytes. A call would
    /// force the source out of registers.
    #[inline(always)]
    fn varint_rest(&mut self, low: u64, bytes_max: u32) -> Result<u64, Malformed> {
        let mut value = low;
        for index in 2..bytes_max {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if index == 9 && bits > 1 {
                return Err(OVERLONG);
            }
            value |= bits << (7 * index);
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(OVERLONG)
    }
}

#[inline]
fn zigzag(raw: u64) -> i64 {
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

/// Bytes in memory.
pub(super) struct Slice<'a> {
    rest: &'a [u8],
    length: usize,
}

impl<'a> Slice<'a> {
    /// Starts reading at `position`.
    #[inline]
    pub(super) fn new(bytes: &'a [u8], position: usize) -> Self {
        Slice { rest: &bytes[position..], length: bytes.len() }
    }
}

impl Source for Slice<'_> {
    #[inline(always)]
    fn byte(&mut self) -> Result<u8, Malformed> {
        let (byte, rest) = self.rest.split_first().ok_or(END)?;
        self.rest = rest;
        Ok(*byte)
    }

    #[inline(always)]
    fn skip(&mut self, count: usize) -> Result<(), Malformed> {
        self.rest = self.rest.get(count..).ok_or(END)?;
        Ok(())
    }

    #[inline(always)]
    fn position(&self) -> usize {
        self.length - self.rest.len()
    }

    fn at_end(&mut self) -> Result<bool, Malformed> {
        Ok(self.rest.is_empty())
    }
}

/// A small sliding window over the output of a decompressor. Only [`Window::peek`] makes it grow.
pub(super) struct Window<'a> {
    reader: Decompressor<'a>,
    buffer: Vec<u8>,
    /// `buffer[start..end]` has not been consumed yet.
    start: usize,
    end: usize,
    /// Bytes that left the window before `buffer[0]`.
    before: usize,
    error: Option<BatchError>,
}

impl<'a> Window<'a> {
    pub(super) fn new(reader: Decompressor<'a>) -> Self {
        let buffer = vec![0; DECOMPRESS_WINDOW_BYTES];
        Window { reader, buffer, start: 0, end: 0, before: 0, error: None }
    }

    /// Refills the window. Returns false at the end of the input.
    fn refill(&mut self) -> Result<bool, Malformed> {
        assert_eq!(self.start, self.end, "bytes of the window would be lost");
        self.before += self.end;
        self.start = 0;
        self.end = 0;
        self.read_more()
    }

    /// Decompresses into the free end of the buffer. Returns false at the end of the input.
    fn read_more(&mut self) -> Result<bool, Malformed> {
        match self.reader.read(&mut self.buffer[self.end..]) {
            Ok(count) => {
                self.end += count;
                Ok(count > 0)
            }
            Err(error) => {
                self.error = Some(error);
                Err("it cannot be decompressed")
            }
        }
    }

    /// The next bytes, without consuming them: at least `count`, unless the input ends earlier.
    #[inline(always)]
    pub(super) fn peek(&mut self, count: usize) -> Result<&[u8], Malformed> {
        if self.end - self.start < count {
            self.fill_to(count)?;
        }
        Ok(&self.buffer[self.start..self.end])
    }

    /// Consumes bytes that [`Window::peek`] has returned.
    #[inline(always)]
    pub(super) fn consume(&mut self, count: usize) {
        self.start += count;
    }

    /// The buffer grows with the actual output, not with `count`, which a record only declares.
    fn fill_to(&mut self, count: usize) -> Result<(), Malformed> {
        self.buffer.copy_within(self.start..self.end, 0);
        self.before += self.start;
        self.end -= self.start;
        self.start = 0;
        while self.end < count {
            if self.end == self.buffer.len() {
                let added = self.end.min(count - self.end + DECOMPRESS_WINDOW_BYTES);
                self.buffer.reserve_exact(added);
                self.buffer.resize(self.end + added, 0);
            }
            if !self.read_more()? {
                break;
            }
        }
        Ok(())
    }
}

impl Source for Window<'_> {
    #[inline(always)]
    fn byte(&mut self) -> Result<u8, Malformed> {
        if self.start == self.end && !self.refill()? {
            return Err(END);
        }
        let byte = self.buffer[self.start];
        self.start += 1;
        Ok(byte)
    }

    fn skip(&mut self, count: usize) -> Result<(), Malformed> {
        let mut left = count;
        loop {
            let step = left.min(self.end - self.start);
            self.start += step;
            left -= step;
            if left == 0 {
                return Ok(());
            }
            if !self.refill()? {
                return Err(END);
            }
        }
    }

    fn position(&self) -> usize {
        self.before + self.start
    }

    fn at_end(&mut self) -> Result<bool, Malformed> {
        Ok(self.start == self.end && !self.refill()?)
    }

    fn decompress_error(&mut self) -> Option<BatchError> {
        self.error.take()
    }
}

/// Appends `value` as a zig-zag variable-length integer of 32 or 64 bits; the bytes are the same.
pub(super) fn put(out: &mut Vec<u8>, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)) as u64;
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

/// Bytes that [`put`] appends.
pub(super) fn len(value: i64) -> usize {
    let raw = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (raw | 1).leading_zeros() as usize).div_ceil(7)
}
