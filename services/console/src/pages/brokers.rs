//! The brokers with their replicas and disks, and the moves of replicas that are running.

mod detail;
mod execute;
mod moves;
mod plan;
mod replication;

use std::collections::BTreeMap;

use admin::client::check_code;
use admin::cluster_state::{self, BrokerState, ClusterState, Share};
use admin::{AdminError, balance, log_dirs, quorum};
use metadata::Endpoint;
use protocol::access::Operation;
use protocol::history::Measure;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use crate::cells::{numbers, optional, some_of};
use crate::history::{History, Query};
use crate::jobs;
use crate::prelude::*;

/// A larger cluster is not read periodically, because each update needs the metadata of all partitions.
const REFRESHED_PARTITIONS_MAX: usize = 10_000;

struct Row {
    id: i32,
    broker: BrokerState,
    /// The listener names and addresses for clients.
    addresses: Vec<(String, String)>,
    share: Option<Share>,
    /// Empty if they are unknown.
    dirs: Vec<DescribeLogDirsResult>,
    /// Whether the broker did not respond to the request for its directories.
    is_silent: bool,
    version: Option<String>,
}

/// The voters of the metadata quorum.
struct Controllers {
    active: i32,
    voters: Vec<i32>,
}

impl Controllers {
    /// None if they are unknown, or the user may not see them.
    async fn read(visit: &Visit) -> Option<Controllers> {
        let read = async {
            let response = visit.client().call(&quorum::request()).await?;
            let log = quorum::metadata_log(&response)?;
            let voters = log.current_voters.iter().map(|voter| voter.replica_id).collect();
            Ok::<_, AdminError>(Controllers { active: log.leader_id, voters })
        };
        if visit.may_on_cluster(Operation::Describe) { visit.part("Controllers", read).await } else { None }
    }

    fn role(&self, id: i32) -> Markup {
        match self.voters.contains(&id) {
            true if id == self.active => html! { strong { "active" } },
            true => html! { "standby" },
            false => html! { span.muted { "no" } },
        }
    }

    /// Names the controllers that have no row, because they are not brokers.
    fn others(&self, rows: &[Row]) -> Markup {
        let others: Vec<i32> =
            self.voters.iter().copied().filter(|id| rows.iter().all(|row| row.id != *id)).collect();
        html! {
            @if !others.is_empty() {
                p {
                    "Controllers without a broker: "
                    @for (at, id) in others.iter().enumerate() {
                        @if at > 0 { ", " } "node " (id) " (" (self.role(*id)) ")"
                    }
                }
            }
        }
    }
}

impl Row {
    fn state(&self) -> (Tone, &'static str) {
        match self {
            _ if self.broker.is_fenced => (Tone::Bad, "offline"),
            _ if self.is_silent => (Tone::Warning, "no response"),
            _ if self.is_cordoned() => (Tone::Warning, "cordoned"),
            _ => (Tone::Good, "online"),
        }
    }

    fn addresses(&self) -> Markup {
        html! {
            @for (listener, address) in &self.addresses {
                div { small { (widgets::name(address)) " " span.muted { (widgets::name(listener)) } } }
            }
        }
    }

    fn is_cordoned(&self) -> bool {
        !self.dirs.is_empty() && self.dirs.iter().all(|dir| dir.is_cordoned)
    }
}

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/brokers", list),
        Route::get("/brokers/rebalance", plan::show),
        Route::post("/brokers/rebalance", execute::start).with_large_form(),
        Route::get("/brokers/{broker}", detail::show),
        Route::get("/brokers/{broker}/settings", detail::settings),
        Route::form("/brokers/{broker}/settings/{setting}", detail::edit_setting),
        Route::get("/brokers/{broker}/drain", plan::show),
        Route::post("/brokers/{broker}/drain", execute::start).with_large_form(),
        Route::post("/brokers/{broker}/uncordon", uncordon),
        Route::post("/brokers/cancel", moves::cancel),
        Route::get("/topics/{topic}/replication", replication::show),
        Route::post("/topics/{topic}/replication", execute::start).with_large_form(),
    ]
}

/// What the list and the page of one broker show.
struct Brokers {
    rows: Vec<Row>,
    state: Option<ClusterState>,
    controllers: Option<Controllers>,
    history: History,
}

impl Brokers {
    /// Brokers report their version with the response to any of `queries`.
    async fn read(visit: &Visit, queries: &[Query]) -> Result<Brokers, Problem> {
        let client = visit.client();
        let brokers = cluster_state::brokers(client).await?;
        let sees_disks = visit.may_on_cluster(Operation::Describe);
        let (state, dirs, controllers, history) = tokio::join!(
            visit.part("Replicas", ClusterState::without_configs(client, None)),
            async { if sees_disks { visit.part("Disks", disks(visit)).await } else { None } },
            Controllers::read(visit),
            History::read(client, queries),
        );
        let has_dirs = dirs.is_some();
        let mut dirs = dirs.unwrap_or_default();
        let image = visit.unfiltered_image();
        let row = |(id, broker): (i32, BrokerState)| {
            let share = state.as_ref().map(|state| cluster_state::share(state, id));
            let listeners = image.cluster.broker(id).map_or(&[][..], |registered| &registered.listeners);
            let addresses = client_addresses(listeners, &broker);
            let dirs = dirs.remove(&id).unwrap_or_default();
            let version = history.version(id).map(str::to_owned);
            Row { id, broker, addresses, share, is_silent: has_dirs && dirs.is_empty(), dirs, version }
        };
        Ok(Brokers { rows: brokers.into_iter().map(row).collect(), state, controllers, history })
    }

    fn is_refreshed(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.partitions.len() <= REFRESHED_PARTITIONS_MAX)
    }
}

async fn list(visit: Visit) -> Outcome {
    // Plans need the disks, so a user who may not see them gets no buttons.
    let may_plan = visit.may_on_cluster(Operation::Describe);
    let running = async {
        if may_plan { visit.part("Moves", cluster_state::reassignments(visit.client())).await } else { None }
    };
    let queries = [Query::latest(Measure::Leaders)];
    let (brokers, running) = tokio::join!(Brokers::read(&visit, &queries), running);
    let brokers = brokers?;
    let progress = match brokers.state.as_ref().zip(running).filter(|(_, running)| !running.is_empty()) {
        Some((state, running)) => moves::progress(&visit, state, running).await,
        None => Markup::default(),
    };
    let is_refreshed = brokers.is_refreshed();
    let others = brokers.controllers.as_ref().map(|controllers| controllers.others(&brokers.rows));
    let table = table(&visit, brokers.rows, brokers.controllers.as_ref(), may_plan);
    let mut page = visit.page("Brokers");
    if may_plan {
        page =
            page.actions(html! { a.button.primary href=(visit.url("/brokers/rebalance")) { "Rebalance…" } });
    }
    let job = jobs::status(&visit, execute::SUBJECT);
    if job.is_some() || is_refreshed {
        page = page.refreshing();
    }
    page.body(html! { (job.unwrap_or_default()) (table) (others.unwrap_or_default()) (progress) })
}

/// The console uses the inter-broker listener, so `broker` has that address. Clients use it only if there is no other.
fn client_addresses(listeners: &[Endpoint], broker: &BrokerState) -> Vec<(String, String)> {
    let is_internal = |it: &Endpoint| *it.host == *broker.host && i32::from(it.port) == broker.port;
    let has_others = !listeners.iter().all(is_internal);
    let shown = listeners.iter().filter(|it| !has_others || !is_internal(it));
    shown.map(|it| (it.name.to_string(), format::address(it))).collect()
}

/// The log directories by broker, without their partitions.
async fn disks(visit: &Visit) -> Result<BTreeMap<i32, Vec<DescribeLogDirsResult>>, String> {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    let responses = admin::each_broker(visit.client(), &request).await?;
    responses.silent.iter().for_each(|why| visit.missing("Disks", why));
    let mut dirs = BTreeMap::new();
    for (id, response) in responses.received {
        check_code("cannot describe the log directories", response.error_code, None)?;
        dirs.insert(id, response.results);
    }
    Ok(dirs)
}

fn table(visit: &Visit, rows: Vec<Row>, controllers: Option<&Controllers>, may_plan: bool) -> Markup {
    let name = |row: &Row| {
        html! { a href=(visit.url("/brokers").segment(row.id)) { "Broker " (row.id) } (row.addresses()) }
    };
    let table = Table::new(visit, "Brokers", rows)
        .tone(|row| row.state().0)
        .column(Column::new("Broker", name).sorted(|a, b| a.id.cmp(&b.id)))
        .column(Column::new("State", |row: &Row| widgets::state(row.state().0, row.state().1)))
        .column(Column::new("Controller", |row: &Row| optional(controllers.map(|all| all.role(row.id)))))
        .column(Column::new("Version", |row: &Row| optional(row.version.as_deref().map(widgets::name))))
        .column(Column::new("Rack", |row: &Row| some_of(&row.broker.rack)))
        .column(numbers("Leaders", format::count, |row: &Row| Some(row.share.as_ref()?.leaders as i64)))
        .column(numbers("Replicas", format::count, |row: &Row| Some(row.share.as_ref()?.replicas as i64)))
        .column(numbers("Out of sync", format::count, |row: &Row| {
            Some(row.share.as_ref()?.out_of_sync as i64)
        }));
    if !may_plan {
        return table.render();
    }
    table
        .column(Column::new("Disks", |row: &Row| html! { @for dir in &row.dirs { (disk(dir)) } }))
        .column(Column::new("Actions", |row: &Row| actions(visit, row)))
        .render()
}

fn disk(dir: &DescribeLogDirsResult) -> Markup {
    let used = dir.total_bytes - dir.usable_bytes;
    let state = log_dirs::state(dir);
    html! {
        @if dir.total_bytes > 0 {
            div.nowrap {
                (widgets::meter("Disk usage", used, dir.total_bytes))
                " " (format::bytes(used)) " of " (format::bytes(dir.total_bytes))
            }
            @if dir.full_in_ms >= 0 { div { "Full in " (format::duration(dir.full_in_ms)) } }
            (autoscaling(dir))
        }
        div { small { (widgets::name(&dir.log_dir)) @if state != "online" { " " strong { (state) } } } }
    }
}

fn autoscaling(dir: &DescribeLogDirsResult) -> Markup {
    html! {
        @if dir.growth_target_percent >= 0 { div { "Grows above " (dir.growth_target_percent) " %" } }
        @if let Some(growth) = dir.growths.iter().rfind(|growth| growth.failure.is_empty()) {
            div { "Last expansion: " (format::bytes(growth.from_bytes)) " to " (format::bytes(growth.to_bytes)) }
        }
        @if !dir.growth_obstacle.is_empty() { div { strong { "Cannot grow: " } (dir.growth_obstacle.as_str()) } }
    }
}

fn actions(visit: &Visit, row: &Row) -> Markup {
    let url = |action| visit.url("/brokers").segment(row.id).segment(action);
    html! {
        div.row {
            (widgets::button(url("drain"), "Drain…"))
            @if row.is_cordoned() { (form::post(url("uncordon"), html! { button { "Uncordon" } })) }
        }
    }
}

async fn uncordon(visit: Visit) -> Outcome {
    let id = visit.parsed("broker")?.ok_or_else(|| Problem::invalid("The broker id is missing."))?;
    balance::uncordon(visit.client(), id).await?;
    visit.done(visit.url("/brokers"), format!("Broker {id} accepts replicas again."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_shows_its_autoscaling() {
        let mut dir = DescribeLogDirsResult { total_bytes: 1 << 30, usable_bytes: 0, ..Default::default() };
        assert_eq!(autoscaling(&dir).into_string(), "");
        (dir.growth_target_percent, dir.growth_obstacle) = (60, "<quota>".into());
        dir.growths.resize_with(2, Default::default);
        (dir.growths[0].to_bytes, dir.growths[1].failure) = (1 << 30, "refused".into());
        let shown = disk(&dir).into_string();
        for part in ["Grows above 60 %", &format!(" to {}", format::bytes(1 << 30)), "&lt;quota&gt;"] {
            assert!(shown.contains(part), "{part} is not in {shown}");
        }
    }

    #[test]
    fn the_inter_broker_address_is_shown_only_if_clients_have_no_other() {
        let endpoint = |(name, host, port): (&str, &str, u16)| Endpoint {
            name: name.into(),
            host: host.into(),
            port,
            security_protocol: 0,
        };
        let listeners = [("NODES", "a", 9093), ("CLIENTS", "::1", 9092)].map(endpoint);
        let broker = BrokerState { host: "a".to_owned(), port: 9093, rack: None, is_fenced: false };
        assert_eq!(client_addresses(&listeners, &broker), [("CLIENTS".to_owned(), "[::1]:9092".to_owned())]);
        assert_eq!(client_addresses(&listeners[..1], &broker), [("NODES".to_owned(), "a:9093".to_owned())]);
    }
}
