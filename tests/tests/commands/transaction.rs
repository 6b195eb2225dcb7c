//! Tests `weir transaction` against Weir and Kafka, `kafka-transactions` against Weir, and the settings of small clusters.

use std::process::Command;
use std::time::UNIX_EPOCH;

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::ProducerId;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use protocol::{ErrorCode, Records, Request, Str};
use serde_json::json;
use tests::kafka::{Kafka, Tools};
use tests::process::{CLUSTER_ID, Node, root, runtimes, weir_binary};
use tests::wait::LONG_WAIT;
use wire::client::{Cluster, ClusterOptions};

use tests::command::Cli;

const SETTINGS: &[&str] = &[
    "transaction.state.log.num.partitions=3",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    // Lets a producer write to a partition that its coordinator does not know, which leaves a hanging transaction.
    "transaction.partition.verification.enable=false",
];

/// A producer with version 1 of the transaction protocol, whose steps a test can omit.
struct Producer {
    cluster: Cluster,
    runtime: tokio::runtime::Runtime,
    transactional_id: Str,
    id: i64,
    epoch: i16,
}

impl Producer {
    fn start(cli: &Cli, transactional_id: &str) -> Producer {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let options = ClusterOptions { retry_max: LONG_WAIT.timeout, ..Default::default() };
        let cluster = runtime.block_on(async { Cluster::new(&host::real::host(), [cli.0.clone()], options) });
        let transactional_id = Str::from(transactional_id);
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: 900_000,
            ..Default::default()
        };
        let call = cluster.call_transaction_coordinator(&transactional_id, &request, |r| r.error_code);
        let (_, response) = runtime.block_on(call).unwrap();
        assert_eq!(response.error_code, 0);
        Producer {
            cluster,
            runtime,
            transactional_id,
            id: response.producer_id,
            epoch: response.producer_epoch,
        }
    }

    /// Tries all brokers until one gives a final response.
    fn call<R: Request>(&self, version: i16, request: &R, code_of: fn(R::Response) -> i16) -> ErrorCode {
        let mut found = None;
        LONG_WAIT.until("a broker serves the request", || {
            let brokers = self.runtime.block_on(self.cluster.refresh(Some(&[]))).unwrap().brokers;
            let mut codes = brokers.iter().filter_map(|broker| {
                let node = self.cluster.broker(broker.node_id)?;
                let call = async { node.session().await?.call_up_to(version, request).await };
                Some(ErrorCode::from_code(code_of(self.runtime.block_on(call).ok()?)))
            });
            found = codes.find(|code| !code.is_retriable());
            found.is_some()
        });
        found.unwrap()
    }

    fn add(&self, topic: &str, partitions: &[i32]) {
        let topic = AddPartitionsToTxnTopic {
            name: Str::from(topic),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let code = self.call(3, &request, |r| {
            r.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        assert_eq!(code, ErrorCode::None);
    }

    /// Writes this producer's first record to partition 0. It is an hour old, so that Kafka's tool examines it.
    fn write(&self, topic: &str, value: &str) {
        let mut batch = BatchBuilder::new(BatchOptions {
            transactional: true,
            producer_id: ProducerId(self.id),
            producer_epoch: self.epoch,
            base_sequence: 0,
            ..Default::default()
        });
        batch.append(
            UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - 3_600_000,
            None,
            Some(value.as_bytes()),
            &[],
        );
        let records = Some(Records::from(batch.finish().to_bytes()));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: Str::from(topic),
                partition_data,
                ..Default::default()
            }],
        };
        assert_eq!(
            self.call(11, &request, |r| r.responses[0].partition_responses[0].error_code),
            ErrorCode::None
        );
    }

    /// Starts a producer with an open transaction in both partitions. Its record contains the transactional id.
    fn open(cli: &Cli, transactional_id: &str, topic: &str) -> Producer {
        let producer = Producer::start(cli, transactional_id);
        producer.add(topic, &[1, 0]);
        producer.write(topic, transactional_id);
        producer
    }

    fn commit(&self) -> ErrorCode {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
            ..Default::default()
        };
        self.call(3, &request, |r| r.error_code)
    }
}

/// A node with the topic `t`.
fn start(settings: &[&str]) -> (Node, Cli) {
    let node = Node::start(&[SETTINGS, settings].concat());
    let cli = Cli(node.bootstrap());
    cli.create("t", 1);
    (node, cli)
}

fn check_list_describe_and_fence(cli: &Cli) {
    let list = |filter: &str| cli.rows(&format!("transaction list{filter}"), &["transactional_id", "state"]);
    assert_eq!(list(""), json!([]));
    let (open, done) = (Producer::open(cli, "open", "t"), Producer::open(cli, "007", "t"));
    assert_eq!(done.commit(), ErrorCode::None);
    LONG_WAIT.until("the commit is complete", || {
        list("") == json!([["007", "CompleteCommit"], ["open", "Ongoing"]])
    });
    for filter in [" --state ongoing", " --open-for 0s", &format!(" --producer-id {}", open.id)] {
        assert_eq!(list(filter), json!([["open", "Ongoing"]]), "{filter}");
    }
    assert_eq!(list(" --open-for 1h"), json!([]));
    let columns = ["producer_id", "producer_epoch", "coordinator", "timeout_ms", "partitions"];
    let expected = json!([[open.id, 0, 1, 900_000, ["t-0", "t-1"]], [done.id, 0, 1, 900_000, []]]);
    assert_eq!(cli.rows("transaction describe open 007", &columns), expected);
    let since = cli.rows("transaction describe open 007", &["open_since"]);
    assert!(since[0][0].is_string() && since[1][0].is_null(), "{since}");

    cli.assert_fails("transaction abort missing", "`weir transaction list`");
    let partly = cli.run("transaction describe missing open");
    assert!(
        partly.code == 1 && partly.err.contains("NOT_FOUND") && partly.out.contains("t-0,t-1"),
        "{partly:?}"
    );

    cli.assert_fails(
        "transaction abort -t t -p 0 --start-offset 0",
        "coordinator of transactional id \"open\"",
    );
    cli.run("transaction abort open --dry-run").out();
    assert_eq!(cli.committed("t"), "", "the open transaction blocks the committed one");
    let warning = || cli.run("consume t --from earliest --exit-at-end --read-committed").err;
    assert!(warning().contains("open transactions, which begin in t-0 at offset 0;"), "{}", warning());
    assert_eq!(cli.rows("transaction abort open", &["state_before", "fenced"]), json!([["Ongoing", true]]));
    assert_eq!(cli.committed("t"), "007\n");
    assert_eq!(warning(), "");
    assert_eq!(cli.run("consume t --from earliest --exit-at-end").out(), "open\n007\n");
    assert_eq!(open.commit(), ErrorCode::ProducerFenced);
}

fn check_hanging(cli: &Cli) {
    cli.create("h", 1);
    // The coordinator knows only the other partition of `stray`, and does not know the producer id of `unknown`.
    let stray = Producer::start(cli, "stray");
    stray.add("h", &[1]);
    stray.write("h", "stray");
    Producer { id: 777_777, ..Producer::start(cli, "unknown") }.write("h", "unknown");
    let healthy = Producer::open(cli, "healthy", "h");
    let columns = ["topic", "partition", "start_offset", "status", "transactional_id"];
    let find = |options: &str| cli.rows(&format!("transaction find-hanging{options}"), &columns);
    assert_eq!(find(""), json!([["h", 0, 0, "hanging", "stray"], ["h", 0, 1, "hanging", null]]));
    assert_eq!(find(" --all -t h")[2], json!(["h", 0, 2, "active", "healthy"]));
    assert_eq!(find(" -t h:1 -t t"), json!([]));

    let abort = |offset: i64| format!("transaction abort -t h -p 0 --start-offset {offset}");
    cli.assert_fails(&abort(0), "can still add records");
    cli.run("transaction abort stray").out();
    cli.run(&format!("{} --dry-run", abort(0))).out();
    assert_eq!(cli.rows(&abort(0), &["producer_id", "aborted"]), json!([[stray.id, true]]));
    cli.assert_fails(&abort(0), "no open transaction starts at offset 0 of h-0");
    cli.assert_fails(&abort(2), "it is not hanging");
    assert_eq!(healthy.commit(), ErrorCode::None);
    assert_eq!(cli.committed("h"), "");
    cli.run(&abort(1)).out();
    assert_eq!(find(""), json!([]));
    // The manual marker must not fence the coordinator of the producer's later transactions.
    assert_eq!(Producer::open(cli, "stray", "h").commit(), ErrorCode::None);
    LONG_WAIT.until("readers continue", || cli.committed("h") == "healthy\nstray\n");
}

#[test]
fn transactions_are_listed_described_and_aborted_by_id() {
    let (_node, cli) = start(&[]);
    check_list_describe_and_fence(&cli);
}

#[test]
fn only_hanging_transactions_are_aborted_by_offset() {
    let (_node, cli) = start(&[]);
    check_hanging(&cli);
}

#[test]
fn commands_work_against_kafka() {
    if !runtimes::have("kafka") {
        return;
    }
    let kafka = Kafka::cluster(1, SETTINGS);
    let cli = Cli(format!("127.0.0.1:{}", kafka[0].port));
    cli.create("t", 1);
    check_list_describe_and_fence(&cli);
    check_hanging(&cli);
}

#[test]
fn kafka_transactions_tool_works_against_weir() {
    if !runtimes::have("kafka") {
        return;
    }
    let (_node, cli) = start(&[]);
    let (stray, open) = (Producer::start(&cli, "stray"), Producer::open(&cli, "open", "t"));
    stray.write("t", "stray");
    cli.run("produce t -p 0 -v plain").out();
    let mut tools = Tools::start();
    // Returns the given columns of each row below the heading.
    let mut tool = |line: &str, columns: &[usize]| -> Vec<String> {
        let args: Vec<&str> = ["--bootstrap-server", &cli.0].into_iter().chain(line.split(' ')).collect();
        let out = tools.run("transactions", &args, "").out();
        let cells = |row: &str| {
            columns
                .iter()
                .map(|at| row.split_whitespace().nth(*at).expect(&out))
                .collect::<Vec<_>>()
                .join(" ")
        };
        let mut rows: Vec<String> = out.lines().skip(1).map(cells).collect();
        rows.sort();
        rows
    };
    LONG_WAIT.until("all coordinators are loaded", || cli.run("transaction find-hanging").code == 0);
    assert_eq!(tool("list", &[0, 3]), ["open Ongoing", "stray Empty"]);
    assert_eq!(tool("list --transactional-id-pattern s.*", &[0]), ["stray"]);
    assert_eq!(tool("describe --transactional-id open", &[2, 4, 5]), [format!("{} Ongoing 900000", open.id)]);
    assert_eq!(tool("describe-producers --topic t --partition 0", &[5]), ["0", "1", "None"]);
    assert_eq!(tool("find-hanging --broker-id 1", &[0, 1, 2, 5]), [format!("t 0 {} 1", stray.id)]);
    tool("abort --topic t --partition 0 --start-offset 1", &[]);
    assert_eq!(cli.committed("t"), "");
    tool("forceTerminateTransaction --transactionalId open", &[]);
    LONG_WAIT.until("readers continue", || cli.committed("t") == "plain\n");
    assert_eq!(open.commit(), ErrorCode::ProducerFenced);
}

#[test]
fn transaction_with_an_offline_coordinator_is_not_aborted() {
    let mut nodes = Node::cluster(3, &[SETTINGS, &[CLUSTER_ID]].concat());
    let cli = Cli(nodes[0].bootstrap());
    cli.create("t", 3);
    for node in &nodes {
        LONG_WAIT.until("all brokers know the topic", || {
            node.leader_and_isr("t").is_some_and(|(_, isr)| isr == 3)
        });
    }
    let producer = Producer::open(&cli, "open", "t");
    let coordinator = cli.rows("transaction describe open", &["coordinator"]);
    let at = nodes.iter().position(|node| coordinator[0][0] == node.id()).unwrap();
    let cli = Cli(nodes[(at + 1) % 3].bootstrap());
    nodes[at].kill();
    for line in ["transaction abort -t t -p 0 --start-offset 0", "transaction find-hanging -t t"] {
        LONG_WAIT.until("the command reports the offline coordinator", || {
            let output = cli.run(line);
            assert_eq!(output.code, 1, "{output:?}");
            output.err.contains("__transaction_state has no leader")
        });
    }
    LONG_WAIT.until("list reports it", || cli.run("transaction list").err.contains("may be incomplete"));
    nodes[at].launch();
    assert_eq!(producer.commit(), ErrorCode::None);
    LONG_WAIT.until("the record is committed", || cli.committed("t") == "open\n");
}

#[test]
fn transaction_whose_id_the_user_cannot_see_is_not_aborted() {
    let (_node, cli) = start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    Producer::open(&cli, "open", "t");
    cli.run("acl add --allow-principal User:other --transactional-id *").out();
    LONG_WAIT.until("the id is hidden", || cli.rows("transaction list", &[]) == json!([]));
    cli.assert_fails("transaction abort -t t -p 0 --start-offset 0", "Describe permission on all");
    cli.assert_fails("transaction abort open", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED");
}

#[test]
fn mirrored_transaction_is_not_hanging() {
    let (_source_node, source) = start(&[]);
    Producer::open(&source, "open", "t");
    let node = Node::start(&[]);
    let cli = Cli(node.bootstrap());
    let file = node.dir.path().join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\n", source.0)).unwrap();
    let mut create = cli.command("mirror create -t t");
    create.arg("--from").arg(file);
    runtimes::run(create, b"");
    LONG_WAIT
        .until("the record is copied", || cli.run("transaction find-hanging --all").out.contains("mirrored"));
    assert_eq!(cli.rows("transaction find-hanging", &[]), json!([]));
    cli.assert_fails("transaction abort -t t -p 0 --start-offset 0", "in the source cluster");
}

#[test]
fn ids_stay_text_and_mistakes_are_explained() {
    let (_node, cli) = start(&[]);
    let id = "a\n\u{1b}[2J\"é$(x)";
    Producer::start(&cli, id);
    assert_eq!(cli.rows(&format!("transaction describe {id}"), &["transactional_id"]), json!([[id]]));
    let table = cli.run("transaction list").out();
    assert!(table.contains(r#"a\n\u{1b}[2J"é$(x)  Empty"#), "{table}");
    cli.assert_fails("transaction list --state open", "expected one of Ongoing");
    let invalid = cli.run("transaction list --open-for soon");
    assert!(invalid.code == 2 && invalid.err.contains("not a valid duration"), "{invalid:?}");
    cli.assert_fails("transaction describe ", "is empty");
    cli.assert_fails("transaction find-hanging -t missing", "`weir topic list`");
    cli.assert_fails("transaction abort -t t -p 9 --start-offset 0", "has no partition 9");
    for options in ["", " -t t -p 0", " a -p 0", " a -t t -p 0 --start-offset 0", " -p 0 --start-offset 0"] {
        assert_eq!(cli.run(&format!("transaction abort{options}")).code, 2, "{options}");
    }
}

#[test]
fn committed_reader_from_latest_starts_at_the_open_transaction() {
    let (node, cli) = start(&[]);
    cli.run("produce t -p 0 -v before").out();
    let producer = Producer::open(&cli, "open", "t");
    let command = cli.command("consume t -p 0 --read-committed --max 1");
    let reader = std::thread::spawn(move || runtimes::run(command, b""));
    // The first fetch reads the last stable offset.
    let fetches = "kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"t\"}";
    LONG_WAIT.until("the reader is waiting", || node.sample(fetches).is_some_and(|count| count >= 3.0));
    assert_eq!(producer.commit(), ErrorCode::None);
    cli.run("produce t -p 0 -v after").out();
    assert_eq!(reader.join().unwrap(), "open\n");
}

#[test]
fn files_for_one_node_configure_the_state_topics_and_older_files_get_a_note() {
    let dir = tempfile::tempdir().unwrap();
    let mut init = Command::new(weir_binary());
    init.args(["security", "init", "--node", "1@127.0.0.1"]).arg(dir.path().join("security"));
    runtimes::run(init, b"");
    let notes = |text: &str| {
        std::fs::write(dir.path().join("file"), format!("{text}\nlog.dirs=data\n")).unwrap();
        let mut check = Command::new(weir_binary());
        check.current_dir(dir.path()).args(["server", "--check", "--config", "file"]);
        let output = runtimes::output(check, b"");
        assert_eq!(output.code, 0, "{output:?}");
        output.err
    };
    for file in
        [dir.path().join("security/server-1.properties"), root().join("tools/package/server.properties")]
    {
        let text = std::fs::read_to_string(file).unwrap();
        for prefix in ["transaction.state.log", "share.coordinator.state.topic"] {
            let needed = ["replication.factor", "min.isr"].map(|name| format!("{prefix}.{name}=1"));
            let (found, older): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.starts_with(prefix));
            assert_eq!(found, needed);
            assert!(!notes(&text).contains(prefix));
            assert!(notes(&older.join("\n")).contains(&needed.join(" and ")));
        }
    }
}
