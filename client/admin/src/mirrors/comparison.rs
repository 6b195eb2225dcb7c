//! Reads two clusters through the Kafka protocol, and compares them with `metadata::comparison`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
pub use metadata::comparison::{Comparison, Description, Kind, Sides};
use metadata::comparison::{Table, Unreadable, table};
use metadata::copying::{self, Quotas, TOPICS_PER_REQUEST_MAX, replication_factor};
use metadata::{Acl, Mirror};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::{Str, config};
use wire::client::{CommittedOffset, NamedPartition};

use crate::client::Client;
use crate::configs::{self, DYNAMIC_TOPIC_CONFIG, Entity, EntityKind};
use crate::error::check;
use crate::offsets::{EARLIEST, LATEST};
use crate::{AdminError, ErrorKind, acls, cluster_state, groups, quotas, users};

/// A new mirror copies the ACLs within this time after its topics.
pub const SETTLED_WITHIN: Duration = Duration::from_secs(2);

/// The settings of a topic, or why they are unknown.
pub type Settings = Result<Vec<DescribeConfigsResourceResult>, Unreadable>;

pub type GroupFilter<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// What a command compares besides the partitions and settings of its topics, and the settings of the brokers.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub topics: &'a BTreeSet<Str>,
    /// The ranges of offsets, and the users, ACLs and quotas.
    pub has_contents: bool,
    /// Selects the groups that are compared.
    pub groups: Option<GroupFilter<'a>>,
}

/// Compares the copies of a mirror with their source. `mirror` is None if it was deleted.
pub async fn of_copies(
    client: &Client,
    source: &Client,
    scope: Scope<'_>,
    mirror: Option<&Mirror>,
) -> Result<Comparison, AdminError> {
    let attempt = || async {
        let mut found = compare(source, client, scope).boxed().await?;
        if !mirror.is_some_and(|it| it.syncs_acls) {
            // The operator keeps the ACLs of this cluster.
            found.differences.iter_mut().filter(|it| it.kind == Kind::Acl).for_each(|it| it.risk = None);
        }
        if found.differences.iter().any(|it| it.kind == Kind::Acl) {
            let fenced = super::fence::find(client, source).await?.fenced;
            let fences: BTreeSet<String> =
                fenced.iter().map(|it| acls::in_short(&copying::fence(it))).collect();
            found.differences.retain(|it| it.kind != Kind::Acl || !fences.contains(it.name.as_str()));
        }
        // The commands report the lag in their own way.
        found.differences.retain(|it| it.kind != Kind::EndOffset);
        Ok::<_, AdminError>(found)
    };
    let found = attempt().await?;
    if !found.is_at_risk() {
        return Ok(found);
    }
    client.host.clock().sleep(SETTLED_WITHIN).await;
    attempt().await
}

/// What to do about the failures of `of_copies`. A mirror would undo a change to the settings of a copy.
pub fn remedy(found: &Comparison, mirror: Option<&Mirror>) -> &'static str {
    let has_setting = found.differences.iter().any(|it| it.kind == Kind::TopicSetting && it.risk.is_some());
    let has_acl = found.differences.iter().any(|it| it.kind == Kind::Acl && it.risk.is_some());
    match mirror {
        Some(mirror) if has_setting && !mirror.has_defaults_of_source => {
            "change the defaults of the brokers here, set topic.defaults=source for the mirror, or add --accept-differences"
        }
        _ if has_acl => "`weir mirror access` copies missing ACLs; correct this, or add --accept-differences",
        _ => "correct this, or add --accept-differences",
    }
}

pub async fn compare(source: &Client, copy: &Client, scope: Scope<'_>) -> Result<Comparison, AdminError> {
    // The copy comes first, so that it is never ahead in deleting records.
    let here = describe(copy, scope).await?;
    let mut there = describe(source, scope).await?;
    let lacking = Comparison::of(&there, &here).differences;
    for it in lacking.iter().filter(|it| it.kind == Kind::StartOffset && it.risk.is_some()) {
        let expired = expired_before(source, &there, &it.owner, &it.name).await;
        there.expired_before.extend(expired.map(|offset| ((it.owner.clone(), it.name.clone()), offset)));
    }
    Ok(Comparison::of(&there, &here))
}

/// Each cluster applies its retention at its own time, and to its own segments.
async fn expired_before(source: &Client, there: &Description, topic: &Str, index: &str) -> Option<i64> {
    let deletes = there.value(Kind::TopicSetting, topic, "cleanup.policy")?.contains("delete");
    let limit = |name| there.number(Kind::TopicSetting, topic, name).filter(|limit| deletes && *limit >= 0);
    let kept_since_ms =
        limit("retention.ms").map_or(0, |ms| source.host.clock().wall_ms().saturating_sub(ms));
    let first = source.cluster.offset_for(topic, index.parse().ok()?, kept_since_ms.max(0)).await.ok()?;
    if first < 0 || limit("retention.bytes").is_some() { Some(i64::MAX) } else { Some(first) }
}

/// Fails only if the cluster does not respond. What the user may not read is unknown.
pub async fn describe(client: &Client, scope: Scope<'_>) -> Result<Description, AdminError> {
    let metadata = client.metadata(None).await?;
    let brokers = cluster_state::broker_count(client, &metadata).await;
    let mut found = Description { brokers, ..Description::default() };
    let (mut topics, mut partitions) = (Vec::new(), Vec::new());
    for topic in &metadata.topics {
        let Some(name) = topic.name.as_ref().and_then(|name| scope.topics.get(name)) else { continue };
        found.insert_topic(name, topic.partitions.len(), replication_factor(topic).unwrap_or(0));
        topics.push(name.clone());
        partitions.extend(topic.partitions.iter().map(|it| (name.clone(), it.partition_index)));
    }
    for (topic, settings) in settings_of_topics(client, &topics).await? {
        found.insert(Kind::TopicSetting, &topic, settings.map(|all| topic_table(&all)));
    }
    let broker = metadata.brokers.iter().map(|broker| broker.node_id).min().unwrap_or_default();
    let of_broker = settings_of_broker(client, broker).await;
    found.has_refused = of_broker.as_ref().is_err_and(|error| error.kind() == ErrorKind::Forbidden);
    found.insert(Kind::BrokerSetting, "", of_broker.map_err(cause));
    found.insert_internal_topics(|name| {
        replication_factor(metadata.topics.iter().find(|it| it.name.as_deref() == Some(name))?)
    });
    if scope.has_contents {
        add_offsets(client, &partitions, &mut found).await;
        add_access(client, &mut found).await;
    }
    if let Some(has_group) = scope.groups {
        add_groups(client, has_group, scope.topics, &mut found).await;
    }
    Ok(found)
}

fn cause(error: AdminError) -> Unreadable {
    Unreadable(error.to_string())
}

pub async fn settings_of_topics(
    client: &Client,
    topics: &[Str],
) -> Result<BTreeMap<Str, Settings>, AdminError> {
    let mut found: BTreeMap<Str, Settings> = topics
        .iter()
        .map(|topic| (topic.clone(), Err(Unreadable("the broker did not describe it".to_owned()))))
        .collect();
    for some in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        let request = configs::describe_request(EntityKind::Topic, some.to_vec(), &[]);
        for result in client.call(&request).await?.results {
            let checked = check("the request failed", result.error_code, None).map_err(cause);
            found.insert(result.resource_name.detached(), checked.map(|()| result.configs));
        }
    }
    Ok(found)
}

/// It leaves out the defaults of settings that Weir does not have.
fn topic_table(settings: &[DescribeConfigsResourceResult]) -> Table {
    let is_known = |it: &&DescribeConfigsResourceResult| {
        it.config_source == DYNAMIC_TOPIC_CONFIG || config::topic().get(&it.name).is_some()
    };
    settings.iter().filter(is_known).filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect()
}

async fn settings_of_broker(client: &Client, id: i32) -> Result<Table, AdminError> {
    let broker = Entity { kind: EntityKind::Broker, name: id.to_string() };
    let result = configs::describe_configs(client, &broker, &[]).await?.pop().unwrap_or_default();
    check("this needs DESCRIBE_CONFIGS on the cluster", result.error_code, None)?;
    let public = result.configs.into_iter().filter(|it| !it.is_sensitive);
    // A broker's own `broker_settings` has this text for a setting without a value.
    Ok(public.map(|it| (it.name, it.value.unwrap_or_else(|| "null".into()))).collect())
}

async fn add_offsets(client: &Client, partitions: &[NamedPartition], found: &mut Description) {
    for (kind, time) in [(Kind::StartOffset, EARLIEST), (Kind::EndOffset, LATEST)] {
        for ((topic, index), offset) in client.cluster.offsets_for(partitions.iter().cloned(), time).await {
            let of_topic = found.tables.entry((kind, topic)).or_insert_with(|| Ok(Table::new()));
            match (&mut *of_topic, offset) {
                (Ok(offsets), Ok(offset)) => offsets.extend(table([(index, offset)])),
                (_, Err(error)) => *of_topic = Err(Unreadable(error.to_string())),
                (Err(_), Ok(_)) => {}
            }
        }
    }
}

async fn add_access(client: &Client, found: &mut Description) {
    let users = users::list(client).await.map(|all| table(all.iter().map(|it| (&it.user, ""))));
    found.insert(Kind::User, "", users.map_err(cause));
    let acls = acls::all_if_any(client).await.map(|all| acl_table(all.iter().flatten()));
    found.insert(Kind::Acl, "", acls.map_err(cause));
    found.insert(Kind::Quota, "", quotas::all(client).await.map(|all| quota_table(&all)).map_err(cause));
}

pub fn acl_table<'a>(all: impl Iterator<Item = &'a Acl>) -> Table {
    table(all.map(|acl| (acls::in_short(acl), "")))
}

pub fn quota_table(all: &Quotas) -> Table {
    let name = |(entity, name): &copying::QuotaKey| format!("{name} of {}", copying::entity_label(entity));
    table(all.iter().map(|(key, limit)| (name(key), limit)))
}

pub fn offset_table<'a>(all: impl Iterator<Item = (&'a NamedPartition, &'a CommittedOffset)>) -> Table {
    table(all.map(|((topic, index), committed)| (format!("{topic}-{index}"), committed.offset)))
}

async fn add_groups(
    client: &Client,
    has_group: GroupFilter<'_>,
    topics: &BTreeSet<Str>,
    found: &mut Description,
) {
    let mut listed = match groups::listed(client, &[], &[]).await {
        Ok(listed) => listed,
        Err(error) => return found.insert(Kind::GroupOffset, "", Err(cause(error))),
    };
    listed.retain(|group| group.has_positions() && has_group(&group.name));
    for (group, positions) in groups::positions_of(client, &listed).await {
        let offsets =
            positions.map(|all| offset_table(all.iter().filter(|((it, _), _)| topics.contains(it))));
        found.insert(Kind::GroupOffset, &group, offsets.map_err(cause));
    }
}
