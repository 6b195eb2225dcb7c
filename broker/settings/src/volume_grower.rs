//! The callback through which storage autoscaling enlarges a volume. The `weir` command provides it.

use std::path::PathBuf;
use std::sync::Arc;

use wire::BoxFuture;

/// A request to enlarge a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrowthRequest {
    pub log_dir: PathBuf,
    pub from_bytes: u64,
    pub to_bytes: u64,
}

type Grow = dyn Fn(GrowthRequest) -> BoxFuture<'static, Result<(), wire::BoxError>> + Send + Sync;

/// Enlarges a volume.
#[derive(Clone)]
pub struct VolumeGrower(pub Arc<Grow>);

impl std::fmt::Debug for VolumeGrower {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("VolumeGrower")
    }
}
