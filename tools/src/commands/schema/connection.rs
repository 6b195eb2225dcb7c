//! Finds the schema registry, and decides which credentials it gets.
//!
//! **Invariant:** Kafka's credentials never go to the source of an import. They leave this machine without TLS only if
//! the user has configured that.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use admin::client::ClientConfig;
use admin::registry::{Credentials, HttpOptions, RegistryClient, RegistryError, RegistryUrl, codes};
use host::Host;
use protocol::CollectMap;
use wire::client::ClientSecurity;

use super::discovery::{self, DEFAULT_URL, Found};
use crate::cli::RegistryOption;
use crate::client_config;
use crate::output::printable;

const PREFIX: &str = "schema.registry.";

/// The settings of a registry. They are checked only if a command uses the registry.
pub struct Settings {
    url: Option<String>,
    values: BTreeMap<String, String>,
    kafka: Option<ClientSecurity>,
    /// Its registry is the default.
    cluster: Option<ClientConfig>,
    timeout: Duration,
    /// The option that names the file of `values`.
    file_option: &'static str,
}

pub(crate) struct Registry {
    pub(crate) client: RegistryClient,
    /// For a response with the status 401.
    log_in_advice: String,
    is_default: bool,
}

impl Settings {
    pub fn new(option: &RegistryOption, kafka: &ClientConfig, values: BTreeMap<String, String>) -> Settings {
        let url = option.url.clone().filter(|url| !url.is_empty());
        Settings {
            url,
            values,
            kafka: kafka.security.clone(),
            cluster: Some(kafka.clone()),
            timeout: kafka.timeout,
            file_option: "--command-config",
        }
    }

    /// The source of an import shares only the time-out.
    pub(super) fn of_source(&self, url: &str, file: Option<&Path>) -> Result<Settings, String> {
        let values = file.map(client_config::values).transpose()?.unwrap_or_default();
        let url = Some(url.to_owned());
        Ok(Settings {
            url,
            values,
            kafka: None,
            cluster: None,
            timeout: self.timeout,
            file_option: "--source-config",
        })
    }

    pub(crate) async fn connect(&self, host: &Host) -> Result<Registry, String> {
        let configured = self.url.as_deref().or(self.values.get("schema.registry.url").map(String::as_str));
        match (configured, &self.cluster) {
            (None, Some(cluster)) => Box::pin(self.connect_to_own(host, cluster)).await,
            _ => self.connect_to(host, configured),
        }
    }

    /// None if the user has named no registry, and no broker reports one.
    pub(crate) async fn connect_if_any(&self, host: &Host) -> Result<Option<Registry>, String> {
        let is_named = self.url.is_some() || self.values.contains_key("schema.registry.url");
        match &self.cluster {
            Some(cluster) if !is_named && discovery::find(host, cluster).await?.url.is_none() => Ok(None),
            _ => self.connect(host).await.map(Some),
        }
    }

    /// The ids of another cluster's registry would give the records another meaning.
    async fn connect_to_own(&self, host: &Host, cluster: &ClientConfig) -> Result<Registry, String> {
        let Found { url, cluster_id } = discovery::find(host, cluster).await?;
        let registry = self.connect_to(host, url.as_deref())?;
        let Some(cluster_id) = cluster_id else { return Ok(registry) };
        let why = match (registry.client.cluster_id().await, url) {
            (Ok(Some(id)), _) if id == cluster_id => return Ok(registry),
            (Ok(None) | Err(_), None) if discovery::is_default_cluster(cluster) => return Ok(registry),
            (Err(error), Some(_)) => registry.explain(&error),
            (_, Some(url)) => {
                format!("a broker reports {url}, but the registry there is not that of this cluster")
            }
            (_, None) => "no broker reports one (weir.registry.address)".to_owned(),
        };
        Err(printable(&format!(
            "cannot use the schema registry of {}: {why}; name a registry with --registry or in a profile",
            cluster.bootstrap.join(",")
        )))
    }

    fn connect_to(&self, host: &Host, configured: Option<&str>) -> Result<Registry, String> {
        let mut servers = Vec::new();
        let mut log_in_advice = String::new();
        for url in urls(configured.unwrap_or(DEFAULT_URL)).map_err(|error| error.to_string())? {
            let (credentials, advice) = self.credentials(&url, host.clock().wall_ms())?;
            if log_in_advice.is_empty() || credentials.is_none() {
                log_in_advice = advice;
            }
            let security = if url.is_tls() { self.tls()? } else { None };
            servers.push((
                url,
                HttpOptions { credentials, security, timeout: self.timeout, ..HttpOptions::default() },
            ));
        }
        let client = RegistryClient::http(host, &servers).map_err(|error| error.to_string())?;
        Ok(Registry { client, log_in_advice, is_default: configured.is_none() })
    }

    /// Confluent's clients accept these names with and without the prefix.
    fn value(&self, name: &str) -> Option<&String> {
        self.values
            .get(&format!("{PREFIX}{name}"))
            .or(self.values.get(name))
            .filter(|value| !value.is_empty())
    }

    /// Also returns the advice for a failed authentication.
    fn credentials(&self, url: &RegistryUrl, now_ms: i64) -> Result<(Option<Credentials>, String), String> {
        let advice = format!("set basic.auth.user.info or bearer.auth.token in {}", self.file_option);
        let basic = self.value("basic.auth.user.info").cloned().map(Credentials::Basic);
        let bearer = self.value("bearer.auth.token").cloned().map(Credentials::Bearer);
        if let Some(own) = url.credentials().cloned().or(basic).or(bearer) {
            return Ok((Some(own), "check the credentials for the registry".to_owned()));
        }
        let Some(kafka) = &self.kafka else { return Ok((None, advice)) };
        let inherited = match kafka.user_and_password() {
            Some((user, password)) => Some(Credentials::Basic(format!("{user}:{password}"))),
            None => kafka
                .bearer_token(now_ms)
                .transpose()
                .map_err(|why| why.to_string())?
                .map(Credentials::Bearer),
        };
        let is_configured =
            self.value("basic.auth.credentials.source").is_some_and(|it| it == "SASL_INHERIT");
        if inherited.is_some() && !url.is_tls() && !url.is_loopback() && !is_configured {
            let reason = "the Kafka credentials were not sent, because the URL does not use TLS";
            return Ok((None, format!("{reason}; use https, or {advice}")));
        }
        Ok((inherited, advice))
    }

    /// The registry's own TLS settings, or else those without the prefix, even if Kafka's connections have no TLS.
    fn tls(&self) -> Result<Option<ClientSecurity>, String> {
        let has_own = self.values.keys().any(|name| name.starts_with("schema.registry.ssl."));
        let prefix = if has_own { PREFIX } else { "" };
        let setting = |(name, value): (&String, &String)| {
            let name = name.strip_prefix(prefix).filter(|name| name.starts_with("ssl."))?;
            Some((name.to_owned(), value.clone()))
        };
        let mut settings = self.values.iter().filter_map(setting).collect_map();
        if settings.is_empty() {
            return Ok(self.kafka.clone());
        }
        settings.insert("security.protocol".to_owned(), "SSL".to_owned());
        ClientSecurity::of(&settings)
            .map_err(|error| format!("{prefix}{} cannot be used: {}", error.name, error.why))
    }
}

/// Clients accept a list of URLs. A password may contain a comma too.
fn urls(list: &str) -> Result<Vec<RegistryUrl>, RegistryError> {
    let is_separator = |at: &usize| {
        let next = list[at + 1..].trim_start().to_ascii_lowercase();
        next.starts_with("http://") || next.starts_with("https://")
    };
    let (mut urls, mut start) = (Vec::new(), 0);
    for end in list.match_indices(',').map(|(at, _)| at).filter(is_separator).chain([list.len()]) {
        urls.push(RegistryUrl::parse(list[start..end].trim_end().trim_end_matches(','))?);
        start = end + 1;
    }
    Ok(urls)
}

impl Registry {
    /// The error with advice, safe for a terminal.
    pub(crate) fn explain(&self, error: &RegistryError) -> String {
        let advice = match (error, error.code()) {
            (RegistryError::Unreachable { .. }, _) if self.is_default => {
                "name the registry with --registry, or start one with `weir server --dev`"
            }
            (RegistryError::Unreachable { reason, .. }, _) if reason.contains("certificate") => {
                "check schema.registry.ssl.truststore.location"
            }
            (RegistryError::TimedOut(_), _) => "allow more time with --timeout",
            _ if error.status() == Some(401) => &self.log_in_advice,
            (_, Some(codes::SUBJECT_NOT_FOUND)) => "see `weir schema list`",
            (_, Some(codes::VERSION_NOT_FOUND)) => "see `weir schema versions`",
            (_, Some(404)) => "check the URL of the registry",
            _ => return printable(&error.to_string()),
        };
        printable(&format!("{error}; {advice}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA: &str =
        "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=ann sasl.password=k";

    fn settings(text: &str) -> Settings {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        let values = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let kafka = ClientSecurity::of(&values).unwrap();
        Settings {
            url: None,
            values,
            kafka,
            cluster: None,
            timeout: Duration::ZERO,
            file_option: "--command-config",
        }
    }

    fn sent(settings: &Settings, url: &str) -> Option<Credentials> {
        settings.credentials(&urls(url).unwrap()[0], 0).unwrap().0
    }

    #[test]
    fn kafka_credentials_leave_the_machine_only_with_tls_or_on_request() {
        let basic = |text: &str| Some(Credentials::Basic(text.to_owned()));
        for (more, url, expected) in [
            ("", "http://localhost:1,http://registry.example", basic("ann:k")),
            ("", "https://registry.example", basic("ann:k")),
            ("", "http://registry.example", None),
            ("", "http://bo:a,b@registry.example", basic("bo:a,b")),
            ("basic.auth.credentials.source=SASL_INHERIT", "http://registry.example", basic("ann:k")),
            ("schema.registry.basic.auth.user.info=bo:r", "http://registry.example", basic("bo:r")),
            ("bearer.auth.token=t", "http://registry.example", Some(Credentials::Bearer("t".to_owned()))),
        ] {
            assert_eq!(sent(&settings(&format!("{KAFKA} {more}")), url), expected, "{more} {url}");
        }
    }

    #[test]
    fn the_truststore_without_a_prefix_applies_unless_the_registry_has_settings_of_its_own() {
        let refusal = |text: &str| settings(text).tls().expect_err("the file is missing");
        let (plain, own) =
            ("ssl.truststore.location=/missing", "schema.registry.ssl.truststore.location=/missing");
        assert!(refusal(plain).starts_with("ssl.truststore.location"));
        assert!(refusal(&format!("{plain} {own}")).starts_with("schema.registry.ssl.truststore.location"));
    }

    #[test]
    fn the_source_of_an_import_gets_no_credentials_of_the_target() {
        let url = "https://registry.example";
        let source = settings(&format!("{KAFKA} basic.auth.user.info=bo:r")).of_source(url, None).unwrap();
        assert!(sent(&source, url).is_none() && source.tls().unwrap().is_none());
    }
}
