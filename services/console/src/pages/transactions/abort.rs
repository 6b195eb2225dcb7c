//! Aborts a transaction through its coordinator, or a hanging transaction in one partition.

use admin::transactions::{self, coordinators, hanging, partition_names};
use protocol::Str;
use wire::client::NamedPartition;

use crate::cells::some_of;
use crate::prelude::*;

/// The partition and start offset of a hanging transaction. None if the URL has a transactional id instead.
fn place(visit: &Visit) -> Result<Option<(NamedPartition, i64)>, Problem> {
    let partition = visit.parsed("partition")?.map(|index| (Str::from(visit.param("topic")), index));
    Ok(partition.zip(visit.parsed("offset")?))
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let (facts, effect) = if let Some(((topic, index), offset)) = place(&visit)? {
        let facts = [
            ("Topic", widgets::name(&topic)),
            ("Partition", html! { (index) }),
            ("From offset", html! { (offset) }),
        ];
        (facts, "The console first checks again that no coordinator will end it.")
    } else {
        let (_, state) = coordinators::describe(visit.client(), visit.param("id")).await?;
        let facts = [
            ("Transactional id", widgets::name(&state.transactional_id)),
            ("State", widgets::name(&state.transaction_state)),
            ("Partitions", some_of(partition_names(&state))),
        ];
        (facts, "Its producer is fenced and must restart.")
    };
    let fields = html! {
        (widgets::facts(facts))
        p { "Consumers with " code { "read_committed" } " will skip the records of this transaction. " (effect) }
        (form::danger("Abort transaction"))
    };
    let page = visit.page("Abort a transaction").crumb("Transactions", visit.url("/transactions"));
    page.body(html! { div.card { (form::post(visit.here(), fields)) } })
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let not_aborted = match place(&visit)? {
        Some((partition, offset)) => hanging::abort(visit.client(), partition, offset).await.map(|_| None)?,
        None => transactions::not_aborted(&transactions::fence(visit.client(), visit.param("id")).await?),
    };
    let notice = not_aborted.map(|why| format!("The producer was fenced, but {why}."));
    visit.done(visit.url("/transactions"), notice.as_deref().unwrap_or("The transaction was aborted."))
}
