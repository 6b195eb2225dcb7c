//! Options of `weir acl`. They have the same names as in `kafka-acls`.

use std::path::PathBuf;

use admin::pasted;
use clap::{Args, Subcommand, ValueEnum};

use super::{DryRunByDefault, Target};

#[derive(Debug, Args)]
pub struct AclArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: AclCommand,
}

/// The resources that ACLs apply to.
#[derive(Clone, Debug, Default, Args)]
pub struct AclResources {
    /// A topic, or `*`; may be repeated
    #[arg(long = "topic", value_name = "NAME")]
    pub topics: Vec<String>,
    /// A group, or `*`; may be repeated
    #[arg(long = "group", value_name = "NAME")]
    pub groups: Vec<String>,
    /// The cluster resource
    #[arg(long)]
    pub cluster: bool,
    /// A transactional id, or `*`; may be repeated
    #[arg(long = "transactional-id", value_name = "ID")]
    pub transactional_ids: Vec<String>,
    /// A delegation token by its id; may be repeated
    #[arg(long = "delegation-token", value_name = "ID")]
    pub delegation_tokens: Vec<String>,
    /// A user for whom others create or describe tokens, e.g. User:alice; may be repeated
    #[arg(long = "user-principal", value_name = "PRINCIPAL")]
    pub user_principals: Vec<String>,
    /// How resource names are matched
    #[arg(long, value_enum, default_value_t = AclPattern::Literal, value_name = "TYPE")]
    pub resource_pattern_type: AclPattern,
}

impl AclResources {
    /// Removes white space around names.
    pub fn trimmed(mut self) -> AclResources {
        for names in [
            &mut self.topics,
            &mut self.groups,
            &mut self.transactional_ids,
            &mut self.delegation_tokens,
            &mut self.user_principals,
        ] {
            pasted::trim(names);
        }
        self
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum AclPattern {
    /// The whole name
    #[default]
    Literal,
    /// All names with this prefix
    Prefixed,
    /// Every literal, wildcard or prefixed ACL that applies to the name (list and delete only)
    Match,
    /// ACLs with exactly this name and any pattern type (list and delete only)
    Any,
}

/// Entries to add or to remove.
#[derive(Clone, Debug, Args)]
pub struct AclChangeArgs {
    #[command(flatten)]
    pub resources: AclResources,
    /// Principal to allow, e.g. User:alice, or User:* for all users; may be repeated
    #[arg(long = "allow-principal", value_name = "PRINCIPAL")]
    pub allow_principals: Vec<String>,
    /// Principal to deny, even if another ACL allows it; may be repeated
    #[arg(long = "deny-principal", value_name = "PRINCIPAL")]
    pub deny_principals: Vec<String>,
    /// IP address or network of the allowed principals, e.g. 10.0.0.0/8; may be repeated
    #[arg(long = "allow-host", value_name = "HOST")]
    pub allow_hosts: Vec<String>,
    /// IP address or network of the denied principals; may be repeated
    #[arg(long = "deny-host", value_name = "HOST")]
    pub deny_hosts: Vec<String>,
    /// Read, Write, Create, Delete, Alter, Describe, ...; may be repeated. Default: All
    #[arg(long = "operation", value_name = "OPERATION")]
    pub operations: Vec<String>,
    /// The operations that a producer needs on --topic and --transactional-id
    #[arg(long)]
    pub producer: bool,
    /// The operations that a consumer needs on --topic and --group
    #[arg(long)]
    pub consumer: bool,
    /// The operations that the owner of this delivery needs on --topic, its groups, its transactional ids, its
    /// dead-letter topic and NAME.transformed
    #[arg(long, value_name = "NAME", requires = "topics", conflicts_with_all = ["deny_principals", "operations"])]
    pub delivery: Option<String>,
    /// With --delivery: its dead-letter topic. Default: NAME.dead-letters
    #[arg(long, value_name = "TOPIC", requires = "delivery")]
    pub dead_letter_topic: Option<String>,
    /// With --producer: include IdempotentWrite on the cluster
    #[arg(long, requires = "producer")]
    pub idempotent: bool,
    /// Only show which principals would gain or lose permissions
    #[arg(long)]
    pub dry_run: bool,
}

impl AclChangeArgs {
    /// Removes white space around names.
    pub fn trimmed(mut self) -> AclChangeArgs {
        for names in [
            &mut self.allow_principals,
            &mut self.deny_principals,
            &mut self.allow_hosts,
            &mut self.deny_hosts,
            &mut self.operations,
        ] {
            pasted::trim(names);
        }
        for name in [&mut self.delivery, &mut self.dead_letter_topic] {
            pasted::trim(name.as_mut_slice());
        }
        self.resources = self.resources.trimmed();
        self
    }
}

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List ACLs, optionally filtered by resource or principal
    #[command(visible_alias = "describe")]
    List {
        #[command(flatten)]
        resources: AclResources,
        /// Only ACLs of this principal
        #[arg(long, value_name = "PRINCIPAL")]
        principal: Option<String>,
    },
    /// Create ACLs
    #[command(name = "create", alias = "add")]
    Add(AclChangeArgs),
    /// Delete the ACLs that match all given options
    #[command(name = "delete", alias = "remove")]
    Remove(AclChangeArgs),
    /// Convert IAM policies for MSK, Kinesis and Firehose to ACLs (a dry run without --execute)
    Import {
        /// The policies of one IAM role or user, in JSON
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Principal that gets the ACLs, e.g. User:alice
        #[arg(long)]
        principal: String,
        /// In a cluster policy, the role, user or account whose statements apply. Default: the only one
        #[arg(long, value_name = "ARN")]
        iam_principal: Option<String>,
        /// Name or ARN of the MSK cluster. Default: the only cluster that the policies allow connections to
        #[arg(long, value_name = "NAME")]
        cluster: Option<String>,
        /// Create the ACLs
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Check whether a principal may perform an operation, and show the ACL that decides it
    Check {
        /// Principal to check, e.g. User:alice
        #[arg(long)]
        principal: String,
        /// Operation to check: Read, Write, ...
        #[arg(long)]
        operation: String,
        #[command(flatten)]
        resources: AclResources,
        /// IP address of the client
        #[arg(long, default_value = "127.0.0.1")]
        host: std::net::IpAddr,
    },
}
