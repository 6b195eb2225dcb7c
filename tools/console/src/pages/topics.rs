//! The pages of topics, and the heading that they share.

mod changes;
mod list;
mod partitions;
mod settings;

use protocol::access::Operation;
use protocol::messages::metadata_response::MetadataResponsePartition;

use crate::page::Page;
use crate::prelude::*;
use crate::topic::Topic;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/topics", list::show),
        // A topic can have the name "new".
        Route::get("/topic/new", changes::create),
        Route::post("/topic/new", changes::create),
        Route::get("/topics/{topic}/partitions", partitions::show),
        Route::get("/topics/{topic}/add-partitions", changes::add_partitions),
        Route::post("/topics/{topic}/add-partitions", changes::add_partitions),
        Route::get("/topics/{topic}/settings", settings::show),
        Route::get("/topics/{topic}/settings/{setting}", settings::edit),
        Route::post("/topics/{topic}/settings/{setting}", settings::edit),
        Route::get("/topics/{topic}/delete", changes::delete),
        Route::post("/topics/{topic}/delete", changes::delete),
    ]
}

/// A page with the tabs of a topic, and buttons for the changes that the user may make.
pub(super) fn tabbed_page<'a>(visit: &'a Visit, topic: &Topic) -> Page<'a> {
    let url = |page| topic.url(visit).segment(page);
    let actions = html! {
        @if !topic.is_internal {
            @if topic.allows(Operation::Delete) { (widgets::button(url("delete"), "Delete")) }
            @if topic.allows(Operation::Alter) { (widgets::button(url("add-partitions"), "Add partitions")) }
            @if topic.allows(Operation::Write) { (widgets::button(url("produce"), "Produce a message")) }
        }
    };
    let page = visit.page(&topic.name).crumb("Topics", visit.url("/topics")).actions(actions);
    page.tab("Messages", topic.url(visit))
        .tab("Partitions", url("partitions"))
        .tab("Settings", url("settings"))
}

pub(super) fn sub_page<'a>(visit: &'a Visit, topic: &Topic, title: &str) -> Page<'a> {
    visit.page(title).crumb("Topics", visit.url("/topics")).crumb(&topic.name, topic.url(visit))
}

/// The state of a partition, or of the worst partition of a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Offline,
    UnderReplicated,
    InSync,
}

impl Health {
    fn of(partition: &MetadataResponsePartition) -> Health {
        match partition.leader_id {
            ..0 => Health::Offline,
            _ if partition.isr_nodes.len() < partition.replica_nodes.len() => Health::UnderReplicated,
            _ => Health::InSync,
        }
    }

    fn badge(self) -> Markup {
        match self {
            Health::Offline => widgets::badge(Tone::Bad, "No leader"),
            Health::UnderReplicated => widgets::badge(Tone::Warning, "Under-replicated"),
            Health::InSync => widgets::badge(Tone::Good, "In sync"),
        }
    }
}
