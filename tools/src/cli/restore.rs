//! Options of `weir topic restore` and `weir cluster restore`.

use clap::Args;

/// How the command reaches the bucket.
#[derive(Debug, Args)]
pub struct BucketArgs {
    /// Location of the bucket, such as s3://bucket/prefix. Default: the brokers' weir.remote.storage.url.
    /// `weir cluster restore` accepts no other location
    #[arg(long = "bucket", visible_alias = "from", value_name = "URL")]
    pub from: Option<String>,
    /// Address of the object store. Default: the brokers' weir.remote.storage.endpoint
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// File with credentials, as for weir.remote.storage.credentials.file. Default: the environment of this command
    #[arg(long, value_name = "FILE")]
    pub credentials_file: Option<String>,
    /// Allow credentials from the instance metadata service of this machine
    #[arg(long)]
    pub instance_metadata: bool,
}

#[derive(Debug, Args)]
pub struct TopicRestoreArgs {
    /// Name of the deleted topic; with --time, --expired or --set-aside also of an existing one
    #[arg(required_unless_present = "list")]
    pub name: Option<String>,
    /// List the deleted topics that can be restored
    #[arg(long, conflicts_with_all = ["new_name", "id", "configs", "expired", "set_aside", "dry_run"])]
    pub list: bool,
    /// Name of the restored topic. Default: its former name
    #[arg(long = "as", value_name = "NAME")]
    pub new_name: Option<String>,
    /// Topic id of the deleted topic, if several had this name
    #[arg(long)]
    pub id: Option<String>,
    /// A topic config that replaces the former one; may be repeated
    #[arg(short, long = "config", value_name = "NAME=VALUE")]
    pub configs: Vec<String>,
    /// Restore from another cluster in the bucket: its id, or ID/LINEAGE if several had this id
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    pub source: Option<String>,
    /// Also restore the records that retention or delete-records removed within the grace period
    #[arg(long)]
    pub expired: bool,
    /// Restore the records that the topic had at this time: an age such as 1h, or a time such as 2026-11-24T10:00:00Z
    #[arg(long, value_name = "TIME", conflicts_with_all = ["list", "set_aside"])]
    pub time: Option<String>,
    /// Restore only the records that were set aside with this number
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "1", conflicts_with = "expired")]
    pub set_aside: Option<std::num::NonZeroUsize>,
    /// Only check the objects, and show what they would restore
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub bucket: BucketArgs,
}

#[derive(Debug, Args)]
pub struct ClusterRestoreArgs {
    /// The cluster to restore, if the bucket has several: its id, or ID/LINEAGE if several had this id
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    pub source: Option<String>,
    /// Only check the objects, and show what they would restore
    #[arg(long)]
    pub dry_run: bool,
    /// With --dry-run: check the backup of this cluster, and show its latest point in time
    #[arg(long, requires = "dry_run", conflicts_with = "source")]
    pub own: bool,
    /// With --own: fail if the latest point in time is older than this, such as 15m
    #[arg(long, value_name = "DURATION", requires = "own", conflicts_with = "time")]
    #[arg(value_parser = super::values::duration_ms)]
    pub max_age: Option<i64>,
    /// With --dry-run: do not download the records to verify their checksums
    #[arg(long, requires = "dry_run")]
    pub skip_checksums: bool,
    /// Also restore the records that retention or delete-records removed within the grace period
    #[arg(long)]
    pub expired: bool,
    /// Restore one consistent point in time: `latest`, an age such as 1h, or a time such as 2026-11-24T10:00:00Z
    #[arg(long, value_name = "TIME")]
    pub time: Option<String>,
    /// With --time: restore this topic as far as the bucket has it, even if that is earlier; may be repeated
    #[arg(long = "ignore-topic", value_name = "NAME", requires = "time")]
    pub ignored_topics: Vec<String>,
    /// File with the value of weir.remote.backup.key of the lost cluster. Without it, users, access keys and the
    /// secrets of deliveries are not restored
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<std::path::PathBuf>,
    /// Succeed even if a difference between the backup and this cluster puts records, durability or access at risk
    #[arg(long, conflicts_with = "dry_run")]
    pub accept_differences: bool,
    #[command(flatten)]
    pub bucket: BucketArgs,
}
