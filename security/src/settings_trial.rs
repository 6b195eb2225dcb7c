//! Tries a change of a node's security settings before it is accepted.
//!
//! ```text
//!   new settings ─► build each listener and each link to other nodes ─► TLS handshakes in memory: new with new,
//!                                                                        new with current, current with new
//! ```
//! The current certificates stand for those of the other nodes, which usually change one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host::Mutex;
use metadata::Configs;
use metadata::configs::Values;
use protocol::Str;
use protocol::config::{SecurityProtocol, for_listener, parse_listeners};
use wire::client::{ClientSecurity, file_of_url};
use wire::{ListenerSecurity, NoCredentials, TlsEnds, TokenKeys, provider_access};

use crate::key_fetcher::keys_url;
use crate::node_security::NodeSettings;
use crate::settings::{FILES, apply_valid, group_of, is_of_security, layers, of_client, of_layers};

type Settings = BTreeMap<String, String>;

/// A listener that this node serves, connects to, or both.
#[derive(Clone)]
struct Use {
    protocol: SecurityProtocol,
    is_served: bool,
    /// The setting that selects the mechanism, if the node connects to this listener on other nodes.
    mechanism_setting: Option<&'static str>,
    /// The certificates in effect for those connections.
    ends: Option<Arc<TlsEnds>>,
}

/// Clones share the listeners, including those added later.
#[derive(Clone)]
pub(crate) struct SettingsTrial {
    pub(crate) settings: NodeSettings,
    uses: Arc<Mutex<BTreeMap<String, Use>>>,
}

impl SettingsTrial {
    pub(crate) fn new(settings: NodeSettings) -> SettingsTrial {
        SettingsTrial { settings, uses: Arc::default() }
    }

    fn update(&self, listener: &str, protocol: SecurityProtocol, change: impl FnOnce(&mut Use)) {
        let new = Use { protocol, is_served: false, mechanism_setting: None, ends: None };
        change(self.uses.lock().entry(listener.to_owned()).or_insert(new));
    }

    pub(crate) fn add_listener(&self, name: &str, protocol: SecurityProtocol) {
        self.update(name, protocol, |it| it.is_served = true);
    }

    /// Records the settings with which the node now connects to a listener of other nodes.
    pub(crate) fn set_link(
        &self,
        (name, protocol): (&str, SecurityProtocol),
        mechanism_setting: &'static str,
        settings: &Settings,
    ) {
        let has_tls = matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);
        let ends = has_tls.then(|| TlsEnds::of(settings)).flatten().map(Arc::new);
        // The broker of a combined node also tries the listener of its controller.
        let is_served = self.host_in("listeners", name).is_some();
        self.update(name, protocol, |it| {
            (it.mechanism_setting, it.ends) = (Some(mechanism_setting), ends);
            it.is_served |= is_served;
        });
    }

    /// Checks that the node could work if its own dynamic configs were `wanted`. Files that `named` settings point to
    /// are read again, even if the values stay the same.
    ///
    /// # Errors
    /// A message for the operator.
    pub(crate) fn check(&self, configs: &Configs, wanted: &Values, named: &[Str]) -> Result<(), String> {
        let properties = &self.settings.properties;
        let current = layers(configs, self.settings.node_id);
        let named =
            named.iter().map(|name| (name.as_str(), "")).filter(|(name, _)| is_of_security(name)).collect();
        let uses = self.uses.lock().clone();
        for (name, used) in &uses {
            let groups: BTreeSet<String> =
                for_listener(&named, name).keys().map(|it| group_of(it).to_owned()).collect();
            if groups.is_empty() {
                continue;
            }
            let resolve = |layers| of_layers(properties, layers, (name, used.protocol));
            let is_named = |name: &str| groups.contains(group_of(name));
            let mut new = resolve([current[0], Some(wanted)]);
            let refused = |why| format!("Invalid security configuration for listener {name}: {why}");
            check_files(&new, is_named).map_err(refused)?;
            if used.build(&new).is_err() {
                // A stored setting that is invalid must not block the change of another.
                let mut valid = resolve([None, None]);
                apply_valid(&mut valid, &resolve(current), |settings| used.build(settings));
                new.retain(|name, _| is_named(name));
                new.extend(valid.into_iter().filter(|(name, _)| !is_named(name)));
                used.build(&new).map_err(refused)?;
            }
            if groups.iter().any(|group| group.contains("ssl.")) {
                self.check_handshakes(name, used, &new, true).map_err(refused)?;
            }
            // An expired certificate must not block the change of another setting.
            if used.is_served && is_named("ssl.keystore.location") {
                let usable = used
                    .listener(&new)
                    .and_then(|listener| listener.check_certificates().map_err(|why| why.to_string()));
                usable.map_err(|why| refused(format!("clients could not connect: {why}")))?;
            }
        }
        Ok(())
    }

    /// Checks that nodes with these settings could connect to each other on a listener.
    pub(crate) fn check_own_handshake(&self, listener: &str, settings: &Settings) -> Result<(), String> {
        let used = self.uses.lock().get(listener).cloned();
        used.map_or(Ok(()), |used| self.check_handshakes(listener, &used, settings, false))
    }

    fn check_handshakes(
        &self,
        name: &str,
        used: &Use,
        settings: &Settings,
        with_current: bool,
    ) -> Result<(), String> {
        let (Some(current), Some(new)) =
            (used.ends.as_deref(), used.ends.as_ref().and_then(|_| TlsEnds::of(settings)))
        else {
            return Ok(());
        };
        let host =
            self.host_in("advertised.listeners", name).or_else(|| self.host_in("listeners", name)).flatten();
        let connect = |client: &TlsEnds, server| {
            client.connect_to(server, host.as_deref()).map_err(|why| why.to_string())
        };
        let failed = |why| {
            format!(
                "other nodes could not connect with the new certificates: {why}. To change the CA, first add it to the \
                 truststores of all nodes"
            )
        };
        let (before, after) = match (connect(current, current), connect(&new, &new)) {
            (Ok(before), Ok(after)) => (before, after),
            // The current certificate may have expired, or the node may trust only its peers.
            (Err(before), Err(after)) if before == after => return Ok(()),
            (_, after) => return after.map(drop).map_err(failed),
        };
        if !with_current {
            return Ok(());
        }
        connect(current, &new).and_then(|_| connect(&new, current)).map_err(failed)?;
        let may_change =
            settings.get("ssl.allow.dn.changes").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        if before != after && used.protocol == SecurityProtocol::Ssl && !may_change {
            return Err(format!(
                "other nodes would see this node as {after} instead of {before}; give that principal the same \
                 permissions, and set ssl.allow.dn.changes=true"
            ));
        }
        Ok(())
    }

    /// The host of a listener in a setting. `Some(None)` if it stands for all addresses.
    fn host_in(&self, setting: &'static str, listener: &str) -> Option<Option<String>> {
        let all = parse_listeners(setting, self.settings.properties.get(setting)?).ok()?;
        let endpoint = all.into_iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener))?;
        Some((!endpoint.is_everywhere()).then_some(endpoint.host))
    }
}

impl Use {
    fn listener(&self, settings: &Settings) -> Result<ListenerSecurity, String> {
        ListenerSecurity::of(settings, self.protocol, Arc::new(NoCredentials), &TokenKeys::default())
            .map_err(|error| error.to_string())
    }

    fn build(&self, settings: &Settings) -> Result<(), String> {
        if self.is_served {
            self.listener(settings)?;
            if let Some(url) = keys_url(settings) {
                provider_access(settings, url).map_err(|error| error.to_string())?;
            }
        }
        if let Some(mechanism_setting) = self.mechanism_setting {
            let of_client = of_client(settings.clone(), self.protocol, mechanism_setting);
            ClientSecurity::of(&of_client).map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

/// Checks the named files and URLs. Each file must be a regular one, because reading a pipe may never end.
#[allow(clippy::disallowed_methods)] // The operator's files.
fn check_files(settings: &Settings, is_named: impl Fn(&str) -> bool) -> Result<(), String> {
    for name in FILES.into_iter().filter(|name| is_named(name)) {
        let Some(value) = settings.get(name).map(|value| value.trim()).filter(|it| !it.is_empty()) else {
            continue;
        };
        let path = match file_of_url(value) {
            _ if name.ends_with(".location") => value,
            Some(path) => path,
            None if value.starts_with("https://") || value.starts_with("http://") => continue,
            None => return Err(format!("{name}: the URL must begin with https://, http:// or file:")),
        };
        // The code that reads a store reports a missing one, unless another setting overrides it.
        match std::fs::metadata(path) {
            Ok(found) if !found.is_file() => return Err(format!("{name}: {path} is not a file")),
            Err(error) if name.ends_with(".url") => return Err(format!("{name}: {path}: {error}")),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
