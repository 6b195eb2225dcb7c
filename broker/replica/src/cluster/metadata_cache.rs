//! This broker's copy of the metadata: the current Image, replaced atomically.
//!
//! ```text
//!   follower --> published image --> replicas updated --> applied image --> waiting responses
//! ```
//!
//! **Invariant:** images only get newer. A request reads one image from start to end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI8, AtomicI64, Ordering};
use std::time::Duration;

use host::{Clock, Instant};
use metadata::acls::Authorizer;
use metadata::{Acls, Configs, DelegationTokens, Image, ScramCredentials, Topic};
use protocol::bounds;
use security::Rate;
use settings::write_switch::WriteSwitch;
use tokio::sync::watch;

use crate::cluster::deleted_topics::DeletedTopics;

#[derive(Debug)]
pub struct MetadataCache {
    published: watch::Sender<Arc<Image>>,
    /// The newest image that was applied to the replicas.
    applied: watch::Sender<Arc<Image>>,
    /// Every request reads this, so it must not need the lock of the image.
    has_request_time_quotas: AtomicBool,
    /// `Configs::restore_pending` as 0 or 1, or -1 if it is not set. Every request reads this too.
    restore_pending: AtomicI8,
    pub write_switch: WriteSwitch,
    confirmed_ms: AtomicI64,
    deleted_topics: DeletedTopics,
    authorizer: Arc<Authorizer>,
}

impl Default for MetadataCache {
    fn default() -> MetadataCache {
        let nothing = Arc::new(Image::default());
        MetadataCache {
            published: watch::Sender::new(Arc::clone(&nothing)),
            applied: watch::Sender::new(nothing),
            has_request_time_quotas: AtomicBool::new(false),
            restore_pending: AtomicI8::new(-1),
            write_switch: WriteSwitch::default(),
            confirmed_ms: AtomicI64::new(0),
            deleted_topics: DeletedTopics::default(),
            authorizer: Arc::default(),
        }
    }
}

impl MetadataCache {
    /// `authorizer` determines how this node evaluates ACLs.
    pub fn new(authorizer: Authorizer) -> MetadataCache {
        MetadataCache { authorizer: Arc::new(authorizer), ..MetadataCache::default() }
    }

    /// None if authorization is disabled.
    pub fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        Some(&self.authorizer).filter(|authorizer| ***authorizer != Authorizer::None)
    }

    pub fn deleted_topics(&self) -> &DeletedTopics {
        &self.deleted_topics
    }

    pub fn current(&self) -> Arc<Image> {
        Arc::clone(&self.published.borrow())
    }

    /// The image that was applied to the replicas. The partitions that it assigns to this broker are open.
    pub fn applied(&self) -> Arc<Image> {
        Arc::clone(&self.applied.borrow())
    }

    /// Whether any client has a `request_percentage` quota.
    pub fn has_request_time_quotas(&self) -> bool {
        self.has_request_time_quotas.load(Ordering::Relaxed)
    }

    /// None if the cluster has no dynamic value.
    pub fn restore_pending(&self) -> Option<bool> {
        Some(self.restore_pending.load(Ordering::Acquire)).filter(|value| *value >= 0).map(|value| value == 1)
    }

    /// Publishes an image. `deleted` lists the topics that were removed since the previous one.
    pub(crate) fn publish<'a>(&self, image: Arc<Image>, deleted: impl Iterator<Item = &'a Topic>) {
        assert!(image.end_offset >= self.current().end_offset, "metadata only gets newer");
        // Do this first, so that a topic is always either in the image or among the deleted topics.
        self.deleted_topics.add(deleted);
        let limits_time = image.client_quotas.has_key(Rate::RequestPercentage.key());
        self.has_request_time_quotas.store(limits_time, Ordering::Relaxed);
        self.write_switch.note_published(&image);
        let pending = image.configs.restore_pending().map_or(-1, i8::from);
        self.published.send_replace(image);
        // Do this last, so that a request that finds the cluster open also finds the restored ACLs.
        self.restore_pending.store(pending, Ordering::Release);
    }

    pub fn set_applied(&self, image: Arc<Image>) {
        self.write_switch.note_applied(&image);
        self.applied.send_replace(image);
    }

    /// The applied image has all changes that were made before this time. A broker that is cut off from the controllers
    /// does not know who leads its partitions since then.
    pub fn confirmed_ms(&self) -> i64 {
        self.confirmed_ms.load(Ordering::Acquire)
    }

    /// Waits until the applied image has all changes that were made before this call. Cancellation is safe.
    pub async fn become_current(&self, clock: &Clock) {
        const CHECK_INTERVAL: Duration = Duration::from_millis(50);
        // The first fetch of metadata may have begun before this call.
        for _ in 0..2 {
            let before_ms = self.confirmed_ms();
            while self.confirmed_ms() == before_ms {
                clock.sleep(CHECK_INTERVAL).await;
            }
        }
    }

    pub fn confirm(&self, time_ms: i64) {
        self.confirmed_ms.store(time_ms, Ordering::Release);
    }

    /// Calls `take` now and after every change of configs or quotas. Never returns; cancellation is safe.
    pub async fn follow_configs(&self, clock: &Clock, take: impl Fn(&Image)) {
        let mut image = self.applied();
        loop {
            take(&image);
            let again = clock.now() + bounds::CLIENT_WAIT_MAX;
            let is_new = |other: &Arc<Image>| {
                !Arc::ptr_eq(&other.configs, &image.configs)
                    || !Arc::ptr_eq(&other.client_quotas, &image.client_quotas)
            };
            self.wait_for(clock, again, is_new).await;
            image = self.applied();
        }
    }

    /// Waits until the applied image satisfies `is_there`. Returns false on a time-out.
    pub async fn wait_for(
        &self,
        clock: &Clock,
        deadline: Instant,
        is_there: impl FnMut(&Arc<Image>) -> bool,
    ) -> bool {
        let mut applied = self.applied.subscribe();
        // Cancellation is safe: waiting consumes nothing.
        let found = clock.timeout_at(deadline, applied.wait_for(is_there)).await;
        matches!(found, Ok(Ok(_)))
    }
}

impl security::Metadata for MetadataCache {
    fn acls(&self) -> Arc<Acls> {
        Arc::clone(&self.published.borrow().acls)
    }

    fn scram(&self) -> Arc<ScramCredentials> {
        Arc::clone(&self.published.borrow().scram)
    }

    fn delegation_tokens(&self) -> Arc<DelegationTokens> {
        Arc::clone(&self.published.borrow().delegation_tokens)
    }

    fn configs(&self) -> Arc<Configs> {
        Arc::clone(&self.published.borrow().configs)
    }
}
