//! Reads and scales the StatefulSet of the brokers, for the commands that the chart runs.

use host::Host;
use serde_json::{Value, json};

use crate::kubernetes::{Api, ApiError};

/// The annotation with the id of the broker that is being drained for its removal.
const DRAINING: &str = "weir/draining";

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct StatefulSetError(ApiError);

/// The state of a StatefulSet at one moment. The ordinal of a pod is the id of its node.
pub struct StatefulSet {
    api: Api,
    path: String,
    object: Value,
}

impl StatefulSet {
    /// Reads it from the namespace of this pod.
    pub async fn read(host: &Host, name: &str) -> Result<StatefulSet, StatefulSetError> {
        let api = Api::of_pod(host, false).map_err(StatefulSetError)?;
        StatefulSet::read_from(api, name).await.map_err(StatefulSetError)
    }

    async fn read_from(api: Api, name: &str) -> Result<StatefulSet, ApiError> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{name}", api.namespace()?);
        let object = api.get(&path).await?;
        Ok(StatefulSet { api, path, object })
    }

    /// Kubernetes omits numbers that are 0.
    fn number(&self, pointer: &str) -> i32 {
        self.object
            .pointer(pointer)
            .and_then(Value::as_i64)
            .and_then(|number| number.try_into().ok())
            .unwrap_or(0)
    }

    pub fn first_id(&self) -> i32 {
        self.number("/spec/ordinals/start")
    }

    pub fn replicas(&self) -> i32 {
        self.number("/spec/replicas")
    }

    pub fn draining(&self) -> Option<i32> {
        self.object["metadata"]["annotations"][DRAINING].as_str()?.parse().ok()
    }

    /// Whether the status describes the present specification.
    fn is_observed(&self) -> bool {
        self.number("/status/observedGeneration") >= self.number("/metadata/generation")
    }

    /// Whether Kubernetes has no pod to create, replace or delete.
    pub fn is_settled(&self) -> bool {
        let counts = [self.number("/status/replicas"), self.number("/status/updatedReplicas")];
        self.is_observed() && counts == [self.replicas(); 2]
    }

    /// Whether a rollout replaces the pod that has this ordinal and revision.
    pub fn replaces(&self, id: i32, revision: &str) -> bool {
        let updated = self.number("/spec/updateStrategy/rollingUpdate/partition")..self.replicas();
        // Kubernetes deletes the first pod before it writes the status.
        let is_outdated = !self.is_observed() || self.object["status"]["updateRevision"] != revision;
        is_outdated && updated.contains(&id.saturating_sub(self.first_id()))
    }

    /// Fails if the StatefulSet has changed since it was read.
    pub async fn update(&self, replicas: i32, draining: Option<i32>) -> Result<(), StatefulSetError> {
        let patch = json!({
            "metadata": {
                "resourceVersion": self.object["metadata"]["resourceVersion"],
                "annotations": {DRAINING: draining.map(|id| id.to_string())},
            },
            "spec": {"replicas": replicas},
        });
        self.api.merge(&self.path, &patch).await.map(drop).map_err(StatefulSetError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::tests::fake_api;

    #[tokio::test]
    async fn a_rollout_replaces_outdated_canaries_and_an_update_names_the_version_that_was_read() {
        let object = json!({
            "metadata": {"resourceVersion": "7", "generation": 2},
            "spec": {"replicas": 3, "ordinals": {"start": 100}, "updateStrategy": {"rollingUpdate": {"partition": 2}}},
            "status": {"observedGeneration": 2, "replicas": 3, "updateRevision": "new"},
        });
        let fake = fake_api(vec![(200, object), (200, json!({}))]).await;
        let set = StatefulSet::read_from(fake.api.clone(), "brokers").await.unwrap();
        assert_eq!([101, 102, 103].map(|id| set.replaces(id, "old")), [false, true, false]);
        assert!(!set.replaces(102, "new") && !set.is_settled());
        set.update(3, Some(102)).await.unwrap();
        let patch = fake.requests.lock().remove(1);
        assert!(
            patch.contains(r#""resourceVersion":"7""#) && patch.contains(r#""weir/draining":"102""#),
            "{patch}"
        );
    }
}
