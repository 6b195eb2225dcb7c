//! The first page: the health of the cluster, its problems with their remedies, and charts of the last hours.

mod findings;
mod tiles;
mod zones;

use protocol::history::Measure;
use protocol::messages::describe_cluster_response::Problem as Report;
use protocol::problems::ProblemKind;

use crate::chart::{self, Line, Unit};
use crate::history::{History, Query};
use crate::prelude::*;

const CHARTED: [Measure; 6] = [
    Measure::BytesIn,
    Measure::BytesOut,
    Measure::ProduceMedianMs,
    Measure::ProduceP99Ms,
    Measure::DiskUsedPercent,
    Measure::Lag,
];
const COUNTED: [Measure; 4] =
    [Measure::RecordsIn, Measure::DiskGrowthPercent, Measure::Leaders, Measure::Groups];
/// The legend omits a forecast that is further away.
const FORECAST_HOURS_MAX: f64 = 365.0 * 24.0;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/", show),
        Route::get("/problems", problems),
        Route::get(zones::PATH, zones::show),
        Route::get(tiles::PATH, tiles::of_services),
    ]
}

async fn show(visit: Visit) -> Outcome {
    let charted = CHARTED.map(|measure| Query::whole(measure, ""));
    let queries = [&charted[..], &COUNTED.map(Query::latest), &[Query::Problems]].concat();
    let client = visit.client();
    let (history, brokers, deliveries, balancer) = tokio::join!(
        History::read(client, &queries),
        visit.part("Brokers", admin::cluster_state::brokers(client)),
        super::deliveries::all(&visit),
        super::balancer::status(&visit),
    );
    for why in &history.missing {
        visit.missing("Charts and problems", why);
    }
    // Brokers omit their own series for users who may not describe the cluster.
    let sees_cluster = !history.lines_by_broker(Measure::BytesIn, "").is_empty();
    let is_complete = history.missing.is_empty() && deliveries.is_some();
    let evidence = findings::Evidence {
        history: &history,
        down: brokers.iter().flatten().filter(|(_, broker)| broker.is_fenced).map(|(id, _)| *id).collect(),
        balancer,
        empty_groups: findings::empty_groups(&visit, &history).await,
    };
    let found = findings::collect(&visit, &evidence);
    let has_racks = brokers.iter().flatten().any(|(_, broker)| broker.rack.is_some());
    let brokers =
        brokers.map(|all| format!("{} of {}", all.values().filter(|b| !b.is_fenced).count(), all.len()));
    let total = |measure, unit: Unit| {
        let sum = unit.format(history.latest(measure).values().fold(0.0, |sum, value| sum + value));
        if history.missing.is_empty() { sum } else { format!("at least {sum}") }
    };
    let scope = if sees_cluster { "of the cluster" } else { "of what you may see" };
    let body = html! {
        div.stats {
            (widgets::stat("Health", findings::verdict(&found, is_complete), scope))
            (widgets::stat("Brokers", brokers.as_deref().unwrap_or("unknown"), "online"))
            @if sees_cluster {
                (widgets::stat("Partitions", total(Measure::Leaders, Unit::Records), "with a leader"))
                (widgets::stat("Groups", total(Measure::Groups, Unit::Records), "of all types"))
                (widgets::stat("Records", total(Measure::RecordsIn, Unit::RecordsPerSecond), "produced"))
            }
            (tiles::of_deliveries(&visit, &deliveries.unwrap_or_default()))
            div.tiles id="summary" data-source=(visit.url(tiles::PATH)) data-keep {}
        }
        @for finding in &found { (finding.render()) }
        @if sees_cluster {
            (charts(&visit, &history))
        } @else if history.missing.is_empty() {
            (widgets::empty("The charts and the state of the nodes need the DESCRIBE permission on the cluster."))
        }
    };
    let zones = html! { @if has_racks { a.button href=(visit.url(zones::PATH)) { (zones::TITLE) } } };
    visit.page("Overview").actions(zones).refreshing().body(body)
}

/// Everything that has one kind of problem.
async fn problems(visit: Visit) -> Outcome {
    let kind = visit.parsed("kind")?.and_then(ProblemKind::from_code);
    let kind = kind.ok_or_else(|| Problem::not_found("There is no such kind of problem."))?;
    let history = History::read(visit.client(), &[Query::Problems]).await;
    history.missing.iter().for_each(|why| visit.missing("Problems", why));
    let name = Column::new("Name", |report: &&Report| findings::subject(&visit, kind, report));
    let since = Column::new("Since", |report: &&Report| findings::since(&visit, report.age_ms));
    let table = Table::new(&visit, "Problems", history.problems().remove(&kind).unwrap_or_default())
        .filter(|report| &report.name)
        .empty("Nothing has this problem now.")
        .column(name.sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("Details", |report: &&Report| findings::detail(report)))
        .column(since.sorted(|a, b| b.age_ms.cmp(&a.age_ms)))
        .render();
    visit.page(kind.row().title).crumb("Overview", visit.url("/")).refreshing().body(table)
}

fn charts(visit: &Visit, history: &History) -> Markup {
    let line = |label, measure| history.line(label, measure, "");
    let traffic = [line("Produced", Measure::BytesIn), line("Consumed", Measure::BytesOut)];
    let latency = [line("Median", Measure::ProduceMedianMs), line("99th percentile", Measure::ProduceP99Ms)];
    let latency = latency.map(Line::without_zeros);
    let mut lag = line("Unread records of all groups", Measure::Lag);
    if history.problems().contains_key(&ProblemKind::NoLeader) {
        lag.gaps.push("The lag in partitions without a leader is missing.".to_owned());
    }
    html! {
        (chart::ranges(visit))
        div.charts {
            (chart::render(visit, "Traffic", Unit::BytesPerSecond, &traffic))
            (chart::render(visit, "Produce latency of the slowest broker", Unit::Milliseconds, &latency))
            (chart::render(visit, "Consumer lag", Unit::Records, &[lag]))
            (chart::render(visit, "Usage of the fullest disks", Unit::Percent, &fullest_disks(history)))
        }
    }
}

fn fullest_disks(history: &History) -> Vec<Line> {
    let growths = history.lines_by_broker(Measure::DiskGrowthPercent, "");
    let used = |line: &Line| line.at(0).unwrap_or_default();
    let mut lines: Vec<_> = history.lines_by_broker(Measure::DiskUsedPercent, "").into_iter().collect();
    lines.sort_by(|one, other| used(&other.1).total_cmp(&used(&one.1)));
    lines.truncate(chart::LINES_MAX);
    lines.sort_by_key(|(broker, _)| *broker);
    let with_forecast = |(broker, mut line): (i32, Line)| {
        let growth = growths.get(&broker).and_then(|growth| growth.at(0)).unwrap_or_default();
        let hours = (100.0 - used(&line)) / growth;
        if hours < FORECAST_HOURS_MAX {
            line.label += &format!(" (full in {})", format::duration((hours * 3_600_000.0) as i64));
        }
        // A broker has no usage before it first measures its volumes.
        Line { growth_per_hour: Some(growth), ..line.without_zeros() }
    };
    lines.into_iter().map(with_forecast).collect()
}
