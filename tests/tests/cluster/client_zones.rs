//! Tests on three nodes in three zones: the zone of a client, and the bytes between zones.

use serde_json::{Value, json};
use tests::command::Cli;
use tests::process::{CLUSTER_ID, Node, free_port, runtimes};
use tests::wait::WAIT;

const RACKS: &str = "broker.rack=zone-{id}";

/// The brokers that a client takes for the leaders of three partitions, sorted.
fn leaders(address: &str, client_id: &str, topic: &str) -> Value {
    let id = format!("client.id={client_id}");
    let listed = runtimes::kcat(&["-L", "-J", "-b", address, "-t", topic, "-X", &id], b"");
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let partitions = listed["topics"][0]["partitions"].as_array().into_iter().flatten();
    let mut leaders: Vec<i64> = partitions.filter_map(|it| it["leader"].as_i64()).collect();
    leaders.sort_unstable();
    json!(leaders)
}

#[test]
fn hints_listeners_and_subnets_steer_a_client_in_this_order() {
    if !runtimes::have("kcat") {
        return;
    }
    let protocols =
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECOND:PLAINTEXT,CONTROLLER:PLAINTEXT";
    let mut nodes = Node::unstarted(3, &[CLUSTER_ID, RACKS, protocols, "weir.zone.listeners=second=zone-2"]);
    let mut second = String::new();
    for node in &mut nodes {
        second = format!("127.0.0.1:{}", free_port());
        let (first, port) = (node.bootstrap(), node.controller_port);
        node.add_settings([format!(
            "listeners=PLAINTEXT://{first},SECOND://{second},CONTROLLER://127.0.0.1:{port}"
        )]);
    }
    Node::launch_all(&mut nodes);
    let cli = Cli(nodes[2].bootstrap());
    for via in ["network", "auto"] {
        cli.run(&format!(
            "topic create {via} -p 3 --replication-factor 3 --config weir.replication.via={via} \
             --config weir.replication.steering.enable=true"
        ))
        .out();
    }
    let sees = |address: &str, id: &str, expected: [i64; 3]| {
        WAIT.until_value(id, || leaders(address, id, "auto"), |found| *found == json!(expected));
    };
    sees(&cli.0, "app", [1, 2, 3]);
    sees(&cli.0, "weir_zone=elsewhere", [1, 2, 3]);
    cli.run("config set broker default weir.zone.subnets=127.0.0.0/8=zone-1").out();
    sees(&cli.0, "app", [1; 3]);
    sees(&cli.0, "weir_zone=elsewhere", [1; 3]);
    sees(&second, "app", [2; 3]);
    sees(&second, "weir_zone=none-0", [1, 2, 3]);
    for id in [
        "weir_zone=zone-3",
        "app,diskless_az=zone-3|a->b|MirrorSourceConnector-0|replication-consumer",
        "automq_type=producer&automq_az=zone-3",
        "connect,warpstream_az=zone-3-connect-cluster-offsets",
    ] {
        sees(&second, id, [3; 3]);
    }
    assert_eq!(leaders(&second, "weir_zone=zone-3", "network"), json!([1, 2, 3]));
    cli.run("config set broker default weir.zone.subnets=127.0.0.1=without-brokers").out();
    sees(&cli.0, "app", [1, 2, 3]);
    cli.assert_fails("config set broker default weir.zone.subnets=10.0.0.0/33=a", "expected SUBNET=ZONE");
    cli.assert_fails("config set broker 3 weir.replication.via=bucket", "cannot be set for one broker");
}

#[test]
fn bytes_between_zones_are_counted_by_topic_and_cause() {
    if !runtimes::have("kcat") {
        return;
    }
    let nodes = Node::cluster(3, &[CLUSTER_ID, RACKS, "weir.history.interval.ms=500"]);
    let bootstrap = Node::bootstrap_of(&nodes);
    nodes[0].create_replicated("orders", &[]);
    let (near, _) = nodes[0].wait_for_leader("orders", "three in sync", |(_, isr)| isr == 3);
    let far = near % 3 + 1;
    let kcat = |options: &str, kilobytes: usize| {
        let line = format!("-b {bootstrap} -t orders -p 0 {options}");
        runtimes::kcat(&line.split(' ').collect::<Vec<_>>(), "x".repeat(kilobytes * 1000).as_bytes());
    };
    kcat(&format!("-P -X client.id=weir_zone=zone-{near}"), 100);
    kcat(&format!("-P -X client.id=weir_zone=zone-{far}"), 20);
    kcat("-P -X client.id=weir_zone=elsewhere", 3);
    kcat(&format!("-C -e -o 0 -X client.id=weir_zone=zone-{near} -X client.rack=zone-{far}"), 0);
    kcat(&format!("-C -e -o 1 -X client.rack=zone-{far}"), 0);
    kcat("-C -e -o 2", 0);
    let kilobytes =
        |series: &str| nodes.iter().filter_map(|node| node.sample(series)).sum::<f64>() as u64 / 1000;
    let by_cause = |name: &str| {
        ["produce", "replication", "consume"]
            .map(|cause| kilobytes(&format!("{name}{{topic=\"orders\",cause=\"{cause}\"}}")))
    };
    assert_eq!(by_cause("weir_zone_record_bytes_total"), [20, 246, 23]);
    assert_eq!(by_cause("weir_zone_unknown_record_bytes_total"), [3, 0, 3]);
    let [clients, brokers] = ["client", "broker"]
        .map(|peer| kilobytes(&format!("weir_zone_connection_bytes_total{{peer=\"{peer}\"}}")));
    assert!((43..50).contains(&clients) && (246..300).contains(&brokers), "{clients} {brokers}");

    WAIT.until("the overview links to the page", || {
        nodes[0].console("GET /", &[], "").1.contains("href=\"/zones\"")
    });
    WAIT.until("the page lists the topic", || {
        kcat("-P", 1);
        nodes[0].console("GET /zones", &[], "").1.contains("/topics/orders")
    });
}
