//! Options of `weir partition`. The option names of Kafka's tools are accepted as aliases.

use std::path::PathBuf;

use clap::builder::TypedValueParser as _;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use super::Target;

#[derive(Debug, Args)]
pub struct PartitionArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: PartitionCommand,
}

#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// List partitions with their leader, replicas, ISR and state
    #[command(visible_alias = "describe")]
    List(PartitionListArgs),
    /// Run a preferred or unclean leader election
    #[command(arg = super::dry_run())]
    Elect(ElectArgs),
    /// Move replicas to other brokers (a dry run without --execute)
    Reassign(ReassignArgs),
    /// Check and compare the stored records of every replica and the bucket, and repair damaged ones
    #[command(arg = super::dry_run().help("Only list the replicas, and test that each can be checked"))]
    Verify(PartitionVerifyArgs),
    /// Give up damaged records that have no intact copy (a dry run without --execute)
    DiscardDamaged(DiscardDamagedArgs),
}

#[derive(Debug, Args)]
pub struct PartitionVerifyArgs {
    /// Topics, optionally with partitions, e.g. orders:0,2. Default: all
    #[arg(value_name = "TOPIC[:P,P]")]
    pub topics: Vec<String>,
    /// Only the replicas on these brokers. Default: all
    #[arg(short = 'B', long, value_name = "ID,ID", value_delimiter = ',')]
    pub brokers: Vec<i32>,
    /// Do not download and check the records in the bucket
    #[arg(long)]
    pub skip_bucket: bool,
}

#[derive(Debug, Args)]
pub struct DiscardDamagedArgs {
    /// Topics, optionally with partitions, e.g. orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", required = true)]
    pub topics: Vec<String>,
    /// Replace the damaged records with empty batches. This cannot be undone
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub preview: super::DryRunByDefault,
    /// Give up only this object in the bucket, as the column FILE of the dry run names it
    #[arg(long, value_name = "KEY", requires = "execute")]
    pub object: Option<String>,
    /// Discard even if a replica or the bucket is unavailable and may have an intact copy
    #[arg(long, requires = "execute")]
    pub force: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which"))]
pub struct PartitionListArgs {
    /// Topics, optionally with partitions, e.g. orders:0,2. Default: all
    #[arg(value_name = "TOPIC[:P,P]")]
    pub topics: Vec<String>,
    /// Only partitions with a replica that is not in sync
    #[arg(long, visible_alias = "under-replicated-partitions", group = "which")]
    pub under_replicated: bool,
    /// Only partitions with fewer in-sync replicas than min.insync.replicas; they reject writes with acks=all
    #[arg(long, visible_alias = "under-min-isr-partitions", group = "which")]
    pub under_min_isr: bool,
    /// Only partitions with exactly min.insync.replicas in sync; one more failure stops writes with acks=all
    #[arg(long, visible_alias = "at-min-isr-partitions", group = "which")]
    pub at_min_isr: bool,
    /// Only partitions without a leader
    #[arg(long, visible_alias = "unavailable-partitions", group = "which")]
    pub unavailable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ElectionType {
    /// Elect the first replica, which must be in sync
    Preferred,
    /// Elect any live replica if no in-sync replica is available; records may be lost
    Unclean,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true))]
#[command(override_usage = "weir partition elect [OPTIONS] <TYPE> <TOPIC[:P,P]...|--all|--file FILE>")]
pub struct ElectArgs {
    /// Type of the election
    #[arg(value_name = "TYPE", ignore_case = true)]
    pub election: ElectionType,
    /// Topics, optionally with partitions, e.g. orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", group = "what")]
    pub topics: Vec<String>,
    /// All partitions that need an election
    #[arg(long, visible_alias = "all-topic-partitions", group = "what")]
    pub all: bool,
    /// Read the partitions from a JSON file: {"partitions": [{"topic": "t", "partition": 0}]}
    #[arg(long, visible_alias = "path-to-json-file", value_name = "FILE", group = "what")]
    pub file: Option<PathBuf>,
}

const REASSIGN_SCOPES: [&str; 5] = ["topics", "topics_to_move_json_file", "file", "list", "verify"];

/// Options that control how a reassignment is executed.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct MovePace {
    /// Start the moves and exit without waiting
    #[arg(long, requires = "execute")]
    pub no_wait: bool,
    /// Limit replication to this rate on each broker involved, e.g. 50MB/s. This command or `weir partition
    /// reassign --verify` clears the throttle when all moves are complete
    #[arg(long, value_name = "RATE", requires = "execute", value_parser = super::values::bytes_per_second)]
    pub throttle: Option<u64>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what"))]
#[command(group = ArgGroup::new("scope").required(true).multiple(true).args(REASSIGN_SCOPES))]
#[command(group = ArgGroup::new("how"))]
#[command(
    override_usage = "weir partition reassign [OPTIONS] <TOPIC[:P,P]...|--topics-to-move-json-file FILE|--file FILE|--list|--verify>"
)]
pub struct ReassignArgs {
    /// Topics, optionally with partitions, e.g. orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", group = "what")]
    pub topics: Vec<String>,
    /// Read the topics from a JSON file: {"topics": [{"topic": "t"}]}
    #[arg(long, value_name = "FILE", group = "what")]
    pub topics_to_move_json_file: Option<PathBuf>,
    /// Read the plan from a JSON file: {"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2]}]}
    #[arg(
        long,
        visible_alias = "reassignment-json-file",
        value_name = "FILE",
        group = "what",
        conflicts_with = "brokers"
    )]
    pub file: Option<PathBuf>,
    /// List all reassignments in progress
    #[arg(long, group = "what", group = "how")]
    pub list: bool,
    /// Brokers to place the replicas on. Default: all live brokers
    #[arg(short = 'B', long, visible_alias = "broker-list", value_name = "ID,ID", value_delimiter = ',')]
    pub brokers: Vec<i32>,
    /// New replication factor. Default: unchanged
    #[arg(short, long, value_name = "COUNT", conflicts_with = "file", value_parser = clap::value_parser!(u16).range(1..).map(usize::from))]
    pub replication_factor: Option<usize>,
    /// Do not spread the replicas of a partition over racks
    #[arg(long)]
    pub disable_rack_aware: bool,
    /// Only show the plan (the default), or what --verify or --cancel would change
    #[arg(long, visible_alias = "generate", conflicts_with = "execute")]
    pub dry_run: bool,
    /// Execute the plan and wait until it completes
    #[arg(long, group = "how")]
    pub execute: bool,
    /// Show the progress of the plan, the given topics or all, and clear throttles if all moves are complete
    #[arg(long, group = "how")]
    pub verify: bool,
    /// Cancel the running moves of the plan or of the given topics, and clear throttles
    #[arg(long, group = "how")]
    pub cancel: bool,
    /// Execute even if other reassignments are in progress
    #[arg(long, requires = "execute")]
    pub additional: bool,
    #[command(flatten)]
    pub pace: MovePace,
    /// With --verify or --cancel: do not clear topic and broker throttles
    #[arg(long, conflicts_with_all = ["execute", "list"])]
    pub preserve_throttles: bool,
    /// With --verify or --list: wait until the moves are complete
    #[arg(long, conflicts_with_all = ["execute", "dry_run", "cancel"])]
    pub wait: bool,
    /// Save the plan to this file, for --file or kafka-reassign-partitions
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Save the current assignment to this file, for a rollback
    #[arg(long, value_name = "FILE")]
    pub save_current: Option<PathBuf>,
}
