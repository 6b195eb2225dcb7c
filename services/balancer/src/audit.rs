//! Writes each action of the balancer to the log, the audit log and the metrics.

use std::net::Ipv4Addr;

use metadata::balancer::{Action, CLIENT_ID, Change, Step};
use protocol::Str;
use serde_json::{Value, json};
use wire::Principal;

use crate::Balancer;
use crate::driver::StepError;

/// The name of the action in the metrics and in the audit log, and its details.
fn describe(change: &Change) -> (&'static str, Value) {
    let (name, mut details) = match &change.action {
        Action::Start(note) => ("StartMove", json!(note)),
        Action::Cancel(note) => ("CancelMove", json!(note)),
        Action::Finish(note) => ("FinishMove", json!(note)),
        Action::Elect { leader, reason } => ("ElectLeader", json!({"leader": leader, "reason": reason})),
    };
    details["topic"] = json!(change.topic);
    details["partition"] = json!(change.partition);
    (name, details)
}

impl Balancer {
    /// A step with an unknown outcome is recorded too.
    pub(crate) fn record(&self, step: &Step, result: &Result<Vec<bool>, StepError>) {
        if matches!(result, Err(StepError::Outdated)) {
            return;
        }
        let changes = step.changes.iter().enumerate();
        let applied = changes.filter(|(at, _)| !result.as_ref().is_ok_and(|it| it.get(*at) == Some(&false)));
        let notes = (!step.cluster_notes.is_empty()).then(|| ("UpdateState", json!(step.cluster_notes)));
        // No client can have a principal of this type.
        let user = Principal { name: Str::from_static(CLIENT_ID), ..Principal::NODE };
        for (action, mut details) in notes.into_iter().chain(applied.map(|(_, change)| describe(change))) {
            if result.is_err() {
                details["outcome"] = json!("unknown");
            }
            tracing::info!(action, %details, "the balancer has changed the cluster");
            self.metrics.count(action);
            if let Some(log) = &self.config.audit_log {
                log.service_change(("BALANCER", action), &user, Ipv4Addr::LOCALHOST.into(), details);
            }
        }
    }
}
