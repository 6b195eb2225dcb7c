//! Selects the broker for a request that any broker can handle.
//!
//! Attempts to connect overlap, so a broker that does not respond delays the next one only briefly.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use host::Clock;

use super::cluster::{ClusterError, ClusterOptions};
use super::connection::CallError;
use super::node::{Node, Session};

/// The next attempt begins after this fraction of the connect time-out.
const ATTEMPTS_PER_TIMEOUT: u32 = 10;

/// Returns the position and the session of the first node that connects. One without a controller is the last choice.
/// `last_error` is that of the previous node.
///
/// Cancellation is safe: the nodes keep their attempts.
pub(super) async fn connect(
    clock: &Clock,
    options: &ClusterOptions,
    nodes: &[Node],
    last_error: Option<CallError>,
) -> Result<(usize, Session), ClusterError> {
    let delay = options.node.connect_timeout / ATTEMPTS_PER_TIMEOUT;
    let mut untried = nodes.iter().enumerate();
    let mut attempts = FuturesUnordered::new();
    let mut best = Err(last_error.map_or(ClusterError::NoBootstrap, ClusterError::Call));
    loop {
        let ended = match untried.next() {
            Some((at, node)) => {
                attempts.push(async move { (at, node.session().await) });
                clock.timeout(delay, attempts.next()).await.ok().flatten()
            }
            None if best.is_ok() || attempts.is_empty() => return best,
            None => attempts.next().await,
        };
        match ended {
            Some((at, Ok(session)))
                if session.api_versions().lacks_controller && !options.prefers_bootstrap =>
            {
                best = best.or(Ok((at, session)));
            }
            Some((at, Ok(session))) => return Ok((at, session)),
            // The error of a broker that has responded explains more.
            Some((_, Err(CallError::Connect { .. })))
                if matches!(best, Err(ClusterError::Call(CallError::Closed { .. }))) => {}
            Some((_, Err(error))) if error.is_retriable() => best = best.or(Err(error.into())),
            Some((_, Err(error))) => return best.or(Err(error.into())),
            None => {}
        }
    }
}
