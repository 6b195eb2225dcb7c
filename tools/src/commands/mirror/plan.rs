//! `weir mirror plan`: shows what `create` would copy and what it would skip. It changes neither cluster.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code, to_message};
use admin::configs::DYNAMIC_TOPIC_CONFIG;
use admin::groups::{self, Listed};
use admin::mirrors::comparison::{self, Comparison, Kind, Scope, Sides};
use admin::mirrors::{Known, known, source, transactions};
use admin::offsets::EARLIEST;
use admin::replica_sizes::{ReplicaSize, replicas_in};
use metadata::acls::all_entries;
use metadata::comparison::{PARTITIONS, REPLICAS, Table, Unreadable, table};
use metadata::mirrors::copies::LocalCopy;
use metadata::{Mirror, schema_validation};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    CreateTopicsRequest, DescribeClientQuotasRequest, DescribeLogDirsRequest, ListTransactionsRequest,
};
use protocol::{ApiKey, Str};
use wire::client::{FetchOptions, NamedPartition};

use super::{connect_source, settings};
use crate::cli::MirrorCreateArgs;
use crate::output::Output;

/// The number of bytes fetched to measure the source's throughput.
const SAMPLE_BYTES: i32 = 16 << 20;

pub(super) async fn run(client: &Client, args: MirrorCreateArgs) -> Result<Output, String> {
    let values = table(settings(client, &args).await?);
    let mirror = Mirror::parse("plan", &values).map_err(|error| error.to_string())?;
    let source = connect_source(client, &args.from).await?;
    let there = source.metadata(None).await?.topics;
    let wanted: Vec<&MetadataResponseTopic> =
        there.iter().filter(|topic| source::is_wanted(&mirror, topic)).collect();
    let here: BTreeSet<Str> =
        client.metadata(None).await?.topics.into_iter().filter_map(|t| t.name).collect();
    let known = known(client).await?;
    let sizes = sizes(&source, &wanted).await?;
    let bytes: i64 = sizes.values().sum();
    let rate = bytes_per_second(&source, &sizes).await?;
    let facts = vec![
        ("topics", wanted.len().into()),
        ("bytes", bytes.into()),
        ("usable_bytes_here", usable_bytes(client).await?.into()),
        ("bytes_per_second", rate.into()),
        ("seconds", rate.map(|rate| bytes / rate.max(1)).into()),
    ];
    let mut output = Output::about("copies", facts, &["topic", "partitions", "bytes", "state"]);
    for topic in &wanted {
        let name = topic.name.clone().unwrap_or_default();
        let of_topic = sizes.iter().filter(|((topic, _), _)| *topic == name);
        output.row(vec![
            name.as_str().into(),
            topic.partitions.len().into(),
            of_topic.map(|(_, size)| size).sum::<i64>().into(),
            state(client, &known, &here, &name).await?.into(),
        ]);
    }
    let unmeasured =
        wanted.iter().map(|topic| topic.partitions.len()).sum::<usize>().saturating_sub(sizes.len());
    if unmeasured > 0 {
        output.note(format!(
            "the bytes and seconds leave out {unmeasured} partition(s) that are offline in the source"
        ));
    }
    let heartbeats = heartbeats(&there, &wanted);
    if !heartbeats.is_empty() {
        output.note(format!(
            "MirrorMaker 2 heartbeat topics would be copied; use --exclude to skip them: {}",
            heartbeats.join(", ")
        ));
    }
    if let Some(note) = source::schemas_note(client, &mirror, &there).await {
        output.note(note);
    }
    if let Some(note) = transactional_producers(client, &source).await {
        output.note(note);
    }
    for note in left_out(client, &source, &mirror, &wanted, args.standby).await? {
        output.note(note);
    }
    Ok(output)
}

async fn state(client: &Client, known: &Known, here: &BTreeSet<Str>, topic: &Str) -> Result<String, String> {
    Ok(match known.copies.iter().find(|((name, _), _)| name == topic) {
        Some((_, copy)) if *copy.state == *"returned" => {
            format!(
                "rolled back to the source of mirror {}: delete it in this cluster to mirror it again",
                copy.mirror
            )
        }
        Some((_, copy)) => format!("mirror {} copies it already", copy.mirror),
        None if !here.contains(topic) => "new".to_owned(),
        None if source::was_cut_over(client, topic).await? => {
            "cut over: it is written here, and not copied any more".to_owned()
        }
        None => "clash: a topic of this name is here, and is no copy".to_owned(),
    })
}

/// MirrorMaker's heartbeat topics among `wanted`. If the source has none of MirrorMaker's internal topics, topics with
/// these names belong to users.
fn heartbeats<'a>(there: &[MetadataResponseTopic], wanted: &[&'a MetadataResponseTopic]) -> Vec<&'a str> {
    let is_maker_there = there.iter().filter_map(|topic| topic.name.as_deref()).any(|name| {
        name.starts_with("mm2-") && name.ends_with(".internal") || name.ends_with(".checkpoints.internal")
    });
    let names = wanted.iter().filter_map(|topic| topic.name.as_deref());
    names.filter(|name| is_maker_there && (*name == "heartbeats" || name.ends_with(".heartbeats"))).collect()
}

/// A note about the source's transactional producers. It is omitted if the user lacks the permission to list them.
async fn transactional_producers(client: &Client, source: &Client) -> Option<String> {
    let mut ids = BTreeSet::new();
    for broker in source.cluster.view().brokers.keys() {
        if let Ok(response) = source.call_broker(*broker, &ListTransactionsRequest::default()).await {
            ids.extend(response.transaction_states.iter().map(|state| state.transactional_id.to_string()));
        }
    }
    let consequence = match transactions::supports(client, ApiKey::EndTxn).await.ok()? {
        true => "must move with the cut-over, because transactions are not forwarded to the source",
        false => "cannot migrate, because this cluster does not support transactions yet",
    };
    let (count, names) = (ids.len(), transactions::some_of(&ids));
    (count > 0).then(|| format!("{count} transactional producers of the source {consequence} ({names})"))
}

/// The size of each partition on its leader.
async fn sizes(
    source: &Client,
    topics: &[&MetadataResponseTopic],
) -> Result<BTreeMap<NamedPartition, i64>, String> {
    let mut leaders: BTreeMap<i32, BTreeSet<NamedPartition>> = BTreeMap::new();
    for topic in topics {
        for p in topic.partitions.iter().filter(|p| p.leader_id >= 0) {
            let key = (topic.name.clone().unwrap_or_default(), p.partition_index);
            leaders.entry(p.leader_id).or_default().insert(key);
        }
    }
    let mut sizes = BTreeMap::new();
    for (leader, led) in leaders {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = source.call_broker(leader, &request).await?;
        check_code(
            "cannot read the topic sizes of the source (requires DESCRIBE on the cluster)",
            response.error_code,
            None,
        )?;
        for ((topic, index), replica) in replicas_in(&response).filter(|(key, _)| led.contains(key)) {
            sizes.insert((topic.detached(), index), ReplicaSize::of(replica).total_bytes() as i64);
        }
    }
    Ok(sizes)
}

async fn usable_bytes(client: &Client) -> Result<i64, String> {
    let brokers: Vec<i32> = client.cluster.view().brokers.keys().copied().collect();
    let mut sum = 0;
    for broker in brokers {
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
        let dirs = client.call_broker(broker, &request).await?.results;
        sum += dirs.iter().map(|dir| dir.usable_bytes.max(0)).sum::<i64>();
    }
    Ok(sum)
}

/// Measures the fetch rate of the largest partition from this machine. None if there is no data.
async fn bytes_per_second(
    source: &Client,
    sizes: &BTreeMap<NamedPartition, i64>,
) -> Result<Option<i64>, String> {
    let Some(((topic, partition), _)) =
        sizes.iter().max_by_key(|(_, size)| **size).filter(|(_, size)| **size > 0)
    else {
        return Ok(None);
    };
    let start = source.cluster.offset_for(topic, *partition, EARLIEST).await.map_err(to_message)?;
    let clock = source.host.clock();
    let begun = clock.now();
    let options = FetchOptions { max_bytes: SAMPLE_BYTES, ..Default::default() };
    let read = source.cluster.fetch_existing(topic, *partition, start, options).await.map_err(to_message)?;
    let seconds = (clock.now() - begun).as_secs_f64().max(0.001);
    Ok(Some((read.records.len() as f64 / seconds) as i64))
}

/// Notes about everything that is not copied.
async fn left_out(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    topics: &[&MetadataResponseTopic],
    is_standby: bool,
) -> Result<Vec<String>, String> {
    let mut notes = match is_standby {
        true => {
            vec!["after the creation, `weir mirror drill` compares the settings of both clusters".to_owned()]
        }
        false => Box::pin(differences(client, source, mirror, topics)).await?,
    };
    // The notes are omitted if the user lacks the permission to describe these.
    let acls =
        source.call(&all_entries()).await.map_or(0, |a| a.resources.iter().map(|r| r.acls.len()).sum());
    let quotas = source.call(&DescribeClientQuotasRequest::default()).await;
    let quotas = quotas.map_or(0, |a| a.entries.unwrap_or_default().len());
    let users = admin::users::list(source).await.map_or(0, |all| all.len());
    let has_no_authorizer = acls > 0 && admin::acls::all_if_any(client).await.is_ok_and(|it| it.is_none());
    if has_no_authorizer {
        notes.push(format!(
            "{acls} ACLs would not be copied, because this cluster has no authorizer.class.name"
        ));
    }
    let acls = if has_no_authorizer { 0 } else { acls };
    if acls + quotas > 0 {
        notes.push(format!(
            "{acls} ACLs and {quotas} quotas would be copied; use --set sync.acls=false and --set sync.client.quotas=false to skip them"
        ));
    }
    if users > 0 && is_standby {
        notes.push(format!(
            "{users} users would be copied, if the link has TLS and its user has CLUSTER_ACTION"
        ));
    } else if users > 0 {
        notes.push(format!(
            "the passwords of {users} users cannot be copied; create the users with `weir user set`"
        ));
    }
    let groups = groups::listed(source, &[], &[]).await?.into_iter();
    let (groups, excluded): (Vec<_>, Vec<_>) = groups.partition(|group| mirror.has_group(&group.name));
    let (copied, others): (Vec<_>, Vec<_>) = groups.into_iter().partition(Listed::has_positions);
    notes.push(format!("{} groups would be copied with their offsets", copied.len()));
    if !excluded.is_empty() {
        let names = transactions::some_of(excluded.into_iter().map(|it| it.name));
        notes.push(format!("the settings groups and groups.exclude would leave out these groups: {names}"));
    }
    if !is_standby {
        notes.extend(groups::settings::missing_here(client, source, &copied).await);
    }
    let by_protocol = admin::by_key(others.iter().map(|group| (group.protocol(), &group.name)));
    notes.extend(by_protocol.into_iter().map(|(protocol, names)| {
        format!("{} groups with protocol {protocol} would not be copied, e.g. {}", names.len(), names[0])
    }));
    Ok(notes)
}

/// Compares the source with the copies that the mirror would create.
async fn differences(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    topics: &[&MetadataResponseTopic],
) -> Result<Vec<String>, String> {
    let names: BTreeSet<Str> = topics.iter().filter_map(|topic| topic.name.clone()).collect();
    let scope = Scope { topics: &names, has_contents: false, groups: None };
    let (there, mut here) =
        (comparison::describe(source, scope).await?, comparison::describe(client, scope).await?);
    let settings = comparison::settings_of_topics(source, &Vec::from_iter(names.iter().cloned())).await?;
    let usual = new_topic(client).await.map_err(Unreadable);
    for (topic, settings) in &settings {
        if here.value(Kind::Topic, topic, PARTITIONS).is_some() {
            continue;
        }
        let count = |name| there.number(Kind::Topic, topic, name).unwrap_or(1) as usize;
        let replicas =
            mirror.replicas_of_copy(count(REPLICAS), here.brokers, usual.as_ref().map_or(1, |it| it.0));
        here.insert_topic(topic, count(PARTITIONS), replicas);
        let effective = usual.clone().map(|(_, mut values)| {
            let default_of = &|name: &str| values.get(name).map(Str::to_string).unwrap_or_default();
            let copy = LocalCopy { topic, replicas, default_of, own: None };
            let set = mirror.settings_of_copy(&copy, settings.as_deref().unwrap_or_default());
            values.extend(set);
            values
        });
        here.insert(Kind::TopicSetting, topic, effective);
    }
    let found = Comparison::of(&there, &here);
    let sides = Sides { copy: "in the copy", ..Sides::MIRROR };
    Ok([found.failures(sides), found.notes(sides), settings_left_out(&settings)].concat())
}

/// Notes about tiered storage and schema validation, which the comparison does not cover.
fn settings_left_out(topics: &BTreeMap<Str, comparison::Settings>) -> Vec<String> {
    let mut left_out: BTreeMap<&Str, Vec<&Str>> = BTreeMap::new();
    let mut validated = Vec::new();
    for (topic, settings) in topics {
        let set = settings.iter().flatten().filter(|config| config.config_source == DYNAMIC_TOPIC_CONFIG);
        let is_on = |name: &str| set.clone().any(|c| c.name == *name && c.value.as_deref() == Some("true"));
        validated.extend(schema_validation::switches().any(is_on).then_some(topic));
        for config in set.filter(|config| config.name.starts_with("remote.")) {
            left_out.entry(&config.name).or_default().push(topic);
        }
    }
    let note = |(config, topics): (&Str, Vec<&Str>)| {
        format!("{config} has no effect in this cluster; {} topics set it, e.g. {}", topics.len(), topics[0])
    };
    let validation = validated.first().map(|first| {
        format!(
            "{} topics validate schemas, e.g. {first}; their copies get these settings only if a broker in this \
             cluster has weir.registry.address",
            validated.len()
        )
    });
    left_out.into_iter().map(note).chain(validation).collect()
}

/// The replication factor and the settings that a new topic would get. Nothing is created.
async fn new_topic(client: &Client) -> Result<(usize, Table), String> {
    let topic = admin::topics::creatable("weir-mirror-plan", 1, -1, []);
    let request = CreateTopicsRequest { topics: vec![topic], validate_only: true, ..Default::default() };
    let created = client.call(&request).await?.topics.pop().unwrap_or_default();
    let code = if created.error_code == 0 { created.topic_config_error_code } else { created.error_code };
    check_code("cannot read the defaults of a new topic", code, created.error_message.as_ref())?;
    let settings = created.configs.into_iter().flatten().filter_map(|it| Some((it.name, it.value?)));
    Ok((created.replication_factor.unsigned_abs().into(), settings.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_those_of_mirror_maker_only_where_it_runs() {
        let topic = |name: &str| MetadataResponseTopic { name: Some(Str::from(name)), ..Default::default() };
        let there = ["heartbeats", "us.heartbeats", "orders", "mm2-offset-syncs.us.internal"].map(topic);
        let wanted: Vec<_> = there.iter().take(3).collect();
        assert_eq!(heartbeats(&there, &wanted), ["heartbeats", "us.heartbeats"]);
        assert!(heartbeats(&there[..3], &wanted).is_empty(), "a topic of the user's own");
    }
}
