//! Tests of `weir apply` and `weir export`.

use std::fs;
use std::time::Instant;

use serde_json::{Value, json};
use tests::command::{Cli, weir_json};
use tests::kafka::{CommandOutput, Kafka};
use tests::process::{Node, free_port, runtimes};
use tests::secured::Secured;
use tests::wait::{WAIT, ensure};

use crate::commands::saved_files::saved;

const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];
const PASSWORD: &str = "a-password-of-this-test";
const SHOP: &str = "\
topics:
  orders: {partitions: 2, replication_factor: 1, config: {retention.ms: 7d, preallocate: true}}
groups:
  workers: {share.auto.offset.reset: earliest}
users:
  ann: {password: {file: password}, produce: [orders]}
acls:
  - {principal: 'User:*', deny: write, topic: 'archive.*'}
quotas:
  - {user: ann, producer_byte_rate: 5000000}
";

/// A cluster, and a directory with files for it.
struct Rig {
    cli: Cli,
    dir: tempfile::TempDir,
}

impl Rig {
    fn new(bootstrap: String) -> Rig {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("password"), format!("{PASSWORD}\n")).unwrap();
        Rig { cli: Cli(bootstrap), dir }
    }

    fn save(&self, name: &str, text: impl AsRef<[u8]>) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// The change and the type of each row. The preview must show the same rows, and a second run none.
    #[track_caller]
    fn apply(&self, name: &str, text: &str, options: &str) -> Vec<String> {
        let (line, before) = (format!("apply {}{options}", self.save(name, text)), self.export());
        let rows = |line: &str| self.cli.rows(line, &["change", "type", "name", "detail"]);
        let preview = rows(&format!("{line} --dry-run"));
        assert_eq!(self.export(), before);
        assert_eq!(rows(&line), preview);
        assert_eq!(rows(&line), json!([]));
        assert!(!preview.to_string().contains(PASSWORD));
        let short = |row: &Value| format!("{} {}", row[0].as_str().unwrap(), row[1].as_str().unwrap());
        preview.as_array().unwrap().iter().map(short).collect()
    }

    #[track_caller]
    fn refuses(&self, name: &str, text: &str, message: &str) {
        let (path, before) = (self.save(name, text), self.export());
        self.cli.assert_fails(&format!("apply {path} --dry-run"), message);
        self.cli.assert_fails(&format!("apply {path}"), message);
        assert_eq!(self.export(), before);
    }

    fn export(&self) -> Value {
        weir_json(&self.cli.0, "export")
    }
}

fn start(settings: &[&str]) -> (Node, Rig) {
    let node = Node::start(&[&AUTHORIZER, settings].concat());
    let rig = Rig::new(node.bootstrap());
    (node, rig)
}

#[test]
fn a_file_revokes_only_what_it_has_created() {
    let (_node, rig) = start(&[]);
    rig.cli.run(&format!("user set bob --password-file {}", rig.save("other", "other"))).out();
    rig.cli.run("acl add --allow-principal User:ann --operation read --topic by-hand").out();
    let with_bob = SHOP.replace("users:\n", "users:\n  bob: {password: {file: password}}\n");
    assert!(rig.apply("shop.yaml", &with_bob, "").contains(&"change user".to_owned()));
    let full = rig.export();
    assert!(!full.to_string().contains(PASSWORD));
    for text in ["", "# nothing\n", "topics: {}\ngroups: {}"] {
        assert_eq!((rig.apply("shop.yaml", text, "").len(), &rig.export()), (0, &full), "{text}");
    }
    let narrower = with_bob.replace("produce:", "mechanisms: [SCRAM-SHA-512], produce:");
    assert_eq!(rig.apply("shop.yaml", &narrower, ""), ["change user"]);
    assert_eq!(rig.export()["users"]["ann"]["mechanisms"], json!(["SCRAM-SHA-512"]));
    let without_denial = rig.save("shop.yaml", "users: {}\nacls: []");
    rig.cli.assert_fails(&format!("apply {without_denial}"), "confirm it with --remove-denials");
    let revoked = rig.apply("shop.yaml", "users: {}\nacls: []\nquotas: []", " --remove-denials");
    assert_eq!(revoked, ["revoke acl", "revoke quota"]);
    assert_eq!(rig.cli.rows("acl list", &["resource_name"]), json!([["by-hand"]]));
    let left = rig.export();
    assert_eq!((&left["topics"], &left["quotas"]), (&full["topics"], &Value::Null));
    assert_eq!(Vec::from_iter(left["users"].as_object().unwrap().keys()), ["bob"]);
}

#[test]
fn two_files_share_a_cluster_but_no_object() {
    let (mut node, rig) = start(&[]);
    rig.apply("shop.yaml", SHOP, "");
    node.kill();
    Node::launch_all(std::slice::from_mut(&mut node));
    let ann = "users:\n  ann: {password: {file: password}}";
    rig.refuses("team.yaml", ann, "team.yaml, line 2: the file shop also declares the user ann");
    assert_eq!(rig.apply("team.yaml", "users: {}", ""), [""; 0]);
    assert_eq!(rig.apply("team.yaml", ann, " --adopt"), ["adopt user"]);
    assert!(!rig.apply("shop.yaml", "users: {}", "").contains(&"revoke user".to_owned()));
    assert_eq!(rig.apply("team.yaml", "users: {}", ""), ["revoke user"]);
}

#[test]
fn one_fault_prevents_all_changes() {
    let (_node, rig) = start(&[]);
    rig.apply("shop.yaml", SHOP, "");
    for (rest, message) in [
        ("  orders: {partitions: 1}", "line 3: topic orders has 2 partitions"),
        ("  new: {}", "line 3: "),
        (
            "acls:\n- {principal: User:ANONYMOUS, deny: all, cluster: true}",
            "line 4: User:ANONYMOUS cannot deny",
        ),
        ("  wide: {replication_factor: 5}", "line 3: "),
        ("users:\n  bob: {password: {env: WEIR_TEST_UNSET}}", "line 4: cannot read the variable"),
    ] {
        rig.refuses("shop.yaml", &format!("topics:\n  new: {{}}\n{rest}"), message);
    }
    let shorter = rig.save("shop.yaml", SHOP.replace("7d", "1d"));
    let CommandOutput { out, err, .. } = rig.cli.run(&format!("apply {shorter} --dry-run"));
    assert!(format!("{out}{err}").contains("delete"), "{out}{err}");
}

#[test]
fn a_file_gives_the_same_result_however_it_is_saved() {
    let (_node, rig) = start(&[]);
    rig.apply("shop.yaml", SHOP, "");
    let mut forms = saved(SHOP);
    let quoted = SHOP.replace(": 2,", ": '2',").replace("true", "\"true\"").replace("5000000", "'5000000'");
    forms.push(("quotes", quoted.into()));
    for (form, bytes) in forms {
        assert_eq!(
            rig.cli.rows(&format!("apply {}", rig.save("shop.yaml", bytes)), &[]),
            json!([]),
            "{form}"
        );
    }
}

#[test]
fn a_user_can_log_in_and_cannot_revoke_itself() {
    let cluster = Secured::start(3, &[]);
    let rig = Rig::new(String::new());
    let rights = "acls:\n- {principal: User:ci, allow: all, cluster: true}\n";
    let file = rig.save("ci.yaml", format!("{rights}users:\n  ci: {{password: {{file: password}}}}"));
    cluster.administer(&["apply", &file], "");
    let login = cluster.client_file("ci", "SCRAM-SHA-256", "ci", PASSWORD);
    WAIT.until("the user can apply the file", || cluster.client(&login, &["apply", &file], "").code == 0);
    rig.save("other", "other");
    for (text, message) in [
        (format!("{rights}users: {{}}"), "cannot revoke its own access"),
        ("acls: []".to_owned(), "cannot revoke its own access"),
        ("users:\n  ci: {password: {file: other}}".to_owned(), "cannot change its own password"),
    ] {
        let output = cluster.client(&login, &["apply", &rig.save("ci.yaml", text)], "");
        assert!(output.code == 1 && output.err.contains(message), "{output:?}");
    }
    // A user who cannot revoke must not read that the cluster matches.
    cluster.set_user("reader", PASSWORD);
    let reader = cluster.client_file("reader", "SCRAM-SHA-256", "reader", PASSWORD);
    for lacked in ["Describe", "Alter"] {
        WAIT.until(&format!("the reader lacks {lacked}"), || {
            let output =
                cluster.client(&reader, &["apply", &rig.save("ci.yaml", "users: {}"), "--dry-run"], "");
            ensure(
                output.code == 1 && output.err.to_lowercase().contains(&lacked.to_lowercase()),
                format!("{output:?}"),
            )
        });
        cluster.administer(
            &["acl", "add", "--allow-principal", "User:reader", "--operation", "describe", "--cluster"],
            "",
        );
    }
}

#[test]
fn schemas_and_deliveries_are_applied_and_exported() {
    let lake = tempfile::tempdir().unwrap();
    let url = format!("file://{}/", lake.path().display());
    let (_node, rig) = start(&[
        &format!("weir.registry.address=127.0.0.1:{}", free_port()),
        &format!("weir.delivery.allowed.destinations={url}"),
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ]);
    rig.save("order.avsc", "\"int\"");
    let text = format!(
        "topics: {{orders: {{}}}}\nschemas:\n  orders-value: {{file: order.avsc}}\n\
         deliveries:\n  lake:\n    settings: {{topic: orders, to: '{url}orders', tasks: 1}}"
    );
    assert_eq!(rig.apply("shop.yaml", &text, ""), ["create topic", "create schema", "create delivery"]);
    WAIT.until("the delivery has created its topic", || {
        rig.export()["topics"]["lake.dead-letters"].is_object()
    });
    assert_eq!(rig.apply("shop.json", &rig.export().to_string(), ""), [""; 0]);
    assert_eq!(
        rig.apply("shop.yaml", &format!("{}, batch.bytes: 1048576}}", text.trim_end_matches('}')), ""),
        ["change delivery"]
    );
    rig.save("order.avsc", "\"string\"");
    rig.refuses("shop.yaml", &text, "line 3: ");
    rig.save("order.avsc", "\"long\"");
    rig.refuses("shop.yaml", &text.replace("order.avsc", "order.avsc, compatibility: FULL"), "line 3: ");
    let of_bob = format!(
        "acls:\n- {{principal: User:bob, allow: all, topic: '*'}}\n- {{principal: User:bob, allow: all, group: '*'}}\n\
         - {{principal: User:bob, allow: all, transactional_id: '*'}}\n\
         deliveries:\n  own:\n    settings: {{topic: orders, to: '{url}own', owner: 'User:bob'}}"
    );
    rig.refuses("bob.yaml", &of_bob.replace("owner:", "tasks: many, owner:"), "line 7: ");
    assert!(rig.apply("bob.yaml", &of_bob, "").contains(&"create delivery".to_owned()));
}

#[test]
fn an_export_of_kafka_gives_weir_the_same_objects() {
    if !runtimes::have("java") {
        return;
    }
    let mut kafka = Kafka::launch(&AUTHORIZER);
    kafka.await_ready();
    let source = Cli(format!("127.0.0.1:{}", kafka.port));
    let (_node, rig) = start(&[]);
    for line in [
        "topic create orders -p 3 -c cleanup.policy=compact,delete -c min.cleanable.dirty.ratio=0.25",
        "topic create 1e3",
        &format!("user set ann --password-file {}/password", rig.dir.path().display()),
        "acl add --allow-principal User:ann --producer --consumer --topic orders --group *",
        "acl add --deny-principal User:* --deny-host 192.0.2.1 --operation alter --cluster",
        "acl add --allow-principal User:ann --operation read --topic no* --resource-pattern-type prefixed",
        "quota set --user ann --client-id null producer_byte_rate=1MB request_percentage=12.5",
        "config set group workers share.auto.offset.reset=earliest",
    ] {
        source.run(line).out();
    }
    WAIT.until("Kafka shows the last change", || source.run("export").out().contains("workers"));
    let file = source.run("export").out();
    assert_eq!(weir_json(&source.0, "export").as_object().unwrap().len(), 5, "{file}");
    rig.apply(
        "kafka.yaml",
        &file.replace("    mechanisms:", "    password: {file: password}\n    mechanisms:"),
        "",
    );
    assert_eq!(rig.cli.run("export").out(), file);
}

#[test]
#[ignore = "`make speed-limits` runs it"]
#[allow(clippy::print_stdout)] // `--nocapture` shows the times.
fn ten_thousand_topics_need_few_requests() {
    let (node, rig) = start(&[]);
    let topics =
        (0..10_000).map(|number| format!("  t{number}: {{partitions: 1, config: {{retention.ms: 1d}}}}\n"));
    let line = format!("apply {}", rig.save("many.yaml", format!("topics:\n{}", String::from_iter(topics))));
    for changes in [10_000, 0] {
        let begun = Instant::now();
        assert_eq!(rig.cli.rows(&line, &[]).as_array().unwrap().len(), changes);
        println!("{changes} changes: {:.1} s", begun.elapsed().as_secs_f64());
    }
    let metrics = node.http("/metrics").unwrap().1;
    let requests =
        metrics.lines().filter(|line| line.starts_with("kafka_network_requestmetrics_requests_total"));
    let count: f64 = requests
        .filter(|line| !line.contains("Heartbeat") && !line.contains("Fetch"))
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum();
    assert!((1.0..500.0).contains(&count), "{count} requests");
}
