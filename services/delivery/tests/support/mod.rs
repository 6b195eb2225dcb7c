//! Builds batches and contexts on the real host, for the tests of destinations.

pub(crate) mod model;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use delivery::allowed::AllowedDestinations;
use delivery::batch::{Batch, Plan, Record};
use delivery::decoding::RecordDecoder;
use delivery::destination::{Context, StoreError};
use protocol::Uuid;

/// 2024-05-06T07:08:09Z: the time of all plans and records.
pub(crate) const TIME_MS: i64 = 1_714_979_289_000;

/// The delivery `test`, which may write below these prefixes. It opens only `file://` buckets; replace `open_bucket`
/// for others. Call it inside a Tokio runtime.
pub(crate) fn context(allowed: &[&str]) -> Context {
    let host = host::real::host();
    let of_buckets = host.clone();
    Context {
        host,
        name: "test".to_owned(),
        allowed: Arc::new(AllowedDestinations::parse(allowed).unwrap()),
        tls: None,
        pools: Default::default(),
        open_bucket: Arc::new(move |url, _| {
            assert!(url.starts_with("file://"), "{url} needs an endpoint on loopback");
            let settings = cloud::StoreSettings { url: url.to_owned(), ..Default::default() };
            cloud::open(&settings, false, &of_buckets).map_err(StoreError::Open)
        }),
    }
}

pub(crate) fn record(partition: i32, offset: i64, key: Option<&str>, value: Option<&str>) -> Record {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let (key, value) = (key.map(bytes), value.map(bytes));
    Record { partition, offset, timestamp_ms: TIME_MS, key, value, ..Record::default() }
}

/// A batch of task 0 on the topic `events`, in plain JSON. Its plan covers exactly the records.
pub(crate) fn batch(number: u64, mut records: Vec<Record>) -> Batch {
    records.sort_by_key(|record| (record.partition, record.offset));
    let mut offsets: BTreeMap<i32, Range<i64>> = BTreeMap::new();
    for record in &records {
        offsets.entry(record.partition).or_insert(record.offset..record.offset).end = record.offset + 1;
    }
    let (delivery_id, topic_id) = (Uuid(0xde11), Uuid(0x7091c));
    let plan = Plan {
        delivery_id,
        topic: "events".to_owned(),
        topic_id,
        task: 0,
        number,
        offsets,
        time_ms: TIME_MS,
    };
    let starts = plan.offsets.iter().map(|(partition, range)| (*partition, range.start)).collect();
    Batch {
        plan,
        starts,
        records,
        decoder: Box::new(RecordDecoder::json()),
        stops_at_rejection: false,
        is_sparse: false,
        history: 0,
        overflows: Default::default(),
    }
}

/// A batch of values without keys in partition 0.
pub(crate) fn batch_of(number: u64, first_offset: i64, values: &[&str]) -> Batch {
    batch(number, (first_offset..).zip(values).map(|(at, value)| record(0, at, None, Some(value))).collect())
}

/// Installs a program with `software.sh`, and returns its path. Without it, the test is skipped, or fails in CI.
#[allow(clippy::print_stdout)]
pub(crate) fn software(name: &str) -> Option<String> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/software.sh");
    let found = std::process::Command::new(script).arg(name).output().unwrap();
    if !found.status.success() {
        assert!(std::env::var_os("CI").is_none(), "{found:?}");
        println!("SKIPPED: {name} cannot be installed");
        return None;
    }
    Some(String::from_utf8(found.stdout).unwrap().trim().to_owned())
}
