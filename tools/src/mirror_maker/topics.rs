//! Creates topics at the target with the partition counts and configs of the source topics.
//!
//! If the target rejects a topic, the error is logged once and the other topics are still copied.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code};
use admin::topics::{creatable, create_request};
use metadata::copying::{self, TOPICS_PER_REQUEST_MAX};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::{CollectMap, ErrorCode, Str, Uuid};
use wire::client::NamedPartition;

use super::configs::{self, Refused};
use super::plan::Flow;

/// State kept between topic refreshes.
#[derive(Default)]
pub(super) struct Topics {
    /// With `refresh.topics.enabled=false`: the topics found at start-up.
    first: Option<BTreeSet<Str>>,
    refused_configs: Refused,
    /// The source topics whose copies the last refresh found missing.
    pub(super) uncopied: BTreeSet<Str>,
    /// The last logged reason why a topic is not fully copied.
    warnings: BTreeMap<Str, String>,
}

impl Topics {
    /// Returns the source partitions to copy, with their topic ids. They exist at the target when this returns.
    pub(super) async fn refresh(
        &mut self,
        flow: &Flow,
        (source, target): (&Client, &Client),
        compares_configs: bool,
    ) -> Result<BTreeMap<NamedPartition, Uuid>, String> {
        let all = source.metadata(None).await?.topics;
        let mut wanted: Vec<MetadataResponseTopic> = all
            .into_iter()
            .filter(|topic| copying::can_be_copied(topic) && is_wanted(flow, &name_of(topic)))
            .collect();
        let is_loop = |topic: &mut MetadataResponseTopic| {
            let name = name_of(topic);
            remote(flow, &name) == name && flow.returning.as_ref().is_some_and(|back| back.has(&name))
        };
        for topic in Vec::from_iter(wanted.extract_if(.., is_loop)) {
            let why = "the flows in both directions match it, so its records would travel in an endless loop";
            self.warn_once(&name_of(&topic), why.to_owned(), "a topic is not copied");
        }
        if !flow.finds_topics {
            let first = self.first.get_or_insert_with(|| wanted.iter().map(name_of).collect());
            wanted.retain(|topic| first.contains(&name_of(topic)));
        }
        let there = target.metadata(None).await?.topics.into_iter();
        let mut there: BTreeMap<Str, usize> =
            there.filter_map(|t| Some((t.name?.detached(), t.partitions.len()))).collect_map();
        let (mut missing, mut grown, mut copied) = (Vec::new(), Vec::new(), Vec::new());
        for topic in &wanted {
            let (name, count) = (name_of(topic), topic.partitions.len());
            match there.get(&remote(flow, &name)) {
                None => missing.push((name, count)),
                Some(has) if *has < count => grown.push((remote(flow, &name), count)),
                Some(_) => copied.push(name),
            }
        }
        self.uncopied = missing.iter().map(|(name, _)| name.clone()).collect();
        for some in missing.chunks(TOPICS_PER_REQUEST_MAX) {
            let created = self.create(flow, (source, target), some).await;
            there.extend(created.unwrap_or_else(|why| {
                tracing::warn!(why, "cannot create topics at the target; retrying");
                Vec::new()
            }));
        }
        there.extend(self.grow(target, grown).await);
        if compares_configs {
            let compared = configs::compare(flow, (source, target), &copied, &mut self.refused_configs).await;
            let _ = compared.inspect_err(|why| tracing::warn!(why, "cannot synchronize topic configs"));
        }
        // Skip partitions that the target lacks, but copy the rest of their topic.
        let partitions = wanted.iter().flat_map(|topic| {
            let (name, count) = (name_of(topic), there.get(&remote(flow, &name_of(topic))).copied());
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            let is_at_target =
                move |index: &i32| usize::try_from(*index).is_ok_and(|index| index < count.unwrap_or(0));
            indexes.filter(is_at_target).map(move |index| ((name.clone(), index), topic.topic_id))
        });
        Ok(partitions.collect_map())
    }

    /// Creates the missing topics. Returns the target name and partition count of those that now exist.
    async fn create(
        &mut self,
        flow: &Flow,
        (source, target): (&Client, &Client),
        missing: &[(Str, usize)],
    ) -> Result<Vec<(Str, usize)>, String> {
        let names: Vec<Str> = missing.iter().map(|(name, _)| name.clone()).collect();
        // Skip topics whose configs are unknown: a compacted topic created with the defaults would lose records.
        let configs = configs::wanted(flow, source, &names).await?;
        let known = configs::known_at(target, &flow.positions.name).await;
        if let Some(known) = &known {
            let all = configs.values().flat_map(|wanted| wanted.set.keys());
            let unknown: BTreeSet<&str> =
                all.filter(|name| !known.contains(*name)).map(Str::as_str).collect();
            if !unknown.is_empty() {
                tracing::info!(configs = ?unknown, "the target does not support these configs; creating topics without them");
            }
        }
        let is_known = |(name, _): &(&Str, &Str)| known.as_ref().is_none_or(|known| known.contains(*name));
        let topic = |(name, count): &(Str, usize)| {
            let set = configs.get(name)?.set.iter().filter(is_known);
            let set = set.map(|(name, value)| (name.as_str(), value.as_str()));
            Some(creatable(&remote(flow, name), i32::try_from(*count).ok()?, flow.replicas, set))
        };
        let topics: Vec<CreatableTopic> = missing.iter().filter_map(topic).collect();
        let mut created = Vec::new();
        for (topic, why) in create(target, topics, &mut created).await? {
            let mut why = why;
            if why.0 == ErrorCode::InvalidConfig {
                match configs::without_refused(target, topic.clone()).await {
                    Ok(topic) => match create(target, vec![topic], &mut created).await?.pop() {
                        None => continue,
                        Some((_, still)) => why = still,
                    },
                    Err(refused) => why.1 = refused,
                }
            }
            self.warn_once(&topic.name, why.1, "cannot create a topic at the target; it is not copied");
        }
        created.iter().for_each(|(topic, _)| drop(self.warnings.remove(topic)));
        Ok(created)
    }

    /// Adds partitions to target topics. Returns the topics for which this succeeded.
    async fn grow(&mut self, target: &Client, grown: Vec<(Str, usize)>) -> Vec<(Str, usize)> {
        if grown.is_empty() {
            return grown;
        }
        let request = copying::partition_request(&grown, target.timeout_ms());
        const WHAT: &str = "cannot add partitions at the target; the new partitions are not copied";
        let results = match target.call_controller(&request).await {
            Ok(response) => response.results,
            Err(why) => {
                grown.iter().for_each(|(name, _)| self.warn_once(name, String::from(&why), WHAT));
                return Vec::new();
            }
        };
        let mut done = BTreeSet::new();
        for topic in results {
            let what = format!("partitions of {}", topic.name);
            if let Err(why) = check_code(&what, topic.error_code, topic.error_message.as_ref()) {
                self.warn_once(&topic.name, why, WHAT);
            } else {
                done.insert(topic.name.detached());
            }
        }
        grown.into_iter().filter(|(name, _)| done.contains(name)).collect()
    }

    /// Logs a warning unless it repeats the last one for this topic.
    fn warn_once(&mut self, topic: &Str, why: String, what: &str) {
        if self.warnings.get(topic) != Some(&why) {
            tracing::warn!(%topic, why, "{what}");
            self.warnings.insert(topic.detached(), why);
        }
    }
}

fn name_of(topic: &MetadataResponseTopic) -> Str {
    topic.name.as_ref().map(Str::detached).unwrap_or_default()
}

pub(super) fn remote(flow: &Flow, topic: &str) -> Str {
    Str::from(flow.policy.remote_topic(&flow.source.alias, topic))
}

/// Whether a topic of the source is copied, by its name.
pub(super) fn is_wanted(flow: &Flow, name: &str) -> bool {
    (flow.topics.has(name) || flow.copies_heartbeats && flow.policy.is_heartbeats(name))
        && !flow.policy.is_internal(name)
        && !flow.policy.is_cycle(name, &flow.target.alias)
}

/// A rejected topic and its error.
type RefusedTopic = (CreatableTopic, (ErrorCode, String));

/// Creates topics. Adds those that now exist to `created` and returns the rejected ones.
async fn create(
    target: &Client,
    topics: Vec<CreatableTopic>,
    created: &mut Vec<(Str, usize)>,
) -> Result<Vec<RefusedTopic>, String> {
    let request = create_request(target, topics.clone());
    let mut results: BTreeMap<Str, (ErrorCode, String)> = BTreeMap::new();
    for topic in target.call_controller(&request).await?.topics {
        let code = ErrorCode::from_code(topic.error_code);
        let why =
            check_code(&format!("topic {}", topic.name), topic.error_code, topic.error_message.as_ref());
        results.insert(topic.name.detached(), (code, why.err().unwrap_or_default()));
    }
    let mut refused = Vec::new();
    for topic in topics {
        match results.remove(&topic.name) {
            Some((ErrorCode::None | ErrorCode::TopicAlreadyExists, _)) => {
                created.push((topic.name, usize::try_from(topic.num_partitions).unwrap_or_default()));
            }
            Some(why) => refused.push((topic, why)),
            None => {}
        }
    }
    Ok(refused)
}
