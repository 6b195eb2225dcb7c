//! A delivery has the permissions of its owner, and only the credentials that it was given.

use std::process::Command;

use serde_json::Value;
use tests::kafka::CommandOutput;
use tests::process::weir_binary;
use tests::secured::Secured;
use tests::wait::{LONG_WAIT, WAIT, ensure};

use crate::deliveries::support::{Lake, WorkerProcess, lines};

const PASSWORD: &str = "a long enough password";

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(crate) fn run_as(cluster: &Secured, user: &str, line: &str) -> CommandOutput {
    cluster.client(&format!("{user}.properties"), &words(line), "")
}

pub(crate) fn start(settings: &[&str]) -> Secured {
    let cluster = Secured::start(1, settings);
    for user in ["alice", "bob"] {
        cluster.set_user(user, PASSWORD);
        cluster.client_file(user, "SCRAM-SHA-512", user, PASSWORD);
    }
    cluster.administer(&words("topic create t"), "");
    cluster
}

pub(crate) fn acl(cluster: &Secured, line: &str) {
    cluster.administer(&words(&format!("acl {line}")), "");
}

/// Retries, because ACLs take a moment to apply.
pub(crate) fn await_failure(cluster: &Secured, user: &str, line: &str, message: &str) -> String {
    WAIT.until(&format!("`{line}` fails with {message}"), || {
        let output = run_as(cluster, user, line);
        ensure(output.code == 1 && output.err.contains(message), format!("{output:?}")).map(|()| output.err)
    })
}

fn await_state(cluster: &Secured, state: &str, error: &str) -> Value {
    LONG_WAIT.until(&format!("the delivery is {state} with {error:?}"), || {
        let described: Value =
            serde_json::from_str(&cluster.administer(&words("delivery describe d -o json"), "")).unwrap();
        let has_error = described["error"].as_str().unwrap_or("").contains(error);
        ensure(described["state"] == state && has_error, &described).map(|()| described)
    })
}

#[test]
fn a_delivery_stops_while_its_owner_lacks_a_permission() {
    let lake = Lake::new();
    let cluster = start(&[&lake.setting(), "weir.delivery.run.on.brokers=false"]);
    await_failure(&cluster, "alice", "delivery worker", "inter-broker listener");
    let mut worker = Command::new(weir_binary());
    worker.args(words(&format!(
        "delivery worker --bootstrap-server {} --command-config",
        cluster.node_bootstrap()
    )));
    worker.arg(cluster.dir.join("admin.properties"));
    let _worker = WorkerProcess::start(worker);

    let create = format!("delivery create d --topic t --to {} --interval 1s", lake.url());
    await_failure(&cluster, "alice", &create, "on the group weir.delivery.d");
    acl(&cluster, "add --allow-principal User:alice --operation all --group weir.delivery.d");
    let missing = await_failure(&cluster, "alice", &create, "User:alice lacks Read on the topic t");
    assert!(
        missing.contains("transactional id weir.delivery.d.0") && missing.contains("topic d.dead-letters")
    );
    acl(&cluster, "add --allow-principal User:alice --delivery d --topic t");
    WAIT.until("alice creates it", || ensure(run_as(&cluster, "alice", &create).code == 0, "refused"));
    cluster.administer(&words("produce t"), &lines(0..5));
    lake.await_numbers(0..5);
    assert_eq!(run_as(&cluster, "bob", "delivery list -o json").out().trim(), "[]");
    await_failure(&cluster, "bob", "delivery pause d", "weir.delivery.d");

    let denial = "--deny-principal User:alice --operation read --topic t";
    acl(&cluster, &format!("add {denial}"));
    await_state(&cluster, "stopped", "");
    cluster.administer(&words("produce t"), &lines(5..9));
    await_state(&cluster, "stopped", "User:alice lacks Read on the topic t");
    assert_eq!(lake.numbers().len(), 5);
    acl(&cluster, &format!("remove {denial}"));
    lake.await_numbers(0..9);

    // Bob may operate it, but must not lead alice's records to a topic of his choice.
    acl(&cluster, "add --allow-principal User:bob --operation all --group weir.delivery.d");
    await_failure(
        &cluster,
        "bob",
        "delivery alter d --dead-letter-topic mine --owner User:bob",
        "User:bob lacks Read on the topic t",
    );
    await_failure(&cluster, "bob", "delivery alter d --dead-letter-topic mine", "belongs to User:alice");
    await_failure(&cluster, "bob", "delivery alter d --dry-run", "User:bob lacks Read on the topic t");
    await_failure(&cluster, "bob", "delivery alter d --jq .n --owner User:alice", "Alter on the cluster");
    run_as(&cluster, "bob", "delivery pause d").out();
    assert_eq!(await_state(&cluster, "paused", "")["owner"], "User:alice");
}

#[test]
fn credentials_are_granted_by_user_and_destination_and_appear_in_no_output() {
    let (lake, dir) = (Lake::new(), tempfile::tempdir().unwrap());
    let (audit, grant, secret) =
        ["audit.log", "lake.properties", "secret"].map(|it| dir.path().join(it)).into();
    let settings = [
        lake.setting(),
        format!("weir.delivery.credentials.dir={}", dir.path().display()),
        format!("weir.audit.file={}", audit.display()),
    ];
    let cluster = start(&settings.each_ref().map(String::as_str));
    let granted =
        format!("users=User:alice\ndestinations={}/a\nsecret.aws.session.token=granted-s3cret\n", lake.url());
    std::fs::create_dir(lake.path().join("a")).unwrap();
    std::fs::write(&grant, granted).and_then(|()| std::fs::write(&secret, "own-s3cret")).unwrap();
    for user in ["alice", "bob"] {
        acl(&cluster, &format!("add --allow-principal User:{user} --delivery d --topic t"));
    }
    let create = |path: &str, name: &str| {
        let secret = format!("--secret aws.secret.access.key=@{}", secret.display());
        format!(
            "delivery create d --topic t --to {}/{path} --interval 1s --credentials {name} {secret}",
            lake.url()
        )
    };
    await_failure(&cluster, "bob", &create("a", "lake"), "the credentials lake are not granted to User:bob");
    await_failure(&cluster, "alice", &create("b", "lake"), "is not allowed");
    await_failure(&cluster, "alice", &create("a", "../lake"), "credentials must be a name");
    run_as(&cluster, "alice", &create("a", "lake")).out();
    cluster.administer(&words("produce t"), &lines(0..5));
    lake.await_numbers(0..5);
    let moved = format!("delivery alter d --to {}/a/b", lake.url());
    await_failure(&cluster, "alice", &moved, "needs the secrets again");

    std::fs::remove_file(&grant).unwrap();
    let described = await_state(&cluster, "stopped", "not granted to User:alice").to_string();
    let audit = std::fs::read_to_string(audit).unwrap();
    assert!(
        described.contains("secret.aws.secret.access.key") && audit.contains(&format!("{}/a", lake.url()))
    );
    for output in
        [described, audit, cluster.nodes[0].log(), cluster.nodes[0].http("/metrics").unwrap_or_default().1]
    {
        assert!(!output.contains("s3cret"), "{output}");
    }
}
