//! Finds the settings of a node that nothing reads, so that the node can name them.
//!
//! A defined setting is still ignored if it has the prefix of a listener that does not exist, of a mechanism that is
//! not enabled, or a prefix that the setting does not support.

use std::collections::BTreeMap;

use super::endpoints::{SecurityProtocol, SecurityProtocols};
use super::per_listener::{PREFIX, for_listener};
use super::table::{broker_quota, is_without_effect, server};
use super::{Default, Mode};

/// The beginnings of the settings that a listener may override.
const OF_TLS: [&str; 2] = ["ssl.", "weir.ssl."];
const OF_SASL: [&str; 3] =
    ["sasl.", "connections.max.reauth.ms", "connection.failed.authentication.delay.ms"];
/// The settings that each mechanism may override. OAUTHBEARER also has `sasl.oauthbearer.*`.
const OF_MECHANISMS: [&str; 3] =
    ["connections.max.reauth.ms", "sasl.jaas.config", "sasl.server.callback.handler.class"];
/// The limits that a listener of a broker may have in addition to those of all listeners.
const OF_CONNECTIONS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];
/// These can only name the built-in behaviour, so their place does not matter.
const BUILT_IN: [&str; 2] = ["principal.builder.class", "security.providers"];
/// Kafka can change these while it runs. Weir ignores their dynamic values.
pub const READ_AT_START: [&str; 6] = [
    "listener.security.protocol.map",
    "listeners",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.reader.threads",
];
const UNKNOWN: &str = "it is not a setting that Kafka 4.4 or Weir knows";
const IDLE: &str = "it has no effect yet";

/// One message for each static setting that is ignored because of its prefix or of the node's listeners. It omits
/// [`super::Configs::unknown`] and [`is_without_effect`], unless they have a prefix.
pub fn unread_settings(properties: &BTreeMap<String, String>) -> Vec<String> {
    let all = properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let node = Node::of(all);
    let why = |name: &str| node.why_unread(name).or_else(|| node.why_not_of_brokers(name));
    properties.keys().filter_map(|name| Some(format!("{name} is ignored: {}", why(name)?))).collect()
}

/// One message for each dynamic setting of a node that nothing reads.
pub fn unread_dynamic_settings(
    properties: &BTreeMap<String, String>,
    dynamic: &BTreeMap<&str, &str>,
) -> Vec<String> {
    let mut all: BTreeMap<&str, &str> =
        properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    all.extend(dynamic.iter().filter(|(name, _)| !READ_AT_START.contains(name)));
    let node = Node::of(all);
    let why = |name: &str| {
        let is_prefixed = || split(name).is_some_and(|it| it.listener.is_some() || it.is_of_a_mechanism());
        match server().get(name) {
            _ if READ_AT_START.contains(&name) => {
                Some("it is read only from the configuration file".to_owned())
            }
            _ if broker_quota().get(name).is_some() => None,
            Some(_) if is_without_effect(name) => Some(IDLE.to_owned()),
            Some(definition) if definition.mode == Mode::ReadOnly => None,
            None if !is_prefixed() => Some(UNKNOWN.to_owned()),
            _ => node.why_unread(name),
        }
    };
    dynamic.keys().filter_map(|name| Some(format!("{name} is ignored: {}", why(name)?))).collect()
}

/// The parts of `listener.name.LISTENER.MECHANISM.SETTING`.
struct Name<'a> {
    listener: Option<&'a str>,
    mechanism: Option<&'a str>,
    setting: &'a str,
}

impl Name<'_> {
    /// Distinguishes `plain.sasl.jaas.config` from an unknown name that happens to end with a setting.
    fn is_of_a_mechanism(&self) -> bool {
        self.mechanism.is_some() && self.setting.starts_with("sasl.")
    }
}

/// None if the name does not end with a defined setting.
fn split(name: &str) -> Option<Name<'_>> {
    let prefixed = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('.'));
    let (listener, rest) = prefixed.map_or((None, name), |(listener, rest)| (Some(listener), rest));
    if server().get(rest).is_some() {
        return Some(Name { listener, mechanism: None, setting: rest });
    }
    let (mechanism, setting) = rest.split_once('.')?;
    server().get(setting).map(|_| Name { listener, mechanism: Some(mechanism), setting })
}

/// A listener of the node, or one of other nodes that it connects to.
struct Listener {
    /// In lower case, as are the mechanisms.
    name: String,
    protocol: SecurityProtocol,
    mechanisms: Vec<String>,
}

impl Listener {
    fn has_tls(&self) -> bool {
        matches!(self.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    fn has_sasl(&self) -> bool {
        matches!(self.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    /// Why this listener does not read a setting that listeners may override.
    fn why_unread(&self, name: &Name<'_>) -> Option<String> {
        let listener = self.name.to_ascii_uppercase();
        if OF_TLS.iter().any(|start| name.setting.starts_with(start)) {
            return (!self.has_tls()).then(|| format!("listener {listener} does not use TLS"));
        }
        if !self.has_sasl() {
            return Some(format!("listener {listener} does not use SASL"));
        }
        let mechanism =
            name.mechanism.or(name.setting.starts_with("sasl.oauthbearer.").then_some("oauthbearer"))?;
        let is_enabled = self.mechanisms.iter().any(|enabled| enabled == mechanism);
        let mechanism = mechanism.to_ascii_uppercase();
        (!is_enabled)
            .then(|| format!("sasl.enabled.mechanisms of listener {listener} does not list {mechanism}"))
    }
}

struct Node {
    listeners: Vec<Listener>,
    /// The names of those that serve the Kafka protocol for the broker, in lower case.
    of_broker: Vec<String>,
    is_broker: bool,
}

impl Node {
    fn of(all: BTreeMap<&str, &str>) -> Node {
        let text = |name: &str| match (all.get(name), server().get(name).map(|it| it.default)) {
            (Some(value), _) => *value,
            (None, Some(Default::Text(default))) => default,
            _ => "",
        };
        let map = SecurityProtocols::parse(text("listener.security.protocol.map")).ok();
        let listener = |name: &str, protocol| {
            let own = for_listener(&all, name);
            let lists = [
                "sasl.enabled.mechanisms",
                "sasl.mechanism.inter.broker.protocol",
                "sasl.mechanism.controller.protocol",
            ];
            let mechanisms = lists.iter().filter_map(|list| own.get(*list)).flat_map(|list| list.split(','));
            let mechanisms = mechanisms.map(|mechanism| mechanism.trim().to_ascii_lowercase()).collect();
            Listener { name: name.to_ascii_lowercase(), protocol, mechanisms }
        };
        let items = text("listeners").split(',').chain(text("controller.listener.names").split(','));
        let names =
            items.filter_map(|item| item.split("://").next()).map(str::trim).filter(|it| !it.is_empty());
        let protocol = |name: &str| map.as_ref()?.of(&name.to_ascii_uppercase()).ok();
        let mut listeners: Vec<Listener> =
            names.map(|name| listener(name, protocol(name).unwrap_or(SecurityProtocol::Plaintext))).collect();
        let is_of_controller = |name: &String| {
            text("controller.listener.names").split(',').any(|it| it.trim().eq_ignore_ascii_case(name))
        };
        let of_broker =
            listeners.iter().map(|it| it.name.clone()).filter(|name| !is_of_controller(name)).collect();
        let has_https = text("weir.http.security.protocol").eq_ignore_ascii_case("SSL")
            || text("weir.console.tls.enable").eq_ignore_ascii_case("true");
        let of_http = |has_tls| if has_tls { SecurityProtocol::Ssl } else { SecurityProtocol::Plaintext };
        listeners.push(listener("http", of_http(has_https)));
        for (name, setting) in
            [("registry", "weir.registry.security.protocol"), ("aws", "weir.aws.security.protocol")]
        {
            listeners.push(listener(name, of_http(text(setting).eq_ignore_ascii_case("SSL"))));
        }
        Node { listeners, of_broker, is_broker: text("process.roles").contains("broker") }
    }

    fn why_unread(&self, full_name: &str) -> Option<String> {
        let name = split(full_name)
            .filter(|it| it.listener.is_some() || it.mechanism.is_none() || it.is_of_a_mechanism())?;
        let setting = name.setting;
        let is_of_security = OF_TLS.iter().chain(&OF_SASL).any(|start| setting.starts_with(start));
        if name.listener.is_none() && name.mechanism.is_none() {
            // Other TLS clients also read `weir.ssl.*`.
            let is_of_listeners =
                is_of_security && !is_without_effect(setting) && !setting.starts_with("weir.");
            return is_of_listeners.then(|| self.why_no_listener_reads(&name)).flatten();
        }
        if is_without_effect(setting) {
            return Some(IDLE.to_owned());
        }
        let is_of_oauthbearer =
            name.mechanism == Some("oauthbearer") && setting.starts_with("sasl.oauthbearer.");
        if let Some(mechanism) =
            name.mechanism.filter(|_| !is_of_oauthbearer && !OF_MECHANISMS.contains(&setting))
        {
            return Some(format!("{setting} cannot have the prefix \"{mechanism}.\""));
        }
        let Some(wanted) = name.listener else { return self.why_no_listener_reads(&name) };
        let Some(listener) = self.listeners.iter().find(|listener| listener.name == wanted) else {
            return Some(format!(
                "this node has no listener {wanted:?}; the prefix has the name in lower case"
            ));
        };
        match is_of_security {
            true => listener.why_unread(&name),
            false if BUILT_IN.contains(&setting) => None,
            false if OF_CONNECTIONS.contains(&setting) => (!self.of_broker.contains(&listener.name))
                .then(|| "only the listeners of a broker for the Kafka protocol have this limit".to_owned()),
            false => Some(format!("it cannot be set for one listener; set {setting} for all")),
        }
    }

    /// For a setting without the prefix of a listener.
    fn why_no_listener_reads(&self, name: &Name<'_>) -> Option<String> {
        let mut readers =
            self.listeners.iter().filter(|listener| listener.why_unread(name).is_none()).peekable();
        if readers.peek().is_none() {
            let what = match (name.setting, name.mechanism) {
                (_, Some(mechanism)) => mechanism.to_ascii_uppercase(),
                (setting, _) if setting.starts_with("ssl.") => "TLS".to_owned(),
                (setting, _) if setting.starts_with("sasl.oauthbearer.") => "OAUTHBEARER".to_owned(),
                _ => "SASL".to_owned(),
            };
            return Some(format!("no listener of this node uses {what}"));
        }
        // KIP-684.
        (name.setting == "ssl.client.auth" && readers.all(Listener::has_sasl))
            .then(|| "a listener with SASL reads only listener.name.<listener>.ssl.client.auth".to_owned())
    }

    /// As in Kafka, a broker reads a static setting of a mechanism only with the prefix of a listener.
    fn why_not_of_brokers(&self, full_name: &str) -> Option<String> {
        split(full_name)
            .filter(|name| self.is_broker && name.listener.is_none() && name.is_of_a_mechanism())?;
        Some(format!("the listeners of a broker read only listener.name.<listener>.{full_name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(more: &[(&str, &str)]) -> BTreeMap<String, String> {
        let base = [
            ("process.roles", "broker"),
            ("listeners", "OPEN://:1, ext://:2"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "OPEN:PLAINTEXT,EXT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT"),
            ("listener.name.ext.sasl.enabled.mechanisms", "OAUTHBEARER, PLAIN"),
            ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512"),
        ];
        base.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn settings_that_a_listener_reads_are_not_reported() {
        let read = [
            "listener.name.ext.oauthbearer.sasl.oauthbearer.expected.audience",
            "listener.name.ext.sasl.oauthbearer.expected.issuer",
            "listener.name.ext.plain.connections.max.reauth.ms",
            "listener.name.ext.ssl.client.auth",
            "listener.name.controller.scram-sha-512.sasl.jaas.config",
            "ssl.keystore.location",
            "max.connections",
            "listener.name.ext.max.connections",
            "listener.name.open.max.connection.creation.rate",
        ];
        assert_eq!(unread_settings(&properties(&read.map(|name| (name, "1")))), [""; 0]);
    }

    #[test]
    fn each_ignored_setting_is_reported_with_its_reason() {
        for (name, why) in [
            ("listener.name.exd.ssl.client.auth", "no listener \"exd\""),
            ("listener.name.open.ssl.client.auth", "OPEN does not use TLS"),
            ("listener.name.open.plain.sasl.jaas.config", "OPEN does not use SASL"),
            ("listener.name.http.ssl.keystore.location", "HTTP does not use TLS"),
            ("listener.name.ext.scram-sha-256.sasl.jaas.config", "does not list SCRAM-SHA-256"),
            ("listener.name.controller.sasl.oauthbearer.expected.issuer", "does not list OAUTHBEARER"),
            ("listener.name.ext.plain.sasl.oauthbearer.expected.issuer", "prefix \"plain.\""),
            ("listener.name.ext.oauthbearer.ssl.client.auth", "prefix \"oauthbearer.\""),
            ("listener.name.ext.oauthbearer.sasl.login.callback.handler.class", "no effect"),
            ("listener.name.ext.max.connections.per.ip", "set max.connections.per.ip for all"),
            ("listener.name.controller.max.connections", "only the listeners of a broker"),
            ("listener.name.http.max.connections", "only the listeners of a broker"),
            ("ssl.client.auth", "listener.name.<listener>.ssl.client.auth"),
            ("plain.sasl.jaas.config", "listener.name.<listener>.plain.sasl.jaas.config"),
            ("gssapi.sasl.jaas.config", "uses GSSAPI"),
        ] {
            let notes = unread_settings(&properties(&[(name, "1")]));
            assert!(
                matches!(&notes[..], [note] if note.starts_with(name) && note.contains(why)),
                "{name}: {notes:?}"
            );
        }
    }

    #[test]
    fn unknown_and_read_only_dynamic_settings_are_reported() {
        let is_named =
            |name| !unread_dynamic_settings(&properties(&[]), &BTreeMap::from([(name, "1")])).is_empty();
        for name in ["log.retention.mss", "num.io.threads", "listeners", "listener.name.exd.ssl.keystore.key"]
        {
            assert!(is_named(name), "{name}");
        }
        for name in
            ["log.retention.ms", "leader.replication.throttled.rate", "listener.name.ext.ssl.keystore.key"]
        {
            assert!(!is_named(name), "{name}");
        }
    }
}
