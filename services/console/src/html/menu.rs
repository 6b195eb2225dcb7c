//! The main menu. It has only the pages that the user may open.

use protocol::access::{Operation, Resource, ResourceType};

use crate::prelude::*;

struct Entry {
    label: &'static str,
    path: &'static str,
    is_current: bool,
}

/// The entries by the title of their group. Those without a title are always visible.
fn groups(visit: &Visit) -> [(&'static str, Vec<Entry>); 4] {
    let sees_cluster = visit.may_on_cluster(Operation::Describe);
    let sees_settings = visit.may_on_cluster(Operation::DescribeConfigs);
    let sees_groups = sees_cluster || visit.may_on_any(Operation::Describe, ResourceType::Group);
    let sees_transactions = visit.may_on_any(Operation::Describe, ResourceType::TransactionalId)
        || visit.may_on_any(Operation::Read, ResourceType::Topic);
    let sees_deliveries = visit.may_on_any(Operation::DescribeConfigs, ResourceType::Group);
    let sees_audit = match visit.settings().string("weir.audit.topic").as_str() {
        "" => sees_settings,
        topic => visit.may(Operation::Read, Resource::topic(topic)),
    };
    let access = if sees_cluster { "/users" } else { "/quotas" };
    let here = &visit.request().path;
    let entry = |is_shown: bool, label, path: &'static str, prefixes: &[&str]| {
        let is_current = here == path || prefixes.iter().any(|prefix| here.starts_with(prefix));
        is_shown.then_some(Entry { label, path, is_current })
    };
    let main = vec![
        entry(true, "Overview", "/", &["/problems", "/zones"]),
        entry(true, "Topics", "/topics", &["/topic", "/message"]),
        entry(sees_groups, "Groups", "/groups", &["/group"]),
        entry(true, "Schemas", "/schemas", &["/schema"]),
        entry(sees_transactions, "Transactions", "/transactions", &["/transaction"]),
    ];
    let services = vec![
        entry(sees_deliveries, "Deliveries", "/deliveries", &["/deliver"]),
        entry(sees_groups || sees_deliveries, "Functions", "/functions", &["/function"]),
        entry(true, "Streams", "/streams", &["/stream"]),
        entry(sees_settings, "Mirrors", "/mirrors", &["/mirror"]),
    ];
    let cluster = vec![
        entry(true, "Brokers", "/brokers", &["/broker"]),
        entry(sees_cluster, "Balancer", "/balancer", &["/balancer"]),
        entry(sees_settings, "Configurations", "/configurations", &["/configurations"]),
    ];
    let security = vec![
        entry(sees_cluster || sees_settings, "Access", access, &["/user", "/acl", "/quota"]),
        entry(sees_audit, "Audit", "/audit", &["/audit"]),
    ];
    [("", main), ("Services", services), ("Cluster", cluster), ("Security", security)]
        .map(|(title, entries)| (title, entries.into_iter().flatten().collect()))
}

pub(super) fn render(visit: &Visit) -> Markup {
    let links = |entries: &[Entry]| {
        html! {
            @for entry in entries {
                a href=(visit.url(entry.path)) aria-current=[entry.is_current.then_some("true")] { (entry.label) }
            }
        }
    };
    html! {
        nav aria-label="Main" {
            @for (title, entries) in groups(visit) {
                @if title.is_empty() || entries.len() < 2 { (links(&entries)) }
                @else { details.group name="menu" { summary { (title) } div { (links(&entries)) } } }
            }
        }
    }
}
