//! Converts statements to ACLs. An Allow that ACLs cannot express is left out, and such a Deny fails the conversion.

use std::collections::BTreeSet;

use metadata::acls::{Acl, WILDCARD};
use protocol::Str;
use protocol::access::Operation::{
    self, All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use protocol::access::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use protocol::access::{PatternType, Permission, Resource};

use super::arn::{ClusterArn, Match};
use super::policy::{Statement, action_matches};
use super::streams;
use crate::output::printable;

const SERVICE: &str = "kafka-cluster:";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Action(ResourceType, Operation, &'static str);

/// All other actions require it. It never becomes an ALLOW.
const CONNECT: Action = Action(Cluster, All, "Connect");
const ACTIONS: [Action; 19] = [
    CONNECT,
    Action(Cluster, Describe, "DescribeCluster"),
    Action(Cluster, Alter, "AlterCluster"),
    Action(Cluster, DescribeConfigs, "DescribeClusterDynamicConfiguration"),
    Action(Cluster, AlterConfigs, "AlterClusterDynamicConfiguration"),
    Action(Cluster, IdempotentWrite, "WriteDataIdempotently"),
    Action(Topic, Create, "CreateTopic"),
    Action(Topic, Describe, "DescribeTopic"),
    Action(Topic, Alter, "AlterTopic"),
    Action(Topic, Delete, "DeleteTopic"),
    Action(Topic, DescribeConfigs, "DescribeTopicDynamicConfiguration"),
    Action(Topic, AlterConfigs, "AlterTopicDynamicConfiguration"),
    Action(Topic, Read, "ReadData"),
    Action(Topic, Write, "WriteData"),
    Action(Group, Describe, "DescribeGroup"),
    Action(Group, Read, "AlterGroup"),
    Action(Group, Delete, "DeleteGroup"),
    Action(TransactionalId, Describe, "DescribeTransactionalId"),
    Action(TransactionalId, Write, "AlterTransactionalId"),
];

impl Action {
    fn matches(self, pattern: &str) -> bool {
        action_matches(pattern, &format!("{SERVICE}{}", self.2))
    }

    fn is_in(self, statement: &Statement) -> bool {
        statement.has_action(&format!("{SERVICE}{}", self.2))
    }

    /// The action that MSK requires on the same resource. An ALLOW would grant it implicitly.
    fn prerequisite(self) -> Option<Action> {
        let operation = match self.1 {
            Read | Write | Delete | Alter => Describe,
            AlterConfigs => DescribeConfigs,
            _ => return None,
        };
        ACTIONS.into_iter().find(|other| (other.0, other.1) == (self.0, operation))
    }
}

/// An action with a name, or with a prefix that is followed by `*`.
type Rule<'a> = (Action, &'a str);

#[derive(Default)]
struct KafkaRules<'a> {
    allowed: BTreeSet<Rule<'a>>,
    denied: BTreeSet<Rule<'a>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    Kafka,
    Kinesis,
    Firehose,
    Registry,
    AuditLog,
}

/// An ACL without its principal and its permission.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub service: Service,
    pub kind: ResourceType,
    pub operation: Operation,
    /// A name, or a prefix that is followed by `*`.
    pub name: String,
}

#[derive(Default)]
pub(super) struct Conversion {
    pub allowed: BTreeSet<Entry>,
    pub denied: BTreeSet<Entry>,
    pub notes: Vec<String>,
}

pub(super) fn failed_deny(label: &str, problem: &str) -> String {
    printable(&format!("{label} cannot be converted, so nothing was imported: {problem}"))
}

pub(super) fn convert(statements: &[Statement], cluster: Option<&str>) -> Result<Conversion, String> {
    let connecting = statements.iter().filter(|statement| !statement.is_deny && CONNECT.is_in(statement));
    let connectable: Vec<_> =
        connecting.flat_map(|statement| &statement.resources).map(String::as_str).collect();
    let mut conversion = streams::convert(statements, &ClusterArn::resolve(cluster, &[])?)?;
    let cluster = ClusterArn::resolve(cluster, &connectable)?;
    let mut kafka = KafkaRules::default();
    let mut allows = Vec::new();
    let granted: BTreeSet<Rule> =
        statements.iter().filter(|it| !it.is_deny).flat_map(|it| rules_of(it, &cluster).0).collect();
    for statement in statements {
        let (rules, problems) = rules_of(statement, &cluster);
        let label = &statement.label;
        if rules.is_empty() && problems.is_empty() {
            if !statement.actions.iter().any(|it| is_of_other_service(it)) {
                conversion.notes.push(format!(
                    "{label} is ignored: it has no {SERVICE} action on a resource of this cluster"
                ));
            }
        } else if !statement.is_deny {
            allows.push((label, rules, problems));
        } else if let Some(problem) =
            problems.first().cloned().or_else(|| gap_in_deny(statement, &rules, &granted))
        {
            return Err(failed_deny(label, &problem));
        } else {
            rules.into_iter().for_each(|rule| kafka.deny(rule));
        }
    }
    for (label, rules, mut problems) in allows {
        problems.extend(rules.into_iter().filter_map(|rule| kafka.allow(rule, &granted).err()));
        conversion
            .notes
            .extend(problems.iter().map(|problem| format!("{label} is not fully converted: {problem}")));
    }
    let entry = |(Action(kind, operation, _), name): Rule| Entry {
        service: Service::Kafka,
        kind,
        operation,
        name: name.to_owned(),
    };
    conversion.allowed.extend(kafka.allowed.into_iter().map(entry));
    conversion.denied.extend(kafka.denied.into_iter().map(entry));
    Ok(conversion)
}

/// Whether `streams` or `boundaries` reads the action.
fn is_of_other_service(pattern: &str) -> bool {
    ["kinesis:*", "firehose:*", "glue:*"].iter().any(|service| action_matches(service, pattern))
}

/// The parts of a statement that ACLs can express, and a reason for each other part.
fn rules_of<'a>(statement: &'a Statement, cluster: &ClusterArn) -> (Vec<Rule<'a>>, BTreeSet<String>) {
    let mut rules = Vec::new();
    let mut problems = BTreeSet::new();
    for action in ACTIONS.into_iter().filter(|action| action.is_in(statement)) {
        for resource in &statement.resources {
            if let Some((start, _)) = resource.split_once("${") {
                if !cluster.names(&format!("{start}*"), action.0, Match::Possible).is_empty() {
                    problems.insert(format!("{resource} contains a policy variable"));
                }
                continue;
            }
            let names = cluster.names(resource, action.0, Match::Certain);
            if names != cluster.names(resource, action.0, Match::Possible) {
                problems.insert(format!(
                    "{resource} may belong to another cluster; give the ARN of yours in --cluster"
                ));
            }
            for name in names {
                if name.trim_end_matches('*').contains(['*', '?']) {
                    problems.insert(format!("{resource} has a wildcard in the name other than a final *"));
                } else {
                    rules.push((action, name));
                }
            }
        }
    }
    if let Some(element) = statement.unsupported().filter(|_| !rules.is_empty() || !problems.is_empty()) {
        return (Vec::new(), [format!("ACLs cannot express its {element}")].into());
    }
    for pattern in statement.actions.iter().filter(|_| !statement.is_not_action) {
        let is_reported =
            pattern.to_ascii_lowercase().starts_with(SERVICE) || !statement.is_deny && !rules.is_empty();
        if is_reported
            && !is_of_other_service(pattern)
            && !ACTIONS.iter().any(|action| action.matches(pattern))
        {
            problems.insert(format!("no ACL corresponds to the action {pattern}"));
        }
    }
    (rules, problems)
}

/// Something that the policy may grant elsewhere, and that this statement denies although its ACLs would not.
fn gap_in_deny(statement: &Statement, rules: &[Rule], granted: &BTreeSet<Rule>) -> Option<String> {
    let writes = |rule: &Rule| matches!(rule.0, Action(Topic, Write, _));
    if rules.iter().any(|rule| rule.0.1 == IdempotentWrite)
        && granted.iter().any(writes)
        && !rules.iter().any(|rule| rule.0 == CONNECT || writes(rule) && rule.1 == WILDCARD)
    {
        return Some("ACLs cannot deny WriteDataIdempotently to a user who may write".to_owned());
    }
    let (_, name) = rules.iter().find(|(action, name)| {
        matches!(action.0, Group | TransactionalId)
            && *name != WILDCARD
            && statement.resources.iter().any(|it| it.strip_suffix(name).is_some_and(|it| it.ends_with("*/")))
            && granted.iter().any(|(other, name)| other.0 == action.0 && name.contains(['*', '/']))
    })?;
    Some(format!(
        "the * before {name} also covers names such as team/{name}; write the UUID in its place, and give --cluster ARN"
    ))
}

pub(super) fn covers(outer: &str, inner: &str) -> bool {
    outer == inner || outer.ends_with('*') && inner.starts_with(outer.trim_end_matches('*'))
}

/// The names that both patterns match.
pub(super) fn overlap<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    covers(one, other).then_some(other).or(covers(other, one).then_some(one))
}

impl<'a> KafkaRules<'a> {
    /// Also denies the actions that require this one, because a DENY implies nothing.
    fn deny(&mut self, (action, name): Rule<'a>) {
        if action == CONNECT {
            self.denied.extend(ACTIONS.map(|other| (Action(other.0, All, CONNECT.2), WILDCARD)));
        }
        let dependent = ACTIONS.into_iter().filter(|other| other.prerequisite() == Some(action));
        self.denied.extend(dependent.chain([action]).map(|action| (action, name)));
    }

    /// Allows as much of the rule as is safe. The error explains the rest.
    fn allow(&mut self, (action, name): Rule<'a>, granted: &BTreeSet<Rule<'a>>) -> Result<(), String> {
        if !granted.contains(&(CONNECT, WILDCARD)) || self.denied.contains(&(CONNECT, WILDCARD)) {
            return Err(format!("{SERVICE}Connect is not allowed on the cluster"));
        }
        if let Action(Cluster, Alter | AlterConfigs, word) = action {
            return Err(format!(
                "{word} would let the user change access control; to allow that, use `weir acl add --cluster --operation {}`",
                action.1.name()
            ));
        }
        if let Some(required) = action.prerequisite() {
            let described = granted.iter().filter(|rule| rule.0 == required).map(|rule| rule.1);
            if !described.clone().any(|outer| covers(outer, name)) {
                self.allowed
                    .extend(described.filter(|inner| covers(name, inner)).map(|inner| (action, inner)));
                return Err(format!(
                    "{} on {name} applies only where {} is also allowed",
                    action.2, required.2
                ));
            }
        }
        if action != CONNECT {
            self.allowed.insert((action, name));
        }
        Ok(())
    }
}

impl Conversion {
    pub(super) fn acls(&self, permission: Permission, principal: &str) -> Vec<Acl> {
        let rules = if permission == Permission::Deny { &self.denied } else { &self.allowed };
        let acl = |&Entry { kind, operation, ref name, .. }: &Entry| {
            let (name, pattern) = match name.trim_end_matches('*') {
                "" if kind == Cluster => (Resource::CLUSTER.name, PatternType::Literal),
                "" => (WILDCARD, PatternType::Literal),
                prefix if prefix != name => (prefix, PatternType::Prefixed),
                _ => (name.as_str(), PatternType::Literal),
            };
            Acl {
                resource_type: kind.code(),
                resource_name: Str::from(name),
                pattern_type: pattern.code(),
                principal: Str::from(principal),
                host: Str::from(WILDCARD),
                operation: operation.code(),
                permission_type: permission.code(),
            }
        };
        rules.iter().map(acl).collect::<BTreeSet<_>>().into_iter().collect()
    }
}
