//! Seeded histories of a table `(id, n, body)`, as records. A destination must end with the rows of that table,
//! wherever its batches end.
//!
//! In the first half, keys change their partitions, and the partitions arrive one after another. The second half arrives
//! in the order of the source, because placeholders and moves need the stored row.

use std::collections::BTreeMap;

use delivery::batch::{Batch, Record};
use delivery::destination::Destination;
use serde_json::{Value, json};

use super::{TIME_MS, batch, record};

const STEPS: i64 = 40;
const KEYS: u64 = 8;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Features {
    pub(crate) partitions: i32,
    /// Envelopes instead of plain rows. Moves and truncates need them.
    pub(crate) debezium: bool,
    pub(crate) placeholders: bool,
    pub(crate) moves: bool,
    pub(crate) truncates: bool,
}

impl Features {
    pub(crate) const ALL: Features =
        Features { partitions: 3, debezium: true, placeholders: true, moves: true, truncates: true };
    pub(crate) const UPSERTS: Features =
        Features { partitions: 3, debezium: false, placeholders: false, moves: false, truncates: false };
}

#[derive(Clone)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: u64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) % limit) as i64
    }
}

pub(crate) struct History {
    /// In the order of their arrival.
    pub(crate) records: Vec<Record>,
    /// `n` and `body` by `id`, after the last record.
    pub(crate) rows: BTreeMap<i64, (i64, String)>,
    features: Features,
    random: Random,
    step: i64,
}

impl History {
    pub(crate) fn new(seed: u64, features: Features) -> History {
        let mut history =
            History { records: Vec::new(), rows: BTreeMap::new(), features, random: Random(seed), step: 0 };
        (0..STEPS / 2).for_each(|_| history.change());
        history.records.sort_by_key(|record| -record.partition);
        (0..STEPS / 2).for_each(|_| history.change());
        if features.partitions > 1 && features.debezium && features.moves && features.placeholders {
            history.repeat_a_key_change();
        }
        history
    }

    /// The source restarts after a new row has taken the former key of a moved one.
    fn repeat_a_key_change(&mut self) {
        self.step = STEPS + 1;
        self.put(KEYS as i64, None);
        let body = self.rows[&(KEYS as i64)].1.clone();
        for _ in 0..2 {
            self.step = STEPS + 2;
            self.put(KEYS as i64, Some(body.clone()));
            self.step += 1;
            self.change_key(KEYS as i64, KEYS as i64 + 1, body.clone());
            self.step += 1;
            self.put(KEYS as i64, None);
        }
    }

    pub(crate) fn settings(&self) -> Vec<(&'static str, &'static str)> {
        vec![("defaults", "0.3"), ("mode", if self.features.debezium { "debezium" } else { "upsert" })]
    }

    /// `id|n|body`, sorted.
    pub(crate) fn expected(&self) -> Vec<String> {
        self.rows.iter().map(|(id, (n, body))| format!("{id}|{n}|{body}")).collect()
    }

    /// One batch, a batch for each record, and batches of random sizes.
    pub(crate) fn cuts(&self) -> Vec<Vec<Batch>> {
        let mut random = self.random.clone();
        let mut cuts = vec![self.cut(|| usize::MAX)];
        cuts.extend([1, 6, 20].map(|limit| self.cut(|| 1 + random.below(limit) as usize)));
        cuts
    }

    fn cut(&self, mut size: impl FnMut() -> usize) -> Vec<Batch> {
        let mut batches = Vec::new();
        let mut rest = &self.records[..];
        while !rest.is_empty() {
            let records = rest.split_off(..size().min(rest.len())).unwrap();
            let mut next = batch(batches.len() as u64, records.to_vec());
            next.records = records.to_vec();
            next.plan.time_ms += batches.len() as i64;
            batches.push(next);
        }
        batches
    }

    fn is_in_order(&self) -> bool {
        self.step > STEPS / 2
    }

    fn change(&mut self) {
        self.step += 1;
        // The last keys keep what the first half has left.
        let keys = if self.is_in_order() { KEYS - 3 } else { KEYS };
        let id = self.random.below(keys);
        let free = (0..keys as i64).find(|id| !self.rows.contains_key(id));
        let body = self.rows.get(&id).filter(|_| self.is_in_order()).map(|(_, body)| body.clone());
        let Features { debezium, truncates, moves, .. } = self.features;
        match (self.random.below(30), body, free) {
            (0, ..) if debezium && truncates => {
                self.rows.clear();
                let partition = self.partition_of(id);
                self.send(partition, None, Some(self.event("t", &Value::Null)));
            }
            (0..7, ..) => self.delete(id, None),
            (7..14, Some(body), Some(free)) if debezium && moves => {
                self.change_key(id, free, body);
            }
            (14..23, body, _) => self.put(id, body),
            _ => self.put(id, None),
        }
    }

    fn change_key(&mut self, id: i64, new_id: i64, body: String) {
        self.delete(id, Some(new_id));
        self.put(new_id, Some(body));
        self.records.last_mut().unwrap().headers.push(("__debezium.oldkey".to_owned(), Some(key(id).into())));
    }

    fn put(&mut self, id: i64, unchanged_body: Option<String>) {
        let is_left_out = unchanged_body.is_some() && self.features.placeholders;
        let body = unchanged_body.unwrap_or_else(|| format!("b{}", self.step));
        let sent = if is_left_out { "__debezium_unavailable_value" } else { body.as_str() };
        let row = json!({ "id": id, "n": self.step, "body": sent });
        let operation = if self.rows.insert(id, (self.step, body)).is_some() { "u" } else { "c" };
        let value = if self.features.debezium { self.event(operation, &row) } else { row.to_string() };
        let partition = self.partition_of(id);
        self.send(partition, Some(id), Some(value));
    }

    fn delete(&mut self, id: i64, new_id: Option<i64>) {
        self.rows.remove(&id);
        let partition = self.partition_of(id);
        if self.features.debezium {
            self.send(partition, Some(id), Some(self.event("d", &Value::Null)));
            let header = new_id.map(|id| ("__debezium.newkey".to_owned(), Some(key(id).into())));
            self.records.last_mut().unwrap().headers.extend(header);
        }
        self.send(partition, Some(id), None);
    }

    fn event(&self, operation: &str, after: &Value) -> String {
        json!({ "op": operation, "after": after, "source": { "lsn": self.step * 100 } }).to_string()
    }

    fn partition_of(&mut self, id: i64) -> i32 {
        let hash = if self.is_in_order() { id } else { self.random.below(1000) };
        hash as i32 % self.features.partitions
    }

    fn send(&mut self, partition: i32, id: Option<i64>, value: Option<String>) {
        let offset = self.records.iter().filter(|record| record.partition == partition).count() as i64;
        let record = record(partition, offset, id.map(key).as_deref(), value.as_deref());
        self.records.push(Record { timestamp_ms: TIME_MS + self.step * 10, ..record });
    }
}

fn key(id: i64) -> String {
    json!({ "id": id }).to_string()
}

/// The start of `SET id = id + 1` with a deferrable key. Each half of the key change must be rejected.
pub(crate) async fn assert_rejects_a_shared_key(open: impl FnOnce(&[(&str, &str)]) -> Box<dyn Destination>) {
    let features = Features { placeholders: false, ..Features::ALL };
    let mut history =
        History { records: Vec::new(), rows: BTreeMap::new(), features, random: Random(0), step: STEPS };
    history.put(1, None);
    history.put(2, None);
    history.step += 1;
    history.change_key(1, 2, "moved".to_owned());
    let mut destination = open(&history.settings());
    for (batch, index) in history.cut(|| 3).iter().zip([2, 1]) {
        let rejections = destination.write(batch).await.unwrap();
        assert!(
            matches!(&rejections[..], [it] if it.index == index && it.reason.contains("DEFERRABLE")),
            "{rejections:?}"
        );
    }
}
