//! The pool, the proxies and the errors of a client.

use host::Mutex;

use super::*;

/// Forwards the connections to `relay:3128` to the server. Returns the first bytes of each.
fn start_relay(fixture: &Fixture) -> Arc<Mutex<Vec<String>>> {
    let host = fixture.world.node("relay").host();
    let heads = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&heads);
    host.clone().spawn("relay", async move {
        let mut listener = host.net().listen("relay:3128").await.unwrap();
        loop {
            let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.split();
            let (from_server, mut to_server) = host.net().connect("server:80").await.unwrap().split();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.extend_from_slice(&read(&mut from_client).await);
            }
            recorded.lock().push(String::from_utf8_lossy(&head).into_owned());
            if head.starts_with(b"CONNECT") {
                write(&mut to_client, "HTTP/1.1 200 OK\r\n\r\n").await;
            } else {
                write(&mut to_server, head).await;
            }
            host.spawn("up", copy(from_client, to_server));
            host.spawn("down", copy(from_server, to_client));
        }
    });
    fixture.world.run_for(Duration::from_secs(1));
    heads
}

async fn copy(mut from: ReadHalf, mut to: WriteHalf) {
    loop {
        let bytes = read(&mut from).await;
        if bytes.is_empty() || to.write_chunks(&mut [Chunk::Bytes(bytes)].into()).await.is_err() {
            return;
        }
    }
}

#[test]
fn a_connection_is_reused_until_it_has_been_idle_too_long() {
    let fixture = Fixture::with_http2();
    let connections = start_relay(&fixture);
    let client = fixture.client(Versions::Http1, None);
    for (idle_seconds, count) in [(0, 1), (14, 1), (14, 1), (16, 2)] {
        fixture.world.run_for(Duration::from_secs(idle_seconds));
        fixture.get(&client, "http://relay:3128/tls").unwrap();
        assert_eq!(connections.lock().len(), count);
    }
}

#[test]
fn the_default_options_use_a_connection_for_each_request() {
    let fixture = Fixture::with_http2();
    let connections = start_relay(&fixture);
    let client = Client::new(&fixture.host, ClientOptions::default());
    for count in 1..=2 {
        fixture.get(&client, "http://relay:3128/tls").unwrap();
        assert_eq!(connections.lock().len(), count);
    }
}

#[test]
fn a_proxy_forwards_plain_requests_and_tunnels_tls() {
    let (fixture, tls) = start_with_tls(true, true);
    let heads = start_relay(&fixture);
    let proxies =
        Proxies::new(|name| ["HTTP_PROXY", "HTTPS_PROXY"].contains(&name).then_some("u:p@relay:3128"));
    let client = Client::new(&fixture.host, ClientOptions { tls, proxies, ..pooled() });
    assert_eq!(fixture.get(&client, "http://server/tls").unwrap().body(), "false");
    assert_eq!(fixture.get(&client, "https://server/tls").unwrap().body(), "true");
    let heads = heads.lock();
    assert!(heads[0].starts_with("GET http://server/tls ") && heads[1].starts_with("CONNECT server:443 "));
    assert!(heads.iter().all(|head| head.contains("Basic dTpw")), "{heads:?}");
}

#[test]
fn errors_name_their_cause() {
    let fixture = Fixture::with_http2();
    let client = fixture.client(Versions::Http1, None);
    for (url, text) in [
        ("http://server:81/", "connection refused"),
        ("https://server/", "no trusted certificates are available for https"),
        ("ftp://server/", "the URL must begin with https:// or http://"),
    ] {
        let Err(FetchError::Send(error)) = fixture.get(&client, url) else { panic!("{url}") };
        assert!(error.is_connect());
        assert_eq!(error.to_string(), text);
    }
    let large = fixture.run(async move { client.fetch(request("http://server/large"), 1000).await });
    assert!(matches!(large, Err(FetchError::TooLarge)));
}
