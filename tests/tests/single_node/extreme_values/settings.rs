//! Gives numeric settings their smallest and largest values, and varies those of schema validation.

use metadata::schema_validation;
use protocol::config::{self, Definition, Mode};
use protocol::value::Value;
use protocol::{ApiKey, Uuid};
use tests::process::Node;
use tests::random::Random;

use super::client::Client;
use super::conversations;
use super::numbers::limits;

const TOPIC: i64 = 2;
const BROKER: i64 = 4;
const GROUP: i64 = 32;
const SET: i64 = 0;
const DELETE: i64 = 1;

/// Their smallest values rightly keep all clients out.
fn limits_connections(setting: &Definition) -> bool {
    setting.name.starts_with("max.connection")
}

fn alter(
    client: &mut Client,
    (kind, resource): (i64, &str),
    operation: i64,
    name: &str,
    value: &str,
) -> bool {
    client.begin("", Uuid::ZERO, "");
    client.set_number("ResourceType", kind);
    client.set_text("ResourceName", resource);
    client.set_text("Name", name);
    client.set_text("Value", value);
    client.set_number("ConfigOperation", operation);
    client.set("ValidateOnly", Value::Bool(false));
    let extreme_once_in = client.extreme_once_in.take();
    let is_accepted = client.send(ApiKey::IncrementalAlterConfigs);
    client.extreme_once_in = extreme_once_in;
    is_accepted
}

/// The dynamic settings that a test has changed.
#[derive(Default)]
pub(super) struct Changes(Vec<(i64, String, &'static str)>);

impl Changes {
    /// Gives about one in six settings of each topic, of each group and of the brokers an extreme value.
    pub(super) fn make(client: &mut Client, topics: &[&str]) -> Changes {
        let topics = topics.iter().map(|name| (TOPIC, *name, config::topic()));
        let groups = conversations::groups().map(|name| (GROUP, name, config::group()));
        let mut changes = Changes::default();
        for (kind, resource, settings) in topics.chain(groups).chain([(BROKER, "", config::server())]) {
            let is_dynamic = |it: &&Definition| kind != BROKER || it.mode == Mode::ClusterWide;
            for setting in settings.iter().filter(is_dynamic).filter(|it| !limits_connections(it)) {
                let Some([min, max]) = limits(setting).filter(|_| client.random.once_in(6)) else { continue };
                let value = client.random.one_of(&[&min, &max, &max]);
                if alter(client, (kind, resource), SET, setting.name, value) {
                    println!("{resource}: {}={value}", setting.name);
                    changes.0.push((kind, resource.to_owned(), setting.name));
                }
            }
        }
        for name in schema_validation::settings() {
            let strategies = ["RecordNameStrategy", "TopicRecordNameStrategy"];
            let value = client.random.one_of(if name.ends_with("strategy") {
                &strategies
            } else {
                &["true", "false"]
            });
            if client.random.once_in(2) && alter(client, (TOPIC, super::VALIDATED), SET, name, value) {
                println!("{}: {name}={value}", super::VALIDATED);
                changes.0.push((TOPIC, super::VALIDATED.to_owned(), name));
            }
        }
        changes
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Deletes the settings in the reverse order, because some limit others.
    pub(super) fn undo(self, client: &mut Client) {
        for (kind, resource, name) in self.0.iter().rev() {
            alter(client, (*kind, resource), DELETE, name, "");
        }
    }
}

/// Adds the largest values of about a quarter of the node's settings, unless `--check` refuses them. Returns the
/// panics of that command.
pub(super) fn add_largest(node: &mut Node, random: &mut Random) -> Vec<String> {
    // The node would rightly use up the machine, or never form its cluster.
    let left_out = ["node.id", "broker.id", "num.partitions", "replication.factor", "min.isr", "threads"];
    let is_left_out = |name: &str| left_out.iter().any(|part| name.contains(part));
    let mut panics = Vec::new();
    for setting in config::server().iter().filter(|it| !config::is_without_effect(it.name)) {
        let Some([_, max]) = limits(setting).filter(|_| random.once_in(4) && !is_left_out(setting.name))
        else {
            continue;
        };
        let line = format!("{}={max}", setting.name);
        let checked = node.command().args(["--set", &line, "--check"]).output().unwrap();
        let message = String::from_utf8_lossy(&checked.stderr);
        if message.contains("panicked") {
            panics.push(format!("{line}: {message}"));
        }
        if checked.status.success() {
            println!("{line}");
            node.add_settings([line]);
        }
    }
    panics
}
