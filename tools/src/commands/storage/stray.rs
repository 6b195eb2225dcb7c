//! `weir storage stray`: lists, adopts and discards the logs that brokers have set aside.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, check_code};
use admin::cluster_state;
use admin::words::format_bytes;
use metadata::deletions::KeptTopic;
use protocol::messages::describe_log_dirs_response::StrayLog;
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use protocol::{Str, Uuid};
use serde_json::Value;

use crate::cli::{StrayArgs, StrayCommand};
use crate::output::Output;

mod adopt;
pub(crate) mod kept;

/// Values of `StrayAction`.
const DISCARD: i8 = 1;
const ADOPT: i8 = 2;

const COLUMNS: [&str; 11] = [
    "broker",
    "name",
    "start_offset",
    "end_offset",
    "size_bytes",
    "written_seconds_ago",
    "topic_state",
    "topic",
    "partition",
    "topic_id",
    "log_dir",
];

#[derive(Clone)]
struct Stray {
    broker: i32,
    log: StrayLog,
}

impl Stray {
    fn request(&self, stray_action: i8) -> AlterReplicaLogDirsRequest {
        let (stray_log_dir, stray_name) = (self.log.log_dir.clone(), self.log.name.clone());
        AlterReplicaLogDirsRequest { stray_action, stray_log_dir, stray_name, ..Default::default() }
    }
}

/// The stray logs of a cluster.
#[derive(Default)]
struct Found {
    strays: Vec<Stray>,
    /// The brokers, log dirs and logs that could not be read.
    gaps: Vec<String>,
    topic_ids: BTreeMap<Str, Uuid>,
    /// The deleted topics whose grace period has not ended, by id.
    kept: BTreeMap<String, KeptTopic>,
    /// For each broker that has responded, the ids of the kept topics whose logs it has set aside.
    kept_by_broker: BTreeMap<i32, BTreeSet<String>>,
}

pub(super) async fn run(client: &Client, args: StrayArgs) -> Result<Output, String> {
    let found = Found::read(client, args.broker, false).await?;
    match args.command {
        StrayCommand::List => {
            let mut output = found.table(client, &found.strays);
            found.gaps.iter().for_each(|gap| output.failure(gap));
            Ok(output)
        }
        StrayCommand::Adopt { names, topic, replace, execute, .. } => {
            let mut strays = found.named(&names)?;
            strays.dedup_by(|a, b| is_same_purge(&a.log, &b.log));
            adopt::run(client, strays, topic.as_deref(), replace, execute).await
        }
        StrayCommand::Discard { names, topic, execute, .. } => {
            let strays = match &topic {
                Some(topic) => found.of_topic(topic),
                None => found.named(&names)?,
            };
            let mut output = discard(client, &found, &strays, execute).await;
            for gap in &found.gaps {
                if topic.is_some() { output.failure(gap) } else { output.note(gap) }
            }
            Ok(output)
        }
    }
}

/// The name of a stray log has only the start of a long topic name. It then fills a file name.
fn is_of_topic(log: &StrayLog, topic: &str) -> bool {
    const FILE_NAME_BYTES_MAX: usize = 255;
    log.topic == *topic || log.name.len() == FILE_NAME_BYTES_MAX && topic.starts_with(log.topic.as_str())
}

/// Whether two replicas have kept the same records. The name contains their offsets.
fn is_same_purge(one: &StrayLog, other: &StrayLog) -> bool {
    let is_readable_purge = |log: &StrayLog| log.is_purged && log.failure.is_empty();
    is_readable_purge(one)
        && is_readable_purge(other)
        && (&one.name, one.topic_id) == (&other.name, other.topic_id)
}

impl Found {
    async fn read(client: &Client, only: Option<i32>, with_configs: bool) -> Result<Found, String> {
        let topic_ids = client.topic_names().await?.into_iter().map(|(id, name)| (name, id)).collect();
        let mut found = Found { topic_ids, ..Found::default() };
        let mut brokers = cluster_state::brokers(client).await?;
        brokers.retain(|id, _| only.is_none_or(|only| only == *id));
        if let Some(id) = only.filter(|_| brokers.is_empty()) {
            return Err(format!("broker {id} is not registered"));
        }
        for (id, broker) in brokers {
            let listed = match broker.is_fenced {
                true => Err("it is down".to_owned()),
                false => found.add(client, id, with_configs).await,
            };
            found
                .gaps
                .extend(listed.err().map(|why| format!("cannot list the stray logs of broker {id}: {why}")));
        }
        Ok(found)
    }

    async fn add(&mut self, client: &Client, broker: i32, with_configs: bool) -> Result<(), String> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            include_strays: true,
            include_kept_configs: with_configs,
            ..Default::default()
        };
        let response = client.call_broker(broker, &request).await?;
        check_code("its log directories", response.error_code, None)?;
        if !response.lists_strays {
            return Err("it is not Weir, or an earlier release".to_owned());
        }
        for dir in response.results.iter().filter(|dir| dir.error_code != 0) {
            self.gaps.push(format!("cannot read the log dir {} of broker {broker}", dir.log_dir));
        }
        let kept: Vec<KeptTopic> = serde_json::from_slice(&response.kept_topics).unwrap_or_default();
        self.kept_by_broker.insert(broker, kept.iter().map(|it| it.id.clone()).collect());
        self.kept.extend(kept.into_iter().map(|it| (it.id.clone(), it)));
        for log in response.strays {
            if !log.failure.is_empty() {
                self.gaps.push(format!("cannot read {} on broker {broker}: {}", log.name, log.failure));
            }
            self.strays.push(Stray { broker, log });
        }
        Ok(())
    }

    fn of_topic(&self, topic: &str) -> Vec<Stray> {
        // Two long names may begin alike.
        let is_of_other =
            |log: &StrayLog| self.topic_ids.iter().any(|(name, id)| *id == log.topic_id && *name != *topic);
        self.strays
            .iter()
            .filter(|it| is_of_topic(&it.log, topic) && !is_of_other(&it.log))
            .cloned()
            .collect()
    }

    /// A name may also be the path of the directory.
    fn named(&self, names: &[String]) -> Result<Vec<Stray>, String> {
        let mut strays: Vec<Stray> = Vec::new();
        for name in names {
            let is_named = |it: &&Stray| {
                it.log.name == **name
                    || format!("{}/{}", it.log.log_dir, it.log.name) == *name.trim_end_matches('/')
            };
            let named: Vec<&Stray> = self.strays.iter().filter(is_named).collect();
            let Some((first, others)) = named.split_first() else {
                let gaps: String = self.gaps.iter().flat_map(|gap| ["\n", gap]).collect();
                return Err(format!("no stray log is named {name}; see `weir storage stray list`{gaps}"));
            };
            if !others.iter().all(|it| is_same_purge(&first.log, &it.log)) {
                return Err(format!("several stray logs are named {name}; use --broker, or the whole path"));
            }
            if !strays.iter().any(|it| it.broker == first.broker && it.log == first.log) {
                strays.extend(named.into_iter().cloned());
            }
        }
        Ok(strays)
    }

    fn table(&self, client: &Client, strays: &[Stray]) -> Output {
        let mut output = Output::new(&COLUMNS).only_in_json(4);
        let now_ms = client.host.clock().wall_ms();
        for Stray { broker, log } in strays {
            let topic_state = match self.topic_ids.get(&log.topic) {
                _ if log.is_purged => "purged",
                _ if self.kept.contains_key(&log.topic_id.to_string()) => "deleted",
                None => "missing",
                Some(id) if *id == log.topic_id => "exists",
                Some(_) => "other-id",
            };
            let age = (log.modified_ms > 0).then(|| (now_ms - log.modified_ms).max(0) / 1000);
            output.row(vec![
                (*broker).into(),
                log.name.as_str().into(),
                log.start_offset.into(),
                log.end_offset.into(),
                log.size_bytes.into(),
                Value::from(age),
                topic_state.into(),
                log.topic.as_str().into(),
                log.partition_index.into(),
                (log.topic_id != Uuid::ZERO).then(|| log.topic_id.to_string()).into(),
                log.log_dir.as_str().into(),
            ]);
        }
        output
    }
}

async fn discard(client: &Client, found: &Found, strays: &[Stray], execute: bool) -> Output {
    let size =
        |strays: &[Stray]| format_bytes(strays.iter().map(|it| it.log.size_bytes.unsigned_abs()).sum());
    if !execute {
        let mut output = found.table(client, strays);
        output.note(format!(
            "{} stray log(s) with {} would be deleted for good. They may be the only copies of these offsets. \
             Add --execute to delete them.",
            strays.len(),
            size(strays)
        ));
        return output;
    }
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    for stray in strays {
        let what = format!("{} was not discarded", stray.log.name);
        let result = match client.call_broker(stray.broker, &stray.request(DISCARD)).await {
            Ok(it) => check_code(&what, it.stray_error_code, Some(&it.stray_error_message)),
            Err(error) => Err(format!("{what}: {}", String::from(error))),
        };
        match result {
            Ok(()) => deleted.push(stray.clone()),
            Err(why) => failures.push(why),
        }
    }
    let mut output = found.table(client, &deleted);
    output.note(format!("Deleted {} stray log(s) with {}.", deleted.len(), size(&deleted)));
    failures.into_iter().for_each(|why| output.failure(why));
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_topic_name_selects_its_shortened_strays_and_no_others() {
        let stray = |broker, length, id| {
            let topic = "t".repeat(length);
            let name = Str::from(format!("{topic}-0.{:032x}-stray", 0));
            Stray {
                broker,
                log: StrayLog { name, topic: topic.into(), topic_id: Uuid(id), ..Default::default() },
            }
        };
        let strays = vec![stray(1, 214, 1), stray(2, 213, 2), stray(3, 214, 3)];
        let found =
            Found { strays, topic_ids: [("t".repeat(248).into(), Uuid(3))].into(), ..Found::default() };
        let brokers: Vec<i32> = found.of_topic(&"t".repeat(249)).iter().map(|it| it.broker).collect();
        assert_eq!(brokers, [1]);
    }
}
