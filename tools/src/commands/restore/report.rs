//! The output of a restore: one row for each topic, and notes on what did not come back.

use admin::Remarks;
use protocol::calendar::in_utc;
use serde_json::Value;
use tiered::restore::{Receipt, Selection};

use super::Destination;
use super::topics::{Restored, Wanted};
use crate::output::Output;

pub(super) const COLUMNS: &[&str] = &[
    "topic",
    "id",
    "partitions",
    "replication_factor",
    "tiered",
    "bytes",
    "restored_until",
    "start_offsets",
    "end_offsets",
];
/// A note names at most this number of topics.
const NAMES_MAX: usize = 10;

/// Reports a missing or damaged object. It makes a dry run fail.
pub(super) fn flaw(remarks: &mut Remarks, is_dry_run: bool, text: String) {
    if is_dry_run { remarks.failure(text) } else { remarks.note(text) }
}

/// The time up to which every partition with records is complete.
pub(super) fn until<'a>(receipts: impl IntoIterator<Item = &'a Receipt>) -> Value {
    receipts.into_iter().filter_map(|receipt| receipt.until_ms).min().map(in_utc).into()
}

pub(super) fn add(
    output: &mut Output,
    destination: &Destination,
    wanted: &[Wanted],
    results: &[Result<Restored, String>],
) {
    let mut restored = Vec::new();
    for (topic, result) in wanted.iter().zip(results) {
        match result {
            Ok(result) => {
                output.row(row(destination, topic, result));
                note_objects(output, topic, result);
                restored.push((topic, &result.receipts[..]));
            }
            Err(why) => output.failure(why),
        }
    }
    if restored.iter().any(|(topic, _)| topic.source.time_ms.is_some()) {
        note_later_records(output, restored.iter().flat_map(|(_, receipts)| *receipts));
    } else if restored.iter().any(|(topic, _)| topic.is_in_bucket()) {
        output.note(
            "a restore has only the records that were copied to the bucket; later records are missing, and the \
             topic's retention applies again",
        );
    }
    let mut note = |text: &str, applies: &dyn Fn(&Wanted, &[Receipt]) -> bool| {
        let topics = restored.iter().filter(|(topic, receipts)| applies(topic, receipts));
        let names: Vec<&str> = topics.map(|(topic, _)| topic.name.as_str()).collect();
        if !names.is_empty() {
            output.note(format!("{text}: {}", some_of(&names)));
        }
    };
    let is_compacted =
        |topic: &Wanted| topic.configs.get("cleanup.policy").is_some_and(|it| it.contains("compact"));
    note("topics without tiered storage come back empty", &|topic, _| !topic.is_in_bucket());
    note(
        "these compacted topics had no backup, which weir.remote.backup.enable=true turns on",
        &|topic, _| !topic.is_in_bucket() && is_compacted(topic),
    );
    note("the restored topics keep their records without a limit; set their retention again", &|topic, _| {
        topic.is_in_bucket() && topic.source.selection != Selection::Live
    });
    note("some partitions have no records in the bucket and come back empty", &|topic, receipts| {
        topic.is_in_bucket()
            && topic.source.time_ms.is_none()
            && receipts.iter().any(|it| it.until_ms.is_none())
    });
    note("committed transactions were open at the restored end and may lack records", &|_, receipts| {
        receipts.iter().any(|receipt| receipt.cut_transactions > 0)
    });
    note(
        "records that were set aside do not come back; see `weir topic restore NAME --set-aside`",
        &|_, receipts| receipts.iter().any(|receipt| receipt.has_set_aside),
    );
    note(
        "some records were deleted after the point and before their copy, so earlier ones may be missing",
        &|_, receipts| receipts.iter().any(|receipt| receipt.may_lack_records),
    );
    note("the replication factor is limited to the number of brokers", &|topic, _| {
        topic.replicas_in(destination) < topic.replication_factor
    });
}

fn note_later_records<'a>(output: &mut Output, receipts: impl Iterator<Item = &'a Receipt> + Clone) {
    let offsets = receipts.clone().fold(0i64, |sum, receipt| sum.saturating_add(receipt.omitted_offsets));
    let undone: usize = receipts.map(|receipt| receipt.undone_transactions).sum();
    output.note(format!(
        "records after the point are left out (offsets in the bucket: {offsets}), transactions that were committed after \
         it are aborted (counted in each partition: {undone}), and the topics' retention applies again"
    ));
}

/// The first names, and the number of the others.
pub(super) fn some_of(names: impl IntoIterator<Item = impl ToString>) -> String {
    admin::words::list_at_most(names, NAMES_MAX)
}

/// Names the missing and the damaged objects. They make a dry run fail.
fn note_objects(output: &mut Output, topic: &Wanted, restored: &Restored) {
    let name = &topic.name;
    for (partition, receipt) in restored.receipts.iter().enumerate().filter(|(_, one)| !one.gaps.is_empty()) {
        let text = format!(
            "partition {partition} of {name} has a gap: the objects of offsets {} are missing or unreadable, so these \
             records do not come back",
            ranges(&receipt.gaps)
        );
        if restored.id.is_none() { output.failure(text) } else { output.note(text) }
    }
    for (partition, receipt) in
        restored.receipts.iter().enumerate().filter(|(_, one)| !one.uncopied.is_empty())
    {
        output.note(format!(
            "partition {partition} of {name} has a gap: offsets {} were deleted before they were copied to the bucket",
            ranges(&receipt.uncopied)
        ));
    }
    for (partition, receipt) in
        restored.receipts.iter().enumerate().filter(|(_, one)| !one.rebuilt.is_empty())
    {
        let keys: Vec<&str> = receipt.rebuilt.iter().map(String::as_str).collect();
        let mut text = format!(
            "partition {partition} of {name} has missing or damaged objects that a restore rebuilds from the others: {}",
            some_of(&keys)
        );
        if keys[0].ends_with("/manifest") {
            text.push_str("; records that were deleted within the grace period come back too");
        }
        if receipt.has_doubtful_transactions {
            text.push_str("; transactions whose outcome was only in a lost index are aborted");
        }
        flaw(&mut output.remarks, restored.id.is_none(), text);
    }
    for (partition, damaged) in restored.damage.iter().enumerate().filter(|(_, one)| !one.is_empty()) {
        output.failure(format!(
            "partition {partition} of {name} is damaged: the checksum of offsets {} is wrong, so consumers cannot read \
             them; replace their objects from another copy of the bucket",
            ranges(damaged)
        ));
    }
}

pub(super) fn ranges(ranges: &[(i64, i64)]) -> String {
    ranges.iter().map(|(from, end)| format!("{from} to {}", end - 1)).collect::<Vec<_>>().join(", ")
}

fn row(destination: &Destination, topic: &Wanted, restored: &Restored) -> Vec<Value> {
    let receipts = &restored.receipts;
    vec![
        topic.name.as_str().into(),
        restored.id.map(|id| id.to_string()).into(),
        receipts.len().into(),
        topic.replicas_in(destination).into(),
        topic.is_tiered().into(),
        receipts.iter().map(|receipt| receipt.size_bytes).sum::<u64>().into(),
        until(receipts),
        receipts.iter().map(|receipt| receipt.start_offset).collect(),
        receipts.iter().map(|receipt| receipt.end_offset).collect(),
    ]
}
