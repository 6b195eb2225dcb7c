//! Limits the memory of all large requests and responses of a node together.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::Bytes;
use host::Clock;
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::RegistryError;

const TOTAL_BYTES: usize = 64 << 20;
/// Smaller bodies are not counted, so large ones cannot block them.
const FREE_BYTES: usize = 64 << 10;
/// JSON's escapes make a request larger than its schema.
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// Many clients read a response only after they have sent the whole request.
const DISCARDED_BYTES_MAX: usize = 128 << 20;
const RECEIVE_WAIT: Duration = Duration::from_secs(30);
const HOLD_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Budget {
        Budget(Arc::new(Semaphore::new(TOTAL_BYTES)))
    }
}

/// Bytes that return to the budget when they are dropped.
struct Counted<T> {
    bytes: T,
    permits: Vec<OwnedSemaphorePermit>,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Counted<T> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

fn busy() -> RegistryError {
    RegistryError::new(503, "The registry of this node has too many large requests; try again")
}

impl Budget {
    pub(super) async fn receive(&self, clock: &Clock, body: Body) -> Result<Bytes, RegistryError> {
        if body.is_end_stream() {
            return Ok(Bytes::new());
        }
        let received = clock.timeout(RECEIVE_WAIT, self.read(body)).await;
        received.map_err(|_| RegistryError::new(408, "The request's body did not arrive in time"))?
    }

    /// Counts bytes when they arrive, so a client cannot reserve memory by announcing a size.
    async fn read(&self, mut body: Body) -> Result<Bytes, RegistryError> {
        let too_large =
            || RegistryError::too_large(format!("the request has more than {REQUEST_BYTES_MAX} bytes"));
        if body.size_hint().lower() > DISCARDED_BYTES_MAX as u64 {
            return Err(too_large());
        }
        let (mut kept, mut size_bytes) = (Ok(Counted { bytes: Vec::new(), permits: Vec::new() }), 0);
        while size_bytes <= DISCARDED_BYTES_MAX
            && let Some(frame) = body.frame().await
        {
            let frame = frame.map_err(|_| RegistryError::bad_request("The request's body is incomplete"))?;
            let data = frame.into_data().unwrap_or_default();
            size_bytes += data.len();
            kept = kept.and_then(|mut kept| {
                if size_bytes > REQUEST_BYTES_MAX {
                    return Err(too_large());
                }
                if size_bytes > FREE_BYTES {
                    let permit =
                        Arc::clone(&self.0).try_acquire_many_owned(data.len() as u32).map_err(|_| busy())?;
                    match kept.permits.first_mut() {
                        Some(first) => first.merge(permit),
                        None => kept.permits.push(permit),
                    }
                }
                kept.bytes.extend_from_slice(&data);
                Ok(kept)
            });
        }
        kept.map(Bytes::from_owner)
    }

    /// Counts a response until it is sent.
    pub(super) async fn hold(&self, clock: &Clock, bytes: Bytes) -> Result<Bytes, RegistryError> {
        if bytes.len() <= FREE_BYTES {
            return Ok(bytes);
        }
        let permit = Arc::clone(&self.0).acquire_many_owned(bytes.len().min(TOTAL_BYTES / 4) as u32);
        let permit = clock.timeout(HOLD_WAIT, permit).await.ok().and_then(Result::ok).ok_or_else(busy)?;
        Ok(Bytes::from_owner(Counted { bytes, permits: vec![permit] }))
    }
}
