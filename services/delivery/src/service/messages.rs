//! What workers ask the dispatcher, and its replies. They follow the rules of [`admin::Call`].
//!
//! Messages with settings are not `Debug`, because they contain secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::deliveries::operations::transformed_topic;
use admin::deliveries::{
    Counts, Describe, Gap, LastWrite, OverflowedField, Refusal, State, StoppedRecord, TopicDescription,
    Trial, Try, is_default,
};
use metadata::configs::Values;
use metadata::deliveries::{DISMISS, Delivery, PENDING, RESEND, RESET};
use protocol::Str;
use serde::{Deserialize, Serialize};

use crate::task::topics;

admin::calls! {
    /// It needs ClusterAction.
    #[derive(Clone, Debug, Default)]
    #[serde(default)]
    pub(super) Poll {
        /// Differs for each start of a process.
        worker_id: u64,
        name: String,
        broker_id: Option<i32>,
        memory_bytes: u64,
        /// It takes no more jobs, and reports those that have not yet ended.
        is_leaving: bool,
        reports: Vec<(Job, Report)>,
    } -> Result<Orders, Refusal>;
    /// Ends a trial. It needs ClusterAction.
    pub(super) Tried { id: u64, result: Result<Trial, TrialFailure> } -> Result<(), Refusal>;
    /// Returns the permissions that the caller lacks.
    pub(super) Check(Needs) -> Result<Vec<String>, Refusal>;
    /// Adds to the audit log that the caller may not use a destination or credentials.
    pub(super) Audit { resource: String } -> Result<(), Refusal>;
    /// Reads from the built-in schema registry as the caller. Returns the HTTP status and the body.
    pub(super) Registry { path: String } -> Result<(u16, String), Refusal>;
}

/// All calls that the dispatcher serves.
#[derive(Deserialize)]
pub(super) enum Received {
    Describe(Describe),
    Try(Try),
    Poll(Poll),
    Tried(Tried),
    Check(Check),
    Audit(Audit),
    Registry(Registry),
}

/// The text of a worker's error, which the dispatcher passes to the user.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct TrialFailure(pub(super) String);

/// A part of a delivery that one worker runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) delivery: String,
    pub(super) role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Role {
    Task(u32),
    Reset,
    /// Also dismisses dead letters.
    Resend,
}

impl Role {
    pub(super) fn name(self) -> String {
        match self {
            Role::Task(index) => index.to_string(),
            Role::Reset => RESET.to_owned(),
            Role::Resend => RESEND.to_owned(),
        }
    }
}

impl Job {
    /// No task runs during a reset.
    pub(super) fn all_of(delivery: &Delivery) -> Vec<Job> {
        let tasks = (0..delivery.tasks()).map(Role::Task);
        let roles: Vec<Role> = match delivery.value(PENDING) {
            RESET => vec![Role::Reset],
            RESEND | DISMISS => tasks.chain([Role::Resend]).collect(),
            _ => tasks.collect(),
        };
        roles.into_iter().map(|role| Job { delivery: delivery.name.to_string(), role }).collect()
    }
}

/// The stored settings of a delivery.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) name: String,
    pub(super) settings: BTreeMap<String, String>,
    /// See `Task::failover`.
    #[serde(default, skip_serializing_if = "admin::deliveries::is_default")]
    pub(super) failover: u32,
}

impl Stored {
    pub(super) fn new(name: &str, values: &Values) -> Stored {
        let settings = values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        Stored { name: name.to_owned(), settings, failover: 0 }
    }

    pub(super) fn delivery(&self) -> Delivery {
        let values =
            self.settings.iter().map(|(name, value)| (Str::from(name.as_str()), Str::from(value.as_str())));
        Delivery { name: Str::from(self.name.as_str()), values: Arc::new(values.collect()) }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    /// Differs for each start of the job, with which `counts` begin.
    pub(super) run_id: u64,
    pub(super) version: u64,
    pub(super) state: State,
    pub(super) error: Option<String>,
    pub(super) maintenance_error: Option<String>,
    pub(super) oldest_undelivered_ms: Option<i64>,
    pub(super) counts: Counts,
    pub(super) gaps: Vec<Gap>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) stopped_records: Vec<StoppedRecord>,
    /// Only task 0 counts them.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) waiting_dead_letters: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) mostly_rejected: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) overflowed_fields: Vec<OverflowedField>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) topics: Vec<TopicDescription>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) last_write: Option<LastWrite>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) last_call_error: Option<String>,
}

/// All that a worker must run. It stops its other jobs.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Orders {
    /// `weir.delivery.allowed.destinations`
    pub(super) allowed: Vec<String>,
    pub(super) deliveries: Vec<(Stored, Vec<Role>)>,
    pub(super) trials: Vec<TrialOrder>,
    /// `weir.delivery.owner.memory.bytes`
    #[serde(skip_serializing_if = "is_default")]
    pub(super) owner_memory_bytes: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct TrialOrder {
    pub(super) id: u64,
    pub(super) stored: Stored,
    pub(super) rows: usize,
}

/// What decides the permissions that an owner needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Needs {
    pub(super) name: String,
    /// Empty with a pattern. The tasks then report each topic that the owner may not read.
    pub(super) topic: String,
    pub(super) dead_letter_topic: String,
    pub(super) has_transform: bool,
    pub(super) tasks: u32,
    /// The value of the setting `pending`.
    pub(super) pending: String,
}

impl Needs {
    /// The topics that the delivery creates and writes, with their configs.
    pub(super) fn own_topics(&self) -> Vec<(String, &'static [(&'static str, &'static str)])> {
        let mut own = vec![(self.dead_letter_topic.clone(), &topics::OF_DEAD_LETTERS[..])];
        own.extend(self.has_transform.then(|| (transformed_topic(&self.name), &topics::OF_TRANSFORM[..])));
        own
    }
}

#[cfg(test)]
mod tests;
