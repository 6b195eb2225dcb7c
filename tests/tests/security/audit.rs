//! Tests that `weir.audit.file` records operations and their users without secrets, and that tampering is detected.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tests::kafka::CommandOutput;
use tests::process::{Node, runtimes, weir_binary};
use tests::secured::Secured;
use tests::wait::Wait;

fn verify(files: &[&Path], more: &[&str]) -> CommandOutput {
    let mut command = Command::new(weir_binary());
    command.args(["audit", "verify"]).args(files).args(more);
    runtimes::output(command, b"")
}

/// Events of a kind.
fn of<'a>(lines: &'a [Value], event: &str) -> Vec<&'a Value> {
    lines.iter().filter(|line| line["event"] == event).collect()
}

#[test]
fn changes_denials_and_failed_authentications_are_audited() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let settings =
        [format!("weir.audit.file={}", path.display()), "weir.audit.topic=who-did-what".to_owned()];
    let mut cluster = Secured::start(1, &settings.each_ref().map(String::as_str));
    cluster.administer(&["topic", "create", "wages"], "");
    cluster.set_user("alice", "alices-secret");
    let alice = cluster.client_file("alice", "SCRAM-SHA-512", "alice", "alices-secret");
    for _ in 0..2 {
        assert!(cluster.client(&alice, &["produce", "wages"], "raise\n").code != 0);
    }
    assert!(cluster.client(&alice, &["topic", "delete", "wages"], "").code != 0);
    let denied = cluster.client(&alice, &["cluster", "balancer"], "");
    assert!(denied.err.contains("User:alice lacks Describe on the cluster"), "{denied:?}");
    assert!(cluster.client(&alice, &["mirror", "failover", "dr", "--force", "--execute"], "").code != 0);
    let stranger = cluster.client_file("stranger", "SCRAM-SHA-512", "alice", "another-secret");
    assert!(cluster.client(&stranger, &["topic", "list"], "").code != 0);
    is_in_topic(&cluster);
    assert_eq!(cluster.nodes[0].stop(), Some(0));

    let text = fs::read_to_string(&path).unwrap();
    assert!(!text.contains("secret"), "{text}");
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let changes = of(&lines, "change");
    let requested =
        |request: &str| changes.iter().find(|line| line["request"] == request).expect("it was written");
    let created = requested("CreateTopics");
    assert_eq!(created["asked"]["topics"][0]["name"], "wages", "{created}");
    assert_eq!(created["principal"], "User:admin", "{created}");
    assert_eq!(requested("AlterUserScramCredentials")["asked"]["upsertions"][0]["name"], "alice");
    let deleted = requested("DeleteTopics");
    assert_eq!((&deleted["principal"], &deleted["address"]), (&"User:alice".into(), &"127.0.0.1".into()));
    assert_eq!(deleted["errors"]["TOPIC_AUTHORIZATION_FAILED"], 1, "{deleted}");
    let refused = of(&lines, "refusal");
    for request in ["Balancer", "Pair"] {
        assert!(refused.iter().any(|line| line["request"] == request), "{request}: {refused:?}");
    }
    let of_wages = refused.iter().filter(|line| line["request"] == "Produce").count();
    assert!(of_wages <= 1, "the same within a minute is written once: {refused:?}");
    assert!(
        of(&lines, "log-in").iter().any(|line| line["why"].as_str().unwrap().contains("alice")),
        "{text}"
    );

    is_found(&path, &text);
}

#[test]
fn nodes_that_are_not_super_users_write_the_topic() {
    let dir = tempfile::tempdir().unwrap();
    let file = format!("weir.audit.file={}/{{id}}.log", dir.path().display());
    let mut cluster = Secured::start(3, &[&file]);
    let allow = |user, right: &[&str]| {
        cluster.administer(&[&["acl", "add", "--allow-principal", user], right].concat(), "");
    };
    allow("User:node", &["--cluster", "--operation", "ClusterAction"]);
    allow("User:alice", &["--topic", "wages", "--producer"]);
    for node in &mut cluster.nodes {
        assert_eq!(node.stop(), Some(0));
        node.add_settings(["super.users=User:admin", "weir.audit.topic=audit"].map(str::to_owned));
    }
    Node::launch_all(&mut cluster.nodes);

    cluster.set_user("alice", "alices-secret");
    Wait::up_to(Duration::from_secs(60)).every_ms(200).until("the topic has the change", || {
        let lines = cluster.admin(&["consume", "audit", "--from", "earliest", "--exit-at-end"], "").out;
        lines.contains("AlterUserScramCredentials")
    });
    let alice = cluster.client_file("alice", "SCRAM-SHA-512", "alice", "alices-secret");
    let forged = cluster.client(&alice, &["produce", "audit"], "{}\n");
    assert!(forged.err.contains("TOPIC_AUTHORIZATION_FAILED"), "{forged:?}");
}

/// The topic has all lines so far, in their order.
fn is_in_topic(cluster: &Secured) {
    let verified =
        Wait::up_to(Duration::from_secs(30)).every_ms(200).until("the topic has the audit log", || {
            let verified = cluster.admin(&["audit", "verify", "--topic", "who-did-what", "-o", "json"], "");
            let read = ["consume", "who-did-what", "--from", "earliest", "--exit-at-end"];
            let lines = cluster.admin(&read, "").out;
            assert!(!lines.contains("another-secret") && !lines.contains("alices-secret"), "{lines}");
            if verified.code == 0 && lines.contains("\"DeleteTopics\"") && lines.contains("\"log-in\"") {
                return Ok(verified.out);
            }
            Err(format!("{}{}\n{lines}\n{}", verified.out, verified.err, cluster.nodes[0].log()))
        });
    let rows: Value = serde_json::from_str(&verified).unwrap();
    assert!(rows[0]["node"] == "1" && rows[0]["first"] == 1, "{rows}");
}

/// The log is whole; and no longer so once a line is another one, or missing.
fn is_found(path: &Path, text: &str) {
    let whole = verify(&[path], &["-o", "json"]);
    assert!(whole.code == 0, "{}", whole.err);
    let rows: Value = serde_json::from_str(&whole.out).unwrap();
    let last = rows[0]["last_hash"].as_str().unwrap().to_owned();
    let other = path.with_extension("other");
    let without_second: String =
        text.lines().enumerate().filter(|(at, _)| *at != 1).map(|(_, line)| format!("{line}\n")).collect();
    let cut = text.trim_end().rsplit_once('\n').unwrap().0.to_owned() + "\n";
    for (altered, more, says) in [
        (text.replacen("wages", "wagon", 1), vec![], "line 1: it was altered"),
        (without_second, vec![], "1 lines before it are missing"),
        (cut, vec!["--contains", &last], "the log was truncated"),
        ("my notes\n".to_owned(), vec![], "not an audit log line"),
    ] {
        fs::write(&other, altered).unwrap();
        let output = verify(&[&other], &more);
        assert!(output.code != 0 && output.err.contains(says), "{says}: {}", output.err);
    }
    assert_eq!(verify(&[path], &["--contains", &last]).code, 0);
}
