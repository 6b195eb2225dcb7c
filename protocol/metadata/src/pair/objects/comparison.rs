//! Selects what a primary exports, and decides which objects its standby must change.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::{Content, ObjectChange, Services};
use super::notes::{self, Note};
use super::{Fields, Key, Kind, PARTITIONS, REPLICAS, TOPIC_ID};
use crate::{ConfigResource, Image, Mirror, copying, schema_validation};

impl Content {
    /// It has the secrets only if there is no obstacle.
    pub fn of(image: &Image, services: Services, secrets_obstacle: Option<String>) -> Content {
        let ignored =
            notes::all(image).into_iter().filter(|(key, note)| *note != Note::Own && key.kind != Kind::Topic);
        let ignored: BTreeSet<Key> = ignored.map(|(key, _)| key).collect();
        let shared = super::of(image).into_iter().filter(|(key, _)| !ignored.contains(key));
        let (withheld, objects): (Vec<_>, Vec<_>) =
            shared.partition(|(key, fields)| secrets_obstacle.is_some() && key.has_secret(fields));
        let withheld = withheld.into_iter().map(|(key, _)| key).collect();
        let proofs = image.configs.values(&ConfigResource::deleted_topics()).into_iter();
        let deleted_topics = proofs.flat_map(|values| values.keys()).map(ToString::to_string).collect();
        Content { objects, withheld, secrets_obstacle, ignored, deleted_topics, services }
    }
}

/// Additions precede deletions.
fn order(change: &ObjectChange) -> (bool, Kind, Option<(bool, bool)>) {
    let is_deleted = change.fields.values().all(Option::is_none);
    let acl = Some(&change.key).filter(|key| key.kind == Kind::Acl).and_then(Key::acl);
    (is_deleted, change.key.kind, acl.map(|acl| copying::acl_order(&acl, is_deleted)))
}

/// A standby beside the export of its primary.
pub struct Comparison<'a> {
    pub image: &'a Image,
    pub mirror: &'a Mirror,
    pub services: Services,
    pub primary: &'a Content,
}

impl Comparison<'_> {
    /// In the order in which they are stored.
    pub fn changes(&self) -> Vec<ObjectChange> {
        let notes = notes::all(self.image);
        let is_shared = |key: &Key| {
            key.is_wanted_by(self.mirror)
                && notes.get(key) != Some(&Note::Separate)
                && !self.primary.ignored.contains(key)
                && !self.primary.withheld.contains(key)
        };
        let is_copy = |topic: &str| Mirror::of_topic(self.image, topic) == Some(&self.mirror.name);
        let mut local = super::of(self.image);
        local.retain(|key, _| is_shared(key) && (key.kind != Kind::Topic || is_copy(&key.name)));
        let mut changes = Vec::new();
        for (key, wanted) in self.primary.objects.iter().filter(|(key, _)| is_shared(key)) {
            changes.extend(self.change(key, wanted, &local.remove(key).unwrap_or_default()));
        }
        for (key, fields) in local {
            if !(self.keeps_own() && notes.get(&key) == Some(&Note::Own)) {
                changes.push(ObjectChange {
                    key,
                    fields: fields.into_keys().map(|name| (name, None)).collect(),
                });
            }
        }
        changes.sort_by_cached_key(order);
        changes
    }

    /// After its first promotion, a cluster has shared all its objects.
    fn keeps_own(&self) -> bool {
        self.image.configs.pair().is_some_and(|pair| pair.promotion == 1)
    }

    fn change(&self, key: &Key, wanted: &Fields, present: &Fields) -> Option<ObjectChange> {
        let is_topic = key.kind == Kind::Topic;
        // Two brokers can import at once, so the change that replaces a topic must also be able to create it.
        let is_replaced = is_topic && wanted.get(TOPIC_ID) != present.get(TOPIC_ID);
        let mut names: Vec<&str> = match is_replaced {
            true => wanted.keys().chain(present.keys()).map(String::as_str).collect(),
            false => copying::changes(present, wanted, |_| true).map(|(name, _)| name.as_str()).collect(),
        };
        let number = |fields: &Fields| fields.get(PARTITIONS).and_then(|text| text.parse::<i32>().ok());
        names.retain(|name| match *name {
            _ if !is_topic => true,
            TOPIC_ID => true,
            PARTITIONS => number(wanted) > number(present),
            REPLICAS => false,
            _ => (is_replaced || self.mirror.syncs_configs) && self.has_service_for(name),
        });
        if names.is_empty() {
            return None;
        }
        if is_topic {
            names.extend([TOPIC_ID, PARTITIONS, REPLICAS]);
        }
        let fields = names.into_iter().map(|name| (name.to_owned(), wanted.get(name).cloned())).collect();
        Some(ObjectChange { key: key.clone(), fields })
    }

    fn has_service_for(&self, config: &str) -> bool {
        let both = [self.services, self.primary.services];
        if ["remote.", "local.retention.", "weir.remote."].iter().any(|start| config.starts_with(start)) {
            return both.iter().all(|it| it.has_bucket);
        }
        both.iter().all(|it| it.has_registry) || !schema_validation::settings().any(|name| name == config)
    }

    /// The objects that the standby needs but does not get, with the reasons.
    pub fn withheld(&self) -> BTreeMap<Key, String> {
        let why = self.primary.secrets_obstacle.clone().unwrap_or_default();
        let needed =
            self.primary.withheld.iter().filter(|key| notes::find(self.image, key) != Some(Note::Separate));
        needed.map(|key| (key.clone(), why.clone())).collect()
    }

    /// The changes of the notes after an import that left these objects missing.
    pub fn note_changes(&self, missing: &BTreeMap<Key, String>) -> Vec<(Key, Option<Note>)> {
        let present = notes::all(self.image);
        let is_exported =
            |key: &Key| self.primary.objects.binary_search_by(|(other, _)| other.cmp(key)).is_ok();
        let mut wanted = present.clone();
        wanted.retain(|key, note| match note {
            Note::Own => self.keeps_own() && !is_exported(key),
            Note::Separate => true,
            Note::Missing(_) => false,
        });
        wanted.extend(missing.iter().map(|(key, why)| (key.clone(), Note::Missing(why.clone()))));
        let keys: BTreeSet<&Key> = present.keys().chain(wanted.keys()).collect();
        let changed = keys.into_iter().filter(|key| present.get(*key) != wanted.get(*key));
        changed.map(|key| (key.clone(), wanted.get(key).cloned())).collect()
    }
}
