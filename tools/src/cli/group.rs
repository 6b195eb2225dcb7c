//! Options of `weir group`.

use admin::position::Position;
use clap::{ArgGroup, Args, Subcommand};

use super::{Target, dry_run, values};

#[derive(Debug, Args)]
pub struct GroupArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: GroupCommand,
}

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups
    List {
        /// Only groups of this type (classic, consumer, share, streams); may be repeated
        #[arg(long = "type", value_name = "TYPE")]
        types: Vec<String>,
        /// Only groups in this state (Stable, Empty, PreparingRebalance, ...); may be repeated
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
    },
    /// Show the offsets and lag, the members, the state, the topology or the records in flight of groups
    Describe(GroupDescribeArgs),
    /// Show the lag of groups, as records and as age
    Lag {
        /// Group ids. Default: all groups
        names: Vec<String>,
        /// Show each partition and explain any problems
        #[arg(long)]
        why: bool,
    },
    /// Reset the offsets of groups without members (a dry run without --execute)
    ResetOffsets(ResetArgs),
    /// Delete groups without members, including their offsets
    #[command(arg = dry_run())]
    Delete {
        /// Group ids
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Delete the offsets of a group for topics that it is not subscribed to. A share group must have no members
    #[command(arg = dry_run())]
    DeleteOffsets {
        /// Group id
        name: String,
        /// A topic, optionally with partitions, e.g. orders:0,2; may be repeated
        #[arg(short, long = "topic", required = true, value_name = "TOPIC[:P,P]")]
        topics: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct GroupDescribeArgs {
    /// Group ids. Default: all groups
    pub names: Vec<String>,
    /// Show the members with their partitions and tasks
    #[arg(long, group = "view")]
    pub members: bool,
    /// Show state, coordinator and epochs
    #[arg(long, group = "view")]
    pub state: bool,
    /// Show the sources, processors, stores and sinks of streams groups
    #[arg(long, group = "view")]
    pub topology: bool,
    /// Show the unfinished records of share groups, and the members that hold them
    #[arg(long, group = "view")]
    pub in_flight: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("where").required(true))]
#[command(group = ArgGroup::new("what").required(true).multiple(true))]
#[command(group = ArgGroup::new("whose").required(true))]
pub struct ResetArgs {
    /// Group ids
    #[arg(group = "whose")]
    pub names: Vec<String>,
    /// Reset all groups
    #[arg(long, group = "whose")]
    pub all_groups: bool,
    /// If the group does not exist, create it as a share group
    #[arg(long, conflicts_with = "all_groups")]
    pub share: bool,
    /// A topic, optionally with partitions, e.g. orders:0,2; may be repeated
    #[arg(short, long = "topic", group = "what", value_name = "TOPIC[:P,P]")]
    pub topics: Vec<String>,
    /// All topics for which the group has committed offsets, except the repartition topics of Kafka Streams
    #[arg(long, group = "what", conflicts_with = "topics")]
    pub all_topics: bool,
    /// New position: earliest, latest, an offset, last:10, an age (1h), a time (2026-11-24T10:00:00Z), or group:NAME
    #[arg(long, alias = "from", group = "where", value_name = "POSITION")]
    pub to: Option<Position>,
    /// Reset to the earliest offset
    #[arg(long, group = "where")]
    pub to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long, group = "where")]
    pub to_latest: bool,
    /// Keep the committed offset, or use the latest offset if there is none
    #[arg(long, group = "where")]
    pub to_current: bool,
    /// Reset to this offset, or to the nearest valid one
    #[arg(long, group = "where", value_name = "OFFSET")]
    pub to_offset: Option<i64>,
    /// Shift by this number of records (negative: backward), within the valid range
    #[arg(long, group = "where", value_name = "COUNT", allow_negative_numbers = true)]
    pub shift_by: Option<i64>,
    /// Reset to the first record at or after this time, e.g. 2026-11-24T10:00:00.000Z. The default time zone is UTC
    #[arg(long, group = "where", value_name = "TIME")]
    pub to_datetime: Option<String>,
    /// Reset to the first record that is at most this old, e.g. P7D, PT1H30M or 90m
    #[arg(long, group = "where", value_name = "DURATION", value_parser = values::duration_ms)]
    pub by_duration: Option<i64>,
    /// Commit the new offsets
    #[arg(long)]
    pub execute: bool,
    /// Only show the new offsets (the default)
    #[arg(long, conflicts_with = "execute")]
    pub dry_run: bool,
}
