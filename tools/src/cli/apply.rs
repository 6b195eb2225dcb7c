//! Options of `weir apply` and `weir export`.

use std::path::PathBuf;

use clap::Args;

use super::{RegistryOption, Target};

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// A YAML or JSON file with topics, users, ACLs, quotas, settings of groups, schemas and deliveries; - for
    /// standard input
    pub file: PathBuf,
    #[command(flatten)]
    pub options: ApplyOptions,
    #[command(flatten)]
    pub registry: RegistryOption,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Clone, Copy, Debug, Args)]
pub struct ApplyOptions {
    /// Take over the declared objects that exist already, also from other files. Users, ACLs and quotas are then revoked
    /// when they leave this file
    #[arg(long)]
    pub adopt: bool,
    /// Also remove the DENY ACLs that have left the file
    #[arg(long)]
    pub remove_denials: bool,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    pub registry: RegistryOption,
    #[command(flatten)]
    pub target: Target,
}
