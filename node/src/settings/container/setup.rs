//! The settings and the environment of a container, while they are translated.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use protocol::config::{Endpoint, parse_listeners};

use crate::settings::Settings;
use crate::settings::container::error::ContainerError;

pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";

pub(super) struct Setup<'a> {
    pub(super) settings: &'a mut Settings,
    pub(super) environment: &'a BTreeMap<String, String>,
    /// The root of the file system. Tests use another directory.
    pub(super) root: &'a Path,
    /// The variables that were looked up.
    pub(super) used: RefCell<BTreeSet<String>>,
}

/// A listener of this node, or a controller listener that it connects to.
pub(super) struct Listener {
    /// In lower case, as in the names of settings.
    pub(super) name: String,
    pub(super) protocol: String,
    pub(super) is_of_controller: bool,
    pub(super) is_inter_broker: bool,
}

impl<'a> Setup<'a> {
    /// The value of a variable, unless it is empty.
    pub(super) fn variable(&self, name: &str) -> Option<&'a str> {
        self.used.borrow_mut().insert(name.to_owned());
        self.environment.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The value of a setting, unless it is empty.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.settings.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, name: &str, default: &str) -> Vec<String> {
        let items = self.value(name).unwrap_or(default).split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// The endpoints of a setting. Validation reports its syntax errors later.
    pub(super) fn endpoints(&self, name: &'static str) -> Vec<Endpoint> {
        parse_listeners(name, self.value(name).unwrap_or_default()).unwrap_or_default()
    }

    /// Whether a setting comes from a variable with this prefix.
    pub(super) fn is_from(&self, name: &str, prefix: &str) -> bool {
        self.settings.places.get(name).is_some_and(|place| place.starts_with(prefix))
    }

    /// Sets a setting that the operator has not set. Errors about it name `origin`.
    pub(super) fn fill_in(&mut self, name: &str, value: &str, origin: &str) {
        if self.value(name).is_none() {
            self.settings.set(name, value, Some(origin.to_owned()));
        }
    }

    /// Changes a value and keeps its origin.
    pub(super) fn replace(&mut self, name: &str, value: String) {
        self.settings.values.insert(name.to_owned(), value);
    }

    pub(super) fn note(&mut self, note: String) {
        self.settings.notes.push(note);
    }

    /// The location of one of the fixed paths of an image.
    pub(super) fn path(&self, absolute: &str) -> PathBuf {
        self.root.join(absolute.trim_start_matches('/'))
    }

    pub(super) fn has_role(&self, role: &str) -> bool {
        self.list("process.roles", "broker,controller").iter().any(|own| own == role)
    }

    pub(super) fn controller_listeners(&self) -> Vec<String> {
        self.list("controller.listener.names", "CONTROLLER").iter().map(|name| name.to_uppercase()).collect()
    }

    pub(super) fn listeners(&self) -> Vec<Listener> {
        let (map, of_controller) = (self.list(PROTOCOL_MAP, ""), self.controller_listeners());
        let mut names: BTreeSet<String> = self.endpoints("listeners").into_iter().map(|it| it.name).collect();
        names.extend(of_controller.iter().cloned());
        let listener = |name: String| {
            let mut entries = map.iter().filter_map(|entry| entry.split_once(':'));
            let mapped = entries.find(|(of, _)| of.trim().eq_ignore_ascii_case(&name));
            let protocol = mapped.map_or(name.as_str(), |(_, protocol)| protocol).trim().to_uppercase();
            let is_inter_broker = match self.value("inter.broker.listener.name") {
                Some(chosen) => chosen.eq_ignore_ascii_case(&name),
                None => self.value("security.inter.broker.protocol") == Some(protocol.as_str()),
            };
            let is_of_controller = of_controller.contains(&name);
            let is_inter_broker = is_inter_broker && !is_of_controller;
            Listener { name: name.to_lowercase(), protocol, is_of_controller, is_inter_broker }
        };
        names.into_iter().map(listener).collect()
    }

    /// The SASL mechanism with which this node connects to a listener of other nodes, if it does.
    pub(super) fn client_mechanism(&self, listener: &Listener) -> Option<String> {
        let name = match listener {
            Listener { is_of_controller: true, .. } => "sasl.mechanism.controller.protocol",
            Listener { is_inter_broker: true, .. } => "sasl.mechanism.inter.broker.protocol",
            _ => return None,
        };
        self.value(name).map(str::to_uppercase)
    }

    /// The SASL mechanisms that a listener accepts or connects with.
    pub(super) fn mechanisms(&self, listener: &Listener) -> BTreeSet<String> {
        let general = self.value("sasl.enabled.mechanisms").unwrap_or_default();
        let enabled = self.list(&listener.setting("sasl.enabled.mechanisms"), general);
        enabled.iter().map(|name| name.to_uppercase()).chain(self.client_mechanism(listener)).collect()
    }

    /// Sets the login module of a mechanism, unless a setting defines it.
    pub(super) fn fill_in_login(&mut self, listener: &Listener, mechanism: &str, module: &str, origin: &str) {
        if !self.has_login(listener, mechanism) {
            self.fill_in(&listener.setting(&login_setting(mechanism)), module, origin);
        }
    }

    pub(super) fn has_login(&self, listener: &Listener, mechanism: &str) -> bool {
        let name = login_setting(mechanism);
        self.value(&name).or(self.value(&listener.setting(&name))).is_some()
    }
}

fn login_setting(mechanism: &str) -> String {
    format!("{}.sasl.jaas.config", mechanism.to_lowercase())
}

impl Listener {
    pub(super) fn setting(&self, name: &str) -> String {
        format!("listener.name.{}.{name}", self.name)
    }

    pub(super) fn has_sasl(&self) -> bool {
        matches!(self.protocol.as_str(), "SASL_PLAINTEXT" | "SASL_SSL")
    }

    pub(super) fn has_tls(&self) -> bool {
        matches!(self.protocol.as_str(), "SSL" | "SASL_SSL")
    }
}

/// Reads a file that `origin` names, without its last line break.
#[allow(clippy::disallowed_methods)] // Runs before the `Host` exists.
pub(super) fn read_text(path: &Path, origin: &str) -> Result<String, ContainerError> {
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| ContainerError::Unreadable {
        origin: origin.to_owned(),
        path: path.to_owned(),
        error,
    })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[allow(clippy::disallowed_methods)] // As above.
pub(super) fn exists(path: &Path) -> bool {
    path.exists()
}
