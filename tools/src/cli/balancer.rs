//! Options of `weir cluster maintenance`.

use std::time::Duration;

use clap::Args;

#[derive(Debug, Args)]
pub struct MaintenanceArgs {
    /// Default: all brokers
    #[arg(value_name = "ID")]
    pub brokers: Vec<i32>,
    /// Begin or renew a maintenance that ends after this time, at most 7d
    #[arg(long = "for", value_name = "DURATION", value_parser = admin::units::period, required_unless_present = "end")]
    pub duration: Option<Duration>,
    /// Also end it when the broker has restarted
    #[arg(long)]
    pub until_restart: bool,
    /// End the maintenance now
    #[arg(long, conflicts_with_all = ["duration", "until_restart"])]
    pub end: bool,
    /// Validate the change without applying it
    #[arg(long)]
    pub dry_run: bool,
}
