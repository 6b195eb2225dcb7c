//! Stores the end of each closing shard whose partition this broker leads. Every broker does this, so a reshard does not
//! depend on the node that has started it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin::streams::{FIRST_PLAN_FIELD, Shard};
use futures_util::future::join_all;
use metadata::Image;
use metadata::documents::DocumentKind;
use protocol::ids::PartitionId;
use protocol::{CollectMap, Str};
use wire::BoxFuture;
use wire::client::TimeoutGrowth;

use crate::error::{Kind, Result};
use crate::store::Store;
use crate::streams::Stream;

const IDLE_WAIT: Duration = Duration::from_secs(86_400);
/// It doubles after a failure, because it includes a flush with several syncs.
const COMMIT_WAIT: Duration = Duration::from_secs(2);
const DOUBLINGS_MAX: u32 = 4;
const RETRY_WAIT: Duration = Duration::from_millis(200);

fn changing(image: &Image) -> impl Iterator<Item = &Str> {
    DocumentKind::Stream
        .all(&image.configs)
        .filter(|(_, values)| values.contains_key(FIRST_PLAN_FIELD) && image.configs.accepts_writes())
        .map(|(name, _)| name)
}

impl Store {
    /// Until a reshard begins, this task only waits.
    pub fn seal_shards(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(self.watch_reshards())
    }

    async fn watch_reshards(self: Arc<Self>) {
        let (clock, growth) = (self.host.clock(), TimeoutGrowth::default());
        loop {
            let Some(image) = self.wait_for(IDLE_WAIT, &|image| changing(image).next().is_some()).await
            else {
                continue;
            };
            let limit = growth.apply(COMMIT_WAIT, clock.now());
            let seals: Vec<_> = changing(&image).map(|name| self.seal(&image, name, limit)).collect();
            for error in join_all(seals).await.into_iter().filter_map(Result::err) {
                tracing::warn!(error = error.message, "cannot finish the reshard of a stream; retrying");
                growth.timed_out(DOUBLINGS_MAX, clock.now());
                clock.sleep(COMMIT_WAIT).await;
            }
            self.wait_for(RETRY_WAIT, &|newer| !Arc::ptr_eq(&newer.configs, &image.configs)).await;
        }
    }

    /// The replicas have the gates of `image`.
    async fn seal(&self, image: &Image, name: &str, limit: Duration) -> Result<()> {
        let stream = Stream::read(image, name)?;
        let mut measurements = Vec::new();
        for &Shard { number, partition, .. } in stream.map.unsealed() {
            if stream.topic.partition(partition).is_some_and(|it| it.leader == self.node_id) {
                let end = self.broker.durable_end(PartitionId { topic_id: stream.topic.id, partition });
                measurements
                    .push(async move { Some((number, self.host.clock().timeout(limit, end).await.ok()??)) });
            }
        }
        let expected = measurements.len();
        let ends: BTreeMap<i32, i64> = join_all(measurements).await.into_iter().flatten().collect_map();
        if ends.is_empty() {
            return if expected == 0 {
                Ok(())
            } else {
                Kind::Unavailable.fail(format!("the last records of {name} are not committed"))
            };
        }
        self.update(&mut |image| {
            Ok(stream.read_again(image)?.change_map(|map| map.seal(&ends, self.now_ms())))
        })
        .await
    }
}
