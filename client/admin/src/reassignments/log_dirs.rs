//! Selects the log directories of replicas (AlterReplicaLogDirs).
//!
//! A broker receives the directory of a new replica before the reassignment starts. It moves an existing replica in the
//! background while serving reads and writes.

use std::collections::BTreeMap;

use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::{ErrorCode, Str};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::{AdminError, ErrorKind, by_key};

/// A replica with a target log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    pub key: NamedPartition,
    pub broker: i32,
    pub log_dir: Str,
}

pub fn by_broker(wanted: &[Placed]) -> BTreeMap<i32, Vec<&Placed>> {
    by_key(wanted.iter().map(|placed| (placed.broker, placed)))
}

/// Requests the target directories. Fails at the first rejected replica.
pub async fn assign(client: &Client, wanted: &[Placed]) -> Result<(), AdminError> {
    for (broker, wanted) in by_broker(wanted) {
        let response = client.call_broker(broker, &request(&wanted)).await.map_err(|error| {
            error
                .context(|why| format!("cannot apply the log_dirs of the plan: {why}"))
                .with_advice("; use \"any\" to let the broker choose")
        })?;
        for topic in &response.results {
            for p in &topic.partitions {
                let what = format!("{}-{} on broker {broker}", topic.topic_name, p.partition_index);
                check(&what, ErrorCode::from_code(p.error_code))?;
            }
        }
    }
    Ok(())
}

fn request(wanted: &[&Placed]) -> AlterReplicaLogDirsRequest {
    let mut dirs: BTreeMap<&Str, BTreeMap<&Str, Vec<i32>>> = BTreeMap::new();
    for placed in wanted {
        let (topic, index) = &placed.key;
        dirs.entry(&placed.log_dir).or_default().entry(topic).or_default().push(*index);
    }
    let topic = |(name, partitions): (&Str, Vec<i32>)| AlterReplicaLogDirTopic {
        name: name.clone(),
        partitions,
        ..Default::default()
    };
    let dir = |(path, topics): (&Str, BTreeMap<&Str, Vec<i32>>)| AlterReplicaLogDir {
        path: path.clone(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    AlterReplicaLogDirsRequest { dirs: dirs.into_iter().map(dir).collect(), ..Default::default() }
}

fn check(what: &str, error: ErrorCode) -> Result<(), AdminError> {
    match error {
        // ReplicaNotAvailable: the broker will create the replica in that directory later.
        // The same applies if it does not know a new topic yet.
        ErrorCode::None | ErrorCode::ReplicaNotAvailable | ErrorCode::UnknownTopicOrPartition => Ok(()),
        ErrorCode::UnsupportedVersion => Err(AdminError::new(
            ErrorKind::Unsupported,
            format!(
                "{what} is in another log directory, and the broker does not support moves between \
             directories; use \"any\" to leave it in place"
            ),
        )),
        error => Err(AdminError::refused(what, error, None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_future_replica_is_accepted_and_an_unsupported_move_is_an_error() {
        assert_eq!(check("t-0 on broker 1", ErrorCode::ReplicaNotAvailable), Ok(()));
        let message =
            check("t-0 on broker 1", ErrorCode::UnsupportedVersion).expect_err("it is there").to_string();
        assert!(message.starts_with("t-0 on broker 1 is in another") && message.contains("any"), "{message}");
        let message = check("t-0 on broker 1", ErrorCode::LogDirNotFound)
            .expect_err("there is none")
            .full_message()
            .to_owned();
        assert!(message.contains("weir cluster log-dirs"), "{message}");
    }
}
