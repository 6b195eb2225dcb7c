//! What the mirror of a pair copies besides records. It replaces `topics.rs`, `access.rs` and the loop of `groups.rs`.
//!
//! ```text
//!   primary: export.rs ──► standby: objects.rs, on the owner ──► its controller
//!            positions.rs ──►       positions.rs, on each broker ──► its group coordinator
//! ```
//!
//! **Invariant:** only the current primary of the pair is a source.

mod deleted_topics;
mod drill;
mod export;
mod limits;
mod objects;
mod positions;
mod profile;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use metadata::pair::calls::Failure;
use metadata::pair::objects::calls::Reply;
use metadata::pair::objects::{Kind, notes};
use metadata::pair::{Pair, Phase};

pub(crate) use self::objects::Importer;
use super::copying::{Copying, Standby};
use super::error::SyncError;
use super::{MirrorContext, Mirrors};

pub(super) use deleted_topics::expire;

const INTERVAL: Duration = Duration::from_secs(2);
const RETRY_WAIT: Duration = Duration::from_millis(500);

impl Standby {
    /// Like `of_primary`, and starts or stops the fetchers.
    fn accept<T>(&self, copying: &Copying, reply: Reply<T>) -> Result<T, SyncError> {
        let result = of_primary(&copying.context, reply);
        let obstacle = result.as_ref().err().map(Failure::to_string);
        if std::mem::replace(&mut *self.source_obstacle.lock(), obstacle).is_some() != result.is_err() {
            copying.is_stale.notify_one();
        }
        if result.is_err() {
            // The bootstrap name may have led to another cluster.
            copying.source.forget_metadata();
        }
        Ok(result?)
    }
}

fn own_state(context: &MirrorContext) -> Result<Pair, Failure> {
    context.metadata.applied().configs.pair().cloned().ok_or(Failure::Outdated)
}

/// The content of a reply, if it comes from the current primary.
fn of_primary<T>(context: &MirrorContext, reply: Reply<T>) -> Result<T, Failure> {
    let (other, content) = reply?;
    match own_state(context)?.may_copy_from(&other.cluster, &other) {
        true => Ok(content),
        false => Err(Failure::Refused(format!(
            "the source is not the primary of this standby: it is cluster {}, in state {} at promotion {}",
            other.cluster,
            other.phase.name(),
            other.promotion
        ))),
    }
}

/// Runs until it is aborted. Cancellation is safe: the next pass compares everything again.
pub(super) async fn run(copying: Arc<Copying>) {
    let Some(standby) = &copying.standby else { return };
    // New settings could delete records that a rejoin has yet to save.
    if own_state(&copying.context).is_ok_and(|pair| pair.phase == Phase::Standby) {
        join(keep_objects(&copying, standby), keep_positions(&copying, standby)).await;
    }
}

async fn keep_objects(copying: &Copying, standby: &Standby) {
    let context = &copying.context;
    loop {
        let mut result = Ok(());
        if context.owns(&copying.mirror, &context.metadata.applied()) {
            result = Box::pin(objects::copy(copying, standby)).await;
            let missing = notes::missing(&context.metadata.applied()).collect();
            copying.status.record_objects(result.as_ref().err(), missing, context.host.clock().now());
        } else {
            copying.status.forget_objects(context.host.clock().now());
        }
        context.host.clock().sleep(if result.is_ok() { INTERVAL } else { RETRY_WAIT }).await;
    }
}

async fn keep_positions(copying: &Copying, standby: &Standby) {
    if copying.mirror.is_paused {
        return;
    }
    loop {
        let result = Box::pin(positions::copy(copying, standby)).await;
        copying.status.record_positions(result.as_ref().err(), copying.context.host.clock().now());
        copying.context.host.clock().sleep(if result.is_ok() { INTERVAL } else { RETRY_WAIT }).await;
    }
}

impl Mirrors {
    /// Copies the objects and this broker's groups as the primary has them now. Fails if a topic or an offset is missing.
    pub async fn catch_up(&self, mirror: &str) -> Result<(), SyncError> {
        let copying = self.0.lock().get(mirror).and_then(|running| running.copying.upgrade());
        let copying = copying.filter(|it| !it.mirror.is_paused).ok_or(SyncError::NotRunning)?;
        let standby = copying.standby.as_ref().ok_or(SyncError::NotRunning)?;
        Box::pin(objects::copy(&copying, standby)).await?;
        let topic =
            notes::missing(&copying.context.metadata.applied()).find(|(key, _)| key.kind == Kind::Topic);
        if let Some((key, why)) = topic {
            return Err(SyncError::NotStored { what: key.to_string(), why });
        }
        Box::pin(positions::copy(&copying, standby)).await
    }
}
