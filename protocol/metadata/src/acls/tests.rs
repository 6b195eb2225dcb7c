//! Tests of ACL authorization.

use proptest::prelude::*;

use super::*;

const LITERAL: i8 = PatternType::Literal as i8;
const PREFIXED: i8 = PatternType::Prefixed as i8;
const DENY: i8 = Permission::Deny as i8;
const ALLOW: i8 = Permission::Allow as i8;

fn principal(text: &str) -> Principal {
    Principal::parse(text).expect("it has a colon")
}

fn who(principal: &Principal) -> Requester<'_> {
    Requester { principal, address: [10, 0, 0, 1].into() }
}

fn acls(entries: &[(&str, i8, &str, Operation, i8)]) -> Acls {
    Acls::of(entries.iter().map(|(name, pattern, principal, operation, permission)| Acl {
        resource_type: ResourceType::Topic.code(),
        resource_name: Str::from(*name),
        pattern_type: *pattern,
        principal: Str::from(*principal),
        host: Str::from("*"),
        operation: operation.code(),
        permission_type: *permission,
    }))
}

fn standard(super_user: &str, allow_if_no_entry: bool) -> Authorizer {
    Authorizer::Standard { super_users: vec![Str::from(super_user)], allow_if_no_entry }
}

fn may(acls: &Acls, operation: Operation, topic: &str) -> bool {
    let alice = principal("User:alice");
    authorize(acls, &standard("User:root", false), who(&alice), operation, Resource::topic(topic))
}

#[test]
fn without_an_authorizer_everything_is_allowed() {
    let denied = acls(&[("t", LITERAL, "User:alice", Operation::All, DENY)]);
    let alice = principal("User:alice");
    assert!(authorize(&denied, &Authorizer::None, who(&alice), Operation::Write, Resource::topic("t")));
}

#[test]
fn a_deny_for_kinesis_closes_every_stream_that_no_entry_names() {
    let mut all = acls(&[
        ("*", LITERAL, "User:alice", Operation::Read, ALLOW),
        ("named", LITERAL, "User:alice", Operation::Read, ALLOW),
        (services::KINESIS, LITERAL, "User:alice", Operation::All, DENY),
    ]);
    ["named", "later"].iter().for_each(|topic| all.set_stream(topic, true));
    assert_eq!(["topic", "named", "later"].map(|it| may(&all, Operation::Read, it)), [true, true, false]);
}

#[test]
fn deny_wins_over_allow() {
    let both = acls(&[
        ("t", LITERAL, "User:alice", Operation::All, ALLOW),
        ("*", LITERAL, "User:*", Operation::Write, DENY),
    ]);
    assert!(may(&both, Operation::Read, "t"));
    assert!(!may(&both, Operation::Write, "t"));
}

#[test]
fn reading_implies_describing_but_denying_it_does_not_deny_that() {
    let allowed = acls(&[("pre", PREFIXED, "User:alice", Operation::Read, ALLOW)]);
    assert!(may(&allowed, Operation::Describe, "prefix"));
    assert!(!may(&allowed, Operation::DescribeConfigs, "prefix"));
    assert!(!may(&allowed, Operation::Read, "other"));
    let denied = acls(&[
        ("t", LITERAL, "User:alice", Operation::Read, DENY),
        ("t", LITERAL, "User:alice", Operation::Describe, ALLOW),
    ]);
    assert!(may(&denied, Operation::Describe, "t"));
}

#[test]
fn super_users_and_resources_without_entries() {
    let (empty, topic) = (Acls::default(), Resource::topic("t"));
    let (alice, bob) = (principal("User:alice"), principal("User:bob"));
    let may = |acls: &Acls, allow: bool, user: &Principal, operation| {
        authorize(acls, &standard("User:alice", allow), who(user), operation, topic)
    };
    assert!(may(&empty, false, &alice, Operation::Write));
    assert!(!may(&empty, false, &bob, Operation::Write));
    assert!(may(&empty, true, &bob, Operation::Write));
    let others = acls(&[("t", LITERAL, "User:carol", Operation::Read, ALLOW)]);
    assert!(!may(&others, true, &bob, Operation::Read), "an entry for another user exists");
}

#[test]
fn an_entry_for_a_network_applies_only_to_its_addresses() {
    let mut entry = acls(&[("t", LITERAL, "User:alice", Operation::Read, ALLOW)]);
    let (_, acl) = entry.iter().next().expect("one");
    let acl = Acl { host: Str::from("10.0.0.0/24"), ..acl.clone() };
    entry = Acls::of([acl]);
    let alice = principal("User:alice");
    let from = |address: [u8; 4]| {
        let who = Requester { principal: &alice, address: address.into() };
        authorize(&entry, &standard("User:root", false), who, Operation::Read, Resource::topic("t"))
    };
    assert!(from([10, 0, 0, 200]) && !from([10, 0, 1, 1]));
}

#[test]
fn access_to_any_resource_is_granted_unless_all_allowed_ones_are_denied() {
    let any = |entries: &[(&str, i8, &str, Operation, i8)]| {
        let alice = principal("User:alice");
        let standard = standard("User:root", false);
        authorize_any(&acls(entries), &standard, who(&alice), Operation::Write, ResourceType::Topic)
    };
    let allowed = |name, pattern| (name, pattern, "User:alice", Operation::Write, ALLOW);
    let denied = |name, pattern| (name, pattern, "User:*", Operation::All, DENY);
    assert!(!any(&[]));
    assert!(any(&[allowed("t", LITERAL)]));
    assert!(any(&[allowed("t", LITERAL), denied("u", LITERAL)]));
    assert!(!any(&[allowed("t", LITERAL), denied("t", LITERAL)]));
    assert!(!any(&[allowed("team-1", PREFIXED), denied("team", PREFIXED)]));
    assert!(any(&[allowed("team", PREFIXED), denied("team-1", PREFIXED)]));
    assert!(!any(&[allowed("*", LITERAL), denied("*", LITERAL)]));
    assert!(any(&[allowed("*", LITERAL), denied("t", PREFIXED)]));
}

/// Decides without an index, as Kafka's documentation describes.
fn by_the_book(all: &[Acl], allow_if_no_entry: bool, name: &str, operation: Operation) -> bool {
    let concerning = |acl: &&Acl| match acl.pattern_type {
        LITERAL => acl.resource_name == *name || acl.resource_name == *"*",
        _ => name.starts_with(acl.resource_name.as_str()),
    };
    let concerning: Vec<&Acl> = all.iter().filter(concerning).collect();
    let own = |acl: &&&Acl| acl.principal == *"User:alice" || acl.principal == *"User:*";
    let names =
        |acl: &Acl, operation: Operation| [Operation::All.code(), operation.code()].contains(&acl.operation);
    let mut own = concerning.iter().filter(own);
    if own.clone().any(|acl| acl.permission_type == DENY && names(acl, operation)) {
        return false;
    }
    let is_implied = |acl: &Acl| {
        let by: &[Operation] = match operation {
            Operation::Describe => &[Operation::Read, Operation::Write, Operation::Delete, Operation::Alter],
            Operation::DescribeConfigs => &[Operation::AlterConfigs],
            _ => &[],
        };
        names(acl, operation) || by.iter().any(|by| by.code() == acl.operation)
    };
    own.any(|acl| acl.permission_type == ALLOW && is_implied(acl))
        || (concerning.is_empty() && allow_if_no_entry)
}

proptest! {
    /// Names of two letters, so that prefixes, neighbours and equals are common.
    #[test]
    fn the_index_agrees_with_a_scan_of_all_entries(
        entries in proptest::collection::vec(("[abü]{1,4}|\\*", any::<bool>(), 0..3usize, 0..5usize, any::<bool>()), 0..24),
        removed in 0..8usize,
        name in "[abü]{1,5}",
        operation in 0..5usize,
        allow_if_no_entry: bool,
    ) {
        use Operation::{All, AlterConfigs, Describe, DescribeConfigs, Read};
        let all: Vec<Acl> = entries.iter().map(|(name, is_prefix, user, operation, is_allowed)| Acl {
            resource_type: ResourceType::Topic.code(),
            resource_name: Str::from(name.as_str()),
            pattern_type: if *is_prefix { PREFIXED } else { LITERAL },
            principal: Str::from(["User:alice", "User:bob", "User:*"][*user]),
            host: Str::from("*"),
            operation: [All, AlterConfigs, Describe, DescribeConfigs, Read][*operation].code(),
            permission_type: if *is_allowed { ALLOW } else { DENY },
        }).collect();
        let mut acls = Acls::of(all.clone());
        let removed = removed.min(all.len());
        (1..=removed).for_each(|id| acls.remove(Uuid(id as u128)));
        let operation = [AlterConfigs, Describe, DescribeConfigs, Read, Operation::Write][operation];
        let alice = principal("User:alice");
        let decided = authorize(
            &acls, &standard("User:root", allow_if_no_entry), who(&alice), operation, Resource::topic(&name));
        prop_assert_eq!(decided, by_the_book(&all[removed..], allow_if_no_entry, &name, operation));
        for (_, acl) in acls.iter() {
            prop_assert!(acls.contains(acl));
        }
    }
}
