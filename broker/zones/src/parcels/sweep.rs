//! Names and deletes the objects of parcels: `<cluster id>/parcels/<slot>/<parcel>`. A slot is ten minutes.
//!
//! An entry deletes its own objects. Every broker also sweeps past slots, for the objects that a crash or a failed request
//! has left. A wrong clock is harmless here: a deletion that comes too early costs one transfer over the network.

use std::sync::Arc;
use std::time::Duration;

use bucket::{Bucket, StoreError};
use metadata::Image;
use metadata::zones::Via;

use super::Parcels;

const SLOT: Duration = Duration::from_secs(600);
const DELETION_INTERVAL: Duration = Duration::from_secs(30);
/// The sweep finds the objects whose keys do not fit.
const OBSOLETE_KEYS_MAX: usize = 50_000;
const KEYS_PER_REQUEST_MAX: usize = 1000;

impl Parcels {
    pub(super) fn slot(&self) -> i64 {
        self.logs.host.clock().wall_ms() / SLOT.as_millis() as i64
    }

    pub(super) fn object_key(&self, slot: i64, parcel: i64) -> String {
        format!("{}/{slot}/{parcel:016x}", self.dir)
    }

    pub(super) fn discard(&self, key: String) {
        let mut state = self.state.lock();
        if state.obsolete.len() < OBSOLETE_KEYS_MAX {
            state.obsolete.push_back(key);
        }
    }

    /// Deletes objects while a topic may use the bucket, and afterwards until none remains.
    pub async fn delete_objects(&self) {
        let Some(bucket) = &self.bucket else { return };
        let metadata = &self.logs.metadata;
        let clock = self.logs.host.clock();
        let is_used = |image: &Arc<Image>| image.configs.has_via() || self.logs.config.via != Via::Network;
        loop {
            let mut has_work = metadata.wait_for(clock, clock.now() + SLOT, is_used).await;
            let mut sweep_at = clock.now();
            while has_work {
                clock.sleep(DELETION_INTERVAL).await;
                self.delete_obsolete().await;
                if clock.now() >= sweep_at
                    && let Ok(is_empty) = self.sweep(bucket).await
                {
                    sweep_at = clock.now() + SLOT;
                    has_work =
                        !is_empty || is_used(&metadata.current()) || !self.state.lock().obsolete.is_empty();
                }
            }
        }
    }

    /// Cancellation and failures are safe: the sweep finds what remains.
    pub(super) async fn delete_obsolete(&self) {
        let keys = Vec::from(std::mem::take(&mut self.state.lock().obsolete));
        if let Some(bucket) = &self.bucket {
            drop(self.delete(bucket, &keys).await);
        }
    }

    /// Returns whether there was no object.
    async fn sweep(&self, bucket: &Bucket) -> Result<bool, StoreError> {
        self.metrics.lists.inc();
        let slots = bucket.list_dirs(&self.dir).await?;
        for slot in &slots {
            if slot.parse::<i64>().is_ok_and(|slot| slot.abs_diff(self.slot()) > 1) {
                self.metrics.lists.inc();
                let objects = bucket.list(&format!("{}/{slot}", self.dir)).await?;
                let keys: Vec<String> = objects.into_iter().map(|object| object.key).collect();
                self.delete(bucket, &keys).await?;
            }
        }
        Ok(slots.is_empty())
    }

    async fn delete(&self, bucket: &Bucket, keys: &[String]) -> Result<(), StoreError> {
        for keys in keys.chunks(KEYS_PER_REQUEST_MAX) {
            self.metrics.deletes.inc();
            bucket.delete(keys).await.inspect_err(|error| {
                self.metrics.delete_errors.inc();
                logging::warn!(%error, "cannot delete replicated objects from the bucket; they cost storage until that works");
            })?;
        }
        Ok(())
    }
}
