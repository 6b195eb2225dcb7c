//! `--time` of a restore: selects the point in time, and reports what it leaves out.

use std::collections::BTreeSet;

use admin::configs::{self, EntityKind};
use admin::position::{Position, TIMESTAMP_MS_MIN};
use admin::{Remarks, moment, pasted};
use bucket::Bucket;
use protocol::calendar::in_utc;
use serde_json::Value;
use tiered::Layout;
use tiered::backup::{ClusterState, is_in_bucket};
use tiered::restore::{self, Found, Obstacle, Point, PointQuery, SavedGroups, TopicDir};

use super::topics::RESTORED_FROM;
use super::{Destination, report};
use crate::cli::ClusterRestoreArgs;

/// `latest` is the largest time.
pub(super) fn time_ms(text: &str, now_ms: i64) -> Result<i64, String> {
    let text = pasted::name(text);
    match Position::without_date(text) {
        Some(Position::Latest) => Ok(i64::MAX),
        Some(Position::Ago(ms)) => Ok(now_ms.saturating_sub(ms)),
        Some(Position::Offset(ms @ TIMESTAMP_MS_MIN..)) => Ok(ms),
        _ => moment::time_ms(text).map_err(|why| format!("--time: {}, or latest", why.full_message())),
    }
}

/// None without `--time`.
pub(super) fn query(args: &ClusterRestoreArgs, now_ms: i64) -> Result<Option<PointQuery>, String> {
    let Some(text) = &args.time else { return Ok(None) };
    let ignored_topics = args.ignored_topics.iter().map(|name| pasted::name(name).to_owned()).collect();
    let time_ms = time_ms(text, now_ms)?;
    Ok(Some(PointQuery { time_ms, includes_expired: args.expired, ignored_topics, topic_id: None }))
}

/// The point of an earlier run of this restore. `latest` must resume there, because a running source has later ones.
pub(super) async fn begun(
    destination: &Destination,
    source: &Layout,
    newest: Option<&ClusterState>,
) -> Result<Option<i64>, String> {
    let topics = newest.iter().flat_map(|state| &state.topics).filter(|topic| is_in_bucket(&topic.configs));
    for (topic, (id, _)) in topics.filter_map(|topic| Some((topic, destination.topics.get(&topic.name)?))) {
        let mut own = configs::set_values(&destination.client, EntityKind::Topic, &topic.name).await?;
        let target = TopicDir { layout: destination.layout.clone(), id: *id };
        let restored_from = match own.remove(RESTORED_FROM).flatten() {
            Some(unfinished) => Some(unfinished),
            None => restore::restored_source(&destination.bucket, &target)
                .await
                .map_err(|error| error.to_string())?,
        };
        let of_source =
            restored_from.filter(|text| text.starts_with(&format!("{}/{}", source.root(), topic.id)));
        if let Some((_, time)) = of_source.as_deref().and_then(|text| text.rsplit_once(" --time ")) {
            return Ok(moment::time_ms(time).ok());
        }
    }
    Ok(None)
}

/// Fails unless the bucket has the requested point. An earlier one is never restored in its place, because a restore
/// cannot be repeated in the same cluster.
pub(super) async fn find(
    bucket: &Bucket,
    (layout, lineage): (&Layout, &str),
    query: &PointQuery,
    is_dry_run: bool,
    remarks: &mut Remarks,
) -> Result<Point, String> {
    let Found { point, obstacle, errors } =
        restore::find_point(bucket, layout, lineage, query).await.map_err(|error| error.to_string())?;
    let mut why = obstacle.as_ref().map(|it| describe(it, query)).unwrap_or_default();
    for error in errors {
        why.push_str(&format!(", and {error}"));
        report::flaw(remarks, is_dry_run, error.to_string());
    }
    let is_latest = query.time_ms == i64::MAX;
    let requested = if is_latest { "any point in time".to_owned() } else { in_utc(query.time_ms) };
    match point {
        // Only the operator can decide to give up everything that came later.
        Some(point) if is_latest && matches!(obstacle, Some(Obstacle::Missing(..))) => Err(format!(
            "cannot restore the latest point, because {why}. Without --time, all other copied records come back. The \
             latest point before the loss is --time {}",
            in_utc(point.time_ms)
        )),
        Some(point) if is_latest || point.time_ms == query.time_ms => {
            let limit =
                if is_latest { format!("; no later one is possible, because {why}") } else { String::new() };
            remarks.note(format!("the restored point in time is {}{limit}", in_utc(point.time_ms)));
            Ok(point)
        }
        Some(point) => Err(format!(
            "cannot restore {requested}, because {why}. The latest point before it is --time {}",
            in_utc(point.time_ms)
        )),
        None => Err(format!(
            "cannot restore {requested}, because {why}. Without --time, all copied records come back"
        )),
    }
}

/// The latest point of the running cluster's backup. The check fails if objects are lost, or the point is too old.
pub(super) async fn check_latest(
    destination: &Destination,
    lineage: &str,
    args: &ClusterRestoreArgs,
    remarks: &mut Remarks,
) -> Result<Value, String> {
    let age_ms_max = args.max_age;
    let query = PointQuery { time_ms: i64::MAX, ..PointQuery::default() };
    let found = restore::find_point(&destination.bucket, &destination.layout, lineage, &query).await;
    let Found { point, obstacle, errors } = found.map_err(|error| error.to_string())?;
    errors.into_iter().for_each(|error| remarks.failure(error.to_string()));
    let (time_ms, why) = (
        point.map(|point| point.time_ms),
        obstacle.as_ref().map(|it| describe(it, &query)).unwrap_or_default(),
    );
    let age_ms = time_ms.map(|time_ms| (destination.client.host.clock().wall_ms() - time_ms).max(0));
    let text = match time_ms.zip(age_ms) {
        Some((time_ms, age_ms)) => format!(
            "the latest point in time is {}, {} s ago; no later one is possible, because {why}",
            in_utc(time_ms),
            age_ms / 1000
        ),
        None => format!("no point in time can be restored, because {why}"),
    };
    if age_ms_max.is_some_and(|max| age_ms.is_none_or(|age_ms| age_ms > max)) {
        remarks.failure(format!("the backup is older than --max-age: {text}"));
    } else {
        report::flaw(remarks, matches!(obstacle, Some(Obstacle::Missing(..))), text);
    }
    Ok(time_ms.map(in_utc).into())
}

fn describe(obstacle: &Obstacle, query: &PointQuery) -> String {
    // Only the restore of a cluster has the option.
    let advice = |topic: &str, effect: &str| match query.topic_id {
        Some(_) => String::new(),
        None => format!(" (--ignore-topic {topic} {effect})"),
    };
    match obstacle {
        Obstacle::NoHistory => {
            "the bucket has no history of this cluster, which brokers write from weir.version 2 on".to_owned()
        }
        Obstacle::HistoryBegins(ms) => {
            format!(
                "the history in the bucket begins at {} (see weir.remote.deleted.retention.ms)",
                in_utc(*ms)
            )
        }
        Obstacle::HistoryEnds(ms) => format!("the last backup is from {}", in_utc(*ms)),
        Obstacle::Missing(topic, partition, offsets) => format!(
            "the objects of offsets {} of partition {partition} of {topic} are missing or unreadable{}",
            report::ranges(&[*offsets]),
            advice(topic, "leaves them out")
        ),
        Obstacle::Log(topic, partition) if protocol::InternalTopic::of(topic).is_some() => {
            format!("the offsets of groups were not saved later (partition {partition} of {topic})")
        }
        Obstacle::Log(topic, partition) => format!(
            "no later copy is complete for partition {partition} of {topic}{}",
            advice(topic, "accepts that")
        ),
    }
}

/// Names what the newest backup has and the point lacks.
pub(super) fn note_omissions(
    point: &Point,
    query: &PointQuery,
    (newest, groups): (Option<&ClusterState>, &SavedGroups),
    remarks: &mut Remarks,
) {
    let topics = &point.backup.state.topics;
    let ids: BTreeSet<&str> = topics.iter().map(|topic| topic.id.as_str()).collect();
    let later =
        newest.iter().flat_map(|state| &state.topics).filter(|topic| !ids.contains(topic.id.as_str()));
    let later_groups = groups.groups.keys().filter(|id| !point.groups.contains_key(*id));
    let later_groups: BTreeSet<&String> = later_groups.chain(&point.unsaved_groups).collect();
    let (internal, unknown): (Vec<&String>, Vec<&String>) = (query.ignored_topics.iter())
        .filter(|name| !topics.iter().any(|topic| topic.name == **name))
        .partition(|name| *name == protocol::InternalTopic::ConsumerOffsets.name());
    let notes: [(&str, Vec<&String>); 6] = [
        (
            "groups may have earlier offsets than at the point, or none, because this topic was ignored",
            internal,
        ),
        (
            "these topics were created after the point and do not come back",
            later.map(|topic| &topic.name).collect(),
        ),
        (
            "these groups had no offsets at the point; reset them before they start",
            later_groups.into_iter().collect(),
        ),
        (
            "these topics may end before the point, and their transactions may be incomplete",
            point.ignored_topics.iter().collect(),
        ),
        ("these topics were deleted, and their grace period has ended", point.purged_topics.iter().collect()),
        ("--ignore-topic names topics that did not exist at the point", unknown),
    ];
    for (text, names) in notes.into_iter().filter(|(_, names)| !names.is_empty()) {
        remarks.note(format!("{text}: {}", report::some_of(&names)));
    }
}
