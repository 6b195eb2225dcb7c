//! The HTTP client that `object_store` uses. It passes on only the responses that a working store sends.
//!
//! The library takes every 404 for a missing object. A missing bucket or a web server at the endpoint would then look
//! like an empty store, so this client turns those responses into a [`Failure`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{Method, Response, StatusCode};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::failure::{Cause, Failure, Rejection, chain};
use crate::location::{Endpoint, is_name};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Amazon S3 closes a connection after about 20 idle seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 64;
const ERROR_BODY_BYTES_MAX: usize = 64 << 10;
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    client: Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>,
    endpoint: Endpoint,
    allows_http: bool,
}

impl Transport {
    /// Trusts the system's certificates and those in `ca_file`.
    pub(crate) fn new(endpoint: Endpoint, ca_file: Option<&str>) -> Result<Transport, String> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if let Some(path) = ca_file {
            let certificates = CertificateDer::pem_file_iter(path).into_iter().flatten().flatten();
            if roots.add_parsable_certificates(certificates).0 == 0 {
                return Err(format!(
                    "cannot read a certificate from {path}: set AWS_CA_BUNDLE to a PEM file"
                ));
            }
        }
        let tls = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(HttpsConnector::from((tcp, Arc::new(tls))));
        Ok(Transport { client, endpoint, allows_http: true })
    }
}

impl HttpConnector for Transport {
    /// The library forbids plain HTTP for the exchange of a web identity token.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http =
            options.get_config_value(&ClientConfigKey::AllowHttp).is_some_and(|it| it == "true");
        Ok(HttpClient::new(Transport { allows_http, ..self.clone() }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri();
        let host = uri.host().unwrap_or_default();
        assert!(!cfg!(test) || host == "127.0.0.1", "tests use only loopback");
        let is_for_store =
            self.endpoint.serves(uri) && !uri.query().is_some_and(|it| it.contains("Action=Assume"));
        let credential_service = (!is_for_store)
            .then(|| uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")));
        let fail = move |kind, cause| {
            HttpError::new(kind, Failure { credential_service: credential_service.clone(), cause })
        };
        if !self.allows_http && uri.scheme_str() != Some("https") {
            return Err(fail(HttpErrorKind::Unknown, Cause::Connection("it must use https".to_owned())));
        }
        let is_conditional = request.method() == Method::PUT
            && CONDITIONS.iter().any(|name| request.headers().contains_key(*name));
        let agent = HeaderValue::from_static(concat!("weir/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        let response = self.client.request(request).await.map_err(|e| match cause_of(&e) {
            cause @ Cause::Certificate(_) => fail(HttpErrorKind::Unknown, cause),
            cause => fail(HttpErrorKind::Request, cause),
        })?;
        let status = response.status();
        let is_page =
            response.headers().get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        // Google labels its empty responses as HTML.
        if status.is_success() && !(is_for_store && is_page && has_body(&response)) {
            let interrupted = move |e: hyper::Error| fail(HttpErrorKind::Interrupted, cause_of(&e));
            return Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))));
        }
        let rejection = Rejection { is_conditional, ..read_rejection(response).await };
        let is_regular = match status.as_u16() {
            404 => ["NoSuchKey", "BlobNotFound", "CannotVerifyCopySource"].contains(&rejection.code.as_str()),
            304 | 412 => is_conditional,
            409 => {
                is_conditional
                    && ["ConditionalRequestConflict", "BlobAlreadyExists"].contains(&&*rejection.code)
            }
            _ => false,
        };
        if is_for_store && is_regular {
            let mut response = HttpResponse::new(String::new().into());
            *response.status_mut() = status;
            return Ok(response);
        }
        let is_temporary = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504);
        let kind = if is_temporary { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
        Err(fail(kind, Cause::Response(rejection)))
    }
}

fn has_body(response: &Response<Incoming>) -> bool {
    response.status() != StatusCode::NO_CONTENT && !hyper::body::Body::is_end_stream(response.body())
}

fn cause_of(error: &(dyn std::error::Error + 'static)) -> Cause {
    let text = chain(error).last().map(ToString::to_string).unwrap_or_default();
    match chain(error).find_map(|error| error.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => Cause::Certificate(text),
        Some(rustls::Error::InvalidMessage(_)) => Cause::Connection("the server does not use TLS".to_owned()),
        _ => Cause::Connection(text),
    }
}

/// Stores describe an error in XML or in headers, and token services in JSON.
async fn read_rejection(response: Response<Incoming>) -> Rejection {
    let (head, body) = response.into_parts();
    let body =
        Limited::new(body, ERROR_BODY_BYTES_MAX).collect().await.map(|it| it.to_bytes()).unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
    let element = |name: &str| Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned());
    let of_json =
        || Some(serde_json::from_str::<serde_json::Value>(&body).ok()?["error"].as_str()?.to_owned());
    let is_word = |text: &String| text.len() <= 64 && is_name(text);
    let code = header("x-ms-error-code").or_else(|| element("Code")).or_else(of_json);
    Rejection {
        status: head.status,
        code: code.filter(is_word).unwrap_or_default(),
        region: header("x-amz-bucket-region").or_else(|| element("Region")).filter(is_word),
        is_conditional: false,
        mentions_date: body.contains("Request date header too"),
    }
}
