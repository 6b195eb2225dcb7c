//! The command line: every command and option.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use clap_complete::Shell;

mod acl;
mod apply;
mod audit;
mod balancer;
mod broker;
mod cluster;
mod config;
mod configuration;
mod controller;
mod delivery;
mod function;
mod grammar;
mod group;
mod kubernetes;
mod mirror;
mod partition;
mod profile;
mod quota;
mod records;
mod restore;
mod schema;
pub mod security;
mod size;
mod storage;
mod token;
mod topic;
mod transaction;
mod user;
pub mod values;

pub use acl::{AclArgs, AclChangeArgs, AclCommand, AclPattern, AclResources};
pub use apply::{ApplyArgs, ApplyOptions, ExportArgs};
pub use audit::{AuditArgs, AuditCommand};
pub use balancer::MaintenanceArgs;
pub use broker::{BrokerArgs, BrokerCommand, BrokerIds, DrainArgs};
pub use cluster::{ClusterArgs, ClusterCommand, FeaturesCommand, RebalanceArgs, RollingRestartArgs};
pub use config::{ConfigArgs, ConfigCommand, EntityArg};
pub use configuration::{ConfigurationArgs, ConfigurationCommand};
pub use controller::{ControllerArgs, ControllerCommand};
pub use delivery::{DeliveryArgs, DeliveryCommand, DeliveryDefinitionArgs, DeliveryWorkerArgs};
pub use function::{FunctionArgs, FunctionCommand, FunctionRunArgs};
use grammar::dry_run;
pub use grammar::{DryRunByDefault, command, parse};
pub use group::{GroupArgs, GroupCommand, GroupDescribeArgs, ResetArgs};
pub(crate) use kubernetes::object_name;
pub use kubernetes::{
    AutoscaleArgs, PreRollbackArgs, PreStopArgs, PreUpgradeArgs, ReconcileArgs, ReleaseArgs,
};
pub use mirror::{
    MirrorAccessArgs, MirrorArgs, MirrorCommand, MirrorCreateArgs, MirrorCutoverArgs, MirrorFailoverArgs,
    MirrorReplayArgs, MirrorRoleArgs, MirrorRollbackArgs, MirrorRunArgs, MirrorSwitchoverArgs,
    MirrorVerifyArgs,
};
pub use partition::{
    DiscardDamagedArgs, ElectArgs, ElectionType, MovePace, PartitionArgs, PartitionCommand,
    PartitionListArgs, PartitionVerifyArgs, ReassignArgs,
};
pub use profile::{ProfileArgs, ProfileCommand};
pub use quota::{QuotaArgs, QuotaCommand, QuotaEntity};
pub use records::{ConsumeArgs, InputFormat, ProduceArgs};
pub use restore::{BucketArgs, ClusterRestoreArgs, TopicRestoreArgs};
pub(crate) use schema::schema_id;
pub use schema::{
    DecodeArgs, EncodeArgs, RegistryOption, SchemaArgs, SchemaCommand, SchemaFileArgs, SchemaImportArgs,
};
pub use security::{SecurityArgs, SecurityCommand};
pub use size::ClusterSizeArgs;
pub use storage::{FirstControllers, RebuildArgs, StorageArgs, StorageCommand, StrayArgs, StrayCommand};
pub use token::{TokenArgs, TokenCommand};
pub use topic::{TopicArgs, TopicCommand};
pub use transaction::{TransactionAbortArgs, TransactionArgs, TransactionCommand, TransactionListArgs};
pub use user::{KeyCommand, Mechanism, PasswordArgs, UserArgs, UserCommand};

use crate::output::Format;
use admin::wait_limit::WaitLimit;

const GLOBAL_OPTIONS_HELP: &str = "\
These options may precede or follow a command that connects to a cluster:
  -b HOST:PORT, --profile NAME, --command-config FILE, --timeout DURATION, -o table|json
Commands that change something accept --dry-run.";

/// A Kafka-protocol broker cluster in one binary.
#[derive(Debug, Parser)]
#[command(name = "weir", version, about, max_term_width = 110, after_help = GLOBAL_OPTIONS_HELP)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker, a controller or both
    #[command(mut_arg("check", |check| check.alias("dry-run")))]
    Server(ServerCommand),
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
    Function(FunctionArgs),
    /// Show and change configs of topics, brokers, groups, client metrics and mirrors
    Config(ConfigArgs),
    /// Store properties files as revisions, and apply them to all brokers. For single settings, see `config`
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
    /// Make the cluster match a file that declares topics, users, ACLs and other objects
    #[command(arg = dry_run())]
    Apply(ApplyArgs),
    /// Print the objects of a Weir or Kafka cluster as a file for `weir apply`, without secrets
    Export(ExportArgs),
    /// Save the connection settings of clusters under names
    Profile(ProfileArgs),
    /// Produce one record for each line of standard input
    #[command(arg = dry_run())]
    Produce(ProduceArgs),
    /// Consume records and print them to standard output
    Consume(ConsumeArgs),
    /// Print a shell completion script, e.g. `source <(weir completions bash)`
    Completions {
        /// Shell to generate the script for
        shell: Shell,
    },
}

impl Command {
    pub(crate) fn target_mut(&mut self) -> Option<&mut Target> {
        Some(match self {
            Command::Topic(args) => &mut args.target,
            Command::Partition(args) => &mut args.target,
            Command::Broker(args) => &mut args.target,
            Command::Group(args) => &mut args.target,
            Command::Transaction(args) => &mut args.target,
            Command::Schema(args) => &mut args.target,
            Command::Mirror(args) => &mut args.target,
            Command::Delivery(args) => &mut args.target,
            Command::Function(args) => &mut args.target,
            Command::Config(args) => &mut args.target,
            Command::Configuration(args) => &mut args.target,
            Command::Cluster(args) => &mut args.target,
            Command::Controller(args) => &mut args.target,
            Command::Acl(args) => &mut args.target,
            Command::User(args) => &mut args.target,
            Command::Quota(args) => &mut args.target,
            Command::Token(args) => &mut args.target,
            Command::Audit(args) => &mut args.target,
            Command::Storage(args) => &mut args.target,
            Command::Apply(args) => &mut args.target,
            Command::Export(args) => &mut args.target,
            Command::Profile(args) => &mut args.target,
            Command::Produce(args) => &mut args.target,
            Command::Consume(args) => &mut args.target,
            Command::Server(_) | Command::Security(_) | Command::Completions { .. } => return None,
        })
    }
}

#[derive(Debug, Args)]
pub struct ServerCommand {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Run a node for one test, with all services on free ports and a temporary directory. Print its addresses as
    /// JSON, and remove its data when standard input closes or a signal arrives
    #[arg(long, conflicts_with_all = ["config", "properties", "dev", "check"])]
    pub ephemeral: bool,
    /// Run no node, and wait for a signal. It keeps a container available for commands that need a stopped node
    #[arg(long, conflicts_with_all = ["ephemeral", "check"])]
    pub idle: bool,
    /// With --check: also fail unless nodes with this certificate accept each other as super users
    #[arg(long, requires = "check")]
    pub as_super_user: bool,
}

#[derive(Debug, Args)]
pub struct ServerArgs {
    /// A server.properties file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The content of such a file
    #[arg(long, value_name = "TEXT", conflicts_with = "config")]
    pub properties: Option<String>,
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
#[derive(Clone, Debug, Default, Args)]
pub struct Target {
    /// Comma-separated bootstrap brokers. Default: bootstrap.servers of the profile or of --command-config, or
    /// 127.0.0.1:9092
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
    /// Use the settings that `weir profile create` has saved. Default: the current profile, unless another option
    /// names a cluster
    #[arg(long, global = true, env = "WEIR_PROFILE", value_name = "NAME", help_heading = CONNECTION_OPTIONS)]
    pub profile: Option<String>,
    /// Output format
    #[arg(short = 'o', long = "output", global = true, value_enum, default_value_t = Format::Table)]
    #[arg(display_order = AFTER_OWN_OPTIONS)]
    pub format: Format,
    /// Time-out, from 1s. Default: request.timeout.ms of --command-config, or 10s. Commands that wait for a broker or
    /// a mirror use 600 seconds, but 30 to create or pause a mirror, and 60 for the start of a delivery; waiting for a
    /// reassignment has no default limit
    #[arg(long, global = true, value_name = "DURATION", help_heading = CONNECTION_OPTIONS)]
    #[arg(value_parser = |text: &str| values::duration(text).map(|timeout| timeout.max(TIMEOUT_MIN)))]
    pub timeout: Option<Duration>,
    /// Whether the command has the shared option `--dry-run`, and the user has given it.
    #[arg(skip)]
    pub is_dry_run: bool,
}

/// The longest time-out of a single request in a command that waits, regardless of `--timeout`.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

impl Target {
    /// For commands that wait for the cluster: `--timeout` limits the whole wait as well as each request.
    pub fn for_waiting(&self) -> (Target, WaitLimit) {
        let timeout = self.timeout.map(|timeout| timeout.min(REQUEST_TIMEOUT_MAX));
        (Target { timeout, ..self.clone() }, WaitLimit { timeout: self.timeout })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONNECTION: [&str; 4] = ["--bootstrap-server", "--command-config", "--profile", "--timeout"];

    /// Every command at every depth with its full name, after clap has propagated the global options.
    pub(super) fn commands() -> Vec<(String, clap::Command)> {
        let mut root = command();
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
