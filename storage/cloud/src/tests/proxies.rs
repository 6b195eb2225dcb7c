//! Requests through a proxy on loopback. Only that proxy knows the host `store.invalid`.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::credentials::behind_tls;
use super::mock::{error, header};
use super::*;

/// `user:p@ss`
const AUTHORIZATION: &str = "Basic dXNlcjpwQHNz";

fn open_through(variable: &str, proxy_port: u16, endpoint: &str, more: &[(&str, &str)]) -> Bucket {
    let proxy = format!("http://user:p%40ss@127.0.0.1:{proxy_port}");
    let settings = StoreSettings { endpoint: endpoint.to_owned(), ..settings("s3://logs", 0) };
    open_in(&settings, &[&KEYS[..], &[(variable, proxy.as_str())], more].concat()).unwrap()
}

#[tokio::test]
async fn plain_requests_go_to_the_proxy_with_their_whole_url() {
    let proxy = Mock::start(Service::S3).await;
    let bucket = open_through("HTTP_PROXY", proxy.port, "http://store.invalid:9000", &[]);
    check_conditions(&bucket).await;
    for request in &proxy.state().requests {
        assert!(request.uri.to_string().starts_with("http://store.invalid:9000/logs"), "{}", request.uri);
        assert_eq!(header(request, "proxy-authorization"), Some(AUTHORIZATION));
    }
    proxy.intercept(|_| Some(error(407, "")));
    let sentence = failure(bucket.get("a").await);
    assert!(
        sentence.contains("requires authentication") && sentence.contains(" in HTTP_PROXY"),
        "{sentence}"
    );
    assert!(!sentence.contains("user:"), "{sentence}");
}

#[tokio::test]
async fn tls_goes_through_a_tunnel() {
    let (mock, dir) = (Mock::start(Service::S3).await, tempfile::tempdir().unwrap());
    let (url, ca) = behind_tls(&mock, dir.path()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (mut client, mut head) = (listener.accept().await.unwrap().0, String::new());
            while !head.ends_with("\r\n\r\n") {
                head.push(client.read_u8().await.unwrap().into());
            }
            assert!(head.starts_with("CONNECT store.invalid:443 ") && head.contains(AUTHORIZATION), "{head}");
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut server = TcpStream::connect(url.trim_start_matches("https://")).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    check_conditions(&open_through("https_proxy", port, "https://store.invalid", &[("AWS_CA_BUNDLE", &ca)]))
        .await;
    assert!(mock.state().requests.iter().all(|it| header(it, "proxy-authorization").is_none()));
}

#[tokio::test]
async fn a_store_on_this_machine_is_reached_directly() {
    let (mock, proxy) = (Mock::start(Service::S3).await, Mock::start(Service::S3).await);
    check_conditions(&open_through(
        "HTTP_PROXY",
        proxy.port,
        &format!("http://127.0.0.1:{}", mock.port),
        &[],
    ))
    .await;
    assert!(proxy.state().requests.is_empty());
}
