//! The producers of a topic. They record each request and its outcome in the model.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::{ErrorCode, Records, Uuid};

use super::Topic;
use super::model::Record;
use crate::sim::client::{produce_request, produced};
use crate::sim::transactions::producer::{Library, Producer};

const WRITTEN: &str = "a batch with repeated keys was acknowledged";
const LATE: &str = "a late batch was acknowledged";
const COMMITTED: &str = "a transaction was committed";
const ABORTED: &str = "a transaction was aborted";
pub(super) const EVENTS: [&str; 4] = [WRITTEN, LATE, COMMITTED, ABORTED];

/// More than any retention and any jump of a clock.
const LATENESS_MS: i64 = 365 * 86_400_000;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(4);

impl Topic {
    /// Sends each batch once.
    pub(super) async fn write_keys(self) {
        // A leader stays in use until it fails, so that a dead broker does not slow down the other partitions.
        let mut leaders = BTreeMap::new();
        while !self.client().is_stopped() {
            self.client().pause_up_to(150).await;
            let index = self.some_partition();
            let found = match leaders.remove(&index) {
                None => Some(self.site()).zip(self.client().leader(self.name, index).await),
                known => known,
            };
            let Some((site, (leader, id))) = found else { continue };
            let is_late = self.client().below(100) < self.mix.late_percent;
            let timestamp = self.client().wall_ms() - if is_late { LATENESS_MS } else { 0 };
            let records: Vec<Record> =
                (0..=self.client().below(3)).map(|_| self.some_record(id, index)).collect();
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for Record { key, value } in &records {
                batch.append(timestamp, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
            }
            let request = produce_request((self.name, id), index, Records::from(batch.finish().to_bytes()));
            self.count_attempt(if is_late { LATE } else { WRITTEN });
            let outcome = leader.call(&request).await.ok().as_ref().and_then(produced);
            let mut model = self.model.lock();
            let partition = model.partition(id, index);
            match outcome {
                Some((ErrorCode::None, first)) => {
                    leaders.insert(index, (site, (leader, id)));
                    partition.late.extend((first..).take(records.len()).filter(|_| is_late));
                    model.acknowledge(site, (id, index), (first..).zip(records));
                    self.count(if is_late { LATE } else { WRITTEN });
                }
                Some((ErrorCode::NotEnoughReplicas | ErrorCode::InvalidTimestamp, _)) => {}
                _ => partition.doubtful.extend(records),
            }
        }
    }

    /// A value, or the tombstone of an earlier record.
    fn some_record(&self, id: Uuid, index: i32) -> Record {
        let mut model = self.model.lock();
        let earlier = &model.partition(id, index).acknowledged;
        match earlier.get(self.client().below(5 * earlier.len() as u64 + 1) as usize) {
            Some((_, record)) => Record { key: record.key.clone(), value: None },
            None => Record { key: self.some_key(), value: Some(self.unique_value()) },
        }
    }

    /// A key gets values only for some seconds, so that no later value hides a wrong result.
    fn some_key(&self) -> String {
        let period = self.client().wall_ms() / (2000 << (2 * self.client().below(3)));
        format!("{}.{}", period % 1000, self.client().below(4))
    }

    pub(super) fn unique_value(&self) -> String {
        format!("{:x}", self.client().below(u64::MAX))
    }

    pub(super) async fn write_transactions(self, number: usize) {
        let transactional_id = format!("{}-{number}", self.name);
        while !self.client().is_stopped() {
            let (id, site) = (self.model.lock().id, self.site());
            if let Ok(mut producer) =
                Producer::init(self.endpoints(), &transactional_id, Library::Java, TRANSACTION_TIMEOUT).await
            {
                producer.delivery_timeout = TRANSACTION_TIMEOUT / 2;
                // A producer remembers the id of the topic.
                while !self.client().is_stopped()
                    && self.model.lock().id == id
                    && self.transact(&mut producer, site).await.is_ok()
                {
                    self.client().pause_up_to(600).await;
                }
            }
            self.client().pause_up_to(600).await;
        }
    }

    async fn transact(&self, producer: &mut Producer, site: usize) -> Result<(), ErrorCode> {
        let id = self.model.lock().id;
        // Most transactions meet in the first partition.
        let index = self.some_partition().min(self.some_partition());
        producer.begin().await?;
        let mut written = Vec::new();
        let mut topic_ids = Vec::new();
        for _ in 0..=self.client().below(4) {
            let value = format!("{}#{}", self.some_key(), self.unique_value());
            written.extend(producer.send(self.name, &[(index, vec![value])].into()).await?);
            topic_ids.extend(producer.topic_ids());
            self.client().pause_up_to(500).await;
        }
        if self.client().below(2) == 0 {
            self.count_attempt(ABORTED);
            return producer.end(false).await.map(|()| self.count(ABORTED));
        }
        self.model.lock().committable.extend(written.iter().map(|one| one.value.clone()));
        self.count_attempt(COMMITTED);
        producer.end(true).await?;
        self.count(COMMITTED);
        let mut model = self.model.lock();
        if let Some(id) = id.filter(|id| topic_ids.iter().all(|used| used == id)) {
            for one in written {
                let key = one.value.split('#').next().unwrap_or_default().to_owned();
                let record = Record { key, value: Some(one.value) };
                model.acknowledge(site, (id, one.partition), [(one.offset, record)]);
            }
        }
        Ok(())
    }
}
