//! Converts the statements about Kinesis and Firehose.

use std::collections::BTreeSet;

use metadata::deliveries::group_of;
use metadata::ownership::{BUFFER_PREFIX, delivery_of_firehose};
use protocol::access::Operation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use protocol::access::ResourceType::{Group, Topic};

use super::arn::{self, ClusterArn, Match};
use super::conversion::Service::{self, Firehose, Kinesis};
use super::conversion::{Conversion, Entry, covers, failed_deny, overlap};
use super::policy::{Statement, action_matches};

/// An operation, the actions that grant it, and the lesser actions that also need it.
const OPERATIONS: [(Service, Operation, &str, &str); 9] = [
    (Kinesis, Write, "PutRecord PutRecords", ""),
    (
        Kinesis,
        Read,
        "GetRecords SubscribeToShard",
        "GetShardIterator RegisterStreamConsumer DeregisterStreamConsumer",
    ),
    (
        Kinesis,
        Describe,
        "DescribeStream DescribeStreamSummary ListShards ListStreams ListStreamConsumers DescribeStreamConsumer \
         ListTagsForStream ListTagsForResource",
        "",
    ),
    (Kinesis, Create, "CreateStream", ""),
    (Kinesis, Delete, "DeleteStream", ""),
    (Kinesis, Alter, "UpdateShardCount SplitShard MergeShards", ""),
    (
        Kinesis,
        AlterConfigs,
        "DecreaseStreamRetentionPeriod",
        "IncreaseStreamRetentionPeriod AddTagsToStream RemoveTagsFromStream TagResource UntagResource \
         UpdateStreamMode UpdateMaxRecordSize UpdateStreamWarmThroughput EnableEnhancedMonitoring \
         DisableEnhancedMonitoring StartStreamEncryption StopStreamEncryption",
    ),
    (Firehose, Write, "PutRecord PutRecordBatch", ""),
    (Firehose, DescribeConfigs, "DescribeDeliveryStream", "ListDeliveryStreams ListTagsForDeliveryStream"),
];

struct Action {
    service: Service,
    operation: Operation,
    /// With the service.
    name: String,
    grants: bool,
}

/// The service and the start of a stream's path in an ARN.
fn words_of(service: Service) -> (&'static str, &'static str) {
    if service == Kinesis { ("kinesis", "stream/") } else { ("firehose", "deliverystream/") }
}

fn actions() -> Vec<Action> {
    let mut actions = Vec::new();
    for (service, operation, granting, lesser) in OPERATIONS {
        for (names, grants) in [(granting, true), (lesser, false)] {
            let names = names.split_whitespace().map(|name| format!("{}:{name}", words_of(service).0));
            actions.extend(names.map(|name| Action { service, operation, name, grants }));
        }
    }
    actions
}

/// `place` excludes the streams of other regions and accounts.
pub(super) fn convert(statements: &[Statement], place: &ClusterArn) -> Result<Conversion, String> {
    let actions = actions();
    let mut conversion = Conversion::default();
    let mut lesser = Vec::new();
    for statement in statements.iter().filter(|it| !it.is_deny) {
        let (entries, mut problems) = entries_of(statement, &actions, place);
        for (action, entry) in entries {
            if entry.kind == Group && entry.name.ends_with('*') {
                problems.insert(format!(
                    "{} needs exact names, because a wildcard covers other deliveries",
                    action.name
                ));
            } else if action.grants {
                conversion.allowed.insert(entry);
            } else {
                lesser.push((&statement.label, action, entry));
            }
        }
        problems.extend(without_acl(statement, &actions));
        conversion
            .notes
            .extend(problems.iter().map(|it| format!("{} is not fully converted: {it}", statement.label)));
    }
    for (label, Action { name, operation, .. }, entry) in lesser {
        if !conversion.allowed.iter().any(|it| it.operation == *operation && covers(&it.name, &entry.name)) {
            let needed = format!("{} on {}", operation.name(), entry.name);
            conversion
                .notes
                .push(format!("{label} is not fully converted: {name} needs {needed}, which allows more"));
        }
    }
    // The names of a service that is not granted need no DENY, which would also apply to Kafka.
    let mut granted = actions;
    granted.retain(|action| conversion.allowed.iter().any(|it| it.service == action.service));
    for statement in statements.iter().filter(|it| it.is_deny) {
        let (entries, problems) = entries_of(statement, &granted, place);
        if let Some(problem) = problems.first() {
            return Err(failed_deny(&statement.label, problem));
        }
        entries.iter().for_each(|(_, entry)| deny(&mut conversion, entry));
    }
    Ok(conversion)
}

fn deny(conversion: &mut Conversion, denied: &Entry) {
    let is_same = |it: &Entry| it.service == denied.service && it.operation == denied.operation;
    conversion.allowed.retain(|it| !(is_same(it) && covers(&denied.name, &it.name)));
    // The other operations imply Describe.
    let allows = |it: &&Entry| is_same(it) || it.service == denied.service && denied.operation == Describe;
    let names = conversion.allowed.iter().filter(allows).filter_map(|it| overlap(&it.name, &denied.name));
    conversion.denied.extend(names.map(|name| Entry { name: name.to_owned(), ..denied.clone() }));
}

fn without_acl(statement: &Statement, actions: &[Action]) -> Vec<String> {
    let mut problems = Vec::new();
    for pattern in statement.actions.iter().filter(|_| !statement.is_not_action) {
        let is_known = actions.iter().any(|action| action_matches(pattern, &action.name));
        if action_matches("firehose:*", pattern) && (!is_known || pattern.ends_with(":*")) {
            problems.push(
                "to create and change a Firehose stream, a user needs `weir acl create --delivery`"
                    .to_owned(),
            );
        } else if action_matches("kinesis:*", pattern) && !is_known {
            problems.push(format!("no ACL corresponds to the action {pattern}"));
        }
    }
    problems
}

/// The parts of a statement that ACLs can express, and a reason for each other part.
fn entries_of<'a>(
    statement: &Statement,
    actions: &'a [Action],
    place: &ClusterArn,
) -> (Vec<(&'a Action, Entry)>, BTreeSet<String>) {
    let mut entries = Vec::new();
    let mut problems = BTreeSet::new();
    for action in actions.iter().filter(|action| statement.has_action(&action.name)) {
        for resource in &statement.resources {
            let Some(name) = name_in(resource, action, place) else { continue };
            if let Some(element) = statement.unsupported() {
                problems.insert(format!("ACLs cannot express its {element}"));
            } else if resource.contains("${") || name.trim_end_matches('*').contains(['*', '?']) {
                problems
                    .insert(format!("{resource} has a policy variable, or a wildcard other than a final *"));
            } else {
                let (kind, name) = match (action.service, action.operation) {
                    (Firehose, Write) => (Topic, format!("{BUFFER_PREFIX}{name}")),
                    (Firehose, _) => (Group, group_of(&delivery_of_firehose(name))),
                    _ => (Topic, name.to_owned()),
                };
                entries.push((
                    action,
                    Entry { service: action.service, kind, operation: action.operation, name },
                ));
            }
        }
    }
    (entries, problems)
}

/// The pattern for the names of streams. None if the action does not apply to such a resource.
fn name_in<'a>(resource: &'a str, action: &Action, place: &ClusterArn) -> Option<&'a str> {
    let (service, start) = words_of(action.service);
    let fields: Vec<&str> = resource.splitn(6, ':').collect();
    // A shorter resource ends with a wildcard. A variable can have any value.
    let field =
        |index: usize| fields.get(index).copied().filter(|it| !it.contains(['$', '}'])).unwrap_or("*");
    if !arn::matches(field(2), service, Match::Certain) || !place.may_be_in(field(3), field(4)) {
        return None;
    }
    let Some(path) = field(5).strip_prefix(start).or(field(5).strip_prefix("*/")) else {
        let is_all = field(5).strip_suffix('*').is_some_and(|stem| start.starts_with(stem));
        return if is_all { Some("*") } else { field(5).contains(['*', '?']).then_some("?") };
    };
    let is_of_consumer = ["Consumer", "SubscribeToShard"].iter().any(|end| action.name.ends_with(end));
    let name = path.split_once('/').map_or(Some(path), |(name, _)| is_of_consumer.then_some(name))?;
    (!name.is_empty()).then_some(if name.trim_end_matches('*').is_empty() { "*" } else { name })
}
