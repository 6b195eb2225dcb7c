//! Options of `weir configuration`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{DryRunByDefault, Target, dry_run};

#[derive(Debug, Args)]
pub struct ConfigurationArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: ConfigurationCommand,
}

#[derive(Debug, Subcommand)]
pub enum ConfigurationCommand {
    /// List the stored revisions
    List,
    /// Store a properties file as the next revision of a configuration
    #[command(name = "create", alias = "store", arg = dry_run())]
    Store {
        /// Name of the configuration
        name: String,
        /// Properties file, or `-` for standard input
        file: PathBuf,
        /// What the revision changes
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Print the file of a revision
    #[command(name = "describe", alias = "show")]
    Show {
        /// NAME:NUMBER, or NAME for the latest revision
        revision: String,
    },
    /// Compare two revisions
    Diff {
        /// NAME:NUMBER
        before: String,
        /// NAME:NUMBER, or NAME for the latest revision
        after: String,
    },
    /// Show the effect of a revision on the cluster, or apply it
    Apply {
        /// NAME:NUMBER, or NAME for the latest revision
        revision: String,
        /// Apply it
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Show the effect of the previously applied revision, or return to it
    Rollback {
        /// Apply it
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Show who applied which changes, and when
    History,
    /// Delete a configuration that is not applied, with all its revisions
    #[command(arg = dry_run())]
    Delete {
        /// Name of the configuration
        name: String,
    },
}
