//! The rejections of a batch as its commit stores them, so that a repetition returns the same.

use std::collections::BTreeMap;

use protocol::CollectMap;

use crate::batch::Batch;
use crate::destination::Rejection;

const REASON_BYTES_MAX: usize = 300;

/// The places of the rejected records, by reason.
type Note = BTreeMap<String, Vec<Vec<i64>>>;

/// The partition and offset of each record. Further rows of an offset also have their number.
fn places(batch: &Batch) -> impl Iterator<Item = Vec<i64>> {
    let mut last = BTreeMap::new();
    batch.records.iter().map(move |record| {
        let row = match last.get(&record.partition) {
            Some(&(offset, row)) if offset == record.offset => row + 1,
            _ => 0,
        };
        last.insert(record.partition, (record.offset, row));
        [record.partition.into(), record.offset].into_iter().chain((row > 0).then_some(row)).collect()
    })
}

/// The rejections are in order.
pub(super) fn write(batch: &Batch, rejections: &[Rejection]) -> String {
    let mut note = Note::new();
    let mut places = places(batch).enumerate();
    for Rejection { index, reason } in rejections {
        let (_, place) = places.find(|it| it.0 == *index).expect("each record is rejected at most once");
        note.entry(reason.clone()).or_default().push(place);
    }
    serde_json::json!(note).to_string()
}

pub(super) fn read(batch: &Batch, text: &[u8]) -> Option<Vec<Rejection>> {
    let note: Note = serde_json::from_slice(text).ok()?;
    let reasons =
        note.iter().flat_map(|(reason, places)| places.iter().map(move |it| (it, reason))).collect_map();
    let rejection = |(index, place): (usize, Vec<i64>)| {
        Some(Rejection { index, reason: String::clone(reasons.get(&place)?) })
    };
    Some(places(batch).enumerate().filter_map(rejection).collect())
}

/// Also shortens the reasons, because the table stores them.
pub(super) fn in_order(mut rejections: Vec<Rejection>) -> Vec<Rejection> {
    rejections.sort_by_key(|it| it.index);
    rejections.iter_mut().for_each(|it| it.reason.truncate(it.reason.floor_char_boundary(REASON_BYTES_MAX)));
    rejections
}
