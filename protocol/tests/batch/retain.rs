//! Tests that a compacted batch is valid and keeps its offsets, sequence numbers, timestamps, keys, values and headers.

use proptest::collection::vec;
use proptest::prelude::*;
use protocol::batch::{Batch, BatchOptions, Compression, PlainRecords, Record, Retained};
use protocol::ids::{Offset, ProducerId};

use super::{CAP, Fields, build};

fn read(batch: &Batch) -> Vec<Record> {
    batch.check_crc().unwrap();
    batch.records(CAP).unwrap().map(Result::unwrap).collect()
}

fn of_producer(compression: Compression, log_append_time: Option<i64>) -> BatchOptions {
    BatchOptions {
        base_offset: Offset(1000),
        compression,
        log_append_time,
        producer_id: ProducerId(7),
        producer_epoch: 3,
        base_sequence: i32::MAX - 2,
        transactional: true,
        ..BatchOptions::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn retained_records_are_unchanged(
        records in vec((0_i64..1 << 50, super::properties::fields(), any::<bool>()), 1..20),
        compression in super::properties::compression(),
        log_append_time in proptest::option::of(0_i64..1 << 50),
        horizon_ms in 0_i64..1 << 50,
    ) {
        let written: Vec<(i64, Fields)> = records.iter().map(|(time, fields, _)| (*time, fields.clone())).collect();
        let batch = build(of_producer(compression, log_append_time), &written);
        let stays = |offset: Offset| records[(offset.0 - 1000) as usize].2;
        let expected: Vec<Record> = read(&batch).into_iter().filter(|record| stays(record.offset)).collect();
        let has_tombstone = expected.iter().any(|record| record.value.is_none());

        let plain = PlainRecords::new(&batch.header, &batch.payload, CAP).unwrap();
        let left = match plain.retain(horizon_ms, |record| stays(record.offset)).unwrap() {
            Retained::None => {
                prop_assert!(expected.is_empty());
                return Ok(());
            }
            Retained::All => {
                prop_assert!(expected.len() == records.len() && !has_tombstone);
                return Ok(());
            }
            Retained::Some(left) => left,
        };
        prop_assert_eq!(read(&left), expected);
        prop_assert_eq!(left.first_different_record(&batch).or(batch.first_different_record(&left)), None);
        prop_assert_eq!(left.header.delete_horizon_ms(), has_tombstone.then_some(horizon_ms));
        prop_assert_eq!(left.header.last_offset(), batch.header.last_offset());
        prop_assert_eq!(left.header.last_sequence(), batch.header.last_sequence());
        prop_assert_eq!(left.header.compression(), Ok(compression));
        // The horizon is set only once.
        let again = PlainRecords::new(&left.header, &left.payload, CAP).unwrap();
        prop_assert_eq!(again.retain(horizon_ms + 1, |_| true).unwrap(), Retained::All);
    }
}

#[test]
fn batches_differ_only_at_offsets_that_both_have() {
    let batch = |base_offset: i64, records: &[(i64, u8)]| {
        let records =
            Vec::from_iter(records.iter().map(|(time, value)| (*time, (None, Some(vec![*value]), vec![]))));
        build(BatchOptions { base_offset: Offset(base_offset), ..BatchOptions::default() }, &records)
    };
    let differs = |other: Batch| batch(10, &[(5, 0), (6, 1), (7, 2)]).first_different_record(&other);
    assert_eq!(differs(batch(11, &[(6, 1), (7, 2), (8, 3)])), None);
    assert_eq!(differs(batch(13, &[(5, 0)])), None);
    assert_eq!(differs(batch(9, &[(4, 9), (5, 0), (6, 9)])), Some(Offset(11)));
    assert_eq!(differs(batch(12, &[(8, 2)])), Some(Offset(12)));
    let mut damaged = batch(12, &[(8, 2)]);
    damaged.header.crc ^= 1;
    assert_eq!(differs(damaged), None);
}

#[test]
fn an_emptied_batch_keeps_its_producer_fields() {
    let records = [(5, (None, None, vec![])), (6, (None, Some(vec![1]), vec![]))];
    let batch = build(of_producer(Compression::Zstd, None), &records);
    let empty = Batch { header: batch.header.emptied(), payload: bytes::Bytes::new() };
    assert!(read(&empty).is_empty());
    assert_eq!(empty.header.last_sequence(), batch.header.last_sequence());
    assert_eq!((empty.header.last_offset(), empty.header.max_timestamp), (Offset(1001), 6));
}
