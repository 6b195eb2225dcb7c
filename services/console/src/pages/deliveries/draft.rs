//! The settings in the form of a delivery, and the change that they describe.
//!
//! The form carries the values that it first showed, and only those that the user has edited are sent. A change that
//! another user makes meanwhile therefore stays.

use std::collections::BTreeSet;

use admin::deliveries::form::{DestinationForm, DestinationKind, Input, SettingField, with_stored_unit};
use admin::deliveries::operations::{Change, FROM};
use admin::deliveries::{Changes, Description};
use admin::position::{self, Position};
use admin::{pasted, units};
use metadata::deliveries::{OWNER, PAUSED, SECRET_PREFIX, SKIP, STATE, TOPIC, TOPIC_PATTERN};

use crate::pages::messages::parse_time;
use crate::prelude::*;

pub(super) const POSITION_HINT: &str = "`earliest`, `latest`, an age such as `1h`, a time such as `2030-01-31 14:00`, an offset, `last:10`, or `group:NAME`";
pub(super) const OTHER_GROUP: &str = "Other settings";
/// It replaces the key in the URL of a function.
const HIDDEN_QUERY: &str = "?[hidden]";

pub(super) struct Draft<'a> {
    pub(super) visit: &'a Visit,
    pub(super) kind: DestinationKind,
    pub(super) fields: Vec<SettingField>,
    /// None for a new delivery.
    pub(super) present: Option<Description>,
}

/// The value of the setting `from`. A time without a zone is in that of the user.
pub(super) fn position(visit: &Visit, text: &str) -> Result<String, Problem> {
    let text = pasted::name(text);
    match (Position::without_date(text), parse_time(text, visit.zone())) {
        (None, Ok(time)) => Ok(time.to_string()),
        (None, Err(why)) => Err(Problem::invalid(format!(
            "The start must be earliest, latest or a time, an age, an offset, last:10 or group:NAME. {why}"
        ))),
        (Some(_), _) => Ok(position::stored(text, visit.now_ms())?),
    }
}

/// Whether white space and line breaks are a part of the value.
pub(super) fn is_long(field: &SettingField) -> bool {
    let name = &field.name;
    field.input == Input::Json
        || name.starts_with("body.")
        || ["jq", ".pem", "filter"].iter().any(|it| name.ends_with(it))
}

impl<'a> Draft<'a> {
    pub(super) fn new(visit: &'a Visit, form: DestinationForm, present: Option<Description>) -> Draft<'a> {
        let DestinationForm { kind, mut fields, .. } = form;
        let other = |name: &str| SettingField {
            name: name.to_owned(),
            group: OTHER_GROUP,
            ..SettingField::default()
        };
        let meaning = "The user whose permissions the delivery has, as `User:NAME`. The default is you.";
        fields.push(SettingField { meaning, ..other(OWNER) });
        for name in present.iter().flat_map(|it| it.settings.keys().chain(&it.secrets)) {
            if fields.iter().all(|field| field.name != *name) {
                fields.push(other(name));
            }
        }
        fields.retain(|field| ![PAUSED, SKIP, FROM].contains(&field.name.as_str()));
        Draft { visit, kind, fields, present }
    }

    pub(super) fn name(&self) -> &str {
        pasted::name(self.visit.param("name"))
    }

    /// Empty before the form is submitted, so that a link cannot fill in a field that the user does not see.
    pub(super) fn submitted(&self, field: &str) -> String {
        if self.visit.is_post() { self.visit.param(field).replace("\r\n", "\n") } else { String::new() }
    }

    /// The value that the form first showed.
    pub(super) fn initial(&self, name: &str) -> String {
        match &self.present {
            Some(_) if self.visit.is_post() => self.submitted(&format!("was.{name}")),
            Some(present) if name == OWNER => present.owner.clone(),
            Some(present) => present.setting(name).to_owned(),
            None => String::new(),
        }
    }

    pub(super) fn value(&self, name: &str) -> String {
        match self.visit.is_post() {
            true => self.submitted(&format!("set.{name}")),
            false if name == TOPIC && self.present.is_none() => self.visit.param(TOPIC).to_owned(),
            false => self.initial(name),
        }
    }

    pub(super) fn has_secret(&self, name: &str) -> bool {
        self.present.iter().flat_map(|it| &it.secrets).any(|stored| stored == name)
    }

    pub(super) fn has_typed_secret(&self) -> bool {
        let is_typed = |field: &SettingField| {
            field.name.starts_with(SECRET_PREFIX) && !self.value(&field.name).is_empty()
        };
        self.fields.iter().any(is_typed) || !self.submitted("secret").is_empty()
    }

    pub(super) fn change(&self) -> Result<Change, Problem> {
        let mut changes = self.edited()?;
        let declared: BTreeSet<&str> =
            self.fields.iter().map(|field| field.name.as_str()).chain([FROM]).collect();
        for (name, value) in self.others()? {
            if declared.contains(name.as_str()) {
                return Err(Problem::invalid(format!("Set {name} in its own field.")));
            }
            if changes.insert(name.clone(), Some(value)).is_some() {
                return Err(Problem::invalid(format!("The setting {name} is given twice.")));
            }
        }
        if self.value(TOPIC).trim().is_empty() == self.value(TOPIC_PATTERN).trim().is_empty() {
            return Err(Problem::invalid("Enter either `topic` or `topic.pattern`."));
        }
        let from = self.submitted(FROM);
        let resets = !from.trim().is_empty();
        if resets {
            changes.insert(FROM.to_owned(), Some(position(self.visit, &from)?));
        }
        Ok(if self.present.is_some() { Change::Alter { changes, resets } } else { Change::Create(changes) })
    }

    fn edited(&self) -> Result<Changes, Problem> {
        let mut changes = Changes::new();
        for field in &self.fields {
            let name = &field.name;
            let value = self.value(name);
            if value != self.initial(name) || !self.submitted(&format!("delete.{name}")).is_empty() {
                changes.insert(name.clone(), Some(stored_value(field, &value)?).filter(|it| !it.is_empty()));
            }
        }
        Ok(changes)
    }

    /// The settings without a field. No error repeats a value, because it may be a secret.
    fn others(&self) -> Result<Vec<(String, String)>, Problem> {
        let mut others = Vec::new();
        for line in self.submitted("others").lines().filter(|line| !line.trim().is_empty()) {
            let malformed = || Problem::invalid("Each line of the further settings must be `name=value`.");
            let (name, value) = line.split_once('=').ok_or_else(malformed)?;
            let name = pasted::name(name);
            if name.starts_with(SECRET_PREFIX) || STATE.contains(&name) {
                return Err(Problem::invalid(format!("{name} cannot be one of the further settings.")));
            }
            others.push((name.to_owned(), with_stored_unit(name, value.trim())?));
        }
        let name = self.submitted("secret-name");
        let name = pasted::name(&name).trim_start_matches(SECRET_PREFIX);
        let secret = self.submitted("secret");
        match (name.is_empty(), secret.is_empty()) {
            (true, true) => {}
            (false, false) => others.push((format!("{SECRET_PREFIX}{name}"), secret)),
            _ => return Err(Problem::invalid("A further secret needs both its name and its value.")),
        }
        Ok(others)
    }
}

fn stored_value(field: &SettingField, text: &str) -> Result<String, Problem> {
    let name = &field.name;
    if name.starts_with(SECRET_PREFIX) || is_long(field) {
        return Ok(text.to_owned());
    }
    match pasted::name(text) {
        "" => Ok(String::new()),
        text if text.contains(HIDDEN_QUERY) => {
            Err(Problem::invalid(format!("To change {name}, replace `[hidden]` with the query of the URL.")))
        }
        text if name == "interval" || matches!(field.input, Input::Duration(_)) => {
            Ok(units::stored_duration(text).map_err(|error| error.context(|why| format!("{name}: {why}")))?)
        }
        text => Ok(with_stored_unit(name, text)?),
    }
}
