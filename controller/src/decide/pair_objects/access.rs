//! The records for the users, ACLs and quotas of a primary. Each function returns None for a change that it cannot read.

use std::collections::BTreeMap;

use metadata::pair::objects::calls::ObjectChange;
use metadata::pair::objects::{VALUE, Verifier, from_json};
use metadata::{Image, Record, acls};
use protocol::Str;
use protocol::messages::client_quota_record::EntityData;
use protocol::messages::{
    ClientQuotaRecord, RemoveAccessControlEntryRecord, RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
};

use crate::decide::Random;

pub(super) fn change_user(image: &Image, change: &ObjectChange) -> Option<Vec<Record>> {
    let mut records = Vec::new();
    for (mechanism, verifier) in &change.fields {
        let name = Str::from(change.key.name.as_str());
        let mechanism: i8 = mechanism.parse().ok()?;
        if let Some(verifier) = verifier {
            let (iterations, salt, stored_key, server_key): Verifier = from_json(verifier)?;
            records.push(Record::from(UserScramCredentialRecord {
                name,
                mechanism,
                iterations,
                salt: salt.into(),
                stored_key: stored_key.into(),
                server_key: server_key.into(),
                ..Default::default()
            }));
        } else if image.scram.get(mechanism, &name).is_some() {
            records.push(Record::from(RemoveUserScramCredentialRecord {
                name,
                mechanism,
                ..Default::default()
            }));
        }
    }
    Some(records)
}

pub(super) fn change_acl(
    image: &Image,
    change: &ObjectChange,
    random: &mut Random<'_>,
) -> Option<Vec<Record>> {
    let acl = change.key.acl()?;
    Some(match change.fields.get(VALUE)? {
        Some(_) if image.acls.contains(&acl) => Vec::new(),
        Some(_) => vec![Record::from(acls::record(random.uuid(), &acl))],
        None => {
            let equal = image.acls.iter().filter(|(_, present)| **present == acl);
            equal
                .map(|(id, _)| Record::from(RemoveAccessControlEntryRecord { id, ..Default::default() }))
                .collect()
        }
    })
}

pub(super) fn change_quota(change: &ObjectChange) -> Option<Vec<Record>> {
    let parts: BTreeMap<String, Option<String>> = from_json(&change.key.name)?;
    let part = |(kind, name): (String, Option<String>)| EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Str::from),
        ..Default::default()
    };
    let entity: Vec<EntityData> = parts.into_iter().map(part).collect();
    let record = |(key, limit): (&String, &Option<String>)| {
        Some(Record::from(ClientQuotaRecord {
            entity: entity.clone(),
            key: Str::from(key.as_str()),
            value: limit.as_deref().unwrap_or("0").parse().ok()?,
            remove: limit.is_none(),
            ..Default::default()
        }))
    };
    change.fields.iter().map(record).collect()
}
