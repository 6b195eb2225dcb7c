//! The forms that create a topic, add partitions and delete a topic.

use admin::{pasted, topics};

use super::{sub_page, uses};
use crate::html::form::Field;
use crate::prelude::*;
use crate::settings::controls;
use crate::topic::Topic;

pub(super) async fn create(visit: Visit) -> Outcome {
    let field = |name, label| Field::new(&visit, name, label);
    let default = "Leave it blank for the cluster's default.";
    let policies = [&[("", "The cluster's default")][..], &controls::CLEANUP_POLICIES].concat();
    let fields = html! {
        (field("name", "Name").hint("Letters, digits, dots, hyphens and underscores").required().text())
        (field("partitions", "Partitions").hint(default).number())
        (field("replicas", "Replication factor").hint(default).number())
        div.field {
            (controls::fields(&visit, "retention.ms", "Retention", ""))
            small { "How long the topic keeps records. " (default) }
        }
        (field("cleanup", "Cleanup").select(&policies))
        (field("settings", "Other settings").hint("One per line, such as `retention.bytes=10 GB`").area())
        (form::submit("Create topic"))
    };
    let submit = async {
        let name = pasted::name(visit.param("name"));
        let settings = settings(&visit)?;
        let settings: Vec<(&str, &str)> =
            settings.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let partitions = visit.parsed("partitions")?;
        let replicas = visit.parsed("replicas")?;
        topics::create(visit.client(), name, partitions.unwrap_or(-1), replicas.unwrap_or(-1), &settings)
            .await?;
        visit.done(visit.url("/topics").with("q", name), format!("Created topic {name}."))
    };
    visit.page("Create a topic").crumb("Topics", visit.url("/topics")).form(fields, submit).await
}

fn settings(visit: &Visit) -> Result<Vec<(&str, String)>, Problem> {
    let mut settings = vec![
        ("retention.ms", controls::submitted(visit, "retention.ms")?),
        ("cleanup.policy", visit.param("cleanup").to_owned()),
    ];
    settings.retain(|(_, value)| !value.is_empty());
    if visit.param("cleanup") == "compact"
        && settings.iter().any(|(name, ms)| *name == "retention.ms" && ms != "-1")
    {
        return Err(Problem::invalid("A retention applies only if the cleanup also deletes old records."));
    }
    let of_fields = settings.len();
    for line in visit.param("settings").lines().filter(|line| !line.trim().is_empty()) {
        let (name, value) = line
            .split_once('=')
            .ok_or_else(|| Problem::invalid(format!("Expected name=value, not {line:?}.")))?;
        let name = name.trim();
        if settings[..of_fields].iter().any(|(other, _)| *other == name) {
            return Err(Problem::invalid(format!(
                "Remove {name} from the other settings, because a field sets it."
            )));
        }
        settings.push((name, controls::parse(name, value.trim(), "").map_err(Problem::invalid)?));
    }
    Ok(settings)
}

pub(super) async fn add_partitions(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let current = format!("The topic has {}.", format::counted(topic.partitions.len(), "partition"));
    let fields = html! {
        p.note.warning {
            "Partitions cannot be removed. Producers will send many keys to other partitions than before, "
            "so consumers may read new records of a key before older ones."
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
    let uses = uses(&visit, &topic, "topic delete").await?;
    let fields = html! {
        p.note.bad {
            "This deletes " strong { (topic.name.as_str()) } " with all records in its "
            (format::counted(topic.partitions.len(), "partition")) ". It cannot be undone."
        }
        (uses)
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
