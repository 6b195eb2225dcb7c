//! Which records retention keeps for deliveries (`weir.delivery.retention.hold.ms`). `delivery_offsets.rs` fetches their
//! offsets.
//!
//! **Invariant:** a record counts as undelivered unless an offset was fetched for the current version of the delivery
//! and the current id of the topic. Only a reset lowers an offset, and it changes the version.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use host::Mutex;
use metadata::Image;
use metadata::configs::Configs;
use metadata::deliveries::{Delivery, PENDING, RESET, TOPIC};
use protocol::ids::{Offset, PartitionId};
use protocol::{Str, Uuid};

/// The committed offsets of a delivery.
pub struct Delivered {
    pub version: u64,
    pub topic_id: Uuid,
    pub offsets: BTreeMap<i32, i64>,
}

#[derive(Default)]
pub struct Holds(Mutex<State>);

#[derive(Default)]
struct State {
    /// The source of `by_topic`.
    configs: Arc<Configs>,
    by_topic: BTreeMap<Str, Vec<Delivery>>,
    /// By the name of the delivery.
    delivered: BTreeMap<Str, Delivered>,
}

impl Holds {
    /// The first offset that a delivery still needs. None if the topic has no delivery.
    pub(crate) fn first_undelivered(&self, image: &Image, topic: &str, id: PartitionId) -> Option<Offset> {
        let state = self.state(image);
        let of_delivery = |delivery: &Delivery| {
            let known = state.delivered.get(&delivery.name).filter(|known| {
                known.version == delivery.version()
                    && known.topic_id == id.topic_id
                    && delivery.value(PENDING) != RESET
            });
            Offset(known.and_then(|known| known.offsets.get(&id.partition).copied()).unwrap_or(0))
        };
        state.by_topic.get(topic)?.iter().map(of_delivery).min()
    }

    /// Earlier offsets of other deliveries stay valid, so a failed request does not end retention.
    pub fn update(&self, image: &Image, fetched: impl IntoIterator<Item = (Str, Delivered)>) {
        let mut state = self.state(image);
        state.delivered.extend(fetched);
        state.delivered.retain(|name, _| Delivery::named(image, name).is_some());
    }

    fn state(&self, image: &Image) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        if !Arc::ptr_eq(&state.configs, &image.configs) {
            state.configs = Arc::clone(&image.configs);
            state.by_topic.clear();
            for delivery in Delivery::all(image) {
                state.by_topic.entry(Str::from(delivery.value(TOPIC).trim())).or_default().push(delivery);
            }
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use metadata::deliveries::VERSION;
    use metadata::{Record, ResourceType};
    use protocol::messages::ConfigRecord;

    use super::*;

    fn set(image: &Image, delivery: &str, values: &[(&str, &str)]) -> Image {
        let record = |&(name, value): &(&str, &str)| {
            Record::from(ConfigRecord {
                resource_type: ResourceType::DELIVERY.0,
                resource_name: delivery.into(),
                name: name.into(),
                value: Some(value.into()),
                ..Default::default()
            })
        };
        image.with(&values.iter().map(record).collect::<Vec<_>>())
    }

    fn delivered(name: &str, version: u64, offset: i64) -> [(Str, Delivered); 1] {
        [(name.into(), Delivered { version, topic_id: Uuid(7), offsets: [(0, offset)].into() })]
    }

    fn first(holds: &Holds, image: &Image, topic_id: u128, partition: i32) -> Option<i64> {
        let id = PartitionId { topic_id: Uuid(topic_id), partition };
        holds.first_undelivered(image, "t", id).map(|offset| offset.0)
    }

    #[test]
    fn the_slowest_delivery_of_a_topic_decides() {
        let (holds, image) = (Holds::default(), set(&Image::default(), "other", &[(TOPIC, "u")]));
        assert_eq!(first(&holds, &image, 7, 0), None);
        let image = set(&set(&image, "a", &[(TOPIC, "t")]), "b", &[(TOPIC, "t"), ("paused", "true")]);
        holds.update(&image, delivered("a", 0, 50));
        assert_eq!(first(&holds, &image, 7, 0), Some(0), "the offsets of b are unknown");
        holds.update(&image, delivered("b", 0, 30));
        assert_eq!(first(&holds, &image, 7, 0), Some(30));
        assert_eq!(first(&holds, &image, 7, 1), Some(0), "a new partition");
        assert_eq!(first(&holds, &image, 8, 0), Some(0), "a new topic with this name");
    }

    #[test]
    fn offsets_from_before_the_end_of_a_reset_do_not_count() {
        let (holds, image) = (Holds::default(), set(&Image::default(), "a", &[(TOPIC, "t"), (VERSION, "1")]));
        holds.update(&image, delivered("a", 1, 50));
        let resetting = set(&image, "a", &[(VERSION, "2"), (PENDING, RESET)]);
        holds.update(&resetting, delivered("a", 2, 50));
        assert_eq!(first(&holds, &resetting, 7, 0), Some(0));
        let reset = set(&image, "a", &[(VERSION, "3")]);
        assert_eq!(first(&holds, &reset, 7, 0), Some(0));
        holds.update(&reset, delivered("a", 3, 20));
        assert_eq!(first(&holds, &reset, 7, 0), Some(20));
    }
}
