//! Requests to external services, such as identity providers. They are rare and differ in their trusted certificates,
//! so each uses a new connection. They ignore the proxy variables.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Host;
use http_body_util::Full;
use hyper::header::{ACCEPT, HOST, HeaderValue};
use hyper::{Request, StatusCode};
use security::TextFetcher;
use web::{Client, ClientOptions};
use wire::client::ClientSecurity;

use crate::kubernetes::{Api, ApiError};

/// The keys that sign the tokens of service accounts.
const KUBERNETES_KEYS_URL: &str = "https://kubernetes.default.svc/openid/v1/jwks";
/// Expected responses, such as a Kubernetes object or a key set, have a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
const FETCH_LIMIT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExternalError {
    #[error(transparent)]
    Header(#[from] hyper::header::InvalidHeaderValue),
    #[error("{server} does not answer: {error}")]
    NoResponse { server: String, error: web::FetchError },
    #[error("invalid URL: {0}")]
    Url(hyper::http::Error),
    #[error("the server returned {0}")]
    Status(StatusCode),
    #[error("the URL has no host")]
    NoHost,
    #[error("no trusted certificates are available for https")]
    NoTrust,
    #[error("the URL must begin with https://, http:// or file://")]
    Scheme,
    #[error("the request timed out")]
    TimedOut,
}

/// Sends a request with an absolute URL. The caller must apply a time-out.
pub(crate) async fn exchange(
    host: &Host,
    tls: Option<Arc<rustls::ClientConfig>>,
    request: Request<Bytes>,
) -> Result<(StatusCode, Bytes), ExternalError> {
    let url = request.uri();
    let port = url.port_u16().unwrap_or(if web::is_tls(url) { 443 } else { 80 });
    let server = format!("{}:{port}", url.host().unwrap_or_default().trim_matches(['[', ']']));
    let client = Client::new(host, ClientOptions { tls, ..ClientOptions::default() });
    // Boxed to keep the callers' futures small.
    let response = Box::pin(client.fetch(request.map(Full::new), RESPONSE_BYTES_MAX)).await;
    let response = response.map_err(|error| ExternalError::NoResponse { server, error })?;
    Ok((response.status(), response.into_body()))
}

/// Fetches URLs from the configuration, such as that of the token signing keys.
pub(crate) fn fetcher(host: &Host) -> TextFetcher {
    let host = host.clone();
    TextFetcher(Arc::new(move |url, security| {
        let host = host.clone();
        Box::pin(async move {
            match url.as_str() {
                KUBERNETES_KEYS_URL => kubernetes_keys(&host).await.map_err(|why| why.to_string()),
                _ => fetch(&host, &url, security.as_ref()).await.map_err(|why| why.to_string()),
            }
        })
    }))
}

/// The API shows these keys only to a service account, and has a private authority.
async fn kubernetes_keys(host: &Host) -> Result<String, ApiError> {
    let api = Api::of_pod(host, false)?;
    // Cancellation is safe: the request only reads.
    let keys = host.clock().timeout(FETCH_LIMIT, api.get("/openid/v1/jwks")).await;
    Ok(keys.map_err(|_| ApiError::TimedOut { seconds: FETCH_LIMIT.as_secs() })??.to_string())
}

pub(crate) fn console_client(host: &Host) -> console::HttpClient {
    let host = host.clone();
    Box::new(move |request, security| {
        let host = host.clone();
        Box::pin(async move { send(&host, request, security.as_ref()).await.map_err(|why| why.to_string()) })
    })
}

async fn fetch(host: &Host, url: &str, security: Option<&ClientSecurity>) -> Result<String, ExternalError> {
    let request = Request::get(url).header(ACCEPT, "application/json").body(Bytes::new());
    let (status, body) = send(host, request.map_err(ExternalError::Url)?, security).await?;
    if !status.is_success() {
        return Err(ExternalError::Status(status));
    }
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Sends a request with an absolute URL. It does not follow redirects.
async fn send(
    host: &Host,
    mut request: Request<Bytes>,
    security: Option<&ClientSecurity>,
) -> Result<(StatusCode, Bytes), ExternalError> {
    let authority = request.uri().authority().ok_or(ExternalError::NoHost)?;
    let authority = HeaderValue::from_str(authority.as_str())?;
    request.headers_mut().insert(HOST, authority);
    let tls = match request.uri().scheme_str() {
        Some("https") => Some(security.and_then(ClientSecurity::tls).ok_or(ExternalError::NoTrust)?),
        Some("http") => None,
        _ => return Err(ExternalError::Scheme),
    };
    let response = host.clock().timeout(FETCH_LIMIT, exchange(host, tls, request)).await;
    response.unwrap_or_else(|_| Err(ExternalError::TimedOut))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, clippy::disallowed_types)]
    use std::collections::BTreeMap;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A certificate for localhost, its key, and the certificate of its authority.
    fn certificate() -> (Arc<rustls::ServerConfig>, String) {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let authority = params.self_signed(&key).expect("signed").pem();
        let own_key = KeyPair::generate().expect("a key");
        let own = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        let own = own.signed_by(&own_key, &Issuer::new(params, key)).expect("signed");
        let key = rustls::pki_types::PrivateKeyDer::try_from(own_key.serialize_der()).expect("its key");
        let config =
            rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_no_client_auth();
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
                let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
                tls.write_all(response).await.expect("written");
                tls.flush().await.expect("written");
            }
        });
        let jaas = format!("m required ssl.truststore.location=\"{}\";", path.display());
        for (jaas, is_trusted) in [("m required;".to_owned(), false), (jaas, true)] {
            let settings = BTreeMap::from([("oauthbearer.sasl.jaas.config".to_owned(), jaas)]);
            // The machine may have no trusted root certificates.
            let access = wire::provider_access(&settings, &url).unwrap_or_default();
            assert_eq!(fetch(&host::real::host(), &url, access.as_ref()).await.is_ok(), is_trusted);
        }
        server.abort();
    }

    #[tokio::test]
    async fn a_text_is_fetched_and_an_error_status_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let responses = [
            "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}",
            "HTTP/1.1 404 No\r\ncontent-length: 0\r\n\r\n",
        ];
        let server = tokio::spawn(async move {
            for response in responses {
                let (mut tcp, _) = listener.accept().await.expect("a client");
                let mut request = vec![0; 4096];
                let length = tcp.read(&mut request).await.expect("a request");
                assert!(request[..length].starts_with(b"GET /keys?a=b HTTP/1.1\r\n"));
                tcp.write_all(response.as_bytes()).await.expect("written");
            }
        });
        let url = format!("http://127.0.0.1:{port}/keys?a=b");
        assert_eq!(fetch(&host::real::host(), &url, None).await.expect("found"), "{}");
        assert!(
            fetch(&host::real::host(), &url, None).await.is_err_and(|why| why.to_string().contains("404"))
        );
        server.await.expect("it ended");
        assert!(fetch(&host::real::host(), "ftp://x/", None).await.is_err());
    }
}
