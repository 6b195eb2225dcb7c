//! One topic of each kind, the records that were acknowledged in it, and what each replica must return.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Records, Uuid};
use tests::sim::Cluster;
use tests::sim::client::{produce_request, produced};
use tests::sim::connections::{Connections, Endpoints, RETRY_TIMEOUT, Route};
use tests::sim::tiered::requests::{self, Read};
use tests::sim::tiered::restored;
use tests::sim::transactions::producer::{Library, Producer};
use tiered::restore::Selection;
use wire::client::Node;

use super::BROKERS;

const PLAIN: &str = "plain";
const COMPACTED: &str = "compacted";
/// All records of this tiered topic stay on the disks too, so that its objects can be harmed.
pub(super) const COPIED: &str = "copied";
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const TOPICS: [(&str, &[(&str, &str)]); 5] = [
    (PLAIN, &[]),
    (COMPACTED, &[("cleanup.policy", "compact")]),
    ("transactional", &[]),
    ("tiered", &[TIERED, ("local.retention.bytes", "1200")]),
    (COPIED, &[TIERED]),
];
/// Its segment never closes, so the bucket has its records only in bundles.
const BUNDLED: &str = "bundled";
const ABORTED: &str = "aborted";
const KEYS: u64 = 12;

pub(super) struct Topic {
    name: &'static str,
    pub(super) id: Uuid,
    /// Without the records that were deleted or replaced on purpose.
    acknowledged: BTreeMap<i64, String>,
    start: i64,
}

pub(super) async fn create(connections: &Connections, has_copy_delay: bool) -> BTreeMap<&'static str, Topic> {
    let mut topics = BTreeMap::new();
    let mut all = TOPICS.to_vec();
    all.extend(has_copy_delay.then_some((BUNDLED, &[TIERED][..])));
    for (name, configs) in all {
        let segment_bytes = if name == BUNDLED { "1000000" } else { "500" };
        let mut configs = [configs, &[("internal.segment.bytes", segment_bytes)]].concat();
        configs
            .extend((has_copy_delay && name == COMPACTED).then_some(("weir.remote.backup.enable", "true")));
        let id =
            requests::create_topic(&connections.client.any(), name, &[&BROKERS], &configs).await.unwrap();
        topics.insert(name, Topic { name, id, acknowledged: BTreeMap::new(), start: 0 });
    }
    topics
}

fn key(value: &str) -> &str {
    value.split(':').next().unwrap()
}

impl Topic {
    pub(super) async fn write(&mut self, endpoints: &Endpoints, connections: &Connections) {
        if ![PLAIN, COMPACTED].contains(&self.name) {
            return self.write_transactions(endpoints, connections).await;
        }
        let (name, client, route) = (self.name, &connections.client, Route::Leader(self.name, 0));
        for _ in 0..8 + client.below(8) {
            let values: Vec<String> = (0..=client.below(2))
                .map(|_| format!("{}:{}", client.below(KEYS), client.below(1 << 40)))
                .collect();
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for value in &values {
                batch.append(
                    endpoints.host.clock().wall_ms(),
                    Some(key(value).as_bytes()),
                    Some(value.as_bytes()),
                    &[],
                );
            }
            let request = &produce_request((name, self.id), 0, Records::from(batch.finish().to_bytes()));
            let send = |node: Node, _| async move {
                let response = node.call(request).await.map_err(|_| ErrorCode::NetworkException)?;
                let (error, offset) = produced(&response).unwrap();
                if error == ErrorCode::None { Ok(offset) } else { Err(error) }
            };
            let first = connections.retry(&route, RETRY_TIMEOUT, send).await.unwrap();
            for (offset, value) in (first..).zip(values) {
                self.acknowledged.retain(|_, earlier| name != COMPACTED || key(earlier) != key(&value));
                self.acknowledged.insert(offset, value);
            }
        }
        if name == PLAIN {
            let start = self.start + client.below(6) as i64;
            let delete =
                |node: Node, _| async move { requests::delete_records(&node, (name, 0), start).await };
            connections.retry(&route, RETRY_TIMEOUT, delete).await.unwrap();
            (self.start, self.acknowledged) = (start, self.acknowledged.split_off(&start));
        }
    }

    async fn write_transactions(&mut self, endpoints: &Endpoints, connections: &Connections) {
        let timeout = Duration::from_secs(600);
        let mut producer = Producer::init(endpoints, self.name, Library::Java, timeout).await.unwrap();
        for commits in [true, false, connections.client.below(2) == 0] {
            let value =
                |_| if commits { connections.client.below(1 << 40).to_string() } else { ABORTED.to_owned() };
            let values = (0..=connections.client.below(4)).map(value).collect();
            let records = producer.send(self.name, &[(0, values)].into()).await.unwrap();
            producer.end(commits).await.unwrap();
            self.acknowledged.extend(records.into_iter().filter(|_| commits).map(|r| (r.offset, r.value)));
        }
    }

    /// What a read_committed consumer misses at a replica, or must not get.
    pub(super) async fn fault(&self, node: &Node) -> Option<String> {
        let (mut read, mut offset, mut result) = (BTreeMap::new(), self.start, Ok(false));
        for _ in 0..200 {
            let fetched =
                requests::fetch(node, Read { is_committed: true, ..Read::at(self.id, 0, offset) }).await;
            result = fetched.map(|fetched| {
                read.extend(fetched.records);
                offset = fetched.next;
                offset >= fetched.end
            });
            if result == Ok(true) {
                break;
            }
        }
        self.fault_in(&read, &format!("the read ended at {offset} with {result:?}"))
    }

    /// The same for a restore from the bucket.
    pub(super) async fn fault_of_restore(&self, cluster: &Cluster, endpoints: &Endpoints) -> Option<String> {
        if ![BUNDLED, COPIED, COMPACTED].contains(&self.name) {
            return None;
        }
        let id = PartitionId { topic_id: self.id, partition: 0 };
        let source = restored::source(id, Selection::Live, self.name == COMPACTED);
        let plan = restored::plan(cluster, &endpoints.host, &source, 0).await;
        let read = restored::records(cluster, &endpoints.host, &source, &plan).await;
        self.fault_in(&read.into_iter().collect(), &format!("a restore has the gaps {:?}", plan.gaps()))
    }

    fn fault_in(&self, read: &BTreeMap<i64, String>, detail: &str) -> Option<String> {
        let name = self.name;
        let lost = self.acknowledged.iter().find(|(offset, value)| read.get(offset) != Some(value));
        let lost = lost.map(|(at, _)| format!("lost or changed: {name} at {at}; {detail}"));
        let aborted = read.iter().find(|(_, value)| *value == ABORTED);
        lost.or(aborted.map(|(at, _)| format!("an aborted record appears: {name} at {at}")))
    }
}
