//! Stores the objects that a standby has read from its primary.

mod access;
mod protection;
mod topics;

use metadata::documents::{DocumentChange, DocumentKind, Outcome, TopicChange, Transaction};
use metadata::pair::calls::Failure;
use metadata::pair::objects::calls::{Import, Imported, ObjectChange, Origin};
use metadata::pair::objects::{Kind, VALUE, from_json, notes, to_json};
use metadata::pair::{Phase, taken_over};
use metadata::{ConfigResource, Delta, Image, Record, ResourceType};
use protocol::{ErrorCode, Str, bounds};

use super::configs::{self, record};
use super::documents::changes_of;
use super::{Context, Decision, Random, Refusal, change_documents};

pub use protection::check_shared_objects;

/// Makes or refuses each change separately.
pub fn import_objects(
    context: &Context<'_>,
    import: &Import,
    random: &mut Random<'_>,
) -> Decision<Result<Imported, Failure>> {
    if let Err(failure) = check_current(context.image, import) {
        return Decision { records: Vec::new(), response: Err(failure) };
    }
    let mut records = note_records(context.image, import);
    let ends = import.taken_over.iter().map(|(key, end)| (Str::from(key.as_str()), to_json(end)));
    records.extend(ends.map(|(key, end)| record(&taken_over::resource(), &key, Some(end.into()))));
    let mut delta = Delta::new(&context.image.with(&records));
    let mut imported = Imported::default();
    for change in &import.changes {
        match records_of(&Context { image: delta.image(), ..*context }, change, import.now_ms, random) {
            Ok(new)
                if imported.handled > 0
                    && records.len() + new.len() >= bounds::CONTROLLER_PROPOSAL_RECORDS_MAX =>
            {
                break;
            }
            Ok(new) => {
                new.iter().for_each(|record| delta.apply(record));
                records.extend(new);
            }
            Err(refusal) => imported.refused.push((change.key.clone(), refusal.message)),
        }
        imported.handled += 1;
    }
    if let Some(origin) =
        import.origin.filter(|_| !records.is_empty() || notes::is_new_standby(context.image))
    {
        records.push(record(
            &notes::resource(),
            &Str::from_static(notes::ORIGIN),
            Some(to_json(&origin).into()),
        ));
    }
    imported.end_offset = context.image.end_offset + records.len() as i64;
    Decision { records, response: Ok(imported) }
}

/// A delayed request, or a primary with outdated metadata, must not undo a newer change.
fn check_current(image: &Image, import: &Import) -> Result<(), Failure> {
    let pair = image.configs.pair().filter(|pair| pair.promotion == import.standby_promotion);
    let last: Option<Origin> =
        image.configs.value(&notes::resource(), notes::ORIGIN).and_then(|it| from_json(it));
    match (pair.map(|pair| pair.phase), import.origin) {
        (Some(Phase::Standby), origin @ Some(_)) if origin < last => Err(Failure::Unavailable(
            "the metadata of the primary is older than what this standby has copied from it".to_owned(),
        )),
        (Some(Phase::Standby), Some(_)) | (Some(Phase::Promoting), None) => Ok(()),
        (Some(Phase::Standby), None) if last.is_none() => Ok(()),
        _ => Err(Failure::Outdated),
    }
}

fn note_records(image: &Image, import: &Import) -> Vec<Record> {
    let changed = import.notes.iter().filter(|(key, note)| notes::find(image, key) != *note);
    let resource = notes::resource();
    changed
        .map(|(key, note)| {
            record(&resource, &to_json(key).into(), note.as_ref().map(|it| to_json(it).into()))
        })
        .collect()
}

fn refusal(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

fn records_of(
    context: &Context<'_>,
    change: &ObjectChange,
    now_ms: i64,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let name = change.key.name.as_str();
    let unreadable = || refusal("this release cannot store it");
    match change.key.kind {
        Kind::Topic => topics::change(context, change, now_ms, random),
        Kind::User => access::change_user(context.image, change).ok_or_else(unreadable),
        Kind::Acl => access::change_acl(context.image, change, random).ok_or_else(unreadable),
        Kind::Quota => access::change_quota(change).ok_or_else(unreadable),
        Kind::Group => configs::alter(context, &ConfigResource::group(name), changes_of(&change.fields)),
        // It keeps its owner and its version, to which the copied offsets refer.
        Kind::Delivery => {
            let resource = ConfigResource { kind: ResourceType::DELIVERY, name: Str::from(name) };
            let changes = changes_of(&change.fields);
            configs::check_lengths(changes.keys().chain(changes.values().flatten()).chain([&resource.name]))?;
            Ok(changes.into_iter().map(|(name, value)| record(&resource, &name, value)).collect())
        }
        Kind::Default => {
            let defaults = [(name.to_owned(), change.fields.get(VALUE).cloned().flatten())].into();
            transact(context, &Transaction { defaults, ..Transaction::default() }, random)
        }
        Kind::AccessKey => change_document(context, DocumentKind::AccessKey, change, random),
        Kind::ServiceState => change_document(context, DocumentKind::Other, change, random),
        Kind::Stream if topics::is_copy(context.image, name) => {
            change_document(context, DocumentKind::Stream, change, random)
        }
        Kind::Stream if change.fields.values().all(Option::is_none) => Ok(Vec::new()),
        Kind::Stream => Err(refusal("its topic is not copied")),
    }
}

fn change_document(
    context: &Context<'_>,
    kind: DocumentKind,
    change: &ObjectChange,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let name = change.key.name.clone();
    let topic = context.image.topics.by_name(&name).map(|topic| TopicChange {
        name: name.clone(),
        id: topic.id.to_string(),
        partitions: topic.partition_count(),
        added_partitions: 0,
    });
    let version = kind.version(&context.image.configs, &name);
    let documents = vec![DocumentChange { kind, name, version, fields: change.fields.clone() }];
    let transaction =
        Transaction { transaction_id: (random.0)(), documents, topic, ..Transaction::default() };
    transact(context, &transaction, random)
}

fn transact(
    context: &Context<'_>,
    transaction: &Transaction,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let decision = change_documents(context, transaction, random);
    match decision.response {
        Outcome::Invalid(why) => Err(refusal(why)),
        Outcome::Done(_) | Outcome::Outdated(_) => Ok(decision.records),
    }
}
