//! The message indexes of Protobuf. If a header carries the schema id of a record, it also carries them.

use schemas::Format;

/// Splits an encoded payload into its message indexes and the rest. Other formats have no indexes.
pub fn split_indexes(format: Format, payload: &[u8]) -> (&[u8], &[u8]) {
    payload.split_at(if format == Format::Protobuf { indexes_bytes(payload) } else { 0 })
}

/// The size of the message indexes in front of a Protobuf payload: a count and that many numbers, as zigzag varints.
/// The count has one byte, because messages are nested at most 32 levels deep.
fn indexes_bytes(payload: &[u8]) -> usize {
    let count = payload.first().map_or(0, |count| usize::from(count / 2));
    let mut ends = payload.iter().enumerate().filter(|(_, byte)| **byte < 0x80);
    ends.nth(count).map_or(0, |(at, _)| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_indexes_end_after_their_count_of_numbers() {
        for (payload, bytes) in [(&b"\0\x08\x07"[..], 1), (b"\x02\x02\x08", 2), (b"\x04\x80\x01\x00\x08", 4)]
        {
            assert_eq!(indexes_bytes(payload), bytes);
        }
    }
}
