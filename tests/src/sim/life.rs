//! Topics that change in every way while clients write to them. A model says what they must and may contain.
//!
//! | file | contents |
//! |---|---|
//! | `model` | what was sent and acknowledged, and the rules for comparing that with a replica |
//! | `writers` | producers of repeated keys, tombstones, late records and transactions |
//! | `administrator` | the operations on a topic |
//! | `declarer` | the claim of `weir apply` on a topic |
//! | `audit` | reads every replica, and compares it with the model |
//! | `journal` | a topic that does not change, with consumers, a group, retries and pipelines |
//! | `copies` | how a topic continues in a mirror, a promoted standby or a restored topic |

mod administrator;
mod audit;
mod copies;
mod declarer;
pub mod journal;
mod model;
mod writers;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::{Mutex, Task};
use protocol::ids::PartitionId;

use self::administrator::Operation;
pub use self::copies::Saved;
use self::model::TopicModel;
use super::client::Client;
use super::connections::Endpoints;
use crate::random::Random;

const TABLE: &str = "life-table";
const EVENTS: &str = "life-events";
pub const JOURNAL: &str = "life-journal";
/// The topics that change.
pub const TOPICS: [&str; 2] = [TABLE, EVENTS];
pub(super) const PARTITIONS_MAX: i32 = 4;

/// What one seed does with the topics.
#[derive(Clone, Debug, Default)]
pub struct Mix {
    /// An operation is listed more often if it is more likely.
    operations: Vec<Operation>,
    late_percent: u64,
    transactional_writers: usize,
    pub(crate) is_tiered: bool,
    /// `delete.retention.ms`
    pub tombstone_ms: &'static str,
    /// The table has a backup in the bucket. So has a journal that is not tiered, which is compacted for that.
    pub(crate) has_backup: bool,
    /// It needs brokers that serve the calls of services.
    pub(crate) has_claims: bool,
}

impl Mix {
    pub fn draw(random: &mut Random, is_tiered: bool) -> Mix {
        let repeat = |operation| vec![operation; random.one_of(&[0, 0, 1, 1, 4])];
        Mix {
            operations: Operation::ALL.into_iter().flat_map(repeat).collect(),
            late_percent: random.one_of(&[0, 40, 40, 90]),
            transactional_writers: random.one_of(&[0, 1, 4]),
            is_tiered,
            tombstone_ms: "500",
            has_backup: false,
            has_claims: false,
        }
    }
}

#[derive(Clone)]
struct Site {
    endpoints: Endpoints,
    client: Client,
}

/// One name, which several topics have in turn.
#[derive(Clone)]
pub struct Topic {
    pub(super) name: &'static str,
    mix: Mix,
    sites: Vec<Site>,
    /// The index of the cluster to which the bootstrap name points.
    site: Arc<AtomicUsize>,
    /// Held during an operation.
    turn: Arc<tokio::sync::Mutex<()>>,
    model: Arc<Mutex<TopicModel>>,
    /// How often each operation has succeeded.
    pub happened: Arc<Mutex<BTreeMap<&'static str, usize>>>,
    /// How often each operation was requested.
    pub(crate) attempted: Arc<Mutex<BTreeMap<&'static str, usize>>>,
}

impl Topic {
    pub fn new(name: &'static str, mix: &Mix, endpoints: Endpoints, client: &Client) -> Topic {
        let events = Operation::ALL.map(Operation::event).into_iter().chain(writers::EVENTS);
        let events = events.chain([declarer::EVENT]);
        let happened = Arc::new(Mutex::new(events.map(|event| (event, 0)).collect()));
        Topic {
            name,
            mix: mix.clone(),
            sites: vec![Site { endpoints, client: client.clone() }],
            site: Arc::default(),
            turn: Arc::default(),
            model: Arc::default(),
            happened,
            attempted: Arc::default(),
        }
    }

    /// The tasks end when the client is stopped.
    pub fn start(&self) -> Vec<Task<()>> {
        let host = &self.endpoints().host;
        let mut tasks = vec![
            host.spawn("administrator", self.connect().administer()),
            host.spawn("writer", self.connect().write_keys()),
        ];
        for number in 0..self.mix.transactional_writers {
            tasks.push(host.spawn("writer", self.connect().write_transactions(number)));
        }
        if self.mix.has_claims {
            tasks.push(host.spawn("declarer", self.connect().declare()));
        }
        tasks
    }

    /// This topic on new connections.
    pub fn connect(&self) -> Topic {
        let mut topic = self.clone();
        for Site { endpoints, client } in &mut topic.sites {
            *client = client.through(endpoints.connect().client);
        }
        topic
    }

    fn site(&self) -> usize {
        self.site.load(Ordering::Relaxed)
    }

    pub(super) fn client(&self) -> &Client {
        &self.sites[self.site()].client
    }

    fn endpoints(&self) -> &Endpoints {
        &self.sites[self.site()].endpoints
    }

    /// Records that a replica loses power before it has flushed these offsets.
    pub(super) fn note_unflushed(&self, id: PartitionId, offsets: Range<i64>) {
        self.model.lock().partition(id.topic_id, id.partition).unflushed.push(offsets);
    }

    fn count_attempt(&self, event: &'static str) {
        *self.attempted.lock().entry(event).or_default() += 1;
    }

    fn count(&self, event: &'static str) {
        *self.happened.lock().entry(event).or_default() += 1;
    }

    /// Sometimes only two brokers, so that replicas leave and return in a cluster of three too.
    fn some_replicas(&self) -> Vec<i32> {
        let mut replicas = self.client().some_replicas();
        replicas.truncate(if self.client().below(3) == 0 { 2 } else { 3 });
        replicas
    }

    fn some_partition(&self) -> i32 {
        let count = self.model.lock().partition_count.max(1);
        self.client().below(count as u64) as i32
    }
}
