//! The form that changes one setting of a topic, of a broker, or of all brokers.

use admin::configs::{self, Entity, EntityKind, effects};
use protocol::config::{self, Mode};

use super::{Setting, controls, current, description, origin, read, value};
use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;

/// The name of the entity with the defaults of all brokers.
pub(crate) const ALL_BROKERS: &str = "default";

/// Where the current value is set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Own,
    AllBrokers,
    /// This form cannot remove it.
    Inherited,
}

fn level(entity: &Entity, setting: &Setting) -> Level {
    match (entity.kind, configs::source(setting.config_source)) {
        (_, "DYNAMIC_TOPIC_CONFIG") | (EntityKind::Broker, "DYNAMIC_BROKER_CONFIG") => Level::Own,
        (EntityKind::Broker, "DYNAMIC_DEFAULT_BROKER_CONFIG") => Level::AllBrokers,
        _ => Level::Inherited,
    }
}

/// `back` is the list of the entity's settings.
pub(crate) async fn respond(visit: &Visit, page: Page<'_>, entity: Entity, back: Url) -> Outcome {
    let setting = requested(visit, &entity).await?;
    let name = setting.name.as_str();
    let page = page.crumb("Settings", back.clone());
    let fields = fields(visit, &entity, &setting);
    let new_value = match new_value(visit, &setting) {
        Ok(new_value) => new_value,
        Err(problem) => return page.form(fields, async { Err(problem) }).await,
    };
    let level = level(&entity, &setting);
    let is_for_all = match new_value {
        Some(_) => entity.kind == EntityKind::Broker && visit.param("scope") == ALL_BROKERS,
        None => level == Level::AllBrokers,
    };
    let notice = match (is_for_all, level) {
        (true, Level::Own) => format!("Changed {name} for all brokers, but {entity} keeps its own value."),
        (true, _) => format!("Changed {name} for all brokers."),
        (false, _) => format!("Changed {name}."),
    };
    let target = if is_for_all { Entity { name: ALL_BROKERS.to_owned(), ..entity } } else { entity };
    let changes = vec![configs::set_or_delete(name, new_value.as_deref())];
    // The question repeats the value. No secret setting deletes messages.
    if visit.is_post() && !visit.is_confirmed() && !setting.is_sensitive {
        let warnings = Box::pin(effects::of_change(visit.client(), &target, &changes)).await;
        if !warnings.is_empty() {
            return page.body(confirmation(visit, &warnings));
        }
    }
    let submit = async {
        configs::send(visit.client(), &target, changes, false).await?;
        visit.done(back, notice)
    };
    page.form(fields, submit).await
}

async fn requested(visit: &Visit, entity: &Entity) -> Result<Setting, Problem> {
    let name = visit.param("setting");
    let is_broker = entity.kind == EntityKind::Broker;
    match read(visit, entity).await?.into_iter().find(|setting| setting.name == name) {
        Some(setting) if is_broker && setting.read_only => {
            Err(Problem::invalid(format!("To change {name}, edit the node's settings and restart it.")))
        }
        Some(setting) => Ok(setting),
        None if is_broker => Err(Problem::not_found(format!("Brokers have no setting {name}."))),
        None => Err(Problem::not_found(format!("Topics have no setting {name}."))),
    }
}

/// None removes the current value.
fn new_value(visit: &Visit, setting: &Setting) -> Result<Option<String>, Problem> {
    match visit.param("value") {
        _ if !visit.param("reset").is_empty() => Ok(None),
        "" if setting.is_sensitive => Err(Problem::invalid("Nothing was changed. Enter the new value.")),
        secret if setting.is_sensitive => Ok(Some(secret.replace("\r\n", "\n"))),
        _ => controls::submitted(visit, &setting.name).map(Some),
    }
}

fn fields(visit: &Visit, entity: &Entity, setting: &Setting) -> Markup {
    let name = setting.name.as_str();
    let is_broker = entity.kind == EntityKind::Broker;
    let definitions = if is_broker { config::server() } else { config::topic() };
    let level = level(entity, setting);
    let mut facts = vec![("Current value", current(setting)), ("Origin", origin(setting))];
    if level != Level::Inherited && !setting.is_sensitive {
        let next = setting.synonyms.iter().find(|synonym| synonym.source != setting.config_source);
        facts.extend(next.map(|it| (it.name.as_str(), value(&it.name, it.value.as_deref()))));
    }
    let scopes = [(ALL_BROKERS, "All brokers"), ("", "Only this broker")];
    let scope =
        Field::new(visit, "scope", "Applies to").value(if level == Level::Own { "" } else { ALL_BROKERS });
    let secret = Field::new(visit, "value", "New value").replaced("");
    let is_pem =
        [".keystore.key", ".certificate.chain", ".certificates"].iter().any(|end| name.ends_with(end));
    html! {
        p { (description(definitions, name)) }
        (widgets::facts(facts))
        @if is_pem { (secret.area()) }
        @else if setting.is_sensitive { (secret.password()) }
        @else { (controls::fields(visit, name, "New value", setting.value.as_deref().unwrap_or_default())) }
        @if is_broker && definitions.get(name).is_some_and(|it| it.mode == Mode::ClusterWide) { (scope.select(&scopes)) }
        div.row {
            (form::submit("Save"))
            @if level == Level::Own { button name="reset" value="on" { "Use the cluster's value" } }
            @if level == Level::AllBrokers { button name="reset" value="on" { "Remove it from all brokers" } }
        }
    }
}

/// Asks before a change that deletes or may delete messages.
fn confirmation(visit: &Visit, warnings: &[String]) -> Markup {
    let fields = html! {
        p { "Nothing has been changed yet." }
        @for warning in warnings { (widgets::note(Tone::Warning, widgets::sentence(&visit.readable(warning, false)))) }
        @for name in ["value", "unit", "scope", "reset"] { (form::hidden(name, visit.param(name))) }
        (form::hidden("confirmed", "on"))
        div.row { (form::danger("Change it anyway")) (widgets::button(visit.here(), "Cancel")) }
    };
    form::post(visit.here(), fields)
}
