//! The settings of a topic with their origin, and the form that changes one.

use admin::configs::{Entity, EntityKind};
use protocol::access::Operation;
use protocol::config;

use super::{sub_page, tabbed_page};
use crate::prelude::*;
use crate::settings::{self, Setting};
use crate::topic::Topic;

/// The settings that decide which messages a topic keeps.
pub(super) struct Cleanup {
    pub(super) deletes: bool,
    pub(super) compacts: bool,
    /// None means no limit.
    pub(super) retention_ms: Option<i64>,
    pub(super) retention_bytes: Option<i64>,
}

impl Cleanup {
    pub(super) async fn read(visit: &Visit, topic: &Topic) -> Result<Cleanup, Problem> {
        let all = settings::read(visit, &entity(topic)).await?;
        let text = |name: &str| all.iter().find(|it| it.name == name).and_then(|it| it.value.as_deref());
        let limit = |name| text(name)?.parse().ok().filter(|limit| (0..i64::MAX).contains(limit));
        let policy = text("cleanup.policy").unwrap_or_default();
        Ok(Cleanup {
            deletes: policy.contains("delete"),
            compacts: policy.contains("compact"),
            retention_ms: limit("retention.ms"),
            retention_bytes: limit("retention.bytes"),
        })
    }
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let page = tabbed_page(&visit, &topic);
    let link = |setting: &Setting| {
        topic
            .allows(Operation::AlterConfigs)
            .then(|| topic.url(&visit).segment("settings").segment(&setting.name))
    };
    match settings::read(&visit, &entity(&topic)).await {
        Ok(all) => page.body(settings::table(&visit, config::topic(), all, link)),
        Err(problem) => page.problem(Some(problem)).body(Markup::default()),
    }
}

pub(super) async fn edit(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let page = sub_page(&visit, &topic, visit.param("setting"));
    settings::edit::respond(&visit, page, entity(&topic), topic.url(&visit).segment("settings")).await
}

fn entity(topic: &Topic) -> Entity {
    Entity { kind: EntityKind::Topic, name: topic.name.to_string() }
}
