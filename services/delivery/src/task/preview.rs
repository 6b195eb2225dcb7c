//! The dry run: what the first records of a delivery would become.

use std::sync::Arc;

use client::consumer::Connections;
use rows::RowError;
use wire::client::{EARLIEST, LATEST};

use super::source::{Collected, Source, offsets_at};
use super::{TaskError, describe};
use crate::batch::{Decoded, Decoder, Record};
use crate::decoding::{Decoding, SchemaSource};
use crate::definition::Definition;
use crate::function::Function;
use crate::function::transform::{Transform, Verdict};

const DRY_RUN_BYTES_MAX: usize = 1 << 20;

/// What a record becomes before the destination encodes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preview {
    /// As JSON.
    Row(String),
    Tombstone,
    Filtered,
    DeadLetter(String),
}

/// Decodes up to `count` records or 1 MiB, with their partition and offset. It calls the transform, and changes
/// nothing else. For `from=latest` it reads the earliest records, because there are no later ones yet.
pub async fn dry_run(
    kafka: &Connections,
    definition: &Definition,
    schemas: Option<Arc<dyn SchemaSource>>,
    (function, transform): (Option<&Function>, Option<&Transform>),
    count: usize,
) -> Result<Vec<(i32, i64, Preview)>, TaskError> {
    let Definition { topic, from, framing, expression, .. } = definition;
    let (topic_id, partitions) = describe(kafka, topic).await?;
    let from = if *from == LATEST { EARLIEST } else { *from };
    let starts = offsets_at(kafka, topic, 0..partitions, from).await?;
    let mut source = Source::new(kafka, topic, topic_id, DRY_RUN_BYTES_MAX);
    source.assign_to_end(&starts).await?;
    let Collected { mut records, .. } = source.read_some(count, DRY_RUN_BYTES_MAX).await?;
    if definition.unpacks_aggregates {
        records = super::aggregates::unpack(records);
    }
    records.truncate(count);
    let mut verdicts = Vec::new();
    while let Some(transform) = transform.filter(|_| verdicts.len() < records.len()) {
        verdicts.extend(transform.apply_to_first(kafka, &records[verdicts.len()..]).await?);
    }
    verdicts.resize(records.len(), Verdict::Unchanged);
    let (mut decoding, mut previews) =
        (Decoding::new(topic, *framing, expression.clone(), schemas), Vec::new());
    for (original, verdict) in records.iter().zip(verdicts) {
        if let Some(function) = function {
            function.load_shards(original).await?;
        }
        let preview = match (function, verdict.apply(original)) {
            (Some(function), _) => as_event(function, original),
            (_, Ok(Some(record))) => as_row(&decoding.decoder(std::slice::from_ref(&record)).await?, &record),
            (_, Ok(None)) => Preview::Filtered,
            (_, Err(reason)) => Preview::DeadLetter(reason.0),
        };
        previews.push((original.partition, original.offset, preview));
    }
    Ok(previews)
}

fn as_event(function: &Function, record: &Record) -> Preview {
    match function.check_size(record) {
        _ if !function.is_wanted(record) => Preview::Filtered,
        Ok(()) => Preview::Row(function.event(std::slice::from_ref(record))),
        Err(reason) => Preview::DeadLetter(reason.0),
    }
}

fn as_row(decoder: &impl Decoder, record: &Record) -> Preview {
    match decoder.value(record) {
        Ok(Decoded::Row { row, .. }) => Preview::Row(rows::Value::Struct(row).to_json()),
        Ok(Decoded::Tombstone) => Preview::Tombstone,
        Ok(Decoded::Filtered) => Preview::Filtered,
        Err(RowError(reason)) => Preview::DeadLetter(reason),
    }
}
