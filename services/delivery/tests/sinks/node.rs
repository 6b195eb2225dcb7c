//! A real node with the topics of one delivery, which writes to an object store in memory.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bucket::sim::SimStore;
use client::consumer::{Connections, Consumer, ConsumerOptions, Event};
use client::producer::{NewRecord, Producer, ProducerOptions, TransactionOptions};
use delivery::batch::{Batch, Plan};
use delivery::definition::Definition;
use delivery::destination::{Context, Destination, Failure, Forecast, Rejection};
use delivery::destinations::Routes;
use delivery::task::{self, Status, Task};
use futures_util::future::BoxFuture;
use protocol::batch::Record;
use tokio::sync::watch;
use wire::client::ClusterOptions;

pub(crate) const LIMIT: Duration = Duration::from_secs(90);
pub(crate) const LETTERS: &str = "d.dead-letters";

pub(crate) async fn until(condition: impl AsyncFn() -> bool) {
    let reached = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LIMIT, reached).await.unwrap();
}

/// Ends with the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

fn launch(data: &Path) -> (Process, String) {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [broker, controller] = listeners.map(|listener| listener.local_addr().unwrap());
    let settings = format!(
        "node.id=1 process.roles=broker,controller controller.quorum.voters=1@{controller} \
         listeners=PLAINTEXT://{broker},CONTROLLER://{controller} controller.listener.names=CONTROLLER \
         weir.http.address= offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1 \
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
         allow.everyone.if.no.acl.found=true log.initial.task.delay.ms=0 log.retention.check.interval.ms=200 \
         log.retention.ms=-1 remote.log.manager.task.interval.ms=200 \
         remote.log.storage.system.enable=true"
    );
    let mut command = Command::new(crate::binary::weir_binary());
    command.arg("server").args(settings.split(' ').flat_map(|setting| ["--set", setting]));
    std::fs::create_dir(data.join("tiered")).unwrap();
    command.args(["--set", &format!("log.dirs={}/logs", data.display())]);
    command.args(["--set", &format!("weir.remote.storage.url=file://{}/tiered", data.display())]);
    let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    (Process(child.expect("run `make build` first")), broker.to_string())
}

pub(crate) struct Node {
    _process: Process,
    _data: tempfile::TempDir,
    address: String,
    pub(crate) context: Context,
    pub(crate) admin: admin::Client,
    pub(crate) store: SimStore,
    /// The plans that the destination has written.
    pub(crate) plans: Arc<Mutex<Vec<Plan>>>,
}

/// Records the plans. While `is_held`, the response to a successful write does not arrive.
struct Watched {
    inner: Box<dyn Destination>,
    plans: Arc<Mutex<Vec<Plan>>>,
    is_held: watch::Receiver<bool>,
}

impl Destination for Watched {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        self.inner.test()
    }

    fn routes(&self) -> Option<Arc<Routes>> {
        self.inner.routes()
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        self.inner.preview(batch)
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(async move {
            let rejections = self.inner.write(batch).await?;
            self.plans.lock().unwrap().push(batch.plan.clone());
            drop(self.is_held.wait_for(|is_held| !is_held).await);
            Ok(rejections)
        })
    }
}

/// A running task. Dropping it is a crash.
pub(crate) struct Running {
    task: host::Task<()>,
    pub(crate) status: watch::Receiver<Status>,
}

impl Running {
    pub(crate) fn start(task: Task) -> Running {
        let (status, host) = (task.status.subscribe(), task.kafka.host.clone());
        Running { task: host.spawn("delivery", task.run()), status }
    }

    pub(crate) async fn until(&mut self, condition: impl Fn(&Status) -> bool) -> Status {
        let waited = async { self.status.wait_for(|status| condition(status)).await.is_ok() };
        let is_reached = tokio::time::timeout(LIMIT, waited).await == Ok(true);
        let status = self.status.borrow().clone();
        assert!(is_reached, "{status:?}");
        status
    }

    pub(crate) async fn until_error(&mut self, part: &str) {
        self.until(|status| status.error.as_ref().is_some_and(|it| it.to_string().contains(part))).await;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// An empty value removes a setting.
pub(crate) fn definition(settings: &[(&str, &str)]) -> Definition {
    let all =
        [("topic", "t"), ("to", "s3://lake"), ("from", "earliest"), ("interval", "1s"), ("prefix", "p/")];
    let all = all.iter().chain(settings).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let mut all: BTreeMap<_, _> = all.collect();
    all.retain(|_, value| !value.is_empty());
    Definition::parse("d", &all).unwrap()
}

impl Node {
    /// Creates the topic `t` and the delivery `d`.
    pub(crate) async fn start(partitions: i32, settings: &[(&str, &str)]) -> Node {
        let (store, mut context) = (SimStore::new(1), crate::support::context(&["s3://lake"]));
        let bucket = store.bucket(&context.host);
        context.open_bucket = Arc::new(move |_, _| Ok(bucket.clone()));
        // The node exits if another socket has taken one of its ports.
        for _ in 0..3 {
            let data = tempfile::tempdir().unwrap();
            let (mut process, address) = launch(data.path());
            let admin =
                admin::Client::with_options(context.host.clone(), vec![address.clone()], Default::default());
            let is_up = admin.cluster.refresh(None).await.is_ok();
            if is_up && process.0.try_wait().unwrap().is_none() {
                let node = Node {
                    _process: process,
                    _data: data,
                    address,
                    context,
                    admin,
                    store,
                    plans: Arc::default(),
                };
                node.create("t", partitions, &[("max.message.bytes", "20000000")]).await;
                node.create(LETTERS, 1, &[]).await;
                task::reset(&node.kafka(), &definition(settings)).await.unwrap();
                return node;
            }
        }
        panic!("the node does not start");
    }

    pub(crate) async fn create(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        admin::topics::create(&self.admin, topic, partitions, 1, configs).await.unwrap();
        self.ends(topic, partitions).await;
    }

    /// Waits until the partitions have leaders.
    pub(crate) async fn ends(&self, topic: &str, partitions: i32) {
        let all = (0..partitions).map(|index| (topic.into(), index));
        let ends = self.kafka().cluster.offsets_for(all, wire::client::LATEST).await;
        assert!(ends.values().all(Result::is_ok), "{ends:?}");
    }

    pub(crate) fn kafka(&self) -> Connections {
        Connections::new(&self.context.host, [self.address.clone()], ClusterOptions::default())
    }

    pub(crate) fn command(&self, words: &str) {
        let mut command = Command::new(crate::binary::weir_binary());
        let output =
            command.args(words.split(' ')).args(["--bootstrap-server", &self.address]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// The task hangs after its first write, until the returned sender is dropped.
    pub(crate) fn held_task(&self, settings: &[(&str, &str)]) -> (Task, watch::Sender<bool>) {
        let (definition, (hold, is_held)) = (definition(settings), watch::channel(true));
        let inner = delivery::destinations::open(&definition, &self.context).unwrap();
        let destination = Box::new(Watched { inner, plans: Arc::clone(&self.plans), is_held });
        (Task::new(self.kafka(), definition, destination), hold)
    }

    pub(crate) fn task(&self, settings: &[(&str, &str)]) -> Task {
        self.held_task(settings).0
    }

    pub(crate) async fn until_written(&self, batches: usize) {
        until(async || self.plans.lock().unwrap().len() >= batches).await;
    }

    /// Writes one transaction of values with their partitions.
    pub(crate) async fn produce<V: AsRef<[u8]>>(&self, values: &[(i32, V)], commits: bool) {
        let (kafka, mut producer) = (self.kafka(), self.begin(values).await);
        if commits { producer.commit().await } else { producer.abort().await }.unwrap();
        // The markers are written when the next producer gets its id.
        let transaction = Some(TransactionOptions { transactional_id: "app".into(), timeout: LIMIT });
        Producer::new(&kafka.host, &kafka.cluster, ProducerOptions { transaction, ..Default::default() })
            .await
            .unwrap();
    }

    /// Sets the offset of a group in partition 0.
    pub(crate) async fn commit(&self, group: &str, topic: &str, offset: i64) {
        let topic_id = self.admin.topic(topic).await.unwrap().topic_id;
        let offset = wire::client::CommittedOffset { offset, leader_epoch: -1, metadata: "".into() };
        let offsets = [((topic.into(), 0), offset)].into();
        client::consumer::commit_before_joining(&self.kafka(), &group.into(), topic_id, &offsets)
            .await
            .unwrap();
    }

    /// Writes to partition 0, without a transaction.
    pub(crate) async fn append<V: AsRef<[u8]>>(&self, topic: &str, values: &[V]) {
        let kafka = self.kafka();
        let producer = Producer::new(&kafka.host, &kafka.cluster, ProducerOptions::default()).await.unwrap();
        for value in values {
            let record = NewRecord {
                timestamp_ms: crate::support::TIME_MS,
                key: None,
                value: Some(value.as_ref()),
                headers: &[],
            };
            producer.send(&topic.into(), 0, record).await.unwrap();
        }
        producer.flush().await.unwrap();
    }

    /// Leaves the transaction open.
    pub(crate) async fn begin<V: AsRef<[u8]>>(&self, values: &[(i32, V)]) -> Producer {
        let kafka = self.kafka();
        let transaction = Some(TransactionOptions { transactional_id: "app".into(), timeout: LIMIT });
        let options = ProducerOptions { transaction, ..Default::default() };
        let producer = Producer::new(&kafka.host, &kafka.cluster, options).await.unwrap();
        let partitions: BTreeMap<_, _> =
            values.iter().map(|(index, _)| (*index, ("t".into(), *index))).collect();
        producer.add_to_transaction(&partitions.into_values().collect::<Vec<_>>()).await.unwrap();
        let headers = [protocol::batch::RecordHeader { key: "h".into(), value: Some("v".into()) }];
        for (partition, value) in values {
            let (key, value) = (Some(&b"k"[..]), Some(value.as_ref()));
            let record = NewRecord { timestamp_ms: crate::support::TIME_MS, key, value, headers: &headers };
            producer.send(&"t".into(), *partition, record).await.unwrap();
        }
        producer
    }

    /// The lines of all objects, sorted.
    pub(crate) fn lines(&self) -> Vec<String> {
        let objects = self.store.objects();
        let lines = objects.values().flat_map(|object| str::from_utf8(object).unwrap().lines());
        let mut lines: Vec<String> = lines.map(str::to_owned).collect();
        lines.sort();
        lines
    }

    pub(crate) async fn letters(&self) -> Vec<Record> {
        let mut consumer =
            Consumer::new(self.kafka(), ConsumerOptions { read_committed: true, ..Default::default() });
        consumer.assign((LETTERS.into(), 0), Some(0));
        let mut letters = Vec::new();
        loop {
            match consumer.poll().await.unwrap() {
                Event::Records(records) => letters.extend(records.map(Result::unwrap)),
                Event::Idle { .. } => return letters,
                event => panic!("{event:?}"),
            }
        }
    }
}
