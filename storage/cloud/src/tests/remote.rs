//! Stores that are misconfigured, fail or ignore conditions, and the parts of uploads.

use futures_util::{FutureExt, StreamExt};

use super::mock::{error, header, respond};
use super::*;
use crate::multipart::SENDING_PARTS_MAX;

#[tokio::test]
async fn a_missing_bucket_is_not_an_empty_store() {
    for service in [Service::S3, Service::Google, Service::Azure] {
        for sentence in failures(&open_mock(&Mock::start(service).await, "wrong")).await {
            assert!(
                sentence.ends_with("://wrong does not exist: create it, or correct weir.remote.storage.url")
            );
        }
    }
}

#[tokio::test]
async fn each_mistake_names_its_setting() {
    let xml = |code: &str, more: &str| {
        format!("<Error><Code>{code}</Code><Message>{SECRET}</Message>{more}</Error>")
    };
    let (none, html): (&[_], &[_]) = (&[], &[("content-type", "text/html")]);
    let region = "set weir.remote.storage.region to eu-west-1";
    let endpoint = "correct weir.remote.storage.endpoint";
    for (status, headers, body, expected) in [
        (403, none, xml("InvalidAccessKeyId", ""), "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        (403, none, xml("SignatureDoesNotMatch", ""), "rejected the credentials"),
        (403, none, xml("AccessDenied", ""), "allow reading, writing, listing and deleting"),
        (403, none, xml("RequestTimeTooSkewed", ""), "synchronize the clock"),
        (403, none, xml("AuthenticationFailed", "Request date header too old"), "synchronize the clock"),
        (301, &[("x-amz-bucket-region", "eu-west-1")], String::new(), region),
        (400, none, xml("AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>"), region),
        (400, none, xml("AuthorizationHeaderMalformed", ""), "rejected the credentials"),
        (507, none, xml("XMinioStorageFull", ""), "full or overloaded (HTTP 507 XMinioStorageFull)"),
        (404, html, "<html>Not Found</html>".to_owned(), endpoint),
        (200, html, "<html>Welcome</html>".to_owned(), endpoint),
        (302, &[("location", "/login")], String::new(), endpoint),
    ] {
        let mock = Mock::start(Service::S3).await;
        mock.intercept(move |_| Some(respond(status, headers, body.clone())));
        for sentence in failures(&open_mock(&mock, "logs")).await {
            assert!(sentence.contains(expected), "{status}: {sentence}");
        }
    }
}

#[tokio::test]
async fn an_endpoint_that_refuses_connections_is_named_without_the_signature() {
    // It is bound, so that no other test gets the port, but it does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let token = format!("sig={SECRET}");
    let environment = [("AZURE_STORAGE_ACCOUNT_NAME", "account"), ("AZURE_STORAGE_SAS_TOKEN", &token)];
    let bucket = open_in(&settings("az://logs", socket.local_addr().unwrap().port()), &environment).unwrap();
    let sentence = failure(bucket.get("a").await);
    assert!(sentence.contains("refused") && sentence.ends_with("weir.remote.storage.endpoint"), "{sentence}");
}

#[tokio::test]
async fn an_overloaded_store_gets_few_retries() {
    let mock = Mock::start(Service::S3).await;
    mock.intercept(|_| Some(error(503, "SlowDown")));
    assert!(failure(open_mock(&mock, "logs").get("a").await).contains("HTTP 503 SlowDown"));
    assert_eq!(mock.state().requests.len(), 4);
}

#[tokio::test]
async fn a_range_is_returned_while_it_arrives_and_its_interruption_is_an_error() {
    let mock = Mock::start(Service::S3).await;
    let (interrupt, interrupted) = tokio::sync::oneshot::channel::<()>();
    let end = interrupted.map(|_| Err(std::io::Error::other("interrupted")));
    let body = futures_util::stream::iter([Ok(pattern(1 << 20))]).chain(end.into_stream());
    let headers = [("content-range", "bytes 0-2097151/2097152"), ("content-length", "2097152")];
    let mut response = Some(respond(206, &headers, axum::body::Body::from_stream(body)));
    mock.intercept(move |_| response.take());
    let bucket = open_mock(&mock, "logs");
    let mut reader = bucket.read_range("a", 0..2 << 20).await.unwrap();
    assert_eq!(reader.read(1000).await.unwrap().concat(), pattern(1 << 20)[..1000]);
    drop(interrupt);
    while let Ok(parts) = reader.read(usize::MAX).await {
        assert!(!parts.is_empty(), "the response ended without an error");
    }
    assert_eq!(bucket.requests(bucket::Operation::Get), bucket::RequestCounts { sent: 1, failed: 1 });
}

#[tokio::test]
async fn a_store_without_conditional_writes_is_refused_until_it_has_them() {
    for (ignored, evidence) in [("if-none-match", "ignored If-None-Match"), ("if-match", "ignored If-Match")]
    {
        let mock = Mock::start(Service::S3).await;
        mock.state().ignored_headers.push(ignored);
        let bucket = open_mock(&mock, "logs");
        let sentence = failure(bucket.put("manifest", "x".into(), Condition::Absent).await);
        assert!(sentence.contains("does not support conditional writes") && sentence.contains(evidence));
        assert!(mock.state().objects.is_empty());
        mock.state().ignored_headers.clear();
        check_conditions(&bucket).await;
    }
    for (status, code, evidence) in
        [(501, "NotImplemented", "HTTP 501"), (412, "Failed", "whose condition held")]
    {
        let mock = Mock::start(Service::S3).await;
        mock.intercept(move |request| header(request, "if-match").map(|_| error(status, code)));
        let sentence = failure(open_mock(&mock, "logs").put("manifest", "x".into(), Condition::Absent).await);
        assert!(sentence.contains("does not support conditional writes") && sentence.contains(evidence));
    }
}

#[tokio::test]
async fn a_deleted_object_stays_deleted_in_a_store_that_would_create_it() {
    let mock = Mock::start(Service::S3).await;
    mock.state().ignores_condition_if_missing = true;
    check_conditions(&open_mock(&mock, "logs")).await;
    assert!(mock.state().objects.is_empty());
}

#[tokio::test]
async fn concurrent_writers_share_one_probe_that_survives_a_lost_response() {
    let mock = Mock::start(Service::S3).await;
    mock.state().lost_responses = 1;
    let bucket = open_mock(&mock, "logs");
    let put = async |n: usize| bucket.put(&n.to_string(), "x".into(), Condition::Absent).await.unwrap();
    futures_util::future::join_all((0..10).map(put)).await;
    let state = mock.state();
    let probes = state.requests.iter().map(|it| it.uri.path()).filter(|path| path.contains("probe"));
    assert_eq!(probes.collect::<std::collections::BTreeSet<_>>().len(), 1);
    assert_eq!(state.objects.len(), 10);
}

#[tokio::test]
async fn a_small_upload_is_one_request() {
    let mock = Mock::start(Service::S3).await;
    let mut upload = open_mock(&mock, "logs").upload("a").await.unwrap();
    upload.write(pattern(PART_BYTES)).await.unwrap();
    upload.finish().await.unwrap();
    let state = mock.state();
    assert_eq!((state.requests.len(), state.objects["a"].0.len()), (1, PART_BYTES));
}

#[tokio::test]
async fn an_upload_waits_for_a_slow_store_and_is_aborted_when_it_is_dropped() {
    let mock = Mock::start(Service::S3).await;
    mock.holds_parts.send_replace(true);
    let bucket = open_mock(&mock, "logs");
    let mut upload = bucket.upload("a").await.unwrap();
    let piece = pattern(PART_BYTES / 2 + 1);
    for _ in 0..2 * SENDING_PARTS_MAX + 1 {
        upload.write(piece.clone()).await.unwrap();
    }
    mock.until(|state| state.part_sizes.len() == SENDING_PARTS_MAX).await;
    assert!(upload.write(piece).now_or_never().is_none(), "the buffer is full");
    assert!(failure(upload.finish().await).contains("an earlier write failed"));
    mock.until(|state| state.uploads.is_empty()).await;
    assert_eq!(mock.state().part_sizes, [PART_BYTES; SENDING_PARTS_MAX]);
    assert!(mock.state().objects.is_empty());
}

#[tokio::test]
async fn an_upload_with_a_rejected_part_is_not_completed() {
    let mock = Mock::start(Service::S3).await;
    mock.intercept(|it| it.uri.query()?.contains("partNumber=1").then(|| error(403, "AccessDenied")));
    let bucket = open_mock(&mock, "logs");
    let mut upload = bucket.upload("a").await.unwrap();
    upload.write(pattern(PART_BYTES + 1)).await.unwrap();
    assert!(failure(upload.finish().await).contains("denied access"));
    mock.until(|state| state.requests.iter().any(|it| it.method == "DELETE")).await;
    assert!(mock.state().objects.is_empty());
}
