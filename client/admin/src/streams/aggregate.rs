//! Unpacks the aggregates of the Kinesis Producer Library (KPL): four magic bytes, a Protobuf message, and its MD5.

use bytes::Bytes;
use md5::{Digest, Md5};
use schemas::protobuf::{Raw, Reader};

const MAGIC: [u8; 4] = [0xf3, 0x89, 0x9a, 0xc2];
const DIGEST_BYTES: usize = 16;
/// KPL's default size of 50 KiB gives fewer than 9,000.
const FIELDS_MAX: usize = 200_000;
const KEY_BYTES_MAX: usize = 4 * super::KEY_CHARS_MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRecord {
    pub key: Bytes,
    pub data: Bytes,
}

/// With their numbers. An aggregate has only integers and bytes.
fn fields(message: &[u8]) -> Option<Vec<(u64, Raw<'_>)>> {
    let mut reader = Reader(message);
    let mut found = Vec::new();
    while !reader.0.is_empty() {
        let tag = reader.varint().ok().filter(|tag| matches!(tag & 7, 0 | 2) && found.len() < FIELDS_MAX)?;
        found.push((tag >> 3, reader.plain_value(tag as u32 & 7).ok()?));
    }
    Some(found)
}

/// None unless the value is an intact aggregate with at least one record.
pub fn unpack(value: &Bytes) -> Option<Vec<UserRecord>> {
    let (message, digest) = value.strip_prefix(&MAGIC)?.split_last_chunk::<DIGEST_BYTES>()?;
    (Md5::digest(message)[..] == digest[..]).then_some(())?;
    let (mut keys, mut records) = (Vec::new(), Vec::new());
    for field in fields(message)? {
        match field {
            (1, Raw::Delimited(key)) => keys.push(value.slice_ref(key)),
            (3, Raw::Delimited(record)) => records.push(record),
            _ => {}
        }
    }
    let read = |record| {
        let (mut key, mut data) = (None, None);
        for field in fields(record)? {
            match field {
                (1, Raw::Varint(index)) => key = keys.get(usize::try_from(index).ok()?).cloned(),
                (3, Raw::Delimited(bytes)) => data = Some(value.slice_ref(bytes)),
                _ => {}
            }
        }
        Some(UserRecord { key: key.filter(|key| key.len() <= KEY_BYTES_MAX)?, data: data? })
    };
    records.into_iter().map(read).collect::<Option<Vec<_>>>().filter(|records| !records.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: &[u8] = b"\x0a\x01a\x0a\x01b\x1a\x05\x08\x01\x1a\x01x\x1a\x04\x08\x00\x1a\x00";

    fn packed(message: &[u8]) -> Bytes {
        [&MAGIC, message, &Md5::digest(message)[..]].concat().into()
    }

    #[test]
    fn only_an_intact_aggregate_has_records() {
        let record =
            |key: &'static str, data: &'static str| UserRecord { key: key.into(), data: data.into() };
        assert_eq!(unpack(&packed(MESSAGE)), Some(vec![record("b", "x"), record("a", "")]));
        for length in 0..packed(MESSAGE).len() {
            assert_eq!(unpack(&packed(MESSAGE).slice(..length)), None);
        }
    }

    #[test]
    fn no_changed_byte_gives_more_records() {
        for (at, byte) in (0..MESSAGE.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let changed = [&MESSAGE[..at], &[byte], &MESSAGE[at + 1..]].concat();
            assert!(unpack(&packed(&changed)).is_none_or(|records| records.len() <= 2));
        }
    }
}
