//! Deletes a group without members.

use super::{active_note, page, requested};
use crate::prelude::*;

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    if !group.members.is_empty() {
        return page(&visit, &group).body(active_note(&visit, &group, "delete it"));
    }
    let fields = html! {
        p { "This deletes the group and all of its offsets. Its topics and their messages stay." }
        (form::danger("Delete group"))
    };
    page(&visit, &group).body(html! { div.card { (form::post(visit.here(), fields)) } })
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let id = visit.param("id");
    admin::groups::delete(visit.client(), id).await?;
    visit.done(visit.url("/groups"), format!("Deleted group {id}."))
}
