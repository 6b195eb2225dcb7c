//! Options of `weir broker`.

use clap::{Args, Subcommand};

use super::{MovePace, Target};

#[derive(Debug, Args)]
pub struct BrokerArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: BrokerCommand,
}

#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// List registered brokers with their numbers of leaders, replicas and out-of-sync replicas
    List,
    /// Show one broker, its features and its log directories
    Describe {
        /// Broker id
        id: i32,
    },
    /// Unregister brokers that were permanently removed
    #[command(name = "delete", visible_alias = "unregister", arg = super::dry_run())]
    Unregister {
        #[command(flatten)]
        brokers: BrokerIds,
        /// Unregister a broker even if it is alive or still has replicas
        #[arg(long)]
        force: bool,
    },
    /// Cordon brokers and move all their replicas to other brokers (a dry run without --execute)
    Drain(DrainArgs),
    /// Wait until a broker is registered and unfenced, and all its replicas are in sync
    Wait {
        /// Broker id
        id: i32,
    },
}

/// A selection of brokers.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct BrokerIds {
    /// Broker ids
    #[arg(value_name = "ID")]
    pub ids: Vec<i32>,
    /// All brokers with this id or a higher one, if any
    #[arg(long, value_name = "ID")]
    pub all_from: Option<i32>,
}

#[derive(Debug, Args)]
pub struct DrainArgs {
    #[command(flatten)]
    pub brokers: BrokerIds,
    /// Move the replicas and wait until the brokers are empty
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub pace: MovePace,
    #[command(flatten)]
    pub preview: super::DryRunByDefault,
    /// Cancel the moves in progress and remove the cordons of the drain
    #[arg(long, conflicts_with = "execute")]
    pub cancel: bool,
}
