//! Checks whether a fail-over would work now. It changes nothing.

use std::time::Duration;

use futures_util::FutureExt;
use metadata::pair::objects::calls::{Check, Finding, ObjectCall, reply_in};
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::{Known, ends, known, left_out, settings_of};
use crate::client::Client;
use crate::wait_limit::retried;
use crate::{AdminError, ErrorKind, each_broker};

/// A disk with less room, or one that fills up sooner, is a problem.
const FREE_BYTES_MIN: i64 = 1 << 30;
const FULL_IN_MS_MIN: i64 = 3_600_000;

pub struct Drill {
    /// None if it is unknown.
    pub possible_loss_ms: Option<i64>,
    /// Sorted by check.
    pub findings: Vec<Finding>,
}

/// `client` is that of the standby.
pub async fn run(client: &Client, name: &str, loss_max: Duration) -> Result<Drill, AdminError> {
    let settings = settings_of(client, name).await?;
    let (pair, mut findings): (_, Vec<Finding>) =
        reply_in(&client.call(&ObjectCall::Drill.request()).await?)?;
    if pair.mirror != name {
        return Err(AdminError::new(
            ErrorKind::Invalid,
            format!("the mirror of this pair is {}", pair.mirror),
        ));
    }
    let known = known(client).await?;
    let possible_loss_ms = known.possible_loss_ms(name);
    let loss = match possible_loss_ms {
        Some(ms) => format!("a fail-over may lose the records of {:.1} s", ms as f64 / 1e3),
        None => "the possible loss is unknown".to_owned(),
    };
    let is_too_high = possible_loss_ms.is_none_or(|ms| Duration::from_millis(ms.unsigned_abs()) > loss_max);
    let mut problems = Vec::from_iter(is_too_high.then(|| loss.clone()));
    if known.summary(name, &settings).state == "paused" {
        problems.push(format!("the mirror is paused: run `weir mirror resume {name}`"));
    }
    problems.extend(
        obstacles(&known, name).into_iter().filter(|why| findings.iter().all(|it| it.detail != *why)),
    );
    findings.extend(Check::Lag.findings(problems, loss));
    findings.extend(check_disks(client, &known, name).await?);
    findings.sort_by_key(|finding| finding.check);
    Ok(Drill { possible_loss_ms, findings })
}

/// The failures of the check `settings`. Fails unless `client` is that of a standby that reaches its primary.
pub async fn different_settings(client: &Client) -> Result<Vec<String>, AdminError> {
    let attempt = || compare_settings(client).boxed();
    let result =
        retried(client, attempt, |it| it.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable))
            .await;
    result.map_err(|error| error.context(|why| format!("cannot compare the settings of the clusters: {why}")))
}

async fn compare_settings(client: &Client) -> Result<Vec<String>, AdminError> {
    let (_, findings) = reply_in::<Vec<Finding>>(&client.call(&ObjectCall::Drill.request()).await?)?;
    let problems = |check: Check| {
        findings.iter().filter(move |it| it.check == check && it.is_problem).map(|it| it.detail.clone())
    };
    if let Some(why) = problems(Check::Link).next() {
        return Err(AdminError::new(ErrorKind::Unavailable, why));
    }
    Ok(problems(Check::Settings).collect())
}

fn obstacles(known: &Known, name: &str) -> Vec<String> {
    let mut found = known.statuses.get(name).map(|statuses| left_out(statuses)).unwrap_or_default();
    let blocked = known.copies.iter().filter(|(_, copy)| *copy.mirror == *name && !copy.obstacle.is_empty());
    let mut blocked: Vec<_> = blocked.collect();
    blocked.dedup_by_key(|(_, copy)| copy.obstacle.clone());
    found.extend(blocked.iter().map(|((topic, index), copy)| format!("{topic}-{index}: {}", copy.obstacle)));
    found.extend(known.silent.iter().map(String::from));
    found
}

async fn check_disks(client: &Client, known: &Known, name: &str) -> Result<Vec<Finding>, AdminError> {
    let ends = ends(client, known, name).await;
    let responses =
        each_broker(client, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await?;
    let mut problems = Vec::new();
    for (broker, response) in &responses.received {
        for dir in response.results.iter().filter(|dir| !dir.is_released) {
            let needed = FREE_BYTES_MIN.saturating_add(uncopied_bytes(dir, known, &ends));
            let problem = if dir.error_code != 0 {
                "is offline".to_owned()
            } else if (0..needed).contains(&dir.usable_bytes) {
                format!("has {} MiB free, and needs {} MiB", dir.usable_bytes >> 20, needed >> 20)
            } else if (0..FULL_IN_MS_MIN).contains(&dir.full_in_ms) {
                "will be full within an hour".to_owned()
            } else {
                continue;
            };
            problems.push(format!("{} of broker {broker} {problem}", dir.log_dir));
        }
    }
    Ok(Check::Capacity.findings(problems, "all disks have room".to_owned()))
}

/// A lower estimate, from the bytes per offset that each replica has so far.
fn uncopied_bytes(dir: &DescribeLogDirsResult, known: &Known, ends: &super::Ends) -> i64 {
    let replicas =
        dir.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
    let bytes = replicas.filter_map(|(topic, replica)| {
        let key = (topic.clone(), replica.partition_index);
        let end = *ends.get(&key)?;
        Some(known.copies.get(&key)?.lag(end)?.saturating_mul(replica.partition_size.checked_div(end)?))
    });
    bytes.fold(0, i64::saturating_add)
}
