//! The kinds of work that are measured. A client performs one step at a time, and checks each response.

use std::time::{Duration, SystemTime};

use protocol::batch::{BatchBuilder, BatchOptions, batches};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest};
use protocol::{ErrorCode, Records, Str, Uuid};
use tests::process::{CLUSTER_ID, Node};
use tests::sim::client::{produce_request, produced};
use tests::sim::tiered::requests::create_request;
use tests::wait::Wait;

use crate::costs::connection::{Address, Connection, encode};
use crate::costs::scaled;

/// The number of records in a batch, and their size.
pub const SMALL: (usize, usize) = (1, 100);
pub const LARGE: (usize, usize) = (128, 1000);
pub const FETCH_BYTES: i32 = 1 << 20;
/// `Work::Consume` reads this many large batches again and again.
pub const BACKLOG_BATCHES: usize = 800;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    ProduceSmall,
    ProduceLarge,
    Consume,
    Deliver,
    ReplicateSmall,
    ReplicateAmongIdle,
    ReplicateLarge,
}

impl Work {
    pub fn name(self) -> &'static str {
        match self {
            Work::ProduceSmall => "produce 100 bytes",
            Work::ProduceLarge => "produce 128 KB",
            Work::Consume => "fetch 1 MiB",
            Work::Deliver => "produce 100 bytes to a waiting consumer",
            Work::ReplicateSmall => "produce 100 bytes to three replicas",
            Work::ReplicateAmongIdle => "the same beside 2,000 idle partitions",
            Work::ReplicateLarge => "produce 128 KB to three replicas",
        }
    }

    pub fn replicas(self) -> i32 {
        if matches!(self, Work::ReplicateSmall | Work::ReplicateAmongIdle | Work::ReplicateLarge) {
            3
        } else {
            1
        }
    }

    pub fn batch(self) -> (usize, usize) {
        if matches!(self, Work::ProduceLarge | Work::Consume | Work::ReplicateLarge) { LARGE } else { SMALL }
    }

    pub fn start_nodes(self) -> Vec<Node> {
        Node::cluster(self.replicas().cast_unsigned(), &[CLUSTER_ID])
    }

    /// Creates a topic that node 1 leads, and returns the function that performs one step.
    pub fn prepare(self, leader: Address<'_>, configs: &[(&str, &str)]) -> Box<dyn FnMut()> {
        if self == Work::ReplicateAmongIdle {
            let partitions = scaled(2000) as i32;
            create_topic(leader, "idle", (partitions, 3), &[]);
            Producer::new(leader, "idle", partitions - 1, SMALL).await_leader();
        }
        let topic = format!("{self:?}");
        create_topic(leader, &topic, (1, self.replicas()), configs);
        let mut producer = Producer::new(leader, &topic, 0, self.batch());
        let mut consumer = Consumer::new(leader, &topic, producer.await_leader());
        match self {
            Work::Consume => {
                (0..BACKLOG_BATCHES).for_each(|_| producer.produce());
                Box::new(move || {
                    consumer.offset %= (BACKLOG_BATCHES * LARGE.0 * 9 / 10) as i64;
                    consumer.send();
                    consumer.receive();
                })
            }
            Work::Deliver => Box::new(move || {
                consumer.send();
                producer.produce();
                consumer.receive();
            }),
            _ => Box::new(move || producer.produce()),
        }
    }
}

/// All partitions have their replicas on the first nodes.
pub fn create_topic(
    address: Address<'_>,
    name: &str,
    (partitions, replicas): (i32, i32),
    configs: &[(&str, &str)],
) {
    let brokers: Vec<i32> = (1..=replicas).collect();
    let request = create_request(name, &vec![&brokers[..]; partitions as usize], configs);
    let request = CreateTopicsRequest { timeout_ms: 30_000, ..request };
    let response = Connection::open(address).call(&request);
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

/// Sends the same batch again and again, with acks=all.
pub struct Producer {
    pub connection: Connection,
    pub request: Vec<u8>,
    records: usize,
}

impl Producer {
    pub fn new(
        address: Address<'_>,
        topic: &str,
        partition: i32,
        (records, bytes): (usize, usize),
    ) -> Producer {
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for key in 0..records as u32 {
            batch.append(now_ms, Some(&key.to_be_bytes()), Some(&vec![7; bytes]), &[]);
        }
        let request =
            produce_request((topic, Uuid::ZERO), partition, Records::from(batch.finish().to_bytes()));
        let request = encode(&ProduceRequest { timeout_ms: 30_000, ..request });
        Producer { connection: Connection::open(address), request, records }
    }

    /// Produces until it succeeds. Returns the end of the log.
    pub fn await_leader(&mut self) -> i64 {
        Wait::up_to(Duration::from_secs(30)).until("the leader accepts records", || {
            self.send();
            match produced(&self.connection.receive::<ProduceRequest>()).unwrap() {
                (ErrorCode::None, offset) => Ok(offset + self.records as i64),
                (error, _) => Err(error.to_string()),
            }
        })
    }

    pub fn send(&mut self) {
        self.connection.send(&self.request);
    }

    pub fn receive(&mut self) {
        assert_eq!(produced(&self.connection.receive::<ProduceRequest>()).unwrap().0, ErrorCode::None);
    }

    pub fn produce(&mut self) {
        self.send();
        self.receive();
    }
}

/// Reads partition 0.
pub struct Consumer {
    pub connection: Connection,
    topic: Str,
    offset: i64,
}

impl Consumer {
    pub fn new(address: Address<'_>, topic: &str, offset: i64) -> Consumer {
        Consumer { connection: Connection::open(address), topic: Str::from(topic), offset }
    }

    pub fn send(&mut self) {
        let partition = FetchPartition {
            fetch_offset: self.offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topic =
            FetchTopic { topic: self.topic.clone(), partitions: vec![partition], ..Default::default() };
        let request =
            FetchRequest { max_wait_ms: 30_000, min_bytes: 1, topics: vec![topic], ..Default::default() };
        self.connection.send(&encode(&request));
    }

    pub fn receive(&mut self) {
        let mut response = self.connection.receive::<FetchRequest>();
        let records = response.responses[0].partitions[0].records.take().unwrap().to_bytes().unwrap();
        let last = batches(records).last().expect("the response has records").unwrap();
        self.offset = last.header.next_offset().0;
    }
}
