//! Selects the metadata that the backup of a cluster contains.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::comparison::{self, Kind};
use metadata::config_layers::definition_of;
use metadata::configs::Values;
use metadata::deliveries::{self, Delivery, OWNER, PAUSED, PENDING, RESET, SKIP, STATE};
use metadata::documents::{DocumentKind, KEY_SECRET, is_content};
use metadata::{ConfigResource, Image, ResourceType, Topic};
use protocol::InternalTopic;
use settings::config::BrokerConfig;
use tiered::TopicEntry;
use tiered::backup::{
    Access, BackupKey, ClusterState, SavedAcl, SavedQuota, SavedResource, SavedTopic, SavedUser, Settings,
};

use crate::tiering::topic_entry;

/// Whether two images certainly have the same state.
pub(super) fn is_same(a: &Image, b: &Image) -> bool {
    a.topics.names() == b.topics.names()
        && a.topics.partition_count() == b.topics.partition_count()
        && Arc::ptr_eq(&a.features, &b.features)
        && Arc::ptr_eq(&a.configs, &b.configs)
        && Arc::ptr_eq(&a.acls, &b.acls)
        && Arc::ptr_eq(&a.client_quotas, &b.client_quotas)
        && Arc::ptr_eq(&a.scram, &b.scram)
}

/// Without a key, the state has no credentials.
pub(super) fn of(image: &Image, cluster_id: &str, key: Option<&BackupKey>) -> ClusterState {
    let topics = image.topics.iter().filter(|topic| InternalTopic::of(&topic.name).is_none());
    let groups = image.configs.iter().filter(|(resource, _)| resource.kind == ResourceType::GROUP);
    let defaults = image.configs.values(&ConfigResource::cluster_default());
    let mut configs = defaults.map(|values| settings(values)).unwrap_or_default();
    // A setting without a definition may be a secret, such as the parameter of a config provider.
    configs.retain(|name, _| definition_of(name).is_some_and(|definition| !definition.is_sensitive()));
    let secrets: Settings =
        configs.extract_if(.., |name, value| deliveries::is_secret(name, value)).collect();
    ClusterState {
        cluster_id: cluster_id.to_owned(),
        topics: topics.map(|topic| saved(image, topic)).collect(),
        configs,
        secret_configs: (!secrets.is_empty()).then(|| SavedResource::new("", Settings::new(), &secrets, key)),
        group_configs: groups.map(|(group, values)| (group.name.to_string(), settings(values))).collect(),
        access: image.features.has_weir_formats_2().then(|| access(image, key)),
        deliveries: Delivery::all(image).map(|delivery| saved_delivery(&delivery, key)).collect(),
        streams: saved_documents(image, DocumentKind::Stream, key),
        access_keys: saved_documents(image, DocumentKind::AccessKey, key),
        service_state: saved_documents(image, DocumentKind::Other, key),
        ..ClusterState::default()
    }
}

/// Adds the settings that the config file of this broker contributes to.
pub(super) fn add_effective_settings(state: &mut ClusterState, image: &Image, config: &BrokerConfig) {
    if image.features.has_weir_formats_4() {
        let is_saved = |kind, name: &str, value: &str| {
            !comparison::is_ignored(kind, name) && !deliveries::is_secret(name, value)
        };
        state.broker_settings = comparison::broker_settings(image, &config.server, config.node_id);
        state.broker_settings.retain(|name, value| is_saved(Kind::BrokerSetting, name, value));
        state.topic_defaults = comparison::topic_defaults(image, &config.server, config.node_id);
        state.topic_defaults.retain(|name, value| is_saved(Kind::TopicSetting, name, value));
    }
}

fn saved_documents(image: &Image, kind: DocumentKind, key: Option<&BackupKey>) -> Vec<SavedResource> {
    let saved = |name: &str, values: &Values| {
        let content = settings(values).into_iter().filter(|(name, _)| is_content(name));
        let (secrets, others): (Settings, Settings) = content.partition(|(name, _)| name == KEY_SECRET);
        SavedResource::new(name, others, &secrets, key)
    };
    kind.all(&image.configs).map(|(name, values)| saved(name, values)).collect()
}

/// Of the state, a restore needs only the owner, and whether the offsets still await their reset.
fn saved_delivery(delivery: &Delivery, key: Option<&BackupKey>) -> SavedResource {
    let mut all = settings(&delivery.values);
    all.retain(|name, value| match name.as_str() {
        OWNER => true,
        PENDING => value == RESET,
        // A restored topic may use these offsets for other records.
        SKIP => false,
        name => name != PAUSED && !STATE.contains(&name),
    });
    // An expression may contain any URL, and a delivery without its filter would write other records.
    let is_secret = |(name, value): &(String, String)| name != "jq" && deliveries::is_secret(name, value);
    let (secrets, others): (Settings, Settings) = all.into_iter().partition(is_secret);
    SavedResource::new(&delivery.name, others, &secrets, key)
}

fn access(image: &Image, key: Option<&BackupKey>) -> Access {
    let acls = image.acls.iter().map(|(_, acl)| SavedAcl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.to_string(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    let quotas = image.client_quotas.iter().map(|(entity, limits)| SavedQuota {
        entity: entity
            .iter()
            .map(|(kind, name)| (kind.to_string(), name.as_deref().map(str::to_owned)))
            .collect(),
        limits: limits.iter().map(|(key, limit)| (key.to_string(), limit.to_string())).collect(),
    });
    let users = image.scram.iter().map(|(mechanism, name, credential)| SavedUser {
        name: name.to_string(),
        mechanism,
        iterations: credential.iterations,
        salt: credential.salt.to_vec(),
        stored_key: credential.stored_key.to_vec(),
        server_key: credential.server_key.to_vec(),
    });
    Access {
        users: key.map(|key| key.encrypt(&users.collect::<Vec<_>>())),
        acls: acls.collect::<BTreeSet<_>>().into_iter().collect(),
        quotas: quotas.collect(),
        user_count: image.scram.iter().map(|(_, user, _)| user).collect::<BTreeSet<_>>().len(),
    }
}

fn saved(image: &Image, topic: &Topic) -> SavedTopic {
    let TopicEntry { name, partitions, replication_factor, configs, .. } = topic_entry(image, topic);
    SavedTopic { name, id: topic.id.to_string(), partitions, replication_factor, configs }
}

fn settings(values: &Values) -> Settings {
    values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use metadata::Record;
    use protocol::messages::ConfigRecord;

    use super::*;

    #[test]
    fn a_setting_with_a_key_in_its_url_is_encrypted() {
        let value = "f=function+https://a.example/?code=s3cret";
        let record = ConfigRecord {
            resource_type: ResourceType::BROKER.0,
            name: "weir.aws.functions".into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let key = BackupKey::new("key", "c");
        let state = of(&Image::default().with(&[Record::from(record)]), "c", Some(&key));
        assert!(!format!("{state:?}").contains("s3cret"));
        assert_eq!(state.secret_configs.unwrap().decrypt(&key).unwrap()["weir.aws.functions"], value);
    }

    #[test]
    fn a_backup_has_no_secrets_and_no_settings_of_single_brokers() {
        let set = |kind: ResourceType, resource: &str, name: &str| {
            Record::from(ConfigRecord {
                resource_type: kind.0,
                resource_name: resource.into(),
                name: name.into(),
                value: Some("1".into()),
                ..Default::default()
            })
        };
        let image = Image::default().with(&[
            set(ResourceType::BROKER, "", "log.retention.ms"),
            set(ResourceType::BROKER, "", "listener.name.a.ssl.key.password"),
            set(ResourceType::BROKER, "", "listener.name.a.plain.sasl.jaas.config"),
            set(ResourceType::BROKER, "", "config.providers.vault.param.token"),
            set(ResourceType::BROKER, "1", "log.retention.bytes"),
            set(ResourceType::MIRROR, "m", "sasl.jaas.config"),
            set(ResourceType::DELIVERY, "d", "to"),
            set(ResourceType::DELIVERY, "d", "version"),
            set(ResourceType::DELIVERY, "d", "pending"),
            set(ResourceType::DELIVERY, "d", "secret.password"),
            set(ResourceType::GROUP, "g", "consumer.session.timeout.ms"),
        ]);
        let one = |name: &str| Settings::from([(name.to_owned(), "1".to_owned())]);
        let state = of(&image, "c", None);
        assert_eq!(state.configs, one("log.retention.ms"));
        let secret_names = vec!["secret.password".to_owned()];
        let delivery =
            SavedResource { name: "d".to_owned(), settings: one("to"), secret_names, secrets: None };
        assert_eq!(state.deliveries, [delivery]);
        assert_eq!(state.group_configs, [("g".to_owned(), one("consumer.session.timeout.ms"))].into());
    }
}
