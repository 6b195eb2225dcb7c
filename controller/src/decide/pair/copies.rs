//! Turns the topics of a pair into copies, and back.

use metadata::mirrors::{END_FROZEN, TOPIC_END, TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::pair::Pair;
use metadata::pair::calls::Failure;
use metadata::{ConfigResource, Image, Mirror, Record};
use protocol::Str;

use crate::decide::Context;
use crate::decide::configs::record;

fn is_copy(image: &Image, pair: &Pair, topic: &str) -> bool {
    Mirror::of_topic(image, topic).is_some_and(|mirror| mirror.as_str() == pair.mirror)
}

fn copies(image: &Image, pair: &Pair) -> Vec<ConfigResource> {
    let topics = image.topics.iter().filter(|topic| is_copy(image, pair, &topic.name));
    topics.map(|topic| ConfigResource::topic(&topic.name)).collect()
}

/// None if the resource has this value already.
fn set(image: &Image, resource: &ConfigResource, name: &str, value: Option<&str>) -> Option<Record> {
    let is_new = image.configs.value(resource, name).map(Str::as_str) != value;
    is_new.then(|| record(resource, &Str::from(name), value.map(Str::from)))
}

pub(super) fn attach(image: &Image, pair: &Pair) -> Result<Vec<Record>, Failure> {
    let mirror = pair.parse_mirror(image)?;
    let mut records = Vec::new();
    for topic in image.topics.iter().filter(|topic| mirror.pairs_topic(image, &topic.name)) {
        let resource = ConfigResource::topic(&topic.name);
        records.extend(set(image, &resource, TOPIC_SOURCE_ID, Some(&topic.id.to_string())));
        records.extend(set(image, &resource, TOPIC_MIRROR, Some(&pair.mirror)));
        records.extend(set(image, &resource, TOPIC_END, None));
    }
    Ok(records)
}

pub(super) fn freeze(image: &Image, pair: &Pair) -> Vec<Record> {
    copies(image, pair).iter().filter_map(|topic| set(image, topic, TOPIC_END, Some(END_FROZEN))).collect()
}

pub(super) fn release(image: &Image, pair: &Pair) -> Vec<Record> {
    let mut records = Vec::new();
    for topic in copies(image, pair) {
        let names = image.configs.values(&topic).into_iter().flat_map(|values| values.keys());
        let of_mirror = names.filter(|name| name.starts_with(TOPIC_MIRROR));
        records.extend(of_mirror.map(|name| record(&topic, name, None)));
    }
    // A pause would otherwise stop this cluster when it is the standby again.
    records.extend(set(image, &ConfigResource::mirror(&pair.mirror), "paused", None));
    records
}

/// A cluster that is in use must not become a standby, as it would if the user confused the two clusters.
pub(super) fn check_no_own_topics(context: &Context<'_>, pair: &Pair) -> Result<(), Failure> {
    let image = context.image;
    let audit_topic = super::settings::audit_topic(context);
    let mirror = pair.parse_mirror(image)?;
    let of_users =
        image.topics.iter().filter(|it| mirror.pairs_topic(image, &it.name) || !it.name.starts_with('_'));
    for topic in of_users.filter(|topic| topic.name != audit_topic) {
        let source_id = image.configs.value(&ConfigResource::topic(&topic.name), TOPIC_SOURCE_ID);
        let has_source_id = source_id.is_some_and(|id| id.as_str() == topic.id.to_string());
        if !is_copy(image, pair, &topic.name) || !has_source_id {
            return Err(Failure::Refused(format!(
                "cluster {} cannot become a standby, because it has topics of its own, such as {}",
                pair.cluster, topic.name
            )));
        }
    }
    Ok(())
}

/// Such a topic would still grow while the primary is sealed.
pub(super) fn check_no_other_mirror(image: &Image, pair: &Pair) -> Result<(), Failure> {
    let mirror = pair.parse_mirror(image)?;
    for topic in image.topics.iter().filter(|topic| mirror.pairs_topic(image, &topic.name)) {
        let is_other = |name: &&Str| {
            name.as_str() != pair.mirror && image.configs.values(&ConfigResource::mirror(name)).is_some()
        };
        if let Some(other) = Mirror::of_topic(image, &topic.name).filter(is_other) {
            return Err(Failure::Refused(format!(
                "mirror {other} writes topic {} in the primary: cut it over first",
                topic.name
            )));
        }
    }
    Ok(())
}
