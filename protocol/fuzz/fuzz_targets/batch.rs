//! Fuzzes record batches, both as produced and as stored in a log. A second pass corrects the magic, length and CRC,
//! because these checks would otherwise reject almost every input.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use protocol::batch::{AppendRules, Batch, batches, validate_and_inspect, validate_for_append};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

fn feed(bytes: &Bytes) {
    for batch in batches(bytes.clone()) {
        let Ok(batch) = batch else { break };
        assert_eq!(batch.to_bytes().len(), batch.size_bytes());
        let _ = batch.check_crc();
        if let Ok(records) = batch.records(DECOMPRESSED_BYTES_MAX) {
            // A wrong record count must cause an error, not an endless iteration.
            assert!(records.take(1 << 21).count() < 1 << 21);
        }
    }
    let rules = AppendRules { decompressed_bytes_max: DECOMPRESSED_BYTES_MAX, ..AppendRules::default() };
    let accepted = validate_for_append(bytes, &rules).ok();
    assert_eq!(validate_and_inspect(bytes, &rules, [b"", b"a"], |_| {}).ok(), accepted);
    if let Some(batch) = accepted {
        assert_eq!(batch.check_crc(), Ok(()));
        let records = batch.records(DECOMPRESSED_BYTES_MAX).expect("what is stored can be read");
        let read = records.map(|r| r.expect("what is stored can be read")).count();
        assert_eq!(read as i32, batch.header.record_count);
    }
}

fuzz_target!(|data: &[u8]| {
    feed(&Bytes::copy_from_slice(data));
    let mut repaired = data.to_vec();
    if repaired.len() >= 61 {
        let length = (repaired.len() - 12) as i32;
        repaired[8..12].copy_from_slice(&length.to_be_bytes());
        repaired[16] = 2;
        let bytes = Bytes::from(repaired);
        if let Ok(mut batch) = Batch::read(&bytes) {
            batch.header.crc = protocol::batch::crc_of(&batch.header, &batch.payload);
            feed(&batch.to_bytes());
        }
    }
});
