//! The protocols, limits and time-outs of a listener.

use std::sync::atomic::{AtomicUsize, Ordering};

use host::Mutex;
use http_body_util::BodyExt;

use super::*;

#[test]
fn both_versions_carry_bodies_larger_than_the_buffers() {
    let fixture = Fixture::with_http2();
    let body: Bytes = (0..1_500_000_u32).map(|at| (at % 251) as u8).collect();
    for (versions, version) in [(Versions::Http1, Version::HTTP_11), (Versions::Http2, Version::HTTP_2)] {
        let request = Request::post("http://server/echo").body(Full::new(body.clone())).unwrap();
        let response = fixture.fetch(&fixture.client(versions, None), request).unwrap();
        assert_eq!(response.version(), version);
        assert!(*response.body() == body);
    }
}

#[test]
fn http2_is_served_only_if_it_is_enabled() {
    for (has_http2, version) in [(false, Version::HTTP_11), (true, Version::HTTP_2)] {
        let (fixture, trust) = start_with_tls(true, has_http2);
        let response = fixture.get(&fixture.client(Versions::Negotiated, trust), "https://server:80/tls");
        assert_eq!(response.unwrap().version(), version);
        let by_prior_knowledge = fixture.get(&fixture.client(Versions::Http2, None), "http://server/tls");
        assert_eq!(by_prior_knowledge.is_ok(), has_http2);
    }
}

#[test]
fn http2_requests_get_the_host_of_their_url_and_one_cookie_header() {
    let fixture = Fixture::with_http2();
    let mut request = request("http://server:80/headers");
    for (name, value) in [("host", "localhost"), ("cookie", "a=1"), ("cookie", "b=2")] {
        request.headers_mut().append(name, value.parse().unwrap());
    }
    let response = fixture.fetch(&fixture.client(Versions::Http2, None), request).unwrap();
    assert_eq!(response.body(), r#""server:80" ["a=1; b=2"]"#);
}

#[test]
fn plaintext_is_accepted_only_if_tls_is_optional() {
    for is_optional in [false, true] {
        let (fixture, trust) = start_with_tls(is_optional, false);
        let client = fixture.client(Versions::Http1, trust);
        assert_eq!(fixture.get(&client, "https://server:80/tls").unwrap().body(), "true");
        let plain = fixture.get(&client, "http://server/tls").ok().map(Response::into_body);
        assert_eq!(plain, is_optional.then(|| Bytes::from("false")));
    }
}

#[test]
fn a_renewed_certificate_applies_to_the_next_connection() {
    let (renewed, trust) = certificate();
    let current = Arc::new(Mutex::new(certificate().0));
    let source = Arc::clone(&current);
    let tls = Tls { config: Box::new(move || Some(source.lock().clone())), is_optional: false };
    let fixture = Fixture::start(ListenerOptions { tls: Some(tls), has_http2: false });
    let client = fixture.client(Versions::Http1, Some(trust));
    let error = fixture.get(&client, "https://server:80/tls").unwrap_err().to_string();
    assert!(error.starts_with("invalid peer certificate"), "{error}");
    *current.lock() = renewed;
    assert!(fixture.get(&client, "https://server:80/tls").is_ok());
}

#[test]
fn silent_clients_delay_no_handshake_and_are_disconnected() {
    let (fixture, trust) = start_with_tls(false, false);
    let mut silent: Vec<Stream> = (0..100).map(|_| fixture.connect()).collect();
    let start = fixture.world.now();
    assert!(fixture.get(&fixture.client(Versions::Http1, trust), "https://server:80/tls").is_ok());
    assert!(fixture.world.now() - start < Duration::from_secs(1));
    let (mut half, _write) = silent.pop().unwrap().split();
    assert!(fixture.run(async move { read(&mut half).await }).is_empty());
    assert!((29..=30).contains(&(fixture.world.now() - start).as_secs()));
}

#[test]
fn a_connection_with_half_a_header_is_closed() {
    for (is_first, sent) in [(true, ""), (true, "P"), (false, "GET /tls HTTP/1.1\r\nHost: ser")] {
        let fixture = Fixture::with_http2();
        let (mut from, mut to) = fixture.connect().split();
        let (mut from, _open) = fixture.run(async move {
            if !is_first {
                write(&mut to, "HEAD /tls HTTP/1.1\r\nHost: server\r\n\r\n").await;
                let mut response = Vec::new();
                while !response.ends_with(b"\r\n\r\n") {
                    response.extend_from_slice(read(&mut from).await.as_ref());
                }
            }
            write(&mut to, sent).await;
            (from, to)
        });
        fixture.world.run_for(Duration::from_secs(890));
        let start = fixture.world.now();
        assert!(fixture.run(async move { read(&mut from).await }).is_empty());
        assert!((9..=10).contains(&(fixture.world.now() - start).as_secs()));
    }
}

#[test]
fn a_connection_above_the_limit_of_its_address_is_closed() {
    let fixture = Fixture::with_http2();
    let mut open: Vec<Stream> = (0..256).map(|_| fixture.connect()).collect();
    let client = fixture.client(Versions::Http1, None);
    assert!(fixture.get(&client, "http://server/tls").is_err());
    open.pop();
    fixture.world.run_for(Duration::from_secs(1));
    assert!(fixture.get(&client, "http://server/tls").is_ok());
}

#[test]
fn an_http2_connection_runs_at_most_100_requests() {
    let fixture = Fixture::with_http2();
    let started = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&started);
    let hang = move || {
        count.fetch_add(1, Ordering::SeqCst);
        std::future::pending::<()>()
    };
    fixture.mounts.mount(Router::new().route("/hang", get(hang)));
    let client = fixture.client(Versions::Http2, None);
    fixture.get(&client, "http://server/tls").unwrap();
    for _ in 0..150 {
        let client = client.clone();
        fixture.host.spawn("request", async move { client.send(request("http://server/hang")).await });
    }
    fixture.world.run_for(Duration::from_secs(5));
    assert_eq!(started.load(Ordering::SeqCst), 100);
}

#[test]
fn an_http2_client_may_read_slowly_but_not_stop() {
    for (pause_seconds, is_complete) in [(50, true), (70, false)] {
        let fixture = Fixture::with_http2();
        let client = fixture.client(Versions::Http2, None);
        let clock = fixture.host.clock().clone();
        let is_read = fixture.run(async move {
            let mut body = client.send(request("http://server/large")).await.unwrap().into_body();
            clock.sleep(Duration::from_secs(pause_seconds)).await;
            while let Some(frame) = body.frame().await {
                if frame.is_err() {
                    return false;
                }
                clock.sleep(Duration::from_millis(200)).await;
            }
            true
        });
        assert_eq!(is_read, is_complete, "after {pause_seconds} s");
    }
}

#[test]
fn routes_can_be_mounted_on_open_connections() {
    let fixture = Fixture::with_http2();
    let client = fixture.client(Versions::Http1, None);
    assert_eq!(fixture.get(&client, "http://server/page").unwrap().status(), StatusCode::NOT_FOUND);
    fixture.mounts.mount(Router::new().fallback(|| async { "console" }));
    fixture.mounts.mount(Router::new().route("/later", get(|| async { "later" })));
    for (path, text) in [("page", "console"), ("later", "later"), ("tls", "false")] {
        assert_eq!(fixture.get(&client, &format!("http://server/{path}")).unwrap().body(), text);
    }
}

#[test]
fn a_panic_of_a_handler_ends_only_its_request() {
    async fn fail() {
        panic!("a bug")
    }
    let fixture = Fixture::with_http2();
    fixture.server.expect_panics();
    fixture.mounts.mount(Router::new().route("/panic", get(fail)));
    for versions in [Versions::Http1, Versions::Http2] {
        let client = fixture.client(versions, None);
        assert!(fixture.get(&client, "http://server/panic").is_err());
        assert!(fixture.get(&client, "http://server/tls").is_ok());
    }
}

#[test]
fn a_stopped_listener_finishes_running_requests_and_closes_its_connections() {
    let fixture = Fixture::with_http2();
    let clock = fixture.server.host().clock().clone();
    let slow = move || async move { clock.sleep(Duration::from_secs(5)).await };
    fixture.mounts.mount(Router::new().route("/slow", get(slow)));
    let client = fixture.client(Versions::Http1, None);
    let first = client.clone();
    let running =
        fixture.host.spawn("request", async move { first.send(request("http://server/slow")).await });
    fixture.world.run_for(Duration::from_secs(1));
    fixture.serving.abort();
    assert!(fixture.run(running).unwrap().is_ok());
    assert!(fixture.get(&client, "http://server/tls").is_err());
}
