//! Wakes a librdkafka producer that hangs between AddOffsetsToTxn and TxnOffsetCommit.
//!
//! From 2.10 on, librdkafka may wait for a group coordinator that has restarted, and looks for it again only when
//! one of its connections changes its state. The transaction coordinator therefore closes its connection.
//!
//! **Invariant:** a producer whose TxnOffsetCommit reaches its group coordinator in time keeps its connection, however
//! long its transaction lasts. The group coordinator's request for verification shows the arrival.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::TopicPartition;
use host::{Host, Mutex};
use protocol::{InternalTopic, Str};
use tokio::sync::oneshot;
use wire::Context;

const AFFECTED_FROM: (u32, u32) = (2, 10);
/// A healthy client sends TxnOffsetCommit immediately.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the client names an affected librdkafka. Its wrappers report its version alone, or after their own.
pub fn may_hang(name: &str, version: &str) -> bool {
    let version = match version.rsplit_once("rdkafka-") {
        Some((_, version)) => version,
        None if name == "librdkafka" || name.starts_with("confluent-kafka-") => version,
        None => return false,
    };
    let mut numbers =
        version.trim_start_matches('v').split(['.', '-']).map_while(|it| it.parse::<u32>().ok());
    numbers.next().zip(numbers.next()).is_some_and(|version| version >= AFFECTED_FROM)
}

/// The open transactions of affected producers that have added offsets, by transactional id.
#[derive(Clone)]
pub struct OffsetCommits {
    host: Host,
    watches: Arc<Mutex<BTreeMap<Str, Watch>>>,
}

struct Watch {
    /// The partition of `__consumer_offsets`.
    partition: i32,
    has_arrived: bool,
    /// Dropping it ends the task of this watch.
    task: oneshot::Sender<()>,
}

impl OffsetCommits {
    pub(super) fn new(host: Host) -> OffsetCommits {
        OffsetCommits { host, watches: Arc::default() }
    }

    /// Only the first AddOffsetsToTxn of a transaction counts, because later offsets may need no verification.
    pub fn watch(&self, cx: Context, id: &Str, partition: i32) {
        let id = id.detached();
        let (task, ended) = oneshot::channel();
        {
            let mut watches = self.watches.lock();
            if watches.contains_key(&id) {
                return;
            }
            watches.insert(id.clone(), Watch { partition, has_arrived: false, task });
        }
        let this = self.clone();
        self.host.spawn_isolated("offset commit watch", async move {
            // Cancellation is safe: these futures hold no state.
            tokio::select! {
                biased;
                _ = ended => return,
                () = this.disconnect_if_missing(&cx, &id) => {}
            }
            let mut watches = this.watches.lock();
            if watches.get(&id).is_some_and(|watch| watch.task.is_closed()) {
                watches.remove(&id);
            }
        });
    }

    /// Returns when the connection has ended.
    async fn disconnect_if_missing(&self, cx: &Context, id: &Str) {
        let closed = self.host.clock().timeout(ARRIVAL_TIMEOUT, cx.closed()).await;
        if closed.is_err() && self.watches.lock().get(id).is_some_and(|watch| !watch.has_arrived) {
            logging::info!(
                transactional_id = id.as_str(),
                "closing the connection of a librdkafka producer that has not sent its offsets, so that it looks for \
                 its group coordinator again"
            );
            cx.disconnect();
        }
        cx.closed().await;
    }

    /// A leader has checked whether the transaction contains these partitions.
    pub(super) fn verified(&self, id: &Str, partitions: &[TopicPartition]) {
        for (_, index) in
            partitions.iter().filter(|(topic, _)| *topic == *InternalTopic::ConsumerOffsets.name())
        {
            if let Some(watch) = self.watches.lock().get_mut(id) {
                watch.has_arrived |= watch.partition == *index;
            }
        }
    }

    /// The transaction has ended.
    pub(super) fn forget(&self, id: &Str) {
        self.watches.lock().remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_librdkafka_from_2_10_may_hang() {
        for (name, version, expected) in [
            ("librdkafka", "2.12.2", true),
            ("librdkafka", "v2.10.0-RC1", true),
            ("librdkafka", "2.8.2", false),
            ("librdkafka", "99999999999.1", false),
            ("confluent-kafka-go", "2.11.0", true),
            ("confluent-kafka-python", "2.16.0-rdkafka-2.16.1", true),
            ("confluent-kafka-python", "2.16.0-rdkafka-2.8.0", false),
            ("confluent-kafka-javascript", "1.4.0-librdkafka-2.11.0", true),
            ("apache-kafka-java", "4.4.0", false),
        ] {
            assert_eq!(may_hang(name, version), expected, "{name} {version}");
        }
    }
}
