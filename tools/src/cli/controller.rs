//! Options of `weir controller`.

use clap::{Args, Subcommand};

use super::{DryRunByDefault, ServerArgs, Target, dry_run};

#[derive(Debug, Args)]
pub struct ControllerArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: ControllerCommand,
}

#[derive(Debug, Subcommand)]
pub enum ControllerCommand {
    /// List the controllers: voters and observers
    List,
    /// Show the role, the address and the lag of a controller
    Describe {
        /// Node id of the controller. Default: all
        #[arg(value_name = "NODE_ID")]
        id: Option<i32>,
    },
    /// Promote an observing controller to a voter
    #[command(name = "create", alias = "add", arg = dry_run())]
    Add {
        /// Node id of the controller
        #[arg(value_name = "NODE_ID")]
        id: i32,
        /// Directory id, as shown by `weir storage info`. Default: that of the observer with this node id
        #[arg(long, value_name = "UUID")]
        directory_id: Option<String>,
        /// Address of the controller listener. Default: the address that the observer reports
        #[arg(long, value_name = "HOST:PORT")]
        address: Option<String>,
        /// Do not wait until the change is committed
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove a voter. If the controller is running, it becomes an observer
    #[command(name = "delete", alias = "remove", arg = dry_run())]
    Remove {
        /// Node id of the controller
        #[arg(value_name = "NODE_ID")]
        id: i32,
        /// Directory id. Default: that of the voter with this node id
        #[arg(long, value_name = "UUID")]
        directory_id: Option<String>,
    },
    /// Make a stopped controller the only voter, after a majority of the voters has lost its disks
    ForceQuorum {
        #[command(flatten)]
        server: ServerArgs,
        /// Change the quorum. Without it, the command only shows what may be lost
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Delete the registration of a controller that has been removed and stopped
    #[command(arg = dry_run())]
    Unregister {
        /// Node id of the controller
        #[arg(value_name = "NODE_ID")]
        id: i32,
    },
}
