//! Options of `weir cluster`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{ClusterRestoreArgs, ClusterSizeArgs, MovePace, Target};

#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the cluster's id, its controller and its brokers
    Describe,
    /// Check controllers, brokers, partitions, disks and services, and fail if the cluster is not healthy
    Health,
    /// Show the leader of the controller quorum and the lag of each replica
    Quorum,
    /// Show finalized and supported feature levels, or set them
    Features {
        #[command(subcommand)]
        command: Option<FeaturesCommand>,
    },
    /// Show the log directories of brokers
    LogDirs {
        /// Only this broker; may be repeated
        #[arg(long = "broker", value_name = "ID")]
        brokers: Vec<i32>,
        /// Show each partition instead of totals
        #[arg(long)]
        partitions: bool,
        /// Only partitions of this topic; may be repeated
        #[arg(short, long = "topic", value_name = "TOPIC", requires = "partitions")]
        topics: Vec<String>,
    },
    /// Repair replicas and racks, and balance disk usage, traffic and leaders (a dry run without --execute)
    Rebalance(RebalanceArgs),
    /// Show what the balancer does and why, what blocks it, and when it will be done
    Balancer,
    /// Keep the balancer from replacing the replicas of brokers that are down on purpose
    Maintenance(super::MaintenanceArgs),
    /// Restart nodes one at a time, waiting until each is safe to stop and then until it is back in sync
    RollingRestart(RollingRestartArgs),
    /// Scale a StatefulSet to the wanted number of brokers, until a signal
    #[command(arg = super::dry_run())]
    Autoscale(super::AutoscaleArgs),
    /// Keep the brokers, volumes and objects of a release as its values say, until a signal. The Helm chart runs this command
    #[command(arg = super::dry_run())]
    Reconcile(super::ReconcileArgs),
    /// Check the values that cannot change, and keep the number of brokers. The Helm chart runs this command
    #[command(arg = super::dry_run())]
    PreUpgrade(super::PreUpgradeArgs),
    /// Drain the brokers that a rollback removes. The Helm chart runs this command
    #[command(arg = super::dry_run())]
    PreRollback(super::PreRollbackArgs),
    /// Begin the maintenance of a broker if a rollout is stopping its pod. The Helm chart runs this command
    #[command(arg = super::dry_run())]
    PreStop(super::PreStopArgs),
    /// Restore the topics, settings and group offsets of another cluster from tiered storage
    Restore(ClusterRestoreArgs),
    /// Estimate the brokers, CPU, memory, storage and cost that a load needs
    Size(Box<ClusterSizeArgs>),
    /// Export the metadata log in Kafka's file format, for `kafka-dump-log --cluster-metadata-decoder`
    ///
    /// Secrets are hidden in the export, and only the owner of the files can read them.
    DumpMetadata {
        /// Output directory; created if it does not exist
        directory: PathBuf,
        /// Address of the active controller. Default: the address that the brokers report
        #[arg(long, value_name = "HOST:PORT")]
        controller: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum FeaturesCommand {
    /// Show finalized and supported feature levels (the default)
    #[command(visible_alias = "describe")]
    List,
    /// Finalize feature levels atomically
    Set {
        /// Feature and level: a number, or a release for metadata.version. Level 0 disables a feature
        #[arg(value_name = "NAME=LEVEL", required = true)]
        levels: Vec<String>,
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct RollingRestartArgs {
    /// Shell command that restarts a node; {id}, {host} and {port} are substituted. Without it, you are prompted to
    /// restart each node
    #[arg(short, long, value_name = "WORDS")]
    pub command: Option<String>,
    /// Restart only this node; may be repeated. Does not affect the order
    #[arg(long = "node", value_name = "ID")]
    pub nodes: Vec<i32>,
    /// Time to wait between nodes, so that clients can reconnect
    #[arg(long, value_name = "DURATION", value_parser = super::values::duration, default_value = "3s")]
    pub pause: std::time::Duration,
    /// Only show the restart order and any problems
    #[arg(long)]
    pub dry_run: bool,
    /// Continue even if partitions with too few replicas fall below min.insync.replicas or lose their leader during a
    /// restart. The command still waits for replicas that are catching up
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RebalanceArgs {
    /// Execute the plan and wait until it completes
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub pace: MovePace,
    #[command(flatten)]
    pub preview: super::DryRunByDefault,
    /// Allowed deviation of a broker from its fair share
    #[arg(long, value_name = "PERCENT", default_value_t = admin::balance::TOLERANCE_PERCENT)]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=100))]
    pub tolerance: u8,
    /// Save the plan to this file, for `weir partition reassign --file` or kafka-reassign-partitions
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
}
