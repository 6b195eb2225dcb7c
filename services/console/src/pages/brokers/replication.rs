//! Shows the plan for a new replication factor of a topic.

use std::num::NonZeroUsize;

use admin::balance::Balance;

use super::plan::{self, Goal};
use crate::html::form::Field;
use crate::pages::topics::{replication_factor, sub_page};
use crate::prelude::*;
use crate::topic::Topic;

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let image = visit.unfiltered_image();
    let current =
        topic.partitions.iter().map(|it| replication_factor(&image, &topic.name, it)).max().unwrap_or(0);
    let hint = format!("The topic has {}.", format::counted(current, "replica"));
    let field = Field::new(&visit, "factor", "New factor").hint(hint).required().number();
    let choice = form::get(Url::new(visit.here().path), html! { div.row { (field) button { "Preview" } } });
    let preview = Box::pin(preview(&visit, topic.name.to_string())).await;
    let page = sub_page(&visit, &topic, "Replication factor").problem(preview.as_ref().err().cloned());
    page.body(html! { div.card { (choice) } (preview.unwrap_or_default()) })
}

async fn preview(visit: &Visit, topic: String) -> Result<Markup, Problem> {
    let Some(factor) = visit.parsed::<NonZeroUsize>("factor")? else { return Ok(Markup::default()) };
    let cluster = Balance::read(visit.client(), &[]).await?;
    plan::render(visit, cluster, Goal::Replicate, move |cluster| cluster.replicate(&topic, factor.get()))
        .await
}
