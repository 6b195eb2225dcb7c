//! Which services own or use topics and groups. The cluster refuses to delete or reset an object that has an owner.

use std::collections::BTreeMap;

pub use metadata::ownership::{Owner, delivery_of_group, group_refusal};
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::error::check_about;
use crate::service::{self, ReadOwnership};
use crate::{AdminError, Client, ErrorKind};

/// It has only the topics, groups and deliveries that the user may describe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ownership {
    /// None if the cluster does not report owners.
    pub topics: Option<BTreeMap<String, Owner>>,
    pub groups: BTreeMap<String, Owner>,
    /// By topic, for those that the call has named.
    pub uses: BTreeMap<String, Vec<Use>>,
}

/// A use of a topic that does not prevent its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Use {
    Stream,
    /// With the name of a delivery. Firehose streams and the mappings of functions are deliveries too.
    Source(String),
    DeadLetters(String),
}

impl Ownership {
    /// For Kafka and for earlier releases, the name decides.
    pub fn of_topic(&self, topic: &str) -> Option<Owner> {
        self.topics.as_ref().map_or_else(|| Owner::of_topic_name(topic), |all| all.get(topic).cloned())
    }

    pub fn of_group(&self, group: &str) -> Option<&Owner> {
        self.groups.get(group)
    }

    /// A sentence for each use of a topic.
    pub fn notes(&self, topic: &str) -> Vec<String> {
        let sentence = |it: &Use| match it {
            Use::Stream => format!("{topic} is a Kinesis stream"),
            Use::Source(name) => format!("the delivery {name} reads {topic}"),
            Use::DeadLetters(name) => format!("the delivery {name} writes its dead letters to {topic}"),
        };
        self.uses.get(topic).into_iter().flatten().map(sentence).collect()
    }

    /// Fails as the cluster would without `--force`. `command` is a subcommand, such as `topic delete`.
    pub fn check_topic(&self, topic: &str, command: &str) -> Result<(), AdminError> {
        let Some(owner) = self.of_topic(topic) else { return Ok(()) };
        let error = AdminError::new(ErrorKind::Conflict, owner.topic_refusal(topic, command));
        Err(error.with_code(ErrorCode::PolicyViolation).about(format!("topic {topic}")))
    }

    /// Fails as the cluster would for a deletion or a reset.
    pub fn check_group(&self, group: &str) -> Result<(), AdminError> {
        self.of_group(group).and_then(|_| refused(group, ErrorCode::NonEmptyGroup)).map_or(Ok(()), Err)
    }
}

/// Reads all owners, and the uses of `topics`.
pub async fn read(client: &Client, topics: &[String]) -> Result<Ownership, AdminError> {
    let call = ReadOwnership { topics: topics.to_vec() };
    match client.cluster.call_any(&service::request(&call), true).await.map_err(AdminError::from) {
        // Kafka ignores the call. Release 0.2 and a starting broker refuse it.
        Ok(response) => Ok(service::reply_in(&call, &response).unwrap_or_default()),
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(Ownership::default()),
        Err(error) => Err(error),
    }
}

fn refused(group: &str, code: ErrorCode) -> Option<AdminError> {
    Some(
        AdminError::new(ErrorKind::Conflict, group_refusal(group)?)
            .with_code(code)
            .about(format!("group {group}")),
    )
}

/// Converts the code of a change of a group to a `Result`. It adds the owner, because the response has no message.
pub fn check_group_change(group: &str, what: &str, code: i16) -> Result<(), AdminError> {
    if let code @ (ErrorCode::NonEmptyGroup | ErrorCode::InvalidGroupId) = ErrorCode::from_code(code)
        && let Some(error) = refused(group, code)
    {
        return Err(error.context(|why| format!("{what}: {code}: {why}")));
    }
    check_about(&format!("group {group}"), what, code, None)
}
