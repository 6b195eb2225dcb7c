//! The checks of `weir mirror drill` that need the metadata or the link. They change nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join;
use metadata::pair::calls::Failure;
use metadata::pair::objects::calls::{Check, Content, Export, Finding, ObjectCall, Profile, reply_in};
use metadata::pair::objects::comparison::Comparison;
use metadata::pair::objects::notes::{self, Note};
use metadata::pair::objects::{self, Key};
use metadata::pair::{Pair, Phase, saved_topic};
use metadata::{Image, Mirror};
use protocol::messages::DescribeClusterResponse;
use protocol::{CollectMap, InternalTopic, Str};
use replica::cluster::auto_creation;
use wire::{Context, Operation, Resource, ResourceType};

use super::limits::{secrets_obstacle, services};
use super::profile::{self, live_brokers};
use super::{INTERVAL, of_primary, own_state};
use crate::MirrorContext;
use crate::source::{self, to_message};

/// A call that includes the check of the link back gets twice this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(context: &MirrorContext, pair: &Pair) -> Result<Vec<Finding>, Failure> {
    if pair.phase != Phase::Standby {
        return Err(Failure::Refused(format!(
            "a drill runs at a standby, and this cluster is in state {}",
            pair.phase.name()
        )));
    }
    let image = context.metadata.applied();
    let mirror = pair.parse_mirror(&image)?;
    let profile = call(context, ObjectCall::Profile { with_link_back: true }, 2 * CALL_TIMEOUT);
    let (profile, content) = join(profile, content_at_primary(context)).await;
    let mut findings = check_objects(context, &mirror, &content).await;
    let mut capacity = replica_problems(context, &image);
    let mut size = format!("{} live broker(s)", live_brokers(&image));
    match profile.and_then(|response| of_primary::<Profile>(context, reply_in(&response))) {
        Ok(primary) => {
            size += &format!("; the primary has {}", primary.brokers);
            if live_brokers(&image) < primary.brokers {
                capacity.push(format!("the standby has only {size}"));
            }
            findings
                .extend(Check::Link.findings(Vec::new(), format!("cluster {} is the primary", pair.partner)));
            findings.extend(profile::check(context, &mirror, &primary, content.as_ref().ok()));
            findings.extend(
                Check::Credentials
                    .findings(primary.link_problems, "the links work in both directions".to_owned()),
            );
        }
        Err(why) => findings.extend(Check::Link.findings(vec![why.to_string()], String::new())),
    }
    findings.extend(Check::Capacity.findings(capacity, size));
    Ok(findings)
}

/// Logs in again, because open connections outlast a changed password or certificate.
async fn call(
    context: &MirrorContext,
    call: ObjectCall,
    limit: Duration,
) -> Result<DescribeClusterResponse, Failure> {
    let mirror = own_state(context)?.parse_mirror(&context.metadata.applied())?;
    let link = source::client(context, &mirror).map_err(|error| Failure::Refused(error.to_string()))?;
    let request = call.request();
    match context.host.clock().timeout(limit, Box::pin(link.call_any(&request, true))).await {
        Ok(response) => response.map_err(|error| Failure::Unavailable(to_message(&error))),
        Err(_) => Err(Failure::Unavailable("the partner did not respond in time".to_owned())),
    }
}

async fn content_at_primary(context: &MirrorContext) -> Result<Content, Failure> {
    let response = call(context, ObjectCall::Export { known_digest: None }, CALL_TIMEOUT).await?;
    of_primary::<Export>(context, reply_in(&response))?.content.ok_or(Failure::Unsupported)
}

async fn check_objects(
    context: &MirrorContext,
    mirror: &Mirror,
    primary: &Result<Content, Failure>,
) -> Vec<Finding> {
    let describe = |(key, why): (Key, String)| format!("{key} is not copied: {why}");
    let primary = match primary {
        Ok(content) => content,
        Err(why) => {
            let mut problems = vec![format!("cannot compare them: {why}")];
            problems.extend(notes::missing(&context.metadata.applied()).map(describe));
            return Check::Objects.findings(problems, String::new());
        }
    };
    let mut missing = missing_objects(context, mirror, primary);
    if !missing.is_empty() {
        // A change that the next pass copies is no problem.
        context.host.clock().sleep(2 * INTERVAL).await;
        missing = missing_objects(context, mirror, primary)
            .into_iter()
            .filter(|(key, _)| missing.contains_key(key))
            .collect();
    }
    let summary = summary(&context.metadata.applied(), mirror, primary);
    Check::Objects.findings(missing.into_iter().map(describe).collect(), summary)
}

fn missing_objects(context: &MirrorContext, mirror: &Mirror, primary: &Content) -> BTreeMap<Key, String> {
    let image = context.metadata.applied();
    let comparison = Comparison { image: &image, mirror, services: services(context, &image), primary };
    let changed = comparison
        .changes()
        .into_iter()
        .map(|change| (change.key, "the standby differs from the primary".to_owned()));
    changed.chain(notes::missing(&image)).chain(comparison.withheld()).collect_map()
}

fn summary(image: &Image, mirror: &Mirror, primary: &Content) -> String {
    const NAMED_MAX: usize = 10;
    let notes = notes::all(image);
    let keys = primary.objects.iter().map(|(key, _)| key);
    let separate = notes.iter().filter(|(_, note)| **note == Note::Separate).map(|(key, _)| key);
    let unshared = separate.chain(&primary.ignored).chain(keys.filter(|key| !key.is_wanted_by(mirror)));
    let mut names: Vec<String> = unshared.take(NAMED_MAX + 1).map(Key::to_string).collect();
    if let Some(further) = names.get_mut(NAMED_MAX) {
        *further = "and others".to_owned();
    }
    match names.is_empty() {
        true => "all are copied".to_owned(),
        false => format!("all shared ones are copied; not shared: {}", names.join(", ")),
    }
}

fn replica_problems(context: &MirrorContext, image: &Image) -> Vec<String> {
    let mut problems = Vec::new();
    for topic in image.topics.iter() {
        if topic.partitions.values().any(|it| !it.has_leader()) {
            problems.push(format!("topic {} has a partition without a leader", topic.name));
        } else if topic.partitions.values().any(|it| it.isr.len() + it.adding.len() < it.replicas.len()) {
            problems.push(format!("topic {} is under-replicated", topic.name));
        }
    }
    for internal in InternalTopic::ALL.into_iter().filter(|it| image.topics.id(it.name()).is_none()) {
        let name = Str::from_static(internal.name());
        let needed = auto_creation::shape(image, &context.config.server, &name).replication_factor;
        if usize::from(needed.unsigned_abs()) > live_brokers(image) {
            let setting = internal.replication_factor_setting();
            problems.push(format!("topic {name} cannot be created, because {setting} is {needed}"));
        }
    }
    problems
}

/// Describes this cluster to its partner, whose link is the caller.
pub(super) async fn describe(
    context: &MirrorContext,
    cx: &Context,
    with_link_back: bool,
) -> Result<Profile, Failure> {
    let image = context.metadata.applied();
    let pair = own_state(context)?;
    let mut link_problems = missing_permissions(cx, &image, &pair)?;
    if objects::of(&image).iter().any(|(key, fields)| key.has_secret(fields)) {
        link_problems.extend(secrets_obstacle(context, cx, &image));
    }
    link_problems.iter_mut().for_each(|it| *it = format!("the link to cluster {}: {it}", pair.cluster));
    if with_link_back {
        let response = call(context, ObjectCall::Profile { with_link_back: false }, CALL_TIMEOUT).await;
        match response.and_then(|response| reply_in::<Profile>(&response)) {
            Ok((other, back)) if pair.is_partner(&other) => link_problems.extend(back.link_problems),
            Ok((other, _)) => {
                link_problems.push(format!("the link of the primary leads to cluster {}", other.cluster))
            }
            Err(why) => link_problems.push(format!("the link from the primary to the standby fails: {why}")),
        }
    }
    Ok(Profile { link_problems, ..profile::of(context, &image) })
}

fn missing_permissions(cx: &Context, image: &Image, pair: &Pair) -> Result<Vec<String>, Failure> {
    let mirror = pair.parse_mirror(image)?;
    let saved = saved_topic(pair.promotion + 1);
    let mut needed = vec![
        (Operation::AlterConfigs, Resource::CLUSTER),
        (Operation::Describe, Resource { resource_type: ResourceType::TransactionalId, name: "*" }),
        (Operation::Write, Resource::topic(&saved)),
    ];
    if !cx.allowed(Operation::Create, Resource::CLUSTER) {
        needed.push((Operation::Create, Resource::topic(&saved)));
    }
    for topic in image.topics.iter().filter(|topic| mirror.pairs_topic(image, &topic.name)) {
        needed.extend(
            [Operation::Read, Operation::DescribeConfigs].map(|it| (it, Resource::topic(&topic.name))),
        );
    }
    needed.retain(|(operation, resource)| !cx.allowed(*operation, *resource));
    let describe = |(operation, it): (Operation, Resource<'_>)| {
        format!("{} lacks {} on {} {}", cx.principal, operation.name(), it.resource_type.name(), it.name)
    };
    Ok(needed.into_iter().map(describe).collect())
}
