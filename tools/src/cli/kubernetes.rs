//! Options of the commands that the chart runs in pods.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::{ApplyOptions, values};

#[derive(Debug, Args)]
pub struct AutoscaleArgs {
    /// The StatefulSet of the brokers, in the namespace of this pod
    #[arg(value_name = "STATEFULSET", value_parser = object_name)]
    pub stateful_set: String,
    /// Fewest brokers of the cluster
    #[arg(long, value_name = "COUNT")]
    pub min: u16,
    /// Most brokers of the cluster
    #[arg(long, value_name = "COUNT")]
    pub max: u16,
    /// Time between checks
    #[arg(long, value_name = "DURATION", value_parser = admin::units::period, default_value = "30s")]
    pub interval: Duration,
}

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    /// The start of the names of the release's objects
    #[arg(value_name = "RELEASE", value_parser = object_name)]
    pub name: String,
    /// Number of controllers
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    pub controllers: u16,
    /// The controllers are also brokers
    #[arg(long)]
    pub combined: bool,
}

impl ReleaseArgs {
    /// The StatefulSet of the nodes that are only brokers.
    pub fn broker_set(&self) -> String {
        format!("{}-broker", self.name)
    }

    pub fn controller_set(&self) -> String {
        format!("{}-{}", self.name, if self.combined { "node" } else { "controller" })
    }
}

#[derive(Debug, Args)]
pub struct ReconcileArgs {
    #[command(flatten)]
    pub release: ReleaseArgs,
    /// Only report the last result of the running loop, and fail unless the wanted state is reached
    #[arg(long)]
    pub status: bool,
    /// Where the loop stores its last result
    #[arg(long, value_name = "FILE", default_value = "/tmp/weir-status")]
    pub status_file: PathBuf,
    /// Fewest brokers of the cluster
    #[arg(long, value_name = "COUNT", required_unless_present = "status")]
    pub min: Option<u16>,
    /// Most brokers of the cluster. Default: --min
    #[arg(long, value_name = "COUNT")]
    pub max: Option<u16>,
    /// With --combined: replace only this many of the other brokers, those with the highest ids
    #[arg(long, value_name = "COUNT")]
    pub canaries: Option<u16>,
    /// Size to which the brokers expand their volumes
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    pub volume_bytes: Option<u64>,
    /// A file for `weir apply`, which is kept applied unless the cluster is a standby
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub apply: ApplyOptions,
    /// Make a new cluster a standby, with this name of the mirror
    #[arg(long, value_name = "NAME", requires = "primary_config")]
    pub standby: Option<String>,
    /// Client properties file for the primary
    #[arg(long, value_name = "FILE")]
    pub primary_config: Option<PathBuf>,
    /// Client properties file with which the primary reaches this cluster
    #[arg(long, value_name = "FILE")]
    pub standby_config: Option<PathBuf>,
    /// JSON file with settings of the mirror, whose values are strings
    #[arg(long, value_name = "FILE")]
    pub standby_settings: Option<PathBuf>,
    /// Time between checks while the wanted state is reached
    #[arg(long, value_name = "DURATION", value_parser = admin::units::period, default_value = "30s")]
    pub interval: Duration,
}

#[derive(Debug, Args)]
pub struct PreUpgradeArgs {
    #[command(flatten)]
    pub release: ReleaseArgs,
    /// The cluster id in the new values
    #[arg(long, value_name = "ID")]
    pub cluster_id: String,
    /// The new StatefulSet of the brokers has no number of pods
    #[arg(long)]
    pub omits_replicas: bool,
}

#[derive(Debug, Args)]
pub struct PreRollbackArgs {
    /// The StatefulSet of the brokers, in the namespace of this pod
    #[arg(value_name = "STATEFULSET", value_parser = object_name)]
    pub stateful_set: String,
    /// Its number of pods after the rollback
    #[arg(long, value_name = "COUNT")]
    pub pods: u16,
}

#[derive(Debug, Args)]
pub struct PreStopArgs {
    /// The StatefulSet of this pod
    #[arg(value_name = "STATEFULSET", value_parser = object_name)]
    pub stateful_set: String,
    /// The broker in this pod
    #[arg(long, value_name = "ID", env = "NODE_ID")]
    pub broker: i32,
    /// The label controller-revision-hash of this pod
    #[arg(long, value_name = "TEXT", env = "POD_REVISION")]
    pub revision: String,
    /// The end of the maintenance, if the broker has not restarted by then
    #[arg(long = "for", value_name = "DURATION", value_parser = values::duration, default_value = "1h")]
    pub duration: Duration,
}

/// The name becomes part of a URL.
pub(crate) fn object_name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with(char::is_alphanumeric)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    is_valid.then(|| text.to_owned()).ok_or("expected a name of letters, digits, dashes and dots")
}
