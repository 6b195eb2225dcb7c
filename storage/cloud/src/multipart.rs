//! Uploads a large object in parts. An object that fits into one part takes a single request.

use std::time::Duration;

use bucket::{Parts, StoreError, StoreFuture};
use bytes::Bytes;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};
use tokio::task::JoinSet;

use crate::remote::{Remote, Requests};
use crate::threads::ended;

/// S3 requires at least 5 MiB, and Cloudflare R2 requires that all parts but the last have the same size.
pub(crate) const PART_BYTES: usize = 8 << 20;
/// With the part that is being filled, an upload holds at most 40 MiB.
pub(crate) const SENDING_PARTS_MAX: usize = 4;
const ABORT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Multipart {
    remote: Remote,
    key: String,
    /// The next part.
    pieces: Vec<Bytes>,
    buffered_bytes: usize,
    /// None until the first part is full, and after the upload is complete.
    started: Option<(Box<dyn MultipartUpload>, Requests)>,
    sending: JoinSet<Result<(), StoreError>>,
    /// Stays set if a write fails or is cancelled, so that an object with a gap is never completed.
    is_incomplete: bool,
}

impl Multipart {
    pub(crate) fn new(remote: Remote, key: &str) -> Multipart {
        Multipart {
            remote,
            key: key.to_owned(),
            pieces: Vec::new(),
            buffered_bytes: 0,
            started: None,
            sending: JoinSet::new(),
            is_incomplete: false,
        }
    }

    fn take_part(&mut self) -> PutPayload {
        self.buffered_bytes = 0;
        self.pieces.drain(..).collect()
    }

    async fn wait_until_sending(&mut self, parts_max: usize) -> Result<(), StoreError> {
        while self.sending.len() > parts_max {
            self.sending.join_next().await.expect("the set is not empty").map_err(ended)??;
        }
        Ok(())
    }

    async fn send_part(&mut self) -> Result<(), StoreError> {
        if self.started.is_none() {
            let key = self.key.clone();
            let start = |requests: Requests| async move {
                let upload = requests.client.store.put_multipart(&requests.path(&key)?).await;
                Ok((upload.map_err(requests.explain(&key))?, requests))
            };
            self.started = Some(self.remote.run(start).await?);
        }
        self.wait_until_sending(SENDING_PARTS_MAX - 1).await?;
        let part = self.take_part();
        let (upload, requests) = self.started.as_mut().expect("it was started above");
        let (sent, explain) = (upload.put_part(part), requests.explain(&self.key));
        self.sending.spawn_on(async move { sent.await.map_err(explain) }, self.remote.threads.handle());
        Ok(())
    }

    async fn complete(&mut self, requests: Requests) -> Result<(), StoreError> {
        if self.started.is_none() {
            let (path, part) = (requests.path(&self.key)?, self.take_part());
            return requests
                .client
                .store
                .put(&path, part)
                .await
                .map(drop)
                .map_err(requests.explain(&self.key));
        }
        if self.buffered_bytes > 0 {
            self.send_part().await?;
        }
        self.wait_until_sending(0).await?;
        let (upload, _) = self.started.as_mut().expect("it was started");
        upload.complete().await.map_err(requests.explain(&self.key))?;
        self.started = None;
        Ok(())
    }
}

impl Parts for Multipart {
    fn write(&mut self, mut bytes: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            if std::mem::replace(&mut self.is_incomplete, true) {
                return Err(crate::incomplete(&self.key));
            }
            while !bytes.is_empty() {
                if self.buffered_bytes == PART_BYTES {
                    self.send_part().await?;
                }
                let piece = bytes.split_to(bytes.len().min(PART_BYTES - self.buffered_bytes));
                self.buffered_bytes += piece.len();
                self.pieces.push(piece);
            }
            self.is_incomplete = false;
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> StoreFuture<'static, ()> {
        self.remote.clone().run(|requests| async move {
            if self.is_incomplete {
                return Err(crate::incomplete(&self.key));
            }
            self.complete(requests).await
        })
    }
}

impl Drop for Multipart {
    /// The store bills the parts of an upload until it is aborted.
    fn drop(&mut self) {
        let Some((mut upload, _)) = self.started.take() else { return };
        let mut sending = std::mem::take(&mut self.sending);
        self.remote.threads.handle().spawn(async move {
            sending.shutdown().await;
            let _ = tokio::time::timeout(ABORT_TIMEOUT, upload.abort()).await;
        });
    }
}
