//! The first page of a group: its verdict with the cause, its lag as a chart, and its partitions.

use admin::Remarks;
use admin::groups::describe::Described;
use admin::groups::lag::{self, Total};
use admin::groups::positions::{self, Position, Positions};
use admin::groups::{GroupType, function_errors};
use protocol::CollectMap;
use protocol::access::{Operation, Resource};
use protocol::history::Measure;
use protocol::messages::list_groups_response::{ListedGroup, PartitionLag};
use wire::client::NamedPartition;

use super::{owner_note, page, requested, tone, verdict_badge};
use crate::cells::{messages_link, numbers, optional, partition_table, some_of};
use crate::chart::{self, Unit};
use crate::history::{History, Query};
use crate::prelude::*;
use crate::topic::message_url;

/// The coordinator reports no lag for a partition without an offset.
type Row<'a> = (NamedPartition, (Position<'a>, Option<&'a PartitionLag>));

pub(super) async fn show(visit: Visit) -> Outcome {
    let client = visit.client();
    let group = requested(&visit).await?;
    let mut remarks = Remarks::default();
    let positions = visit.part("Offsets", positions::read(client, &group, &mut remarks)).await;
    remarks.failures.iter().for_each(|why| visit.missing("Offsets", why));
    let queries = [Query::whole(Measure::GroupLag, &group.name)];
    let (history, report) = tokio::join!(
        visit.part("Chart", async { Ok::<_, String>(History::read(client, &queries).await) }),
        visit.part("Lag", lag::of_group(client, &group)),
    );
    let history = history.unwrap_or_default();
    let mut report = report.unwrap_or_default();
    let added = async {
        function_errors::add(client, std::slice::from_mut(&mut report)).await.pop().map_or(Ok(()), Err)
    };
    visit.part("Failing batches", added).await;
    history.missing.iter().for_each(|why| visit.missing("Chart", why));
    let line = history.line("Unread records", Measure::GroupLag, &group.name);
    page(&visit, &group).refreshing().body(html! {
        (owner_note(&visit, &group).unwrap_or_default())
        @if let Some(cause) = lag::explain(&report) {
            (widgets::note(tone(&report.verdict), with_link(&visit, &report, &cause)))
        }
        (totals(&group, &report))
        (chart::ranges(&visit))
        (chart::render(&visit, "Lag", Unit::Records, &[line]))
        @if let Some(positions) = positions {
            (widgets::section("Partitions", partitions(&visit, &group, positions, &report.lags)))
        }
    })
}

/// Links the record at which a group stalls. The offset can be that of a transaction marker, so the list is linked too.
fn with_link(visit: &Visit, report: &ListedGroup, cause: &str) -> Markup {
    let worst =
        lag::worst_partition(report).filter(|it| visit.may(Operation::Read, Resource::topic(&it.topic)));
    let Some(worst) = worst else { return widgets::sentence(cause) };
    let index = worst.partition_index;
    let offset = worst.committed_offset;
    let record = format!("the record at offset {offset}");
    let Some((before, after)) = cause.rsplit_once(&record) else { return widgets::sentence(cause) };
    html! {
        (widgets::sentence(before))
        a href=(message_url(visit, &worst.topic, index, offset)) { (record) }
        (widgets::sentence(after)) ". " (messages_link(visit, &(worst.topic.clone(), index), offset))
    }
}

fn totals(group: &Described, report: &ListedGroup) -> Markup {
    let total = Total::of(&report.lags);
    let rate = |of: fn(&PartitionLag) -> f64| {
        let sum = report.lags.iter().map(of).reduce(|a, b| a + b);
        optional(sum.filter(|_| !report.lags.iter().any(lag::is_hidden)).map(format::rate))
    };
    let forecast = match total.drain_seconds.filter(|seconds| *seconds > 0.0) {
        Some(seconds) if seconds.is_infinite() => "not catching up".to_owned(),
        Some(seconds) => format!("caught up in {}", format::duration((seconds * 1e3) as i64)),
        None => "unread records".to_owned(),
    };
    let loss = total.loss_ms.map(|ms| format!("deleted in {}", format::duration(ms)));
    html! {
        div.stats {
            (widgets::stat("Verdict", verdict_badge(&report.verdict), "of the worst partition"))
            (widgets::stat("Lag", optional(total.records.map(format::count)), forecast))
            (widgets::stat("Oldest unread", optional(total.age_ms.map(format::duration)), loss.unwrap_or_default()))
            @let produced = html! { (rate(|lag| lag.produced_per_second)) " produced" };
            (widgets::stat("Consumed", rate(|lag| lag.consumed_per_second), produced))
            (widgets::stat("Members", format::count(group.members.len()), &group.state))
        }
    }
}

fn partitions<'a>(
    visit: &'a Visit,
    group: &Described,
    positions: Positions<'a>,
    lags: &'a [PartitionLag],
) -> Markup {
    let lags = lags.iter().map(|lag| ((lag.topic.clone(), lag.partition_index), lag)).collect_map();
    let rows =
        positions.into_iter().map(|(key, position)| (key.clone(), (position, lags.get(&key).copied())));
    let offset = if group.kind == GroupType::Share { "Start offset" } else { "Committed offset" };
    let verdict = |(_, (position, lag)): &Row<'a>| match (lag, position.current) {
        (Some(lag), _) => verdict_badge(&lag.verdict),
        (None, None) => widgets::state(Tone::Neutral, "no offset yet"),
        (None, Some(_)) => widgets::unknown(),
    };
    let readers =
        |(_, (position, _)): &Row<'a>| some_of(position.members.iter().map(|member| &member.client_id));
    partition_table(visit, "Partitions", rows.collect())
        .filter(|((topic, _), _)| topic.as_str())
        .tone(|(_, (_, lag))| lag.map_or(Tone::Neutral, |lag| tone(&lag.verdict)))
        .column(numbers("Lag", format::count, |(_, (_, lag)): &Row<'a>| lag.and_then(lag::records)))
        .column(Column::new("Verdict", verdict))
        .column(numbers(offset, format::count, |(_, (position, lag)): &Row<'a>| {
            lag.map(|lag| lag.committed_offset).filter(|offset| *offset >= 0).or(position.current)
        }))
        .column(numbers("End offset", format::count, |(_, (_, lag)): &Row<'a>| {
            lag.map(|lag| lag.end_offset).filter(|end| *end >= 0)
        }))
        .column(numbers("Oldest unread", format::duration, |(_, (_, lag)): &Row<'a>| {
            lag.map(|lag| lag.unread_for_ms).filter(|ms| *ms >= 0)
        }))
        .column(Column::new("Read by", readers))
        .empty("This group has no offsets and no assigned partitions.")
        .render()
}
