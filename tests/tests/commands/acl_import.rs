//! Tests of `weir acl import`.

use serde_json::json;
use tests::command::Cli;
use tests::process::Node;

use crate::commands::saved_files::saved;

const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [
  {"Effect": "Allow", "Action": "kafka-cluster:Connect", "Resource": "arn:aws:kafka:*:*:cluster/shop/*"},
  {"Effect": "Allow", "Action": ["kafka-cluster:*Data", "kafka-cluster:DescribeTopic"],
   "Resource": ["arn:aws:kafka:*:*:topic/shop/*/orders*", "arn:aws:kafka:*:*:topic/test/*"]},
  {"Sid": "Suffix", "Effect": "Allow", "Action": "*", "Resource": "arn:aws:kafka:*:*:topic/shop/*/*-eu"},
  {"Effect": "Deny", "Action": "kafka-cluster:WriteData", "Resource": "arn:aws:kafka:*:*:topic/*/*/orders-old"}
]}
"#;

#[test]
fn a_policy_is_shown_first_and_imported_only_with_all_its_denials() {
    let node = Node::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let (cli, file) = (Cli(node.bootstrap()), tempfile::NamedTempFile::new().unwrap());
    let import = format!("acl import {} --principal User:ann", file.path().display());
    let execute = format!("{import} --execute");
    std::fs::write(&file, POLICY.replace("orders-old", "*-old")).unwrap();
    cli.assert_fails(&execute, "line 6: Deny statement cannot be converted");
    cli.assert_fails(&import.replace("User:ann", "User:*"), "not a single user");

    let mut shown = Vec::new();
    for (form, bytes) in saved(POLICY) {
        std::fs::write(&file, bytes).unwrap();
        let output = cli.run(&import);
        assert!(output.err.contains("line 5: Allow statement \"Suffix\" is not"), "{form}: {output:?}");
        shown.push(output.out());
    }
    shown.dedup();
    assert_eq!(cli.rows("acl list", &["operation"]), json!([]));
    for _ in 0..2 {
        assert_eq!(shown, [cli.run(&execute).out()]);
    }
    let check =
        "acl check --principal User:ann --operation Write --topic orders-1 --topic orders-old --topic a-eu";
    cli.await_rows(check, &["allowed"], &json!([[true], [false], [false]]));
}

#[test]
fn a_policy_for_all_topics_grants_nothing_in_the_registry() {
    let logs = tempfile::tempdir().unwrap();
    let node = Node::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "weir.audit.topic=audit",
        &format!("weir.audit.file={}/audit.log", logs.path().display()),
        &format!("weir.registry.address=127.0.0.1:{}", tests::process::free_port()),
    ]);
    let cli = Cli(node.bootstrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#""string""#).unwrap();
    cli.run(&format!("schema register orders-value {} --format avro", file.path().display())).out();
    let _ = cli.run("topic create audit");
    std::fs::write(&file, POLICY.replace("orders*", "*")).unwrap();
    cli.run(&format!("acl import {} --principal User:ANONYMOUS --execute", file.path().display())).out();
    let check = "acl check --principal User:ANONYMOUS --operation Write --topic orders --topic _schemas --topic audit";
    cli.await_rows(check, &["allowed"], &json!([[true], [false], [false]]));
    cli.assert_fails("schema show orders-value", "has a DENY ACL for TOPIC::registry");
}
