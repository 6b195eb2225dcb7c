//! Open transactions, and the partitions in which they block `read_committed` consumers.
//!
//! Coordinators know the age of a transaction. Only partition leaders know hanging transactions, which no coordinator
//! will end. The two lists need different permissions, so the page shows each without the other.

mod abort;

use std::time::Duration;

use admin::Client;
use admin::offsets::{self, LATEST};
use admin::transactions::hanging::{self, Finding, Status};
use admin::transactions::{coordinators, partition_names};
use protocol::messages::describe_transactions_response::TransactionState;
use wire::client::NamedPartition;

use crate::cells::{names, numbers, optional, partition_table, some_of};
use crate::prelude::*;

/// A user without the permission to read causes one failure for each topic.
const FAILURES_MAX: usize = 8;

/// With the number of offsets that the transaction holds back.
type Blocked = (NamedPartition, (Finding, Option<i64>));

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/transactions", show),
        Route::get("/transactions/abort", abort::show),
        Route::post("/transactions/abort", abort::apply),
    ]
}

async fn show(visit: Visit) -> Outcome {
    // Without retries, an offline partition is reported as missing and does not delay the others.
    let mut client = visit.client().clone();
    client.timeout = Duration::ZERO;
    let mut failures = Vec::new();
    let (open, blocked) = tokio::join!(
        visit.part("Open transactions", coordinators::open(&client, &mut failures)),
        visit.part("Blocked partitions", blocked(&visit, &client)),
    );
    failures.iter().for_each(|why| visit.missing("Open transactions", why));
    visit.check_coordinators("Open transactions", protocol::InternalTopic::TransactionState);
    let oldest_ms = open.iter().flatten().filter_map(|state| age_ms(&visit, state)).max();
    let hanging = blocked
        .as_ref()
        .map(|all| all.iter().filter(|(_, (found, _))| found.status == Status::Hanging).count());
    visit.page("Transactions").body(html! {
        p.muted { "Consumers with " code { "read_committed" } " wait at the first record of an open transaction." }
        div.stats {
            (widgets::stat("Open", optional(open.as_ref().map(Vec::len).map(format::count)), "transactions"))
            (widgets::stat("Oldest", optional(oldest_ms.map(format::duration)), "open transaction"))
            (widgets::stat("Hanging", optional(hanging.map(format::count)), "without a coordinator"))
        }
        @if let Some(open) = open { (widgets::section("Open transactions", open_table(&visit, open))) }
        (widgets::section("Blocked partitions", html! {
            @if blocked.is_none() || !visit.param("topics").is_empty() { (topics_form(&visit)) }
            @if let Some(blocked) = blocked { (blocked_table(&visit, blocked)) }
        }))
    })
}

/// Narrows the search on a cluster whose partitions cannot all be read in time.
fn topics_form(visit: &Visit) -> Markup {
    let topics = form::Field::new(visit, "topics", "Search only these topics").text();
    form::get(visit.url("/transactions"), html! { div.row { (topics) (form::submit("Search")) } })
}

async fn blocked(visit: &Visit, client: &Client) -> Result<Vec<Blocked>, String> {
    let mut failures = Vec::new();
    let topics: Vec<String> = visit.param("topics").split_whitespace().map(str::to_owned).collect();
    let mut findings = hanging::find(client, &topics, &mut failures).await?;
    failures.dedup_by(|one, other| one.full_message() == other.full_message());
    failures.truncate(FAILURES_MAX);
    failures.iter().for_each(|why| visit.missing("Blocked partitions", why));
    let mut partitions: Vec<NamedPartition> = findings.iter().map(|found| found.partition.clone()).collect();
    partitions.dedup();
    let ends = offsets::at(client, &partitions, LATEST).await?;
    findings.sort_by_key(|found| found.status != Status::Hanging);
    let row = |found: Finding| {
        let held =
            ends.get(&found.partition).map(|end| (end - found.producer.current_txn_start_offset).max(0));
        (found.partition.clone(), (found, held))
    };
    Ok(findings.into_iter().map(row).collect())
}

fn age_ms(visit: &Visit, state: &TransactionState) -> Option<i64> {
    (state.transaction_start_time_ms >= 0).then(|| (visit.now_ms() - state.transaction_start_time_ms).max(0))
}

fn open_table(visit: &Visit, open: Vec<TransactionState>) -> Markup {
    type Row = TransactionState;
    let abort = |row: &Row| {
        widgets::button(visit.url("/transactions/abort").with("id", &row.transactional_id), "Abort…")
    };
    Table::new(visit, "Open transactions", open)
        .filter(|row| row.transactional_id.as_str())
        .column(names("Transactional id", |row: &Row| row.transactional_id.as_str()))
        .column(names("State", |row: &Row| row.transaction_state.as_str()))
        .column(Column::number("Open for", |row: &Row| optional(age_ms(visit, row).map(format::duration))))
        .column(numbers("Time-out", format::duration, |row: &Row| Some(row.transaction_timeout_ms.into())))
        .column(Column::new("Partitions", |row: &Row| some_of(partition_names(row))))
        .column(Column::number("Actions", abort))
        .empty("No transaction is open.")
        .render()
}

fn blocked_table(visit: &Visit, blocked: Vec<Blocked>) -> Markup {
    let status = |((topic, index), (found, _)): &Blocked| {
        if found.status != Status::Hanging {
            return widgets::badge(Tone::Neutral, found.status.name());
        }
        let url = visit.url("/transactions/abort").with("topic", topic).with("partition", index);
        let url = url.with("offset", found.producer.current_txn_start_offset);
        html! { (widgets::badge(Tone::Bad, found.status.name())) " " (widgets::button(url, "Abort…")) }
    };
    let owner = |(_, (found, _)): &Blocked| match &found.owner {
        Some((id, _)) => widgets::name(id),
        None => html! { "producer " (found.producer.producer_id) },
    };
    partition_table(visit, "Blocked partitions", blocked)
        .prefix("blocked-")
        .column(numbers("From offset", format::count, |(_, (found, _)): &Blocked| {
            Some(found.producer.current_txn_start_offset)
        }))
        .column(numbers("Records held back", format::count, |(_, (_, held)): &Blocked| *held))
        .column(Column::new("Blocked by", owner))
        .column(Column::new("Status", status))
        .empty("No blocked partition was found.")
        .render()
}
