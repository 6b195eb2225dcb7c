//! Compares a cluster with its copy, for a migration, a rollback, a drill or a restore.
//!
//! A description is a set of tables of names and values. Every name is compared, unless `is_ignored` lists it.
//!
//! **Invariant:** a table that could not be read is reported as unknown, and never counts as equal.

mod risk;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use protocol::config::Configs;
use protocol::{CollectMap, Str, config};

use crate::Image;
use crate::config_layers::{ConfigLayers, TopicConfigs};

pub use risk::{Risk, risk_of_setting};
pub use words::Sides;

/// The names in a table of the kind `Topic`.
pub const PARTITIONS: &str = "partitions";
pub const REPLICAS: &str = "replicas";
pub const AUTHORIZER: &str = "authorizer.class.name";
/// The topics of the coordinators, and the settings with which they are created.
pub const INTERNAL_TOPICS: [(&str, &str); 2] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
];

/// Weir's own state, tiered storage and throttles belong to one cluster.
const IGNORED_OF_TOPICS: [&str; 4] = ["local.retention.", "remote.", "weir.mirror", "weir.remote."];
/// The beginnings of the settings that describe the machines of one cluster.
const IGNORED_OF_BROKERS: [&str; 19] = [
    "advertised.",
    "broker.id",
    "broker.rack",
    "cluster.id",
    "controller.",
    "cordoned.",
    "inter.broker.",
    "listener",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "ssl.",
    "super.users",
    "weir.audit.",
    "weir.http.",
    "weir.remote.",
    "weir.replication.bucket.",
    "zookeeper.",
];

/// What a table contains. The first four kinds have a table for each topic, and `GroupOffset` one for each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `PARTITIONS` and `REPLICAS`.
    Topic,
    /// The effective values, also the inherited ones.
    TopicSetting,
    /// By the index of the partition.
    StartOffset,
    EndOffset,
    /// By `topic-partition`.
    GroupOffset,
    User,
    Acl,
    Quota,
    BrokerSetting,
    /// The security protocol of each listener for clients.
    Listener,
}

pub type Table = BTreeMap<Str, Str>;

/// Why a table could not be read.
#[derive(Clone, Debug)]
pub struct Unreadable(pub String);

/// What was read of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Description {
    pub brokers: usize,
    /// The cluster has refused to show its settings, so it has an authorizer.
    pub has_refused: bool,
    /// By kind, and by topic or group. An absent table is empty. An error under the empty name stands for its whole kind.
    pub tables: BTreeMap<(Kind, Str), Result<Table, Unreadable>>,
    /// By topic and index: retention may delete the records before this offset at any moment.
    pub expired_before: BTreeMap<(Str, Str), i64>,
}

impl Description {
    pub fn insert(&mut self, kind: Kind, owner: &str, table: Result<Table, Unreadable>) {
        self.tables.insert((kind, Str::from(owner)), table);
    }

    pub fn insert_topic(&mut self, topic: &str, partitions: usize, replicas: usize) {
        let values = [(PARTITIONS, partitions), (REPLICAS, replicas)];
        self.insert(Kind::Topic, topic, Ok(table(values)));
    }

    /// Needs the settings of the brokers, for the topics that do not exist yet.
    pub fn insert_internal_topics(&mut self, replicas_of: impl Fn(&str) -> Option<usize>) {
        for (topic, setting) in INTERNAL_TOPICS {
            let factor = self.number(Kind::BrokerSetting, &Str::default(), setting);
            if let Some(replicas) = replicas_of(topic).or(factor.map(|it| self.brokers.min(it as usize))) {
                self.insert(Kind::Topic, topic, Ok(table([(REPLICAS, replicas)])));
            }
        }
    }

    pub fn value(&self, kind: Kind, owner: &Str, name: &str) -> Option<&Str> {
        self.tables.get(&(kind, owner.clone()))?.as_ref().ok()?.get(name)
    }

    pub fn number(&self, kind: Kind, owner: &Str, name: &str) -> Option<i64> {
        self.value(kind, owner, name)?.parse().ok()
    }

    fn read(&self, kind: Kind, owner: &Str) -> Result<Option<&Table>, &Unreadable> {
        if let Some(Err(why)) = self.tables.get(&(kind, Str::default())) {
            return Err(why);
        }
        self.tables.get(&(kind, owner.clone())).map(Result::as_ref).transpose()
    }
}

pub fn table<N: ToString, V: ToString>(values: impl IntoIterator<Item = (N, V)>) -> Table {
    values.into_iter().map(|(name, value)| (name.to_string().into(), value.to_string().into())).collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub kind: Kind,
    /// The topic or the group; empty for the other kinds.
    pub owner: Str,
    pub name: Str,
    pub source: Option<Str>,
    pub copy: Option<Str>,
    /// None if clients lose nothing by moving to the copy.
    pub risk: Option<Risk>,
}

/// A table that was not compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown {
    pub kind: Kind,
    pub owner: Str,
    pub is_of_source: bool,
    pub why: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub differences: Vec<Difference>,
    pub unknown: Vec<Unknown>,
}

pub fn is_ignored(kind: Kind, name: &str) -> bool {
    let beginnings: &[&str] = match kind {
        Kind::TopicSetting => &IGNORED_OF_TOPICS,
        Kind::BrokerSetting => &IGNORED_OF_BROKERS,
        _ => return false,
    };
    name.contains(".replication.throttled.") || beginnings.iter().any(|start| name.starts_with(start))
}

/// The settings of a topic that sets none, on one broker.
pub fn topic_defaults(image: &Image, server: &Configs, node_id: i32) -> BTreeMap<String, String> {
    let defaults = TopicConfigs::new(image, server, node_id, "");
    config::topic().iter().map(|it| (it.name.to_string(), defaults.value(it.name).to_string())).collect_map()
}

/// The effective settings of one broker, without the sensitive ones. A URL among them may still have a secret.
pub fn broker_settings(image: &Image, server: &Configs, node_id: i32) -> BTreeMap<String, String> {
    let layers = ConfigLayers::new(image, server, node_id);
    let public = config::server().iter().filter(|it| !it.is_sensitive());
    public.map(|it| (it.name.to_string(), layers.value(it.name).to_string())).collect_map()
}

/// Whether two texts are the same value. Case, blanks and the order of a list do not matter.
pub fn is_same_value(one: &str, other: &str) -> bool {
    let items = |text: &str| text.split(',').map(|it| it.trim().to_lowercase()).collect::<BTreeSet<_>>();
    one == other || items(one) == items(other)
}

fn is_default(name: &str, value: &str) -> bool {
    let default = config::topic().get(name).and_then(|it| it.default_value());
    default.is_some_and(|default| is_same_value(&default.to_string(), value))
}

impl Comparison {
    pub fn of(source: &Description, copy: &Description) -> Comparison {
        let mut found = Comparison::default();
        let keys: BTreeSet<&(Kind, Str)> = source.tables.keys().chain(copy.tables.keys()).collect();
        let has_topic =
            |side: &Description, name: &Str| side.tables.contains_key(&(Kind::Topic, name.clone()));
        for (kind, owner) in keys {
            let is_part_of_topic = matches!(kind, Kind::TopicSetting | Kind::StartOffset | Kind::EndOffset);
            if is_part_of_topic && has_topic(source, owner) != has_topic(copy, owner) {
                continue;
            }
            match (source.read(*kind, owner), copy.read(*kind, owner)) {
                (Ok(there), Ok(here)) => found.add_tables((*kind, owner), there, here),
                (there, here) => {
                    let why = there.and(here).err().map(|it| it.0.clone()).unwrap_or_default();
                    let is_of_source = there.is_err();
                    found.unknown.push(Unknown { kind: *kind, owner: owner.clone(), is_of_source, why });
                }
            }
        }
        let authorizer = copy.value(Kind::BrokerSetting, &Str::default(), AUTHORIZER);
        if source.has_refused && authorizer.is_some_and(|it| it.is_empty()) {
            let [there, here] = ["set", ""].map(|value| table([(AUTHORIZER, value)]));
            found.add_tables((Kind::BrokerSetting, &Str::default()), Some(&there), Some(&here));
        }
        for difference in &mut found.differences {
            difference.risk = risk::of(difference, source, copy);
        }
        found
    }

    fn add_tables(&mut self, (kind, owner): (Kind, &Str), source: Option<&Table>, copy: Option<&Table>) {
        let names: BTreeSet<&Str> = source.into_iter().chain(copy).flat_map(Table::keys).collect();
        for name in names.into_iter().filter(|name| !is_ignored(kind, name)) {
            let [source, copy] = [source, copy].map(|table| table.and_then(|it| it.get(name)).cloned());
            let differs = match (kind, &source, &copy) {
                (_, Some(there), Some(here)) => !is_same_value(there, here),
                // The clusters may run releases that have different settings.
                (Kind::TopicSetting, None, _) | (Kind::BrokerSetting, ..) => false,
                (Kind::TopicSetting, Some(value), None) => !is_default(name, value),
                (Kind::Topic, ..) => name == PARTITIONS,
                _ => true,
            };
            if differs {
                let (owner, name) = (owner.clone(), name.clone());
                self.differences.push(Difference { kind, owner, name, source, copy, risk: None });
            }
        }
    }

    pub fn is_at_risk(&self) -> bool {
        self.differences.iter().any(|it| it.risk.is_some())
    }
}
