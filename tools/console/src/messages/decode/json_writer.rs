//! The output of the Avro and Protobuf decoders: JSON text with a limited size and depth.

use std::fmt::{Display, Write};

use super::{DecodeError, hex};

const DEPTH_MAX: usize = 64;
/// The output may be this many times as large as the input, plus `BYTES_MIN`, but at most `BYTES_MAX`.
const GROWTH_MAX: usize = 200;
const BYTES_MIN: usize = 64 << 10;
const BYTES_MAX: usize = 32 << 20;

/// Writes compact JSON and inserts the commas. Its limits also bound the time and the recursion of the decoders.
pub(super) struct JsonWriter {
    text: String,
    depth: usize,
    bytes_max: usize,
}

impl JsonWriter {
    pub(super) fn for_input(input: &[u8]) -> JsonWriter {
        let bytes_max = (BYTES_MIN + input.len() * GROWTH_MAX).min(BYTES_MAX);
        JsonWriter { text: String::new(), depth: 0, bytes_max }
    }

    pub(super) fn literal(&mut self, value: impl Display) -> Result<(), DecodeError> {
        if !matches!(self.text.as_bytes().last(), None | Some(b'{' | b'[' | b':')) {
            self.text.push(',');
        }
        write!(self, "{value}").map_err(|_| DecodeError::TooLarge)
    }

    pub(super) fn string(&mut self, text: &str) -> Result<(), DecodeError> {
        self.literal(serde_json::Value::from(text))
    }

    pub(super) fn utf8(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.string(str::from_utf8(bytes).map_err(|_| DecodeError::Mismatch("a string is not UTF-8"))?)
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        self.literal(format_args!("\"0x{}\"", hex::Digits(bytes)))
    }

    /// JSON has no numbers for NaN and infinity, so they become strings.
    pub(super) fn float(
        &mut self,
        value: impl Into<f64> + std::fmt::Debug + Copy,
    ) -> Result<(), DecodeError> {
        let text = format!("{value:?}");
        if value.into().is_finite() { self.literal(text) } else { self.string(&text) }
    }

    pub(super) fn name(&mut self, name: &str) -> Result<(), DecodeError> {
        self.string(name)?;
        self.text.push(':');
        Ok(())
    }

    pub(super) fn open(&mut self, bracket: char) -> Result<(), DecodeError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(DecodeError::TooDeep) } else { self.literal(bracket) }
    }

    pub(super) fn close(&mut self, bracket: char) -> Result<(), DecodeError> {
        self.depth -= 1;
        self.write_char(bracket).map_err(|_| DecodeError::TooLarge)
    }

    pub(super) fn finish(self) -> String {
        self.text
    }
}

impl Write for JsonWriter {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        if self.text.len() + text.len() > self.bytes_max {
            return Err(std::fmt::Error);
        }
        self.text.push_str(text);
        Ok(())
    }
}
