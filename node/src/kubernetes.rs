//! A minimal Kubernetes API client that reads and patches objects with the service account of the pod.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // The files of the account are not simulated.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use host::Host;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use serde_json::Value;
use wire::client::ServiceTrust;

use crate::external;

/// The mount point of the pod's service account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const JSON: &str = "application/json";

#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error(transparent)]
    Trust(#[from] wire::KeyError),
    #[error("{why}")]
    Refused { status: StatusCode, why: String },
    #[error("the Kubernetes API did not answer within {seconds} s")]
    TimedOut { seconds: u64 },
    #[error("not running in a Kubernetes pod: {0} is not set")]
    NoPod(String),
    #[error("KUBERNETES_SERVICE_PORT is not a valid port: {0}")]
    Port(String),
    #[error("{path}: {error}; the pod needs a service account whose token is mounted")]
    NoAccount { path: PathBuf, error: std::io::Error },
    #[error("cannot build a request for {path}: {error}")]
    Request { path: String, error: hyper::http::Error },
    #[error("the Kubernetes API at {0}")]
    Unreachable(external::ExternalError),
}

impl ApiError {
    /// The same request may succeed later: the API is busy, or cannot be reached.
    pub(crate) fn is_temporary(&self) -> bool {
        let busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT, StatusCode::CONFLICT];
        match self {
            ApiError::Refused { status, .. } => status.is_server_error() || busy.contains(status),
            other => matches!(other, ApiError::Unreachable(_) | ApiError::TimedOut { .. }),
        }
    }
}

/// A request to the Kubernetes API has failed.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct KubernetesError(#[from] ApiError);

/// Reads an object from the namespace of this pod. `kind` is a resource of the core API, such as `secrets`.
pub async fn find_object(host: &Host, kind: &str, name: &str) -> Result<Option<Value>, KubernetesError> {
    let api = Api::of_pod(host, false)?;
    Ok(api.find(&api.path_of(kind, name)?).await?)
}

/// The address of the API and the service account.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    host: Host,
    account: PathBuf,
    /// `weir.ssl.weak.certificates.enable`
    takes_weak: bool,
    server: String,
    port: u16,
}

impl Api {
    /// # Errors
    /// Outside of a pod.
    pub(crate) fn of_pod(host: &Host, takes_weak: bool) -> Result<Api, ApiError> {
        let variable = |name: &str| std::env::var(name).map_err(|_| ApiError::NoPod(name.to_owned()));
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let port = port.parse().map_err(|_| ApiError::Port(port))?;
        Ok(Api {
            host: host.clone(),
            account: PathBuf::from(ACCOUNT),
            takes_weak,
            server: variable("KUBERNETES_SERVICE_HOST")?,
            port,
        })
    }

    /// The namespace of the pod.
    pub(crate) fn namespace(&self) -> Result<String, ApiError> {
        self.read("namespace")
    }

    /// Reads the file each time, because tokens are rotated within an hour.
    fn read(&self, file: &str) -> Result<String, ApiError> {
        let path = self.account.join(file);
        let text = std::fs::read_to_string(&path).map_err(|error| ApiError::NoAccount { path, error })?;
        Ok(text.trim().to_owned())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, ApiError> {
        self.send(Method::GET, path, JSON, Bytes::new()).await
    }

    pub(crate) fn path_of(&self, kind: &str, name: &str) -> Result<String, ApiError> {
        Ok(format!("/api/v1/namespaces/{}/{kind}/{name}", self.namespace()?))
    }

    /// None if the object does not exist.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Value>, ApiError> {
        match self.get(path).await {
            Err(ApiError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<Value, ApiError> {
        self.send(Method::DELETE, path, JSON, Bytes::new()).await
    }

    /// A server-side apply, which makes Weir an owner of the fields of `object`.
    pub(crate) async fn apply(&self, path: &str, object: &Value) -> Result<Value, ApiError> {
        let (path, body) = (format!("{path}?fieldManager=weir"), Bytes::from(object.to_string()));
        self.send(Method::PATCH, &path, "application/apply-patch+yaml", body).await
    }

    /// Applies a JSON merge patch (RFC 7386) and returns the object.
    pub(crate) async fn merge(&self, path: &str, patch: &Value) -> Result<Value, ApiError> {
        self.send(Method::PATCH, path, "application/merge-patch+json", Bytes::from(patch.to_string())).await
    }

    async fn send(&self, method: Method, path: &str, format: &str, body: Bytes) -> Result<Value, ApiError> {
        let server =
            if self.server.contains(':') { format!("[{}]", self.server) } else { self.server.clone() };
        let request = Request::builder()
            .method(method)
            .uri(format!("https://{server}:{}{path}", self.port))
            .header(HOST, server)
            .header(ACCEPT, "application/json, */*")
            .header(CONTENT_TYPE, format)
            .header(AUTHORIZATION, format!("Bearer {}", self.read("token")?))
            .body(body)
            .map_err(|error| ApiError::Request { path: path.to_owned(), error })?;
        let response = external::exchange(&self.host, Some(self.trusted()?), request).await;
        let (status, body) = response.map_err(ApiError::Unreachable)?;
        let value: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status.is_success() {
            return Ok(value);
        }
        let why = value["message"].as_str().map_or_else(|| format!("{path}: {status}"), str::to_owned);
        Err(ApiError::Refused { status, why })
    }

    fn trusted(&self) -> Result<Arc<rustls::ClientConfig>, ApiError> {
        let path = self.account.join("ca.crt");
        ServiceTrust { file: Some(&path.to_string_lossy()), with_system: false, takes_weak: self.takes_weak }
            .client_config()
            .map_err(ApiError::from)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::path::Path;

    use host::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    fn at(account: &Path, port: u16) -> Api {
        Api {
            host: host::real::host(),
            account: account.to_owned(),
            takes_weak: false,
            server: "127.0.0.1".to_owned(),
            port,
        }
    }

    /// An API that returns the given responses in turn, and records its requests.
    pub(crate) struct FakeApi {
        pub(crate) api: Api,
        pub(crate) requests: Arc<Mutex<Vec<String>>>,
        _account: tempfile::TempDir,
    }

    pub(crate) async fn fake_api(responses: Vec<(u16, Value)>) -> FakeApi {
        let key = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).expect("a certificate");
        let account = tempfile::tempdir().expect("a directory");
        let files =
            [("ca.crt", key.cert.pem()), ("token", "secret\n".to_owned()), ("namespace", "ns".to_owned())];
        files
            .iter()
            .for_each(|(name, text)| std::fs::write(account.path().join(name), text).expect("written"));
        let private =
            rustls::pki_types::PrivateKeyDer::try_from(key.signing_key.serialize_der()).expect("a key");
        let config =
            rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS 1.3 is supported")
                .with_no_client_auth();
        let config = config.with_single_cert(vec![key.cert.der().clone()], private).expect("a server");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        tokio::spawn(async move {
            for (status, response) in responses {
                let (tcp, _) = listener.accept().await.expect("a client");
                let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.clone()));
                let mut tls = acceptor.accept(tcp).await.expect("a handshake");
                let mut text = vec![0; 65536];
                let mut length = tls.read(&mut text).await.expect("a request");
                let is_patch = text.starts_with(b"PATCH");
                while is_patch && !text[..length].ends_with(b"}") {
                    length += tls.read(&mut text[length..]).await.expect("its body");
                }
                received.lock().push(String::from_utf8_lossy(&text[..length]).into_owned());
                let body = response.to_string();
                let head = format!("HTTP/1.1 {status} So\r\ncontent-length: {}\r\n\r\n", body.len());
                tls.write_all((head + &body).as_bytes()).await.expect("answered");
                let _ = tls.shutdown().await;
            }
        });
        FakeApi { api: at(account.path(), port), requests, _account: account }
    }

    #[tokio::test]
    async fn objects_are_read_and_errors_keep_the_message_of_the_api() {
        let refusal = serde_json::json!({"message": "exceeded quota: q"});
        let fake = fake_api(vec![(200, serde_json::json!({"a": 1})), (403, refusal)]).await;
        assert_eq!(fake.api.get("/x").await.ok(), Some(serde_json::json!({"a": 1})));
        let refused = fake.api.merge("/y", &serde_json::json!({"b": 2})).await;
        assert_eq!(
            refused.map_err(|why| (why.to_string(), why.is_temporary())),
            Err(("exceeded quota: q".to_owned(), false))
        );
        let requests = fake.requests.lock();
        assert!(
            requests[0].starts_with("GET /x HTTP/1.1") && requests[0].contains("Bearer secret\r\n"),
            "{requests:?}"
        );
        assert!(requests[1].starts_with("PATCH /y") && requests[1].ends_with("{\"b\":2}"), "{requests:?}");
        assert_eq!(fake.api.namespace().expect("it is mounted"), "ns");
    }

    #[tokio::test]
    async fn a_missing_service_account_is_reported() {
        let why = at(Path::new("/nowhere"), 1).get("/x").await.expect_err("no token").to_string();
        assert!(why.contains("/nowhere/token") && why.contains("service account"), "{why}");
    }
}
