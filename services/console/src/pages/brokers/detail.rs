//! The pages of one broker: its state with its charts, and its settings.

use admin::cluster_state;
use admin::configs::{Entity, EntityKind};
use protocol::access::Operation;
use protocol::config;
use protocol::history::Measure;

use super::{Brokers, Row, disk};
use crate::cells::{optional, some_of};
use crate::chart::{self, Line, Unit};
use crate::history::{History, Query};
use crate::page::Page;
use crate::prelude::*;
use crate::settings::{self, Setting};

const CHARTED: [Measure; 4] =
    [Measure::BytesIn, Measure::BytesOut, Measure::ProduceMedianMs, Measure::ProduceP99Ms];

fn unknown(visit: &Visit) -> Problem {
    Problem::not_found(format!("Broker {} is not registered.", visit.param("broker")))
}

fn page(visit: &Visit, id: i32) -> Page<'_> {
    let url = || visit.url("/brokers").segment(id);
    let mut page =
        visit.page(format!("Broker {id}")).crumb("Brokers", visit.url("/brokers")).tab("State", url());
    if visit.may_on_cluster(Operation::DescribeConfigs) {
        page = page.tab("Settings", url().segment("settings"));
    }
    if visit.may_on_cluster(Operation::Alter) {
        page = page.menu_item("Drain", url().segment("drain"));
    }
    page
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let id: i32 = visit.param("broker").parse().map_err(|_| unknown(&visit))?;
    let brokers = Brokers::read(&visit, &CHARTED.map(|measure| Query::whole(measure, ""))).await?;
    let row = brokers.rows.iter().find(|row| row.id == id).ok_or_else(|| unknown(&visit))?;
    let role = optional(brokers.controllers.as_ref().map(|all| all.role(id)));
    let page = if brokers.is_refreshed() { page(&visit, id).refreshing() } else { page(&visit, id) };
    page.body(html! {
        (facts(row, role))
        @if !row.dirs.is_empty() { (widgets::section("Disks", html! { div.card { @for dir in &row.dirs { (disk(dir)) } } })) }
        (charts(&visit, &brokers.history, id))
    })
}

fn facts(row: &Row, role: Markup) -> Markup {
    let (tone, state) = row.state();
    let share =
        |of: fn(&cluster_state::Share) -> usize| optional(row.share.as_ref().map(of).map(format::count));
    widgets::facts([
        ("State", widgets::state(tone, state)),
        ("Controller", role),
        ("Version", optional(row.version.as_deref().map(widgets::name))),
        ("Addresses for clients", row.addresses()),
        ("Rack", some_of(&row.broker.rack)),
        ("Leaders", share(|share| share.leaders)),
        ("Replicas", share(|share| share.replicas)),
        ("Out of sync", share(|share| share.out_of_sync)),
    ])
}

/// Empty if the broker is down, or the user may not describe the cluster.
fn charts(visit: &Visit, history: &History, id: i32) -> Markup {
    let line = |label: &str, measure| {
        history.lines_by_broker(measure, "").remove(&id).map(|line| Line { label: label.to_owned(), ..line })
    };
    let traffic = [line("Produced", Measure::BytesIn), line("Consumed", Measure::BytesOut)];
    let traffic: Vec<Line> = traffic.into_iter().flatten().collect();
    let latency = [line("Median", Measure::ProduceMedianMs), line("99th percentile", Measure::ProduceP99Ms)];
    let latency: Vec<Line> = latency.into_iter().flatten().map(Line::without_zeros).collect();
    html! {
        @if !traffic.is_empty() {
            (chart::ranges(visit))
            div.charts {
                (chart::render(visit, "Traffic", Unit::BytesPerSecond, &traffic))
                (chart::render(visit, "Produce latency", Unit::Milliseconds, &latency))
            }
        }
    }
}

/// Fails unless the broker can describe its settings.
async fn entity(visit: &Visit, id: i32) -> Result<Entity, Problem> {
    let broker = cluster_state::brokers(visit.client()).await?.remove(&id).ok_or_else(|| unknown(visit))?;
    if broker.is_fenced {
        return Err(Problem::unavailable(format!("Broker {id} is offline, and only it knows its settings.")));
    }
    // Loads the address of the broker.
    visit.client().metadata(Some(&[])).await?;
    Ok(Entity { kind: EntityKind::Broker, name: id.to_string() })
}

pub(super) async fn settings(visit: Visit) -> Outcome {
    let id: i32 = visit.param("broker").parse().map_err(|_| unknown(&visit))?;
    let all = async { settings::read(&visit, &entity(&visit, id).await?).await }.await;
    let may_change = visit.may_on_cluster(Operation::AlterConfigs);
    let link = |setting: &Setting| {
        let url = visit.url("/brokers").segment(id).segment("settings").segment(&setting.name);
        (may_change && !setting.read_only).then_some(url)
    };
    match all {
        Ok(all) => page(&visit, id).body(html! {
            @if may_change { p.muted { "Select a setting to change it. Those without a link need a restart of the node." } }
            (settings::table(&visit, config::server(), all, link))
        }),
        Err(problem) => page(&visit, id).problem(Some(problem)).body(Markup::default()),
    }
}

pub(super) async fn edit_setting(visit: Visit) -> Outcome {
    let id: i32 = visit.param("broker").parse().map_err(|_| unknown(&visit))?;
    let url = visit.url("/brokers").segment(id);
    let page = visit.page(visit.param("setting")).crumb("Brokers", visit.url("/brokers"));
    let page = page.crumb(format!("Broker {id}"), url.clone());
    settings::edit::respond(&visit, page, entity(&visit, id).await?, url.segment("settings")).await
}
