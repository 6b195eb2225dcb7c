//! Masks the secrets in a request for the audit log.
//!
//! In the Kafka protocol, secrets occur in byte fields (user passwords, token signatures) and in config values.

use bytes::Bytes;
use metadata::{ResourceType, deliveries};
use protocol::config::{client_metrics, group, mirror, server, setting_of_listener, topic};
use protocol::value::{self, Value};
use protocol::{ApiKey, Decoder};
use serde_json::{Value as Json, json};

/// For a larger request, only the size is logged.
const LOGGED_BYTES_MAX: usize = 1 << 20;
const HIDDEN: &str = "[hidden]";

/// Converts a request to JSON, in the format of Kafka's converters.
pub(super) fn request(key: ApiKey, version: i16, body: Bytes) -> Json {
    let bytes = body.len();
    let message = value::of_key(key, "request").filter(|_| bytes <= LOGGED_BYTES_MAX);
    let read = message.and_then(|message| {
        let value = value::decode(message, &mut Decoder::new(body), version).ok()?;
        Some(value::to_json(message, &masked(value, false), version))
    });
    read.unwrap_or_else(|| json!({ "bytes": bytes }))
}

fn masked(value: Value, is_of_delivery: bool) -> Value {
    match value {
        Value::Bytes(_) => Value::Bytes(Bytes::new()),
        Value::Array(items) => {
            Value::Array(items.into_iter().map(|item| masked(item, is_of_delivery)).collect())
        }
        Value::Struct(fields) => {
            let name = fields.iter().find_map(|(name, value)| match value {
                Value::String(text) if *name == "Name" => Some(text.clone()),
                _ => None,
            });
            let delivery = ("ResourceType", Value::Int(ResourceType::DELIVERY.0.into()));
            let is_of_delivery = is_of_delivery || fields.contains(&delivery);
            let is_shown = |text: &str| {
                name.as_deref().is_some_and(|name| {
                    (is_of_delivery || is_open(name)) && !deliveries::is_secret(name, text)
                })
            };
            let field = |(field, value)| match (field, value) {
                ("Value", Value::String(text)) if !is_shown(&text) => {
                    (field, Value::String(HIDDEN.to_owned()))
                }
                (field, value) => (field, masked(value, is_of_delivery)),
            };
            Value::Struct(fields.into_iter().map(field).collect())
        }
        plain => plain,
    }
}

/// Whether this config's value is safe to log. Unknown configs are treated as secret.
fn is_open(name: &str) -> bool {
    let sections = [server(), topic(), group(), client_metrics(), mirror()];
    let known = sections.iter().filter_map(|section| section.get(name)).chain(setting_of_listener(name));
    let sensitive: Vec<bool> = known.map(|definition| definition.is_sensitive()).collect();
    !sensitive.is_empty() && !sensitive.contains(&true)
}

#[cfg(test)]
mod tests {
    use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
    use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    use protocol::messages::{AlterUserScramCredentialsRequest, IncrementalAlterConfigsRequest};
    use protocol::{Encoder, Message, Str};

    use super::*;

    fn logged<M: Message>(key: ApiKey, message: &M) -> String {
        let version = *M::VERSIONS.end();
        let mut out = Encoder::new();
        message.encode(&mut out, version).expect("encoded");
        request(key, version, out.into_bytes().expect("in memory")).to_string()
    }

    #[test]
    fn secrets_are_masked_and_other_fields_are_logged() {
        let config = |name: &str, value: &str| AlterableConfig {
            name: Str::from(name),
            value: Some(Str::from(value)),
            ..Default::default()
        };
        let configs = vec![
            config("retention.ms", "1000"),
            config("listener.name.out.ssl.keystore.password", "s3cret"),
            config("weir.aws.functions", "f=function+https://a.example/?code=s3cret"),
            config("of.somebody", "s3cret"),
        ];
        let resource =
            AlterConfigsResource { resource_name: Str::from("orders"), configs, ..Default::default() };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let text = logged(ApiKey::IncrementalAlterConfigs, &request);
        assert!(text.contains("orders") && text.contains("\"1000\""), "{text}");
        assert!(!text.contains("s3cret") && text.matches(HIDDEN).count() == 3, "{text}");
        let user = ScramCredentialUpsertion {
            name: Str::from("alice"),
            salted_password: Bytes::from_static(b"s3cret"),
            ..Default::default()
        };
        let request = AlterUserScramCredentialsRequest { upsertions: vec![user], ..Default::default() };
        let text = logged(ApiKey::AlterUserScramCredentials, &request);
        assert!(text.contains("alice") && text.contains("\"saltedPassword\":\"\""), "{text}");
    }
}
