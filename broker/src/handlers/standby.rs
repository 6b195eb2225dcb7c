//! The retriable errors of a cluster of a pair that does not accept writes.
//!
//! Both clusters may have the same broker ids, and clients keep using an open connection to an id although its address
//! has changed. So a cluster that refers its clients closes the connection after these errors.

use metadata::Image;
use metadata::pair::{Pair, Phase};
use protocol::ErrorCode;
use wire::Context;

use crate::broker::Broker;

/// Weir's commands, services and mirrors always mean the cluster that they connect to.
pub(super) fn is_weir(cx: &Context) -> bool {
    cx.software().is_some_and(|software| *software.name == *"weir")
}

pub(super) fn is_referred(cx: &Context, image: &Image) -> bool {
    image.configs.pair().is_some_and(Pair::refers_clients) && !is_weir(cx)
}

/// The leader epochs of a standby can exceed those of the primary, whose metadata a client would then ignore.
pub(super) fn hides_epochs(image: &Image) -> bool {
    image.configs.pair().is_some_and(|pair| !pair.phase.is_primary())
}

/// Closes the connection after its second rejected request. KafkaJS requests metadata on the same connection after an
/// error, and keeps its old metadata if that fails.
pub(super) fn retire_connection(cx: &Context) {
    if is_weir(cx) || *cx.peer().first_rejected.get_or_init(|| cx.correlation_id) != cx.correlation_id {
        cx.disconnect();
    }
}

impl Broker {
    /// Returns `error` to a client that belongs to the other cluster.
    pub fn check_not_referred(&self, cx: &Context, error: ErrorCode) -> Result<(), ErrorCode> {
        if self.metadata.write_switch.is_on() || !is_referred(cx, &self.metadata.current()) {
            return Ok(());
        }
        retire_connection(cx);
        Err(error)
    }

    /// For requests of consumers to partitions. A fail-over may still cut the records.
    pub(super) fn check_reads(&self, cx: &Context) -> Result<(), ErrorCode> {
        self.check_not_referred(cx, ErrorCode::NotLeaderOrFollower)?;
        if self.is_promoting() && !is_weir(cx) { Err(ErrorCode::NotLeaderOrFollower) } else { Ok(()) }
    }

    /// For requests that change a partition.
    pub fn check_writes(&self, cx: &Context) -> Result<(), ErrorCode> {
        self.check_not_referred(cx, ErrorCode::NotLeaderOrFollower)?;
        if self.metadata.write_switch.is_on() { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// For requests that change a group or a transaction.
    pub fn check_coordinates(&self, cx: &Context) -> Result<(), ErrorCode> {
        self.check_not_referred(cx, ErrorCode::NotCoordinator)?;
        if self.metadata.write_switch.is_on() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
    }

    /// Like `check_coordinates`, but `weir mirror failover` moves groups back to the end of a log that it has cut.
    pub fn check_commits(&self, cx: &Context) -> Result<(), ErrorCode> {
        if self.is_promoting() && is_weir(cx) { Ok(()) } else { self.check_coordinates(cx) }
    }

    /// For members of groups. They stay while the primary only pauses.
    pub(super) fn check_members(&self, cx: &Context) -> Result<(), ErrorCode> {
        let is_paused = matches!(self.phase_without_writes(), Some(Phase::Waiting | Phase::Sealed));
        if is_paused { Ok(()) } else { self.check_coordinates(cx) }
    }

    fn is_promoting(&self) -> bool {
        self.phase_without_writes() == Some(Phase::Promoting)
    }

    fn phase_without_writes(&self) -> Option<Phase> {
        if self.metadata.write_switch.is_on() {
            return None;
        }
        self.metadata.current().configs.pair().map(|pair| pair.phase)
    }
}
