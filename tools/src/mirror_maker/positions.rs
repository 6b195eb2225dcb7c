//! Stores the position of each partition in Connect's offsets topic, so that Weir and MirrorMaker can each resume where
//! the other stopped.
//!
//! ```text
//! key     ["MirrorSourceConnector",{"cluster":"a","partition":0,"topic":"orders"}]
//! value   {"offset":41,"topic_id":"...","epochs":"0:42"}       the last copied record
//! ```
//!
//! The key starts with the connector name, and MirrorMaker reads only its own keys. Strimzi, for example, uses
//! `a->b.MirrorSourceConnector`. Weir therefore writes a position under every name that it found it under. These keys
//! can be in different partitions, so the latest timestamp wins, regardless of the read order.
//!
//! MirrorMaker reads only the offset. Weir uses the topic id to detect a recreated topic, and the epochs to detect log
//! divergence after a leader change.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::Client;
use client::consumer::{Epochs, is_other_topic};
use protocol::{CollectMap, Str, Uuid};
use serde_json::{Value, json};
use wire::client::NamedPartition;

use super::internal::{self, Entry, KeyValue};
use super::plan::PositionsTopic;

const CONNECTOR: &str = "MirrorSourceConnector";

/// The last copied record. The topic id is zero if the source has no ids or MirrorMaker wrote the position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    offset: i64,
    pub(super) topic_id: Uuid,
    pub(super) epochs: Epochs,
}

/// The stored state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Known {
    Nothing,
    /// The position belongs to a deleted topic of the same name.
    OtherTopic,
    Position(Position),
}

/// The content of a positions topic.
#[derive(Debug, Default)]
struct Found {
    /// The timestamp and position of each partition. `None` is a tombstone.
    last: BTreeMap<NamedPartition, (i64, Option<Position>)>,
    names: BTreeMap<NamedPartition, BTreeSet<String>>,
    /// The timestamp and connector name of the latest entry.
    newest_name: Option<(i64, String)>,
}

impl Found {
    /// Adds the entries of one partition, which must be in offset order.
    fn add(&mut self, entries: Vec<Entry>, source: &str) {
        // The last entry of a key wins, regardless of its timestamp.
        let by_key: BTreeMap<_, Entry> =
            entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect_map();
        for Entry { key, value, timestamp } in by_key.into_values() {
            let Some((name, of)) = name_and_partition(&key, source) else { continue };
            let value = value.and_then(|value| serde_json::from_slice::<Value>(&value).ok());
            let position = value.and_then(|value| Position::read(&value));
            self.names.entry(of.clone()).or_default().insert(name.clone());
            if self.newest_name.as_ref().is_none_or(|(newest, _)| *newest < timestamp) {
                self.newest_name = Some((timestamp, name));
            }
            let offset = |position: &Option<Position>| position.as_ref().map(|position| position.offset);
            let is_newer = self
                .last
                .get(&of)
                .is_none_or(|(newest, known)| (*newest, offset(known)) < (timestamp, offset(&position)));
            if is_newer {
                self.last.insert(of, (timestamp, position));
            }
        }
    }
}

pub(super) struct Positions {
    topic: String,
    source: String,
    partitions: i32,
    last: BTreeMap<NamedPartition, Position>,
    names: BTreeMap<NamedPartition, BTreeSet<String>>,
    /// The configured connector name. Positions are also written under this name.
    own_name: Option<String>,
    /// The connector name for partitions that have no position yet.
    other_name: String,
    changed: BTreeSet<NamedPartition>,
}

impl Positions {
    pub(super) async fn read(
        client: &Client,
        topic: &PositionsTopic,
        source: &str,
    ) -> Result<Positions, String> {
        internal::ensure(client, &topic.name, topic.partitions, topic.replicas).await?;
        let (mut found, mut partitions) = (Found::default(), topic.partitions);
        let names = client.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name);
        let is_there = names.map(|name| name.to_string()).collect::<BTreeSet<_>>();
        let former = topic.former.as_ref().filter(|former| is_there.contains(*former));
        for name in former.into_iter().chain([&topic.name]) {
            partitions = client.topic(name).await?.partitions.len() as i32;
            for partition in 0..partitions {
                found.add(internal::read(client, name, partition).await?, source);
            }
        }
        let last = found.last.into_iter().filter_map(|(of, (_, position))| Some((of, position?)));
        Ok(Positions {
            topic: topic.name.clone(),
            source: source.to_owned(),
            partitions,
            last: last.collect(),
            names: found.names,
            own_name: topic.connector.clone(),
            other_name: found.newest_name.map_or_else(|| CONNECTOR.to_owned(), |(_, name)| name),
            changed: BTreeSet::new(),
        })
    }

    /// The stored position of a partition, unless it belongs to a deleted topic of the same name.
    pub(super) fn known(&self, partition: &NamedPartition, topic_id: Uuid) -> Known {
        match self.last.get(partition) {
            None => Known::Nothing,
            Some(last) if is_other_topic(last.topic_id, topic_id) => {
                tracing::warn!(topic = %partition.0, partition = partition.1, "the topic was recreated at the source; copying it from the beginning");
                Known::OtherTopic
            }
            Some(last) => Known::Position(last.clone()),
        }
    }

    pub(super) fn set_next(
        &mut self,
        partition: &NamedPartition,
        topic_id: Uuid,
        next: i64,
        epochs: &Epochs,
    ) {
        let position = Position { offset: next - 1, topic_id, epochs: epochs.clone() };
        if self.last.get(partition) != Some(&position) {
            self.last.insert(partition.clone(), position);
            self.changed.insert(partition.clone());
        }
    }

    /// Writes the changed positions. After a failure, the next call retries them.
    pub(super) async fn write(&mut self, client: &Client) -> Result<(), String> {
        for (at, records) in self.records() {
            internal::write(client, &self.topic, at, &records).await?;
        }
        self.changed.clear();
        Ok(())
    }

    /// The changed positions as records, grouped by the partition in which MirrorMaker expects them.
    fn records(&self) -> BTreeMap<i32, Vec<KeyValue>> {
        let mut records: BTreeMap<i32, Vec<KeyValue>> = BTreeMap::new();
        for partition in &self.changed {
            let value = self.last[partition].to_json().to_string().into_bytes();
            let found = self.names.get(partition).into_iter().flatten();
            let mut names: BTreeSet<&String> = found.chain(&self.own_name).collect();
            if names.is_empty() {
                names.insert(&self.other_name);
            }
            for name in names {
                let key = key_of(name, partition, &self.source);
                let at = client::producer::partition_for_key(&key, self.partitions as usize);
                records.entry(at).or_default().push((key, value.clone()));
            }
        }
        records
    }
}

impl Position {
    /// The offset of the record that is copied next.
    pub(super) fn next(&self) -> i64 {
        self.offset + 1
    }

    fn read(value: &Value) -> Option<Position> {
        let topic_id = value["topic_id"].as_str().and_then(|id| id.parse().ok()).unwrap_or_default();
        let epochs = value["epochs"].as_str().map(Epochs::of_text).unwrap_or_default();
        Some(Position { offset: value["offset"].as_i64()?, topic_id, epochs })
    }

    fn to_json(&self) -> Value {
        let mut value = json!({"offset": self.offset});
        if !self.topic_id.is_zero() {
            value["topic_id"] = self.topic_id.to_string().into();
        }
        if self.epochs.last().is_some() {
            value["epochs"] = self.epochs.to_text().into();
        }
        value
    }
}

fn key_of(name: &str, (topic, partition): &NamedPartition, source: &str) -> Vec<u8> {
    json!([name, {"cluster": source, "partition": partition, "topic": topic.as_str()}])
        .to_string()
        .into_bytes()
}

/// Parses a position key. Connector names are user-defined, so other connectors are recognized by their fields.
fn name_and_partition(key: &[u8], source: &str) -> Option<(String, NamedPartition)> {
    let key: Value = serde_json::from_slice(key).ok()?;
    let (name, of) = (key.get(0)?.as_str()?, key.get(1)?);
    let partition = i32::try_from(of["partition"].as_i64()?).ok()?;
    let topic = Str::from(of["topic"].as_str()?);
    (of["cluster"] == *source).then(|| (name.to_owned(), (topic, partition)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const STRIMZI: &str = "a->b.MirrorSourceConnector";

    fn orders(partition: i32) -> NamedPartition {
        (Str::from("orders"), partition)
    }

    fn entry(name: &str, partition: i32, offset: i64, timestamp: i64) -> Entry {
        let value = (offset >= 0).then(|| Bytes::from(json!({"offset": offset}).to_string()));
        Entry { key: key_of(name, &orders(partition), "a").into(), value, timestamp }
    }

    fn positions(found: Found) -> Positions {
        let last = found.last.into_iter().filter_map(|(of, (_, position))| Some((of, position?)));
        Positions {
            topic: "t".to_owned(),
            source: "a".to_owned(),
            partitions: 25,
            last: last.collect(),
            names: found.names,
            own_name: None,
            other_name: found.newest_name.expect("found").1,
            changed: BTreeSet::new(),
        }
    }

    #[test]
    fn keys_are_those_of_connect() {
        let partition = orders(3);
        let key = key_of(CONNECTOR, &partition, "a");
        let expected = r#"["MirrorSourceConnector",{"cluster":"a","partition":3,"topic":"orders"}]"#;
        assert_eq!(String::from_utf8_lossy(&key), expected);
        assert_eq!(name_and_partition(&key, "a"), Some((CONNECTOR.to_owned(), partition)));
        assert_eq!(name_and_partition(&key, "b"), None);
        assert_eq!(name_and_partition(b"nonsense", "a"), None);
        assert_eq!(name_and_partition(br#"["x",{"group":"g","partition":3,"topic":"orders"}]"#, "a"), None);
    }

    #[test]
    fn the_latest_position_wins_regardless_of_read_order() {
        let mut found = Found::default();
        found.add(vec![entry(STRIMZI, 0, 100, 10), entry(STRIMZI, 0, 500, 30)], "a");
        found.add(vec![entry(CONNECTOR, 0, 200, 20), entry(CONNECTOR, 1, 7, 40)], "a");
        found.add(vec![entry(STRIMZI, 1, 6, 35), entry(STRIMZI, 2, 9, 30)], "a");
        // One that was taken back.
        found.add(vec![entry(CONNECTOR, 2, -1, 31)], "a");
        let known = positions(found);
        let next = [0, 1, 2].map(|partition| match known.known(&orders(partition), Uuid::ZERO) {
            Known::Position(position) => Some(position.next()),
            _ => None,
        });
        assert_eq!(next, [Some(501), Some(8), None]);
    }

    #[test]
    fn a_position_is_written_under_the_names_that_mirror_maker_reads() {
        let mut found = Found::default();
        found.add(vec![entry(STRIMZI, 0, 100, 10)], "a");
        let mut known = positions(found);
        known.set_next(&orders(0), Uuid(7), 200, &Epochs::default());
        known.set_next(&orders(5), Uuid(7), 20, &Epochs::default());
        let written: BTreeSet<Vec<u8>> =
            known.records().into_values().flatten().map(|(key, _)| key).collect();
        let mut expected = BTreeSet::from([0, 5].map(|partition| key_of(STRIMZI, &orders(partition), "a")));
        assert_eq!(written, expected);
        known.own_name = Some("mm2".to_owned());
        let written: BTreeSet<Vec<u8>> =
            known.records().into_values().flatten().map(|(key, _)| key).collect();
        expected.remove(&key_of(STRIMZI, &orders(5), "a"));
        expected.extend([0, 5].map(|partition| key_of("mm2", &orders(partition), "a")));
        assert_eq!(written, expected);
    }

    #[test]
    fn a_position_reads_back_with_its_topic_id() {
        let position = Position { offset: 41, topic_id: Uuid(7), epochs: Epochs::of_text("0:42") };
        assert_eq!(Position::read(&position.to_json()), Some(position));
        let of_mirror_maker = Position::read(&json!({"offset": 41})).expect("a position");
        assert_eq!((of_mirror_maker.next(), of_mirror_maker.topic_id), (42, Uuid::ZERO));
        assert!(
            is_other_topic(Uuid(7), Uuid(8))
                && !is_other_topic(Uuid(7), Uuid::ZERO)
                && !is_other_topic(Uuid(7), Uuid(7))
        );
    }
}
