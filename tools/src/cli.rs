//! The command line: every command and option.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

mod acl;
mod audit;
mod broker;
mod cluster;
mod config;
mod configuration;
mod controller;
mod delivery;
mod function;
mod group;
mod mirror;
mod partition;
mod quota;
mod restore;
mod schema;
pub mod security;
mod size;
mod storage;
mod token;
mod topic;
mod transaction;
mod user;

pub use acl::{AclArgs, AclChangeArgs, AclCommand, AclPattern, AclResources};
pub use audit::{AuditArgs, AuditCommand};
pub use broker::{BrokerArgs, BrokerCommand, BrokerIds, DrainArgs};
pub use cluster::{ClusterArgs, ClusterCommand, FeaturesCommand, RebalanceArgs, RollingRestartArgs};
pub use config::{ConfigArgs, ConfigCommand, EntityArg};
pub use configuration::{ConfigurationArgs, ConfigurationCommand};
pub use controller::{ControllerArgs, ControllerCommand};
pub use delivery::{DeliveryArgs, DeliveryCommand, DeliveryDefinitionArgs, DeliveryWorkerArgs};
pub use function::{FunctionCommand, FunctionRunArgs};
pub use group::{GroupArgs, GroupCommand, GroupDescribeArgs, ResetArgs};
pub use mirror::{
    MirrorAccessArgs, MirrorArgs, MirrorCommand, MirrorCreateArgs, MirrorCutoverArgs, MirrorRollbackArgs,
    MirrorRunArgs, MirrorVerifyArgs,
};
pub use partition::{
    DiscardDamagedArgs, ElectArgs, ElectionType, MovePace, PartitionArgs, PartitionCommand,
    PartitionListArgs, PartitionVerifyArgs, ReassignArgs,
};
pub use quota::{QuotaArgs, QuotaCommand, QuotaEntity};
pub use restore::{BucketArgs, ClusterRestoreArgs, TopicRestoreArgs};
pub use schema::{
    DecodeArgs, EncodeArgs, RegistryOption, SchemaArgs, SchemaCommand, SchemaFileArgs, SchemaImportArgs,
};
pub use security::{SecurityArgs, SecurityCommand};
pub use size::ClusterSizeArgs;
pub use storage::{FirstControllers, RebuildArgs, StorageArgs, StorageCommand, StrayArgs, StrayCommand};
pub use token::{TokenArgs, TokenCommand};
pub use topic::{TopicArgs, TopicCommand};
pub use transaction::{TransactionAbortArgs, TransactionArgs, TransactionCommand, TransactionListArgs};
pub use user::{KeyCommand, Mechanism, UserArgs, UserCommand};

use crate::output::Format;
use admin::wait_limit::WaitLimit;

/// A Kafka-protocol broker cluster in one binary.
#[derive(Debug, Parser)]
#[command(name = "weir", version, about, max_term_width = 110)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker, a controller or both
    Server(ServerArgs),
    /// Manage topics and their records
    Topic(TopicArgs),
    /// List partitions, elect leaders and reassign replicas
    Partition(PartitionArgs),
    /// List, describe, drain, unregister and wait for brokers
    Broker(BrokerArgs),
    /// Manage consumer groups and their offsets
    Group(GroupArgs),
    /// List, describe and abort transactions, and find hanging ones
    Transaction(TransactionArgs),
    /// Manage the subjects and schemas of a schema registry
    Schema(SchemaArgs),
    /// Mirror topics and groups from another Kafka or Weir cluster, preserving offsets
    Mirror(MirrorArgs),
    /// Deliver topics to object stores, Iceberg tables, search indexes, databases and HTTP endpoints
    Delivery(Box<DeliveryArgs>),
    /// Run unchanged AWS Lambda handlers on topics
    #[command(subcommand)]
    Function(FunctionCommand),
    /// Show and change configs of topics, brokers, groups, client metrics and mirrors
    Config(ConfigArgs),
    /// Store properties files as revisions, and apply them to all brokers
    Configuration(ConfigurationArgs),
    /// Inspect, rebalance and restart the cluster, and set feature levels
    Cluster(ClusterArgs),
    /// List, add and remove voters of the controller quorum
    Controller(ControllerArgs),
    /// Manage access control lists (ACLs)
    Acl(AclArgs),
    /// Manage SCRAM users and access keys
    User(UserArgs),
    /// Manage quotas
    Quota(QuotaArgs),
    /// Manage delegation tokens
    Token(TokenArgs),
    /// Verify the audit log
    Audit(AuditArgs),
    /// Generate certificates and configuration files for a secured cluster
    Security(SecurityArgs),
    /// Format and inspect the directories of a node, recover logs, and show storage autoscaling
    Storage(StorageArgs),
    /// Produce one record for each line of standard input
    Produce(ProduceArgs),
    /// Consume records and print them to standard output
    Consume(ConsumeArgs),
    /// Print a shell completion script, e.g. `source <(weir completions bash)`
    Completions {
        /// Shell to generate the script for
        shell: Shell,
    },
}

#[derive(Debug, Args)]
pub struct ServerArgs {
    /// A server.properties file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a setting of the file and the environment; may be repeated
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub set: Vec<String>,
    /// Also serve the schema registry on 127.0.0.1:8081 and the AWS APIs on 127.0.0.1:4567, and allow local
    /// deliveries. A busy port is only a warning
    #[arg(long)]
    pub dev: bool,
    /// Validate the configuration, including certificates and keys, and exit
    #[arg(long)]
    pub check: bool,
    /// With --check: accept certificate files and credentials for the object store that do not exist yet
    #[arg(long, requires = "check")]
    pub files_may_be_missing: bool,
}

/// Set on each argument: `next_help_heading` on a flattened struct would also apply to the arguments after it.
const CONNECTION_OPTIONS: &str = "Connection options";
/// clap numbers a command's own options from 0 and gives `--help` 999.
const AFTER_OWN_OPTIONS: usize = 900;

/// The connection options and the output format, shared by all client commands.
#[derive(Clone, Debug, Args)]
pub struct Target {
    /// Comma-separated bootstrap brokers. Default: bootstrap.servers of --command-config, or 127.0.0.1:9092
    #[arg(
        short = 'b',
        long = "bootstrap-server",
        visible_alias = "bootstrap",
        global = true,
        env = "WEIR_BOOTSTRAP",
        value_name = "HOST:PORT",
        help_heading = CONNECTION_OPTIONS
    )]
    pub bootstrap: Option<String>,
    /// Client properties file, as for Kafka's tools: bootstrap.servers, client.id, request.timeout.ms,
    /// security.protocol, ssl.*, sasl.*, schema.registry.*
    #[arg(long, global = true, env = "WEIR_COMMAND_CONFIG", value_name = "FILE")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    pub command_config: Option<PathBuf>,
    /// Output format
    #[arg(short = 'o', long = "output", global = true, value_enum, default_value_t = Format::Table)]
    #[arg(display_order = AFTER_OWN_OPTIONS)]
    pub format: Format,
    /// Time-out in seconds. Default: request.timeout.ms of --command-config, or 10. Commands that wait for a broker or
    /// a mirror use 600 seconds, but 30 to create or pause a mirror, and 60 for the start of a delivery; waiting for a
    /// reassignment has no default limit
    #[arg(long, global = true, value_name = "SECONDS", help_heading = CONNECTION_OPTIONS)]
    pub timeout: Option<u64>,
}

/// The longest time-out of a single request in a command that waits, regardless of `--timeout`.
const REQUEST_SECONDS_MAX: u64 = 60;

impl Target {
    /// For commands that wait for the cluster: `--timeout` limits the whole wait as well as each request.
    pub fn for_waiting(&self) -> (Target, WaitLimit) {
        let requested = self.timeout.map(|seconds| seconds.max(1));
        let timeout = requested.map(|seconds| seconds.min(REQUEST_SECONDS_MAX));
        (Target { timeout, ..self.clone() }, WaitLimit { timeout: requested.map(Duration::from_secs) })
    }
}

#[derive(Debug, Args)]
pub struct ProduceArgs {
    #[command(flatten)]
    pub target: Target,
    /// Topic to write to
    pub topic: String,
    /// Write to this partition. Default: by the hash of the key. Records without a key move to the next partition after
    /// about 256 KiB, or when the input pauses
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// Separator between key and value in each line
    #[arg(short, long, value_name = "TEXT")]
    pub key_separator: Option<String>,
    /// Add this header to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    pub headers: Vec<String>,
    /// Compression type: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, default_value = "none")]
    pub compression: String,
    /// Required acknowledgements: all, 1 or 0
    #[arg(long, default_value = "all")]
    pub acks: String,
    /// Split at line feeds only; keep carriage returns and a byte-order mark in the record
    #[arg(long)]
    pub raw: bool,
    /// Produce this value instead of reading standard input; may be repeated
    #[arg(short, long = "value", value_name = "TEXT")]
    pub values: Vec<String>,
    #[command(flatten)]
    pub encoding: EncodeArgs,
}

#[derive(Debug, Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    pub target: Target,
    /// Topic to read
    pub topic: String,
    /// Read only this partition. Default: all
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// Join this consumer group, continue at its committed offsets, and commit the printed records
    #[arg(short, long, value_name = "NAME", conflicts_with = "partition")]
    pub group: Option<String>,
    /// Join this share group, and accept the printed records
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "group", "read_committed"])]
    pub share: Option<String>,
    /// Start position: earliest, latest, an offset, a time (2026-11-24T10:00:00Z), or @ followed by milliseconds since
    /// 1970. In a group, it applies only to partitions without an offset. A share group uses its
    /// share.auto.offset.reset instead if it already has members, or if the position is latest
    #[arg(short, long, default_value = "latest")]
    pub from: String,
    /// Exit after this number of records; a KPL aggregate counts as one
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub max: Option<u64>,
    /// Exit at the end offsets that the partitions had when the command started. In a group, exit when the whole group
    /// has reached them
    #[arg(short = 'e', long)]
    pub exit_at_end: bool,
    /// Do not show records of open and aborted transactions
    #[arg(long)]
    pub read_committed: bool,
    /// Print the records inside each aggregate of the Kinesis Producer Library (KPL)
    #[arg(long)]
    pub unpack_kpl: bool,
    #[command(flatten)]
    pub decoding: DecodeArgs,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    const CONNECTION: [&str; 3] = ["--bootstrap-server", "--command-config", "--timeout"];

    /// Every command at every depth with its full name, after clap has propagated the global options.
    fn commands() -> Vec<(String, clap::Command)> {
        let mut root = Cli::command();
        root.build();
        let (mut pending, mut all) = (vec![("weir".to_owned(), root)], Vec::new());
        while let Some((name, command)) = pending.pop() {
            let children = command.get_subcommands().filter(|child| child.get_name() != "help");
            pending.extend(children.map(|child| (format!("{name} {}", child.get_name()), child.clone())));
            all.push((name, command));
        }
        assert!(all.iter().any(|(name, _)| name == "weir cluster features set"));
        all
    }

    /// The long options that a help text lists, in order. Descriptions are indented further than options.
    fn options(help: &str) -> Vec<&str> {
        let lines = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
        lines.filter_map(|line| line.split_whitespace().find(|word| word.starts_with("--"))).collect()
    }

    #[test]
    fn every_command_and_argument_has_help() {
        for (name, command) in commands() {
            assert!(command.get_about().is_some(), "`{name}` has no description");
            for argument in command.get_arguments() {
                let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
                assert!(!help.trim().is_empty(), "`{name}`: {} has no help", argument.get_id());
            }
        }
    }

    #[test]
    fn help_shows_own_options_first_and_connection_options_under_their_heading() {
        for (name, mut command) in commands() {
            for argument in command.get_positionals() {
                assert_eq!(argument.get_help_heading(), None, "`{name}`: {}", argument.get_id());
            }
            let connects = command.get_arguments().any(|argument| argument.get_id() == "bootstrap");
            for help in [command.render_help().to_string(), command.render_long_help().to_string()] {
                let sections = help.split_once("\nConnection options:\n");
                assert_eq!(sections.is_some(), connects, "{help}");
                let Some((own, connection)) = sections else { continue };
                assert_eq!(options(connection), CONNECTION, "{help}");
                assert!(options(own).ends_with(&["--output", "--help"]), "{help}");
            }
        }
    }
}
