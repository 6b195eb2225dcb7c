//! The settings that all HTTP destinations share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use delivery::destination::{Context, Destination, Failure};
use delivery::destinations::{clickhouse, http, opensearch, splunk};
use delivery::options::Options;
use hyper::StatusCode;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::sinks::{Requests, local, mock, open};
use crate::support::{batch_of, context};

async fn serve(router: axum::Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

/// Issues `token-1`, `token-2` and so on.
async fn issuer(seconds: u32) -> (String, Requests) {
    let mut count = 0;
    mock(move |_, _| {
        count += 1;
        (200, json!({ "access_token": format!("token-{count}"), "expires_in": seconds }).to_string())
    })
    .await
}

fn oauth(url: &str) -> Vec<(&str, &str)> {
    vec![("oauth.url", url), ("oauth.client.id", "a:b"), ("secret.oauth.client.secret", "s3 cret\n")]
}

fn each_kind(url: &str, settings: &[(&str, &str)], context: &Context) -> [Box<dyn Destination>; 4] {
    [
        open(http::open, url, settings, context),
        open(splunk::open, url, settings, context),
        open(opensearch::open, url, settings, context),
        open(clickhouse::open, url, &[settings, &[("table", "t")]].concat(), context),
    ]
}

#[tokio::test]
async fn all_destinations_of_a_task_share_one_token_and_hide_it() {
    let (token_url, issued) = issuer(3600).await;
    let (url, requests) = mock(|_, _| (503, "no token-1".into())).await;
    let mut settings = oauth(&token_url);
    settings.extend([
        ("oauth.scope", "a b"),
        ("oauth.parameters", r#"{"audience":"x"}"#),
        ("headers", r#"{"User-Agent":"me"}"#),
    ]);
    for mut destination in each_kind(&url, &settings, &local()) {
        let failure = destination.write(&batch_of(0, 0, &["{}"])).await.unwrap_err();
        assert!(failure.to_string().contains("no [hidden]"), "{failure}");
        let (head, _) = requests.lock().unwrap().pop().unwrap();
        assert_eq!(head["authorization"], "Bearer token-1");
        assert_eq!(head["user-agent"], "me");
    }
    let issued = issued.lock().unwrap();
    assert_eq!(issued.len(), 1);
    assert_eq!(issued[0].0["authorization"], "Basic YSUzQWI6czMrY3JldA==");
    assert_eq!(issued[0].1, "grant_type=client_credentials&scope=a+b&audience=x");
}

#[tokio::test]
async fn an_expired_or_revoked_token_is_replaced() {
    for (seconds, mut statuses, expected) in [(0, vec![], &[1, 2][..]), (3600, vec![401], &[1, 2, 2])] {
        let (token_url, _) = issuer(seconds).await;
        let (url, requests) = mock(move |_, _| (statuses.pop().unwrap_or(200), String::new())).await;
        let mut webhook = open(http::open, &url, &oauth(&token_url), &local());
        for number in 0..2 {
            assert_eq!(webhook.write(&batch_of(number, 0, &["{}"])).await, Ok(vec![]));
        }
        let sent: Vec<_> =
            requests.lock().unwrap().iter().map(|(head, _)| head["authorization"].clone()).collect();
        assert_eq!(sent, expected.iter().map(|it| format!("Bearer token-{it}")).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn the_token_endpoint_must_be_allowed_and_its_errors_reject_no_record() {
    let (token_url, _) = mock(|_, form| (400, json!({ "error_description": form }).to_string())).await;
    let (url, requests) = mock(|_, _| (200, String::new())).await;
    let settings = [oauth(&token_url), vec![("oauth.client.auth", "body")]].concat();
    let error = http::open(&url, &mut Options::new(settings.clone()), &context(&[&url])).err().unwrap();
    assert!(error.to_string().starts_with("oauth.url: the destination"), "{error}");
    let failure = open(http::open, &url, &settings, &local()).write(&batch_of(0, 0, &["{}"])).await;
    assert!(
        matches!(&failure, Err(Failure::Refused(why)) if why.contains("client_secret=[hidden]")),
        "{failure:?}"
    );
    assert!(requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn no_table_sends_a_request_while_retry_after_lasts() {
    let cases = [
        ("20", 20),
        ("Mon, 06 May 2024 07:10:09 GMT", 120),
        ("99999999999999999999", 3600),
        ("-1", 0),
        ("soon", 0),
    ];
    for (text, seconds) in cases {
        let count = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&count);
        let url = serve(axum::Router::new().fallback(move |_: String| {
            seen.fetch_add(1, Ordering::Relaxed);
            let headers = [("retry-after", text), ("date", "Mon, 06 May 2024 07:08:09 GMT")];
            std::future::ready((StatusCode::TOO_MANY_REQUESTS, headers))
        }))
        .await;
        let mut waits = Vec::new();
        for mut destination in each_kind(&url, &[("secret.token", "hunter2")], &local()) {
            let failure = destination.write(&batch_of(0, 0, &["{}"])).await.unwrap_err();
            waits.push(if let Failure::Throttled(_, wait) = failure { wait } else { Duration::ZERO });
        }
        assert_eq!(waits[0].as_secs(), seconds, "{text}");
        assert_eq!(count.load(Ordering::Relaxed), if seconds == 0 { 4 } else { 1 }, "{text}");
    }
}

#[tokio::test]
async fn a_server_with_a_private_authority_needs_its_certificate() {
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap());
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let config =
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("TLS 1.3 is supported")
            .with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut connections = Vec::new();
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(socket).await.map(BufReader::new) else { continue };
            stream.read_line(&mut String::new()).await.unwrap();
            stream
                .write_all(b"HTTP/1.1 503 Busy\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
                .await
                .unwrap();
            connections.push(stream);
        }
    });
    let context = local();
    for (pem, expected) in [(own.cert.pem(), "HTTP 503"), (other.cert.pem(), "certificate")] {
        for mut destination in each_kind(&url, &[("secret.token", "hunter2"), ("ssl.ca.pem", &pem)], &context)
        {
            let failure = destination.test().await.unwrap_err();
            assert!(failure.to_string().contains(expected), "{failure}");
        }
    }
}

#[tokio::test]
async fn a_webhook_uses_the_chosen_method() {
    let url = serve(axum::Router::new().route("/", axum::routing::put(|_: String| async {}))).await;
    let batch = batch_of(0, 0, &["{}"]);
    assert!(open(http::open, &url, &[], &local()).write(&batch).await.is_err());
    assert_eq!(open(http::open, &url, &[("method", "put")], &local()).write(&batch).await, Ok(vec![]));
}
