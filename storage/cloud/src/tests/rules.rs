//! The documented rules of particular stores.

use axum::http::request::Parts;

use super::mock::{error, header, respond};
use super::*;

fn open_s3(mock: &Mock, more: &[(&str, &str)]) -> Bucket {
    open_in(&settings("s3://logs", mock.port), &[&KEYS, more].concat()).unwrap()
}

fn has_checksum(request: &Parts) -> bool {
    request.headers.keys().any(|name| name.as_str().starts_with("x-amz-checksum-"))
}

fn enable_object_lock(mock: &Mock) {
    mock.intercept(|it| (it.method == "PUT" && !has_checksum(it)).then(|| error(400, "InvalidRequest")));
}

#[tokio::test]
async fn a_store_may_accept_an_e_tag_only_with_quotes_or_only_without() {
    for needs_quotes in [true, false] {
        let mock = Mock::start(Service::S3).await;
        mock.intercept(move |it| {
            (header(it, "if-match")?.contains('"') != needs_quotes).then(|| error(412, "PreconditionFailed"))
        });
        check_conditions(&open_s3(&mock, &[])).await;
    }
}

#[tokio::test]
async fn a_bucket_with_object_lock_gets_checksums() {
    for variables in
        [&[][..], &[("AWS_CHECKSUM_ALGORITHM", "SHA256")], &[("AWS_CHECKSUM_ALGORITHM", "CRC32")]]
    {
        let mock = Mock::start(Service::S3).await;
        enable_object_lock(&mock);
        let bucket = open_s3(&mock, variables);
        check_conditions(&bucket).await;
        upload(&bucket, "a", pattern(PART_BYTES + 1)).await.unwrap();
        let without =
            mock.state().requests.iter().filter(|it| it.method == "PUT" && !has_checksum(it)).count();
        assert_eq!(without, usize::from(variables.is_empty()));
    }
}

#[tokio::test]
async fn object_lock_may_be_enabled_while_a_broker_runs() {
    let mock = Mock::start(Service::S3).await;
    let bucket = open_s3(&mock, &[]);
    check_conditions(&bucket).await;
    assert!(
        !mock.state().requests.iter().any(|it| it.method == "PUT" && has_checksum(it)),
        "some stores reject checksums"
    );
    enable_object_lock(&mock);
    assert!(failure(upload(&bucket, "a", pattern(PART_BYTES + 1)).await).contains("InvalidRequest"));
    upload(&bucket, "b", pattern(PART_BYTES + 1)).await.unwrap();
}

#[tokio::test]
async fn a_kms_key_alone_selects_its_encryption() {
    let (key, dsse) = (("AWS_SSE_KMS_KEY_ID", "alias/weir"), ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms:dsse"));
    for (variables, expected) in [(&[key][..], "aws:kms"), (&[key, dsse], dsse.1)] {
        let mock = Mock::start(Service::S3).await;
        open_s3(&mock, variables).put("a", "x".into(), Condition::Always).await.unwrap();
        let state = mock.state();
        assert_eq!(header(&state.requests[0], "x-amz-server-side-encryption"), Some(expected));
        assert_eq!(header(&state.requests[0], "x-amz-server-side-encryption-aws-kms-key-id"), Some(key.1));
    }
}

#[tokio::test]
async fn an_error_within_a_response_200_is_repeated_or_reported() {
    let xml = |code| format!("<?xml version=\"1.0\"?>\n  \n<Error><Code>{code}</Code></Error>");
    for body in [xml("ServiceUnavailable"), xml("Unheard"), "  ".to_owned()] {
        let mock = Mock::start(Service::S3).await;
        let bucket = open_s3(&mock, &[]);
        bucket.put("a", "x".into(), Condition::Always).await.unwrap();
        let mut once = Some(body);
        mock.intercept(move |_| Some(respond(200, &[], once.take()?)));
        bucket.copy("a", "b").await.unwrap();
        assert_eq!(mock.state().objects["b"].0, "x");
    }
    for service in [Service::S3, Service::Google, Service::Azure] {
        let mock = Mock::start(service).await;
        mock.intercept(move |_| Some(respond(200, &[], xml("Unheard"))));
        let bucket = open_mock(&mock, "logs");
        for sentence in [
            failure(bucket.copy("a", "b").await),
            failure(bucket.list("").await),
            failure(bucket.delete(&["a".to_owned()]).await),
            failure(upload(&bucket, "a", pattern(1)).await),
        ] {
            assert!(sentence.contains("HTTP 200 Unheard"), "{service:?}: {sentence}");
        }
    }
}

#[tokio::test]
async fn a_pending_copy_in_azure_is_followed_to_its_end() {
    for last in ["success", "failed", "aborted"] {
        let mock = Mock::start(Service::Azure).await;
        mock.state().objects.insert("b".to_owned(), ("x".into(), 1));
        let mut pending = 0..3;
        mock.intercept(move |_| {
            let status = pending.next().map_or(last, |_| "pending");
            (status != "success").then(|| respond(202, &[("x-ms-copy-status", status)], ""))
        });
        let copied = open_mock(&mock, "logs").copy("a", "b").await;
        match last {
            "success" => assert_eq!((copied, mock.state().requests.len()), (Ok(()), 4)),
            _ => assert!(failure(copied).contains("CopyFailed")),
        }
    }
}

#[tokio::test]
async fn the_check_for_a_deleted_object_reads_one_byte() {
    let mock = Mock::start(Service::S3).await;
    mock.state().ignores_condition_if_missing = true;
    let bucket = open_s3(&mock, &[]);
    let version = bucket.put("a", pattern(1000), Condition::Absent).await.unwrap();
    bucket.put("a", "x".into(), Condition::Unchanged(version)).await.unwrap();
    let state = mock.state();
    let ranges = state.requests.iter().filter(|it| it.method == "GET").map(|it| header(it, "range"));
    assert_eq!(ranges.collect::<Vec<_>>(), [Some("bytes=0-0")]);
}
