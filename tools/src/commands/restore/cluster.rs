//! `weir cluster restore`: rebuilds the settings, topics and group offsets of a cluster from its backup.

use admin::Remarks;
use admin::client::Client;
use admin::configs::{self, Entity, EntityKind};
use admin::patience::Patience;
use protocol::calendar::in_utc;
use tiered::Layout;
use tiered::backup::{BackupKeys, ClusterState, SavedTopic, Settings};
use tiered::restore::{self, ClusterSource, TopicDir};

use super::topics::{self, Wanted};
use super::{Destination, URL, described, groups, in_words, is_restored, report};
use crate::cli::ClusterRestoreArgs;
use crate::output::Output;

/// Kafka's `ConfigSource` of a cluster-wide dynamic setting, and of a group's setting.
const DYNAMIC_SOURCES: [i8; 2] = [3, 8];

pub(crate) async fn run(
    client: &Client,
    patience: Patience,
    args: ClusterRestoreArgs,
) -> Result<Output, String> {
    let destination = Destination::open(client, patience, &args.bucket).await?;
    let own_url = destination.settings.get(URL).ok_or_else(|| {
        format!("cannot read {URL} from a broker; this needs the permission DescribeConfigs on the cluster")
    })?;
    if args.bucket.from.is_some_and(|from| from.trim_end_matches('/') != own_url.trim_end_matches('/')) {
        return Err(format!(
            "this cluster uses {own_url}, and a restore copies only within one location: set {URL} to the value of \
             --from and restart the nodes"
        ));
    }
    let mut sources = restore::cluster_sources(&destination.bucket).await.map_err(in_words)?;
    sources.retain(|source| Some(&source.lineage) != destination.lineage().as_ref());
    let ClusterSource { layout, lineage, backup } = select(sources, args.source.as_deref(), own_url)?;
    let backup = backup.map_err(in_words)?;
    let wanted = backup.state.topics.iter().map(|topic| wanted(&layout, topic));
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    // A running source continues to commit. Its offsets are read first, so that they are not ahead of the records.
    let keys = BackupKeys::new(&layout, &lineage);
    let (saved_groups, errors) =
        restore::group_offsets(&destination.bucket, &keys).await.map_err(in_words)?;
    let mut remarks = Remarks::default();
    errors.into_iter().for_each(|error| remarks.failure(format!("some group offsets are missing: {error}")));

    let (results, group_count);
    if args.dry_run {
        (results, group_count) = (topics::preview(&destination, &wanted).await, saved_groups.len());
        remarks.note("this is a dry run; nothing was changed");
    } else {
        // The defaults come first: retention must not delete restored records under other ones.
        restore_settings(client, &backup.state, &mut remarks).await;
        results = topics::run(&destination, &wanted).await;
        group_count = groups::restore(client, &saved_groups, &wanted, &results, &mut remarks).await;
    }
    let facts = vec![
        ("source", backup.state.cluster_id.into()),
        ("lineage", lineage.into()),
        ("settings_saved", in_utc(backup.written_ms).into()),
        ("restored_until", report::until(results.iter().flatten().flat_map(|topic| &topic.receipts))),
        ("groups", group_count.into()),
    ];
    let mut output = Output::about("topics", facts, report::COLUMNS).only_in_json(2);
    output.remarks = remarks;
    report::add(&mut output, &destination, &wanted, &results);
    output.note("a backup has no users, ACLs, quotas, mirrors, secrets or settings of single brokers");
    Ok(output)
}

fn wanted(layout: &Layout, topic: &SavedTopic) -> Result<Wanted, String> {
    let id = topic
        .id
        .parse()
        .map_err(|error| format!("the backup of topic {} is damaged: {error}", topic.name))?;
    Ok(Wanted {
        name: topic.name.clone(),
        source: TopicDir { layout: layout.clone(), id },
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.configs.clone(),
    })
}

/// The value of `--source` that selects exactly this backup.
fn full_name(source: &ClusterSource) -> String {
    format!("{}/{}", source.layout.root(), source.lineage)
}

fn select(sources: Vec<ClusterSource>, asked: Option<&str>, url: &str) -> Result<ClusterSource, String> {
    let describe = |source: &ClusterSource| match &source.backup {
        Ok(backup) => {
            let (topics, saved) = (backup.state.topics.len(), in_utc(backup.written_ms));
            format!("\n  --source {}  (topics: {topics}, saved {saved})", full_name(source))
        }
        Err(error) => format!("\n  --source {}  ({error})", full_name(source)),
    };
    if sources.is_empty() {
        return Err(format!("{url} has no backup of another cluster; check {URL}"));
    }
    let is_asked = |source: &ClusterSource| {
        asked.is_none_or(|asked| Layout::new(asked) == source.layout || asked == full_name(source))
    };
    let (mut selected, others): (Vec<_>, Vec<_>) = sources.into_iter().partition(is_asked);
    match selected.len() {
        1 => Ok(selected.remove(0)),
        0 => Err(format!(
            "{url} has no backup of cluster {}; select one of these:{}",
            asked.unwrap_or_default(),
            others.iter().map(describe).collect::<String>()
        )),
        _ => Err(format!(
            "{url} has the backups of several clusters; select one:{}",
            selected.iter().map(describe).collect::<String>()
        )),
    }
}

async fn restore_settings(client: &Client, state: &ClusterState, remarks: &mut Remarks) {
    let defaults = (Entity { kind: EntityKind::Broker, name: "default".to_owned() }, &state.configs);
    let groups = state.group_configs.iter();
    let groups =
        groups.map(|(id, settings)| (Entity { kind: EntityKind::Group, name: id.clone() }, settings));
    let entities: Vec<_> = [defaults].into_iter().chain(groups).collect();
    for (entity, settings) in entities {
        if let Err(why) = add_settings(client, &entity, settings, remarks).await {
            remarks.failure(why);
        }
    }
}

/// Sets those settings that the entity does not have yet.
async fn add_settings(
    client: &Client,
    entity: &Entity,
    settings: &Settings,
    remarks: &mut Remarks,
) -> Result<(), String> {
    let mut present = described(client, entity, None).await?;
    present.retain(|config| DYNAMIC_SOURCES.contains(&config.config_source));
    let mut changes = Vec::new();
    for (name, value) in settings.iter().filter(|(name, _)| is_restored(name)) {
        match present.iter().find(|config| config.name == *name.as_str()) {
            None => changes.push((name.as_str(), Some(value.as_str()))),
            Some(config) if config.value.as_deref() == Some(value) => {}
            Some(_) => remarks.note(format!("{entity} keeps its value of {name}; the backup has {value}")),
        }
    }
    if changes.is_empty() {
        Ok(())
    } else {
        configs::change(client, entity.kind, &entity.name, &changes).await
    }
}
