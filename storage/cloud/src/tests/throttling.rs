//! Stores that throttle or are slow, and the memory of uploads.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};

use super::mock::{error, respond};
use super::*;

/// Each request succeeds at its sixth attempt.
fn throttle(mock: &Mock, status: u16) {
    let mut attempts = BTreeMap::new();
    mock.intercept(move |it| {
        let count = attempts.entry(format!("{} {}", it.method, it.uri)).or_insert(0);
        *count += 1;
        (*count % 6 != 0).then(|| error(status, "SlowDown"))
    });
}

#[tokio::test]
async fn an_upload_resumes_after_throttling() {
    for service in [Service::S3, Service::Google, Service::Azure] {
        let mock = Mock::start(service).await;
        throttle(&mock, 503);
        let bytes = pattern(PART_BYTES + 1);
        upload(&open_mock(&mock, "logs"), "a", bytes.clone()).await.unwrap();
        let state = mock.state();
        assert!(state.objects["a"].0 == bytes);
        assert_eq!(state.part_sizes.len(), 2, "each part is stored once");
    }
}

#[tokio::test]
async fn the_probe_and_small_writes_outlast_a_limit_on_writes() {
    let mock = Mock::start(Service::Google).await;
    let mut attempts = (0..6).cycle();
    mock.intercept(move |it| {
        (it.method == "PUT" && attempts.next() != Some(5)).then(|| error(429, "SlowDown"))
    });
    check_conditions(&open_mock(&mock, "logs")).await;
}

#[tokio::test]
async fn every_request_of_a_command_outlasts_throttling() {
    let mock = Mock::start(Service::S3).await;
    throttle(&mock, 503);
    let bucket = open_as(Caller::Command, &settings("s3://logs", mock.port), &KEYS).unwrap();
    bucket.put("a", "x".into(), Condition::Absent).await.unwrap();
    bucket.copy("a", "b").await.unwrap();
    assert_eq!(bucket.get("b").await.unwrap().unwrap().bytes, "x");
    assert_eq!(bucket.list("").await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_retry_waits_for_retry_after() {
    let mock = Mock::start(Service::S3).await;
    let mut once = Some(respond(503, &[("retry-after", "1")], ""));
    mock.intercept(move |_| once.take());
    let (bucket, start) = (open_mock(&mock, "logs"), Instant::now());
    bucket.put("a", "x".into(), Condition::Always).await.unwrap();
    assert!(start.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
async fn uploads_share_one_budget_and_all_finish() {
    let mock = Mock::start(Service::Google).await;
    mock.holds_parts.send_replace(true);
    let environment =
        [("GOOGLE_SERVICE_ACCOUNT_KEY".to_owned(), GOOGLE_KEY.to_owned())].into_iter().collect();
    let (settings, budget) = (settings("gs://logs", mock.port), Budget::new(32 << 20));
    let bucket =
        open_with(&settings, false, environment, Caller::Broker, budget.clone(), &host::real::host())
            .unwrap();
    let bytes = pattern(2 * PART_BYTES + 1);
    let uploads = join_all(["a", "b", "c", "d"].map(|key| upload(&bucket, key, bytes.clone())));
    let release = async {
        mock.until(|state| !state.part_sizes.is_empty()).await;
        // A part that is stored but not confirmed keeps its memory.
        while tokio::time::timeout(Duration::from_millis(200), budget.part()).await.is_ok() {
            tokio::task::yield_now().await;
        }
        assert!(mock.state().part_sizes.len() <= 3);
        mock.holds_parts.send_replace(false);
    };
    let (results, ()) = tokio::time::timeout(Duration::from_secs(60), join(uploads, release)).await.unwrap();
    assert_eq!(results, [const { Ok(()) }; 4]);
    assert!(mock.state().objects.values().all(|object| object.0 == bytes));
}
