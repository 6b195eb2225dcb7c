//! Reads the decimals of Kafka Connect's JSON without a schema, given the scale of their column.

use rows::{ConnectType, RowError, Value};

/// The setting `decimal.format`: what a string for a decimal column contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Decimals {
    #[default]
    Text,
    Base64,
    Auto,
}

impl Decimals {
    /// None if the value is not encoded.
    pub fn read(self, value: &Value<'_>, scale: i32) -> Result<Option<Value<'static>>, RowError> {
        let Value::String(text) = value else { return Ok(ConnectType::VariableDecimal.convert(value)) };
        if self == Decimals::Text || text == "Infinity" {
            return Ok(None);
        }
        let decoded = ConnectType::Decimal { precision: 38, scale }.convert(value);
        if self == Decimals::Auto && decoded.is_some() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(RowError(
                "a decimal is valid both as digits and as Base64; set decimal.format to text or base64"
                    .to_owned(),
            ));
        }
        Ok(decoded)
    }
}
