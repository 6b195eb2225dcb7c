//! Tests `/metrics` of a real node: the names that dashboards query, and the metrics that clients push.

use std::io::Write as _;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tests::command::weir_with_input;
use tests::process::{Node, Server as _, requests, runtimes};
use tests::wait::WAIT;

fn scrape(node: &Node) -> String {
    let (status, text) = node.http("/metrics").expect("it responds");
    assert_eq!(status, 200);
    text
}

/// The value of a series. Its labels must be in the order of the output.
fn value(text: &str, series: &str) -> Option<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
    line.parse().ok()
}

/// The metrics that the dashboards and alerts of Strimzi and the JMX exporter use for nodes, and kafka_exporter's for
/// topics.
const USED_BY_DASHBOARDS: &[&str] = &[
    "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_bytesout_total",
    "kafka_server_brokertopicmetrics_totalproducerequests_total{topic=\"t\"}",
    "kafka_server_brokertopicmetrics_failedproducerequests_total",
    "kafka_server_brokertopicmetrics_totalfetchrequests_total",
    "kafka_server_brokertopicmetrics_failedfetchrequests_total",
    "kafka_server_replicamanager_leadercount",
    "kafka_server_replicamanager_partitioncount",
    "kafka_server_replicamanager_underreplicatedpartitions",
    "kafka_server_replicamanager_underminisrpartitioncount",
    "kafka_server_replicamanager_offlinereplicacount",
    "kafka_server_replicamanager_isrshrinks_total",
    "kafka_server_replicamanager_isrexpands_total",
    "kafka_server_replicafetchermanager_maxlag{clientId=\"Replica\"}",
    "kafka_server_kafkaserver_brokerstate",
    "kafka_server_kafkaserver_linux_disk_read_bytes",
    "kafka_server_kafkaserver_linux_disk_write_bytes",
    "kafka_server_socket_server_metrics_connection_count{listener=\"PLAINTEXT\",networkProcessor=\"0\"}",
    "kafka_server_socketservermetrics_connection_count{listener=\"PLAINTEXT\",networkProcessor=\"0\"}",
    "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    "kafka_network_socketserver_networkprocessoravgidle_percent",
    "kafka_network_requestmetrics_requestbytes_count{request=\"Metadata\"}",
    "kafka_network_requestmetrics_errors_total{error=\"NONE\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_totaltimems{quantile=\"0.99\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_localtimems{quantile=\"0.50\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_remotetimems{quantile=\"0.999\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_requestqueuetimems{quantile=\"0.99\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_responsequeuetimems{quantile=\"0.99\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_responsesendtimems{quantile=\"0.99\",request=\"Metadata\"}",
    "kafka_network_requestmetrics_totaltimems_count{request=\"Metadata\"}",
    "kafka_log_log_size{partition=\"0\",topic=\"t\"}",
    "kafka_log_log_logstartoffset{partition=\"0\",topic=\"t\"}",
    "kafka_log_log_logendoffset{partition=\"0\",topic=\"t\"}",
    "kafka_log_log_numlogsegments{partition=\"0\",topic=\"t\"}",
    "kafka_log_logflushstats_logflushrateandtimems_count",
    "kafka_log_logmanager_offlinelogdirectorycount",
    "kafka_cluster_partition_underminisr{partition=\"0\",topic=\"t\"}",
    "kafka_cluster_partition_atminisr{partition=\"0\",topic=\"t\"}",
    "kafka_cluster_partition_replicascount{partition=\"0\",topic=\"t\"}",
    "kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation=\"Produce\"}",
    "kafka_server_fetchsessioncache_numincrementalfetchsessions",
    "kafka_controller_kafkacontroller_activecontrollercount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_controller_kafkacontroller_globaltopiccount",
    "kafka_controller_kafkacontroller_globalpartitioncount",
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
    "kafka_controller_kafkacontroller_fencedbrokercount",
    "kafka_controller_kafkacontroller_activebrokercount",
    "kafka_server_raft_metrics_current_leader",
    "kafka_server_raft_metrics_current_epoch",
    "kafka_server_raft_metrics_high_watermark",
    "kafka_server_raftmetrics_current_state{state=\"leader\"}",
    "kafka_server_raft_metrics_current_state_info{current_state=\"leader\"}",
    "kafka_server_raftmetrics_append_records_rate",
    "kafka_server_raftmetrics_fetch_records_rate",
    "kafka_server_raftmetrics_commit_latency_avg",
    "kafka_server_raftchannelmetrics_request_total",
    "kafka_server_raft_channel_metrics_incoming_byte",
    "kafka_controller_controllerstats_uncleanleaderelections_total",
    "kafka_server_brokertopicmetrics_bytesinpersec_total{topic=\"t\"}",
    "weir_retention_paused{reason=\"broker_down\"}",
    "kafka_brokers",
    "kafka_topic_partitions{topic=\"t\"}",
    "kafka_topic_partition_current_offset{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_oldest_offset{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_in_sync_replica{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_leader{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_leader_is_preferred{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_replicas{partition=\"0\",topic=\"t\"}",
    "kafka_topic_partition_under_replicated_partition{partition=\"0\",topic=\"t\"}",
    "kafka_coordinator_group_groupmetadatamanager_numgroups",
    "kafka_server_group_coordinator_metrics_protocol_consumer_group_count",
    "process_cpu_seconds_total",
    "process_resident_memory_bytes",
    "process_open_fds",
    "process_start_time_seconds",
];

/// Series of transactions, share groups and streams groups that the JMX exporter shows for Kafka 4.4.0.
const EXPORTED_BY_KAFKA: &[&str] = &[
    "kafka_coordinator_transaction_transactionmarkerchannelmanager_unknowndestinationqueuesize",
    "kafka_server_addpartitionstotxnmanager_verificationtimems{quantile=\"0.99\"}",
    "kafka_server_replicamanager_partitionswithlatetransactionscount",
    "kafka_server_replicamanager_produceridcount",
    "kafka_server_transaction_coordinator_metrics_partition_load_time_avg",
    "kafka_server_transaction_coordinator_metrics_partition_load_time_max",
    "kafka_server_brokertopicmetrics_totalsharefetchrequests_total",
    "kafka_server_brokertopicmetrics_failedsharefetchrequests_total",
    "kafka_server_brokertopicmetrics_totalshareacknowledgementrequests_total",
    "kafka_server_brokertopicmetrics_failedshareacknowledgementrequests_total",
    "kafka_server_sharegroupmetrics_partitionloadtimems{quantile=\"0.99\"}",
    "kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType=\"Accept\"}",
    "kafka_server_sharesessioncache_sharepartitionscount",
    "kafka_server_sharesessioncache_sharesessionevictions_total",
    "kafka_server_sharesessioncache_sharesessionscount",
    "kafka_server_share_coordinator_metrics_partition_load_time_avg",
    "kafka_server_share_coordinator_metrics_partition_load_time_max",
    "kafka_server_share_coordinator_metrics_write_latency_avg",
    "kafka_server_share_coordinator_metrics_write_latency_max",
    "kafka_server_share_coordinator_metrics_write_total",
    "kafka_server_group_coordinator_metrics_protocol_share_group_count",
    "kafka_server_group_coordinator_metrics_state_stable_share_group_count",
    "kafka_server_group_coordinator_metrics_share_group_rebalance_count",
    "kafka_server_group_coordinator_metrics_protocol_streams_group_count",
    "kafka_server_group_coordinator_metrics_state_notready_streams_group_count",
    "kafka_server_group_coordinator_metrics_streams_group_rebalance_count",
];

#[test]
fn all_metrics_that_dashboards_query_exist() {
    let node = Node::start(&[]);
    for args in [&["topic", "create", "t"][..], &["topic", "list"]] {
        assert!(node.weir(args).status.success());
    }
    weir_with_input(&node.bootstrap(), &["produce", "t"], "a\nb\n").out();
    let text = scrape(&node);
    for series in USED_BY_DASHBOARDS.iter().chain(EXPORTED_BY_KAFKA) {
        assert!(value(&text, series).is_some(), "{series} is missing in\n{text}");
    }
    assert_eq!(value(&text, "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"}"), Some(2.0));
    assert_eq!(value(&text, "kafka_server_kafkaserver_brokerstate"), Some(3.0));
    assert_eq!(value(&text, "kafka_controller_kafkacontroller_activecontrollercount"), Some(1.0));
    assert!(value(&text, "process_resident_memory_bytes").is_some_and(|bytes| bytes > 1e6));
}

#[test]
fn a_java_client_pushes_its_metrics_and_they_appear() {
    if !runtimes::have("kafka") {
        return;
    }
    let node = Node::start(&[]);
    let b = node.bootstrap();
    let tool = |args: &[&str]| {
        runtimes::kafka("client-metrics", &[&["--bootstrap-server", b.as_str()], args].concat(), b"")
    };
    let wanted = ["--metrics", "org.apache.kafka.producer.", "--interval", "200"];
    tool(
        &[&["--alter", "--name", "java", "--match", "client_software_name=apache-kafka-java"], &wanted[..]]
            .concat(),
    );
    assert_eq!(tool(&["--list"]).trim(), "java");
    let described = tool(&["--describe", "--name", "java"]);
    assert!(
        described.contains("interval.ms=200") && described.contains("metrics=org.apache.kafka.producer.")
    );
    // The producer stays open, because it does not always push when it closes.
    let mut command = runtimes::script();
    command.args(["kafka", "console-producer", "--bootstrap-server", &b, "--topic", "t"]);
    let mut producer = command.stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.as_mut().unwrap().write_all(b"a\nb\nc\n").unwrap();
    let is_count = |line: &&str| {
        line.starts_with("org_apache_kafka_producer_record_send_total{") && line.ends_with(" 3")
    };
    WAIT.until_value(
        "three records are counted",
        || scrape(&node),
        |text| text.lines().any(|line| is_count(&line)),
    );
    assert!(producer.wait().unwrap().success());
    let text = WAIT.until_value(
        "the connection ends",
        || scrape(&node),
        |text| value(text, "kafka_server_client_metrics_instance_count") == Some(0.0),
    );
    let line = text.lines().find(is_count).expect("the series outlives the connection");
    for label in [
        "client_id=\"console-producer\"",
        "client_software_name=\"apache-kafka-java\"",
        "client_instance_id=",
    ] {
        assert!(line.contains(label), "{line}");
    }
    assert!(!text.contains("org_apache_kafka_consumer"), "nobody has asked for those");
    tool(&["--delete", "--name", "java"]);
    assert_eq!(tool(&["--list"]).trim(), "");
}

#[test]
fn a_dedicated_controller_reports_quorum_metrics() {
    let (port, http_port) = (tests::process::free_port(), tests::process::free_port());
    let dir = tempfile::tempdir().unwrap();
    let mut command = std::process::Command::new(tests::process::weir_binary());
    command.arg("server").stderr(Stdio::null());
    for setting in [
        "node.id=1".to_owned(),
        "process.roles=controller".to_owned(),
        format!("controller.quorum.voters=1@127.0.0.1:{port}"),
        format!("listeners=CONTROLLER://127.0.0.1:{port}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("log.dirs={}", dir.path().display()),
        format!("weir.http.address=127.0.0.1:{http_port}"),
    ] {
        command.args(["--set", &setting]);
    }
    let mut child = command.spawn().unwrap();
    let scrape = || tests::process::http(http_port, "/metrics").map_or_else(String::new, |(_, text)| text);
    let active = "kafka_controller_kafkacontroller_activecontrollercount";
    // The assertions below report a time-out, after the child has ended.
    let seen = WAIT
        .try_until(|| Some(scrape()).filter(|text| value(text, active) == Some(1.0)))
        .unwrap_or_else(|_| scrape());
    child.kill().unwrap();
    child.wait().unwrap();
    assert_eq!(value(&seen, "kafka_controller_kafkacontroller_activecontrollercount"), Some(1.0), "{seen}");
    assert_eq!(value(&seen, "kafka_server_raft_metrics_number_of_voters"), Some(1.0));
    assert!(!seen.contains("kafka_server_replicamanager"), "it has no replicas");
}

/// Figures, not a test: `make bench WORKLOADS=metrics`.
#[test]
#[ignore = "takes a minute and prints figures"]
fn figures_of_a_scrape_with_ten_thousand_partitions_and_a_thousand_groups() {
    let node = Node::start(&["offsets.topic.num.partitions=50"]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(fill(&node.bootstrap(), 100, 100, 1000));
    let quiet = slowest(&node, Duration::from_secs(3), false);
    let busy = slowest(&node, Duration::from_secs(6), true);
    let rss = node.rss_kib();
    let mut message =
        format!("slowest request beside no scrape {quiet:?}, beside scrapes {busy:?}; rss {rss} KiB\n");
    for _ in 0..3 {
        let began = Instant::now();
        let text = scrape(&node);
        let (took, lines, bytes) = (began.elapsed(), text.lines().count(), text.len());
        let write = std::fmt::Write::write_fmt;
        write(
            &mut message,
            format_args!("{lines} lines, {bytes} bytes, {took:?}, rss {} KiB\n", node.rss_kib()),
        )
        .unwrap();
    }
    std::io::Write::write_all(&mut std::io::stderr(), message.as_bytes()).unwrap();
}

/// The slowest of many small sequential requests, with or without concurrent scrapes.
fn slowest(node: &Node, during: Duration, with_scrapes: bool) -> Duration {
    use protocol::{Encoder, Message, messages::ApiVersionsRequest};
    let mut body = Encoder::new();
    body.i16(18);
    body.i16(0);
    body.i32(1);
    body.i16(-1);
    ApiVersionsRequest::default().encode(&mut body, 0).unwrap();
    let frame = requests::frame(&body.into_bytes().unwrap());
    let mut stream = node.connect();
    stream.set_nodelay(true).unwrap();
    let end = Instant::now() + during;
    std::thread::scope(|scope| {
        if with_scrapes {
            scope.spawn(|| {
                while Instant::now() < end {
                    scrape(node);
                }
            });
        }
        let mut slowest = Duration::ZERO;
        while Instant::now() < end {
            let began = Instant::now();
            stream.write_all(&frame).unwrap();
            requests::read_frame(&mut stream).unwrap();
            slowest = slowest.max(began.elapsed());
        }
        slowest
    })
}

/// Makes topics, and groups with an offset in ten partitions each.
async fn fill(bootstrap: &str, topics: usize, partitions: i32, groups: usize) {
    use protocol::messages::create_topics_request::CreatableTopic;
    use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    use protocol::messages::{CreateTopicsRequest, FindCoordinatorRequest, OffsetCommitRequest};
    use wire::client::{Node, NodeOptions, Target};
    let host = host::real::host();
    let node = Node::new(&host, Target::address(bootstrap), NodeOptions::default());
    for topic in 0..topics {
        let topic = CreatableTopic {
            name: format!("topic-{topic}").as_str().into(),
            num_partitions: partitions,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
        assert_eq!(node.call(&request).await.unwrap().topics[0].error_code, 0);
    }
    let requested = FindCoordinatorRequest { coordinator_keys: vec!["group-0".into()], ..Default::default() };
    while node.call(&requested).await.unwrap().coordinators[0].error_code != 0 {
        host.clock().sleep(Duration::from_millis(100)).await;
    }
    for group in 0..groups {
        let partition =
            |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
        let topic = OffsetCommitRequestTopic {
            name: format!("topic-{}", group % topics).as_str().into(),
            partitions: (0..10).map(partition).collect(),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: format!("group-{group}").as_str().into(),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let connection = node.session().await.unwrap();
        let version = 8;
        while connection.connection().call(version, &request).await.unwrap().topics[0].partitions[0]
            .error_code
            != 0
        {
            host.clock().sleep(Duration::from_millis(50)).await;
        }
    }
}
