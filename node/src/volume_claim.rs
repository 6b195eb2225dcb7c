//! `weir.storage.autoscaling.claim`: on Kubernetes, a node expands its volume online by patching its own
//! PersistentVolumeClaim.
//!
//! ```text
//! the node raises the request ─► the driver expands the disk ─► the kubelet resizes the file system
//!                             ─► the claim reports the new capacity
//! ```
//!
//! Requests are retried while the API is busy or unreachable. Other errors, such as an exceeded quota or a storage
//! class without expansion, are reported with the message from Kubernetes.

use std::sync::Arc;
use std::time::Duration;

use broker::{GrowthRequest, VolumeGrower};
use host::{Host, Instant};
use protocol::config::Configs;
use serde_json::{Value, json};

use crate::kubernetes::{Api, ApiError};

const LOG_TARGET: &str = "tools::server::volume_claim";
const SETTING: &str = "weir.storage.autoscaling.claim";
/// Cloud storage drivers take minutes.
const DONE_WITHIN: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The kubelet enlarges the file system of a mounted volume within seconds, if the driver allows it.
const FILE_SYSTEM_GROWS_WITHIN: Duration = Duration::from_secs(120);
/// The request time-out, so that a hanging request does not block the retry.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum ClaimError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("claim {claim} already has {to_bytes} bytes; the file system uses some of them for itself")]
    LargeEnough { claim: String, to_bytes: u64 },
    #[error("cannot expand claim {claim}: {why}")]
    Failed { claim: String, why: String },
    #[error(
        "the volume of claim {0} was expanded, but its file system is resized only \
         when the pod starts: restart the pod (`weir cluster rolling-restart` or `kubectl \
         delete pod`)"
    )]
    NeedsRestart(String),
    #[error("claim {claim} was not expanded to {to_bytes} bytes within {seconds} s")]
    TimedOut { claim: String, to_bytes: u64, seconds: u64 },
}

/// Returns None if no claim is configured.
pub(crate) fn grower(host: &Host, server: &Configs) -> Option<VolumeGrower> {
    let claim = server.opt_string(SETTING).filter(|claim| !claim.trim().is_empty())?;
    let (host, takes_weak) = (host.clone(), server.bool("weir.ssl.weak.certificates.enable"));
    Some(VolumeGrower(Arc::new(move |request| {
        let (host, claim) = (host.clone(), claim.clone());
        Box::pin(async move { Ok(grow(&host, &Api::of_pod(&host, takes_weak)?, &claim, &request).await?) })
    })))
}

async fn grow(host: &Host, api: &Api, claim: &str, request: &GrowthRequest) -> Result<(), ClaimError> {
    let path = format!("/api/v1/namespaces/{}/persistentvolumeclaims/{claim}", api.namespace()?);
    let (clock, to_bytes) = (host.clock(), request.to_bytes);
    let deadline = clock.now() + DONE_WITHIN;
    let now = with_retries(host, deadline, || api.get(&path)).await?;
    if bytes_of(&now["status"]["capacity"]["storage"]).is_some_and(|has| has >= to_bytes) {
        return Err(ClaimError::LargeEnough { claim: claim.to_owned(), to_bytes });
    }
    if bytes_of(&now["spec"]["resources"]["requests"]["storage"]).is_none_or(|requested| requested < to_bytes)
    {
        let patch = json!({"spec": {"resources": {"requests": {"storage": to_bytes.to_string()}}}});
        with_retries(host, deadline, || api.merge(&path, &patch)).await?;
    }
    let mut pending_since = None;
    loop {
        match growth(&with_retries(host, deadline, || api.get(&path)).await?, to_bytes) {
            Growth::Done => return Ok(()),
            Growth::Failed(why) => return Err(ClaimError::Failed { claim: claim.to_owned(), why }),
            Growth::FileSystemPending => {
                let since = *pending_since.get_or_insert(clock.now());
                if clock.now() - since >= FILE_SYSTEM_GROWS_WITHIN {
                    return Err(ClaimError::NeedsRestart(claim.to_owned()));
                }
            }
            Growth::UnderWay if clock.now() > deadline => {
                let seconds = DONE_WITHIN.as_secs();
                return Err(ClaimError::TimedOut { claim: claim.to_owned(), to_bytes, seconds });
            }
            Growth::UnderWay => {}
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// Sends a request and retries temporary failures until the deadline.
async fn with_retries<A: Future<Output = Result<Value, ApiError>>>(
    host: &Host,
    deadline: Instant,
    send: impl Fn() -> A,
) -> Result<Value, ApiError> {
    let clock = host.clock();
    loop {
        // Cancellation is safe: if the change took effect, the retry finds it.
        let timed_out = ApiError::TimedOut { seconds: REQUEST_TIMEOUT.as_secs() };
        match clock.timeout(REQUEST_TIMEOUT, send()).await.unwrap_or(Err(timed_out)) {
            Err(why) if why.is_temporary() && clock.now() <= deadline => {
                tracing::info!(target: LOG_TARGET, why = why.to_string(), "Kubernetes API request failed; retrying");
            }
            result => return result,
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Growth {
    UnderWay,
    Done,
    /// The volume is expanded, but its file system is not yet.
    FileSystemPending,
    Failed(String),
}

/// The state of a claim's expansion to `to_bytes`.
fn growth(claim: &Value, to_bytes: u64) -> Growth {
    let status = &claim["status"];
    if bytes_of(&status["capacity"]["storage"]).is_some_and(|has| has >= to_bytes) {
        return Growth::Done;
    }
    let conditions = || status["conditions"].as_array().into_iter().flatten();
    let find = |is_meant: fn(&str) -> bool| {
        conditions().find(|condition| {
            condition["status"] == "True" && condition["type"].as_str().is_some_and(is_meant)
        })
    };
    if let Some(failed) = find(|kind| kind.ends_with("ResizeError")) {
        return Growth::Failed(failed["message"].as_str().unwrap_or("no reason given").to_owned());
    }
    let is_pending = find(|kind| kind == "FileSystemResizePending").is_some();
    if is_pending { Growth::FileSystemPending } else { Growth::UnderWay }
}

/// A quantity as Kubernetes writes it: `100Gi`, `1.5T`, `128974848`.
fn bytes_of(quantity: &Value) -> Option<u64> {
    const UNITS: [(&str, u64); 12] = [
        ("Ki", 1 << 10),
        ("Mi", 1 << 20),
        ("Gi", 1 << 30),
        ("Ti", 1 << 40),
        ("Pi", 1 << 50),
        ("Ei", 1 << 60),
        ("k", 1_000),
        ("M", 1_000_000),
        ("G", 1_000_000_000),
        ("T", 1_000_000_000_000),
        ("P", 1_000_000_000_000_000),
        ("E", 1_000_000_000_000_000_000),
    ];
    let text = quantity.as_str()?;
    let unit = UNITS.iter().find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, *bytes)));
    let (number, bytes) = unit.unwrap_or((text, 1));
    match number.parse::<u64>() {
        Ok(number) => number.checked_mul(bytes),
        Err(_) => number.parse::<f64>().ok().map(|number| (number * bytes as f64) as u64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::tests::fake_api;

    fn claim(requested: &str, has: &str, conditions: Value) -> Value {
        json!({
            "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"capacity": {"storage": has}, "conditions": conditions},
        })
    }

    async fn grown(responses: Vec<(u16, Value)>) -> (Result<(), String>, Vec<String>) {
        let fake = fake_api(responses).await;
        let request = GrowthRequest { log_dir: "/data".into(), from_bytes: 99 << 30, to_bytes: 110 << 30 };
        let result = grow(&host::real::host(), &fake.api, "data-weir-broker-100", &request).await;
        let requests = fake.requests.lock().clone();
        (result.map_err(|why| why.to_string()), requests)
    }

    #[tokio::test]
    async fn a_claim_is_expanded_and_the_expansion_is_awaited() {
        let (result, requests) = grown(vec![
            (200, claim("100Gi", "100Gi", json!([]))),
            (200, json!({})),
            (200, claim("110Gi", "110Gi", json!([]))),
        ])
        .await;
        assert_eq!(result, Ok(()));
        assert!(
            requests[0].starts_with("GET /api/v1/namespaces/ns/persistentvolumeclaims/data-weir-broker-100 "),
            "{requests:?}"
        );
        assert!(
            requests[1].starts_with("PATCH ") && requests[1].contains("\"storage\":\"118111600640\""),
            "{requests:?}"
        );
    }

    #[tokio::test]
    async fn a_failed_expansion_reports_its_cause() {
        let refusal = json!({"message": "exceeded quota: q, requested: requests.storage=110Gi"});
        let (result, _) = grown(vec![(200, claim("100Gi", "100Gi", json!([]))), (403, refusal)]).await;
        assert!(result.expect_err("refused").contains("exceeded quota"));
        let (result, requests) = grown(vec![(200, claim("111Gi", "111Gi", json!([])))]).await;
        assert!(result.expect_err("at the maximum").contains("already"), "{requests:?}");
        let failed =
            json!([{"type": "ControllerResizeError", "status": "True", "message": "no room in the pool"}]);
        let stuck = claim("110Gi", "100Gi", failed);
        let (result, requests) = grown(vec![(200, stuck.clone()), (200, stuck)]).await;
        assert!(
            result
                .expect_err("failed")
                .ends_with("cannot expand claim data-weir-broker-100: no room in the pool")
        );
        assert_eq!(requests.len(), 2, "the claim already requests the size, so it is not patched");
    }

    #[tokio::test]
    async fn requests_to_a_busy_api_are_retried() {
        let busy = json!({"message": "too many requests"});
        let (result, requests) = grown(vec![
            (429, busy.clone()),
            (200, claim("100Gi", "100Gi", json!([]))),
            (503, busy),
            (200, json!({})),
            (200, claim("110Gi", "110Gi", json!([]))),
        ])
        .await;
        assert_eq!((result, requests.len()), (Ok(()), 5));
    }

    #[test]
    fn a_pending_file_system_resize_is_distinguished_from_a_growing_volume() {
        let of = |kind: &str| {
            let condition = json!([{"type": kind, "status": "True", "message": "m"}]);
            growth(&claim("110Gi", "100Gi", condition), 110 << 30)
        };
        assert_eq!(of("FileSystemResizePending"), Growth::FileSystemPending);
        assert_eq!(of("Resizing"), Growth::UnderWay);
        assert_eq!(of("NodeResizeError"), Growth::Failed("m".to_owned()));
    }

    #[test]
    fn quantities_are_read_as_kubernetes_writes_them() {
        let read = |text: &str| bytes_of(&json!(text));
        assert_eq!((read("100Gi"), read("1.5Ti")), (Some(100 << 30), Some(3 << 39)));
        assert_eq!((read("2G"), read("7"), read("1e3")), (Some(2_000_000_000), Some(7), Some(1000)));
        assert_eq!((read("much"), bytes_of(&Value::Null)), (None, None));
    }
}
