//! The list of quotas, and the form that sets or deletes one.

use admin::{pasted, quotas};
use protocol::Str;
use protocol::access::Operation;
use protocol::messages::alter_client_quotas_request::EntityData;
use protocol::messages::describe_client_quotas_response::{EntryData, ValueData};

use super::{failed_page, tabbed_page};
use crate::cells::names;
use crate::html::form::Field;
use crate::prelude::*;

/// The entity types with their labels.
const ENTITIES: [(&str, &str); 4] =
    [("user", "User"), ("client-id", "Client id"), ("ip", "IP address"), ("topic", "Topic")];
const QUOTAS: [(&str, &str); 7] = [
    ("producer_byte_rate", "Produced bytes per second on each broker"),
    ("consumer_byte_rate", "Consumed bytes per second on each broker"),
    ("cluster_producer_byte_rate", "Produced bytes per second in the cluster"),
    ("cluster_consumer_byte_rate", "Consumed bytes per second in the cluster"),
    ("request_percentage", "Request time in percent of a thread"),
    ("controller_mutation_rate", "Created and deleted partitions per second"),
    ("connection_creation_rate", "New connections per second"),
];

struct Row {
    entity: Vec<EntityData>,
    /// A description of the entity.
    label: String,
    quota: ValueData,
}

pub(super) async fn list(visit: Visit) -> Outcome {
    let entries = match quotas::describe(visit.client()).await {
        Ok(entries) => entries,
        Err(why) => return failed_page(&visit, why),
    };
    let may_alter = visit.may_on_cluster(Operation::AlterConfigs);
    let mut table = Table::new(&visit, "Quotas", entries.into_iter().flat_map(rows))
        .filter(|row| &row.label)
        .empty("There are no quotas.")
        .column(names("Applies to", |row: &Row| &row.label))
        .column(Column::new("Quota", |row: &Row| html! { code { (row.quota.key.as_str()) } }))
        .column(
            Column::number("Limit", |row: &Row| limit(&row.quota))
                .sorted(|a, b| a.quota.value.total_cmp(&b.quota.value)),
        );
    if may_alter {
        table = table.column(Column::number("Actions", |row: &Row| {
            widgets::button(
                edit_url(&visit, &row.entity, &row.quota.key).with("limit", row.quota.value),
                "Change",
            )
        }));
    }
    let add = html! { @if may_alter { a.button.primary href=(visit.url("/quotas/set")) { "Set quota" } } };
    tabbed_page(&visit).actions(add).body(table.render())
}

fn rows(entry: EntryData) -> impl Iterator<Item = Row> {
    let entity: Vec<_> =
        entry.entity.into_iter().map(|part| entity_part(&part.entity_type, part.entity_name)).collect();
    entry.values.into_iter().map(move |quota| Row { entity: entity.clone(), label: label(&entity), quota })
}

fn entity_part(kind: &str, entity_name: Option<Str>) -> EntityData {
    EntityData { entity_type: kind.into(), entity_name, ..Default::default() }
}

fn label(entity: &[EntityData]) -> String {
    let parts = entity.iter().map(|part| match &part.entity_name {
        Some(name) => format!("{} {name}", part.entity_type),
        None => format!("each {} (default)", part.entity_type),
    });
    parts.collect::<Vec<_>>().join(", ")
}

fn limit(quota: &ValueData) -> Markup {
    html! {
        (quota.value.to_string())
        @if quota.key.ends_with("byte_rate") { span.muted { " (" (format::bytes(quota.value as u64)) "/s)" } }
    }
}

fn default_field(kind: &str) -> String {
    format!("{kind}-default")
}

fn edit_url(visit: &Visit, entity: &[EntityData], quota: &str) -> Url {
    let url = visit.url("/quotas/set").with("existing", "on").with("quota", quota);
    entity.iter().fold(url, |url, part| match &part.entity_name {
        Some(name) => url.with(&part.entity_type, name),
        None => url.with(&default_field(&part.entity_type), "on"),
    })
}

/// For an existing quota, the link names the entity and only the limit can change.
pub(super) async fn set(visit: Visit) -> Outcome {
    let (is_new, quota) = (visit.param("existing").is_empty(), visit.param("quota"));
    let fields = html! {
        @if is_new {
            p.muted { "A quota applies to a user, a client id, both, an IP address, or a topic." }
            @for (kind, label) in ENTITIES {
                div {
                    (Field::new(&visit, kind, label).text())
                    (Field::new(&visit, &default_field(kind), &format!("Default for each {kind}")).checkbox())
                }
            }
            (Field::new(&visit, "quota", "Quota").select(&QUOTAS))
        } @else {
            @let entity = parse_entity(&visit, is_new)?;
            @for (name, value) in &edit_url(&visit, &entity, quota).query { (form::hidden(name, value)) }
            (widgets::facts([("Applies to", widgets::name(&label(&entity))), ("Quota", widgets::name(quota))]))
        }
        (Field::new(&visit, "limit", "Limit").required().number())
        div.row {
            (form::submit("Save"))
            @if !is_new { button name="delete" value="on" formnovalidate { "Delete quota" } }
        }
    };
    let submit = async {
        let (change, verb) = match visit.param("delete") {
            "" => (quotas::parse_change(&format!("{quota}={}", visit.param("limit")))?, "Saved"),
            _ => (quotas::removal(quota), "Deleted"),
        };
        quotas::alter(visit.client(), parse_entity(&visit, is_new)?, vec![change]).await?;
        visit.done(visit.url("/quotas"), format!("{verb} the quota {quota}."))
    };
    visit.page("Set a quota").crumb("Quotas", visit.url("/quotas")).form(fields, submit).await
}

fn parse_entity(visit: &Visit, is_new: bool) -> Result<Vec<EntityData>, String> {
    let mut parts = Vec::new();
    for (kind, label) in ENTITIES {
        let name = if is_new { pasted::name(visit.param(kind)) } else { visit.param(kind) };
        let entity_name = match (name, visit.param(&default_field(kind))) {
            ("", "") => continue,
            ("", _) => None,
            (name, "") => Some(name.into()),
            _ => return Err(format!("{label}: enter a name or select the default, not both.")),
        };
        parts.push(entity_part(kind, entity_name));
    }
    if parts.is_empty() { Err("Enter a user, client id, IP address or topic.".to_owned()) } else { Ok(parts) }
}
