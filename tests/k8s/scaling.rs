//! A release that follows its load and replaces lost replicas, without a command.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::wait::ensure;

use super::machines::{Machines, WAIT};
use super::steps::{self, brokers};

pub(crate) const VALUES: &[&str] = &[
    "image.tag=one",
    "broker.autoscaling.enabled=true",
    "broker.autoscaling.maxReplicas=4",
    "broker.autoscaling.intervalSeconds=2",
    "upgradeCheckSeconds=0",
];
const NEW_BROKER: i64 = 103;
const LOST_AFTER: Duration = Duration::from_secs(10);

fn set(machines: &Machines, setting: &str) {
    machines.run(&["weir", "config", "set", "broker", "default", &format!("weir.balancer.{setting}")]);
}

/// Null while the balancer moves to another broker.
fn status(machines: &Machines) -> Value {
    let text = machines.try_run(&["weir", "cluster", "balancer", "-o", "json"]).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

/// Waits for a state of the brokers. A failure shows the reasons of the balancer and the reconciler.
fn await_brokers(machines: &Machines, what: &str, mut is_reached: impl FnMut(&[Value]) -> bool) {
    let result = WAIT.try_until(|| {
        let text = machines.try_run(&["weir", "broker", "list", "-o", "json"])?;
        ensure(is_reached(&serde_json::from_str::<Vec<Value>>(&text).unwrap()), text)
    });
    if let Err(state) = result {
        panic!(
            "{what}: {state}\n{}\n{}",
            status(machines),
            machines.kubectl(&["logs", "deployment/weir-reconciler"])
        );
    }
}

fn broker(brokers: &[Value], id: i64) -> &Value {
    brokers.iter().find(|broker| broker["broker"] == id).unwrap_or(&Value::Null)
}

fn replicas(brokers: &[Value], id: i64) -> i64 {
    broker(brokers, id)["replicas"].as_i64().unwrap_or(0)
}

/// The other broker in the zone of the new one.
fn neighbour(brokers: &[Value]) -> Option<i64> {
    (100..NEW_BROKER).find(|id| broker(brokers, *id)["rack"] == broker(brokers, NEW_BROKER)["rack"])
}

/// Whether three brokers in three zones have a replica of each partition, and all are in sync.
fn is_on_three(machines: &Machines, brokers: &[Value]) -> bool {
    let used: Vec<&Value> = brokers.iter().filter(|broker| broker["replicas"] != 0).collect();
    let [first, second, third] = used[..] else { return false };
    let partitions = machines.weir(&["partition", "list"]).as_array().expect("rows").len();
    first["rack"] != second["rack"]
        && ![first, second].iter().any(|other| other["rack"] == third["rack"])
        && used.iter().all(|broker| broker["replicas"] == partitions && broker["out_of_sync"] == 0)
}

/// Three brokers suffice for the steady clients, but not for an additional producer.
pub(crate) fn grow(machines: &Machines) {
    set(machines, &format!("lost.after.ms={}", LOST_AFTER.as_millis()));
    for setting in ["interval.ms=1000", "scale.up.after.ms=2000", "broker.network.bytes.per.second=500000"] {
        set(machines, setting);
    }
    await_brokers(machines, "three brokers are wanted", |_| status(machines)["wanted_brokers"] == 3);
    machines.weir(&["topic", "create", "bulk", "--partitions", "6"]);
    let megabyte = ("x".repeat(9999) + "\n").repeat(100);
    await_brokers(machines, "a fourth broker joins", |brokers| {
        machines.kcat(&["-P", "-t", "bulk"], megabyte.as_bytes());
        brokers.len() == 4
    });
    machines.weir(&["topic", "delete", "bulk"]);
    await_brokers(machines, "it has its share of its zone", |brokers| {
        let is_filled = neighbour(brokers)
            .is_some_and(|id| 5 * replicas(brokers, NEW_BROKER) >= 4 * replicas(brokers, id));
        is_filled && status(machines)["running"] == 0
    });
}

/// The canary of an upgrade is away for longer than a lost broker may be. It keeps its replicas.
pub(crate) fn stuck_upgrade(machines: &Machines) {
    let stuck = [VALUES, &["broker.canaries=1", "broker.podSpec.nodeSelector.disk=none"]].concat();
    WAIT.until("all pods are ready", || steps::are_ready(machines));
    steps::helm(machines, "helm4", &["upgrade", "weir"], &stuck).unwrap();
    await_brokers(machines, "the canary is down", |brokers| broker(brokers, NEW_BROKER)["fenced"] == true);
    let stopped = Instant::now();
    let count = replicas(&brokers(machines), NEW_BROKER);
    await_brokers(machines, "it would be lost by now", |brokers| {
        assert!(count > 0 && replicas(brokers, NEW_BROKER) == count, "{count}: {brokers:?}");
        stopped.elapsed() > 2 * LOST_AFTER
    });
    assert_eq!(status(machines)["maintenance"][0]["broker"], NEW_BROKER);
    steps::upgrade_to(machines, VALUES);
    await_brokers(machines, "its maintenance has ended", |brokers| {
        broker(brokers, NEW_BROKER)["fenced"] == false && status(machines)["maintenance"] == json!([])
    });
}

/// Its volume binds the pod to a machine that accepts no pods.
pub(crate) fn unschedulable_broker(machines: &Machines) {
    let lost = neighbour(&brokers(machines)).expect("a zone has two brokers");
    let pod = format!("weir-broker-{lost}");
    let field = |path: &str| machines.kubectl(&["get", "pod", &pod, "-o", &format!("jsonpath={{{path}}}")]);
    let machine = field(".spec.nodeName");
    machines.kubectl(&["cordon", &machine]);
    machines.kubectl(&["delete", "pod", &pod]);
    await_brokers(machines, "its replicas are replaced", |brokers| {
        replicas(brokers, lost) == 0 && is_on_three(machines, brokers)
    });
    assert_eq!(field(".status.phase"), "Pending");
    machines.kubectl(&["uncordon", &machine]);
    await_brokers(machines, "it is back", |brokers| broker(brokers, lost)["fenced"] == false);
}

pub(crate) fn shrink(machines: &Machines) {
    set(machines, "scale.down.after.ms=2000");
    await_brokers(machines, "the fourth broker is gone", |brokers| {
        let is_up = broker(brokers, NEW_BROKER)["fenced"] == false;
        assert!(is_up || replicas(brokers, NEW_BROKER) == 0, "it was removed before it was empty");
        brokers.len() == 3 && is_on_three(machines, brokers)
    });
    assert_eq!(
        machines.kubectl(&["get", "statefulset", "weir-broker", "-o", "jsonpath={.spec.replicas}"]),
        "3"
    );
    let settings = machines.run(&["weir", "config", "describe", "broker", "100"]);
    assert!(!settings.contains("replication.throttled.rate"), "{settings}");
}
