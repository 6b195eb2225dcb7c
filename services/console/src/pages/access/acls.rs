//! The list of ACLs, and the forms that add and delete them.

use admin::acls::{self, AclNames};
use admin::pasted;
use metadata::acls::{Acl, WILDCARD};
use protocol::access::{Operation, PatternType, Permission, Resource, ResourceType};

use super::{failed_page, tabbed_page};
use crate::cells::names;
use crate::html::form::Field;
use crate::prelude::*;

/// An ACL with the text that the filter searches.
type Row = (String, Acl);

pub(super) async fn list(visit: Visit) -> Outcome {
    let entries = match acls::all_if_any(visit.client()).await {
        Ok(Some(entries)) => entries,
        Ok(None) => {
            let text = "All operations are allowed, because `authorizer.class.name` is not set.";
            return tabbed_page(&visit).body(widgets::empty(widgets::sentence(text)));
        }
        Err(why) => return failed_page(&visit, why),
    };
    let may_alter = visit.may_on_cluster(Operation::Alter);
    let mut table = Table::new(&visit, "ACLs", entries.into_iter().map(|acl| (acls::in_short(&acl), acl)))
        .filter(|(text, _)| text)
        .empty("There are no ACLs.")
        .column(names("Principal", |(_, acl): &Row| &acl.principal))
        .column(Column::new("Permission", |(_, acl): &Row| permission(acl)))
        .column(Column::new("Operation", |(_, acl): &Row| html! { (AclNames::of(acl).operation) }))
        .column(Column::new("Resource", |(_, acl): &Row| resource(acl)).sorted(|a, b| a.1.cmp(&b.1)))
        .column(Column::new("Host", |(_, acl): &Row| widgets::name(&acl.host)));
    if may_alter {
        table = table.column(Column::number("Actions", |(_, acl): &Row| {
            widgets::button(delete_url(&visit, acl), "Delete")
        }));
    }
    let add = html! { @if may_alter { a.button.primary href=(visit.url("/acls/new")) { "Add ACL" } } };
    tabbed_page(&visit).actions(add).body(table.render())
}

fn permission(acl: &Acl) -> Markup {
    let tone = if acl.permission_type == Permission::Allow.code() { Tone::Good } else { Tone::Bad };
    widgets::badge(tone, AclNames::of(acl).permission)
}

fn resource(acl: &Acl) -> Markup {
    html! {
        span.muted { (AclNames::of(acl).kind) " " }
        (widgets::name(&acl.resource_name))
        @if acl.pattern_type == PatternType::Prefixed.code() { " " (widgets::badge(Tone::Neutral, "prefix")) }
    }
}

/// The fields that `parse_resource` reads.
pub(super) fn resource_fields(visit: &Visit, hint: &str) -> Markup {
    html! {
        (Field::new(visit, "type", "Resource type").select(&ResourceType::ALL.map(|kind| (kind.name(), kind.name()))))
        (Field::new(visit, "name", "Resource name").hint(hint).text())
    }
}

pub(super) fn parse_resource(visit: &Visit) -> Result<Resource<'_>, String> {
    let kind = ResourceType::ALL.into_iter().find(|kind| kind.name() == visit.param("type"));
    match (kind.ok_or("Select a resource type.")?, pasted::name(visit.param("name"))) {
        (ResourceType::Cluster, _) => Ok(Resource::CLUSTER),
        (_, "") => Err("Enter the name of the resource.".to_owned()),
        (resource_type, name) => Ok(Resource { resource_type, name }),
    }
}

pub(super) async fn create(visit: Visit) -> Outcome {
    let field = |name, label| Field::new(&visit, name, label);
    let fields = html! {
        div.row {
            (field("principal", "Principal").hint("`User:alice`, or `User:*` for all").required().text())
            (field("permission", "Permission").select(&[("allow", "ALLOW"), ("deny", "DENY")]))
        }
        div.row { (resource_fields(&visit, "`*` for all; blank for the cluster")) }
        (field("prefixed", "Match all names that start with this one").checkbox())
        fieldset.stack {
            legend { "Operations" }
            small { "A producer needs WRITE on its topic. A consumer needs READ on its topic and on its group." }
            div.choices { @for name in Operation::ALL_OF_THEM.map(Operation::name) { (field(name, name).checkbox()) } }
        }
        (field("host", "Host").hint("An address, a network such as `10.0.0.0/8`, or `*`").value(WILDCARD).text())
        (form::submit("Add ACL"))
    };
    let submit = async {
        let entries = parse_entries(&visit)?;
        acls::create(visit.client(), &entries).await?;
        visit.done(visit.url("/acls"), format!("Added {}.", format::counted(entries.len(), "ACL")))
    };
    visit.page("Add an ACL").crumb("ACLs", visit.url("/acls")).form(fields, submit).await
}

fn parse_entries(visit: &Visit) -> Result<Vec<Acl>, String> {
    let principal = acls::principal_of(pasted::name(visit.param("principal")))?;
    let (Resource { resource_type, name }, host) = (parse_resource(visit)?, visit.param("host").trim());
    acls::check_host(host)?;
    if resource_type == ResourceType::Topic && name != WILDCARD && name.contains('*') {
        return Err(
            "No topic name contains *. Enter the start of the names, and select the box below it.".to_owned()
        );
    }
    let is_prefix = !visit.param("prefixed").is_empty() && resource_type != ResourceType::Cluster;
    let pattern = if is_prefix { PatternType::Prefixed } else { PatternType::Literal };
    let permission = if visit.param("permission") == "allow" { Permission::Allow } else { Permission::Deny };
    let mut entries = Vec::new();
    for operation in
        Operation::ALL_OF_THEM.into_iter().filter(|operation| !visit.param(operation.name()).is_empty())
    {
        acls::check_operation(resource_type, operation)?;
        entries.push(Acl {
            resource_type: resource_type.code(),
            resource_name: name.into(),
            pattern_type: pattern.code(),
            principal: principal.to_string().into(),
            host: host.into(),
            operation: operation.code(),
            permission_type: permission.code(),
        });
    }
    if entries.is_empty() { Err("Select at least one operation.".to_owned()) } else { Ok(entries) }
}

fn delete_url(visit: &Visit, acl: &Acl) -> Url {
    let AclNames { kind, pattern, operation, permission } = AclNames::of(acl);
    let url = visit.url("/acls/delete").with("principal", &acl.principal).with("host", &acl.host);
    url.with("name", &acl.resource_name).with("rule", [permission, operation, kind, pattern].join("-"))
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    // The link must name an existing ACL. It is never used as a filter, which could match many.
    let is_named =
        |acl: &Acl| delete_url(&visit, acl).query.iter().all(|(name, value)| visit.param(name) == value);
    let acl = acls::all(visit.client()).await?.into_iter().find(is_named);
    let acl = acl.ok_or_else(|| Problem::not_found("This ACL does not exist."))?;
    let fields = html! {
        (widgets::facts([
            ("Principal", widgets::name(&acl.principal)),
            ("Permission", permission(&acl)),
            ("Operation", html! { (AclNames::of(&acl).operation) }),
            ("Resource", resource(&acl)),
            ("Host", widgets::name(&acl.host)),
        ]))
        p { "The change applies immediately, also to clients that are connected." }
        @for (name, value) in &delete_url(&visit, &acl).query { (form::hidden(name, value)) }
        (form::danger("Delete ACL"))
    };
    let submit = async {
        acls::delete(visit.client(), &[acl]).await?;
        visit.done(visit.url("/acls"), "Deleted the ACL.")
    };
    visit.page("Delete an ACL").crumb("ACLs", visit.url("/acls")).form(fields, submit).await
}
