//! Options of `weir topic`.

use admin::position::Position;
use clap::{Args, Subcommand};

use super::{BucketArgs, Target, TopicRestoreArgs, dry_run};

#[derive(Debug, Args)]
pub struct TopicArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: TopicCommand,
}

#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    #[command(arg = dry_run())]
    Create {
        /// Topic name
        name: String,
        /// Number of partitions. Default: the broker's num.partitions
        #[arg(short, long)]
        partitions: Option<i32>,
        /// Replication factor. Default: the broker's default.replication.factor
        #[arg(short, long)]
        replication_factor: Option<i16>,
        /// A topic config, e.g. retention.ms=7d; may be repeated
        #[arg(short, long = "config", value_name = "NAME=VALUE")]
        configs: Vec<String>,
        /// Do nothing if the topic already exists
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List topics
    List {
        /// Include internal topics and those of Weir's services
        #[arg(long)]
        internal: bool,
    },
    /// Show the partitions, offsets, sizes and configs of topics
    Describe {
        /// Topic names. Default: all topics
        names: Vec<String>,
        /// Only partitions with a replica that is not in sync
        #[arg(long)]
        under_replicated: bool,
        /// Only partitions without a leader
        #[arg(long)]
        unavailable: bool,
    },
    /// Add partitions to a topic, or change its configs
    #[command(arg = dry_run())]
    Alter {
        /// Topic name
        name: String,
        /// New total number of partitions; cannot be decreased
        #[arg(short, long, required_unless_present_any = ["configs", "unset"])]
        partitions: Option<i32>,
        /// Set a config, e.g. retention.ms=7d; may be repeated
        #[arg(short, long = "config", alias = "set", value_name = "NAME=VALUE")]
        configs: Vec<String>,
        /// Delete a config, restoring its default; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        /// Also change a topic that a service of Weir owns
        #[arg(long)]
        force: bool,
    },
    /// Correct the settings of internal topics such as __consumer_offsets, without losing data
    Repair {
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete topics
    #[command(arg = dry_run())]
    Delete {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
        /// Also delete a topic that a service of Weir owns
        #[arg(long)]
        force: bool,
    },
    /// Restore a deleted topic from tiered storage
    Restore(TopicRestoreArgs),
    /// List the records in tiered storage that were set aside or have expired
    #[command(arg = dry_run())]
    SetAside {
        /// Topic name. Default: all topics
        name: Option<String>,
        /// Delete the records of this topic that were set aside. They may be the only copy
        #[arg(long, requires = "name")]
        discard: bool,
        #[command(flatten)]
        bucket: BucketArgs,
    },
    /// Delete the records of a topic before a position
    #[command(arg = dry_run())]
    DeleteRecords {
        /// Topic name
        name: String,
        /// First record to keep: an offset, last:10, an age (7d), a time, group:NAME, or `latest` to delete all records
        #[arg(long, value_name = "POSITION")]
        before: Position,
        /// Also change a topic that a service of Weir owns
        #[arg(long)]
        force: bool,
        /// Only this partition; may be repeated. Default: all
        #[arg(short, long = "partition")]
        partitions: Vec<i32>,
    },
    /// Show the earliest and latest offsets of partitions
    Offsets {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
        /// Also show the offset at this position: max-timestamp, last:10, an age (1h), a time (2026-11-24T10:00:00Z),
        /// or group:NAME
        #[arg(long, value_name = "POSITION")]
        at: Option<Position>,
    },
}
