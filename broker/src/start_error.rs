//! The errors that stop the start of a broker.

use protocol::Str;
use replica::disks::log_dirs;
use security::Unsecured;

/// Why a broker failed to start. The messages are written for the operator.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    LogDirs(#[from] log_dirs::Error),
    #[error("listener {listener} cannot listen on {address}: {source}")]
    Listen { listener: Str, address: String, source: std::io::Error },
    #[error("HTTP cannot listen on {address}: {source}")]
    Http { address: String, source: std::io::Error },
    #[error(transparent)]
    Unsecured(#[from] Unsecured),
    #[error("a broker needs controllers: controller.quorum.voters is empty")]
    NoControllers,
}
