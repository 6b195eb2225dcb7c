//! `weir cluster restore`: rebuilds the settings, topics, group offsets and deliveries of a cluster from its backup.

use std::collections::{BTreeMap, BTreeSet};

use admin::Remarks;
use admin::client::Client;
use admin::configs::{self, Entity, EntityKind};
use admin::service::{self, RestoreDefault};
use admin::wait_limit::WaitLimit;
use metadata::documents::RUN_TIME_SETTINGS;
use protocol::calendar::in_utc;
use tiered::Layout;
use tiered::backup::{
    Access, Backup, BackupKey, BackupKeys, ClusterState, Coverage, PURGING, SavedTopic, Settings, has_backup,
    is_in_bucket,
};
use tiered::restore::{self, ClusterSource, Plan, Receipt, SavedGroups, Selection, Source, TopicDir};

use super::comparison::Expected;
use super::topics::{self, Restored, Wanted};
use super::{
    Destination, URL, access, admission, comparison, deliveries, described, documents, groups, is_restored,
    point, report, source, to_message, users,
};
use crate::cli::ClusterRestoreArgs;
use crate::output::Output;

/// Kafka's `ConfigSource` of a cluster-wide dynamic setting, and of a group's setting.
const DYNAMIC_SOURCES: [i8; 2] = [3, 8];

/// The backup to restore.
struct Content {
    layout: Layout,
    lineage: String,
    backup: Backup<ClusterState>,
    groups: SavedGroups,
    selection: Selection,
    /// It is the backup of the running cluster, which is only checked.
    is_own: bool,
    /// How far the brokers had copied each log, by topic id and partition.
    coverages: BTreeMap<(String, i32), Coverage>,
    /// With `--time`: the point, and the plans of the partitions by topic id.
    point: Option<(i64, BTreeMap<String, Vec<Plan>>)>,
}

const COUNTED: [&str; 5] = ["groups", "acls", "quotas", "users", "deliveries"];

pub(crate) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: ClusterRestoreArgs,
) -> Result<Output, String> {
    let destination = Destination::open(client, wait_limit, &args.bucket).await?;
    let mut remarks = Remarks::default();
    let content = Content::read(&destination, &args, &mut remarks).await?;
    let Content { backup, lineage, groups: saved, .. } = &content;
    let access = backup.state.access.clone().unwrap_or_default();
    let key = args.key_file.as_deref().map(|path| users::read_key(path, lineage)).transpose()?;
    let saved_users = users::decrypt(&access, key.as_ref(), &mut remarks)?;
    let keys = documents::decrypt_keys(&backup.state.access_keys, key.as_ref(), &mut remarks)?;
    let defaults = broker_defaults(&backup.state, key.as_ref(), &mut remarks);
    let time_ms = content.point.as_ref().map(|(time_ms, _)| *time_ms);
    let definitions =
        deliveries::prepare(&backup.state.deliveries, key.as_ref(), saved, time_ms, &mut remarks)?;
    let wanted = backup.state.topics.iter().map(|it| content.wanted(it)).collect::<Result<Vec<_>, _>>()?;

    let (results, group_count, delivery_count);
    let mut user_count = users::count(&saved_users);
    if args.dry_run {
        results = topics::preview(&destination, &wanted, (!content.is_own, !args.skip_checksums)).await;
        (group_count, delivery_count) = (saved.groups.len(), definitions.len());
        content.check_access(client, &access, &mut remarks).await;
        remarks.note("this is a dry run; nothing was changed");
    } else {
        let is_closed = admission::close(&destination, &mut remarks).await;
        // The defaults come first: retention must not delete restored records under other ones.
        let mut required = Remarks::default();
        restore_settings(client, &backup.state, &defaults, is_closed, &mut required).await;
        // So do deliveries, which hold back retention. A reset, however, needs the topics.
        let (later, first): (Vec<_>, Vec<_>) = definitions.iter().partition(|it| it.awaits_reset());
        let created = deliveries::create(client, &first, &mut remarks).await;
        results = topics::run(&destination, &wanted).await;
        documents::restore(client, (&backup.state, &keys), (&wanted, &results), &mut remarks).await;
        let mut offsets = saved.groups.clone();
        deliveries::renew_offsets(client, &mut offsets, &definitions, &wanted, &results);
        let restored = (&wanted[..], &results[..]);
        group_count = groups::restore(&destination, &offsets, restored, is_closed, &mut required).await;
        delivery_count = created + deliveries::create(client, &later, &mut remarks).await;
        if let Err(why) = users::restore(client, &saved_users, &mut remarks).await {
            remarks.failure(format!("users were not restored: {why}"));
            user_count = 0;
        }
        // ACLs and quotas come last, because they may also apply to this command.
        access::restore(client, &access, &mut required).await;
        let (state, incomplete) = (&backup.state, content.incomplete_topics(&wanted, &results));
        let expected =
            Expected { state, topics: restored, groups: &offsets, users: &saved_users, incomplete };
        comparison::check(&destination, &expected, args.accept_differences, &mut required).await;
        let has_topics = results.iter().all(Result::is_ok);
        admission::finish(&destination, is_closed, (required, has_topics), &mut remarks).await;
    }
    content.note_losses(&destination, (&wanted, &results), args.dry_run, &mut remarks).await;
    let until = report::until(results.iter().flatten().flat_map(|topic| &topic.receipts));
    let mut facts = content.origin();
    facts.push(("restored_until", time_ms.map_or(until, |time_ms| in_utc(time_ms).into())));
    let counts = [group_count, access.acls.len(), access.quotas.len(), user_count, delivery_count];
    facts.extend(COUNTED.into_iter().zip(counts.map(Into::into)));
    if content.is_own && time_ms.is_none() {
        facts.push(("latest_point", point::check_latest(&destination, lineage, &args, &mut remarks).await?));
    }
    let mut output = Output::about("topics", facts, report::COLUMNS).only_in_json(2);
    output.remarks = remarks;
    report::add(&mut output, &destination, &wanted, &results);
    output.note(content.what_is_missing());
    Ok(output)
}

impl Content {
    fn origin(&self) -> Vec<(&'static str, serde_json::Value)> {
        vec![
            ("source", self.backup.state.cluster_id.as_str().into()),
            ("lineage", self.lineage.as_str().into()),
            ("settings_saved", in_utc(self.backup.written_ms).into()),
        ]
    }

    /// The running cluster has its ACLs already.
    async fn check_access(&self, client: &Client, access: &Access, remarks: &mut Remarks) {
        if !self.is_own {
            access::check(client, access, remarks).await;
        }
    }

    fn what_is_missing(&self) -> &'static str {
        match self.backup.state.access {
            Some(_) => "a backup has no delegation tokens, mirrors, secrets or settings of single brokers",
            None => "a backup has no users, ACLs, quotas, mirrors, secrets or settings of single brokers",
        }
    }

    async fn read(
        destination: &Destination,
        args: &ClusterRestoreArgs,
        remarks: &mut Remarks,
    ) -> Result<Content, String> {
        let query = point::query(args, destination.client.host.clock().wall_ms())?;
        let own_url = destination.settings.get(URL).ok_or_else(|| {
            format!(
                "cannot read {URL} from a broker; this needs the permission DescribeConfigs on the cluster"
            )
        })?;
        let from = args.bucket.from.as_deref();
        if from.is_some_and(|from| from.trim_end_matches('/') != own_url.trim_end_matches('/')) {
            return Err(format!(
                "this cluster uses {own_url}, and a restore copies only within one location: set {URL} to the value \
                 of --from and restart the nodes"
            ));
        }
        let (ClusterSource { layout, lineage, backup, substitute }, is_own) =
            source::select(destination, args, own_url).await?;
        if is_own {
            remarks.note("this is the backup of the running cluster");
        }
        if let Some(what) = substitute {
            let key = BackupKeys::new(&layout, &lineage).cluster();
            report::flaw(
                remarks,
                args.dry_run,
                format!("the object {key} is missing or damaged; a restore uses {what}"),
            );
        }
        // A running source continues to commit. Its offsets are read first, so that they are not ahead of the records.
        let keys = BackupKeys::new(&layout, &lineage);
        let topics = backup.as_ref().map_or(&[][..], |backup| &backup.state.topics);
        let groups =
            restore::group_offsets(&destination.bucket, &layout, &keys, topics).await.map_err(to_message)?;
        let coverages = restore::last_coverages(&destination.bucket, &keys).await.map_err(to_message)?;
        let selection = if args.expired { Selection::Expired } else { Selection::Live };
        let Some(mut query) = query else {
            return Ok(Content {
                backup: backup.map_err(to_message)?,
                groups,
                selection,
                is_own,
                coverages,
                layout,
                lineage,
                point: None,
            });
        };
        let newest = backup.as_ref().ok().map(|newest| &newest.state);
        if query.time_ms == i64::MAX {
            query.time_ms = point::begun(destination, &layout, newest).await?.unwrap_or(i64::MAX);
        }
        let found =
            point::find(&destination.bucket, (&layout, &lineage), &query, args.dry_run, remarks).await?;
        point::note_omissions(&found, &query, (newest, &groups), remarks);
        let groups = SavedGroups { groups: found.groups, ..SavedGroups::default() };
        Ok(Content {
            backup: found.backup,
            groups,
            selection,
            is_own,
            coverages,
            layout,
            lineage,
            point: Some((found.time_ms, found.plans)),
        })
    }

    fn wanted(&self, topic: &SavedTopic) -> Result<Wanted, String> {
        let id = topic
            .id
            .parse()
            .map_err(|error| format!("the backup of topic {} is damaged: {error}", topic.name))?;
        let (dir, selection) = (TopicDir { layout: self.layout.clone(), id }, self.selection);
        let mut configs = topic.configs.clone();
        topics::lift_retention(&mut configs, selection);
        let time_ms = self.point.as_ref().map(|(time_ms, _)| *time_ms);
        Ok(Wanted {
            name: topic.name.clone(),
            source: Source { dir, selection, time_ms, is_compacted: has_backup(&configs) },
            plans: self.point.as_ref().and_then(|(_, plans)| plans.get(&topic.id).cloned()),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs,
            inherited: self.backup.state.topic_defaults.clone(),
            waits_for_objects: false,
        })
    }

    /// Names what does not come back.
    async fn note_losses(
        &self,
        destination: &Destination,
        (wanted, results): (&[Wanted], &[Result<Restored, String>]),
        is_dry_run: bool,
        remarks: &mut Remarks,
    ) {
        for error in &self.groups.errors {
            remarks.failure(format!("some group offsets are missing: {error}"));
        }
        for (_, text) in self.lost_ends(wanted, results) {
            report::flaw(remarks, is_dry_run, text);
        }
        if self.point.is_none() && !self.is_own {
            self.note_inconsistencies(wanted, results, remarks);
        }
        groups::note_removed_records(&self.groups.groups, wanted, results, remarks);
        self.note_other_topics(destination, remarks).await;
    }

    /// A point in time needs all its objects, unless the user ignores their topic.
    fn incomplete_topics<'a>(
        &self,
        wanted: &'a [Wanted],
        results: &[Result<Restored, String>],
    ) -> BTreeSet<&'a str> {
        let has_gap = |restored: &Restored| restored.receipts.iter().any(|it| !it.gaps.is_empty());
        let with_gaps = wanted
            .iter()
            .zip(results)
            .filter(|(_, it)| self.point.is_none() && it.as_ref().is_ok_and(has_gap));
        let without_ends = self.lost_ends(wanted, results).into_iter().map(|(name, _)| name);
        with_gaps.map(|(topic, _)| topic.name.as_str()).chain(without_ends).collect()
    }

    /// Returns topics, with what they lack. A partition without any object looks like one that never had records, except
    /// in the progress of the brokers. The same holds for the records of the newest bundle.
    fn lost_ends<'a>(
        &self,
        wanted: &'a [Wanted],
        results: &[Result<Restored, String>],
    ) -> Vec<(&'a str, String)> {
        let mut lost = Vec::new();
        let is_checked = |topic: &Wanted| self.point.is_none() && topic.is_in_bucket();
        for (topic, restored) in wanted.iter().zip(results).filter(|(topic, _)| is_checked(topic)) {
            let receipts = restored.iter().flat_map(|restored| &restored.receipts).zip(0..);
            for (receipt, partition) in receipts.filter(|(receipt, _)| receipt.gaps.is_empty()) {
                let (name, from) = (&topic.name, receipt.source_end.unwrap_or(i64::MAX));
                let text = match self.coverage(topic, partition).map(|it| it.end_offset) {
                    Some(end @ 1..) if receipt.end_offset == 0 => format!(
                        "all objects of partition {partition} of {name} are missing; it was copied up to offset {end}"
                    ),
                    Some(end) if from < end && !receipt.has_set_aside => format!(
                        "the objects of offsets {} of partition {partition} of {name} are missing",
                        report::ranges(&[(from, end)])
                    ),
                    _ => continue,
                };
                lost.push((name.as_str(), text));
            }
        }
        lost
    }

    fn coverage(&self, topic: &Wanted, partition: i32) -> Option<&Coverage> {
        self.coverages.get(&(topic.source.dir.id.to_string(), partition))
    }

    /// Until when a restored partition lacks no record. For a quiet one, that is later than its last record.
    fn complete_ms(&self, topic: &Wanted, partition: i32, receipt: &Receipt) -> Option<i64> {
        let coverage = self.coverage(topic, partition).filter(|it| it.end_offset <= receipt.end_offset);
        receipt.until_ms.max(coverage.map(|it| it.complete_ms))
    }

    /// Partitions end at different times. Names the groups whose offsets are later than the earliest end.
    fn note_inconsistencies(
        &self,
        wanted: &[Wanted],
        results: &[Result<Restored, String>],
        remarks: &mut Remarks,
    ) {
        let (mut ends, mut transactional) = (Vec::new(), Vec::new());
        for (topic, restored) in wanted.iter().zip(results).filter(|(topic, _)| topic.is_in_bucket()) {
            let Ok(Restored { receipts, .. }) = restored else { continue };
            ends.extend(
                receipts
                    .iter()
                    .zip(0..)
                    .map(|(receipt, partition)| self.complete_ms(topic, partition, receipt)),
            );
            transactional
                .extend(receipts.iter().any(|it| it.has_transactions).then_some(topic.name.as_str()));
        }
        if !transactional.is_empty() {
            let names = report::some_of(&transactional);
            remarks.note(format!("a transaction may come back in one partition and not in another, unless you use --time: {names}"));
        }
        // None sorts first: the end of a partition without any record or coverage in the bucket is unknown.
        let Some(end_ms) = ends.iter().copied().min() else { return };
        // The output of a delivery is not in the cluster, and a reset of its group would remove its state.
        let of_deliveries = metadata::deliveries::group_of("");
        let late = (self.groups.saved_ms.iter())
            .filter(|(id, saved_ms)| Some(**saved_ms) > end_ms && !id.starts_with(&of_deliveries));
        let late: Vec<&str> = late.map(|(id, _)| id.as_str()).collect();
        if !late.is_empty() {
            let to = end_ms
                .map_or_else(|| "--to-earliest".to_owned(), |ms| format!("--to-datetime {}", in_utc(ms)));
            remarks.note(format!(
                "these groups have offsets that are later than the end of some topics, so they may skip work whose \
                 output was lost: {}. Reset them with `weir group reset-offsets GROUP --all-topics {to} --execute`, \
                 or to an earlier time if they lagged",
                late.join(", ")
            ));
        }
    }

    /// Names the topics that are in the bucket, but not in the restored state.
    async fn note_other_topics(&self, destination: &Destination, remarks: &mut Remarks) {
        let restored: BTreeSet<&str> =
            self.backup.state.topics.iter().map(|topic| topic.id.as_str()).collect();
        let is_other = |id: protocol::Uuid| !restored.contains(id.to_string().as_str());
        let entries = match restore::entries(&destination.bucket, &self.layout, is_other).await {
            Ok(entries) => entries.found,
            Err(error) => {
                return remarks.note(format!("cannot list the deleted topics of the source: {error}"));
            }
        };
        let names = entries.iter().map(|(_, entry)| entry).filter(|entry| {
            entry.lineage.as_ref() == Some(&self.lineage)
                && entry.deleted_ms != Some(PURGING)
                && is_in_bucket(&entry.configs)
        });
        let names: Vec<&str> = names.map(|entry| entry.name.as_str()).collect();
        if !names.is_empty() {
            remarks.note(format!(
                "the bucket also has topics that were deleted or created later; restore them with `weir topic restore \
                 NAME --source {}/{}`: {}",
                self.layout.root(),
                self.lineage,
                report::some_of(&names)
            ));
        }
    }
}

/// Includes the encrypted ones, or notes that they do not come back.
fn broker_defaults(state: &ClusterState, key: Option<&BackupKey>, remarks: &mut Remarks) -> Settings {
    let mut defaults = state.configs.clone();
    let Some(saved) = &state.secret_configs else { return defaults };
    match key.and_then(|key| saved.decrypt(key)).filter(|secrets| !secrets.is_empty()) {
        Some(secrets) => defaults.extend(secrets),
        None => remarks.note(format!(
            "these settings contain secrets, and come back only with the source's weir.remote.backup.key in \
             --key-file: {}",
            saved.secret_names.join(", ")
        )),
    }
    defaults
}

async fn restore_settings(
    client: &Client,
    state: &ClusterState,
    defaults: &Settings,
    is_closed: bool,
    remarks: &mut Remarks,
) {
    let replaced =
        if is_closed { recorded_defaults(client).await.unwrap_or_default() } else { BTreeSet::new() };
    let defaults = (Entity { kind: EntityKind::Broker, name: "default".to_owned() }, defaults);
    let groups = state.group_configs.iter();
    let groups =
        groups.map(|(id, settings)| (Entity { kind: EntityKind::Group, name: id.clone() }, settings));
    let entities: Vec<_> = [defaults].into_iter().chain(groups).collect();
    for (entity, settings) in entities {
        if let Err(why) = add_settings(client, &entity, settings, &replaced, remarks).await {
            remarks.failure(why);
        }
    }
}

/// The cluster-wide settings that only repeat the config file. A new cluster records such values by itself.
async fn recorded_defaults(client: &Client) -> Result<BTreeSet<String>, String> {
    const OF_CLUSTER: i8 = DYNAMIC_SOURCES[0];
    let id = client.metadata(Some(&[])).await?.brokers.first().ok_or("no broker is alive")?.node_id;
    let all = described(client, &Entity { kind: EntityKind::Broker, name: id.to_string() }, &[]).await?;
    let repeated = all.iter().filter(|it| match &it.synonyms[..] {
        [first, next, ..] => first.source == OF_CLUSTER && first.value == next.value,
        _ => false,
    });
    Ok(repeated.map(|it| it.name.to_string()).collect())
}

/// Sets those settings that the entity does not have yet, and those that are `replaced`.
async fn add_settings(
    client: &Client,
    entity: &Entity,
    settings: &Settings,
    replaced: &BTreeSet<String>,
    remarks: &mut Remarks,
) -> Result<(), String> {
    let mut present = described(client, entity, &[]).await?;
    present.retain(|config| {
        DYNAMIC_SOURCES.contains(&config.config_source) && !replaced.contains(config.name.as_str())
    });
    let mut changes = Vec::new();
    for (name, value) in settings.iter().filter(|(name, _)| is_restored(name)) {
        match present.iter().find(|config| config.name == *name.as_str()) {
            None if RUN_TIME_SETTINGS.contains(&name.as_str()) => {
                let call = RestoreDefault { name: name.clone(), value: value.clone() };
                service::send(client, &call)
                    .await
                    .unwrap_or_else(|why| remarks.failure(format!("{name} was not restored: {why}")));
            }
            None => changes.push((name.as_str(), Some(value.as_str()))),
            Some(config) if config.value.as_deref() == Some(value) => {}
            Some(_) if metadata::deliveries::is_secret(name, value) => {
                remarks.note(format!("{entity} keeps its value of {name}"))
            }
            Some(_) => remarks.note(format!("{entity} keeps its value of {name}; the backup has {value}")),
        }
    }
    if changes.is_empty() {
        Ok(())
    } else {
        Ok(configs::change(client, entity.kind, &entity.name, &changes).await?)
    }
}
