//! Decides how a revision changes the defaults of all brokers, and which topics that affects.

use std::collections::BTreeMap;

use admin::configs::effects::OF_TOPICS;
use admin::configurations::{PLAN_TOPICS_MAX, Plan, SettingChange};
use metadata::config_layers::{ConfigLayers, TopicConfigs, names_of};
use metadata::documents::Fields;
use metadata::{ConfigResource, Image, Record, ResourceType};
use protocol::config::Configs;
use protocol::messages::ConfigRecord;
use protocol::{InternalTopic, Str};
use serde::{Deserialize, Serialize};

use super::check::Checked;
use crate::error::{Kind, Result};

/// No broker has this id, so no setting of a single broker applies.
const ANY_BROKER: i32 = -1;

/// A default that the applied revision has set.
#[derive(Serialize, Deserialize)]
pub(super) struct Owned {
    value: String,
    /// The default before any revision.
    replaced: Option<String>,
}

pub(super) struct Decision {
    pub(super) plan: Plan,
    pub(super) defaults: Fields,
    pub(super) owned: BTreeMap<String, Owned>,
}

pub(super) fn decide(
    image: &Image,
    server: &Configs,
    mut previous: BTreeMap<String, Owned>,
    checked: Checked,
) -> Result<Decision> {
    if !checked.obstacles.is_empty() {
        return Kind::Invalid.fail(checked.obstacles.join("; "));
    }
    let present =
        |name: &str| image.configs.value(&ConfigResource::cluster_default(), name).map(Str::to_string);
    // An operator has changed the others since.
    previous.retain(|name, owned| present(name).as_ref() == Some(&owned.value));
    let mut defaults = Fields::new();
    let mut owned = BTreeMap::new();
    for (name, value) in checked.settings {
        let replaced = previous.remove(&name).map_or_else(|| present(&name), |it| it.replaced);
        defaults.insert(name.clone(), Some(value.clone()));
        owned.insert(name, Owned { value, replaced });
    }
    defaults.extend(previous.into_iter().map(|(name, it)| (name, it.replaced)));
    defaults.retain(|name, value| present(name) != *value);
    let after = image.with(&defaults.iter().map(record).collect::<Vec<_>>());
    owned.iter().try_for_each(|(name, it)| check_effect(&after, name, &it.value))?;
    let change = |name: &String| SettingChange {
        name: name.clone(),
        before: in_effect(image, server, name),
        after: in_effect(&after, server, name),
    };
    let mut plan =
        Plan { changes: defaults.keys().map(change).collect(), notes: checked.notes, ..Plan::default() };
    plan.token = sigv4::sha256(format!("{:?}", plan.changes).as_bytes());
    add_topics(&mut plan, server, [image, &after]);
    Ok(Decision { plan, defaults, owned })
}

/// The value of the synonym that counts, in the unit of `name` if that is exact.
fn in_effect(image: &Image, server: &Configs, name: &str) -> Option<String> {
    let layers = ConfigLayers::new(image, server, ANY_BROKER);
    let synonyms = names_of(name);
    let all = synonyms.iter().flat_map(|synonym| layers.of(synonym));
    let layer = all.min_by_key(|it| (it.source as i8, synonyms.iter().position(|own| *own == it.name)))?;
    let value = layer.value?;
    let Some(count) = value.trim().parse::<u128>().ok().filter(|_| layer.name != name) else {
        return Some(value);
    };
    Some(match count * unit_ms(&layer.name) {
        ms if ms.is_multiple_of(unit_ms(name)) => (ms / unit_ms(name)).to_string(),
        _ => format!("{value} ({})", layer.name),
    })
}

fn unit_ms(name: &str) -> u128 {
    match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => 1,
    }
}

fn record((name, value): (&String, &Option<String>)) -> Record {
    let name = Str::from(name.as_str());
    let value = value.as_deref().map(Str::from);
    ConfigRecord { resource_type: ResourceType::BROKER.0, name, value, ..Default::default() }.into()
}

fn check_effect(after: &Image, name: &str, value: &str) -> Result<()> {
    let synonyms = names_of(name);
    let is_default = |other: &&&str| after.configs.value(&ConfigResource::cluster_default(), other).is_some();
    if let Some(winner) = synonyms.iter().take_while(|other| **other != name).find(is_default) {
        return Kind::Invalid.fail(format!(
            "{name} would have no effect beside {winner}; remove one from the file, or run `weir config delete broker default {winner}`"
        ));
    }
    for id in after.cluster.brokers().map(|broker| broker.id) {
        let differs = |other: &&&str| {
            after
                .configs
                .value(&ConfigResource::broker(id), other)
                .is_some_and(|it| (**other, it.as_str()) != (name, value))
        };
        if let Some(own) = synonyms.iter().find(differs) {
            return Kind::Invalid.fail(format!(
                "{name} would have no effect on broker {id}; first run `weir config delete broker {id} {own}`"
            ));
        }
    }
    Ok(())
}

fn add_topics(plan: &mut Plan, server: &Configs, images: [&Image; 2]) {
    let changes_of = |topic: &str| -> BTreeMap<String, String> {
        let [before, after] = images.map(|image| TopicConfigs::new(image, server, ANY_BROKER, topic));
        let changed = OF_TOPICS.into_iter().filter(|name| before.value(name) != after.value(name));
        changed.map(|name| (name.to_owned(), after.value(name).to_string())).collect()
    };
    if changes_of("").is_empty() {
        return;
    }
    for topic in images[0].topics.iter().filter(|it| InternalTopic::of(&it.name).is_none()) {
        let inherited = changes_of(&topic.name);
        if !inherited.is_empty() {
            plan.topic_count += 1;
            plan.topics
                .extend((plan.topic_count <= PLAN_TOPICS_MAX).then(|| (topic.name.to_string(), inherited)));
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;
    use protocol::messages::TopicRecord;

    use super::*;
    use crate::store::set;

    fn with(image: &Image, defaults: &Fields) -> Image {
        image.with(&defaults.iter().map(record).collect::<Vec<_>>())
    }

    #[test]
    fn the_old_value_is_that_of_the_synonym_that_counts() {
        for (ms, shown) in [("2592000000", "720"), ("-1", "-1"), ("5", "5 (log.retention.ms)")] {
            let server = Configs::parse(protocol::config::server(), [("log.retention.ms", ms)]).unwrap();
            let file = super::super::check::decide(b"log.retention.hours=168", &BTreeMap::new()).unwrap();
            let change =
                decide(&Image::default(), &server, BTreeMap::new(), file).unwrap().plan.changes.remove(0);
            assert_eq!([change.before.unwrap(), change.after.unwrap()], [shown, "168"]);
        }
    }

    #[test]
    fn a_plan_omits_the_topics_that_a_default_does_not_reach() {
        let server = Configs::new(protocol::config::server());
        let topics = [("t", 7), ("_schemas", 8)].map(|(name, id)| {
            Record::from(TopicRecord { name: name.into(), topic_id: Uuid(id), ..Default::default() })
        });
        let file =
            super::super::check::decide(b"unclean.leader.election.enable=true", &BTreeMap::new()).unwrap();
        let decision = decide(&Image::default().with(&topics), &server, BTreeMap::new(), file).unwrap();
        assert_eq!(decision.plan.topic_count, 1);
    }

    #[test]
    fn a_revision_replaces_only_what_the_previous_one_has_set() {
        let server = Configs::new(protocol::config::server());
        let file = |text: &str| super::super::check::decide(text.as_bytes(), &BTreeMap::new()).unwrap();
        let manual = with(&Image::default(), &[set("log.retention.ms", 7), set("log.roll.ms", 8)].into());
        let first = decide(
            &manual,
            &server,
            BTreeMap::new(),
            file("log.retention.ms=9\nnum.partitions=2\nlog.retention.bytes=5"),
        )
        .unwrap();
        let image = with(&with(&manual, &first.defaults), &[set("log.retention.bytes", 6)].into());
        let second = decide(&image, &server, first.owned, file("")).unwrap();
        assert_eq!(second.defaults, [set("log.retention.ms", 7), ("num.partitions".to_owned(), None)].into());
        assert!(decide(&manual, &server, BTreeMap::new(), file("log.retention.hours=1")).is_err());
    }
}
