//! Topics that change in every way while clients write to them. A model says what they must and may contain.
//!
//! | file | contents |
//! |---|---|
//! | `model` | what was sent and acknowledged, and the rules for comparing that with a replica |
//! | `writers` | producers of repeated keys, tombstones, late records and transactions |
//! | `administrator` | the operations on a topic |
//! | `audit` | reads every replica, and compares it with the model |

mod administrator;
mod audit;
mod model;
mod writers;

use std::collections::BTreeMap;
use std::sync::Arc;

use host::{Mutex, Task};

pub(crate) use self::administrator::Operation;
use self::model::TopicModel;
use super::client::Client;
use super::connections::Endpoints;

const TABLE: &str = "life-table";
const EVENTS: &str = "life-events";
pub(crate) const TOPICS: [&str; 2] = [TABLE, EVENTS];
const PARTITIONS_MAX: i32 = 3;

/// What one seed does with the topics.
#[derive(Clone, Debug)]
pub(crate) struct Mix {
    /// An operation is listed more often if it is more likely.
    pub(crate) operations: Vec<Operation>,
    pub(crate) late_percent: u64,
    pub(crate) has_transactions: bool,
    pub(crate) is_tiered: bool,
}

/// One name, which several topics have in turn.
#[derive(Clone)]
pub(crate) struct Topic {
    name: &'static str,
    mix: Mix,
    endpoints: Endpoints,
    client: Client,
    model: Arc<Mutex<TopicModel>>,
    /// How often each operation has succeeded.
    pub(crate) happened: Arc<Mutex<BTreeMap<&'static str, usize>>>,
}

impl Topic {
    pub(crate) fn new(name: &'static str, mix: &Mix, endpoints: Endpoints, client: &Client) -> Topic {
        let events = Operation::ALL.map(Operation::event).into_iter().chain(writers::EVENTS);
        let happened = Arc::new(Mutex::new(events.map(|event| (event, 0)).collect()));
        Topic { name, mix: mix.clone(), endpoints, client: client.clone(), model: Arc::default(), happened }
    }

    /// The tasks end when the client is stopped.
    pub(crate) fn start(&self) -> Vec<Task<()>> {
        let host = &self.endpoints.host;
        let mut tasks = vec![
            host.spawn("administrator", self.connect().administer()),
            host.spawn("writer", self.connect().write_keys()),
            host.spawn(
                "mover between log dirs",
                self.connect().client.relocate_for_ever(self.name, PARTITIONS_MAX),
            ),
        ];
        if self.mix.has_transactions {
            tasks.push(host.spawn("writer", self.connect().write_transactions()));
        }
        tasks
    }

    /// This topic on new connections.
    pub(crate) fn connect(&self) -> Topic {
        Topic { client: self.client.through(self.endpoints.connect().client), ..self.clone() }
    }

    fn count(&self, event: &'static str) {
        *self.happened.lock().entry(event).or_default() += 1;
    }

    fn some_partition(&self) -> i32 {
        let count = self.model.lock().partition_count.max(1);
        self.client.below(count as u64) as i32
    }
}
