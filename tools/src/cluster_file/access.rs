//! Reads the sections `users`, `acls` and `quotas`.

use std::path::Path;

use admin::acls::{check_host, check_operation, operation_of, principal_of};
use admin::claims::QuotaEntity;
use metadata::acls::{Acl, WILDCARD};
use protocol::access::{Operation, PatternType, Permission, Resource, ResourceType};
use protocol::scram::ScramMechanism;

use super::secret::Secret;
use super::yaml::{Entry, Node};
use super::{ClusterFile, Declared, Fault, by_name};
use crate::commands::acl::operations_of_role;

const ACLS_MAX: usize = 200_000;
/// The key for each type of resource in an entry of `acls`.
pub(crate) const RESOURCES: [(&str, ResourceType); 6] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional_id", ResourceType::TransactionalId),
    ("delegation_token", ResourceType::DelegationToken),
    ("user", ResourceType::User),
    ("cluster", ResourceType::Cluster),
];
/// The keys in an entry of `quotas`, and their names in the protocol.
pub(crate) const QUOTA_ENTITIES: [(&str, &str); 4] =
    [("user", "user"), ("client_id", "client-id"), ("ip", "ip"), ("topic", "topic")];
pub(crate) const DEFAULT_ENTITY: &str = "<default>";

pub(crate) struct User {
    /// None if the user must exist, and keeps its password.
    pub(crate) password: Option<Secret>,
    /// Empty if the file names none.
    pub(crate) mechanisms: Vec<ScramMechanism>,
}

/// The ACLs for all combinations of its lists.
struct Grant<'a> {
    principals: Vec<String>,
    hosts: Vec<&'a str>,
    permission: Permission,
    operations: Vec<Operation>,
    kind: ResourceType,
    names: Vec<&'a str>,
    /// A `*` at the end of a name does not make it a prefix.
    is_literal: bool,
}

pub(super) fn read(file: &mut ClusterFile, sections: [Option<&Node>; 3], dir: &Path) -> Result<(), Fault> {
    let [users, acls, quotas] = sections;
    let all = by_name(users, "user", |what, node| user(file, what, node, dir))?;
    for (name, Declared { line, value }) in all {
        file.users.extend(value.map(|value| (name, Declared { line, value })));
    }
    // `acls: {}` means the same as `acls: []`.
    let items = |section: Option<&Node>| -> Vec<Node> {
        let is_given = |it: &&Node| !it.entries("").is_ok_and(<[_]>::is_empty);
        section.filter(is_given).map(Node::items).unwrap_or_default().to_vec()
    };
    items(acls).iter().try_for_each(|node| acl(file, node))?;
    items(quotas).iter().try_for_each(|node| quota(file, node))
}

/// None for a user who authenticates with a certificate or a token.
fn user(file: &mut ClusterFile, what: &str, node: &Node, dir: &Path) -> Result<Option<User>, Fault> {
    let name = what.strip_prefix("user ").unwrap_or(what);
    if name.starts_with("User:") || name == WILDCARD {
        return Err(node.fault("write the name of one user, without User:"));
    }
    let [password, mechanisms, produce, consume, transactional_ids] =
        node.fields(what, ["password", "mechanisms", "produce", "consume", "transactional_ids"])?;
    let [topics, groups] =
        consume.map_or(Ok([None, None]), |it| it.fields("consume", ["topics", "groups"]))?;
    for (key, names, kind, produces) in [
        ("produce", produce, ResourceType::Topic, true),
        ("transactional_ids", transactional_ids, ResourceType::TransactionalId, true),
        ("topics", topics, ResourceType::Topic, false),
        ("groups", groups, ResourceType::Group, false),
    ] {
        let Some(names) = names else { continue };
        let grant = Grant {
            principals: vec![format!("User:{name}")],
            hosts: vec![WILDCARD],
            permission: Permission::Allow,
            operations: operations_of_role(kind, produces, !produces).to_vec(),
            kind,
            names: names.texts(key)?,
            is_literal: false,
        };
        grant.add_to(file, Declared { line: names.line, value: "users" })?;
    }
    let mechanism = |it: &Node| {
        let found = ScramMechanism::from_name(&it.text("mechanisms")?.to_ascii_uppercase());
        found.ok_or_else(|| it.fault("a mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512"))
    };
    let user = User {
        password: password
            .map(|it| Secret::parse(&format!("the password of {what}"), it, dir))
            .transpose()?,
        mechanisms: mechanisms.iter().flat_map(|it| it.items()).map(mechanism).collect::<Result<_, _>>()?,
    };
    Ok(Some(user).filter(|it| it.password.is_some() || !it.mechanisms.is_empty()))
}

fn acl(file: &mut ClusterFile, node: &Node) -> Result<(), Fault> {
    let [a, b, c, d, e, f] = RESOURCES.map(|(key, _)| key);
    let [principal, allow, deny, host, literal, resources @ ..] =
        node.fields("an ACL", ["principal", "allow", "deny", "host", "literal", a, b, c, d, e, f])?;
    let (permission, operations) = match (allow, deny) {
        (Some(operations), None) => (Permission::Allow, operations),
        (None, Some(operations)) => (Permission::Deny, operations),
        _ => return Err(node.fault("an ACL needs either allow or deny, with its operations")),
    };
    let mut given =
        RESOURCES.into_iter().zip(resources).filter_map(|(resource, names)| Some((resource, names?)));
    let (Some(((key, kind), names)), None) = (given.next(), given.next()) else {
        return Err(node.fault(format!("an ACL needs exactly one of {a}, {b}, {c}, {d}, {e} and {f}")));
    };
    let names = match kind {
        ResourceType::Cluster if names.boolean(key)? => vec![Resource::CLUSTER.name],
        ResourceType::Cluster => return Err(names.fault("cluster must be true")),
        _ => names.texts(key)?,
    };
    let principal = principal.ok_or_else(|| node.fault("an ACL needs a principal, such as User:alice"))?;
    let checked_principal =
        |text| principal_of(text).map(|it| it.to_string()).map_err(|it| principal.fault(it));
    let checked_operation = |text| {
        let found = operation_of(text).and_then(|it| check_operation(kind, it).map(|()| it));
        found.map_err(|error| operations.fault(error))
    };
    let hosts = host.map_or(Ok(vec![WILDCARD]), |it| it.texts("host"))?;
    hosts.iter().try_for_each(|it| check_host(it)).map_err(|error| host.unwrap_or(node).fault(error))?;
    let grant = Grant {
        principals: principal
            .texts("principal")?
            .into_iter()
            .map(checked_principal)
            .collect::<Result<_, _>>()?,
        hosts,
        permission,
        operations: operations
            .texts("an operation")?
            .into_iter()
            .map(checked_operation)
            .collect::<Result<_, _>>()?,
        kind,
        names,
        is_literal: literal.map_or(Ok(false), |it| it.boolean("literal"))?,
    };
    grant.add_to(file, Declared { line: node.line, value: "acls" })
}

impl Grant<'_> {
    fn add_to(&self, file: &mut ClusterFile, place: Declared<&'static str>) -> Result<(), Fault> {
        let lengths = [self.principals.len(), self.hosts.len(), self.operations.len(), self.names.len()];
        if lengths.into_iter().fold(1, usize::saturating_mul).saturating_add(file.acls.len()) > ACLS_MAX {
            return Err(Fault::at(place.line, format!("a file can declare at most {ACLS_MAX} ACLs")));
        }
        for name in &self.names {
            let (name, pattern) = self.pattern_of(name).map_err(|why| Fault::at(place.line, why))?;
            for (principal, host) in
                self.principals.iter().flat_map(|it| self.hosts.iter().map(move |host| (it, host)))
            {
                let acl = |operation: &Operation| Acl {
                    resource_type: self.kind.code(),
                    resource_name: name.into(),
                    pattern_type: pattern.code(),
                    principal: principal.as_str().into(),
                    host: (*host).into(),
                    operation: operation.code(),
                    permission_type: self.permission.code(),
                };
                file.acls.extend(self.operations.iter().map(|it| (acl(it), place.clone())));
            }
        }
        Ok(())
    }

    fn pattern_of<'a>(&self, name: &'a str) -> Result<(&'a str, PatternType), String> {
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty() && !self.is_literal);
        let is_possible = self.kind != ResourceType::Topic
            || self.is_literal
            || name == WILDCARD
            || prefix.unwrap_or(name).chars().all(is_of_a_topic);
        match prefix {
            _ if name.is_empty() => Err("the name of a resource is empty".to_owned()),
            _ if !is_possible => {
                Err(format!("no topic matches {name:?}; use a list of names, and * only at their end"))
            }
            Some(prefix) => Ok((prefix, PatternType::Prefixed)),
            None => Ok((name, PatternType::Literal)),
        }
    }
}

/// The registry's names for ACLs also have colons.
pub(crate) fn is_of_a_topic(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-:".contains(character)
}

fn quota(file: &mut ClusterFile, node: &Node) -> Result<(), Fault> {
    let (mut entity, mut quotas) = (QuotaEntity::new(), Vec::new());
    for Entry { key, value } in node.entries("a quota")? {
        let text = value.text(key)?;
        match QUOTA_ENTITIES.iter().find(|(known, _)| known == key) {
            Some((_, kind)) => {
                _ = entity.insert((*kind).to_owned(), (text != DEFAULT_ENTITY).then(|| text.to_owned()))
            }
            None => {
                let known =
                    [protocol::config::user(), protocol::config::ip(), protocol::config::topic_quota()];
                if known.iter().all(|definitions| definitions.get(key).is_none()) {
                    let expected = "user, client_id, ip, topic, or a quota such as producer_byte_rate";
                    return Err(value.fault(format!("a quota has no key {key}; expected {expected}")));
                }
                let change =
                    admin::quotas::parse_change(&format!("{key}={text}")).map_err(|it| value.fault(it))?;
                quotas.push((key.clone(), Declared { line: value.line, value: change.value }));
            }
        }
    }
    if entity.is_empty() || quotas.is_empty() {
        return Err(
            node.fault("a quota needs user, client_id, ip or topic, and a limit such as producer_byte_rate")
        );
    }
    for (name, quota) in quotas {
        let line = quota.line;
        if let Some(first) = file.quotas.insert((entity.clone(), name.clone()), quota) {
            return Err(Fault::at(line, format!("this {name} is given twice, also in line {}", first.line)));
        }
    }
    Ok(())
}
