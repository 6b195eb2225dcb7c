//! Options of `weir transaction`.

use clap::{ArgGroup, Args, Subcommand};

use super::{Target, dry_run, values};

#[derive(Debug, Args)]
pub struct TransactionArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: TransactionCommand,
}

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List transactional ids and their states
    List(TransactionListArgs),
    /// Show the producer, state and partitions of transactional ids
    Describe {
        /// Transactional ids
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Abort the transaction of a transactional id and fence its producer, or abort a hanging transaction
    #[command(visible_alias = "delete", arg = dry_run())]
    Abort(TransactionAbortArgs),
    /// Find open transactions that no coordinator will end
    FindHanging {
        /// A topic, optionally with partitions, e.g. orders:0,2; may be repeated. Default: all topics
        #[arg(short, long = "topic", value_name = "TOPIC[:P,P]")]
        topics: Vec<String>,
        /// Also show the open transactions that are not hanging
        #[arg(long)]
        all: bool,
    },
}

#[derive(Debug, Args)]
pub struct TransactionListArgs {
    /// Only ids in this state (Ongoing, Empty, PrepareCommit, CompleteAbort, ...); may be repeated
    #[arg(long = "state", value_name = "STATE")]
    pub states: Vec<String>,
    /// Only the id with this producer id; may be repeated
    #[arg(long = "producer-id", value_name = "NUMBER")]
    pub producer_ids: Vec<i64>,
    /// Only transactions that have been open for longer than this, e.g. 90s or 15m
    #[arg(long, value_name = "DURATION", value_parser = values::duration_ms, conflicts_with = "states")]
    pub open_for: Option<i64>,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("transaction").required(true).args(["id", "topic"])))]
pub struct TransactionAbortArgs {
    /// Transactional id. Its producer is fenced even if it has no open transaction, and must be restarted
    #[arg(conflicts_with_all = ["partition", "start_offset"])]
    pub id: Option<String>,
    /// Topic of a hanging transaction, as `find-hanging` shows it
    #[arg(short, long, requires_all = ["partition", "start_offset"])]
    pub topic: Option<String>,
    /// Partition of the hanging transaction
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// First offset of the hanging transaction
    #[arg(long, value_name = "OFFSET")]
    pub start_offset: Option<i64>,
}
