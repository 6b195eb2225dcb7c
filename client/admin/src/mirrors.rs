//! The state of mirrors, as the leaders of their copies report it.

pub mod comparison;
pub mod cutover;
pub mod drill;
pub mod fence;
pub mod groups;
pub mod incomplete;
pub mod last_records;
pub mod loss;
pub mod lost_markers;
pub mod pair;
pub mod saved;
pub mod source;
pub mod streams;
pub mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use metadata::Mirror;
use metadata::pair::Phase;
use metadata::pair::calls::Report;
use protocol::messages::describe_log_dirs_response::SourceStatus;
use protocol::messages::{
    DescribeLogDirsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use protocol::{CollectMap, ErrorCode, Str, config};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::configs::{self, EntityKind};
use crate::error::check_resource;
use crate::offsets::{self, LATEST};
use crate::wait_limit::{Deadline, retried};
use crate::{AdminError, ErrorKind, each_broker, log_dirs};

/// A mirrored partition, as reported by its leader.
pub struct Copied {
    pub leader: i32,
    pub mirror: Str,
    pub state: Str,
    pub obstacle: Str,
    pub source_end: i64,
    pub behind_ms: i64,
}

impl Copied {
    /// The records that remain to be copied if the copy ends at `end`. None if that is unknown.
    pub fn lag(&self, end: i64) -> Option<i64> {
        (self.source_end >= 0)
            .then(|| (self.source_end - end).max(0))
            .filter(|lag| *lag > 0 || !self.is_stale())
    }
}

/// The state of a whole mirror.
pub struct Summary {
    /// The bootstrap servers of the source.
    pub source: Option<String>,
    pub state: &'static str,
    pub topics: usize,
    pub partitions: usize,
    pub behind_ms: Option<i64>,
    pub refused_topics: usize,
    pub obstacle: Option<Str>,
}

impl Summary {
    /// The mirror of a pair has the state of its cluster, unless it has a problem as a standby. `status` is that of any broker.
    pub fn in_pair(mut self, name: &str, status: &Report) -> Summary {
        if let Some(pair) = status.pair.as_ref().filter(|pair| pair.mirror == name) {
            if pair.phase != Phase::Standby || self.state == "copying" {
                self.state = pair.phase.name();
            }
            self.obstacle = self.obstacle.or(status.link_failure.as_ref().map(|why| why.to_string().into()));
        }
        self
    }
}

/// End offsets by partition.
pub type Ends = BTreeMap<NamedPartition, i64>;

/// The mirror state reported by all brokers.
#[derive(Default)]
pub struct Known {
    pub copies: BTreeMap<NamedPartition, Copied>,
    /// The brokers' reports by mirror name.
    pub statuses: BTreeMap<Str, Vec<SourceStatus>>,
    /// Errors of live brokers that did not respond. The partitions that they lead are missing from `copies`.
    pub silent: Vec<AdminError>,
    /// The topics with a partition that has no leader. Such partitions are missing from `copies` too.
    pub leaderless: BTreeSet<Str>,
}

impl Known {
    /// Says that the figures of mirrors may leave out partitions without a leader.
    pub fn offline(&self) -> Option<String> {
        let (first, count) = (self.leaderless.first()?, self.leaderless.len());
        Some(format!(
            "mirrored partitions may be missing, because {count} topic(s) have partitions without a leader, \
             such as {first}"
        ))
    }

    /// Whether `copies` lacks partitions of a mirror, as far as the other partitions reveal.
    pub fn is_partial(&self, name: &str) -> bool {
        let mut own = self.copies.iter().filter(|(_, copy)| *copy.mirror == *name).peekable();
        !self.silent.is_empty()
            || own.peek().is_none() && !self.leaderless.is_empty()
            || own.any(|((topic, _), _)| self.leaderless.contains(topic))
    }

    /// `settings` is the result of `settings_of`.
    pub fn summary(&self, name: &str, settings: &BTreeMap<String, Option<String>>) -> Summary {
        let copies: Vec<_> = self.copies.iter().filter(|(_, copy)| *copy.mirror == *name).collect();
        let topics: BTreeSet<&Str> = copies.iter().map(|((topic, _), _)| topic).collect();
        let statuses = self.statuses.get(name).map(Vec::as_slice).unwrap_or_default();
        let failure = statuses.iter().map(|status| &status.failure).find(|failure| !failure.is_empty());
        let stopped = copies.iter().find(|(_, copy)| *copy.state == *"diverged");
        let is_returned = !copies.is_empty() && copies.iter().all(|(_, copy)| *copy.state == *"returned");
        let is_paused = settings.get("paused").is_some_and(|value| value.as_deref() == Some("true"));
        let state = match (is_paused, failure, stopped) {
            (true, ..) => "paused",
            (_, Some(_), _) => "unreachable",
            (_, _, Some(_)) => "diverged",
            _ if is_returned => "returned",
            _ => "copying",
        };
        let waiting = copies.iter().find(|(_, copy)| !copy.obstacle.is_empty());
        let obstacle = failure.or(stopped.or(waiting).map(|(_, copy)| &copy.obstacle));
        Summary {
            source: settings.get("bootstrap.servers").cloned().flatten(),
            state,
            topics: topics.len(),
            partitions: copies.len(),
            behind_ms: copies
                .iter()
                .map(|(_, copy)| copy.behind_ms)
                .max()
                .filter(|_| copies.iter().all(|(_, copy)| copy.behind_ms >= 0)),
            refused_topics: statuses.iter().map(|status| status.refused.len()).sum(),
            obstacle: obstacle.cloned(),
        }
    }

    /// The mirrored partitions, limited to `topics` if any are given.
    pub fn partitions(&self, mirror: &str, topics: &[String]) -> Result<Vec<NamedPartition>, AdminError> {
        let is_requested = |topic: &Str| topics.is_empty() || topics.iter().any(|name| **name == **topic);
        let requested =
            self.copies.iter().filter(|((topic, _), copy)| *copy.mirror == *mirror && is_requested(topic));
        let (found, returned): (Vec<_>, Vec<_>) = requested.partition(|(_, copy)| *copy.state != *"returned");
        if let Some(((topic, _), _)) = returned.first().filter(|_| !topics.is_empty() || found.is_empty()) {
            return Err(AdminError::new(
                ErrorKind::Conflict,
                format!("topic {topic} was rolled back: delete it in this cluster to mirror it again"),
            )
            .about(format!("topic {topic}")));
        }
        let found: Vec<NamedPartition> = found.into_iter().map(|(key, _)| key.clone()).collect();
        let lacking = topics.iter().find(|topic| !found.iter().any(|(name, _)| **name == ***topic));
        match lacking {
            Some(topic) => Err(AdminError::new(
                ErrorKind::NotFound,
                format!("mirror {mirror} has no copy of topic {topic}"),
            )
            .about(format!("topic {topic}"))),
            None if found.is_empty() => {
                let message = format!(
                    "mirror {mirror} has no mirrored topics: none was created yet, or all were cut over"
                );
                Err(AdminError::new(ErrorKind::Conflict, message)
                    .about(format!("mirror {mirror}"))
                    .with_advice("; see `weir mirror list`"))
            }
            None => Ok(found),
        }
    }
}

/// Like `known`, but retries until every live broker has responded.
pub async fn all_known(client: &Client, deadline: &Deadline) -> Result<Known, AdminError> {
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let known = known(client).await?;
        let Some(why) = known.silent.first() else { return Ok(known) };
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(why.clone());
        }
    }
}

pub async fn known(client: &Client) -> Result<Known, AdminError> {
    // This also loads the leaders, for the offset requests that usually follow.
    let topics = client.metadata(None).await?.topics.into_iter();
    let offline =
        topics.filter(|topic| !topic.is_internal && topic.partitions.iter().any(|p| p.leader_id < 0));
    let leaderless = offline.filter_map(|topic| Some(topic.name?.detached())).collect();
    let responses =
        each_broker(client, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await?;
    let mut known = Known { silent: responses.silent, leaderless, ..Known::default() };
    for (leader, response) in responses.received {
        log_dirs::check_response(leader, response.error_code)?;
        for status in response.mirrors {
            known.statuses.entry(status.name.detached()).or_default().push(status);
        }
        for topic in response.results.iter().flat_map(|dir| &dir.topics) {
            for p in topic.partitions.iter().filter(|p| !p.mirror.is_empty()) {
                let copied = Copied {
                    leader,
                    mirror: p.mirror.detached(),
                    state: p.mirror_state.detached(),
                    obstacle: p.mirror_obstacle.detached(),
                    source_end: p.source_end_offset,
                    behind_ms: p.mirror_behind_ms,
                };
                known.copies.insert((topic.name.detached(), p.partition_index), copied);
            }
        }
    }
    Ok(known)
}

/// The configs set for a mirror. Secrets are None.
pub async fn settings_of(
    client: &Client,
    name: &str,
) -> Result<BTreeMap<String, Option<String>>, AdminError> {
    let set =
        configs::set_values(client, EntityKind::Mirror, name).await.map_err(|error| match error.kind() {
            ErrorKind::Forbidden => {
                error.context(|why| format!("this needs DESCRIBE_CONFIGS on the cluster: {why}"))
            }
            _ => error,
        })?;
    if set.is_empty() {
        return Err(AdminError::new(ErrorKind::NotFound, format!("there is no mirror {name}"))
            .about(format!("mirror {name}"))
            .with_advice("; see `weir mirror list`"));
    }
    Ok(set)
}

pub async fn set_paused(client: &Client, name: &str, is_paused: bool) -> Result<(), AdminError> {
    settings_of(client, name).await?;
    let value = if is_paused { "true" } else { "false" };
    configs::change(client, EntityKind::Mirror, name, &[("paused", Some(value))]).await
}

/// Notes about everything that is not copied.
pub fn left_out(statuses: &[SourceStatus]) -> Vec<String> {
    let refused = statuses.iter().flat_map(|status| &status.refused);
    let refused = refused.map(|refused| format!("topic {} is not copied: {}", refused.topic, refused.reason));
    let obstacles: BTreeSet<&str> =
        statuses.iter().flat_map(|status| status.access_obstacle.lines()).collect();
    refused.chain(obstacles.into_iter().map(str::to_owned)).collect()
}

/// The local end offsets of a mirror's partitions.
pub async fn ends(client: &Client, known: &Known, name: &str) -> BTreeMap<NamedPartition, i64> {
    let own = known.copies.iter().filter(|(_, copy)| *copy.mirror == *name).map(|(key, _)| key.clone());
    let ends = client.cluster.offsets_for(own, LATEST).await;
    ends.into_iter().filter_map(|(key, end)| Some((key, end.ok()?))).collect_map()
}

pub async fn offsets(client: &Client, partitions: &[NamedPartition]) -> Result<Ends, AdminError> {
    offsets::at(client, partitions, LATEST).await
}

/// The mirror, without its secrets.
pub async fn mirror(client: &Client, name: &str) -> Result<Mirror, AdminError> {
    let settings = settings_of(client, name).await?;
    let set = settings.iter().filter_map(|(name, value)| Some((Str::from(name.as_str()), value.as_deref()?)));
    let values = set.filter(|(name, _)| config::mirror().get(name).is_some());
    let values = values.map(|(name, value)| (name, Str::from(value))).collect();
    Mirror::parse(name, &values).map_err(|error| {
        AdminError::new(ErrorKind::Invalid, error.to_string()).about(format!("mirror {name}"))
    })
}

/// Changes configs of all topics in one step.
pub async fn set_topics(
    client: &Client,
    topics: &BTreeSet<Str>,
    configs: &[(&'static str, Option<&str>)],
) -> Result<(), AdminError> {
    let request = topic_changes(topics, configs);
    // The request is idempotent. A broker reports a time-out if the controller fails before it responds.
    let is_lost = |response: &IncrementalAlterConfigsResponse| {
        response.responses.iter().any(|topic| topic.error_code == ErrorCode::RequestTimedOut.code())
    };
    let call = || client.cluster.call_any(&request, true);
    let response = retried(client, call, |response| response.as_ref().is_ok_and(is_lost)).await?;
    response.responses.iter().try_for_each(|response| {
        check_resource(
            &format!("topic {}", response.resource_name),
            response.error_code,
            response.error_message.as_ref(),
        )
    })
}

fn topic_changes(
    topics: &BTreeSet<Str>,
    configs: &[(&'static str, Option<&str>)],
) -> IncrementalAlterConfigsRequest {
    let changes: Vec<_> = configs.iter().map(|(name, value)| configs::set_or_delete(name, *value)).collect();
    configs::alter_request(EntityKind::Topic, topics.iter().map(|topic| (topic.clone(), changes.clone())))
}
