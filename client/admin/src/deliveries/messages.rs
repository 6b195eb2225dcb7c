//! What users ask the dispatcher of deliveries, and its replies.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::OverflowedField;
use crate::Call;

/// New values by name. None deletes a setting.
pub type Changes = BTreeMap<String, Option<String>>;

crate::calls! {
    pub Describe { name: Option<String> } -> Result<Vec<Description>, Refusal>;
    pub Try { name: String, changes: Changes, rows: usize } -> Result<Trial, Refusal>;
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Another attempt may succeed, perhaps at another broker.
    Unavailable(String),
    Forbidden(String),
    Invalid(String),
}

impl Refusal {
    pub fn encode(self) -> Bytes {
        serde_json::json!(Err::<(), _>(self)).to_string().into()
    }
}

/// Encodes the dispatcher's reply to a call.
pub fn reply<C: Call<Refusal = Refusal>>(_: &C, reply: C::Reply) -> Bytes {
    serde_json::to_vec(&Ok::<_, Refusal>(reply)).expect("a reply has only JSON's types").into()
}

/// Messages omit the fields that release 0.2 does not know while they have their default.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// From the best to the worst. A delivery has the worst state of its tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    Running,
    Paused,
    /// It is being reset, or does not yet run with its latest definition.
    #[default]
    Starting,
    /// No worker has taken it.
    Waiting,
    /// An outage that may end by itself.
    Retrying,
    /// A person must act. It continues by itself afterwards.
    Stopped,
}

impl State {
    pub const ALL: [State; 6] =
        [State::Running, State::Paused, State::Starting, State::Waiting, State::Retrying, State::Stopped];

    pub fn name(self) -> &'static str {
        match self {
            State::Running => "running",
            State::Paused => "paused",
            State::Starting => "starting",
            State::Waiting => "waiting",
            State::Retrying => "retrying",
            State::Stopped => "stopped",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    pub name: String,
    pub version: u64,
    pub owner: String,
    /// Those that were set, without secrets.
    pub settings: BTreeMap<String, String>,
    /// The names of the secret settings, with their prefix.
    pub secrets: Vec<String>,
    /// `reset`, `resend` or `dismiss`, until a worker has done it.
    pub pending: Option<String>,
    /// It comes from a backup, and has not been resumed since. The value of the setting `restored`.
    pub restored: Option<String>,
    pub state: State,
    /// The reason for the state, if it is worse than `Starting`.
    pub error: Option<String>,
    pub last_error: Option<LastError>,
    /// Why compaction or expiry of a table fails. Records are still delivered.
    pub maintenance_error: Option<String>,
    /// By the timestamp of the record. None if no record is known to wait.
    pub oldest_undelivered_age_ms: Option<i64>,
    /// Over the last minute, or the last two intervals if they are longer.
    pub records_per_second: f64,
    /// Since the tasks started, or since the dispatcher did.
    pub counts: Counts,
    /// The latest offsets that were deleted before their delivery.
    pub gaps: Vec<Gap>,
    pub tasks: Vec<TaskDescription>,
    #[serde(skip_serializing_if = "is_default")]
    pub stopped_records: Vec<StoppedRecord>,
    /// Those that were neither sent again nor dismissed.
    #[serde(skip_serializing_if = "is_default")]
    pub waiting_dead_letters: u64,
    /// Describes a batch of which most records were rejected.
    #[serde(skip_serializing_if = "is_default")]
    pub mostly_rejected: Option<String>,
    /// Those that were neither repaired nor dismissed.
    #[serde(skip_serializing_if = "is_default")]
    pub overflowed_fields: Vec<OverflowedField>,
    /// Those that the pattern selects, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub topics: Vec<TopicDescription>,
    /// What needs attention although the delivery may be running, as sentences.
    #[serde(skip_serializing_if = "is_default")]
    pub problems: Vec<String>,
    /// None if neither the running tasks nor the dispatcher know of one.
    #[serde(skip_serializing_if = "is_default")]
    pub last_write: Option<LastWrite>,
    /// Empty in a list of deliveries.
    #[serde(skip_serializing_if = "is_default")]
    pub rates: Rates,
}

/// The latest committed batch that was not rejected completely.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastWrite {
    pub time_ms: i64,
    /// Including filtered records, but without dead letters.
    pub records: u64,
    /// The latest object, snapshot or table, if the destination names one.
    pub place: Option<String>,
}

/// Samples of `Description::records_per_second` since the dispatcher started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rates {
    pub interval_ms: i64,
    pub newest_first: Vec<f32>,
}

/// A rejected record at which its partition waits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoppedRecord {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub reason: String,
}

impl StoppedRecord {
    /// As in the setting `skip`.
    pub fn position(&self) -> String {
        format!("{}:{}:{}", self.topic, self.partition, self.offset)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicDescription {
    pub name: String,
    pub state: State,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastError {
    pub message: String,
    /// Since it was last reported.
    pub age_ms: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// Including filtered records and dead letters.
    pub records: u64,
    pub dead_letters: u64,
    /// The offsets in gaps.
    pub lost_offsets: u64,
    /// Batches that were written again with other settings or schemas. Their records may appear twice.
    pub changed_batches: u64,
    /// Those of a function.
    #[serde(skip_serializing_if = "is_default")]
    pub calls: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub failed_calls: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    #[serde(default, skip_serializing_if = "is_default")]
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// The first offset after the gap.
    pub end_offset: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskDescription {
    /// The number of the task, `reset` or `resend`.
    pub name: String,
    /// Such as `broker 1`, or the name of a worker process.
    pub worker: Option<String>,
    pub state: State,
    pub error: Option<String>,
}

/// The result of a trial in which the settings and the permissions were right.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trial {
    /// None if the destination passed its test.
    pub destination_error: Option<String>,
    pub previews: Vec<Preview>,
    #[serde(skip_serializing_if = "is_default")]
    pub tables: Vec<TableForecast>,
    #[serde(skip_serializing_if = "is_default")]
    pub notes: Vec<String>,
    /// The stored records before `from`, which a new or reset delivery does not deliver.
    #[serde(skip_serializing_if = "is_default")]
    pub skipped_records: u64,
}

/// A table as it would be after the records of a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableForecast {
    pub name: String,
    pub columns: Vec<ColumnForecast>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnForecast {
    pub name: String,
    /// In the words of the destination.
    pub kind: String,
    /// The records would add or widen it.
    pub is_changed: bool,
}

/// What a record becomes before the destination encodes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    #[serde(default, skip_serializing_if = "is_default")]
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// As JSON.
    Row(String),
    Tombstone,
    Filtered,
    /// Any rejection, with its reason.
    DeadLetter(String),
}
