//! Compares a whole key or header value with what the user has typed, or has pasted from a page.

use super::{HEX_PREFIX, parse_bytes};
use crate::messages::decode::{Decoded, hex, json};

/// The label that lists show before binary data.
const HEX_LABEL: &str = "hex ";

#[derive(Clone, Debug)]
pub(crate) struct Whole {
    /// The text itself, followed by the binary data that a page shows as this text.
    pub(crate) encodings: Vec<Vec<u8>>,
    /// The text, if it is a JSON value. It also matches other layouts, and data that a schema decodes to it.
    json: Option<String>,
}

impl Whole {
    pub(super) fn parse(text: &str) -> Result<Whole, String> {
        let mut encodings = vec![parse_bytes(text)?];
        encodings.extend(text.strip_prefix(HEX_LABEL).and_then(|digits| hex::parse(digits).ok()));
        let json = (!text.starts_with(HEX_PREFIX) && json::is_value(text)).then(|| text.to_owned());
        if let Some(number) = json.as_ref().and_then(|text| text.parse::<i64>().ok()) {
            encodings.push(number.to_be_bytes().into());
            encodings.extend(i32::try_from(number).ok().map(|number| number.to_be_bytes().to_vec()));
        }
        Ok(Whole { encodings, json })
    }

    /// Whether the text does not reveal the stored bytes, and therefore not the partition of a key.
    pub(crate) fn is_structured(&self) -> bool {
        self.json.as_ref().is_some_and(|text| text.trim_start().starts_with(['{', '[', '"']))
    }

    /// Sets `problem` if the bytes had to be compared without their schema.
    pub(super) fn matches<'a>(
        &self,
        bytes: Option<&[u8]>,
        decode: impl FnOnce() -> Decoded<'a>,
        problem: &mut Option<String>,
    ) -> bool {
        self.encodings.iter().any(|encoding| Some(encoding.as_slice()) == bytes)
            || self.json.as_ref().is_some_and(|wanted| {
                let mut decoded = decode();
                if problem.is_none() && self.is_structured() {
                    *problem = decoded.problem.take();
                }
                decoded.json().is_some_and(|found| json::is_same(found, wanted))
            })
    }
}
