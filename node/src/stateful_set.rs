//! Reads and changes the StatefulSets of a release, for the commands that the chart runs.

use host::Host;
use serde_json::{Value, json};

use crate::kubernetes::{Api, ApiError, KubernetesError};

/// The annotation with the lowest id of the brokers that are being drained for their removal.
const DRAINING: &str = "weir/draining";
/// Where `kubectl apply` and Argo CD store the fields that they have set.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The state of a StatefulSet at one moment. The ordinal of a pod is the id of its node.
pub struct StatefulSet {
    api: Api,
    path: String,
    object: Value,
}

/// A pod of a StatefulSet.
#[derive(Clone, Copy, Debug)]
pub struct Pod {
    pub id: i32,
    pub is_outdated: bool,
    pub is_ready: bool,
}

impl StatefulSet {
    /// Reads it from the namespace of this pod. None if it does not exist.
    pub async fn find(host: &Host, name: &str) -> Result<Option<StatefulSet>, KubernetesError> {
        Ok(StatefulSet::find_in(Api::of_pod(host, false)?, name).await?)
    }

    async fn find_in(api: Api, name: &str) -> Result<Option<StatefulSet>, ApiError> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{name}", api.namespace()?);
        Ok(api.find(&path).await?.map(|object| StatefulSet { api, path, object }))
    }

    /// Kubernetes omits numbers that are 0.
    fn number(&self, pointer: &str) -> i32 {
        self.object
            .pointer(pointer)
            .and_then(Value::as_i64)
            .and_then(|number| number.try_into().ok())
            .unwrap_or(0)
    }

    pub fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap_or_default()
    }

    pub fn first_id(&self) -> i32 {
        self.number("/spec/ordinals/start")
    }

    pub fn replicas(&self) -> i32 {
        self.number("/spec/replicas")
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.object["metadata"]["annotations"][name].as_str()
    }

    pub fn draining(&self) -> Option<i32> {
        self.annotation(DRAINING)?.parse().ok()
    }

    /// Whether the status describes the present specification.
    fn is_observed(&self) -> bool {
        self.number("/status/observedGeneration") >= self.number("/metadata/generation")
    }

    /// The number of pods that keep their revision.
    fn partition(&self) -> i32 {
        self.number("/spec/updateStrategy/rollingUpdate/partition")
    }

    /// Whether Kubernetes has no pod to create, replace or delete.
    pub fn is_settled(&self) -> bool {
        let rolls = self.object["spec"]["updateStrategy"]["type"] != "OnDelete";
        let is_updated = self.number("/status/updatedReplicas") + self.partition() >= self.replicas();
        self.is_observed() && self.number("/status/replicas") == self.replicas() && (is_updated || !rolls)
    }

    /// Whether it is settled, and all pods are ready.
    pub fn is_ready(&self) -> bool {
        self.is_settled() && self.number("/status/readyReplicas") == self.replicas()
    }

    /// Whether all pods have also been ready for `minReadySeconds`.
    pub fn is_available(&self) -> bool {
        self.is_ready() && self.number("/status/availableReplicas") == self.replicas()
    }

    /// Whether a rollout replaces the pod that has this ordinal and revision.
    pub fn replaces(&self, id: i32, revision: &str) -> bool {
        // Kubernetes deletes the first pod before it writes the status.
        let is_outdated = !self.is_observed() || self.object["status"]["updateRevision"] != revision;
        is_outdated && (self.partition()..self.replicas()).contains(&id.saturating_sub(self.first_id()))
    }

    fn pod_path(&self, id: i32) -> Result<String, ApiError> {
        self.api.path_of("pods", &format!("{}-{id}", self.name()))
    }

    /// A pod that is missing or terminating is neither outdated nor ready.
    pub async fn pod(&self, id: i32) -> Result<Pod, KubernetesError> {
        let pod = self.api.find(&self.pod_path(id)?).await?;
        let Some(pod) = pod.filter(|it| it["metadata"]["deletionTimestamp"].is_null()) else {
            return Ok(Pod { id, is_outdated: false, is_ready: false });
        };
        let revision = &pod["metadata"]["labels"]["controller-revision-hash"];
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        Ok(Pod {
            id,
            is_outdated: self.is_observed() && *revision != self.object["status"]["updateRevision"],
            is_ready: conditions.any(|it| it["type"] == "Ready" && it["status"] == "True"),
        })
    }

    pub async fn delete_pod(&self, id: i32) -> Result<(), KubernetesError> {
        Ok(self.api.delete(&self.pod_path(id)?).await.map(drop)?)
    }

    pub async fn annotate(&self, name: &str, value: &str) -> Result<(), KubernetesError> {
        Ok(self
            .api
            .merge(&self.path, &json!({"metadata": {"annotations": {name: value}}}))
            .await
            .map(drop)?)
    }

    /// Fails if the StatefulSet has changed since it was read.
    pub async fn update(&self, replicas: i32, draining: Option<i32>) -> Result<(), KubernetesError> {
        let patch = json!({
            "metadata": {
                "resourceVersion": self.object["metadata"]["resourceVersion"],
                "annotations": {DRAINING: draining.map(|id| id.to_string())},
            },
            "spec": {"replicas": replicas},
        });
        Ok(self.api.merge(&self.path, &patch).await.map(drop)?)
    }

    /// Keeps the number of pods when the next client-side or server-side apply omits it. That would reset it to 1.
    pub async fn keep_replicas(&self) -> Result<(), KubernetesError> {
        let own = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet",
            "metadata": {"name": self.name()}, "spec": {"replicas": self.replicas()},
        });
        self.api.apply(&self.path, &own).await?;
        let mut applied: Value = self
            .annotation(LAST_APPLIED)
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        match applied.get_mut("spec").and_then(|spec| spec.as_object_mut()?.remove("replicas")) {
            Some(_) => self.annotate(LAST_APPLIED, &applied.to_string()).await,
            None => Ok(()),
        }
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
        let set = StatefulSet::find_in(fake.api.clone(), "brokers").await.unwrap().unwrap();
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
