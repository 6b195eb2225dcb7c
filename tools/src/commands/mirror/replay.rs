//! `weir mirror replay`: lists the saved records of a pair, and appends them to their topics.

use std::collections::BTreeMap;

use admin::client::Client;
use admin::mirrors::pair;
use admin::mirrors::saved::{self, Counts, Origin, Reader, Replayed, SavedRecord, Status, TIMESTAMP_HEADER};
use admin::{AdminError, ErrorKind};
use protocol::{CollectMap, Str};
use security::SCHEMAS_TOPIC;
use serde_json::Value;

use crate::cli::MirrorReplayArgs;
use crate::output::Output;

/// The output is built in memory.
const LISTED_BYTES_MAX: usize = 256 << 20;
const ROW_BYTES: usize = 400;

impl MirrorReplayArgs {
    fn lists(&self, topic: &str, status: Status) -> bool {
        (self.topics.is_empty() || self.topics.iter().any(|name| name == topic))
            && self.status.as_ref().is_none_or(|name| name == status.name())
    }

    fn must_name(&self, topic: &str) -> bool {
        topic == SCHEMAS_TOPIC && self.topics.is_empty()
    }

    fn replays(&self, topic: &str, status: Status) -> bool {
        self.lists(topic, status)
            && !self.must_name(topic)
            && (self.status.is_some() || status == Status::Committed)
    }
}

pub(super) async fn run(client: &Client, args: &MirrorReplayArgs) -> Result<Output, AdminError> {
    // The saved records outlive their pair.
    let own = pair::status(client).await?.pair;
    if own.as_ref().is_some_and(|own| own.mirror != args.name) {
        let message = format!("there is no pair with a mirror {}", args.name);
        return Err(AdminError::new(ErrorKind::NotFound, message).with_advice("; see `weir mirror list`"));
    }
    let is_primary = own.is_none_or(|own| own.phase.is_primary());
    if args.execute && !is_primary {
        return Err(AdminError::new(
            ErrorKind::Conflict,
            "this cluster is not the primary: run the command there",
        ));
    }
    let mut output =
        if args.records { list_records(client, args).await? } else { replay(client, args).await? };
    if !is_primary {
        output.note("this cluster is not the primary, so it may not have all saved records");
    } else if output.is_empty() {
        output.note("found no saved records in the topics _weir_saved_* that this user may describe");
    }
    Ok(output)
}

async fn replay(client: &Client, args: &MirrorReplayArgs) -> Result<Output, AdminError> {
    let mut counts = saved::count(client).await?;
    counts.retain(|((topic, _), status), _| args.lists(topic, *status));
    let mut pending = counts.clone();
    pending
        .retain(|((topic, _), status), count| args.replays(topic, *status) && count.replayed < count.records);
    let mut notes = missing_partitions(client, &pending).await?;
    if !args.execute && !pending.is_empty() {
        let records: u64 = pending.values().map(|count| count.records - count.replayed).sum();
        notes.push(effects_of(records));
    } else if let Some(why) = notes.first() {
        return Err(AdminError::new(ErrorKind::NotFound, format!("nothing was replayed: {why}")));
    } else if !pending.is_empty() {
        let Replayed { records, new_timestamps } =
            saved::replay(client, |origin| args.replays(&origin.topic, origin.status)).await?;
        notes.push(format!("appended {records} record(s) to their topics"));
        if new_timestamps > 0 {
            notes.push(format!(
                "{new_timestamps} record(s) got the current time, because their topics limit timestamps; the header \
                 {TIMESTAMP_HEADER} has the original one"
            ));
        }
        pending.values_mut().for_each(|count| count.replayed = count.records);
        counts.append(&mut pending);
    }
    if counts.iter().any(|(((topic, _), _), count)| args.must_name(topic) && count.replayed < count.records) {
        notes.push(format!(
            "schemas are replayed only with --topic {SCHEMAS_TOPIC}, because they replace newer schemas that have the \
             same subject and version"
        ));
    }
    let mut output =
        Output::new(&["topic", "partition", "status", "first_offset", "last_offset", "records", "replayed"]);
    for (((topic, partition), status), count) in counts {
        output.row(vec![
            topic.as_str().into(),
            partition.into(),
            status.name().into(),
            count.first_offset.into(),
            count.last_offset.into(),
            count.records.into(),
            count.replayed.into(),
        ]);
    }
    output.remarks.notes = notes;
    Ok(output)
}

fn effects_of(records: u64) -> String {
    format!(
        "--execute would append {records} record(s) to their topics; consumers and deliveries that have processed them \
         in the former primary would get them again, and in a compacted topic they would overwrite newer values"
    )
}

/// The former primary may have created topics and partitions that were never copied.
async fn missing_partitions(client: &Client, pending: &Counts) -> Result<Vec<String>, AdminError> {
    client.metadata(None).await?;
    let view = client.cluster.view();
    let mut highest: BTreeMap<&Str, i32> =
        pending.keys().map(|((topic, index), _)| (topic, *index)).collect_map();
    highest
        .retain(|topic, index| view.topics.get(*topic).is_none_or(|it| !it.partitions.contains_key(index)));
    let note = |(topic, index)| {
        format!("partition {index} of topic {topic} does not exist: create it, or select others with --topic")
    };
    Ok(highest.into_iter().map(note).collect())
}

async fn list_records(client: &Client, args: &MirrorReplayArgs) -> Result<Output, AdminError> {
    let mut output =
        Output::new(&["topic", "partition", "offset", "status", "replayed", "timestamp", "key", "value"]);
    let mut reader = Reader::new(client).await?;
    let (mut bytes, mut pending) = (0, 0);
    while let Some((saved_in, records)) = reader.next().await? {
        for saved in records.iter().filter(|it| args.lists(&it.origin.topic, it.origin.status)) {
            bytes += ROW_BYTES
                + saved.record.key.iter().chain(&saved.record.value).map(|it| it.len()).sum::<usize>();
            pending +=
                u64::from(!saved.is_replayed && args.replays(&saved.origin.topic, saved.origin.status));
            output.row(row(saved));
        }
        if bytes > LISTED_BYTES_MAX {
            output.failure(format!(
                "there are too many records to list; read them with `weir consume {saved_in}`"
            ));
            return Ok(output);
        }
    }
    if pending > 0 {
        output.note(effects_of(pending));
    }
    Ok(output)
}

fn row(SavedRecord { origin, record, is_replayed, .. }: &SavedRecord) -> Vec<Value> {
    let Origin { topic, partition, offset, status, .. } = origin;
    let text =
        |field: Option<&[u8]>| Value::from(field.map(|bytes| String::from_utf8_lossy(bytes).into_owned()));
    vec![
        topic.as_str().into(),
        (*partition).into(),
        (*offset).into(),
        status.name().into(),
        (*is_replayed).into(),
        record.timestamp.into(),
        text(record.key.as_deref()),
        text(record.value.as_deref()),
    ]
}
