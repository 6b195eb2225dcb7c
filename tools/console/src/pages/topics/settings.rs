//! The settings of a topic with their origin, and the form that changes one.

use admin::configs::{self, DEFAULT_CONFIG, DELETE, DYNAMIC_TOPIC_CONFIG, Entity, EntityKind, SET, effects};
use protocol::access::Operation;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use wire::client::ClusterError;

use super::{sub_page, tabbed_page};
use crate::html::form::Field;
use crate::prelude::*;
use crate::topic::Topic;

pub(super) async fn show(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let page = tabbed_page(&visit, &topic);
    let settings = match read(&visit, &topic).await {
        Ok(settings) => settings,
        Err(problem) => return page.problem(Some(problem)).body(Markup::default()),
    };
    let name = |setting: &Setting| match topic.allows(Operation::AlterConfigs) {
        true => widgets::link(topic.url(&visit).segment("settings").segment(&setting.name), &setting.name),
        false => widgets::name(&setting.name),
    };
    let table = Table::new(&visit, "Settings", settings)
        .filter(|setting| &setting.name)
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("Value", |setting: &Setting| value(&setting.name, setting.value.as_deref())))
        .column(Column::new("Origin", origin).sorted(|a, b| a.config_source.cmp(&b.config_source)));
    page.body(table.render())
}

pub(super) async fn edit(visit: Visit) -> Outcome {
    let (topic, name) = (Topic::of_page(&visit).await?, visit.param("setting"));
    let setting = read(&visit, &topic).await?.into_iter().find(|setting| setting.name == name);
    let setting = setting.ok_or_else(|| Problem::not_found(format!("Topics have no setting {name}.")))?;
    let new_value = visit.param("reset").is_empty().then(|| visit.param("value").trim());
    let changes = vec![configs::alterable(name, if new_value.is_some() { SET } else { DELETE }, new_value)];
    let (entity, back) = (entity(&topic), topic.url(&visit).segment("settings"));
    let page = sub_page(&visit, &topic, name).crumb("Settings", back.clone());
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
        (widgets::facts(facts))
        (Field::new(visit, "value", "New value").value(setting.value.as_deref().unwrap_or_default()).text())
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
        @for warning in warnings { (widgets::note(Tone::Warning, widgets::sentence(warning))) }
        @for name in ["value", "reset"] { (form::hidden(name, visit.param(name))) }
        (form::hidden("confirmed", "on"))
        div.row { (form::danger("Change it anyway")) (widgets::button(visit.here(), "Cancel")) }
    };
    form::post(visit.here(), fields)
}

fn entity(topic: &Topic) -> Entity {
    Entity { kind: EntityKind::Topic, name: topic.name.to_string() }
}

/// The topic's own settings come first.
async fn read(visit: &Visit, topic: &Topic) -> Result<Vec<Setting>, Problem> {
    let mut result =
        configs::describe_configs(visit.client(), &entity(topic), None).await?.pop().unwrap_or_default();
    ClusterError::check(
        || "cannot read the settings".to_owned(),
        result.error_code,
        result.error_message.as_ref(),
    )?;
    result.configs.sort_by_key(|setting| (setting.config_source, setting.name.clone()));
    Ok(result.configs)
}

/// The exact value, followed by its meaning if it is a time or a size.
fn value(name: &str, value: Option<&str>) -> Markup {
    let meaning = match (name.rsplit('.').next(), value.and_then(|value| value.parse::<i64>().ok())) {
        (_, Some(i64::MAX)) | (Some("ms" | "bytes"), Some(-1)) => Some("no limit".to_owned()),
        (Some("ms"), Some(ms @ 1000..)) => Some(format::duration(ms)),
        (Some("bytes"), Some(bytes @ 1024..)) => Some(format::bytes(bytes)),
        _ => None,
    };
    html! {
        @if let Some(value) = value { code { (widgets::name(value)) } } @else { span.control { "null" } }
        @if let Some(meaning) = meaning { span.muted { " (" (meaning) ")" } }
    }
}

fn origin(setting: &Setting) -> Markup {
    let place = match setting.config_source {
        DYNAMIC_TOPIC_CONFIG => return widgets::badge(Tone::Good, "This topic"),
        DEFAULT_CONFIG => return html! { span.muted { "Default" } },
        source => match configs::source(source) {
            "DYNAMIC_BROKER_CONFIG" => "Broker",
            "DYNAMIC_DEFAULT_BROKER_CONFIG" => "Cluster",
            "STATIC_BROKER_CONFIG" => "Server file",
            other => other,
        },
    };
    html! {
        (widgets::badge(Tone::Neutral, place))
        @if let Some(synonym) = setting.synonyms.first() { " " code.muted { (synonym.name.as_str()) } }
    }
}
