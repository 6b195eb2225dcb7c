//! The `weir.audit.*` settings. The broker and the controller of a node share one audit log.

use std::path::PathBuf;
use std::sync::Arc;

use host::Host;
use protocol::config::Configs;
use security::{AuditLog, AuditedEvents};

use crate::NodeError;

/// The audit log settings of this node.
pub(crate) struct AuditSettings {
    path: PathBuf,
    node_id: i32,
    events: AuditedEvents,
    /// Events are also written to a topic.
    publishes: bool,
}

impl AuditSettings {
    /// Returns None if no audit file is configured.
    pub(crate) fn of(server: &Configs) -> Result<Option<AuditSettings>, NodeError> {
        let path = server.string("weir.audit.file");
        let publishes = !server.string("weir.audit.topic").is_empty();
        if path.is_empty() && publishes {
            return Err(
                NodeError::Setting("weir.audit.topic needs weir.audit.file, which stores events until they are written to the topic"
                    .to_owned(),
            ));
        }
        let is_broker = server.list("process.roles").iter().any(|role| role == "broker");
        Ok((!path.is_empty()).then(|| AuditSettings {
            path: PathBuf::from(path),
            node_id: server.int("node.id"),
            events: AuditedEvents::of(&server.list("weir.audit.events")),
            // A controller-only node has no topics.
            publishes: publishes && is_broker,
        }))
    }

    pub(crate) async fn open(self, host: &Host) -> Result<Arc<AuditLog>, NodeError> {
        AuditLog::open(host, &self.path, self.node_id, self.events, self.publishes)
            .await
            .map_err(NodeError::AuditLog)
    }
}
