//! Resolves a listener's effective settings and detects changes to them or to the files they name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aws_lc_rs::digest;
use metadata::configs::Values;
use metadata::{ConfigResource, Configs};
use protocol::CollectMap;
use protocol::config::{SecurityProtocol, for_listener};
use wire::client::{ClientSecurity, file_of_url};
use wire::{ListenerSecurity, NoCredentials, TokenKeys, unsupported_setting};

/// The setting that lists a listener's PLAIN users.
pub(crate) const PLAIN_JAAS: &str = "plain.sasl.jaas.config";

/// Settings that name files whose content is checked for changes.
pub(crate) const FILES: [&str; 4] = [
    "ssl.keystore.location",
    "ssl.truststore.location",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.token.endpoint.url",
];

/// A listener's static settings, overridden by dynamic configs.
pub(crate) fn of_listener(
    properties: &BTreeMap<String, String>,
    dynamic: &Configs,
    node_id: i32,
    listener: (&str, SecurityProtocol),
) -> BTreeMap<String, String> {
    of_layers(properties, layers(dynamic, node_id), listener)
}

/// The cluster's dynamic defaults and a node's own dynamic configs.
pub(crate) fn layers(dynamic: &Configs, node_id: i32) -> [Option<&Values>; 2] {
    let resources = [ConfigResource::cluster_default(), ConfigResource::broker(node_id)];
    resources.map(|resource| dynamic.values(&resource).map(|values| &**values))
}

/// Like `of_listener`. A later layer overrides an earlier one.
pub(crate) fn of_layers(
    properties: &BTreeMap<String, String>,
    layers: [Option<&Values>; 2],
    (listener, protocol): (&str, SecurityProtocol),
) -> BTreeMap<String, String> {
    const CLIENT_AUTH: &str = "ssl.client.auth";
    let set = layers.into_iter().flatten();
    let mut all: BTreeMap<&str, &str> =
        properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect_map();
    set.for_each(|values| all.extend(values.iter().map(|(name, value)| (name.as_str(), value.as_str()))));
    let mut settings = for_listener(&all, listener);
    // A SASL client presents a certificate only if the listener's own setting asks for one (KIP-684).
    let own = format!("listener.name.{}.{CLIENT_AUTH}", listener.to_ascii_lowercase());
    if protocol == SecurityProtocol::SaslSsl && !all.contains_key(own.as_str()) {
        settings.remove(CLIENT_AUTH);
    }
    settings
}

/// The client settings for connecting to this listener on another node. `mechanism_setting` names the setting that
/// selects the SASL mechanism.
pub(crate) fn of_client(
    mut settings: BTreeMap<String, String>,
    protocol: SecurityProtocol,
    mechanism_setting: &str,
) -> BTreeMap<String, String> {
    const JAAS: &str = "sasl.jaas.config";
    let mechanism = settings.get(mechanism_setting).cloned().unwrap_or_else(|| "GSSAPI".to_owned());
    if let Some(own) = settings.remove(&format!("{}.{JAAS}", mechanism.to_ascii_lowercase())) {
        settings.insert(JAAS.to_owned(), own);
    }
    settings.insert("security.protocol".to_owned(), protocol.name().to_owned());
    settings.insert("sasl.mechanism".to_owned(), mechanism);
    settings
}

/// Returns an error message if no node could apply this dynamic setting. Reads no files, because they are on the
/// broker.
pub fn unusable_setting(name: &str, value: &str) -> Option<String> {
    const MECHANISMS: &str = "sasl.enabled.mechanisms";
    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect_map()
    }
    let listener_error = |settings: BTreeMap<String, String>| {
        let protocol = SecurityProtocol::SaslPlaintext;
        ListenerSecurity::of(&settings, protocol, Arc::new(NoCredentials), &TokenKeys::default()).err()
    };
    let prefixed = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let error = match prefixed.map_or(name, |(_, rest)| rest) {
        MECHANISMS => listener_error(map(&[(MECHANISMS, value)])).filter(|error| error.name == MECHANISMS),
        PLAIN_JAAS => {
            // A node that only connects to this listener needs its own credentials, but no users.
            let client = map(&[
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.jaas.config", value),
            ]);
            let is_for_client = !value.contains(" user_") && ClientSecurity::of(&client).is_ok();
            listener_error(map(&[(MECHANISMS, "PLAIN"), (PLAIN_JAAS, value)])).filter(|_| !is_for_client)
        }
        _ => None,
    };
    unsupported_setting(&map(&[(name, value)]))
        .or_else(|| error.map(|error| format!("{name}: {}", error.why)))
}

/// Returns an error message if no broker could reach a mirror's source with these new settings. Reads no files.
pub fn unusable_client(values: &Values, present: &Values) -> Option<String> {
    let of_security = |values: &Values| -> BTreeMap<String, String> {
        let all =
            values.iter().filter(|(name, _)| is_of_security(name) || name.as_str() == "security.protocol");
        all.map(|(name, value)| (name.to_string(), value.to_string())).collect()
    };
    let mut settings = of_security(values);
    if settings == of_security(present) {
        return None;
    }
    settings.retain(|name, _| !name.ends_with("store.location"));
    // The system's certificates of this node do not matter.
    let error = ClientSecurity::of(&settings).err().filter(|error| error.name != "ssl.truststore.location");
    error.map(|error| error.to_string())
}

/// Settings that must change together, such as a keystore and its password, share a group.
pub(crate) fn group_of(name: &str) -> &str {
    ["ssl.key", "ssl.truststore."].into_iter().find(|prefix| name.starts_with(*prefix)).unwrap_or(name)
}

/// Applies every change from `applied` to `wanted` that `build` accepts, and updates `applied`. Returns the new
/// configuration, if any, and the error if a change was skipped.
///
/// After a restart, `applied` holds the values of the properties file. If one invalid dynamic setting blocked all
/// others, passwords and certificates that were replaced long ago would be valid again.
pub(crate) fn apply_valid<T, E>(
    applied: &mut BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
    build: impl Fn(&BTreeMap<String, String>) -> Result<T, E>,
) -> (Option<T>, Option<E>) {
    let error = match build(wanted) {
        Ok(built) => {
            applied.clone_from(wanted);
            return (Some(built), None);
        }
        Err(error) => error,
    };
    let changed = applied.keys().chain(wanted.keys()).filter(|name| applied.get(*name) != wanted.get(*name));
    let mut groups: BTreeSet<String> = changed.map(|name| group_of(name).to_owned()).collect();
    // The content of a file may have changed too.
    let mut latest = build(applied).ok();
    // One change may depend on another, so repeat until none is accepted.
    loop {
        let count = groups.len();
        groups.retain(|group| {
            let kept = applied.iter().filter(|(name, _)| group_of(name) != group.as_str());
            let new = wanted.iter().filter(|(name, _)| group_of(name) == group.as_str());
            let candidate: BTreeMap<String, String> =
                kept.chain(new).map(|(name, value)| (name.clone(), value.clone())).collect_map();
            let Ok(built) = build(&candidate) else { return true };
            *applied = candidate;
            latest = Some(built);
            false
        });
        if groups.len() == count {
            return (latest, Some(error));
        }
    }
}

/// Distinguishes security settings from a node's many other dynamic settings.
pub(crate) fn is_of_security(name: &str) -> bool {
    const PARTS: [&str; 4] =
        ["ssl.", "sasl.", "connections.max.reauth.ms", "connection.failed.authentication.delay.ms"];
    PARTS.iter().any(|part| name.contains(part))
}

/// A hash of the security settings and the files they name, used to detect changes.
pub(crate) fn fingerprint(settings: &BTreeMap<String, String>) -> Vec<u8> {
    let mut all = digest::Context::new(&digest::SHA256);
    for (name, value) in settings.iter().filter(|(name, _)| is_of_security(name)) {
        all.update(name.as_bytes());
        all.update(value.as_bytes());
        if FILES.contains(&name.as_str()) {
            let path = file_of_url(value).unwrap_or(value.trim());
            // The code that uses the file reports read errors.
            all.update(&wire::read_small_file(path).unwrap_or_default());
        }
    }
    all.finish().as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use metadata::{Image, Record};
    use protocol::Str;
    use protocol::messages::ConfigRecord;

    use super::*;

    #[test]
    fn dynamic_settings_override_static_ones_and_listener_settings_override_both() {
        let config = |resource: &ConfigResource, name: &str, value: &str| {
            Record::from(ConfigRecord {
                resource_type: resource.kind.0,
                resource_name: resource.name.clone(),
                name: Str::from(name),
                value: Some(Str::from(value)),
                ..Default::default()
            })
        };
        let image = Image::default().with(&[
            config(&ConfigResource::broker(1), "ssl.client.auth", "requested"),
            config(&ConfigResource::broker(2), "ssl.client.auth", "of another"),
            config(&ConfigResource::broker(1), "listener.name.out.ssl.keystore.location", "/new"),
        ]);
        let properties =
            [("ssl.client.auth", "none"), ("listener.name.out.ssl.keystore.location", "/old"), ("a", "b")];
        let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let read = of_listener(&properties, &image.configs, 1, ("OUT", SecurityProtocol::Ssl));
        assert_eq!(read["ssl.client.auth"], "requested");
        assert_eq!(read["ssl.keystore.location"], "/new");
        assert_eq!(read["a"], "b");
        let read = of_listener(&properties, &image.configs, 1, ("OUT", SecurityProtocol::SaslSsl));
        assert_eq!(read.get("ssl.client.auth"), None, "that is said of all listeners, and not of this one");
    }

    #[test]
    fn nodes_authenticate_with_the_configured_mechanism() {
        let settings = [
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("plain.sasl.jaas.config", "own"),
            ("sasl.jaas.config", "general"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let read = of_client(settings, SecurityProtocol::SaslSsl, "sasl.mechanism.inter.broker.protocol");
        assert_eq!((read["sasl.mechanism"].as_str(), read["sasl.jaas.config"].as_str()), ("PLAIN", "own"));
        assert_eq!(read["security.protocol"], "SASL_SSL");
    }

    #[test]
    fn a_changed_file_is_detected() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("key.pem");
        let settings = BTreeMap::from([(FILES[0].to_owned(), path.display().to_string())]);
        let absent = fingerprint(&settings);
        #[allow(clippy::disallowed_methods)]
        std::fs::write(&path, "a").expect("written");
        assert_ne!(fingerprint(&settings), absent);
        assert_eq!(fingerprint(&settings), fingerprint(&settings));
        let mut others = settings.clone();
        others.insert("min.insync.replicas".to_owned(), "2".to_owned());
        assert_eq!(fingerprint(&others), fingerprint(&settings));
    }

    #[test]
    fn a_mirror_needs_usable_client_settings_when_they_change() {
        let values = |pairs: &[(&str, &str)]| -> Values {
            pairs.iter().map(|(name, value)| (Str::from(*name), Str::from(*value))).collect()
        };
        let without_user = values(&[("security.protocol", "SASL_PLAINTEXT")]);
        assert!(
            unusable_client(&without_user, &Values::new())
                .is_some_and(|why| why.contains("sasl.jaas.config"))
        );
        assert_eq!(unusable_client(&without_user, &without_user), None);
        let on_brokers = values(&[("security.protocol", "SSL"), ("ssl.keystore.location", "/elsewhere")]);
        assert_eq!(unusable_client(&on_brokers, &Values::new()), None);
    }
}
