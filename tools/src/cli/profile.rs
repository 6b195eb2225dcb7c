//! Options of `weir profile`.

use clap::{Args, Subcommand};

use super::{RegistryOption, Target, dry_run};

#[derive(Debug, Args)]
pub struct ProfileArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: ProfileCommand,
}

#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// List profiles
    List,
    /// Show the settings of a profile, without its secrets
    Describe {
        /// Name of the profile. Default: the current one
        name: Option<String>,
    },
    /// Save --bootstrap-server, --registry, --timeout and the settings of --command-config under a name
    #[command(arg = dry_run())]
    Create {
        /// Name of the profile: letters, digits, - and _
        name: String,
        /// Replace a profile with this name
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        registry: RegistryOption,
    },
    /// Select the profile for commands that name no cluster
    #[command(arg = dry_run())]
    Use {
        /// Name of the profile
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile
    #[command(arg = dry_run())]
    Delete {
        /// Name of the profile
        name: String,
    },
}
