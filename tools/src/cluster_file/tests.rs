//! Tests of reading a file for `weir apply`.

use admin::acls::in_short;

use super::*;

fn parsed(text: &str) -> Result<ClusterFile, String> {
    let path = Path::new("dir/shop.yaml");
    ClusterFile::parse(text, path).map_err(|fault| fault.message(path))
}

#[test]
fn settings_have_the_form_that_brokers_report() {
    let text = "topics:\n  t:\n    config: {retention.ms: 7d, cleanup.policy: [compact, delete], preallocate: 'TRUE',\n      \
                min.cleanable.dirty.ratio: .50, segment.ms: null}";
    let file = parsed(text).unwrap();
    let values: Vec<_> = file.topics["t"].value.config.values().map(|it| it.value.as_deref()).collect();
    assert_eq!(values, [Some("compact,delete"), Some("0.5"), Some("true"), Some("604800000"), None]);
    assert_eq!(file.name, "shop");
}

#[test]
fn the_rights_of_a_user_become_acls() {
    let text = "users:\n  'system:sa': {consume: {topics: 'a.*', groups: [g]}}\n\
                acls:\n  - {principal: 'User:*', deny: alter, cluster: true, host: 10.0.0.0/8}\n  \
                - {principal: User:b, allow: [read], group: 'x*', literal: true}";
    let file = parsed(text).unwrap();
    assert!(file.users.is_empty(), "it has no password");
    let patterns: Vec<i8> = file.acls.keys().map(|it| it.pattern_type).collect();
    assert_eq!(patterns, [4, 4, 3, 3, 3]);
    assert_eq!(
        Vec::from_iter(file.acls.keys().map(in_short)),
        [
            "ALLOW READ on TOPIC a.* to User:system:sa from *",
            "ALLOW DESCRIBE on TOPIC a.* to User:system:sa from *",
            "ALLOW READ on GROUP g to User:system:sa from *",
            "ALLOW READ on GROUP x* to User:b from *",
            "DENY ALTER on CLUSTER kafka-cluster to User:* from 10.0.0.0/8",
        ]
    );
}

#[test]
fn a_fault_names_the_file_the_line_and_the_cause() {
    let many = format!("[{}]", Vec::from_iter((0..500).map(|n| format!("User:u{n}"))).join(","));
    for (text, expected) in [
        ("name: a\ntopic: {}", "line 2: the file has no key topic; expected name, topics,"),
        ("users:\n# alice: {}\n", "line 1: users has no value; remove the line, or write `users: {}`"),
        ("topics: [a]", "line 1: the section of each topic must be a map"),
        ("topics:\n  t:\n    partition: 3", "line 3: topic t has no key partition"),
        ("topics:\n  t: {partitions: 0}", "line 2: partitions must be a whole number from 1"),
        ("topics:\n  t:\n    config:\n      retention: 1", "line 4: topic t has no setting retention"),
        ("topics:\n  t:\n    config:\n      retention.ms:\n", "line 4: retention.ms has no value"),
        ("groups:\n  g: {share.auto.offset.reset: 5}", "line 2: "),
        ("users:\n  a:\n    password: hunter2", "line 3: the password of user a must be {file: PATH},"),
        ("users:\n  User:a: {}", "line 2: write the name of one user, without User:"),
        ("users:\n  a: {produce: 'a,b'}", "line 2: no topic matches \"a,b\""),
        ("acls:\n- {principal: a, allow: read, topic: t}", "line 2: invalid principal \"a\""),
        (
            "acls:\n- {principal: User:a, allow: write, group: g}",
            "line 2: operation WRITE does not apply to a GROUP",
        ),
        (
            "acls:\n- {principal: User:a, allow: read, topic: t, group: g}",
            "line 2: an ACL needs exactly one of",
        ),
        (
            &format!("acls:\n- {{principal: {many}, allow: read, group: {many}}}"),
            "line 2: a file can declare at most",
        ),
        ("quotas:\n- {user: a, producer_rate: 1}", "line 2: a quota has no key producer_rate"),
        (
            "quotas:\n- {ip: a, connection_creation_rate: 1}\n- {ip: a, connection_creation_rate: 2}",
            "line 3: this",
        ),
        ("schemas:\n  s: {text: x}", "line 2: schema s needs a format"),
        (
            "deliveries:\n  d:\n    settings: {secret.password: hunter2}",
            "line 3: secret.password is a secret",
        ),
    ] {
        let message = parsed(text).err().unwrap_or_default();
        assert!(message.starts_with(&format!("dir/shop.yaml, {expected}")), "{text}: {message}");
        assert!(!message.contains("hunter2"));
    }
}
