//! Generates the node settings in `helm/values.schema.json`, so that Helm rejects invalid ones before any change.

use protocol::config::{self, Check, Definition, Type};
use serde_json::{Map, Value, json};

/// Settings that the chart derives from other values.
const OF_THE_CHART: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "config.providers",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
    "weir.aws.address",
    "weir.aws.anonymous.remote.enable",
    "weir.aws.cluster.name",
    "weir.aws.hosts",
    "weir.aws.security.protocol",
    "weir.delivery.allowed.destinations",
    "weir.delivery.credentials.dir",
    "weir.http.address",
    "weir.registry.address",
    "weir.registry.security.protocol",
    "weir.remote.storage.credentials.file",
    "weir.remote.storage.endpoint",
    "weir.remote.storage.instance.metadata.enable",
    "weir.remote.storage.region",
    "weir.remote.storage.url",
    "weir.shutdown.wait.ms",
    "weir.storage.autoscaling.claim",
    "weir.storage.autoscaling.command",
    "weir.storage.autoscaling.max.bytes",
    "weir.storage.autoscaling.min.bytes",
    "weir.storage.autoscaling.target.percent",
];

/// Returns the schema with its settings updated from the current definitions.
pub(crate) fn schema(text: &str) -> String {
    let mut schema: Value = serde_json::from_str(text).expect("the schema is JSON");
    let of_nodes = config::server().iter().filter(|d| !d.internal && !OF_THE_CHART.contains(&d.name));
    let settings: Map<String, Value> = of_nodes.map(|d| (d.name.to_owned(), value(d))).collect();
    schema["properties"]["settings"]["properties"] = Value::Object(settings);
    format!("{schema:#}\n")
}

/// The names of the settings that the chart keeps out of ConfigMaps and arguments, one on each line.
pub(crate) fn secret_settings() -> String {
    let secrets = config::server().iter().filter(|d| d.kind == Type::Password);
    std::collections::BTreeSet::from_iter(secrets.map(|d| format!("{}\n", d.name))).into_iter().collect()
}

/// Numbers and booleans may also be strings, because large numbers would otherwise lose digits.
fn value(definition: &Definition) -> Value {
    let mut value = match definition.kind {
        Type::Boolean => json!({"enum": [true, false, "true", "false"]}),
        Type::Short | Type::Int | Type::Long => {
            json!({"type": ["integer", "string"], "pattern": "^-?[0-9]+$"})
        }
        Type::Double => json!({"type": ["number", "string"], "pattern": "^-?[0-9.]+$"}),
        Type::String | Type::List | Type::Class | Type::Password => json!({"type": "string"}),
    };
    match definition.check {
        Check::Range { min, max } => {
            for (name, bound) in [("minimum", min), ("maximum", max)] {
                if let Some(bound) = bound {
                    value[name] = if bound.fract() == 0.0 { json!(bound as i64) } else { json!(bound) };
                }
            }
        }
        Check::OneOf(words) => value["enum"] = words.split(',').collect(),
        _ => {}
    }
    value
}
