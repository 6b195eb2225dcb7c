//! The forms that create a topic, add partitions and delete a topic.

use admin::{pasted, topics};

use super::sub_page;
use crate::html::form::Field;
use crate::prelude::*;
use crate::topic::Topic;

pub(super) async fn create(visit: Visit) -> Outcome {
    let field = |name, label| Field::new(&visit, name, label);
    let default = "Leave it blank for the cluster's default.";
    let fields = html! {
        (field("name", "Name").hint("Letters, digits, dots, hyphens and underscores").required().text())
        (field("partitions", "Partitions").hint(default).number())
        (field("replicas", "Replication factor").hint(default).number())
        (field("settings", "Settings").hint("One per line, such as `cleanup.policy=compact`").area())
        (form::submit("Create topic"))
    };
    let submit = async {
        let (name, settings) = (pasted::name(visit.param("name")), parse_settings(visit.param("settings"))?);
        let (partitions, replicas) = (visit.parsed("partitions")?, visit.parsed("replicas")?);
        topics::create(visit.client(), name, partitions.unwrap_or(-1), replicas.unwrap_or(-1), &settings)
            .await?;
        visit.done(visit.url("/topics").with("q", name), format!("Created topic {name}."))
    };
    visit.page("Create a topic").crumb("Topics", visit.url("/topics")).form(fields, submit).await
}

fn parse_settings(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines
        .map(|line| line.split_once('=').ok_or_else(|| format!("Expected name=value, not {line:?}.")))
        .collect()
}

pub(super) async fn add_partitions(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let current = format!("The topic has {}.", format::counted(topic.partitions.len(), "partition"));
    let fields = html! {
        p.note.warning {
            "Partitions cannot be removed. Producers will send many keys to other partitions than before, "
            "so consumers may read new messages of a key before older ones."
        }
        (Field::new(&visit, "partitions", "New number of partitions").hint(current).required().number())
        (form::submit("Add partitions"))
    };
    let submit = async {
        let count = visit.parsed("partitions")?.unwrap_or(0);
        topics::grow(visit.client(), &topic.name, count).await?;
        visit.done(topic.url(&visit).segment("partitions"), format!("The topic now has {count} partitions."))
    };
    sub_page(&visit, &topic, "Add partitions").form(fields, submit).await
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let fields = html! {
        p.note.bad {
            "This deletes " strong { (topic.name.as_str()) } " with all messages in its "
            (format::counted(topic.partitions.len(), "partition")) ". It cannot be undone."
        }
        (form::confirmation(&topic.name))
        (form::danger("Delete topic"))
    };
    let submit = async {
        visit.confirm(&topic.name)?;
        for (_, result) in topics::delete(visit.client(), &[topic.name.to_string()]).await? {
            result?;
        }
        visit.done(visit.url("/topics"), format!("Deleted topic {}.", topic.name))
    };
    sub_page(&visit, &topic, "Delete the topic").form(fields, submit).await
}
