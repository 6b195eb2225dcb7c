//! Tests of scans against logs in memory.

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::Offset;

use super::Direction::{NewestFirst, OldestFirst};
use super::*;

const PAGE: Limits = Limits { rows: 7, bytes: u64::MAX };

const NOW_MS: i64 = 1_000_000;

type Log = Vec<Batch>;

/// A log of (offset, timestamp) pairs. Messages whose offset is a multiple of 3 have the key "third".
fn log(messages: impl Iterator<Item = (i64, i64)>, per_batch: usize, value_bytes: usize) -> Log {
    let batch = |messages: &[(i64, i64)]| {
        let mut batch =
            BatchBuilder::new(BatchOptions { base_offset: Offset(messages[0].0), ..Default::default() });
        for (offset, timestamp) in messages {
            let key = (offset % 3 == 0).then_some(&b"third"[..]);
            batch.append_at(Offset(*offset), *timestamp, key, Some(&vec![b'x'; value_bytes]), &[]);
        }
        batch.finish()
    };
    messages.collect::<Vec<_>>().chunks(per_batch).map(batch).collect()
}

/// Like a broker, it exceeds the limit only for the first batch of a response.
fn fetch(log: &Log, window: Window, is_first: bool) -> Chunk {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    for batch in log.iter().filter(|batch| batch.header.next_offset().0 > window.offset) {
        bytes += batch.size_bytes();
        if bytes <= window.bytes_max as usize || is_first && batches.is_empty() {
            batches.push(batch.clone());
        }
    }
    Chunk { end: batches.last().map(|batch| batch.header.next_offset().0), batches, ..Chunk::default() }
}

fn start(logs: &[Log], direction: Direction, key: &str, limits: Limits) -> Scan<()> {
    let mut scan = Scan::new(direction, Filter::parse("", key, "", "").unwrap(), limits, Arc::new(|_, _| ()));
    for (partition, log) in (0..).zip(logs) {
        scan.add(partition, 0..log.last().map_or(0, |batch| batch.header.next_offset().0));
    }
    scan
}

/// Returns the number of rounds.
fn run(scan: &mut Scan<()>, logs: &[Log], elapsed: Duration) -> usize {
    let mut context = Context {
        decoder: Decoder::new(Box::new(|_, _, _| Err(String::new()))),
        elapsed: Box::new(move || elapsed),
        now_ms: NOW_MS,
    };
    for round in 0..1000 {
        let windows = scan.windows(&context);
        if windows.is_empty() {
            return round;
        }
        for (index, (partition, window)) in windows.into_iter().enumerate() {
            scan.take(partition, Ok(fetch(&logs[partition as usize], window, index == 0)), &mut context);
        }
    }
    panic!("the scan does not end");
}

fn all_pages(logs: &[Log], direction: Direction, key: &str, elapsed: Duration) -> Vec<Row<()>> {
    let (mut rows, mut scan) = (Vec::new(), start(logs, direction, key, PAGE));
    while let before @ 1.. = scan.unread() {
        run(&mut scan, logs, elapsed);
        assert!(scan.unread() < before && scan.rows.len() <= PAGE.rows);
        let page = std::mem::replace(&mut scan, start(&[], direction, key, PAGE));
        page.lanes.into_iter().for_each(|(partition, lane)| scan.add(partition, lane.unread));
        rows.extend(page.rows);
    }
    rows
}

/// Logs with large batches, large messages, gaps, and no messages.
fn mixed_logs(timestamp: fn(i64) -> i64) -> Vec<Log> {
    let messages =
        |count: i64, step: i64| (0..count).map(move |index| (index * step, timestamp(index * step)));
    vec![
        log(messages(100, 1), 40, 1),
        log(messages(12, 1), 1, 100_000),
        log(messages(30, 11), 2, 1),
        Vec::new(),
    ]
}

#[test]
fn pages_contain_each_match_once_and_in_offset_order() {
    let timestamps: [fn(i64) -> i64; 3] = [|offset| offset, |_| 5, |offset| offset * 7919 % 13 - 1];
    let cases = [("", Duration::ZERO), ("third", Duration::ZERO), ("", SCAN_TIME), ("third", SCAN_TIME)];
    for logs in timestamps.map(mixed_logs) {
        for (direction, (key, elapsed)) in
            cases.into_iter().flat_map(|case| [(NewestFirst, case), (OldestFirst, case)])
        {
            let mut rows = all_pages(&logs, direction, key, elapsed);
            if direction == NewestFirst {
                rows.reverse();
            }
            for (partition, log) in (0..).zip(&logs) {
                let records = log.iter().flat_map(|batch| batch.records(0).unwrap().flatten());
                let expected = records.filter(|r| key.is_empty() || r.key.is_some()).map(|r| r.offset.0);
                let found = rows.iter().filter(|row| row.partition == partition).map(|row| row.offset);
                assert_eq!(
                    Vec::from_iter(found),
                    Vec::from_iter(expected),
                    "{direction:?} {key} {elapsed:?}"
                );
            }
        }
    }
}

#[test]
fn partitions_are_merged_by_timestamp() {
    let logs = mixed_logs(|offset| offset);
    for key in ["", "third"] {
        assert!(all_pages(&logs, OldestFirst, key, Duration::ZERO).is_sorted_by_key(|row| row.timestamp));
        assert!(all_pages(&logs, NewestFirst, key, Duration::ZERO).is_sorted_by_key(|row| -row.timestamp));
    }
}

/// How many rows of the first page come from partition 0, which has these timestamps. Those of partition 1 are 500.
fn rows_of_first_partition(
    timestamps: &[i64],
    per_batch: usize,
    direction: Direction,
    knows_peak: bool,
) -> usize {
    let messages = || (0..).zip(timestamps.iter().copied());
    let logs = [log(messages(), per_batch, 1), log((0..30).map(|offset| (offset, 500)), 3, 1)];
    let mut scan = start(&logs, direction, "", PAGE);
    if let Some((offset, timestamp)) =
        messages().max_by_key(|(_, timestamp)| *timestamp).filter(|_| knows_peak)
    {
        scan.set_peak(0, offset, timestamp);
    }
    run(&mut scan, &logs, Duration::ZERO);
    scan.rows.iter().filter(|row| row.partition == 0).count()
}

#[test]
fn a_late_message_does_not_hide_the_newer_ones_before_it() {
    for (late_at, per_batch) in (20..30).flat_map(|at| [(at, 1), (at, 4)]) {
        let mut timestamps = [900; 30];
        timestamps[late_at] = -1;
        assert_eq!(
            rows_of_first_partition(&timestamps, per_batch, NewestFirst, false),
            7,
            "{late_at} {per_batch}"
        );
    }
    let replayed = [&[900; 10][..], &[1; 40]].concat();
    assert_eq!(rows_of_first_partition(&replayed, 10, NewestFirst, true), 7);
}

#[test]
fn a_message_from_the_future_does_not_move_the_others_of_its_partition() {
    let timestamps = [&[i64::MAX][..], &[1; 20]].concat();
    assert_eq!(rows_of_first_partition(&timestamps, 30, NewestFirst, true), 0);
    assert_eq!(rows_of_first_partition(&timestamps, 30, OldestFirst, false), 7);
}

#[test]
fn the_newest_page_reads_only_the_end_of_the_log() {
    let logs = [log((0..10_000).map(|offset| (offset, offset)), 10, 10)];
    let mut scan = start(&logs, NewestFirst, "", PAGE);
    assert_eq!(run(&mut scan, &logs, Duration::ZERO), 1);
    assert_eq!((scan.read_bytes, scan.unread()), (logs[0][0].size_bytes() as u64, 9993));
}

#[test]
fn a_gap_of_a_billion_offsets_takes_few_fetches() {
    let logs = [log([(0, 0), (1_000_000_000, 1)].into_iter(), 1, 1)];
    let mut scan = start(&logs, NewestFirst, "", PAGE);
    assert!(run(&mut scan, &logs, Duration::ZERO) < 10);
    assert_eq!(scan.rows.len(), 2);
}

#[test]
fn a_search_stops_at_its_limits() {
    let logs = [log((0..100).map(|offset| (offset, 0)), 1, 1000)];
    for (bytes, elapsed, unread) in [(5000, Duration::ZERO, 95), (u64::MAX, SCAN_TIME, 99)] {
        let mut scan = start(&logs, NewestFirst, "absent", Limits { bytes, ..PAGE });
        run(&mut scan, &logs, elapsed);
        assert_eq!((scan.unread(), scan.is_complete()), (unread, false));
    }
}

#[test]
fn a_corrupt_batch_is_named_and_the_others_are_read() {
    let mut logs = [log((0..6).map(|offset| (offset, 0)), 2, 1)];
    logs[0][1].header.crc ^= 1;
    let mut scan = start(&logs, OldestFirst, "", PAGE);
    run(&mut scan, &logs, Duration::ZERO);
    assert_eq!(Vec::from_iter(scan.rows.iter().map(|row| row.offset)), [0, 1, 4, 5]);
    assert!(scan.skipped_batches[0].starts_with("offsets 2 to 3 of partition 0: CRC"));
}
