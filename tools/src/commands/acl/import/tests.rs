//! Tests of the conversion of IAM policies.

use admin::acls::in_short;
use serde_json::{Value, json};

use super::conversion::{Conversion, Service};
use super::*;

const ARN: &str = "arn:aws:kafka:eu-west-1:123456789012:";

fn statement(effect: &str, action: &str, path: &str) -> Value {
    let resource =
        if path == "*" || path.starts_with("arn:") { path.to_owned() } else { format!("{ARN}{path}") };
    json!({"Effect": effect, "Action": format!("kafka-cluster:{action}"), "Resource": resource})
}

/// The ACLs for Kafka, and the notes.
fn converted(statements: &[Value], cluster: Option<&str>) -> Result<(String, String), String> {
    let statements = policy::parse("p", json!({"Statement": statements}).to_string().as_bytes())?;
    let mut conversion = conversion::convert(&statements, cluster)?;
    conversion.allowed.retain(|entry| entry.service == Service::Kafka);
    Ok(as_text(&conversion))
}

fn as_text(conversion: &Conversion) -> (String, String) {
    let acls = [Permission::Deny, Permission::Allow].map(|kind| conversion.acls(kind, "User:a")).concat();
    let acls: Vec<_> = acls.iter().map(|acl| in_short(acl).replace(" to User:a from *", "")).collect();
    (acls.join(", "), conversion.notes.join("\n"))
}

fn connected(statements: &[Value]) -> Result<(String, String), String> {
    converted(&[&[statement("Allow", "Connect", "cluster/shop/*")], statements].concat(), None)
}

#[test]
fn resources_of_the_cluster_become_names_and_prefixes() {
    for (path, expected) in [
        ("topic/shop/*/a", "TOPIC a"),
        ("topic/shop/*/a*", "TOPIC a*"),
        ("topic/sh?p/*", "TOPIC *"),
        ("topic/*/a", "TOPIC a"),
        ("arn:*:kafka:*:*:group/*/*/é/b:c", "GROUP é/b:c"),
        ("transactional-id/s*", "TRANSACTIONAL_ID *"),
        ("cluster/*", "CLUSTER kafka-cluster"),
    ] {
        let actions = ["describetopic", "Describe*p", "Describe*Id", "DescribeCluste?"];
        let (acls, _) = connected(&actions.map(|action| statement("Allow", action, path))).unwrap();
        assert_eq!(acls, format!("ALLOW DESCRIBE on {expected}"));
    }
    for path in
        ["topic/shop2/*", "topic/Shop/*", "arn:aws:kafka:us-east-1:*:*", "arn:aws:s3:::${aws:username}"]
    {
        let (acls, notes) =
            connected(&["Allow", "Deny"].map(|effect| statement(effect, "*Topic", path))).unwrap();
        assert_eq!((acls.as_str(), notes.matches("is ignored").count()), ("", 2), "{path}");
    }
}

#[test]
fn an_inexpressible_allow_is_named_and_such_a_deny_fails() {
    for (mut statement, reason) in [
        (statement("", "*", "topic/shop/*/*-test"), "wildcard"),
        (statement("", "*", "topic/shop/*a*"), "wildcard"),
        (statement("", "*", "group/shop/*/*/a"), "wildcard"),
        (statement("", "*", "topic/shop/*/a?"), "wildcard"),
        (statement("", "*", "topic/shop/*/${aws:username}"), "variable"),
        (statement("", "*", "topic/shop/1234/a"), "--cluster"),
        (statement("", "ReadDate", "*"), "ReadDate"),
        (json!({"Action": "*", "NotResource": "arn:aws:s3:::a"}), "NotResource"),
        (json!({"Action": "*", "Resource": "*", "Condition": {"Bool": {"a:b": true}}}), "Condition"),
        (json!({"Action": "*", "Resource": "*", "Principal": "*"}), "Principal"),
    ] {
        statement["Effect"] = "Allow".into();
        let (acls, notes) = connected(&[statement.clone()]).unwrap();
        assert!(acls.is_empty() && notes.contains(reason), "{statement}: {acls} {notes}");
        statement["Effect"] = "Deny".into();
        assert!(connected(&[statement]).unwrap_err().contains(reason));
    }
}

#[test]
fn an_allow_implies_no_operation_that_the_policy_lacks() {
    let policy = [
        statement("Allow", "ReadData", "*"),
        statement("Allow", "AlterTopicD*", "*"),
        statement("Allow", "DescribeTopic", "topic/shop/*/a*"),
    ];
    let (acls, notes) = connected(&policy).unwrap();
    assert_eq!(acls, "ALLOW READ on TOPIC a*, ALLOW DESCRIBE on TOPIC a*");
    assert!(notes.contains("ReadData on * applies only where DescribeTopic"));
}

#[test]
fn a_deny_includes_the_actions_that_require_it() {
    let (acls, _) = connected(&[statement("Deny", "DescribeGroup", "group/shop/*/g")]).unwrap();
    assert_eq!(acls, "DENY READ on GROUP g, DENY DELETE on GROUP g, DENY DESCRIBE on GROUP g");
    let (acls, _) = connected(&[statement("Allow", "*", "*"), statement("Deny", "Connect", "*")]).unwrap();
    assert!(acls.matches("DENY ALL").count() == 4 && !acls.contains("ALLOW"), "{acls}");
}

#[test]
fn a_deny_fails_if_its_acls_would_deny_less() {
    let cluster = format!("{ARN}cluster/shop/1");
    let with_deny = |action, path| {
        converted(&[statement("Allow", "*", "*"), statement("Deny", action, path)], Some(&cluster))
    };
    assert!(with_deny("AlterGroup", "group/shop/*/admin").unwrap_err().contains("team/admin"));
    assert!(with_deny("AlterGroup", "group/shop/1/admin").is_ok());
    assert!(with_deny("WriteDataIdempotently", "*").is_err() && with_deny("Write*", "*").is_ok());
}

#[test]
fn wildcards_and_not_action_never_make_an_administrator() {
    let policy = json!({"Effect": "Allow", "NotAction": "kafka-cluster:Delete*", "Resource": "*"});
    let (acls, _) = converted(&[policy], None).unwrap();
    assert_eq!(acls.matches("ALLOW").count(), 14);
    for absent in ["DELETE", " ALL ", "ALTER on CLUSTER", "ALTER_CONFIGS on CLUSTER"] {
        assert!(!acls.contains(absent), "{acls}");
    }
}

#[test]
fn permissions_of_different_clusters_are_not_combined() {
    let policy = [
        statement("Allow", "Connect", "cluster/shop/1"),
        statement("Allow", "Connect", "cluster/test/2"),
        statement("Allow", "CreateTopic", "topic/test/2/a"),
        statement("Allow", "CreateTopic", "topic/unreachable/*"),
    ];
    let acls = |cluster: Option<&str>| converted(&policy, cluster).unwrap().0;
    for cluster in [None, Some("shop"), Some("unreachable"), Some(&format!("{ARN}cluster/test/3"))] {
        assert_eq!(acls(cluster), "");
    }
    assert_eq!(acls(Some("test")), "ALLOW CREATE on TOPIC a");
    assert!(converted(&policy, Some("*")).is_err());
}

#[test]
fn errors_have_their_line() {
    for (members, reason) in [
        (r#""Effect": "Deny", "Effect": "Allow""#, "twice"),
        (r#""Effect": "deny""#, "Allow or Deny"),
        (r#""Conditions": {}"#, "unknown element"),
        (r#""Effect": "Deny", "Resource": "orders""#, "an ARN"),
        (r#""Effect": "Deny", "Resource": "*", "Action": " kafka-cluster:*""#, "SERVICE:ACTION"),
        (r#""Effect": "Allow", "Resource": "*", "NotAction": []"#, "either Action"),
        (",", "invalid JSON"),
    ] {
        let text = format!("{{\"PolicyDocument\":\r\n\u{a0}{{\"Statement\":\r{{{members}}}}}}}");
        let error = policy::parse("p", text.as_bytes()).err().unwrap();
        assert!(error.starts_with("p, line 3: ") && error.contains(reason), "{error}");
    }
    assert!(policy::parse("p", &vec![b' '; 1 << 20]).err().unwrap().contains("at most 256 KiB"));
}

fn of_service(effect: &str, action: &str, path: &str) -> Value {
    let service = action.split(':').next().unwrap();
    json!({"Effect": effect, "Action": action, "Resource": format!("arn:aws:{service}:eu-west-1:1:{path}")})
}

/// The whole import, for a cluster that has two topics of each service.
fn imported(statements: &[Value]) -> Result<Conversion, String> {
    let statements = policy::parse("p", json!({"Statement": statements}).to_string().as_bytes())?;
    let mut conversion = conversion::convert(&statements, None)?;
    let mut topics = Topics::default();
    for (service, prefix) in
        [(Service::Kafka, "a-topic"), (Service::Kinesis, "a-stream"), (Service::Firehose, "firehose.f")]
    {
        topics.0.extend([1, 2].map(|number| (service, format!("{prefix}{number}"))));
    }
    boundaries::apply(&mut conversion, &statements, &topics);
    Ok(conversion)
}

fn writable(statements: &[Value]) -> String {
    use metadata::acls::{Acls, Requester, authorize};
    use protocol::access::{Operation, Resource};
    let conversion = imported(statements).unwrap();
    let acls =
        Acls::of([Permission::Deny, Permission::Allow].map(|kind| conversion.acls(kind, "User:a")).concat());
    let by = Authorizer::Standard { super_users: Vec::new(), allow_if_no_entry: false };
    let who = Requester { principal: &principal_of("User:a").unwrap(), address: [127, 0, 0, 1].into() };
    let mut names =
        vec!["a-topic1", "a-stream1", "a-stream2", "firehose.f1", "firehose.f2", "_schemas", "new"];
    names.retain(|name| authorize(&acls, &by, who, Operation::Write, Resource::topic(name)));
    names.join(" ")
}

#[test]
fn a_policy_grants_nothing_in_a_service_that_it_does_not_name() {
    let kafka = || statement("Allow", "*", "*");
    let kinesis = |effect, name| of_service(effect, "kinesis:PutRecord", &format!("stream/{name}"));
    let firehose = |name| of_service("Allow", "firehose:Put*", &format!("deliverystream/{name}"));
    for (statements, expected) in [
        (vec![kafka()], "a-topic1 new"),
        (vec![kafka(), of_service("Deny", "kinesis:*", "*")], "a-topic1 new"),
        (vec![kafka(), kinesis("Allow", "a-stream1"), firehose("f1")], "a-topic1 a-stream1 firehose.f1 new"),
        (vec![kafka(), kinesis("Allow", "*"), kinesis("Deny", "*")], "a-topic1 new"),
        (vec![kafka(), of_service("Allow", "kinesis:GetRecords", "stream/a-topic1")], "a-topic1 new"),
        (vec![kinesis("Allow", "*")], "a-stream1 a-stream2"),
        (vec![kinesis("Allow", "a-*"), kinesis("Deny", "a-stream1")], "a-stream2"),
        (vec![kinesis("Allow", "new"), kinesis("Allow", "a-topic1")], "a-topic1 new"),
        (
            vec![kinesis("Allow", "_schemas"), kinesis("Allow", "fire*"), kinesis("Allow", "new/consumer/*")],
            "",
        ),
        (vec![firehose("*")], "firehose.f1 firehose.f2"),
    ] {
        assert_eq!(writable(&statements), expected, "{statements:?}");
    }
    let (acls, _) = as_text(&imported(&[kafka(), of_service("Allow", "glue:Get*", "schema/*")]).unwrap());
    for denied in ["ALL on GROUP weir.delivery.*", "ALL on TOPIC :kinesis", "DELETE on TOPIC :registry"] {
        assert!(acls.contains(&format!("DENY {denied}")), "{acls}");
    }
    assert!(!acls.contains("DESCRIBE on TOPIC :registry"), "{acls}");
}

#[test]
fn what_acls_cannot_express_for_a_stream_is_named_and_such_a_deny_fails() {
    for (action, path, reason) in [
        ("kinesis:AddTagsToStream", "stream/a", "allows more"),
        ("kinesis:PutRecord", "stream/*-eu", "wildcard"),
        ("kinesis:PutRecord", "stream/${aws:username}", "variable"),
        ("firehose:UpdateDestination", "deliverystream/f", "--delivery"),
        ("firehose:DescribeDeliveryStream", "*", "exact names"),
    ] {
        let (acls, notes) = as_text(&imported(&[of_service("Allow", action, path)]).unwrap());
        assert!(acls.is_empty() && notes.contains(reason), "{action}: {acls} {notes}");
    }
    assert!(
        imported(&[of_service("Allow", "kinesis:*", "*"), of_service("Deny", "kinesis:*", "stream/*-eu")])
            .is_err()
    );
}

#[test]
fn a_cluster_policy_applies_to_the_selected_principal() {
    let all = [("Allow", "1:role/a"), ("Allow", "1:role/b"), ("Allow", "1:root"), ("Deny", "1:root")].map(|(effect, name)| {
        json!({"Effect": effect, "Principal": {"AWS": format!("arn:aws:iam::{name}")}, "Action": "*", "Resource": "*"})
    });
    let denials = |statements: &[Value], option| {
        let printed = json!({"CurrentVersion": "1", "Policy": json!({"Statement": statements}).to_string()});
        let mut statements = policy::parse("p", printed.to_string().as_bytes()).unwrap();
        principals::select(&mut statements, option).ok()?;
        Some(Vec::from_iter(statements.iter().filter(|it| it.unsupported().is_none()).map(|it| it.is_deny)))
    };
    assert_eq!(denials(&all[..1], None), Some(vec![false]));
    assert_eq!(denials(&all, None), None);
    assert_eq!(denials(&all, Some("arn:aws:iam::1:role/a")), Some(vec![false, true]));
    assert_eq!(denials(&all, Some("2")), Some(vec![]));
}
