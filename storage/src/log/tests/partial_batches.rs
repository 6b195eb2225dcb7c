//! Tests the removal of a partial batch from the end of a slice.

use super::*;

#[test]
fn a_slice_can_be_cut_back_to_whole_batches() {
    on_disk(|fs| {
        // Index entries for every few batches; one batch is larger than the index interval.
        let config = LogConfig { index_interval_bytes: 300, ..LogConfig::default() };
        let mut log = open(fs, false, &config);
        let mut ends = Vec::new();
        for tag in 0..60 {
            let records = batch(tag, if tag == 30 { 200 } else { 2 }, 0);
            ends.push(ends.last().copied().unwrap_or(0) + records.len() as u64);
            append(&mut log, fs, &records, &config);
        }
        let upper = log.log_end_offset();
        for bytes_max in (ends[0]..ends[59] + 10).step_by(7) {
            let limits = ReadLimits { upper, bytes_max, at_least_one: true };
            let Ok(Read::Local(slice)) = log.read(fs, Offset(0), limits) else { panic!("it can be read") };
            let whole = log.without_partial_batch(fs, slice).expect("it can be read");
            let length = whole.region.expect("there are records").length;
            assert_eq!(Some(&length), ends.iter().rfind(|end| **end <= bytes_max), "of {bytes_max}");
        }
    });
}

#[test]
fn a_batch_larger_than_the_limit_stays_whole_and_an_empty_slice_empty() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &batch(0, 2, 0), &config);
        append(&mut log, fs, &batch(1, 100, 0), &config);
        let mut length = |from, upper| {
            let limits = ReadLimits { upper: Offset(upper), bytes_max: 1, at_least_one: true };
            let Ok(Read::Local(slice)) = log.read(fs, Offset(from), limits) else { panic!("it can be read") };
            let whole = log.without_partial_batch(fs, slice).expect("it can be read");
            whole.region.map(|region| region.length)
        };
        assert_eq!(length(2, 102), Some(batch(1, 100, 0).len() as u64));
        assert_eq!(length(102, 102), None);
    });
}
