//! Shows and cancels the running moves of replicas, whichever tool has started them.

use std::collections::{BTreeMap, BTreeSet};

use admin::Remarks;
use admin::cluster_state::{self, ClusterState};
use admin::reassignments::{self, throttle};
use protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use wire::client::NamedPartition;

use crate::cells::{partition_table, some_of};
use crate::prelude::*;

type Row = (NamedPartition, OngoingPartitionReassignment);

pub(super) async fn progress(
    visit: &Visit,
    state: &ClusterState,
    running: BTreeMap<NamedPartition, OngoingPartitionReassignment>,
) -> Markup {
    let dead_targets = reassignments::dead_targets(&state.brokers, &running);
    let mut followers = BTreeSet::new();
    let mut leaders = BTreeMap::new();
    for (key, moving) in &running {
        followers.extend(moving.adding_replicas.iter().map(|id| (*id, key.clone())));
        leaders.extend(state.partition(&key.0, key.1).and_then(|p| Some((key.clone(), p.leader?))));
    }
    let bytes = async {
        Ok::<_, String>(admin::replica_sizes::copy_progress(visit.client(), &followers, &leaders).await)
    };
    let bytes = visit.part("Copied bytes", bytes).await;
    let table = partition_table(visit, "Moves", running.into_iter().collect())
        .prefix("moves-")
        .column(Column::new("From brokers", |row: &Row| some_of(&row.1.removing_replicas)))
        .column(Column::new("To brokers", |row: &Row| some_of(&row.1.adding_replicas)));
    let content = html! {
        @for id in dead_targets {
            p.note.warning { "Broker " (id) " is down, so its moves wait. Start it, or cancel the moves and plan again." }
        }
        div.row {
            @if let Some(progress) = bytes {
                @let copied = progress.copied_bytes;
                @let total = progress.total_bytes;
                (widgets::meter("Copied", copied, total.max(1)))
                span { (format::bytes(copied)) " of " (format::bytes(total)) " copied" (progress.caveat()) }
            }
            (form::post(visit.url("/brokers/cancel"), html! { button { "Cancel all moves" } }))
        }
        (table.render())
    };
    widgets::section("Running moves", content)
}

pub(super) async fn cancel(visit: Visit) -> Outcome {
    let client = visit.client();
    let targets: Vec<_> =
        cluster_state::reassignments(client).await?.into_keys().map(|key| (key, None)).collect();
    let rejected = reassignments::alter(client, &targets).await?;
    let mut remarks = Remarks::default();
    let topics: BTreeSet<_> = targets.into_iter().map(|((topic, _), _)| topic).collect();
    throttle::clear_if_done(client, topics.iter(), &mut remarks).await;
    if let Some(error) = rejected.into_values().next() {
        return Err(error.into());
    }
    match remarks.failures.into_iter().next() {
        Some(why) => Err(why.into()),
        None => visit.done(visit.url("/brokers"), "Cancelled the running moves."),
    }
}
