//! Operations and resources of access control, shared by requests, ACLs and authorizers.

use crate::Str;

/// The type of all principals that clients can have.
const USER: &str = "User";

/// The authenticated identity of a client, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    pub kind: Str,
    pub name: Str,
}

impl Principal {
    /// The principal of all clients on a listener without authentication.
    pub const ANONYMOUS: Principal = Principal::user(Str::from_static("ANONYMOUS"));
    /// The principal of a broker's requests to the controller in the same process. It is only for logs: `wire::Context`
    /// trusts the connection, not this name.
    pub const NODE: Principal = Principal { kind: Str::from_static("Node"), name: Str::from_static("self") };

    pub const fn user(name: Str) -> Principal {
        Principal { kind: Str::from_static(USER), name }
    }

    /// Whether a client can have this principal. Every principal from the network or from stored data is checked: the
    /// result of a SASL exchange, the owner of a delegation token, and the sender of a forwarded request.
    pub fn is_of_client(&self) -> bool {
        self.kind == *USER
    }

    /// Reads `User:alice`; None without a colon.
    pub fn parse(text: &str) -> Option<Principal> {
        let (kind, name) = text.split_once(':')?;
        Some(Principal { kind: Str::from(kind), name: Str::from(name) })
    }

    /// Whether `text` from an ACL or a setting names this principal. It runs for each request, so it does not allocate.
    pub fn is(&self, text: &str) -> bool {
        text.strip_prefix(self.kind.as_str()).and_then(|rest| rest.strip_prefix(':')) == Some(&*self.name)
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// An operation on a resource: Kafka's `AclOperation`, with its codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Operation {
    /// Matches every operation. Valid only in an ACL.
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

impl Operation {
    pub const ALL_OF_THEM: [Operation; 14] = [
        Operation::All,
        Operation::Read,
        Operation::Write,
        Operation::Create,
        Operation::Delete,
        Operation::Alter,
        Operation::Describe,
        Operation::ClusterAction,
        Operation::DescribeConfigs,
        Operation::AlterConfigs,
        Operation::IdempotentWrite,
        Operation::CreateTokens,
        Operation::DescribeTokens,
        Operation::TwoPhaseCommit,
    ];

    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<Operation> {
        Operation::ALL_OF_THEM.into_iter().find(|operation| operation.code() == code)
    }

    /// As Kafka's tools write it: `DESCRIBE_CONFIGS`.
    pub fn name(self) -> &'static str {
        match self {
            Operation::All => "ALL",
            Operation::Read => "READ",
            Operation::Write => "WRITE",
            Operation::Create => "CREATE",
            Operation::Delete => "DELETE",
            Operation::Alter => "ALTER",
            Operation::Describe => "DESCRIBE",
            Operation::ClusterAction => "CLUSTER_ACTION",
            Operation::DescribeConfigs => "DESCRIBE_CONFIGS",
            Operation::AlterConfigs => "ALTER_CONFIGS",
            Operation::IdempotentWrite => "IDEMPOTENT_WRITE",
            Operation::CreateTokens => "CREATE_TOKENS",
            Operation::DescribeTokens => "DESCRIBE_TOKENS",
            Operation::TwoPhaseCommit => "TWO_PHASE_COMMIT",
        }
    }

    /// Accepts both `DescribeConfigs` and `describe_configs`, as Kafka's tools do.
    pub fn from_name(name: &str) -> Option<Operation> {
        Operation::ALL_OF_THEM.into_iter().find(|operation| is_same_word(operation.name(), name))
    }
}

/// Compares two names, ignoring case, underscores and hyphens.
fn is_same_word(one: &str, other: &str) -> bool {
    let letters = |word: &str| word.replace(['_', '-'], "").to_ascii_lowercase();
    letters(one) == letters(other)
}

/// Kafka's `ResourceType`, with its codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum ResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

impl ResourceType {
    pub const ALL: [ResourceType; 6] = [
        ResourceType::Topic,
        ResourceType::Group,
        ResourceType::Cluster,
        ResourceType::TransactionalId,
        ResourceType::DelegationToken,
        ResourceType::User,
    ];

    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<ResourceType> {
        ResourceType::ALL.into_iter().find(|kind| kind.code() == code)
    }

    /// As Kafka's tools write it: `TRANSACTIONAL_ID`.
    pub fn name(self) -> &'static str {
        match self {
            ResourceType::Topic => "TOPIC",
            ResourceType::Group => "GROUP",
            ResourceType::Cluster => "CLUSTER",
            ResourceType::TransactionalId => "TRANSACTIONAL_ID",
            ResourceType::DelegationToken => "DELEGATION_TOKEN",
            ResourceType::User => "USER",
        }
    }

    /// The operations that apply to this resource type. An ACL for another operation has no effect.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
            DescribeTokens, IdempotentWrite, Read, TwoPhaseCommit, Write,
        };
        match self {
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}

/// Kafka's `PatternType` of ACLs, with its codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum PatternType {
    /// Matches the exact name. `*` matches every name.
    Literal = 3,
    /// Matches every name with this prefix.
    Prefixed = 4,
}

impl PatternType {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<PatternType> {
        [PatternType::Literal, PatternType::Prefixed].into_iter().find(|kind| kind.code() == code)
    }

    pub fn name(self) -> &'static str {
        match self {
            PatternType::Literal => "LITERAL",
            PatternType::Prefixed => "PREFIXED",
        }
    }
}

/// Kafka's `AclPermissionType`, with its codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum Permission {
    Deny = 2,
    Allow = 3,
}

impl Permission {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<Permission> {
        [Permission::Deny, Permission::Allow].into_iter().find(|permission| permission.code() == code)
    }

    pub fn name(self) -> &'static str {
        match self {
            Permission::Deny => "DENY",
            Permission::Allow => "ALLOW",
        }
    }
}

/// A resource that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    pub resource_type: ResourceType,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster as a whole (Kafka's name for it).
    pub const CLUSTER: Resource<'static> =
        Resource { resource_type: ResourceType::Cluster, name: "kafka-cluster" };

    pub fn topic(name: &'a str) -> Resource<'a> {
        Resource { resource_type: ResourceType::Topic, name }
    }

    pub fn group(name: &'a str) -> Resource<'a> {
        Resource { resource_type: ResourceType::Group, name }
    }

    pub fn transactional_id(name: &'a str) -> Resource<'a> {
        Resource { resource_type: ResourceType::TransactionalId, name }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_compared_by_their_text() {
        let alice = Principal::parse("User:al:ice").expect("it has a colon");
        assert!(
            alice.is("User:al:ice") && !alice.is("User:al") && !alice.is("Group:al:ice") && !alice.is("")
        );
        assert_eq!(alice.to_string(), "User:al:ice");
        assert_eq!(Principal::parse("alice"), None);
    }

    #[test]
    fn every_client_principal_has_the_type_user() {
        let is_of_client =
            |text: &str| Principal::parse(text).is_some_and(|principal| principal.is_of_client());
        assert!(
            is_of_client("User:self")
                && is_of_client("User:Node:self")
                && Principal::ANONYMOUS.is_of_client()
        );
        for reserved in ["Node:self", "node:self", "Group:a", ":self", "User :a", "user:a"] {
            assert!(!is_of_client(reserved), "{reserved}");
        }
        assert!(!Principal::NODE.is_of_client());
    }

    #[test]
    fn names_and_codes_round_trip() {
        for operation in Operation::ALL_OF_THEM {
            assert_eq!(Operation::from_code(operation.code()), Some(operation));
            assert_eq!(Operation::from_name(operation.name()), Some(operation));
        }
        assert_eq!(Operation::from_name("DescribeConfigs"), Some(Operation::DescribeConfigs));
        assert_eq!((Operation::from_name("any"), Operation::from_code(1)), (None, None));
        for kind in ResourceType::ALL {
            assert_eq!(ResourceType::from_code(kind.code()), Some(kind));
        }
    }
}
