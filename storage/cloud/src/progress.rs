//! Detects a request that has stalled. A transfer may take any time as long as its bytes move.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use host::Mutex;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use object_store::client::{HttpError, HttpRequestBody};
use tokio::time::{Instant, Sleep};

use crate::failure::Cause;

/// The HTTP client takes the next frame when it has written earlier ones, so small frames show the progress.
const FRAME_BYTES_MAX: usize = 128 << 10;

/// When a request last moved.
#[derive(Clone)]
pub(crate) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    pub(crate) fn start() -> Progress {
        Progress(Arc::new(Mutex::new(Instant::now())))
    }

    fn record(&self) {
        *self.0.lock_anyway() = Instant::now();
    }

    fn last(&self) -> Instant {
        *self.0.lock_anyway()
    }

    /// Runs the request until it has not moved for `limit`.
    pub(crate) async fn watch<F: Future>(&self, limit: Duration, request: F) -> Result<F::Output, Cause> {
        let mut request = pin!(request);
        loop {
            let last = self.last();
            match tokio::time::timeout_at(last + limit, &mut request).await {
                Ok(response) => return Ok(response),
                Err(_) if self.last() == last => return Err(Cause::Stalled(limit)),
                Err(_) => {}
            }
        }
    }
}

/// The body of a request. It records its progress.
pub(crate) struct Sending {
    body: HttpRequestBody,
    /// The rest of the current frame of `body`.
    rest: Bytes,
    progress: Progress,
}

impl Sending {
    pub(crate) fn new(body: HttpRequestBody, progress: Progress) -> Sending {
        Sending { body, rest: Bytes::new(), progress }
    }
}

impl Body for Sending {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        self.progress.record();
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }
        let length = self.rest.len().min(FRAME_BYTES_MAX);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.body.size_hint().lower() + self.rest.len() as u64)
    }
}

/// The body of a response. It fails if no byte arrives for `limit`.
pub(crate) struct Receiving {
    body: Incoming,
    limit: Duration,
    stall: Pin<Box<Sleep>>,
}

impl Receiving {
    pub(crate) fn new(body: Incoming, limit: Duration) -> Receiving {
        Receiving { body, limit, stall: Box::pin(tokio::time::sleep(limit)) }
    }
}

impl Body for Receiving {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        let limit = self.limit;
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.stall.as_mut().reset(Instant::now() + limit);
            return Poll::Ready(frame.map(|frame| frame.map_err(|e| Cause::of(&e))));
        }
        self.stall.as_mut().poll(cx).map(|()| Some(Err(Cause::Stalled(limit))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_times_out_only_without_progress() {
        let (limit, progress) = (Duration::from_millis(5), Progress::start());
        let (mut body, mut sent_bytes) = (Sending::new(vec![7_u8; 1 << 20].into(), progress.clone()), 0);
        // It never wakes itself, so it takes a frame only when the limit has passed.
        let slow_link = std::future::poll_fn(|cx| match ready!(Pin::new(&mut body).poll_frame(cx)) {
            Some(frame) => {
                sent_bytes += frame.unwrap().into_data().unwrap().len();
                Poll::Pending
            }
            None => Poll::Ready(()),
        });
        progress.watch(limit, slow_link).await.unwrap();
        assert_eq!(sent_bytes, 1 << 20);
        assert!(matches!(progress.watch(limit, std::future::pending::<()>()).await, Err(Cause::Stalled(_))));
    }
}
