//! The pages of topics, and the heading that they share.

mod changes;
mod empty;
mod list;
mod partitions;
mod settings;
mod summary;

use admin::ownership;
use protocol::access::Operation;
use protocol::messages::metadata_response::MetadataResponsePartition;

use crate::cells::owner_badge;
use crate::page::Page;
use crate::prelude::*;
use crate::problem::capitalized;
use crate::topic::Topic;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/topics", list::show),
        // A topic can have the name "new".
        Route::form("/topic/new", changes::create),
        Route::get("/topics/{topic}/partitions", partitions::show),
        Route::get("/topics/{topic}/consumers", consumers),
        Route::get("/topics/{topic}/summary", summary::show),
        Route::get("/topics/{topic}/empty", empty::page),
        Route::post("/topics/{topic}/empty", empty::page).with_large_form(),
        Route::form("/topics/{topic}/add-partitions", changes::add_partitions),
        Route::get("/topics/{topic}/settings", settings::show),
        Route::form("/topics/{topic}/settings/{setting}", settings::edit),
        Route::form("/topics/{topic}/delete", changes::delete),
    ]
}

/// A page with the tabs of a topic, and buttons for the changes that the user may make.
pub(super) fn tabbed_page<'a>(visit: &'a Visit, topic: &Topic) -> Page<'a> {
    let url = |page| topic.url(visit).segment(page);
    let may_change = |operation| topic.owner.is_none() && topic.allows(operation);
    let mut page = visit.page(&topic.name).crumb("Topics", visit.url("/topics")).summary(url("summary"));
    // Phones show only the first word.
    let label = html! { span { "Produce" span.optional { " a record" } } };
    page = page.actions(html! {
        (owner_badge(topic.owner.as_ref()))
        @if topic.offers_produce() { (widgets::button(url("produce"), label)) }
    });
    if may_change(Operation::Read) && super::deliveries::may_create(visit) {
        page = page.menu_item("Create a delivery", visit.url("/delivery/new").with("topic", &topic.name));
    }
    if visit.may_on_cluster(Operation::Alter) {
        page = page.menu_item("Change replication factor", url("replication"));
    }
    for (operation, label, path) in [
        (Operation::Alter, "Add partitions", "add-partitions"),
        (Operation::Delete, "Empty", "empty"),
        (Operation::Delete, "Delete", "delete"),
    ] {
        if may_change(operation) {
            page = page.menu_item(label, url(path));
        }
    }
    let tabs = [
        (Operation::Read, "Records", topic.url(visit)),
        (Operation::Describe, "Consumers", url("consumers")),
        (Operation::Describe, "Partitions", url("partitions")),
        (Operation::DescribeConfigs, "Settings", url("settings")),
    ];
    let allowed = tabs.into_iter().filter(|(operation, ..)| topic.allows(*operation));
    allowed.fold(page, |page, (_, label, url)| page.tab(label, url))
}

async fn consumers(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    super::groups::of_topic(&visit, tabbed_page(&visit, &topic), &topic.name).await
}

pub(super) fn sub_page<'a>(visit: &'a Visit, topic: &Topic, title: &str) -> Page<'a> {
    visit.page(title).crumb("Topics", visit.url("/topics")).crumb(&topic.name, topic.url(visit))
}

/// For the question before a loss of messages: fails if a service owns the topic, and otherwise names those that use it.
/// `command` is the subcommand that can override the protection.
async fn uses(visit: &Visit, topic: &Topic, command: &str) -> Result<Markup, Problem> {
    if let Some(owner) = &topic.owner {
        return Err(Problem::invalid(format!("{}.", owner.topic_refusal(&topic.name, command))));
    }
    let names = [topic.name.to_string()];
    let found = visit.part("The uses of the topic", ownership::read(visit.client(), &names)).await;
    let notes = found.unwrap_or_default().notes(&topic.name);
    let sentence = |note: &str| if note.starts_with("the ") { capitalized(note) } else { note.to_owned() };
    Ok(html! {
        @if !notes.is_empty() {
            div.note.warning {
                strong { "This topic is in use." }
                ul { @for note in &notes { li { (widgets::text(&sentence(note))) "." } } }
            }
        }
    })
}

/// It omits the replicas that a reassignment is adding, which a metadata response does not mark.
pub(super) fn replication_factor(
    image: &metadata::Image,
    topic: &str,
    partition: &MetadataResponsePartition,
) -> usize {
    let known = image.topics.by_name(topic).and_then(|topic| topic.partition(partition.partition_index));
    known.map_or(partition.replica_nodes.len(), |known| known.replication_factor())
}

/// The state of a partition, or of the worst partition of a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Offline,
    UnderReplicated,
    InSync,
}

impl Health {
    fn of(partition: &MetadataResponsePartition, replication_factor: usize) -> Health {
        match partition.leader_id {
            ..0 => Health::Offline,
            _ if partition.isr_nodes.len() < replication_factor => Health::UnderReplicated,
            _ => Health::InSync,
        }
    }

    fn tone(self) -> Tone {
        match self {
            Health::Offline => Tone::Bad,
            Health::UnderReplicated => Tone::Warning,
            Health::InSync => Tone::Good,
        }
    }

    fn badge(self) -> Markup {
        let label = match self {
            Health::Offline => "No leader",
            Health::UnderReplicated => "Under-replicated",
            Health::InSync => "In sync",
        };
        widgets::state(self.tone(), label)
    }
}
