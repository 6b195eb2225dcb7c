//! The members of a group, with their partitions or tasks.

use admin::groups::GroupType;
use admin::groups::describe::{Member, Tasks};

use super::{page, requested};
use crate::cells::{names, numbers, optional, some_of};
use crate::prelude::*;

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    let facts = widgets::facts([
        ("Coordinator", html! { "Broker " (group.coordinator) }),
        ("Assignor", some_of(Some(&group.assignor).filter(|name| !name.is_empty()))),
        ("Group epoch", optional(group.group_epoch)),
        ("Assignment epoch", optional(group.assignment_epoch)),
    ]);
    page(&visit, &group).refreshing().body(html! { (facts) (table(&visit, group.kind, group.members)) })
}

fn table(visit: &Visit, kind: GroupType, members: Vec<Member>) -> Markup {
    let table = Table::new(visit, "Members", members)
        .filter(|m| m.client_id.as_str())
        .column(Column::new("Client", identity).sorted(|a, b| a.client_id.cmp(&b.client_id)))
        .column(names("Host", |m: &Member| m.host.trim_start_matches('/')))
        .column(numbers("Epoch", format::count, |m: &Member| m.epoch.map(i64::from)))
        .column(Column::new("Partitions", |m: &Member| some_of(m.assignment())))
        .empty("This group has no members.");
    if kind != GroupType::Streams {
        return table.render();
    }
    let tasks = |label, of: fn(&Tasks) -> &Vec<String>| {
        Column::new(label, move |m: &Member| some_of(m.tasks.iter().flat_map(of)))
    };
    table
        .column(tasks("Active tasks", |tasks| &tasks.active))
        .column(tasks("Standby tasks", |tasks| &tasks.standby))
        .column(tasks("Warm-up tasks", |tasks| &tasks.warmup))
        .render()
}

fn identity(member: &Member) -> Markup {
    let process = member.tasks.as_ref().map(|tasks| &tasks.process_id);
    let ids = [("member", Some(&member.id)), ("instance", member.instance.as_ref()), ("process", process)];
    html! {
        (widgets::name(&member.client_id))
        @for (label, id) in ids {
            @if let Some(id) = id { div { small { (label) " " (widgets::name(id)) } } }
        }
    }
}
