//! The settings of a topic with their origin, and the form that changes one.

use admin::configs::{self, DYNAMIC_TOPIC_CONFIG, Entity, EntityKind, effects};
use protocol::access::Operation;
use protocol::config;

use super::{sub_page, tabbed_page};
use crate::prelude::*;
use crate::settings::{self, Setting, controls, origin, value};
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
    let link = |name: &str| {
        topic.allows(Operation::AlterConfigs).then(|| topic.url(&visit).segment("settings").segment(name))
    };
    match settings::read(&visit, &entity(&topic)).await {
        Ok(all) => page.body(settings::table(&visit, config::topic(), all, link)),
        Err(problem) => page.problem(Some(problem)).body(Markup::default()),
    }
}

pub(super) async fn edit(visit: Visit) -> Outcome {
    let (topic, name) = (Topic::of_page(&visit).await?, visit.param("setting"));
    let (entity, back) = (entity(&topic), topic.url(&visit).segment("settings"));
    let setting = settings::read(&visit, &entity).await?.into_iter().find(|setting| setting.name == name);
    let setting = setting.ok_or_else(|| Problem::not_found(format!("Topics have no setting {name}.")))?;
    let page = sub_page(&visit, &topic, name).crumb("Settings", back.clone());
    let new_value =
        match visit.param("reset").is_empty().then(|| controls::submitted(&visit, name)).transpose() {
            Ok(new_value) => new_value,
            Err(problem) => return page.form(fields(&visit, &setting), async { Err(problem) }).await,
        };
    let changes = vec![configs::set_or_delete(name, new_value.as_deref())];
    if visit.is_post() && !visit.is_confirmed() {
        let warnings = Box::pin(effects::of_change(visit.client(), &entity, &changes)).await;
        if !warnings.is_empty() {
            return page.body(confirmation(&visit, &warnings));
        }
    }
    let submit = async {
        configs::send(visit.client(), &entity, changes, false).await?;
        visit.done(back, format!("Changed {name}."))
    };
    page.form(fields(&visit, &setting), submit).await
}

fn fields(visit: &Visit, setting: &Setting) -> Markup {
    let is_own = setting.config_source == DYNAMIC_TOPIC_CONFIG;
    let inherited = setting.synonyms.iter().find(|synonym| is_own && synonym.source != DYNAMIC_TOPIC_CONFIG);
    let mut facts =
        vec![("Current value", value(&setting.name, setting.value.as_deref())), ("Origin", origin(setting))];
    facts.extend(
        inherited.map(|synonym| (synonym.name.as_str(), value(&synonym.name, synonym.value.as_deref()))),
    );
    html! {
        p { (settings::description(config::topic(), &setting.name)) }
        (widgets::facts(facts))
        (controls::fields(visit, &setting.name, "New value", setting.value.as_deref().unwrap_or_default()))
        div.row {
            (form::submit("Save"))
            @if is_own { button name="reset" value="on" { "Use the cluster's value" } }
        }
    }
}

/// Asks before a change that deletes or may delete messages.
fn confirmation(visit: &Visit, warnings: &[String]) -> Markup {
    let fields = html! {
        p { "Nothing has been changed yet." }
        @for warning in warnings { (widgets::note(Tone::Warning, widgets::sentence(&visit.readable(warning, false)))) }
        @for name in ["value", "unit", "reset"] { (form::hidden(name, visit.param(name))) }
        (form::hidden("confirmed", "on"))
        div.row { (form::danger("Change it anyway")) (widgets::button(visit.here(), "Cancel")) }
    };
    form::post(visit.here(), fields)
}

fn entity(topic: &Topic) -> Entity {
    Entity { kind: EntityKind::Topic, name: topic.name.to_string() }
}
