//! Shows an aggregate of the Kinesis Producer Library (KPL) as a JSON array of its records.

use admin::streams::aggregate::{UserRecord, unpack};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use schemas::{JsonWriter, PayloadError};

use super::{Decoded, Format, detect};

/// None unless the value is an intact aggregate.
pub(super) fn decode(value: &Bytes) -> Option<Result<Decoded<'static>, String>> {
    Some(match to_json(value, &unpack(value)?) {
        Ok(json) => Ok(Decoded::converted(value, Format::Converted("KPL aggregate"), json)),
        Err(error) => Err(format!("Not decoded as a KPL aggregate: {error}.")),
    })
}

fn to_json(value: &[u8], records: &[UserRecord]) -> Result<String, PayloadError> {
    // Records can share a key, so the output needs a limit.
    let mut out = JsonWriter::for_input(value);
    out.open('[')?;
    for record in records {
        out.open('{')?;
        for (name, bytes) in [("key", &record.key), ("value", &record.data)] {
            out.name(name)?;
            match (detect(bytes), str::from_utf8(bytes)) {
                (Format::Json, Ok(json)) => out.literal(json)?,
                (Format::Text | Format::Empty, Ok(text)) => out.string(text)?,
                _ => out.literal(format_args!("{{\"base64\":\"{}\"}}", STANDARD.encode(bytes)))?,
            }
        }
        out.close('}')?;
    }
    out.close(']')?;
    Ok(out.finish())
}
