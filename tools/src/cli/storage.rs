//! Options of `weir storage`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{DryRunByDefault, ServerArgs, Target, dry_run};

#[derive(Debug, Args)]
pub struct StorageArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: StorageCommand,
}

/// The initial voters of a dynamic quorum, for controllers without `controller.quorum.voters`.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub struct FirstControllers {
    /// Make this controller the only initial voter; add others later
    #[arg(short = 's', long)]
    pub standalone: bool,
    /// The initial voters; use the same list on each of them
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY_ID,...")]
    pub initial_controllers: Option<String>,
    /// Start this controller as an observer that can be added as a voter later
    #[arg(short = 'N', long)]
    pub no_initial_controllers: bool,
}

#[derive(Debug, Subcommand)]
pub enum StorageCommand {
    /// Format the directories of a node for a cluster
    #[command(visible_alias = "create", arg = dry_run())]
    Format {
        #[command(flatten)]
        server: ServerArgs,
        /// Cluster id: any text, the same on all nodes. `weir storage random-uuid` generates one
        #[arg(short = 't', long, value_name = "ID")]
        cluster_id: String,
        /// Skip directories that are already formatted
        #[arg(short = 'g', long)]
        ignore_formatted: bool,
        #[command(flatten)]
        first: FirstControllers,
        /// An initial SCRAM user, e.g. SCRAM-SHA-512=[name=admin,password=...]; may be repeated
        #[arg(short = 'S', long = "add-scram", value_name = "USER")]
        add_scram: Vec<String>,
    },
    /// Show the cluster id, node id and directory id of each directory of a node
    #[command(name = "describe", alias = "info")]
    Info {
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Show the disk usage of brokers, the time until disks are full, and volume expansions
    Autoscaling {
        /// Show all expansions that the brokers have recorded
        #[arg(long)]
        history: bool,
        /// Only show what the policy would do now, even if no expansion command is configured
        #[arg(long, conflicts_with = "history")]
        dry_run: bool,
    },
    /// List the logs in the directories of a stopped node
    #[command(name = "list", alias = "logs")]
    Logs {
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Replace lost metadata with the topics whose logs are on the disks. Run it on every node while all are stopped
    RebuildMetadata(RebuildArgs),
    /// List, adopt or discard the logs that brokers have set aside
    Stray(StrayArgs),
    /// Generate a random UUID
    RandomUuid,
}

#[derive(Debug, Args)]
pub struct RebuildArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// The output of `weir storage logs -o json` of every broker; not needed for a single node
    #[arg(long, value_name = "FILE", num_args = 1.., requires = "controller")]
    pub logs: Vec<PathBuf>,
    /// The controller that gets the new metadata; the same on all nodes
    #[arg(long, value_name = "NODE_ID")]
    pub controller: Option<i32>,
    /// Prefer this topic to others with the same name; may be repeated
    #[arg(long, value_name = "UUID", allow_hyphen_values = true)]
    pub topic_id: Vec<String>,
    /// A SCRAM user for the new metadata, as for `weir storage format`; may be repeated
    #[arg(short = 'S', long = "add-scram", value_name = "USER")]
    pub add_scram: Vec<String>,
    /// Also set aside metadata that is intact and has topics
    #[arg(long)]
    pub replace: bool,
    /// Rebuild the metadata. Without it, the command only shows the topics and what is lost
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub preview: DryRunByDefault,
}

#[derive(Debug, Args)]
pub struct StrayArgs {
    /// Only the stray logs of this broker
    #[arg(long, global = true, value_name = "ID")]
    pub broker: Option<i32>,
    #[command(subcommand)]
    pub command: StrayCommand,
}

#[derive(Debug, Subcommand)]
pub enum StrayCommand {
    /// List the stray logs with their offsets and sizes
    #[command(visible_alias = "describe")]
    List,
    /// Make stray logs the logs of their partitions, and create the topic if it does not exist
    Adopt {
        /// The directories, as `weir storage stray list` names them
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// The topic that gets the records. Default: the topic in the name
        #[arg(long, value_name = "TOPIC")]
        topic: Option<String>,
        /// Also adopt a log if its partition has records. They are set aside
        #[arg(long)]
        replace: bool,
        /// Adopt the logs. Without it, the command only shows what would change
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Delete stray logs for good
    #[command(name = "delete", alias = "discard")]
    Discard {
        /// The directories, as `weir storage stray list` names them
        #[arg(value_name = "NAME", required_unless_present = "topic", conflicts_with = "topic")]
        names: Vec<String>,
        /// All stray logs of this topic
        #[arg(long, value_name = "TOPIC")]
        topic: Option<String>,
        /// Delete the logs. Without it, the command only shows what would be lost
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
}
