//! The client of a REST catalog, for one table.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use host::Instant;
use http_body_util::Full;
use hyper::{Method, Request, Uri};
use serde_json::{Value as Json, json};
use sigv4::escape;

use super::authentication::Authentication;
use crate::metadata::Metadata;
use crate::storage::{Storage, url};
use crate::{Environment, Error};

const TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const MESSAGE_CHARS_MAX: usize = 500;
/// Iceberg's properties, and the variables that they become.
const CREDENTIALS: [(&str, &str); 6] = [
    ("s3.access-key-id", "AWS_ACCESS_KEY_ID"),
    ("s3.secret-access-key", "AWS_SECRET_ACCESS_KEY"),
    ("s3.session-token", "AWS_SESSION_TOKEN"),
    ("s3.endpoint", "AWS_ENDPOINT_URL"),
    ("client.region", "AWS_REGION"),
    ("s3.region", "AWS_REGION"),
];

pub struct RestSettings {
    /// Without `/v1`.
    pub url: String,
    pub warehouse: Option<String>,
    pub namespace: Vec<String>,
    pub table: String,
    pub authentication: Authentication,
    /// Requests credentials for the table's files from the catalog.
    pub uses_vended_credentials: bool,
    pub client: web::ClientOptions,
}

pub(crate) struct Rest {
    settings: RestSettings,
    environment: Environment,
    client: web::Client,
    /// The response to `/v1/config`.
    config: Option<Json>,
    /// An OAuth2 token, and when to renew it.
    token: Option<(String, Instant)>,
}

struct Response {
    status: u16,
    body: Json,
}

impl Rest {
    pub(crate) fn new(environment: Environment, settings: RestSettings) -> Rest {
        let client = web::Client::new(&environment.host, settings.client.clone());
        Rest { settings, environment, client, config: None, token: None }
    }

    pub(super) async fn load(&mut self, storage: &mut Storage) -> Result<Option<Metadata>, Error> {
        let url = self.table_url().await?;
        let mut response = self.call(&url, None).await?;
        match response.status {
            200 => {}
            404 => return Ok(None),
            _ => return Err(self.failure("load the table", &response)),
        }
        let metadata =
            Metadata::parse(response.body.get_mut("metadata").map(Json::take).unwrap_or_default())?;
        storage.set_table(&metadata.location, self.credentials(&response.body, &metadata.location))?;
        Ok(Some(metadata))
    }

    /// Empty unless the catalog sends keys, so that it cannot direct the delivery's own keys to another endpoint.
    fn credentials(&self, response: &Json, location: &str) -> BTreeMap<String, String> {
        let location = format!("{}/", url(location));
        let prefix = |it: &Json| {
            it["prefix"].as_str().map(url).filter(|it| location.starts_with(it)).map(|it| it.len())
        };
        let all = response["storage-credentials"].as_array().into_iter().flatten();
        let best = all.filter(|it| prefix(it).is_some()).max_by_key(|it| prefix(it)).unwrap_or(&Json::Null);
        let variable = |(property, variable): (&str, &str)| {
            let value = best["config"][property].as_str().or(response["config"][property].as_str());
            Some((variable.to_owned(), value.or(self.property(property))?.to_owned()))
        };
        let variables: BTreeMap<_, _> = CREDENTIALS.into_iter().filter_map(variable).collect();
        let is_used = self.settings.uses_vended_credentials && variables.contains_key("AWS_ACCESS_KEY_ID");
        if is_used { variables } else { BTreeMap::new() }
    }

    pub(super) async fn create(&mut self, mut request: Json) -> Result<(), Error> {
        let (namespaces, tables) = self.urls().await?;
        request["name"] = self.settings.table.clone().into();
        let mut response = self.call(&tables, Some(&request)).await?;
        if response.status == 404 {
            for length in 1..=self.settings.namespace.len() {
                let body = json!({"namespace": self.settings.namespace[..length], "properties": {}});
                let response = self.call(&namespaces, Some(&body)).await?;
                // The user may lack permissions for a parent that exists.
                if ![200, 409].contains(&response.status) && length == self.settings.namespace.len() {
                    return Err(self.failure("create the namespace", &response));
                }
            }
            response = self.call(&tables, Some(&request)).await?;
        }
        if [200, 409].contains(&response.status) {
            Ok(())
        } else {
            Err(self.failure("create the table", &response))
        }
    }

    pub(super) async fn commit(&mut self, base: &Metadata, updates: &[Json]) -> Result<bool, Error> {
        let url = self.table_url().await?;
        let identifier = json!({"namespace": self.settings.namespace, "name": self.settings.table});
        let body = json!({"identifier": identifier, "requirements": base.requirements(), "updates": updates});
        let response = self.call(&url, Some(&body)).await?;
        match response.status {
            200 => Ok(true),
            409 => Ok(false),
            _ => Err(self.failure("commit to the table", &response)),
        }
    }

    fn property(&self, name: &str) -> Option<&str> {
        let config = self.config.as_ref()?;
        config["overrides"][name].as_str().or(config["defaults"][name].as_str())
    }

    /// The URLs of the namespaces, and of the tables in the namespace.
    async fn urls(&mut self) -> Result<(String, String), Error> {
        let root = format!("{}/v1", self.settings.url.trim_end_matches('/'));
        if self.config.is_none() {
            let query = self.settings.warehouse.as_ref().map(|it| format!("?warehouse={}", escape(it)));
            let response = self.call(&format!("{root}/config{}", query.unwrap_or_default()), None).await?;
            if response.status != 200 || !response.body.is_object() {
                return Err(self.failure("return its configuration", &response));
            }
            self.config = Some(response.body);
        }
        // Catalogs send both values in the form that a path needs.
        let separator = self.property("namespace-separator").unwrap_or("%1F");
        let namespaces = match self.property("prefix").map(|it| it.trim_matches('/')) {
            None | Some("") => format!("{root}/namespaces"),
            Some(prefix) => format!("{root}/{prefix}/namespaces"),
        };
        let namespace: Vec<_> = self.settings.namespace.iter().map(escape).collect();
        let tables = format!("{namespaces}/{}/tables", namespace.join(separator));
        Ok((namespaces, tables))
    }

    async fn table_url(&mut self) -> Result<String, Error> {
        Ok(format!("{}/{}", self.urls().await?.1, escape(&self.settings.table)))
    }

    async fn call(&mut self, url: &str, body: Option<&Json>) -> Result<Response, Error> {
        let body = body.map(|body| Bytes::from(body.to_string()));
        let response = self.call_once(url, body.clone()).await?;
        // A token can be revoked before it expires.
        if [401, 419].contains(&response.status) && self.token.take().is_some() {
            return self.call_once(url, body).await;
        }
        Ok(response)
    }

    async fn call_once(&mut self, url: &str, body: Option<Bytes>) -> Result<Response, Error> {
        let url = self.checked(url)?;
        let (method, body) = body.map_or((Method::GET, Bytes::new()), |body| (Method::POST, body));
        self.renew_token().await?;
        let mut headers = match (&self.settings.authentication, &self.token) {
            (Authentication::Token(token), _) | (_, Some((token, _))) => {
                vec![("authorization", format!("Bearer {token}"))]
            }
            (Authentication::Aws(signer), _) => {
                signer.sign(method.as_str(), &url, Vec::new(), &body, self.environment.host.clock().wall_ms())
            }
            _ => Vec::new(),
        };
        headers.push(("content-type", "application/json".to_owned()));
        if self.settings.uses_vended_credentials {
            headers.push(("x-iceberg-access-delegation", "vended-credentials".to_owned()));
        }
        self.send(method, url, headers, body).await
    }

    async fn renew_token(&mut self) -> Result<(), Error> {
        let Authentication::Client { id, secret, scope, url } = &self.settings.authentication else {
            return Ok(());
        };
        let now = self.environment.host.clock().now();
        if self.token.as_ref().is_some_and(|(_, renewal)| now < *renewal) {
            return Ok(());
        }
        let own = format!("{}/v1/oauth/tokens", self.settings.url.trim_end_matches('/'));
        let url = self.checked(url.as_ref().unwrap_or(&own))?;
        let pairs = [
            ("grant_type", "client_credentials"),
            ("client_id", id),
            ("client_secret", secret),
            ("scope", scope),
        ];
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        let headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        let response = self.send(Method::POST, url, headers, body.into()).await?;
        let token = response.body["access_token"].as_str().filter(|_| response.status == 200);
        let token = token.ok_or_else(|| self.failure("issue a token", &response))?;
        let lifetime = Duration::from_secs(response.body["expires_in"].as_u64().unwrap_or(3600).min(86_400));
        self.token = Some((token.to_owned(), now + lifetime / 2));
        Ok(())
    }

    fn checked(&self, url: &str) -> Result<Uri, Error> {
        (self.environment.check)(url).map_err(Error::Refused)?;
        url.parse().map_err(|_| {
            Error::Refused("the URL of the catalog, or the prefix that it returned, is not valid".to_owned())
        })
    }

    async fn send(
        &self,
        method: Method,
        url: Uri,
        headers: Vec<(&str, String)>,
        body: Bytes,
    ) -> Result<Response, Error> {
        let server = url.authority().map(ToString::to_string).unwrap_or_default();
        let request = Request::builder().method(method).uri(url);
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        let invalid = |_| {
            Error::Refused(
                "the credentials of the catalog contain a character that HTTP does not allow".to_owned(),
            )
        };
        let fetch = self.client.fetch(request.body(Full::new(body)).map_err(invalid)?, RESPONSE_BYTES_MAX);
        match self.environment.host.clock().timeout(TIMEOUT, Box::pin(fetch)).await {
            Ok(Ok(response)) => Ok(Response {
                status: response.status().as_u16(),
                body: serde_json::from_slice(response.body()).unwrap_or_default(),
            }),
            Ok(Err(error)) => {
                Err(Error::Unavailable(format!("the request to the catalog at {server} failed: {error}")))
            }
            Err(_) => Err(Error::Unavailable(format!(
                "the catalog at {server} did not respond within {} s",
                TIMEOUT.as_secs()
            ))),
        }
    }

    fn failure(&self, action: &str, Response { status, body }: &Response) -> Error {
        let texts = [&body["error"]["message"], &body["message"], &body["error"]];
        let mut message = texts.into_iter().find_map(Json::as_str).unwrap_or("no message").to_owned();
        for secret in
            self.settings.authentication.secrets().into_iter().chain(self.token.as_ref().map(|it| &it.0))
        {
            let in_form: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
            message = message.replace(secret, "[hidden]").replace(&in_form, "[hidden]");
        }
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let text = format!("the catalog did not {action}: status {status}, {message:?}");
        if matches!(status, 408 | 429 | 500..) { Error::Unavailable(text) } else { Error::Refused(text) }
    }
}
