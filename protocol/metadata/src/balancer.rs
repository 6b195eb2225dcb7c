//! What the balancer keeps in the metadata, and its requests to the controller.
//!
//! Its notes are config resources that clients cannot name: one for the cluster, and one for each topic, which is
//! deleted with the topic. They exist from `weir.version` 3 on.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::access::Operation;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::documents::Fields;
use crate::features::WEIR_VERSION;
use crate::{ConfigResource, Configs, Image, ResourceType};

pub const CLIENT_ID: &str = "weir-balancer";

pub const SETTINGS_PREFIX: &str = "weir.balancer.";
pub const MODE: &str = "weir.balancer.mode";
pub const RATE: &str = "weir.balancer.bytes.per.second";
pub const DISK_PERCENT: &str = "weir.balancer.disk.max.percent";
pub const LEADER_RACK: &str = "weir.balancer.leader.rack";
/// Of a topic.
pub const ENABLE: &str = "weir.balancer.enable";

/// The notes about the cluster.
pub const SLOW_BROKER: &str = "slow.broker";
pub const WANTED_BROKERS: &str = "wanted.brokers";
/// Followed by a broker id.
const MAINTENANCE: &str = "maintenance.";
/// A note about a topic, followed by a partition.
const MOVE: &str = "move.";
/// The number of changes in one step.
pub const CHANGES_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    #[default]
    Off,
    Propose,
    Heal,
    Balance,
}

impl Mode {
    pub const ALL: [Mode; 4] = [Mode::Off, Mode::Propose, Mode::Heal, Mode::Balance];

    pub fn name(self) -> &'static str {
        match self {
            Mode::Off => "off",
            Mode::Propose => "propose",
            Mode::Heal => "heal",
            Mode::Balance => "balance",
        }
    }

    /// The mode in effect with this value of the setting. A move needs a note, and therefore `weir.version` 3.
    pub fn of(image: &Image, setting: &str) -> Mode {
        let mode = Mode::ALL.into_iter().find(|mode| mode.name() == setting).unwrap_or_default();
        if image.features.has_weir_formats_3() { mode } else { mode.min(Mode::Propose) }
    }
}

/// It decides when a move has become needless.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// Replaces a lost replica.
    Replace,
    /// Repairs racks, or relieves a disk.
    Repair,
    Balance,
}

impl Purpose {
    pub fn is_allowed_in(self, mode: Mode) -> bool {
        mode >= if self == Purpose::Balance { Mode::Balance } else { Mode::Heal }
    }
}

/// Marks a move as the balancer's, and throttles it. An operator's reassignment of the partition deletes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveNote {
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The broker and the new log directory of a move within one broker.
    pub log_dir: Option<(i32, String)>,
    pub purpose: Purpose,
    pub reason: String,
}

impl MoveNote {
    pub fn field(partition: i32) -> Str {
        Str::from(format!("{MOVE}{partition}"))
    }

    pub fn encode(&self) -> Str {
        Str::from(serde_json::to_string(self).expect("a note has only JSON's types"))
    }

    pub fn added(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    pub fn removed(&self) -> impl Iterator<Item = i32> {
        self.from.iter().copied().filter(|id| !self.to.contains(id))
    }

    /// The broker and the new log directory of a replica that starts again, because its disk has failed.
    pub fn recreated(&self) -> Option<(i32, &str)> {
        let (broker, dir) = self.log_dir.as_ref().filter(|_| self.purpose == Purpose::Replace)?;
        Some((*broker, dir))
    }

    /// Whether a broker copies the partition from its leader.
    pub fn is_fetched_by(&self, broker: i32) -> bool {
        self.added().any(|id| id == broker) || self.recreated().is_some_and(|(id, _)| id == broker)
    }

    /// The brokers that write a copy. A change of the leader has none.
    pub fn receivers(&self) -> impl Iterator<Item = i32> {
        self.added().chain(self.log_dir.as_ref().map(|(broker, _)| *broker))
    }
}

/// It has no time of day, because clocks jump. Each broker counts from when it first sees the note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceNote {
    pub duration_ms: u64,
    /// It distinguishes a renewal.
    pub offset: i64,
    /// The maintenance also ends when the broker is active with another epoch than this.
    pub until_restart_of: Option<i64>,
}

impl MaintenanceNote {
    pub fn field(broker: i32) -> String {
        format!("{MAINTENANCE}{broker}")
    }
}

/// The permission on the cluster for a request that the balancer also sends. Nodes may have only ClusterAction.
pub fn permission(client_id: Option<&str>, of_users: Operation) -> Operation {
    if client_id == Some(CLIENT_ID) { Operation::ClusterAction } else { of_users }
}

/// The notes about a topic. The empty name stands for the cluster.
pub fn notes_of(topic: &str) -> ConfigResource {
    ConfigResource { kind: ResourceType::BALANCER, name: Str::from(topic) }
}

/// The notes whose names consist of `prefix` and a number.
fn numbered<T: DeserializeOwned>(configs: &Configs, topic: &str, prefix: &str) -> BTreeMap<i32, T> {
    let all = configs.values(&notes_of(topic)).into_iter().flat_map(|values| values.iter());
    all.filter_map(|(name, value)| {
        Some((name.strip_prefix(prefix)?.parse().ok()?, serde_json::from_str(value).ok()?))
    })
    .collect()
}

pub fn move_of(configs: &Configs, topic: &str, partition: i32) -> Option<MoveNote> {
    serde_json::from_str(configs.value(&notes_of(topic), &MoveNote::field(partition))?).ok()
}

/// By partition.
pub fn moves_of(configs: &Configs, topic: &str) -> BTreeMap<i32, MoveNote> {
    numbered(configs, topic, MOVE)
}

/// By topic and partition.
pub fn moves(configs: &Configs) -> BTreeMap<(Str, i32), MoveNote> {
    let mut all = BTreeMap::new();
    for (topic, _) in configs.of_kind(ResourceType::BALANCER) {
        all.extend(moves_of(configs, topic).into_iter().map(|(index, note)| ((topic.clone(), index), note)));
    }
    all
}

/// By broker.
pub fn maintenance(configs: &Configs) -> BTreeMap<i32, MaintenanceNote> {
    numbered(configs, "", MAINTENANCE)
}

/// The value of a note that is a number.
pub fn number<T: std::str::FromStr>(configs: &Configs, topic: &str, name: &str) -> Option<T> {
    configs.value(&notes_of(topic), name)?.parse().ok()
}

pub fn slow_broker(configs: &Configs) -> Option<i32> {
    number(configs, "", SLOW_BROKER)
}

/// The note, and the bit in it, that says that an operator has chosen the racks of a partition.
pub fn explicit_bit(partition: i32) -> (String, u64) {
    (format!("explicit.{}", partition / 64), 1 << partition.rem_euclid(64))
}

pub fn is_explicit(configs: &Configs, topic: &str, partition: i32) -> bool {
    let (name, bit) = explicit_bit(partition);
    number::<u64>(configs, topic, &name).is_some_and(|bits| bits & bit != 0)
}

pub fn has_opted_out(configs: &Configs, topic: &str) -> bool {
    let value = configs.value(&ConfigResource::topic(topic), ENABLE);
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
}

/// The broker that runs the balancer. It has been running longest, so it knows best how long others are missing.
pub fn active_broker(image: &Image) -> Option<i32> {
    let able = image.cluster.brokers().filter(|it| it.features.get(WEIR_VERSION).is_some_and(|f| f.max >= 3));
    able.filter(|broker| broker.is_active()).min_by_key(|broker| broker.epoch).map(|broker| broker.id)
}

/// The facts about the whole cluster on which a decision rests. They include which broker runs the balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    /// The epoch of each broker, whether it is active, and the number of its log directories.
    brokers: Vec<(i64, bool, usize)>,
    /// The balancer's dynamic settings, and its notes about the cluster.
    values: Vec<(String, String)>,
}

impl Basis {
    pub fn of(image: &Image) -> Basis {
        let values = |resource| image.configs.values(&resource).into_iter().flat_map(|values| values.iter());
        let settings =
            values(ConfigResource::cluster_default()).filter(|(name, _)| name.starts_with(SETTINGS_PREFIX));
        let all = settings.chain(values(notes_of("")));
        Basis {
            brokers: image
                .cluster
                .brokers()
                .map(|it| (it.epoch, it.is_active(), it.log_dirs.len()))
                .collect(),
            values: all.map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        }
    }
}

/// What the balancer asks the controller to do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Step {
    /// The controller rejects the step if this has changed. A user's maintenance needs none.
    pub basis: Option<Basis>,
    pub cluster_notes: Fields,
    pub changes: Vec<Change>,
}

/// It applies only to the state of the partition that the balancer has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub topic: String,
    pub topic_id: String,
    pub partition: i32,
    pub partition_epoch: i32,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Starts a move, or redirects one of the balancer. A move that copies nothing ends immediately.
    Start(MoveNote),
    /// Returns to the replicas in `from`.
    Cancel(MoveNote),
    /// Deletes the note of a complete move, and elects its leader.
    Finish(MoveNote),
    /// Changes the leader, but not the order of the replicas.
    Elect { leader: i32, reason: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOutcome {
    /// The end of an image that has the result.
    pub end_offset: i64,
    /// Whether each change is in effect. None if the whole step was rejected.
    pub applied: Option<Vec<bool>>,
}
