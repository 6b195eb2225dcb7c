//! Shows which operations a principal may perform on a resource, and which ACL or setting decides each.

use admin::acls::{Policy, explain, principal_of};
use admin::pasted;
use metadata::acls::Requester;
use protocol::access::Operation;

use super::acls::{parse_resource, resource_fields};
use super::tabbed_page;
use crate::html::form::Field;
use crate::prelude::*;

pub(super) async fn show(visit: Visit) -> Outcome {
    let decisions = match visit.param("type") {
        "" => Ok(widgets::empty("Enter a principal and a resource to see what is allowed, and why.")),
        _ => decisions(&visit).await,
    };
    let fields = html! {
        div.row {
            (Field::new(&visit, "principal", "Principal").value(visit.user()).required().text())
            (resource_fields(&visit, "Blank for the cluster"))
            (Field::new(&visit, "address", "Client address").value(visit.address()).text())
            (form::submit("Check"))
        }
    };
    tabbed_page(&visit).problem(decisions.as_ref().err().cloned()).body(html! {
        div.card { (form::get(visit.url("/acls/check"), fields)) }
        (decisions.unwrap_or_default())
    })
}

async fn decisions(visit: &Visit) -> Result<Markup, Problem> {
    let (principal, resource) =
        (principal_of(pasted::name(visit.param("principal")))?, parse_resource(visit)?);
    let address = visit.parsed("address")?.unwrap_or(visit.address());
    let policy = Policy::read(visit.client(), &[resource.name.to_owned()]).await?;
    let reason = |operation: &Operation| {
        policy.reason(Requester { principal: &principal, address }, *operation, resource)
    };
    let decision = |operation: &Operation| match reason(operation).is_allowed() {
        true => widgets::badge(Tone::Good, "Allowed"),
        false => widgets::badge(Tone::Bad, "Denied"),
    };
    let table = Table::new(visit, "Decisions", resource.resource_type.operations().iter().copied())
        .column(Column::new("Operation", |operation: &Operation| html! { (operation.name()) }))
        .column(Column::new("Decision", decision))
        .column(Column::new("Because", |operation: &Operation| widgets::text(&explain(&reason(operation)))));
    Ok(table.render())
}
