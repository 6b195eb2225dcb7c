//! Webhooks, the protocol of Firehose, and Splunk, against mocks.

use delivery::destination::Failure;
use delivery::destinations::{http, splunk};
use delivery::options::Options;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::sinks::{expanded, indexes, local, mock, open, stopping};
use crate::support::{TIME_MS, batch, batch_of, context, record};

#[tokio::test]
async fn a_webhook_gets_each_good_record_and_a_retry_has_the_same_id() {
    let mut count = 0;
    let (url, requests) = mock(move |_, body| {
        count += 1;
        (
            if count == 2 {
                503
            } else if body.contains("bad") {
                422
            } else {
                204
            },
            String::new(),
        )
    })
    .await;
    let settings = [("request.records.max", "2"), ("request.bytes.max", "1024")];
    let large = json!({ "a": "x".repeat(1024) }).to_string();
    let batch = batch_of(0, 0, &[r#"{"a":0}"#, "{", &large, r#"{"a":3}"#, r#"{"bad":4}"#, r#"{"a":5}"#]);
    let mut webhook = open(http::open, &url, &settings, &local());
    assert!(matches!(webhook.write(&batch).await, Err(Failure::Unavailable(_))));
    let rejections = webhook.write(&batch).await.unwrap();
    assert_eq!(indexes(&rejections), [1, 2, 4]);
    assert_eq!(open(http::open, &url, &settings, &local()).write(&batch).await.unwrap(), rejections);
    let requests = requests.lock().unwrap();
    let sent: Vec<_> =
        requests.iter().map(|(head, body)| (&head["idempotency-key"], body.as_str())).collect();
    assert_eq!((sent[0].1, sent[4].1), (r#"[{"a":0},{"a":3}]"#, r#"[{"a":5}]"#));
    assert_eq!(sent[5..], [sent[0], sent[1], sent[3], sent[4]]);
    assert!(sent[1] == sent[2] && sent[2].0 != sent[3].0 && sent[3].0 != sent[4].0);
}

#[tokio::test]
async fn a_firehose_endpoint_must_return_the_id_of_the_request() {
    let mut bodies = vec!["{}".to_owned()];
    let (url, requests) = mock(move |_, body| (200, bodies.pop().unwrap_or_else(|| body.to_owned()))).await;
    let settings = [("protocol", "firehose"), ("secret.access.key", "key"), ("attributes", r#"{"a":"é"}"#)];
    let mut firehose = open(http::open, &url, &settings, &local());
    let batch = batch_of(0, 0, &["hello", &"x".repeat(1_024_001)]);
    assert!(matches!(firehose.write(&batch).await, Err(Failure::Refused(_))));
    assert_eq!(indexes(&firehose.write(&batch).await.unwrap()), [1]);
    let (head, body) = requests.lock().unwrap().pop().unwrap();
    let id = head["x-amz-firehose-request-id"].to_str().unwrap();
    let expected = json!({ "requestId": id, "timestamp": TIME_MS, "records": [{ "data": "aGVsbG8=" }] });
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), expected);
    assert_eq!(head["x-amz-firehose-access-key"], "key");
    assert_eq!(head["x-amz-firehose-common-attributes"], r#"{"commonAttributes":{"a":"\u00e9"}}"#);
}

#[tokio::test]
async fn requests_follow_no_redirect_time_out_and_show_no_secret() {
    let (url, requests) = mock(|path, _| (if path == "/in" { 307 } else { 401 }, "not hunter2".into())).await;
    let (settings, batch) = ([("secret.token", "hunter2")], batch_of(0, 0, &["{}"]));
    for (path, expected) in [("/in", "redirect"), ("/a", "HTTP 401 not [hidden]")] {
        let failure = open(http::open, &format!("{url}{path}"), &settings, &local()).write(&batch).await;
        assert!(failure.unwrap_err().to_string().contains(expected));
    }
    assert_eq!(requests.lock().unwrap().len(), 2);
    assert!(http::open(&url, &mut Options::default(), &context(&[&format!("{url}/in")])).is_err());
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let failure = open(http::open, &url, &[("request.timeout.ms", "20")], &local()).write(&batch).await;
    assert!(failure.unwrap_err().to_string().contains("did not respond within 20 ms"));
}

#[tokio::test]
async fn splunk_gets_events_again_until_it_acknowledges_them() {
    let mut id = 0;
    let (url, requests) = mock(move |path, body| match body.lines().position(|line| line.contains("bad")) {
        // The first request is never indexed.
        _ if path.ends_with("/ack") => (200, r#"{"acks":{"1":false,"2":true}}"#.into()),
        _ if body.is_empty() => (400, r#"{"code":5}"#.into()),
        Some(at) => (400, json!({ "code": 6, "invalid-event-number": at }).to_string()),
        None => {
            id += 1;
            (200, json!({ "code": 0, "ackId": id }).to_string())
        }
    })
    .await;
    let settings = [("secret.token", "t"), ("index", "main"), ("format", "raw"), ("ack.timeout.ms", "30")];
    let mut splunk = open(splunk::open, &format!("splunk+{url}"), &settings, &local());
    splunk.test().await.unwrap();
    let batch = batch_of(0, 0, &["bad", "a\"b"]);
    assert!(splunk.write(&batch).await.unwrap_err().to_string().contains("did not acknowledge"));
    assert_eq!(indexes(&splunk.write(&batch).await.unwrap()), [0]);
    let event = r#"{"index":"main","time":1714979289.000,"event":"a\"b"}"#;
    let requests = requests.lock().unwrap();
    let heads: Vec<_> = requests.iter().filter(|(_, body)| body == event).map(|(head, _)| head).collect();
    assert_eq!((heads.len(), heads[0]["authorization"].to_str().unwrap()), (2, "Splunk t"));
    assert_ne!(heads[0]["x-splunk-request-channel"], heads[1]["x-splunk-request-channel"]);
}

#[tokio::test]
async fn splunk_gets_complete_events_as_they_are() {
    let (url, requests) = mock(|_, _| (200, r#"{"code":0}"#.into())).await;
    let settings = [("secret.token", "t"), ("acks", "false"), ("format", "raw"), ("events.complete", "true")];
    let values = [r#"{"event":"#, r#"{"event":1}{"event":2}"#];
    let rejections = open(splunk::open, &url, &settings, &local()).write(&batch_of(0, 0, &values)).await;
    assert_eq!(indexes(&rejections.unwrap()), [0]);
    assert_eq!(requests.lock().unwrap()[0].1, values[1]);
}

#[tokio::test]
async fn splunk_gets_no_events_if_the_token_has_no_acknowledgements() {
    let (url, requests) = mock(|_, _| (400, r#"{"code":14}"#.into())).await;
    let mut splunk = open(splunk::open, &url, &[("secret.token", "t")], &local());
    assert!(splunk.write(&batch_of(0, 0, &["{}"])).await.unwrap_err().to_string().contains("acks=false"));
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn a_webhook_can_get_lines_or_single_records() {
    for (protocol, expected) in [("lines", &["{}\n{}\n"][..]), ("single", &["{}", "{}"][..])] {
        let (url, requests) = mock(|_, _| (200, String::new())).await;
        let settings = [("protocol", protocol), ("user", "a"), ("secret.password", "b")];
        open(http::open, &url, &settings, &local()).write(&batch_of(0, 0, &["{}", "{}"])).await.unwrap();
        let requests = requests.lock().unwrap();
        assert_eq!(requests.iter().map(|(_, body)| body.as_str()).collect::<Vec<_>>(), expected);
        assert_eq!(requests[0].0["authorization"], "Basic YTpi");
    }
}

#[tokio::test]
async fn splunk_gets_the_batch_again_if_it_uses_an_id_twice() {
    let mut ids = vec![1, 0, 0, 0];
    let (url, requests) = mock(move |path, _| match path {
        "/services/collector/ack" => (200, r#"{"acks":{"0":true,"1":true}}"#.into()),
        _ => (200, json!({ "code": 0, "ackId": ids.pop() }).to_string()),
    })
    .await;
    let mut splunk =
        open(splunk::open, &url, &[("secret.token", "t"), ("request.records.max", "1")], &local());
    let batch = batch_of(0, 0, &[r#"{"a":1}"#, r#"{"a":2}"#]);
    assert!(splunk.write(&batch).await.unwrap_err().to_string().contains("restarted"));
    assert_eq!(splunk.write(&batch).await, Ok(vec![]));
    let requests = requests.lock().unwrap();
    assert_eq!((&requests[1].1, &requests[2].1), (&requests[3].1, &requests[4].1));
    assert_eq!(requests[5].1, r#"{"acks":[0,1]}"#);
    assert_eq!(requests[5].0["cookie"], "server=1");
}

#[tokio::test]
async fn splunk_accepts_events_with_a_warning_and_a_wrong_index_loses_none() {
    let mut responses = vec![
        (200, json!({ "acks": { "0": true } })),
        (200, json!({ "code": 24, "ackId": 0 })),
        (400, json!({ "code": 7, "text": "Incorrect index", "invalid-event-number": 0 })),
        (400, json!({ "code": 11 })),
    ];
    let (url, _) =
        mock(move |_, _| responses.pop().map(|(status, body)| (status, body.to_string())).unwrap()).await;
    let mut splunk = open(splunk::open, &url, &[("secret.token", "hunter2")], &local());
    let batch = batch_of(0, 0, &[r#"{"a":1}"#]);
    assert!(splunk.write(&batch).await.unwrap_err().to_string().contains("Incorrect index"));
    assert_eq!(splunk.write(&batch).await, Ok(vec![]));
}

#[tokio::test]
async fn a_webhook_skips_stores_or_rejects_tombstones() {
    let (url, requests) = mock(|_, _| (200, String::new())).await;
    let batch = batch(0, vec![record(0, 0, Some("k"), None)]);
    for (choice, rejected, sent) in [("skip", 0, 0), ("reject", 1, 0), ("store", 0, 1)] {
        let mut webhook =
            open(http::open, &url, &[("tombstones", choice), ("metadata.field", "m")], &local());
        assert_eq!(webhook.write(&batch).await.unwrap().len(), rejected);
        assert_eq!(requests.lock().unwrap().len(), sent);
    }
    assert!(requests.lock().unwrap()[0].1.contains(r#""key":"k","tombstone":true"#));
}

#[tokio::test]
async fn a_late_or_second_response_does_not_confirm_the_next_request() {
    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let next_request = async || {
        let mut socket = listener.accept().await.unwrap().0;
        while socket.read_u8().await.unwrap() != b']' {}
        socket
    };
    let server = async {
        let mut first = next_request().await;
        first.write_all(OK.repeat(2).as_bytes()).await.unwrap();
        let mut unconfirmed = next_request().await;
        let mut repeated = next_request().await;
        drop(unconfirmed.write_all(OK.as_bytes()).await);
        repeated.write_all(OK.replace("200 OK", "503 Busy").as_bytes()).await.unwrap();
        (first, repeated)
    };
    let client = async {
        let mut webhook = open(http::open, &url, &[("request.timeout.ms", "2000")], &local());
        assert_eq!(webhook.write(&batch_of(0, 0, &["{}"])).await, Ok(vec![]));
        for expected in ["did not respond", "HTTP 503"] {
            let failure = webhook.write(&batch_of(1, 1, &["{}"])).await.unwrap_err();
            assert!(failure.to_string().contains(expected), "{failure}");
        }
    };
    tokio::join!(server, client);
}

#[tokio::test]
async fn a_secret_query_is_sent_and_appears_in_no_error() {
    let (url, _) = mock(|target, _| (401, format!("denied:\u{202e}{target}"))).await;
    let mut webhook =
        open(http::open, &format!("{url}/in?v=1"), &[("secret.query", "sig=s3cret\n")], &local());
    let error = webhook.write(&batch_of(0, 0, &["{}"])).await.unwrap_err().to_string();
    assert!(error.contains("denied: /in?v=1&sig=[hidden]"), "{error}");
}

#[tokio::test]
async fn a_secret_path_stays_below_the_url_and_appears_in_no_error() {
    let (url, _) = mock(|target, _| (401, format!("denied: {target}"))).await;
    let url = format!("{url}/in?v=1");
    let mut webhook = open(http::open, &url, &[("secret.path", "/T1/s3cret\n")], &local());
    let error = webhook.write(&batch_of(0, 0, &["{}"])).await.unwrap_err().to_string();
    assert!(error.contains("denied: /in/[hidden]?v=1"), "{error}");
    for path in ["../s3cret", "%2e%2e/s3cret", "a?s3cret", "a#s3cret", "a s3cret"] {
        let mut options = Options::new([("secret.path", path)]);
        let error = http::open(&url, &mut options, &local()).err().unwrap().to_string();
        assert!(error.contains("secret.path") && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn an_empty_post_has_a_length() {
    let (url, requests) = mock(|_, _| (400, r#"{"code":5}"#.into())).await;
    open(splunk::open, &url, &[("secret.token", "t"), ("acks", "false")], &local()).test().await.unwrap();
    assert_eq!(requests.lock().unwrap()[0].0["content-length"], "0");
}

#[tokio::test]
async fn a_webhook_can_get_xml() {
    let (url, requests) = mock(|_, _| (200, String::new())).await;
    let settings = [
        ("protocol", "lines"),
        ("format", "raw"),
        ("content.type", "application/xml"),
        ("body.prefix", "<all>"),
        ("body.suffix", "</all>"),
    ];
    assert_eq!(
        open(http::open, &url, &settings, &local()).write(&batch_of(0, 0, &["<a/>", "<b/>"])).await,
        Ok(vec![])
    );
    let (head, body) = requests.lock().unwrap().pop().unwrap();
    assert_eq!(head["content-type"], "application/xml");
    assert_eq!(body, "<all><a/>\n<b/></all>");
}

#[tokio::test]
async fn what_arrives_does_not_depend_on_where_batches_end() {
    let values = ["[0]", "[1]", "[2]", r#""bad""#, "[4]", "{", "[6]", r#""bad""#, "[8]"];
    let (url, requests) = mock(|_, body| {
        if body.contains("bad") {
            (400, r#"{"code":99,"invalid-event-number":99}"#.into())
        } else {
            (200, r#"{"code":0}"#.into())
        }
    })
    .await;
    let of_splunk = [("secret.token", "hunter2"), ("acks", "false")];
    for (stops, expected, rejected) in [(false, "012468", &[3, 5, 7][..]), (true, "012", &[3])] {
        for size in 1..=values.len() {
            for mut destination in [
                open(http::open, &url, &[("protocol", "lines")], &local()),
                open(splunk::open, &url, &of_splunk, &local()),
            ] {
                let mut found = Vec::new();
                for (number, chunk) in values.chunks(size).enumerate() {
                    let mut batch = batch_of(number as u64, (number * size) as i64, chunk);
                    batch.stops_at_rejection = stops;
                    if !stops || found.is_empty() {
                        found.extend(
                            destination
                                .write(&batch)
                                .await
                                .unwrap()
                                .iter()
                                .map(|it| number * size + it.index),
                        );
                    }
                }
                let bodies: String = requests
                    .lock()
                    .unwrap()
                    .drain(..)
                    .map(|it| it.1)
                    .filter(|it| !it.contains("bad"))
                    .collect();
                assert_eq!(bodies.split('[').skip(1).map(|it| &it[..1]).collect::<String>(), expected);
                assert_eq!(found, rejected);
            }
        }
    }
}

#[tokio::test]
async fn retries_of_a_record_do_not_repeat_its_earlier_rows() {
    let (url, requests) = mock(|_, body| (if body.contains("bad") { 400 } else { 200 }, String::new())).await;
    let mut webhook = open(http::open, &url, &[("protocol", "single")], &local());
    for number in 0..3 {
        let batch = stopping(expanded(number, &["{}", r#"{"bad":1}"#, "{}"]));
        assert_eq!(indexes(&webhook.write(&batch).await.unwrap()), [1]);
    }
    let requests = requests.lock().unwrap();
    assert_eq!(requests.iter().filter(|(_, body)| body == "{}").count(), 1);
    assert_ne!(requests[0].0["idempotency-key"], requests[1].0["idempotency-key"]);
}

#[tokio::test]
async fn a_preview_finds_all_records_that_cannot_be_sent() {
    let (url, requests) = mock(|_, _| (200, String::new())).await;
    let large = json!({ "a": "x".repeat(1024) }).to_string();
    let settings = [("secret.token", "t"), ("request.bytes.max", "1024")];
    for kind in [http::open, splunk::open] {
        let forecast = open(kind, &url, &settings, &local())
            .preview(&stopping(batch_of(0, 0, &["{", "{}", &large])))
            .await;
        assert_eq!(indexes(&forecast.unwrap().rejections), [0, 2]);
    }
    assert!(requests.lock().unwrap().is_empty());
}
