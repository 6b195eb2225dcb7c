//! Settings of one listener: `listener.name.<listener>.<setting>` overrides `<setting>`, as in Kafka.
//!
//!     ssl.keystore.location=/a                              every listener
//!     listener.name.outside.ssl.keystore.location=/b        OUTSIDE
//!     listener.name.outside.plain.sasl.jaas.config=...      OUTSIDE, for one mechanism of SASL

use std::collections::BTreeMap;

use super::definition::Definition;
use super::table::server;

pub(super) const PREFIX: &str = "listener.name.";

/// The definition of a per-listener setting, or None if `name` is not one.
pub fn setting_of_listener(name: &str) -> Option<&'static Definition> {
    let (_, rest) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let of_mechanism = || server().get(rest.split_once('.')?.1);
    server().get(rest).or_else(of_mechanism)
}

/// The effective settings of a listener, without the listener prefix. Mechanism prefixes remain, as in
/// `plain.sasl.jaas.config`, except on `sasl.oauthbearer.*`, which only one mechanism reads.
pub fn for_listener(all: &BTreeMap<&str, &str>, listener: &str) -> BTreeMap<String, String> {
    let own = format!("{PREFIX}{}.", listener.to_ascii_lowercase());
    let general =
        all.iter().filter(|(name, _)| !name.starts_with(PREFIX)).map(|(name, value)| (*name, value));
    let special = all.iter().filter_map(|(name, value)| Some((name.strip_prefix(&own)?, value)));
    let mut settings = BTreeMap::new();
    for layer in [general.collect::<Vec<_>>(), special.collect()] {
        let of_mechanism = layer.iter().filter_map(|(name, value)| Some((of_oauthbearer(name)?, *value)));
        let others = layer.iter().copied().filter(|(name, _)| of_oauthbearer(name).is_none());
        settings
            .extend(others.chain(of_mechanism).map(|(name, value)| (name.to_owned(), (*value).to_owned())));
    }
    settings
}

/// The setting in a name such as `oauthbearer.sasl.oauthbearer.expected.audience`.
fn of_oauthbearer(name: &str) -> Option<&str> {
    name.strip_prefix("oauthbearer.").filter(|setting| setting.starts_with("sasl.oauthbearer."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_setting_overrides_the_general_setting() {
        let all = BTreeMap::from([
            ("listener.name.outside.ssl.client.auth", "required"),
            ("listener.name.outside.plain.sasl.jaas.config", "p"),
            ("ssl.client.auth", "none"),
            ("ssl.keystore.location", "/a"),
        ]);
        let value = |listener: &str, name: &str| for_listener(&all, listener).remove(name);
        assert_eq!(value("OUTSIDE", "ssl.client.auth").as_deref(), Some("required"));
        assert_eq!(value("OUTSIDE", "ssl.keystore.location").as_deref(), Some("/a"));
        assert_eq!(value("OUTSIDE", "plain.sasl.jaas.config").as_deref(), Some("p"));
        assert_eq!(value("OUT", "ssl.client.auth").as_deref(), Some("none"));
        assert_eq!(for_listener(&all, "OUT").len(), 2);
    }

    #[test]
    fn listener_setting_names_are_recognized() {
        let known = |name: &str| setting_of_listener(name).map(|definition| definition.name);
        assert_eq!(known("listener.name.a.ssl.client.auth"), Some("ssl.client.auth"));
        assert_eq!(known("listener.name.a.scram-sha-256.sasl.jaas.config"), Some("sasl.jaas.config"));
        assert_eq!(known("listener.name.a.nothing"), None);
        assert_eq!(known("ssl.client.auth"), None);
    }

    #[test]
    fn oauthbearer_settings_with_the_mechanism_prefix_override_those_without() {
        let all = BTreeMap::from([
            ("sasl.oauthbearer.expected.audience", "general"),
            ("oauthbearer.sasl.oauthbearer.expected.audience", "mechanism"),
            ("listener.name.a.sasl.oauthbearer.expected.audience", "listener"),
            ("listener.name.b.sasl.oauthbearer.expected.audience", "listener"),
            ("listener.name.b.oauthbearer.sasl.oauthbearer.expected.audience", "both"),
            ("listener.name.c.plain.sasl.oauthbearer.expected.audience", "another mechanism"),
        ]);
        let audience = |listener| for_listener(&all, listener)["sasl.oauthbearer.expected.audience"].clone();
        assert_eq!(["A", "B", "C"].map(audience), ["listener", "both", "mechanism"]);
    }
}
