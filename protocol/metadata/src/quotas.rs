//! Client quotas, and selection of the quota that applies to a client (Kafka's `ClientQuotaManager`, KIP-546).

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::ClientQuotaRecord;
use protocol::messages::client_quota_record::EntityData;

use crate::Record;

pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";
/// The entity type of topic quotas, which Kafka does not have.
pub const TOPIC: &str = "topic";

/// The subject of a quota: entity types with a name, or None for the type's default. Sorted by type.
pub type Entity = BTreeMap<Str, Option<Str>>;

/// The quotas of one entity by key (`producer_byte_rate`, `consumer_byte_rate`, `request_percentage`, ...).
pub type Limits = BTreeMap<Str, f64>;

/// A quota that applies to a client, and how clients share it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota {
    pub limit: f64,
    /// Each user has a separate quota.
    pub is_of_user: bool,
    /// Each client id has a separate quota.
    pub is_of_client: bool,
}

impl Quota {
    /// The key under which clients share this quota: a user, a client id, or both.
    pub fn account(&self, user: &str, client_id: &str) -> (Option<Str>, Option<Str>) {
        (self.is_of_user.then(|| Str::from(user)), self.is_of_client.then(|| Str::from(client_id)))
    }
}

/// All client quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotas {
    entities: BTreeMap<Entity, Limits>,
    /// For each key, the number of entities of each `form` that set it. Look-ups skip the forms that none has.
    keys: BTreeMap<Str, [usize; FORMS]>,
    /// The number of entities that are topics. Usually there is none, and requests then need no look-up.
    topics: usize,
}

/// How a quota matches one entity type: by name, as the default, or without that type.
type Match<'a> = Option<Option<&'a str>>;

const FORMS: usize = 9;

/// A number below `FORMS` for the ways in which an entity matches users and client ids.
fn form(user: Match<'_>, client: Match<'_>) -> usize {
    let way = |name: Match<'_>| name.map_or(0, |name| 1 + usize::from(name.is_some()));
    3 * way(user) + way(client)
}

impl ClientQuotas {
    pub fn is_empty(&self) -> bool {
        self.entities.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Entity, &Limits)> {
        self.entities.iter()
    }

    /// The quotas set for exactly this entity.
    pub fn of(&self, entity: &Entity) -> Option<&Limits> {
        self.entities.get(entity)
    }

    /// The quota `key` that applies to a client, if any. Kafka's precedence is: (user, client), (user, default client),
    /// (user); (default user, client), (default user, default client), (default user); (client), (default client).
    pub fn find(&self, user: &str, client_id: &str, key: &str) -> Option<Quota> {
        let forms = self.keys.get(key)?;
        let (user, client): (Match<'_>, Match<'_>) = (Some(Some(user)), Some(Some(client_id)));
        let any = Some(None);
        let order = [
            (user, client),
            (user, any),
            (user, None),
            (any, client),
            (any, any),
            (any, None),
            (None, client),
            (None, any),
        ];
        order.into_iter().filter(|(user, client)| forms[form(*user, *client)] > 0).find_map(
            |(user, client)| {
                let limit = self.exact(&[(USER, user), (CLIENT_ID, client)], key)?;
                Some(Quota { limit, is_of_user: user.is_some(), is_of_client: client.is_some() })
            },
        )
    }

    /// The limit `key` of a client.
    #[cfg(test)]
    pub(crate) fn limit(&self, user: &str, client_id: &str, key: &str) -> Option<f64> {
        self.find(user, client_id, key).map(|quota| quota.limit)
    }

    /// Whether some entity has the limit `key`.
    pub fn has_key(&self, key: &str) -> bool {
        self.keys.contains_key(key)
    }

    /// Whether some topic has the limit `key`.
    pub fn limits_topics(&self, key: &str) -> bool {
        self.topics > 0 && self.keys.get(key).is_some_and(|forms| forms[form(None, None)] > 0)
    }

    /// A topic's limit `key` for all clients together: its own value, or else the default for topics.
    pub fn topic_limit(&self, topic: &str, key: &str) -> Option<f64> {
        if !self.limits_topics(key) {
            return None;
        }
        self.exact(&[(TOPIC, Some(Some(topic)))], key).or_else(|| self.exact(&[(TOPIC, Some(None))], key))
    }

    fn exact(&self, parts: &[(&'static str, Match<'_>)], key: &str) -> Option<f64> {
        let entity: Entity = parts
            .iter()
            .filter_map(|(kind, name)| Some((Str::from_static(kind), (*name)?.map(Str::from))))
            .collect();
        self.entities.get(&entity)?.get(key).copied()
    }

    pub(crate) fn apply(&mut self, record: &ClientQuotaRecord) {
        let part = |e: &EntityData| (e.entity_type.detached(), e.entity_name.as_ref().map(Str::detached));
        let entity: Entity = record.entity.iter().map(part).collect();
        let is_topic = usize::from(entity.contains_key(TOPIC));
        let limits = self.entities.entry(entity.clone()).or_insert_with(|| {
            self.topics += is_topic;
            Limits::new()
        });
        let former = if record.remove {
            limits.remove(record.key.as_str())
        } else {
            limits.insert(record.key.detached(), record.value)
        };
        let is_empty = limits.is_empty();
        let name = |kind: &str| entity.get(kind).map(Option::as_deref);
        let form = form(name(USER), name(CLIENT_ID));
        match (former.is_some(), record.remove) {
            (false, false) => self.keys.entry(record.key.detached()).or_default()[form] += 1,
            (true, true) => self.forget_key(&record.key, form),
            _ => {}
        }
        if is_empty {
            self.entities.remove(&entity);
            self.topics -= is_topic;
        }
    }

    fn forget_key(&mut self, key: &str, form: usize) {
        let counts = self.keys.get_mut(key).expect("every key that is set is counted");
        counts[form] -= 1;
        if *counts == [0; FORMS] {
            self.keys.remove(key);
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.entities.iter().flat_map(|(entity, limits)| {
            limits.iter().map(move |(key, value)| {
                let part = |(kind, name): (&Str, &Option<Str>)| EntityData {
                    entity_type: kind.clone(),
                    entity_name: name.clone(),
                    ..EntityData::default()
                };
                Record::from(ClientQuotaRecord {
                    entity: entity.iter().map(part).collect(),
                    key: key.clone(),
                    value: *value,
                    remove: false,
                    ..ClientQuotaRecord::default()
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(user: Match<'_>, client: Match<'_>, value: f64) -> ClientQuotaRecord {
        let part = |(kind, name): (&'static str, Match<'_>)| {
            name.map(|name| EntityData {
                entity_type: Str::from_static(kind),
                entity_name: name.map(Str::from),
                ..EntityData::default()
            })
        };
        ClientQuotaRecord {
            entity: [(USER, user), (CLIENT_ID, client)].into_iter().filter_map(part).collect(),
            key: Str::from_static("producer_byte_rate"),
            value,
            ..ClientQuotaRecord::default()
        }
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let (user, client, any): (Match<'_>, Match<'_>, Match<'_>) =
            (Some(Some("u")), Some(Some("c")), Some(None));
        // From the most specific to the least.
        let order = [
            (user, client),
            (user, any),
            (user, None),
            (any, client),
            (any, any),
            (any, None),
            (None, client),
            (None, any),
        ];
        let mut quotas = ClientQuotas::default();
        for (at, (user, client)) in order.iter().enumerate() {
            quotas.apply(&quota(*user, *client, at as f64));
        }
        for (at, (user, client)) in order.iter().enumerate() {
            assert_eq!(quotas.limit("u", "c", "producer_byte_rate"), Some(at as f64));
            assert_eq!(quotas.limit("u", "c", "consumer_byte_rate"), None);
            quotas.apply(&ClientQuotaRecord { remove: true, ..quota(*user, *client, 0.0) });
        }
        assert!(quotas.is_empty());
        assert_eq!(quotas.limit("u", "c", "producer_byte_rate"), None);
    }
}
