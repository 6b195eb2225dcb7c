//! Applies a transaction of a service, if what the service has read is still current.

use metadata::documents::{
    DocumentChange, DocumentKind, Fields, LEADER_SELECTOR, Outcome, RACK_SELECTOR, RUN_TIME_SETTINGS,
    TRANSACTION, TopicChange, Transaction, VERSION, is_content,
};
use metadata::{ConfigResource, Record};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::{ErrorCode, Str, bounds, config};

use super::configs::{self, Changes, check_lengths, record};
use super::{Context, Decision, Random, Refusal, partitions};

/// Of each kind except streams, whose topics limit them.
const DOCUMENTS_MAX: usize = 10_000;

pub fn change_documents(
    context: &Context<'_>,
    transaction: &Transaction,
    random: &mut Random<'_>,
) -> Decision<Outcome> {
    let (image, id) = (context.image, transaction.transaction_id.to_string());
    let unchanged = |response| Decision { records: Vec::new(), response };
    let is_repeated = |it: &DocumentChange| {
        image.configs.value(&it.kind.resource(&it.name), TRANSACTION).is_some_and(|last| *last == *id)
    };
    if transaction.documents.iter().any(is_repeated) {
        return unchanged(Outcome::Done(image.end_offset));
    }
    let is_same_topic = |it: &TopicChange| {
        image
            .topics
            .by_name(&it.name)
            .is_some_and(|topic| topic.id.to_string() == it.id && topic.partition_count() == it.partitions)
    };
    if !transaction.topic.iter().all(is_same_topic)
        || transaction.documents.iter().any(|it| it.kind.version(&image.configs, &it.name) != it.version)
    {
        return unchanged(Outcome::Outdated(image.end_offset));
    }
    match records_of(context, transaction, random) {
        Ok(_) if transaction.only_validates => unchanged(Outcome::Done(image.end_offset)),
        Ok(records) => Decision { response: Outcome::Done(image.end_offset + records.len() as i64), records },
        Err(refusal) => unchanged(Outcome::Invalid(refusal.message)),
    }
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

pub(super) fn changes_of(fields: &Fields) -> Changes {
    fields.iter().map(|(name, value)| (Str::from(name.as_str()), value.as_deref().map(Str::from))).collect()
}

fn records_of(
    context: &Context<'_>,
    transaction: &Transaction,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let mut all = transaction.documents.iter().map(|it| &it.fields).chain([&transaction.defaults]);
    if all.any(|fields| fields.values().any(Option::is_some)) && !context.image.features.has_weir_formats_2()
    {
        return Err(invalid(
            "this cannot be stored while the upgrade can be rolled back: first run `weir cluster features set weir.version=2`",
        ));
    }
    let mut records = change_defaults(context, changes_of(&transaction.defaults))?;
    for change in &transaction.documents {
        if change.kind == DocumentKind::Stream
            && transaction.topic.as_ref().is_none_or(|it| it.name != change.name)
        {
            return Err(invalid("a change of a stream must name its topic"));
        }
        records.extend(change_document(context, change, transaction.transaction_id)?);
    }
    let added = transaction.topic.as_ref().map_or(0, |topic| topic.added_partitions.max(0) as usize);
    if records.len() + added > bounds::CONTROLLER_PROPOSAL_RECORDS_MAX {
        return Err(invalid("the change is too large"));
    }
    if let Some(topic) = transaction.topic.as_ref().filter(|_| added > 0) {
        let (name, count) = (Str::from(topic.name.as_str()), topic.partitions + topic.added_partitions);
        let request = CreatePartitionsTopic { name, count, assignments: None, ..Default::default() };
        records.extend(partitions::grow(context, &request, random)?);
    }
    Ok(records)
}

fn change_document(context: &Context<'_>, change: &DocumentChange, id: u64) -> Result<Vec<Record>, Refusal> {
    let (configs, resource) = (&context.image.configs, change.kind.resource(&change.name));
    let mut changes = changes_of(&change.fields);
    changes.retain(|name, _| is_content(name));
    check_lengths(changes.keys().chain(changes.values().flatten()).chain([&resource.name]))?;
    if change.version == 0
        && change.kind != DocumentKind::Stream
        && change.kind.all(configs).count() >= DOCUMENTS_MAX
    {
        return Err(invalid(format!("the cluster already stores {DOCUMENTS_MAX} such objects")));
    }
    let mut present = configs.values(&resource).into_iter().flat_map(|values| values.keys());
    let remains = changes.values().any(Option::is_some)
        || present.any(|name| is_content(name) && !changes.contains_key(name));
    for (name, value) in
        [(VERSION, (context.image.end_offset + 1).to_string()), (TRANSACTION, id.to_string())]
    {
        changes.insert(Str::from_static(name), remains.then(|| Str::from(value)));
    }
    changes.retain(|name, value| configs.value(&resource, name) != value.as_ref());
    Ok(changes.into_iter().map(|(name, value)| record(&resource, &name, value)).collect())
}

fn change_defaults(context: &Context<'_>, changes: Changes) -> Result<Vec<Record>, Refusal> {
    let resource = ConfigResource::cluster_default();
    let (own, dynamic): (Changes, Changes) =
        changes.into_iter().partition(|(name, _)| RUN_TIME_SETTINGS.contains(&name.as_str()));
    let mut records = Vec::new();
    for (name, value) in own {
        if let Some(value) = &value {
            check_run_time_setting(context, &name, value).map_err(invalid)?;
        }
        records.push(record(&resource, &name, value));
    }
    if !dynamic.is_empty() {
        let image = &context.image.with(&records);
        records.extend(configs::alter(&Context { image, ..*context }, &resource, dynamic)?);
    }
    if !records.is_empty() {
        let [after, before] = [&context.image.with(&records), context.image]
            .map(|it| it.configs.values(&resource).cloned().unwrap_or_default());
        super::tiering_configs::check_broker(context, &resource, &after, &before)?;
    }
    Ok(records)
}

fn check_run_time_setting(context: &Context<'_>, name: &str, value: &str) -> Result<(), String> {
    config::server().get(name).expect("Kafka defines it").parse(value).map_err(|error| error.to_string())?;
    let (brokers, number) =
        (context.image.cluster.brokers().count() as i64, value.parse::<i64>().unwrap_or(0));
    match name {
        "replica.selector.class" if !["", LEADER_SELECTOR, RACK_SELECTOR].contains(&value) => {
            Err(format!("{name} must be {LEADER_SELECTOR} or {RACK_SELECTOR}"))
        }
        "default.replication.factor" if !(1..=brokers).contains(&number) => {
            Err(format!("{name} must be from 1 to the number of brokers, which is {brokers}"))
        }
        "num.partitions" if !(1..=bounds::PARTITIONS_PER_REQUEST_MAX).contains(&number) => {
            Err(format!("{name} must be from 1 to {}", bounds::PARTITIONS_PER_REQUEST_MAX))
        }
        "log.retention.hours" | "log.retention.minutes" if number == 0 => {
            Err(format!("{name} must be -1 or at least 1"))
        }
        _ => Ok(()),
    }
}
