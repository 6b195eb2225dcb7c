//! Where an Iceberg table is, and the credentials for its catalog and its files.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use host::Host;
use hyper::Method;
use iceberg::{Connection, Environment, Response, RestSettings, Table};
use sigv4::{AwsCredentials, Signer};
use web::UrlParts;

use crate::destination::{Context, Failure};
use crate::destinations::endpoint::Endpoint;
use crate::destinations::objects;
use crate::identity::GrantedIdentity;
use crate::options::{Choice, Flag, Options, Setting, SettingError, Text, settings};

settings! { SETTINGS;
    TABLE: Text = Text, "table", Output, "`NAMESPACE.TABLE` in the catalog.";
    LOCATION: Text = Text, "table.location", Operation,
        "The location of a new table. If it ends with `/`, Weir appends `NAMESPACE/TABLE`.";
    WAREHOUSE: Text = Text, "catalog.warehouse", Output, "Sent to the catalog.";
    VENDED: Flag = Flag, "catalog.vended.credentials" = "true", Operation,
        "Uses the catalog's credentials for files in S3 and Azure.";
    TOKEN: Text = Text, "secret.catalog.token", Credential,
        "A bearer token. A catalog does not get `secret.token`, `user` and `secret.password`.";
    CLIENT_ID: Text = Text, "catalog.client.id", Operation, "The client's id for OAuth 2.";
    CLIENT_SECRET: Text = Text, "secret.catalog.client.secret", Credential, "The client's secret.";
    OAUTH_URL: Text = Text, "catalog.oauth.url", Operation, "The token endpoint, if it is not the catalog's.";
    SCOPE: Text = Text, "catalog.oauth.scope" = "catalog", Operation, "Polaris needs one such as `PRINCIPAL_ROLE:ALL`.";
    REGION: Text = Text, "catalog.aws.region", Operation,
        "Signs the requests with SigV4, with the following key or with a granted role.";
    SERVICE: Choice<&'static str> = Choice(&[("glue", "glue"), ("s3tables", "s3tables")]),
        "catalog.aws.service" = "glue", Operation, "The service in the signature.";
    KEY_ID: Text = Text, "catalog.aws.access.key.id", Operation, "The access key for the catalog.";
    SECRET_KEY: Text = Text, "secret.catalog.aws.access.key", Credential, "Its secret.";
    SESSION_TOKEN: Text = Text, "secret.catalog.aws.session.token", Credential, "For a temporary key.";
}

const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The variables of a store that authenticate.
const STORE_SECRETS: [&str; 6] = [
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "GOOGLE_SERVICE_ACCOUNT_KEY",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_SAS_TOKEN",
    "AZURE_CLIENT_SECRET",
];

/// The keys of the catalog replace those of the delivery. The delivery's other settings apply where the catalog has none.
fn store_credentials(
    own: &BTreeMap<String, String>,
    vended: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = own.clone();
    if ["AWS_ACCESS_KEY_ID", "AZURE_STORAGE_SAS_TOKEN"].iter().any(|name| vended.contains_key(*name)) {
        all.retain(|name, _| !STORE_SECRETS.contains(&name.as_str()));
    }
    all.extend(vended.clone());
    all
}

pub(super) fn table(url: &str, options: &mut Options, context: &Context) -> Result<Table, SettingError> {
    let url = url.strip_prefix("iceberg+").ok_or(SettingError::Url("the URL must start with iceberg+"))?;
    context.allowed.check(url)?;
    let allowed = Arc::clone(&context.allowed);
    let open_bucket = Arc::clone(&context.open_bucket);
    let mut own = objects::credentials(options);
    if let Some(region) = options.peek(&REGION)?.filter(|_| options.has_new_defaults()) {
        own.entry("AWS_REGION".to_owned()).or_insert(region);
    }
    let has_store_credentials = STORE_SECRETS.iter().any(|name| own.contains_key(*name));
    let environment = Environment {
        host: context.host.clone(),
        check: Arc::new(move |url| allowed.check(url).map_err(|why| why.to_string())),
        open_bucket: Arc::new(move |url, vended| {
            open_bucket(url, &store_credentials(&own, vended)).map_err(|why| why.to_string())
        }),
    };
    match UrlParts::of(url).map(|url| (url.scheme, url.query)) {
        Some(("s3" | "gs" | "az" | "file", _)) => return Ok(Table::at(environment, url)),
        Some(("http" | "https", None)) => {}
        _ => {
            return Err(SettingError::Url(
                "iceberg+ must be followed by an http, https, s3, gs, az or file URL without parameters",
            ));
        }
    }
    let mut namespace: Vec<_> = options.get(&TABLE)?.split('.').map(str::to_owned).collect();
    let is_name = |it: &String| !it.is_empty() && !it.contains(|c: char| c.is_control() || c == '/');
    let is_valid = namespace.len() > 1 && namespace.iter().all(is_name);
    let table = namespace
        .pop()
        .filter(|_| is_valid)
        .ok_or(SettingError::invalid("table", "must have the form NAMESPACE.TABLE"))?;
    let catalog = Catalog::open(url, options, context)?;
    let warehouse = options.find(&WAREHOUSE)?;
    let is_glue = catalog.signing.as_ref().is_some_and(|it| it.service == "glue");
    let complete =
        |it: String| if it.ends_with('/') { format!("{it}{}/{table}", namespace.join("/")) } else { it };
    let settings = RestSettings {
        location: options.find(&LOCATION)?.map(complete),
        needs_location: is_glue && !warehouse.as_ref().is_some_and(|it| it.contains("s3tablescatalog")),
        warehouse,
        namespace,
        table,
        uses_vended_credentials: catalog.requests_credentials,
        has_store_credentials,
        connection: Box::new(catalog),
    };
    Ok(Table::in_catalog(environment, settings))
}

enum Keys {
    Fixed(AwsCredentials),
    Granted(GrantedIdentity),
}

struct Signing {
    keys: Keys,
    region: String,
    service: &'static str,
}

impl Signing {
    fn read(options: &mut Options, context: &Context) -> Result<Option<Signing>, SettingError> {
        let keys = match options.find(&KEY_ID)? {
            Some(key_id) => Keys::Fixed(AwsCredentials {
                key_id,
                secret: options.get(&SECRET_KEY)?,
                session_token: options.find(&SESSION_TOKEN)?,
            }),
            None if options.peek(&REGION)?.is_none() => return Ok(None),
            None => Keys::Granted(GrantedIdentity::of(&context.pools).ok_or_else(|| {
                SettingError::conflict(
                    "catalog.aws.region needs catalog.aws.access.key.id, or a granted role",
                )
            })?),
        };
        Ok(Some(Signing { keys, region: options.get(&REGION)?, service: options.get(&SERVICE)? }))
    }
}

fn endpoint(url: &str, options: &mut Options, context: &Context) -> Result<Endpoint, SettingError> {
    // Granted credentials may have these for another kind of destination.
    let mut withheld = Vec::new();
    for name in ["user", "secret.password", "secret.token"] {
        withheld.extend(options.find(&Setting { name, ..TOKEN })?.map(|value| (name, value)));
    }
    let mut defaults = vec![("request.timeout.ms", "60000".to_owned())];
    defaults.extend(options.find(&TOKEN)?.map(|token| ("secret.token", token)));
    if let Some(id) = options.find(&CLIENT_ID)? {
        let own = format!("{}/v1/oauth/tokens", url.trim_end_matches('/'));
        defaults.extend([
            ("oauth.client.id", id),
            ("secret.oauth.client.secret", options.get(&CLIENT_SECRET)?),
            ("oauth.url", options.find(&OAUTH_URL)?.unwrap_or(own)),
            ("oauth.scope", options.get(&SCOPE)?),
            ("oauth.client.auth", "body".to_owned()),
        ]);
    }
    defaults.retain(|(name, _)| !options.contains(name));
    defaults.into_iter().for_each(|(name, value)| options.set(name, value));
    let mut endpoint = Endpoint::open(url, options, context)?;
    endpoint.response_bytes_max = Some(RESPONSE_BYTES_MAX);
    withheld.into_iter().for_each(|(name, value)| options.set(name, value));
    Ok(endpoint)
}

struct Catalog {
    endpoint: Endpoint,
    host: Host,
    signing: Option<Signing>,
    /// Those of the last signature, which messages must not show.
    secrets: Vec<String>,
    requests_credentials: bool,
}

impl Catalog {
    fn open(url: &str, options: &mut Options, context: &Context) -> Result<Catalog, SettingError> {
        // The second name must not override a granted value of the first.
        for names in [
            &[TOKEN.name, CLIENT_ID.name, REGION.name, "oauth.client.id"][..],
            &[CLIENT_ID.name, "oauth.url"],
            &[SCOPE.name, "oauth.scope"],
        ] {
            if names.iter().filter(|name| options.contains(name)).count() > 1 {
                return Err(SettingError::conflict(format!("set only one of {}", names.join(", "))));
            }
        }
        Ok(Catalog {
            endpoint: endpoint(url, options, context)?,
            host: context.host.clone(),
            signing: Signing::read(options, context)?,
            secrets: Vec::new(),
            requests_credentials: options.get(&VENDED)?,
        })
    }

    async fn signature(
        &mut self,
        method: &Method,
        target: &str,
        body: &[u8],
    ) -> Result<Vec<(&'static str, String)>, Failure> {
        let Some(Signing { keys, region, service }) = &self.signing else { return Ok(Vec::new()) };
        let keys = match keys {
            Keys::Fixed(keys) => keys.clone(),
            Keys::Granted(identity) => identity.keys(&self.host).await?,
        };
        self.secrets = keys.secrets().cloned().collect();
        let url = self.endpoint.url_of(target).parse();
        let url = url
            .map_err(|_| Failure::Refused("the prefix that the catalog returned is not valid".to_owned()))?;
        let signer = Signer { keys, region: region.clone(), service };
        Ok(signer.sign(method.as_str(), &url, Vec::new(), body, self.host.clock().wall_ms()))
    }

    async fn call(&mut self, target: &str, body: Option<Bytes>) -> Result<Response, Failure> {
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let body = body.unwrap_or_default();
        let signature = self.signature(&method, target, &body).await?;
        let mut headers: Vec<_> = signature.iter().map(|(name, value)| (*name, value.as_str())).collect();
        headers.push(("content-type", "application/json"));
        headers.extend(
            self.requests_credentials.then_some(("x-iceberg-access-delegation", "vended-credentials")),
        );
        let response = self.endpoint.send(method, target, &headers, body).await?;
        Ok(Response {
            status: response.status().as_u16(),
            retry_after: self.endpoint.retry_after(&response),
            body: response.into_body(),
        })
    }
}

impl Connection for Catalog {
    fn send<'a>(
        &'a mut self,
        target: &'a str,
        body: Option<Bytes>,
    ) -> BoxFuture<'a, Result<Response, iceberg::Error>> {
        Box::pin(self.call(target, body).map_err(|failure| match failure {
            Failure::Refused(text) => iceberg::Error::Refused(text),
            Failure::Throttled(text, wait) => iceberg::Error::Throttled(text, wait),
            failure => iceberg::Error::Unavailable(failure.to_string()),
        }))
    }

    fn excerpt(&self, text: &str) -> String {
        self.endpoint
            .excerpt(&self.secrets.iter().fold(text.to_owned(), |text, it| text.replace(it, "[hidden]")))
    }
}
