//! Starts Kafka and Weir with the same configuration.

use std::sync::{Arc, Mutex};

use tests::kafka::Kafka;
use tests::process::{CLUSTER_ID, Node, Server, free_port, servers};

use crate::differential::connection::PASSWORD;
use crate::differential::play::{Ports, Side};

/// The settings of both sides. Internal topics are small, so that their coordinators load quickly.
const SETTINGS: &[&str] = &[
    "offsets.topic.replication.factor=1",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=3",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=200",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=3",
    "group.initial.rebalance.delay.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.streams.assignment.interval.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    // Kafka stores topology descriptions only with a plugin. Weir always stores them.
    "group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin",
];

/// The standalone node has limits and time-outs that a scenario can reach.
const LOW_LIMITS: &[&str] = &[
    "group.share.max.size=2",
    "group.share.max.share.sessions=2",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.heartbeat.interval.ms=100",
    "group.share.min.session.timeout.ms=200",
    "group.streams.max.size=2",
    "group.streams.min.heartbeat.interval.ms=100",
    "group.streams.min.session.timeout.ms=200",
    "transaction.remove.expired.transaction.cleanup.interval.ms=500",
];

/// Where there are three: leaders move when a scenario says so, and the dead are found before it has waited long.
const OF_THREE: &[&str] = &[
    "auto.leader.rebalance.enable=false",
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=500",
];

/// What is started of each.
#[derive(Clone, Copy, PartialEq)]
pub enum Layout {
    OneNode,
    ThreeNodes,
    /// One that founds a quorum which others may join.
    Standalone,
    /// Users authenticate on a second listener. Clients of the first listener may do everything.
    Secured,
}

/// u0, u1 and so on: a story of random requests each, and those of scenarios.
pub const USERS: usize = 200;

fn secured() -> Vec<String> {
    let users: Vec<String> = (0..USERS).map(|n| format!("user_u{n}=\"{PASSWORD}\"")).collect();
    let module = |mechanism: &str, module: &str, options: &str| {
        format!(
            "listener.name.sasl_plaintext.{mechanism}.sasl.jaas.config=org.apache.kafka.common.security.{module} required {options};"
        )
    };
    vec![
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "super.users=User:ANONYMOUS".to_owned(),
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
        module("plain", "plain.PlainLoginModule", &users.join(" ")),
        module("scram-sha-256", "scram.ScramLoginModule", ""),
        module("scram-sha-512", "scram.ScramLoginModule", ""),
    ]
}

/// Weir, with `changes` beyond the common settings.
pub fn weir(layout: Layout, changes: &[&str]) -> Side {
    let settings = [SETTINGS, changes].concat();
    let nodes = match layout {
        Layout::OneNode => vec![Node::start(&settings)],
        Layout::Standalone => vec![Node::standalone(&[&settings, LOW_LIMITS].concat())],
        Layout::ThreeNodes => Node::cluster(3, &[&settings, OF_THREE, &[CLUSTER_ID]].concat()),
        Layout::Secured => {
            let (mut nodes, port) = (Node::unstarted(1, &settings), free_port());
            let (plain, controller) = (nodes[0].port, nodes[0].controller_port);
            let listeners = format!(
                "listeners=PLAINTEXT://127.0.0.1:{plain},SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"
            );
            nodes[0].add_settings(secured().into_iter().chain([listeners]));
            Node::launch_all(&mut nodes);
            return side("Weir", nodes).with_log_ins(port);
        }
    };
    side("Weir", nodes)
}

/// A real Apache Kafka.
pub fn kafka(layout: Layout) -> Side {
    let nodes = match layout {
        Layout::OneNode => Kafka::cluster(1, SETTINGS),
        Layout::Standalone => vec![Kafka::standalone(&[SETTINGS, LOW_LIMITS].concat())],
        Layout::ThreeNodes => Kafka::cluster(3, &[SETTINGS, OF_THREE].concat()),
        Layout::Secured => {
            let (mut nodes, port) = (Kafka::cluster(1, SETTINGS), free_port());
            nodes[0].restart_with(&[("SASL_PLAINTEXT", port)], &secured());
            return side("Kafka", nodes).with_log_ins(port);
        }
    };
    side("Kafka", nodes)
}

fn side(name: &'static str, nodes: Vec<impl Server + 'static>) -> Side {
    let ports =
        |node: &dyn Server| Ports { broker: node.port(), controller: node.controller_port(), log_in: None };
    let (ports, data) = (nodes.iter().map(|node| ports(node)).collect(), nodes[0].data());
    Side { name, ports, data, nodes: Arc::new(Mutex::new(servers(nodes))), lie: None }
}
