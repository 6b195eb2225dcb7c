//! Options of `weir topic`.

use clap::{Args, Subcommand};

use super::{BucketArgs, Target, TopicRestoreArgs};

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
    Create {
        /// Topic name
        name: String,
        /// Number of partitions. Default: the broker's num.partitions
        #[arg(short, long)]
        partitions: Option<i32>,
        /// Replication factor. Default: the broker's default.replication.factor
        #[arg(short, long)]
        replication_factor: Option<i16>,
        /// A topic config; may be repeated
        #[arg(short, long = "config", value_name = "NAME=VALUE")]
        configs: Vec<String>,
        /// Do nothing if the topic already exists
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List topics
    List {
        /// Include internal topics
        #[arg(long)]
        internal: bool,
    },
    /// Show the partitions of topics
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
    /// Add partitions to a topic
    Alter {
        /// Topic name
        name: String,
        /// New total number of partitions; cannot be decreased
        #[arg(short, long)]
        partitions: i32,
    },
    /// Correct the settings of internal topics such as __consumer_offsets, without losing data
    Repair {
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete topics
    Delete {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Restore a deleted topic from tiered storage
    Restore(TopicRestoreArgs),
    /// List the records in tiered storage that were set aside or have expired
    SetAside {
        /// Topic name. Default: all topics
        name: Option<String>,
        /// Delete the records of this topic that were set aside. They may be the only copy
        #[arg(long, requires = "name")]
        discard: bool,
        #[command(flatten)]
        bucket: BucketArgs,
    },
    /// Delete the records of a topic before an offset
    DeleteRecords {
        /// Topic name
        name: String,
        /// First offset to keep, or `latest` to delete all records
        #[arg(long, value_name = "OFFSET")]
        before: String,
        /// Only this partition; may be repeated. Default: all
        #[arg(short, long = "partition")]
        partitions: Vec<i32>,
    },
    /// Show the earliest and latest offsets of partitions
    Offsets {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
        /// Also show the offset at this position: earliest, latest, max-timestamp, a time (2026-11-24T10:00:00Z), or @
        /// followed by milliseconds since 1970
        #[arg(long, value_name = "WHEN")]
        at: Option<String>,
    },
}
