//! Tests that the source's ACLs and quotas are copied, and removed when the source revokes them.

use tests::command::{weir, weir_json};

use super::*;

const RULES: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

/// All entries, sorted.
fn permissions(bootstrap: &str) -> Vec<String> {
    let entries = weir_json(bootstrap, &["acl", "list"]);
    let mut entries: Vec<String> = entries.as_array().unwrap().iter().map(Value::to_string).collect();
    entries.sort_unstable();
    entries
}

#[test]
fn acls_and_quotas_are_copied_and_removed() {
    let (source, target) = (Node::start(RULES), Node::start(RULES));
    let (there, here) = (source.bootstrap(), target.bootstrap());
    let dir = tempfile::tempdir().unwrap();
    let file = source_file(dir.path(), &there);
    let prefixed = ["--resource-pattern-type", "prefixed"];
    let bob = ["acl", "add", "--deny-principal", "User:bob", "--operation", "read", "--topic", "wages"];
    weir(
        &there,
        &[
            &[
                "acl",
                "add",
                "--allow-principal",
                "User:alice",
                "--consumer",
                "--topic",
                "ord",
                "--group",
                "g",
            ][..],
            &prefixed,
        ]
        .concat(),
    )
    .out();
    weir(&there, &[&bob[..], &["--deny-host", "10.0.0.0/8"]].concat()).out();
    weir(&there, &["quota", "set", "--user", "alice", "--client-id-default", "consumer_byte_rate=1000"])
        .out();
    weir(&here, &["acl", "add", "--allow-principal", "User:operator", "--operation", "alter", "--cluster"])
        .out();
    let own = permissions(&here);

    let take =
        |more: &[&str]| weir(&here, &[&["mirror", "access", "--from", &file][..], more].concat()).out();
    assert!(take(&["--dry-run"]).contains("consumer_byte_rate=1000"));
    assert_eq!(permissions(&here), own, "nothing is changed");
    take(&[]);
    let both = permissions(&here);
    assert!(
        permissions(&there).iter().all(|entry| both.contains(entry)) && both.contains(&own[0]),
        "{both:?}"
    );
    assert_eq!(weir_json(&here, &["quota", "list"]), weir_json(&there, &["quota", "list"]));
    assert!(!take(&[]).contains("added"), "a second time there is nothing to do");

    weir(&there, &["acl", "remove", "--deny-principal", "User:bob", "--topic", "wages"]).out();
    weir(&there, &["quota", "delete", "--user", "alice", "--client-id-default", "consumer_byte_rate"]).out();
    take(&["--exact"]);
    let mut expected = [permissions(&there), own].concat();
    expected.sort_unstable();
    assert_eq!(permissions(&here), expected, "what was revoked is gone, and the cluster's own rights stay");
    assert_eq!(weir_json(&here, &["quota", "list"]), Value::Array(Vec::new()));
}

#[test]
fn a_mirror_copies_acls_and_removes_those_that_the_source_revokes() {
    let (source, target) = (Node::start(RULES), Node::start(RULES));
    let (there, here) = (source.bootstrap(), target.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    let allow = |at: &str, what: &str, user: &str| {
        let principal = format!("User:{user}");
        weir(at, &["acl", what, "--allow-principal", &principal, "--operation", "read", "--topic", "orders"])
            .out();
    };
    allow(&there, "add", "alice");
    allow(&there, "add", "bob");
    allow(&here, "add", "carol");
    weir(&there, &["quota", "set", "--user", "alice", "consumer_byte_rate=1000"]).out();
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    let readers = || {
        let all = permissions(&here);
        ["alice", "bob", "carol"].map(|user| all.iter().any(|entry| entry.contains(&format!("User:{user}"))))
    };
    WAIT.until("the permissions are here", || match readers() {
        [true, true, true] => Ok(()),
        other => Err(format!("{other:?}")),
    });
    WAIT.until("the quotas are here", || {
        match (weir_json(&here, &["quota", "list"]), weir_json(&there, &["quota", "list"])) {
            (here, there) if here == there => Ok(()),
            (here, there) => Err(format!("{here} {there}")),
        }
    });

    allow(&there, "remove", "bob");
    // Otherwise the mirror compares only once a minute. A new owner still knows which entries the mirror has copied.
    weir(&here, &["config", "set", "mirror", "m", "client.id=another"]).out();
    WAIT.until("what was revoked is gone, and what was granted here is not", || match readers() {
        [true, false, true] => Ok(()),
        other => Err(format!("{other:?}")),
    });

    allow(&there, "remove", "alice");
    weir(&here, &["mirror", "cutover", "m", "--from", &from, "--still", "1"]).out();
    WAIT.until("what was revoked just before the cut-over is gone", || readers() == [false, false, true]);
}
