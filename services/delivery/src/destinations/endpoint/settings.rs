//! The settings that every HTTP destination has: certificates, credentials, headers and time-outs.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use host::Mutex;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use web::{Client, ClientOptions};

use super::Endpoint;
use super::oauth::Tokens;
use crate::allowed::without_kind;
use crate::destination::Context;
use crate::options::{Choice, Number, Options, Pairs, Seconds, Setting, SettingError, Text, settings};

settings! { SETTINGS;
    USER: Text = Text, "user", Credential, "The user for basic authentication.";
    PASSWORD: Text = Text, "secret.password", Credential, "The password of `user`.";
    TOKEN: Text = Text, "secret.token", Credential, "A bearer token, or the token of Splunk's collector.";
    QUERY: Text = Text, "secret.query", Credential, "Further parameters of the URL, such as `sig=abc`.";
    HEADERS: Pairs = Pairs, "headers", Operation, "Further headers of each request.";
    SECRET_HEADERS: Pairs = Pairs, "secret.headers", Credential, "Like `headers`, for secret values.";
    AUTHORITIES: Text = Text, "ssl.ca.pem", Operation,
        "The trusted certificate authorities, instead of those of the machine.";
    OAUTH_URL: Text = Text, "oauth.url", Credential,
        "The token endpoint for OAuth 2 client credentials. The operator must allow it.";
    CLIENT_ID: Text = Text, "oauth.client.id", Credential, "The client's id.";
    CLIENT_SECRET: Text = Text, "secret.oauth.client.secret", Credential, "The client's secret.";
    IS_SECRET_IN_BODY: Choice<bool> = Choice(&[("basic", false), ("body", true)]),
        "oauth.client.auth" = "basic", Credential,
        "Whether the id and the secret are sent with basic authentication or in the form.";
    SCOPE: Text = Text, "oauth.scope", Credential, "The requested scopes, separated by spaces.";
    PARAMETERS: Pairs = Pairs, "oauth.parameters", Credential,
        "Further fields of the request for a token, such as `audience`.";
    OAUTH_AUTHORITIES: Text = Text, "oauth.ssl.ca.pem", Credential,
        "Like `ssl.ca.pem`, if the token endpoint needs others. `system` selects those of the machine.";
    PAUSE_MAX: Seconds = Seconds(0..=86_400), "retry.after.max" = "1h", Operation,
        "The longest wait that a server can demand with `Retry-After`.";
    TIMEOUT_MS: Number = Number(1..=3_600_000), "request.timeout.ms" = "180000", Operation,
        "The limit for each request. Functions have `call.timeout` instead.";
}

/// Below the five seconds after which many servers close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const HEADERS_MAX: usize = 32;
/// Hiding shorter segments of a secret path, such as `v1`, would garble messages.
const KEY_SEGMENT_BYTES_MIN: usize = 8;
/// These decide where a request goes, where it ends and what it means.
const RESERVED_HEADERS: [&str; 10] = [
    "host",
    "connection",
    "content-",
    "expect",
    "idempotency-key",
    "proxy-",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-amz-firehose-",
];

/// Reads the value of `ssl.ca.pem`.
pub(crate) fn trusted_roots(pem: &str) -> Result<RootCertStore, SettingError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok));
    if roots.is_empty() {
        return Err(SettingError::invalid(AUTHORITIES.name, "contains no certificate in PEM format"));
    }
    Ok(roots)
}

/// One for all tables of a task that trust the same authorities.
fn shared_client(authorities: Option<&str>, context: &Context) -> Result<Arc<Client>, SettingError> {
    let mut tls = context.tls.clone();
    if let Some(pem) = authorities {
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let builder = builder.with_safe_default_protocol_versions()?;
        tls = Some(Arc::new(builder.with_root_certificates(trusted_roots(pem)?).with_no_client_auth()));
    }
    let pool =
        ClientOptions { tls, idle_connections_max: 32, idle_timeout: IDLE_TIMEOUT, ..Default::default() };
    Ok(context.pools.share(authorities.unwrap_or_default(), Client::new(&context.host, pool)))
}

pub(crate) fn header_value(value: &str, setting: &str) -> Result<HeaderValue, SettingError> {
    HeaderValue::try_from(value)
        .map_err(|_| SettingError::invalid(setting, "contains a character that an HTTP header cannot have"))
}

fn take_headers(
    setting: &Setting<Pairs>,
    options: &mut Options,
) -> Result<Vec<(HeaderName, String)>, SettingError> {
    let invalid = |rule: String| SettingError::invalid(setting.name, rule);
    let headers = options.get(setting)?;
    if headers.len() > HEADERS_MAX {
        return Err(invalid(format!("has more than {HEADERS_MAX} headers")));
    }
    let check = |(name, value): (String, String)| {
        let name = HeaderName::try_from(name).map_err(|_| invalid("has an invalid name".to_owned()))?;
        if RESERVED_HEADERS.iter().any(|reserved| name.as_str().starts_with(reserved)) {
            let advice = if name == "content-type" { ": a webhook has the setting content.type" } else { "" };
            return Err(invalid(format!("must not set {name}{advice}")));
        }
        Ok((name, value))
    };
    headers.into_iter().map(check).collect()
}

impl Endpoint {
    /// The URL may start with the kind of the destination, as in `clickhouse+https://`.
    pub fn open(url: &str, options: &mut Options, context: &Context) -> Result<Endpoint, SettingError> {
        let timeout = Duration::from_millis(options.get(&TIMEOUT_MS)?);
        let pause_max = options.get(&PAUSE_MAX)?;
        let connect = |url: &str, authorities: Option<&str>| {
            Endpoint::without_credentials(url, authorities, timeout, pause_max, context)
        };
        let authorities = options.find(&AUTHORITIES)?;
        let mut endpoint = connect(without_kind(url), authorities.as_deref())?;
        if options.peek(&CLIENT_ID)?.is_some() || options.peek(&OAUTH_URL)?.is_some() {
            let authorities = options.find(&OAUTH_AUTHORITIES)?.or(authorities).filter(|it| it != "system");
            let issuer = connect(options.get(&OAUTH_URL)?.trim(), authorities.as_deref());
            let issuer = issuer.map_err(|why| why.within(OAUTH_URL.name))?;
            endpoint.tokens = Some(Tokens::open(issuer, options, context)?);
        }
        endpoint.take_credentials(options)?;
        endpoint.take_secret_query(options)?;
        for (name, value) in take_headers(&HEADERS, options)? {
            if name == AUTHORIZATION {
                return Err(SettingError::invalid(
                    HEADERS.name,
                    "must not set authorization: use secret.headers",
                ));
            }
            endpoint.set_header(name, value.trim(), HEADERS.name)?;
        }
        for (name, value) in take_headers(&SECRET_HEADERS, options)? {
            endpoint.set_secret(name, "", &value, SECRET_HEADERS.name)?;
        }
        Ok(endpoint)
    }

    fn without_credentials(
        url: &str,
        authorities: Option<&str>,
        timeout: Duration,
        pause_max: Duration,
        context: &Context,
    ) -> Result<Endpoint, SettingError> {
        context.allowed.check(url)?;
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let Some((Some(scheme), Some(authority))) = uri.as_ref().map(|it| (it.scheme(), it.authority()))
        else {
            return Err(SettingError::Url(
                "the URL is not valid: use https://HOST[:PORT][/PATH] or http://HOST[:PORT][/PATH]",
            ));
        };
        let (url, query) = web::split_query(url);
        Ok(Endpoint {
            client: shared_client(authorities, context)?,
            clock: context.host.clock().clone(),
            allowed: Arc::clone(&context.allowed),
            url: url.to_owned(),
            query: query.map(str::to_owned),
            server: format!("{scheme}://{authority}"),
            headers: HeaderMap::new(),
            tokens: None,
            pause: context.pools.share(url, Mutex::new(None)),
            pause_max,
            secrets: Vec::new(),
            response_bytes_max: None,
            timeout,
        })
    }

    fn take_credentials(&mut self, options: &mut Options) -> Result<(), SettingError> {
        match (options.find(&USER)?, options.find(&PASSWORD)?, options.find(&TOKEN)?) {
            (None, None, None) => Ok(()),
            (None, None, Some(token)) => self.set_secret(AUTHORIZATION, "Bearer ", &token, "secret.token"),
            (Some(user), _, None) if user.contains(':') => {
                Err(SettingError::invalid("user", "must not contain a colon"))
            }
            (Some(user), password, None) => {
                let pair = STANDARD.encode(format!("{user}:{}", password.as_deref().unwrap_or_default()));
                self.set_secret(AUTHORIZATION, "Basic ", &pair, "user")?;
                self.secrets.extend(password);
                Ok(())
            }
            (None, Some(_), None) => Err(SettingError::conflict("secret.password needs the setting user")),
            (.., Some(_)) => {
                Err(SettingError::conflict("set either secret.token, or user and secret.password"))
            }
        }
    }

    /// For servers that expect a token in the URL, which is not a secret setting.
    fn take_secret_query(&mut self, options: &mut Options) -> Result<(), SettingError> {
        let Some(secret) = options.find(&QUERY)? else { return Ok(()) };
        let secret = secret.trim().trim_start_matches('?');
        if secret.is_empty() || secret.contains('#') || format!("/?{secret}").parse::<Uri>().is_err() {
            return Err(SettingError::invalid(
                "secret.query",
                "must have the form NAME=VALUE&NAME=VALUE, with percent-encoded values",
            ));
        }
        let values = secret.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        self.secrets.extend(values.filter(|value| !value.is_empty()).map(str::to_owned));
        self.query = Some(self.query.as_deref().into_iter().chain([secret]).collect::<Vec<_>>().join("&"));
        Ok(())
    }

    /// For webhooks whose path is their key. `setting` names the source of the secret.
    pub(crate) fn append_secret_path(&mut self, path: &str, setting: &str) -> Result<(), SettingError> {
        let path = path.trim().trim_start_matches('/');
        let url = format!("{}/{path}", self.url.trim_end_matches('/'));
        // The list's own error would repeat the URL.
        if path.is_empty()
            || path.contains('?')
            || url.parse::<Uri>().is_err()
            || self.allowed.check(&url).is_err()
        {
            return Err(SettingError::invalid(
                setting,
                "must be a percent-encoded path that the operator allows",
            ));
        }
        self.secrets.push(path.to_owned());
        self.secrets
            .extend(path.split('/').filter(|it| it.len() >= KEY_SEGMENT_BYTES_MIN).map(str::to_owned));
        self.url = url;
        Ok(())
    }

    /// Sends `prefix` and `secret` as a header of every request. `setting` names the source of the secret.
    pub fn set_secret(
        &mut self,
        name: HeaderName,
        prefix: &str,
        secret: &str,
        setting: &str,
    ) -> Result<(), SettingError> {
        // A value from a file often ends with a line break.
        let secret = secret.trim();
        self.set_header(name, &format!("{prefix}{secret}"), setting)?;
        self.secrets.extend(Some(secret.to_owned()).filter(|secret| !secret.is_empty()));
        Ok(())
    }

    fn set_header(&mut self, name: HeaderName, value: &str, setting: &str) -> Result<(), SettingError> {
        let mut value = header_value(value, setting)?;
        value.set_sensitive(true);
        if name == AUTHORIZATION && self.has_credentials() || self.headers.insert(&name, value).is_some() {
            return Err(SettingError::conflict(format!(
                "{setting} cannot be combined with another setting for the header {name}"
            )));
        }
        Ok(())
    }
}
