//! Shows the settings of topics and brokers with their description, value and origin.

pub(crate) mod controls;
pub(crate) mod edit;

use admin::configs::{self, DEFAULT_CONFIG, DYNAMIC_TOPIC_CONFIG, Entity};
use protocol::config::{self, Definitions};
pub(crate) use protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use wire::client::ClusterError;

use crate::prelude::*;

/// `NAME TEXT` for the topic settings whose note in the reference is missing, or names only a difference from Kafka.
const TOPIC_DESCRIPTIONS: &str = include_str!("settings/topic_descriptions.txt");

/// The settings that differ from the default come first.
pub(crate) async fn read(visit: &Visit, entity: &Entity) -> Result<Vec<Setting>, Problem> {
    let mut result = configs::describe_configs(visit.client(), entity, &[]).await?.pop().unwrap_or_default();
    ClusterError::check(
        || "cannot read the settings".to_owned(),
        result.error_code,
        result.error_message.as_ref(),
    )?;
    result.configs.sort_by_key(|setting| (setting.config_source, setting.name.clone()));
    Ok(result.configs)
}

/// `link` gives the page that changes a setting, if the user may.
pub(crate) fn table(
    visit: &Visit,
    definitions: &'static Definitions,
    settings: Vec<Setting>,
    link: impl Fn(&Setting) -> Option<Url>,
) -> Markup {
    let name = |setting: &Setting| {
        let name = setting.name.as_str();
        link(setting).map_or_else(|| widgets::name(name), |url| widgets::link(url, name))
    };
    let described = |setting: &Setting| {
        html! { span.muted.explanation { (description(definitions, &setting.name)) } }
    };
    Table::new(visit, "Settings", settings)
        .filter(|setting| &setting.name)
        .column(Column::new("Name", name).sorted(|a, b| a.name.cmp(&b.name)))
        .column(Column::new("Value", current))
        .column(Column::new("Origin", origin).sorted(|a, b| a.config_source.cmp(&b.config_source)))
        .column(Column::new("Description", described))
        .render()
}

fn current(setting: &Setting) -> Markup {
    match setting.is_sensitive {
        true => html! { span.muted { "hidden" } },
        false => value(&setting.name, setting.value.as_deref()),
    }
}

pub(crate) fn description(definitions: &'static Definitions, name: &str) -> Markup {
    let own = TOPIC_DESCRIPTIONS.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    if let Some(text) = own.filter(|_| std::ptr::eq(definitions, config::topic())) {
        return widgets::sentence(text);
    }
    // The type and the default follow the note.
    let text = definitions.get(name).map(config::documentation).unwrap_or_default();
    let note = text.rsplit_once(" Type: ").map_or(text.as_str(), |(note, _)| note);
    widgets::sentence(&without_links(note))
}

/// Turns `[label](target)` into its label, because the targets are files of the manual.
pub(crate) fn without_links(mut text: &str) -> String {
    let mut plain = String::new();
    while let Some((before, after)) = text.split_once("](")
        && let (Some((start, label)), Some((_, rest))) = (before.rsplit_once('['), after.split_once(')'))
    {
        plain.extend([start, label]);
        text = rest;
    }
    plain + text
}

/// The exact value, followed by its meaning if it is a time or a size.
pub(crate) fn value(name: &str, value: Option<&str>) -> Markup {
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

pub(crate) fn origin(setting: &Setting) -> Markup {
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
        @if let Some(synonym) = setting.synonyms.first().filter(|synonym| synonym.name != setting.name) { " " code.muted { (synonym.name.as_str()) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_public_topic_setting_has_a_description() {
        for definition in config::topic().iter().filter(|definition| !definition.internal) {
            let text = description(config::topic(), definition.name).into_string();
            assert!(!text.starts_with("Type: ") && !text.contains("]("), "{}: {text}", definition.name);
        }
    }
}
