//! Logs the dynamic settings of a node that nothing reads. Kafka accepts them, so they are not rejected.

use std::collections::{BTreeMap, BTreeSet};

use host::Mutex;
use metadata::Configs;
use protocol::config::unread_dynamic_settings;

use crate::settings::layers;

/// Logs each ignored setting once.
#[derive(Debug)]
pub struct UnreadSettings {
    node_id: i32,
    properties: BTreeMap<String, String>,
    logged: Mutex<BTreeSet<String>>,
}

impl UnreadSettings {
    /// `properties`: all of `server.properties`.
    pub fn new(node_id: i32, properties: BTreeMap<String, String>) -> UnreadSettings {
        UnreadSettings { node_id, properties, logged: Mutex::default() }
    }

    /// Logs the settings that were not ignored at the previous call.
    pub fn log(&self, configs: &Configs) {
        for why in self.new_messages(configs) {
            tracing::warn!("the dynamic setting {why}; remove it with `weir config delete broker`");
        }
    }

    fn new_messages(&self, configs: &Configs) -> Vec<String> {
        let all = layers(configs, self.node_id).into_iter().flatten().flatten();
        let dynamic = all.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let messages: BTreeSet<String> =
            unread_dynamic_settings(&self.properties, &dynamic).into_iter().collect();
        let mut logged = self.logged.lock();
        let new = messages.difference(&logged).cloned().collect();
        *logged = messages;
        new
    }
}

#[cfg(test)]
mod tests {
    use metadata::{ConfigResource, Image, Record};
    use protocol::Str;
    use protocol::messages::ConfigRecord;

    use super::*;

    #[test]
    fn an_ignored_setting_of_this_node_is_reported_once() {
        let record = |id, name| {
            let resource = ConfigResource::broker(id);
            Record::from(ConfigRecord {
                resource_type: resource.kind.0,
                resource_name: resource.name,
                name: Str::from_static(name),
                value: Some(Str::from_static("1")),
                ..Default::default()
            })
        };
        let image =
            Image::default().with(&[record(1, "own"), record(2, "other"), record(1, "log.retention.ms")]);
        let unread = UnreadSettings::new(1, BTreeMap::new());
        assert!(
            matches!(&unread.new_messages(&image.configs)[..], [only] if only.starts_with("own is ignored"))
        );
        assert_eq!(unread.new_messages(&image.configs), [""; 0]);
    }
}
