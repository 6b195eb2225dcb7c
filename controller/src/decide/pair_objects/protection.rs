//! Refuses a change of a shared object outside the primary, where it would be acknowledged and then undone.

use metadata::deletions;
use metadata::mirrors::TOPIC_SOURCE_ID;
use metadata::pair::Phase;
use metadata::pair::objects::{Key, Kind, notes};
use metadata::{Acl, Image, Record, ResourceType};
use protocol::{ErrorCode, Uuid};

use super::topics::is_copy;
use crate::decide::Refusal;

/// Checks the records of any decision. Imports and the steps of a pair pass, because they change its resources.
pub fn check_shared_objects(image: &Image, records: &[Record]) -> Result<(), Refusal> {
    let Some(pair) = image.configs.pair() else { return Ok(()) };
    let code = match pair.phase {
        Phase::Sealed => ErrorCode::RequestTimedOut,
        Phase::Standby | Phase::Deposed | Phase::Rejoining => ErrorCode::PolicyViolation,
        _ => return Ok(()),
    };
    let is_step =
        |record: &Record| matches!(record, Record::Config(it) if it.resource_type == ResourceType::PAIR.0);
    let recovered: Vec<Key> = records.iter().filter_map(|record| recovered_topic(image, record)).collect();
    let keys = records.iter().filter_map(|record| key_of(image, record));
    let keys = keys.filter(|key| pair.phase != Phase::Standby || !recovered.contains(key));
    let mut keys = keys.filter(|key| !is_local(image, pair.phase, key)).peekable();
    if keys.peek().is_none() || records.iter().any(is_step) {
        return Ok(());
    }
    let Ok(mirror) = pair.parse_mirror(image) else { return Ok(()) };
    let Some(key) = keys.find(|key| key.is_wanted_by(&mirror)) else { return Ok(()) };
    let state = pair.phase.name();
    Err(Refusal::new(
        code,
        format!("{key} can be changed only at the primary of the pair; this cluster is in state {state}"),
    ))
}

/// A new topic that names a kept one or a copy as its source is created for the deleted or purged records of that topic.
fn recovered_topic(image: &Image, record: &Record) -> Option<Key> {
    let Record::Config(config) = record else { return None };
    let source = config.value.as_ref().filter(|_| config.name == *TOPIC_SOURCE_ID)?.parse().ok()?;
    let is_new = image.topics.id(&config.resource_name).is_none();
    let is_known = deletions::is_kept(image, source) || image.topics.by_id(source).is_some();
    (is_new && is_known).then(|| Key::new(Kind::Topic, &config.resource_name))
}

fn is_local(image: &Image, phase: Phase, key: &Key) -> bool {
    match (phase, key.kind) {
        _ if key.is_deleted_in(image) => true,
        (Phase::Sealed, _) => false,
        (Phase::Standby, Kind::Topic) => image.topics.id(&key.name).is_some() && !is_copy(image, &key.name),
        (_, Kind::Topic) => false,
        // Deployments set the same passwords in both clusters.
        (_, Kind::User) => true,
        _ => notes::is_new_standby(image) || notes::find(image, key).is_some(),
    }
}

fn key_of(image: &Image, record: &Record) -> Option<Key> {
    let topic = |id: Uuid| image.topics.by_id(id).map(|topic| Key::new(Kind::Topic, &topic.name));
    match record {
        Record::Topic(it) => Some(Key::new(Kind::Topic, &it.name)),
        // For an existing partition, this record raises the leader epoch.
        Record::Partition(it) if image.topics.partition(it.topic_id, it.partition_id).is_none() => {
            topic(it.topic_id)
        }
        Record::RemoveTopic(it) => topic(it.topic_id),
        Record::Config(it) => Key::of_config(ResourceType(it.resource_type), &it.resource_name, &it.name),
        Record::UserScramCredential(it) => Some(Key::new(Kind::User, &it.name)),
        Record::RemoveUserScramCredential(it) => Some(Key::new(Kind::User, &it.name)),
        Record::ClientQuota(it) => {
            Some(Key::of_quota(it.entity.iter().map(|part| (&part.entity_type, &part.entity_name))))
        }
        Record::AccessControlEntry(it) => Some(Key::of_acl(&Acl::of_record(it))),
        Record::RemoveAccessControlEntry(it) => image.acls.get(it.id).map(Key::of_acl),
        _ => None,
    }
}
