//! The operations on a Helm release, each with the checks that follow it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tests::process::root;

use super::image;
use super::machines::{Machines, WAIT};

const GIB: f64 = 1_073_741_824.0;

/// A command of Helm with the chart and what all releases here have; `more`: further values.
pub(crate) fn helm(
    machines: &Machines,
    helm: &str,
    command: &[&str],
    more: &[&str],
) -> Result<String, String> {
    let chart = root().join("helm");
    let values = root().join("tests/k8s/values.yaml");
    let (chart, values) = (chart.to_str().unwrap(), values.to_str().unwrap());
    let sets = more.iter().flat_map(|set| ["--set", set]);
    let args: Vec<&str> =
        [helm].into_iter().chain(command.iter().copied()).chain([chart, "-f", values]).chain(sets).collect();
    machines.try_run(&args)
}

pub(crate) fn upgrade_to(machines: &Machines, values: &[&str]) {
    let output = helm(machines, "helm4", &["upgrade", "weir", "--wait", "--timeout", "300s"], values);
    output.unwrap_or_else(|why| panic!("{values:?}: {why}"));
}

/// The pods of the nodes by name, with an id that distinguishes a pod from its successor.
fn pods(machines: &Machines) -> BTreeMap<String, String> {
    let pods = machines
        .objects("pods")
        .into_iter()
        .filter(|pod| pod["metadata"]["ownerReferences"][0]["kind"] == "StatefulSet");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    pods.map(|pod| (text(&pod["metadata"]["name"]), text(&pod["metadata"]["uid"]))).collect()
}

pub(crate) fn brokers(machines: &Machines) -> Vec<Value> {
    machines.weir(&["broker", "list"]).as_array().expect("rows").clone()
}

pub(crate) fn lacks_nothing(machines: &Machines) -> bool {
    let listed = machines.try_run(&["weir", "partition", "list", "--under-replicated", "-o", "json"]);
    listed.is_ok_and(|text| {
        serde_json::from_str::<Value>(&text).is_ok_and(|rows| rows.as_array().is_some_and(Vec::is_empty))
    })
}

/// Pods that may do nothing that a restricted namespace forbids, a broker in each zone, and the chart's own test.
pub(crate) fn install(machines: &Machines, values: &[&str]) {
    let image = image();
    machines.run(&["image", &image, "one"]);
    machines.run(&["image", &image, "two"]);
    machines.kubectl(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted"]);
    let installed = helm(machines, "helm4", &["install", "weir", "--wait", "--timeout", "180s"], values);
    installed.unwrap_or_else(|why| panic!("{why}"));
    machines.run(&["helm4", "test", "weir", "--timeout", "60s"]);
    let racks: BTreeSet<String> = brokers(machines).iter().map(|broker| broker["rack"].to_string()).collect();
    assert_eq!(racks.len(), 3, "{racks:?}");
}

pub(crate) fn upgrade(machines: &Machines) {
    let before = pods(machines);
    upgrade_to(machines, &["image.tag=two"]);
    let after = pods(machines);
    assert!(before.iter().all(|(name, uid)| after[name] != *uid), "every pod is a new one");
}

pub(crate) fn roll_back(machines: &Machines) {
    machines.run(&["helm", "rollback", "weir", "1", "--wait", "--timeout", "300s"]);
    let images = machines.kubectl(&["get", "pods", "-o", "jsonpath={.items[*].spec.containers[*].image}"]);
    assert!(!images.contains(":two"), "{images}");
}

/// It is refused before anybody is harmed. Without that check it harms one broker and one controller, and heals by the next upgrade.
pub(crate) fn bad_release(machines: &Machines) {
    let before = pods(machines);
    let bad = |seconds: &str| {
        let values = ["image.tag=none", &format!("upgradeCheckSeconds={seconds}")];
        helm(machines, "helm4", &["upgrade", "weir"], &values)
    };
    bad("15").expect_err("there is no such image");
    machines.kubectl(&["delete", "job", "weir-check"]);
    assert_eq!(before, pods(machines));
    bad("0").unwrap();
    let waiting = || {
        let text = machines.kubectl(&["get", "pods", "--no-headers"]);
        let nodes = text.lines().filter(|line| !line.starts_with("weir-reconciler"));
        nodes.filter(|line| line.contains("ImagePull") || line.contains("ErrImage")).count()
    };
    WAIT.until("a broker and a controller do not start", || waiting() == 2);
    std::thread::sleep(std::time::Duration::from_secs(10));
    let after = pods(machines);
    assert_eq!(before.iter().filter(|(name, uid)| after.get(*name) == Some(*uid)).count(), 4, "{after:?}");
    upgrade_to(machines, &["image.tag=one"]);
}

/// New brokers get their share of partitions, and no pod restarts.
pub(crate) fn more_brokers(machines: &Machines) {
    let before = pods(machines);
    upgrade_to(machines, &["image.tag=one", "broker.replicas=5"]);
    machines.weir(&["cluster", "rebalance", "--execute"]);
    let after = pods(machines);
    assert!(before.iter().all(|(name, uid)| after[name] == *uid), "{before:?} {after:?}");
    let brokers = brokers(machines);
    assert!(
        brokers.len() == 5 && brokers.iter().all(|broker| broker["replicas"].as_i64() > Some(0)),
        "{brokers:?}"
    );
}

/// Their partitions move to the other brokers first, and they are unregistered.
pub(crate) fn fewer_brokers(machines: &Machines) {
    let before = pods(machines);
    upgrade_to(machines, &["image.tag=one"]);
    let after = pods(machines);
    assert!(after.iter().all(|(name, uid)| before[name] == *uid), "{before:?} {after:?}");
    let ids: Vec<i64> = brokers(machines).iter().filter_map(|broker| broker["broker"].as_i64()).collect();
    assert_eq!(ids, [100, 101, 102]);
}

/// Four replicas do not fit on three brokers: the upgrade fails, the reconciler says why, and all brokers stay.
pub(crate) fn too_few_brokers(machines: &Machines) {
    let before = pods(machines);
    machines.weir(&["topic", "create", "wide", "--partitions", "5", "--replication-factor", "4"]);
    let refused =
        helm(machines, "helm4", &["upgrade", "weir", "--wait", "--timeout", "40s"], &["image.tag=one"]);
    refused.expect_err("it cannot be");
    let why = machines.kubectl(&["logs", "deployment/weir-reconciler"]);
    assert!(why.contains("cannot be drained") && why.contains("4 replica(s)"), "{why}");
    assert_eq!(before, pods(machines));
    machines.weir(&["topic", "delete", "wide"]);
}

/// While a broker is away, no other may go.
pub(crate) fn drained_machine(machines: &Machines) {
    let drain = |machine: &str, timeout: &str| {
        machines.try_run(&[
            "kubectl",
            "drain",
            machine,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--timeout",
            timeout,
        ])
    };
    drain("node1", "120s").unwrap();
    let refused = drain("node2", "5s").expect_err("its broker is needed");
    assert!(refused.contains("disruption budget"), "{refused}");
    machines.kubectl(&["uncordon", "node1", "node2"]);
    WAIT.until("all pods are ready", || are_ready(machines));
}

pub(crate) fn are_ready(machines: &Machines) -> bool {
    let text = machines.kubectl(&["get", "pods", "--no-headers"]);
    text.lines().count() >= 6 && text.lines().all(|line| line.contains("1/1"))
}

fn is_ready(machines: &Machines, node: &str) -> bool {
    machines.kubectl(&["get", "node", node, "--no-headers"]).contains(" Ready ")
}

pub(crate) fn power_loss(machines: &Machines) {
    machines.run(&["power-off", "2"]);
    WAIT.until("the machine is missed", || !is_ready(machines, "node2"));
    machines.run(&["power-on", "2"]);
    WAIT.until("the machine is back", || is_ready(machines, "node2"));
    WAIT.until("all pods are ready", || are_ready(machines));
}

/// The pod's probes still succeed, so only the other nodes notice.
pub(crate) fn cut_off(machines: &Machines) {
    machines.run(&["cut", "1"]);
    std::thread::sleep(std::time::Duration::from_secs(20));
    machines.run(&["join", "1"]);
    WAIT.until("all pods are ready", || are_ready(machines));
}

/// What the claims of brokers have, in GiB.
fn volumes(machines: &Machines) -> Vec<f64> {
    let claims = machines.objects("persistentvolumeclaims").into_iter();
    let of_brokers = claims.filter(|claim| {
        let name = claim["metadata"]["name"].as_str().unwrap_or_default();
        ["100", "101", "102"].iter().any(|id| name.ends_with(id))
    });
    of_brokers
        .map(|claim| quantity(claim["status"]["capacity"]["storage"].as_str().unwrap_or_default()))
        .collect()
}

fn quantity(text: &str) -> f64 {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let bytes = match unit {
        "Mi" => GIB / 1024.0,
        "Gi" => GIB,
        _ => 1.0,
    };
    number.parse::<f64>().unwrap_or(0.0) * bytes / GIB
}

/// Volumes grow during writes, and no pod restarts.
pub(crate) fn full_volumes(machines: &Machines) {
    let before = pods(machines);
    machines.weir(&["topic", "create", "bulk", "--partitions", "3", "--if-not-exists"]);
    let line = "x".repeat(999) + "\n";
    let megabytes = |count: usize| line.repeat(count * 1000).into_bytes();
    let used = |machines: &Machines| {
        let dirs = machines.weir(&["storage", "autoscaling"]);
        let percents = dirs.as_array().expect("rows").iter().filter_map(|dir| dir["used_percent"].as_f64());
        percents.fold(0.0, f64::max)
    };
    let mut fullest: f64 = 0.0;
    while fullest < 90.0 && volumes(machines).iter().all(|size| *size < 2.0) {
        machines.kcat(&["-P", "-t", "bulk", "-X", "acks=all", "-X", "linger.ms=50"], &megabytes(100));
        fullest = fullest.max(used(machines));
    }
    super::say(&format!("  the fullest was at {fullest} %"));
    WAIT.until("the volumes are larger", || volumes(machines).iter().all(|size| *size >= 10.0));
    assert_eq!(before, pods(machines));
    machines.weir(&["topic", "delete", "bulk"]);
}

/// The obstacle is reported and harms nothing else. The expansion resumes when there is enough space.
pub(crate) fn quota(machines: &Machines) {
    machines.run(&["limit", "21474836480"]);
    upgrade_to(machines, &["image.tag=one", "broker.volume.size=30Gi"]);
    WAIT.until("the obstacle is told", || {
        let dirs = machines.weir(&["storage", "autoscaling"]).to_string();
        dirs.contains("the quota of disks is used up")
    });
    machines.run(&["limit", "none"]);
    WAIT.until("the volumes are as large as asked for", || {
        volumes(machines).iter().all(|size| *size >= 30.0)
    });
}

/// One pod for all, on a volume of a class without growth: the broker says so, and serves, also clients outside.
pub(crate) fn small_release(machines: &Machines) {
    let small = ["combined=true", "controller.replicas=1", "broker.replicas=1", "fullnameOverride=small"];
    let fixed = ["image.tag=one", "broker.volume.storageClass=loop-fixed"];
    let outside = ["external.type=NodePort", "external.firstNodePort=31500"];
    let values = [&small[..], &fixed, &outside].concat();
    let command = |command| [command, "small", "--wait", "--timeout", "120s"];
    helm(machines, "helm", &command("install"), &values).unwrap_or_else(|why| panic!("{why}"));
    let larger = [&values[..], &["broker.volume.size=4Gi"]].concat();
    helm(machines, "helm", &command("upgrade"), &larger).unwrap_or_else(|why| panic!("{why}"));
    WAIT.until("the obstacle is told", || {
        let output = machines.try_run(&[
            "kubectl",
            "exec",
            "small-node-0",
            "--",
            "weir",
            "storage",
            "autoscaling",
            "-o",
            "json",
        ]);
        output.is_ok_and(|text| text.contains("must support resize"))
    });
    machines.run(&["helm", "test", "small", "--timeout", "60s"]);
    let kcat = |args: &[&str]| machines.run(&[&["client", "kcat", "-b", "10.99.0.1:31500"], args].concat());
    let output = kcat(&["-L"]);
    assert!(output.contains("broker 0 at 10.99.0.") && output.contains(":31500"), "{output}");
    kcat(&["-P", "-t", "outside", "-l", root().join("Cargo.toml").to_str().unwrap()]);
    assert!(kcat(&["-C", "-t", "outside", "-e", "-q"]).contains("[workspace]"));
    machines.run(&["helm", "uninstall", "small", "--wait"]);
}

/// Sends a signed request to the AWS listener of a release. A cluster without authentication accepts any key.
fn aws(machines: &Machines, release: &str, service: &str, path: &str, options: &[&str]) -> Value {
    let url = format!("http://{release}.default.svc.cluster.local:4567{path}");
    let curl = ["client", "curl", "-sS", "--fail-with-body", "--max-time", "60", "--noproxy", "*", &url];
    // Clients outside of pods have no route to the address of a Service.
    let pod = if release == "weir" { "broker-100" } else { "node-0" };
    let route = ["--connect-to", &format!("::{release}-{pod}.{release}-nodes:")];
    let signature = ["--aws-sigv4", &format!("aws:amz:us-east-1:{service}"), "--user", "test:test"];
    let text = machines.run(&[&curl[..], &route, &signature, options].concat());
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{url}: {e}: {text}"))
}

fn cluster_arn(machines: &Machines, release: &str) -> Value {
    let cluster = &aws(machines, release, "kafka", "/v1/clusters", &[])["clusterInfoList"][0];
    assert_eq!(cluster["clusterName"], release);
    cluster["clusterArn"].clone()
}

/// The process exits with an error code, and Kubernetes starts it again in the same pod.
pub(crate) fn reboot(machines: &Machines) {
    let before = pods(machines);
    let status = |field: &str| {
        let path = format!("jsonpath={{.status.containerStatuses[0].{field}}}");
        machines.kubectl(&["get", "pod", "weir-broker-101", "-o", &path]).trim().parse::<u32>().unwrap()
    };
    let restarts = status("restartCount");
    let encoded = |arn: &Value| arn.as_str().expect("an ARN").replace(':', "%3A").replace('/', "%2F");
    let path = format!("/v1/clusters/{}/reboot-broker", encoded(&cluster_arn(machines, "weir")));
    let request = ["-X", "PUT", "-H", "Content-Type: application/json", "-d", r#"{"brokerIds":["101"]}"#];
    let started = aws(machines, "weir", "kafka", &path, &request);
    WAIT.until("the broker has restarted", || status("restartCount") > restarts && are_ready(machines));
    assert_ne!(status("lastState.terminated.exitCode"), 0);
    let path = format!("/v1/operations/{}", encoded(&started["clusterOperationArn"]));
    WAIT.until("the operation is complete", || {
        let operation = &aws(machines, "weir", "kafka", &path, &[])["clusterOperationInfo"];
        operation["operationState"].as_str().is_some_and(|state| state.ends_with("_COMPLETE"))
    });
    assert_eq!((status("restartCount"), pods(machines)), (restarts + 1, before));
}

/// A policy of Application Auto Scaling expands a volume beyond the maximum in the chart's values.
pub(crate) fn storage_policy(machines: &Machines) {
    let single = ["combined=true", "controller.replicas=1", "broker.replicas=1", "fullnameOverride=scaled"];
    let values = [&single[..], &["image.tag=one", "broker.volume.autoscaling.maxSize=1Gi"]].concat();
    let installed = helm(machines, "helm4", &["install", "scaled", "--wait", "--timeout", "120s"], &values);
    installed.unwrap_or_else(|why| panic!("{why}"));
    let size = || {
        let path = "jsonpath={.status.capacity.storage}";
        quantity(machines.kubectl(&["get", "pvc", "data-scaled-node-0", "-o", path]).trim())
    };
    let fill = "yes $(printf %0999d 0) | head -n 150000 | kcat -b scaled-node-0.scaled-nodes:9092 -P -t bulk";
    machines.run(&["client", "sh", "-c", fill]);
    assert!(size() < 2.0);
    let call = |operation: &str, mut body: Value| {
        body["ServiceNamespace"] = "kafka".into();
        body["ScalableDimension"] = "kafka:broker-storage:VolumeSize".into();
        body["ResourceId"] = cluster_arn(machines, "scaled");
        let target = format!("X-Amz-Target: AnyScaleFrontendService.{operation}");
        let request =
            ["-H", &target, "-H", "Content-Type: application/x-amz-json-1.1", "-d", &body.to_string()];
        aws(machines, "scaled", "application-autoscaling", "/", &request);
    };
    call("RegisterScalableTarget", json!({"MinCapacity": 1, "MaxCapacity": 3}));
    let policy = json!({
        "PolicyName": "storage",
        "PolicyType": "TargetTrackingScaling",
        "TargetTrackingScalingPolicyConfiguration": {
            "TargetValue": 10,
            "PredefinedMetricSpecification": {"PredefinedMetricType": "KafkaBrokerStorageUtilization"},
        },
    });
    call("PutScalingPolicy", policy);
    WAIT.until("the volume has the maximum size of the policy", || (3.0..4.0).contains(&size()));
    machines.run(&["helm4", "uninstall", "scaled", "--wait"]);
}
