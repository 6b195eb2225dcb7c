//! Options of the commands that the chart runs in pods.

use std::time::Duration;

use clap::Args;

use super::values;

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
fn object_name(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with(char::is_alphanumeric)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    is_valid.then(|| text.to_owned()).ok_or("expected a name of letters, digits, dashes and dots")
}
