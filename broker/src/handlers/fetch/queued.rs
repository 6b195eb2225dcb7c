//! Serves a follower that keeps several fetches waiting here, so that records and commits need not wait for a fetch.
//!
//! **Invariant:** a fetch updates the session when it arrives. Only the oldest one reads, with the newest offsets.

use futures_util::future::OptionFuture;
use host::Instant;
use metrics::Held;
use protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::oneshot;
use wire::Reply;

use super::Fetch;
use super::response::refused_all;
use super::session::name_of;

impl Fetch {
    pub(super) fn respond_in_turn(
        mut self,
        mut request: FetchRequest,
        deadline: Instant,
        previous: Option<oneshot::Receiver<()>>,
        turn: oneshot::Sender<()>,
    ) -> Reply<FetchResponse> {
        // The session has them.
        (request.topics, request.forgotten_topics_data) = Default::default();
        Reply::later(async move {
            let _turn = turn;
            let _held = Held::new(&self.broker.metrics.waiting.fetch);
            _ = OptionFuture::from(previous).await;
            loop {
                self.image = self.broker.metadata.current();
                self.refused = Vec::new();
                let mut requested = self.session.resume(|id| name_of(&self.image, id));
                if request.fetches_in_flight == 0 {
                    requested.iter_mut().for_each(|partition| partition.sent = None);
                }
                let mut set = match self.read_set(&request, requested) {
                    Ok(set) => set,
                    Err(error) => return refused_all(&request, self.cx.version, error),
                };
                set.read_all(&self).await;
                let Some(successor) = self.session.successor() else { continue };
                // Cancellation is safe: the next round reads the same partitions.
                tokio::select! {
                    biased;
                    _ = successor => {}
                    () = set.wait(&self, self.broker.host.clock(), deadline) => {}
                }
                if self.session.is_newest() {
                    return self.response(set);
                }
            }
        })
    }
}
