//! The client of a REST catalog, for one table.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use sigv4::escape;

use crate::Error;
use crate::metadata::Metadata;
use crate::storage::{Storage, azure_account, url};

/// Iceberg's properties, and the variables that they become.
const CREDENTIALS: [(&str, &str); 6] = [
    ("s3.access-key-id", "AWS_ACCESS_KEY_ID"),
    ("s3.secret-access-key", "AWS_SECRET_ACCESS_KEY"),
    ("s3.session-token", "AWS_SESSION_TOKEN"),
    ("s3.endpoint", "AWS_ENDPOINT_URL"),
    ("client.region", "AWS_REGION"),
    ("s3.region", "AWS_REGION"),
];

/// Sends authenticated requests to a catalog, if the operator allows their URLs.
pub trait Connection: Send + Sync {
    /// `target` starts with `/v1`. A request with a body is a POST.
    fn send<'a>(&'a mut self, target: &'a str, body: Option<Bytes>)
    -> BoxFuture<'a, Result<Response, Error>>;

    /// Makes a text of the catalog fit for a message, without credentials.
    fn excerpt(&self, text: &str) -> String;
}

pub struct Response {
    pub status: u16,
    pub body: Bytes,
    pub retry_after: Option<Duration>,
}

impl Response {
    fn json(&self) -> Json {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

pub struct RestSettings {
    pub connection: Box<dyn Connection>,
    pub warehouse: Option<String>,
    pub namespace: Vec<String>,
    pub table: String,
    /// For a new table.
    pub location: Option<String>,
    /// The catalog is known not to choose a location.
    pub needs_location: bool,
    /// Uses the catalog's credentials for the table's files.
    pub uses_vended_credentials: bool,
    /// The delivery has credentials for the files, which can be tested before the table exists.
    pub has_store_credentials: bool,
}

pub(crate) struct Rest {
    settings: RestSettings,
    /// The response to `/v1/config`.
    config: Option<Json>,
    /// Why the catalog rejected the last commit.
    pub(crate) conflict: Option<Error>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct LoadedTable<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
    #[serde(default)]
    config: Json,
    #[serde(default)]
    storage_credentials: Json,
}

impl Rest {
    pub(crate) fn new(settings: RestSettings) -> Rest {
        Rest { settings, config: None, conflict: None }
    }

    pub(super) async fn load(&mut self, storage: &mut Storage) -> Result<Option<Metadata>, Error> {
        let url = self.table_url().await?;
        let response = self.call(&url, None).await?;
        let loaded: LoadedTable<'_> = match (response.status, serde_json::from_slice(&response.body)) {
            (200, Ok(loaded)) => loaded,
            (404, _) => return Ok(None),
            _ => return Err(self.failure("load the table", &response)),
        };
        let metadata = Metadata::parse(loaded.metadata.get().as_bytes())?;
        storage.set_table(&metadata.location, self.credentials(&loaded, &metadata.location))?;
        Ok(Some(metadata))
    }

    /// Empty unless the catalog sends keys, so that it cannot direct the delivery's own keys to another endpoint.
    fn credentials(&self, table: &LoadedTable<'_>, location: &str) -> BTreeMap<String, String> {
        if !self.settings.uses_vended_credentials {
            return BTreeMap::new();
        }
        let root = format!("{}/", url(location));
        let prefix = |it: &Json| {
            it["prefix"]
                .as_str()
                .filter(|it| location.starts_with(it) || root.starts_with(&url(it)))
                .map(str::len)
        };
        let all = table.storage_credentials.as_array().into_iter().flatten();
        let best = all.filter(|it| prefix(it).is_some()).max_by_key(|it| prefix(it)).unwrap_or(&Json::Null);
        let variable = |(property, variable): (&str, &str)| {
            let value = best["config"][property].as_str().or(table.config[property].as_str());
            Some((variable.to_owned(), value.or(self.property(property))?.to_owned()))
        };
        if let Some(account) = azure_account(location) {
            let names = [".dfs.core.windows.net", ".blob.core.windows.net", ""]
                .map(|it| format!("adls.sas-token.{account}{it}"));
            let mut names = names.iter().map(String::as_str).chain(["adls.sas-token"]);
            return names.find_map(|name| variable((name, "AZURE_STORAGE_SAS_TOKEN"))).into_iter().collect();
        }
        let variables: BTreeMap<_, _> = CREDENTIALS.into_iter().filter_map(variable).collect();
        if variables.contains_key("AWS_ACCESS_KEY_ID") { variables } else { BTreeMap::new() }
    }

    /// The location below that of the namespace, if that has one.
    async fn derived_location(&mut self) -> Result<Option<String>, Error> {
        let (_, namespace) = self.urls().await?;
        let response = self.call(&namespace, None).await?;
        let body = response.json();
        let parent = ["location", "locationUri"].iter().find_map(|name| body["properties"][name].as_str());
        match parent.filter(|it| !it.is_empty()) {
            Some(parent) => Ok(Some(format!("{}/{}", parent.trim_end_matches('/'), self.settings.table))),
            None if !self.settings.needs_location => Ok(None),
            None if [200, 404].contains(&response.status) => Err(Error::Refused(
                "the catalog needs a location for a new table, and the namespace has none: set table.location".to_owned(),
            )),
            None => Err(self.failure("load the namespace", &response)),
        }
    }

    async fn likely_location(&mut self, storage: &Storage) -> Result<Option<String>, Error> {
        Ok(match self.settings.location.clone() {
            Some(location) => Some(location),
            None if self.settings.needs_location => self.derived_location().await?,
            // The catalog may choose another location, so this one need not be allowed.
            None => self.derived_location().await?.filter(|it| storage.check(&url(it)).is_ok()),
        })
    }

    /// Where the delivery's own credentials can be tested while the table does not exist.
    pub(crate) async fn location_to_test(&mut self, storage: &Storage) -> Result<Option<String>, Error> {
        let location = self.likely_location(storage).await?;
        location.iter().try_for_each(|it| storage.check(&url(it)))?;
        Ok(location.filter(|_| self.settings.has_store_credentials || !self.settings.uses_vended_credentials))
    }

    /// Glue needs a location, also behind a proxy that signs. A catalog that lists its endpoints may choose one first.
    async fn first_location(&mut self, storage: &Storage) -> Result<Option<String>, Error> {
        if !self.settings.needs_location && self.config.as_ref().is_some_and(|it| it["endpoints"].is_array())
        {
            return Ok(self.settings.location.clone());
        }
        self.likely_location(storage).await
    }

    pub(super) async fn create(&mut self, storage: &Storage, mut request: Json) -> Result<(), Error> {
        request["name"] = self.settings.table.clone().into();
        let first = self.first_location(storage).await?;
        let mut response = self.create_at(first.clone(), storage, request.clone()).await?;
        if response.status == 400 && self.settings.location.is_none() && !self.settings.needs_location {
            let second = if first.is_some() { None } else { self.derived_location().await? };
            if second != first {
                response = self.create_at(second, storage, request).await?;
            }
        }
        let url = self.table_url().await?;
        // The conflict can also be with a view, or with the location of another table.
        if response.status == 200 || response.status == 409 && self.call(&url, None).await?.status != 404 {
            return Ok(());
        }
        Err(self.failure("create the table", &response))
    }

    async fn create_at(
        &mut self,
        location: Option<String>,
        storage: &Storage,
        mut request: Json,
    ) -> Result<Response, Error> {
        if let Some(location) = location {
            storage.check(&url(&location))?;
            request["location"] = location.into();
        }
        // The catalog itself writes to `write.metadata.path`.
        for (name, value) in request["properties"].as_object().into_iter().flatten() {
            if name.ends_with(".path") || name.ends_with("location") {
                storage.check(&url(value.as_str().unwrap_or_default()))?;
            }
        }
        let (namespaces, namespace) = self.urls().await?;
        let tables = format!("{namespace}/tables");
        let response = self.call(&tables, Some(&request)).await?;
        if response.status != 404 {
            return Ok(response);
        }
        for length in 1..=self.settings.namespace.len() {
            let body = json!({"namespace": self.settings.namespace[..length], "properties": {}});
            let response = self.call(&namespaces, Some(&body)).await?;
            // The user may lack permissions for a parent that exists.
            if ![200, 409].contains(&response.status) && length == self.settings.namespace.len() {
                return Err(self.failure("create the namespace", &response));
            }
        }
        self.call(&tables, Some(&request)).await
    }

    pub(super) async fn commit(&mut self, base: &Metadata, updates: &[Json]) -> Result<bool, Error> {
        let url = self.table_url().await?;
        let identifier = json!({"namespace": self.settings.namespace, "name": self.settings.table});
        let body = json!({"identifier": identifier, "requirements": base.requirements(), "updates": updates});
        let response = self.call(&url, Some(&body)).await?;
        self.conflict = (response.status == 409).then(|| self.failure("commit to the table", &response));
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

    /// The paths of all namespaces, and of the table's namespace.
    async fn urls(&mut self) -> Result<(String, String), Error> {
        if self.config.is_none() {
            let query = self.settings.warehouse.as_ref().map(|it| format!("?warehouse={}", escape(it)));
            let response = self.call(&format!("/v1/config{}", query.unwrap_or_default()), None).await?;
            if response.status != 200 || !response.json().is_object() {
                return Err(self.failure("return its configuration", &response));
            }
            self.config = Some(response.json());
        }
        // Catalogs send both values in the form that a path needs.
        let separator = self.property("namespace-separator").unwrap_or("%1F");
        let namespaces = match self.property("prefix").map(|it| it.trim_matches('/')) {
            None | Some("") => "/v1/namespaces".to_owned(),
            Some(prefix) => format!("/v1/{prefix}/namespaces"),
        };
        let namespace: Vec<_> = self.settings.namespace.iter().map(escape).collect();
        let namespace = format!("{namespaces}/{}", namespace.join(separator));
        Ok((namespaces, namespace))
    }

    async fn table_url(&mut self) -> Result<String, Error> {
        let (_, namespace) = self.urls().await?;
        Ok(format!("{namespace}/tables/{}", escape(&self.settings.table)))
    }

    async fn call(&mut self, target: &str, body: Option<&Json>) -> Result<Response, Error> {
        self.settings.connection.send(target, body.map(|body| body.to_string().into())).await
    }

    fn failure(&self, action: &str, response: &Response) -> Error {
        let body = response.json();
        let texts = [
            &body["error"]["message"],
            &body["message"],
            &body["Message"],
            &body["error_description"],
            &body["error"],
        ];
        // A successful response can contain credentials.
        let plain = str::from_utf8(&response.body).ok().filter(|it| response.status >= 400 && !it.is_empty());
        let message = texts.into_iter().find_map(Json::as_str).or(plain).unwrap_or("no message");
        let message = self.settings.connection.excerpt(message);
        let text = format!("the catalog did not {action}: status {}, {message:?}", response.status);
        match (response.retry_after, response.status) {
            (Some(wait), _) => Error::Throttled(text, wait),
            (None, 408 | 429 | 500..) => Error::Unavailable(text),
            (None, _) => Error::Refused(text),
        }
    }
}
