//! Options of `weir mirror`.

use std::path::PathBuf;
use std::time::Duration;

use admin::mirrors::saved::Status;
use clap::{Args, Subcommand};

use super::{DryRunByDefault, Target, dry_run, values};

#[derive(Debug, Args)]
pub struct MirrorArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: MirrorCommand,
}

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Show what `create` would copy or skip and how long it would take, without changing anything
    Plan(MirrorCreateArgs),
    /// Copy ACLs and quotas from another cluster; safe to repeat
    Access(MirrorAccessArgs),
    /// Start copying topics and groups from another cluster, preserving offsets
    #[command(arg = dry_run())]
    Create(MirrorCreateArgs),
    /// List mirrors with their sources and states
    List,
    /// Show the progress and errors of each mirrored partition, and the estimated time to catch up
    Describe {
        /// Name of the mirror
        name: String,
    },
    /// Pause a mirror
    #[command(arg = dry_run())]
    Pause {
        /// Name of the mirror
        name: String,
    },
    /// Resume a paused mirror
    #[command(arg = dry_run())]
    Resume {
        /// Name of the mirror
        name: String,
    },
    /// Delete a mirror, or end a pair. Its topics remain, and are read-only until you delete their `weir.mirror` config
    #[command(arg = dry_run())]
    Delete {
        /// Name of the mirror
        name: String,
    },
    /// Make mirrored topics writable once writes at the source have stopped. Clients continue at the same offsets
    #[command(arg = dry_run())]
    Cutover(MirrorCutoverArgs),
    /// List the records that a rejoin or a fail-over has saved, and append them to their topics
    Replay(MirrorReplayArgs),
    /// Replicate between any clusters like MirrorMaker 2, using its mm2.properties; runs until stopped
    #[command(arg = dry_run())]
    Run(MirrorRunArgs),
    /// Undo a cutover: copy all newer records back to the source, at the same offsets
    #[command(arg = dry_run())]
    Rollback(MirrorRollbackArgs),
    /// Compare this cluster with the source: the records of mirrored topics, their settings, groups, users and ACLs
    Verify(MirrorVerifyArgs),
    /// Check whether a fail-over to this standby would work now, without changing anything
    Drill {
        /// Name of the mirror
        name: String,
        /// Fail if a fail-over may lose the records of a longer time
        #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = values::duration)]
        max_loss: Duration,
        /// Succeed even if the replicas, the listeners or the effective settings of topics put something at risk
        #[arg(long)]
        accept_differences: bool,
    },
    /// Make this standby the primary of its pair while both clusters run. No record is lost, and idempotent producers
    /// repeat none
    Switchover(MirrorSwitchoverArgs),
    /// Make this standby the primary of its pair because the primary is lost
    Failover(MirrorFailoverArgs),
    /// Make a former primary the standby of its pair, after saving the records that only it has
    Rejoin(MirrorRoleArgs),
}

#[derive(Debug, Args)]
pub struct MirrorCreateArgs {
    /// Name of the mirror. Default: the name of the --from file without its extension
    pub name: Option<String>,
    /// Client properties file for the source cluster: bootstrap.servers, security.protocol, ssl.*, sasl.*
    #[arg(long = "source-config", visible_alias = "from", value_name = "FILE")]
    pub from: PathBuf,
    /// Topics to copy, as a regular expression that matches the whole name; may be repeated
    #[arg(short, long = "topics", required_unless_present = "standby", value_name = "PATTERN")]
    pub topics: Vec<String>,
    /// Topics to exclude even if they match --topics; may be repeated
    #[arg(short = 'x', long = "exclude", value_name = "PATTERN")]
    pub exclude: Vec<String>,
    /// Groups whose offsets are copied, as a regular expression; may be repeated. Default: all except those of console
    /// consumers and Kafka Connect
    #[arg(short, long = "groups", value_name = "PATTERN")]
    pub groups: Vec<String>,
    /// A setting of the mirror, e.g. bytes.per.second.max=50000000; may be repeated. docs/reference/settings.md lists them
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub set: Vec<String>,
    /// Make this cluster the standby of the source, which must be Weir. By default, all topics and groups are copied
    #[arg(long)]
    pub standby: bool,
    /// Client properties file with which the primary reaches this cluster. Default: the --from file with the addresses
    /// of this cluster
    #[arg(long, requires = "standby", value_name = "FILE")]
    pub back: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct MirrorRoleArgs {
    /// Name of the mirror
    pub name: String,
    /// Change the roles
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub preview: DryRunByDefault,
}

#[derive(Debug, Args)]
pub struct MirrorSwitchoverArgs {
    #[command(flatten)]
    pub role: MirrorRoleArgs,
    /// Exchange the roles even if the clusters differ in settings such as the authorizer or the default retention
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct MirrorFailoverArgs {
    #[command(flatten)]
    pub role: MirrorRoleArgs,
    /// Cut the topics to a point at which every transaction is whole. The records after it are saved
    #[arg(long)]
    pub whole_transactions: bool,
    /// Promote this cluster even if the primary responds, partitions have no leader, or it has not rejoined. In a
    /// primary that waits for its partner, end the wait
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct MirrorAccessArgs {
    /// Client properties file for the source cluster. Its user needs DESCRIBE on the cluster, and DESCRIBE_CONFIGS for
    /// quotas
    #[arg(long = "source-config", visible_alias = "from", value_name = "FILE")]
    pub from: PathBuf,
    /// Also delete ACLs and quotas that the source does not have, except ACLs on the cluster resource
    #[arg(long)]
    pub exact: bool,
    /// Only show what would change
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct MirrorVerifyArgs {
    /// Name of the mirror
    pub name: String,
    /// Client properties file for the source cluster
    #[arg(long = "source-config", visible_alias = "from", value_name = "FILE")]
    pub from: PathBuf,
    /// Only this topic; may be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Save progress to this file, and resume from it in the next run
    #[arg(long, value_name = "FILE")]
    pub resume: Option<PathBuf>,
    /// Wait until each copy has the records that its source has now, for at most --timeout
    #[arg(long)]
    pub wait: bool,
    /// Succeed even if a difference between the clusters puts records, durability or access at risk
    #[arg(long)]
    pub accept_differences: bool,
}

#[derive(Debug, Args)]
pub struct MirrorRunArgs {
    /// MirrorMaker 2 configuration file (mm2.properties)
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Run only the flows whose target cluster has one of these aliases
    #[arg(long, num_args = 1.., value_name = "ALIAS")]
    pub clusters: Vec<String>,
    /// Serve Prometheus metrics at this address, with MirrorMaker's metric names
    #[arg(long, value_name = "HOST:PORT")]
    pub metrics: Option<String>,
}

#[derive(Debug, Args)]
pub struct MirrorRollbackArgs {
    /// Name of the mirror
    pub name: String,
    /// Client properties file for the source cluster. Its user needs permission to write
    #[arg(long = "source-config", visible_alias = "from", value_name = "FILE")]
    pub from: PathBuf,
    /// Only this topic; may be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Copy records back until interrupted, without changing this cluster, so that a later rollback is fast. Like a
    /// rollback, it removes the ACLs that `cutover --deny-writes` created at the source
    #[arg(long)]
    pub keep_ready: bool,
}

#[derive(Debug, Args)]
pub struct MirrorCutoverArgs {
    /// Name of the mirror
    pub name: String,
    /// Client properties file for the source cluster
    #[arg(
        long = "source-config",
        visible_alias = "from",
        value_name = "FILE",
        required_unless_present = "source_is_lost"
    )]
    pub from: Option<PathBuf>,
    /// Cut over without the source. Records that were not copied yet are lost
    #[arg(long, conflicts_with = "from")]
    pub source_is_lost: bool,
    /// Only this topic; may be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Deny WRITE on these topics at the source to all users but super users, until a rollback. Producers there get
    /// TOPIC_AUTHORIZATION_FAILED, which most clients do not retry. The user of --from needs ALTER on the source's
    /// cluster. Open transactions on these topics are aborted at the source, and their producers are fenced
    #[arg(long, requires = "from")]
    pub deny_writes: bool,
    /// Time without a write at the source before its producers are considered stopped. Default: 5s, or 1s with
    /// --deny-writes. If the mirror has forward.produce=true, producers that use this cluster need not stop
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    pub still: Option<Duration>,
    /// Do not wait until group offsets are copied
    #[arg(long)]
    pub without_groups: bool,
    /// Succeed even if a difference between the clusters puts records, durability or access at risk
    #[arg(long)]
    pub accept_differences: bool,
}

#[derive(Debug, Args)]
pub struct MirrorReplayArgs {
    /// Name of the mirror
    pub name: String,
    /// Only the records of this topic; may be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Only the records with this status. Default: list all, and replay the committed ones
    #[arg(long, value_name = "STATUS", value_parser = Status::ALL.map(Status::name))]
    pub status: Option<String>,
    /// List each record with its key and value
    #[arg(long, conflicts_with = "execute")]
    pub records: bool,
    /// Append the records. A record is never appended twice
    #[arg(long)]
    pub execute: bool,
    #[command(flatten)]
    pub preview: super::DryRunByDefault,
}
