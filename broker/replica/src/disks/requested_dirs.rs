//! The log dirs that operators requested for replicas that do not exist yet (AlterReplicaLogDirs).
//!
//! As in Kafka, they are kept in memory only. The client repeats the request until the replica exists.

use std::collections::BTreeMap;

use host::Mutex;
use protocol::{Uuid, bounds};

type DirsByPartition = BTreeMap<(String, i32), Uuid>;

#[derive(Debug, Default)]
pub struct RequestedDirs(Mutex<DirsByPartition>);

impl RequestedDirs {
    /// The last request for a replica wins. At the limit, another entry is dropped and its replica is placed normally.
    pub fn remember(&self, topic: &str, partition: i32, directory_id: Uuid) {
        let mut all = self.0.lock();
        let key = (topic.to_owned(), partition);
        if all.len() >= bounds::REQUESTED_LOG_DIRS_MAX && !all.contains_key(&key) {
            all.pop_first();
        }
        all.insert(key, directory_id);
    }

    /// Consumes the request, so a later replica of the partition is placed normally.
    pub fn take(&self, topic: &str, partition: i32) -> Option<Uuid> {
        self.0.lock().remove(&(topic.to_owned(), partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_request_applies_once_and_requests_are_limited() {
        let requested = RequestedDirs::default();
        requested.remember("t", 0, Uuid(1));
        requested.remember("t", 0, Uuid(2));
        assert_eq!((requested.take("t", 0), requested.take("t", 0)), (Some(Uuid(2)), None));
        let one_too_many = i32::try_from(bounds::REQUESTED_LOG_DIRS_MAX).expect("it is small");
        (0..=one_too_many).for_each(|index| requested.remember("t", index, Uuid(1)));
        assert_eq!(requested.0.lock().len(), bounds::REQUESTED_LOG_DIRS_MAX);
        assert_eq!(requested.take("t", one_too_many), Some(Uuid(1)), "the newest is kept");
    }
}
