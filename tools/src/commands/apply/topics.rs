//! Compares and changes topics and the settings of groups, with one request for many of them.

use std::collections::BTreeMap;

use admin::claims::Object;
use admin::client::check_code;
use admin::configs::{self, Entity, EntityKind, effects};
use admin::configurations::PLAN_TOPICS_MAX;
use admin::reassignments::additions::Additions;
use admin::{Client, topics};
use protocol::messages::CreatePartitionsRequest;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::incremental_alter_configs_request::AlterableConfig;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::{CollectMap, Str, config};

use super::Differences;
use crate::cluster_file::{ClusterFile, Declared, Fault, Settings, Topic};

/// The metadata records that one request may cause. The controller accepts five times as many.
const RECORDS_PER_REQUEST_MAX: usize = 2000;
/// Counts for a topic that gets the default number of partitions.
const USUAL_PARTITIONS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct TopicChanges {
    /// The line of each topic and group, for errors.
    lines: BTreeMap<(i8, Str), usize>,
    created: Vec<CreatableTopic>,
    grown: Vec<CreatePartitionsTopic>,
    of_topics: Vec<(Str, Vec<AlterableConfig>)>,
    of_groups: Vec<(Str, Vec<AlterableConfig>)>,
}

impl TopicChanges {
    pub(super) async fn new(
        client: &Client,
        file: &ClusterFile,
        found: &mut Differences,
    ) -> Result<TopicChanges, Fault> {
        let mut changes = TopicChanges::default();
        let mut present =
            if file.topics.is_empty() { Vec::new() } else { client.metadata(None).await?.topics };
        present.retain(|it| it.name.as_deref().is_some_and(|name| file.topics.contains_key(name)));
        let additions = Additions::of(client, &present).await;
        let present = present.iter().filter_map(|it| Some((it.name.as_deref()?, it))).collect_map();
        let mut configured = BTreeMap::new();
        for (name, Declared { line, value: topic }) in &file.topics {
            changes.lines.insert((configs::type_of(EntityKind::Topic), name.as_str().into()), *line);
            match present.get(name.as_str()) {
                Some(present) => {
                    changes.compare_size(name, topic, (present, &additions), found)?;
                    configured.insert(name.as_str(), &topic.config);
                }
                None => changes.create(name, topic, found),
            }
        }
        for (name, group) in &file.groups {
            changes.lines.insert((configs::type_of(EntityKind::Group), name.as_str().into()), group.line);
        }
        let groups = file.groups.iter().map(|(name, it)| (name.as_str(), &it.value)).collect_map();
        changes.of_topics = compare_settings(client, EntityKind::Topic, &configured, found).await?;
        changes.of_groups = compare_settings(client, EntityKind::Group, &groups, found).await?;
        changes.note_deletions(client, found).await;
        Ok(changes)
    }

    pub(super) fn creates_any(&self) -> bool {
        !self.created.is_empty()
    }

    fn create(&mut self, name: &str, topic: &Topic, found: &mut Differences) {
        let partitions = topic.partitions.as_ref().map(|it| it.value);
        let replicas = topic.replication_factor.as_ref().map(|it| it.value);
        let settings =
            topic.config.iter().filter_map(|(name, it)| Some((name.as_str(), it.value.as_deref()?)));
        let sizes = [
            partitions.map(|it| format!("partitions={it}")),
            replicas.map(|it| format!("replication_factor={it}")),
        ];
        let details = sizes
            .into_iter()
            .flatten()
            .chain(settings.clone().map(|(name, value)| format!("{name}={value}")));
        found.add("create", &Object::Topic(name.to_owned()), Vec::from_iter(details).join(" "));
        self.created.push(topics::creatable(
            name,
            partitions.unwrap_or(-1),
            replicas.unwrap_or(-1),
            settings,
        ));
    }

    fn compare_size(
        &mut self,
        name: &str,
        topic: &Topic,
        (present, additions): (&MetadataResponseTopic, &Additions),
        found: &mut Differences,
    ) -> Result<(), Fault> {
        let (object, count) = (Object::Topic(name.to_owned()), present.partitions.len() as i32);
        let factors = || present.partitions.iter().map(|it| additions.replication_factor(present, it));
        if let Some(wanted) = &topic.replication_factor
            && !factors().any(|factor| factor == wanted.value as usize)
        {
            let factor = factors().max().unwrap_or(0);
            let advice = format!(
                "change that with `weir partition reassign {name} --replication-factor {}`",
                wanted.value
            );
            return Err(Fault::at(
                wanted.line,
                format!("topic {name} has a replication factor of {factor}; {advice}"),
            ));
        }
        match &topic.partitions {
            Some(wanted) if wanted.value < count => {
                return Err(Fault::at(
                    wanted.line,
                    format!("topic {name} has {count} partitions, and cannot lose any"),
                ));
            }
            Some(wanted) if wanted.value > count => {
                found.add("change", &object, format!("partitions: {count} -> {}", wanted.value));
                let grown =
                    CreatePartitionsTopic { name: name.into(), count: wanted.value, ..Default::default() };
                self.grown.push(CreatePartitionsTopic { assignments: None, ..grown });
            }
            _ => {}
        }
        found.existing.insert(object);
        Ok(())
    }

    async fn note_deletions(&self, client: &Client, found: &mut Differences) {
        let may_delete = |it: &AlterableConfig| effects::OF_TOPICS.contains(&it.name.as_str());
        let mut relevant = self.of_topics.iter().filter(|(_, changes)| changes.iter().any(may_delete));
        for (name, changes) in relevant.by_ref().take(PLAN_TOPICS_MAX).collect::<Vec<_>>() {
            let entity = Entity { kind: EntityKind::Topic, name: name.to_string() };
            let mut notes = Box::pin(effects::of_change(client, &entity, changes)).await;
            // A file is often applied long after its preview.
            if notes.is_empty() && Box::pin(effects::shortens_retention(client, &entity, changes)).await {
                notes.push("will delete records earlier; none exceeds the new limit yet".to_owned());
            }
            for note in notes {
                found.note(&format!("{entity}: {note}"));
            }
        }
        if let others @ 1.. = relevant.count() {
            found.note(&format!("may delete records in {others} further topics, which were not examined"));
        }
    }

    pub(super) async fn carry_out(&self, client: &Client) -> Result<(), Fault> {
        let validate_only = client.is_dry_run;
        let records = |it: &CreatableTopic| {
            1 + it.configs.len() + usize::try_from(it.num_partitions).unwrap_or(USUAL_PARTITIONS_MAX)
        };
        for batch in batches(&self.created, records) {
            let mut request = topics::create_request(client, batch);
            request.validate_only = validate_only;
            for it in client.call(&request).await?.topics {
                self.check(EntityKind::Topic, &it.name, it.error_code, it.error_message.as_ref())?;
            }
        }
        for topics in batches(&self.grown, |it| it.count as usize) {
            let timeout_ms = client.timeout_ms();
            let request = CreatePartitionsRequest { topics, validate_only, timeout_ms, ..Default::default() };
            for it in client.call(&request).await?.results {
                self.check(EntityKind::Topic, &it.name, it.error_code, it.error_message.as_ref())?;
            }
        }
        for (kind, all) in [(EntityKind::Topic, &self.of_topics), (EntityKind::Group, &self.of_groups)] {
            for batch in batches(all, |(_, changes)| changes.len()) {
                let mut request = configs::alter_request(kind, batch);
                request.validate_only = validate_only;
                for it in client.call_controller(&request).await?.responses {
                    self.check(kind, &it.resource_name, it.error_code, it.error_message.as_ref())?;
                }
            }
        }
        Ok(())
    }

    fn check(&self, kind: EntityKind, name: &Str, code: i16, message: Option<&Str>) -> Result<(), Fault> {
        let line = self.lines.get(&(configs::type_of(kind), name.clone())).copied().unwrap_or(0);
        check_code(&format!("{} {name}", configs::word(kind)), code, message)
            .map_err(|why| Fault::at(line, why))
    }
}

fn batches<T: Clone>(all: &[T], records: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut batches, mut room) = (Vec::<Vec<T>>::new(), 0);
    for item in all {
        match batches.last_mut() {
            Some(batch) if records(item) <= room => batch.push(item.clone()),
            _ => {
                batches.push(vec![item.clone()]);
                room = RECORDS_PER_REQUEST_MAX;
            }
        }
        room = room.saturating_sub(records(item));
    }
    batches
}

/// A value that is only inherited differs too, because the default may change.
async fn compare_settings(
    client: &Client,
    kind: EntityKind,
    declared: &BTreeMap<&str, &Settings>,
    found: &mut Differences,
) -> Result<Vec<(Str, Vec<AlterableConfig>)>, Fault> {
    let (definitions, object): (_, fn(String) -> Object) = if kind == EntityKind::Topic {
        (config::topic(), Object::Topic)
    } else {
        (config::group(), Object::Group)
    };
    let names =
        declared.iter().filter(|(_, settings)| !settings.is_empty()).map(|(name, _)| Str::from(*name));
    let mut all = Vec::new();
    for (name, own) in configs::set_on_each(client, kind, names.collect()).await? {
        let mut changes = Vec::new();
        for (key, wanted) in declared.get(name.as_str()).copied().into_iter().flatten() {
            let parsed = |text: &String| Some(definitions.get(key)?.parse(text).ok()?.to_string());
            let present = own.get(key).map(|text| parsed(text).unwrap_or_else(|| text.clone()));
            if present != wanted.value {
                let [from, to] = [&present, &wanted.value].map(|it| it.as_deref().unwrap_or("(default)"));
                found.add("change", &object(name.to_string()), format!("{key}: {from} -> {to}"));
                changes.push(configs::set_or_delete(key, wanted.value.as_deref()));
            }
        }
        all.extend((!changes.is_empty()).then_some((name, changes)));
    }
    Ok(all)
}
