//! Which records retention keeps for deliveries (`weir.delivery.retention.hold.ms`). `delivery_offsets.rs` fetches their
//! offsets.
//!
//! **Invariant:** a record counts as undelivered unless an offset was fetched for the current version of the delivery
//! and the current id of the topic. A reset changes the version. If a task goes back because its destination has lost
//! records, the hold follows with the next fetch.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use host::Mutex;
use metadata::Image;
use metadata::acls::{self, Authorizer, Requester};
use metadata::configs::Configs;
use metadata::deliveries::{Delivery, OWNER, OWNER_ADDRESS, PENDING, RESET, RESTORED, Selection, group_of};
use protocol::access::{Operation, Principal, Resource};
use protocol::ids::{Offset, PartitionId};
use protocol::{CollectMap, Str};

/// How long after its last change a restored delivery holds records without permissions.
const ACL_WAIT_MS: u64 = 24 * 3_600_000;

/// The committed offsets of a delivery.
pub struct DeliveryOffsets {
    pub version: u64,
    pub offsets: BTreeMap<PartitionId, i64>,
}

/// A delivery with its topics.
pub struct SelectingDelivery {
    pub delivery: Delivery,
    pub selection: Selection,
}

#[derive(Default)]
pub struct Holds(Mutex<HoldState>);

#[derive(Default)]
struct HoldState {
    /// The source of `readers`.
    configs: Arc<Configs>,
    /// By topic. Those with a pattern have the empty name.
    readers: BTreeMap<Str, Vec<Arc<SelectingDelivery>>>,
    /// By the name of the delivery.
    delivered: BTreeMap<Str, DeliveryOffsets>,
}

/// Whether the owner's permissions let a delivery keep the records of a topic.
fn may_hold(image: &Image, authorizer: &Authorizer, delivery: &Delivery, topic: &str, now_ms: i64) -> bool {
    let Some(principal) = &Principal::parse(delivery.value(OWNER)) else { return false };
    let Ok(address) = delivery.value(OWNER_ADDRESS).parse() else { return false };
    let may = |operation: Operation, resource: Resource<'_>| {
        acls::authorize(&image.acls, authorizer, Requester { principal, address }, operation, resource)
    };
    // A restore creates the ACLs last. Until then, the owner cannot even change the delivery.
    let awaits_acls = || {
        !delivery.value(RESTORED).is_empty()
            && now_ms.max(0).unsigned_abs().saturating_sub(delivery.version()) < ACL_WAIT_MS
            && !may(Operation::AlterConfigs, Resource::group(&group_of(&delivery.name)))
    };
    may(Operation::Read, Resource::topic(topic)) || awaits_acls()
}

impl Holds {
    /// The first offset that a delivery still needs. None if the topic has no delivery whose owner may read it.
    pub(crate) fn first_undelivered(
        &self,
        image: &Image,
        authorizer: Option<&Authorizer>,
        topic: &str,
        id: PartitionId,
        now_ms: i64,
    ) -> Option<Offset> {
        let state = self.state(image);
        let of_delivery = |delivery: &Delivery| {
            let known = state
                .delivered
                .get(&delivery.name)
                .filter(|known| known.version == delivery.version() && delivery.value(PENDING) != RESET);
            Offset(known.and_then(|known| known.offsets.get(&id).copied()).unwrap_or(0))
        };
        let readers = [topic, ""].into_iter().filter_map(|name| state.readers.get(name)).flatten();
        readers
            .filter(|it| it.selection.matches(topic))
            .filter(|it| {
                authorizer.is_none_or(|authorizer| may_hold(image, authorizer, &it.delivery, topic, now_ms))
            })
            .map(|it| of_delivery(&it.delivery))
            .min()
    }

    pub fn readers(&self, image: &Image) -> Vec<Arc<SelectingDelivery>> {
        self.state(image).readers.values().flatten().cloned().collect()
    }

    /// Earlier offsets of other deliveries stay valid, so a failed request does not end retention.
    pub fn update(&self, image: &Image, fetched: impl IntoIterator<Item = (Str, DeliveryOffsets)>) {
        let mut state = self.state(image);
        state.delivered.extend(fetched);
        state.delivered.retain(|name, _| Delivery::named(image, name).is_some());
    }

    fn state(&self, image: &Image) -> MutexGuard<'_, HoldState> {
        let mut state = self.0.lock();
        if !Arc::ptr_eq(&state.configs, &image.configs) {
            state.configs = Arc::clone(&image.configs);
            let former = std::mem::take(&mut state.readers).into_values().flatten();
            let mut former: BTreeMap<Str, Arc<SelectingDelivery>> =
                former.map(|it| (it.delivery.name.clone(), it)).collect_map();
            for delivery in Delivery::all(image) {
                let unchanged = former.remove(&delivery.name).filter(|it| it.delivery == delivery);
                let compile =
                    || Some(Arc::new(SelectingDelivery { selection: delivery.selection().ok()?, delivery }));
                if let Some(reader) = unchanged.or_else(compile) {
                    let topic = Str::from(reader.selection.topic().unwrap_or_default());
                    state.readers.entry(topic).or_default().push(reader);
                }
            }
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use metadata::deliveries::{TOPIC, TOPIC_PATTERN, VERSION};
    use metadata::{Record, ResourceType};
    use protocol::Uuid;
    use protocol::messages::ConfigRecord;

    use super::*;

    const FIRST: PartitionId = PartitionId { topic_id: Uuid(7), partition: 0 };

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

    fn delivered(name: &str, version: u64, offset: i64) -> [(Str, DeliveryOffsets); 1] {
        [(name.into(), DeliveryOffsets { version, offsets: [(FIRST, offset)].into() })]
    }

    fn first(holds: &Holds, image: &Image, topic_id: u128, partition: i32) -> Option<i64> {
        let id = PartitionId { topic_id: Uuid(topic_id), partition };
        holds.first_undelivered(image, None, "t", id, 0).map(|offset| offset.0)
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
    fn a_delivery_holds_only_the_topics_that_it_selects_and_its_owner_may_read() {
        let holds = Holds::default();
        let authorizer =
            Authorizer::Standard { super_users: vec!["User:a".into()], allow_if_no_entry: false };
        let is_held = |image: &Image, topic: &str| {
            holds.first_undelivered(image, Some(&authorizer), topic, FIRST, 0).is_some()
        };
        let image =
            set(&Image::default(), "d", &[(TOPIC_PATTERN, "t.*"), (OWNER, "User:a"), (OWNER_ADDRESS, "::1")]);
        assert!(is_held(&image, "t1") && !is_held(&image, "u"));
        let denied = set(&image, "d", &[(OWNER, "User:b")]);
        assert!(!is_held(&denied, "t1"));
        let restored = set(&denied, "d", &[(RESTORED, "before its ACLs")]);
        assert!(is_held(&restored, "t1"));
        assert_eq!(
            holds.first_undelivered(&restored, Some(&authorizer), "t1", FIRST, ACL_WAIT_MS as i64),
            None
        );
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
