//! An HTTP/1.1 client for external services. Requests are rare, so each uses a new connection.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // External services are not simulated.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, HOST, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use security::TextFetcher;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use wire::BoxFuture;
use wire::client::ClientSecurity;

/// Expected responses, such as a Kubernetes object or a key set, have a few kilobytes.
const ANSWER_BYTES_MAX: usize = 4 << 20;
const FETCH_LIMIT: Duration = Duration::from_secs(10);

/// Sends a request to `host:port`, over TLS if `trust` is given.
pub(super) async fn ask(
    (host, port): (&str, u16),
    trust: Option<Arc<rustls::ClientConfig>>,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), String> {
    let failed = |e: &dyn std::fmt::Display| format!("{host}:{port} does not answer: {e}");
    let tcp = TcpStream::connect((host, port)).await.map_err(|e| failed(&e))?;
    let Some(trust) = trust else { return Box::pin(exchange(tcp, request)).await.map_err(|e| failed(&e)) };
    let name = ServerName::try_from(host.to_owned()).map_err(|e| failed(&e))?;
    let tls = tokio_rustls::TlsConnector::from(trust).connect(name, tcp).await.map_err(|e| failed(&e))?;
    // Boxed to keep the callers' futures small.
    Box::pin(exchange(tls, request)).await.map_err(|e| failed(&e))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), String> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|e| e.to_string())?;
    // The connection ends when its sender is dropped.
    let exchange = async move {
        let answer = sender.send_request(request).await.map_err(|e| e.to_string())?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        Ok((status, body.map_err(|e| e.to_string())?.to_bytes()))
    };
    join(exchange, connection).await.0
}

/// Fetches URLs from the configuration, such as that of the token signing keys.
pub(super) fn fetcher() -> TextFetcher {
    TextFetcher(Arc::new(|url, security| Box::pin(async move { fetch(&url, security.as_ref()).await })))
}

async fn fetch(url: &str, security: Option<&ClientSecurity>) -> Result<String, String> {
    let request = Request::get(url).header(ACCEPT, "application/json").body(Bytes::new());
    let (status, body) = send(request.map_err(|e| format!("invalid URL: {e}"))?, security.cloned()).await?;
    match status.is_success() {
        true => Ok(String::from_utf8_lossy(&body).into_owned()),
        false => Err(format!("the server returned {status}")),
    }
}

/// Sends a request with an absolute URL. It does not follow redirects.
pub(super) fn send(
    mut request: Request<Bytes>,
    security: Option<ClientSecurity>,
) -> BoxFuture<'static, Result<(StatusCode, Bytes), String>> {
    Box::pin(async move {
        let uri = request.uri().clone();
        let authority = uri.authority().ok_or("the URL has no host")?;
        let (trust, port) = match uri.scheme_str() {
            Some("https") => {
                let trust = security.as_ref().and_then(ClientSecurity::tls);
                (Some(trust.ok_or("no trusted certificates are available for https")?), 443)
            }
            Some("http") => (None, 80),
            _ => return Err("the URL must begin with https://, http:// or file://".to_owned()),
        };
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        request
            .headers_mut()
            .insert(HOST, HeaderValue::from_str(authority.as_str()).map_err(|e| e.to_string())?);
        let server = (authority.host().trim_matches(['[', ']']), uri.port_u16().unwrap_or(port));
        let response = tokio::time::timeout(FETCH_LIMIT, ask(server, trust, request.map(Full::new))).await;
        response.unwrap_or_else(|_| Err("the request timed out".to_owned()))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A certificate for localhost, its key, and who has signed it.
    fn certificate() -> (Arc<rustls::ServerConfig>, String) {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let authority = params.self_signed(&key).expect("signed").pem();
        let own_key = KeyPair::generate().expect("a key");
        let own = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let own = own.signed_by(&own_key, &Issuer::new(params, key)).expect("signed");
        let key = rustls::pki_types::PrivateKeyDer::try_from(own_key.serialize_der()).expect("its key");
        let config = rustls::ServerConfig::builder().with_no_client_auth();
        (Arc::new(config.with_single_cert(vec![own.der().clone()], key).expect("they fit")), authority)
    }

    #[tokio::test]
    async fn an_identity_provider_is_trusted_by_the_truststore_of_the_jaas_options() {
        let (config, authority) = certificate();
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("authority.pem");
        std::fs::write(&path, authority).expect("written");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("https://localhost:{}/keys", listener.local_addr().expect("bound").port());
        let server = tokio::spawn(async move {
            let acceptor = tokio_rustls::TlsAcceptor::from(config);
            loop {
                let (tcp, _) = listener.accept().await.expect("a client");
                // A client that does not trust it ends the handshake.
                let Ok(mut tls) = acceptor.accept(tcp).await else { continue };
                assert!(tls.read(&mut [0; 4096]).await.expect("a request") > 0);
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
                tls.write_all(answer).await.expect("answered");
                tls.flush().await.expect("answered");
            }
        });
        let jaas = format!("m required ssl.truststore.location=\"{}\";", path.display());
        for (jaas, is_trusted) in [("m required;".to_owned(), false), (jaas, true)] {
            let settings = BTreeMap::from([("oauthbearer.sasl.jaas.config".to_owned(), jaas)]);
            // The machine may have no trusted root certificates.
            let access = wire::provider_access(&settings, &url).unwrap_or_default();
            assert_eq!(fetch(&url, access.as_ref()).await.is_ok(), is_trusted);
        }
        server.abort();
    }

    #[tokio::test]
    async fn a_text_is_fetched_and_a_refusal_told() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let answers = [
            "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}",
            "HTTP/1.1 404 No\r\ncontent-length: 0\r\n\r\n",
        ];
        let server = tokio::spawn(async move {
            for answer in answers {
                let (mut tcp, _) = listener.accept().await.expect("a client");
                let mut asked = vec![0; 4096];
                let length = tcp.read(&mut asked).await.expect("a request");
                assert!(asked[..length].starts_with(b"GET /keys?a=b HTTP/1.1\r\n"));
                tcp.write_all(answer.as_bytes()).await.expect("answered");
            }
        });
        let url = format!("http://127.0.0.1:{port}/keys?a=b");
        assert_eq!(fetch(&url, None).await.as_deref(), Ok("{}"));
        assert!(fetch(&url, None).await.is_err_and(|why| why.contains("404")));
        server.await.expect("it ended");
        assert!(fetch("ftp://x/", None).await.is_err());
    }
}
