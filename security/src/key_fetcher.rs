//! A background task that fetches the identity provider's public signing keys for one listener.
//!
//! ```text
//!   start-up, refresh interval, changed URL, or a token with an unknown key ─► fetch the URL ─► TokenKeys
//! ```
//!
//! **Invariant:** tokens with unknown keys cause at most one request per `FETCH_INTERVAL_MIN`.

use std::collections::BTreeMap;
use std::time::Duration;

use host::{Clock, Instant};
use wire::{SecurityProtocol, TokenKeys, provider_access};

use crate::TextFetcher;
use crate::node_security::{NodeSettings, REFRESH_INTERVAL};

/// The minimum interval between fetches, regardless of the tokens that clients send.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(2);
const REFRESH_MS: u64 = 3_600_000;

/// The URL of a listener's token signing keys. None if the listener does not accept OAUTHBEARER.
pub(crate) fn keys_url(settings: &BTreeMap<String, String>) -> Option<&str> {
    let mechanisms = settings.get("sasl.enabled.mechanisms")?;
    mechanisms.split(',').find(|mechanism| mechanism.trim() == "OAUTHBEARER")?;
    settings.get("sasl.oauthbearer.jwks.endpoint.url").map(|url| url.trim()).filter(|url| !url.is_empty())
}

/// Keeps a listener's token signing keys up to date.
pub(crate) struct KeyFetcher {
    pub(crate) clock: Clock,
    pub(crate) settings: NodeSettings,
    pub(crate) listener: String,
    pub(crate) protocol: SecurityProtocol,
    pub(crate) fetcher: Option<TextFetcher>,
    pub(crate) keys: TokenKeys,
}

impl KeyFetcher {
    pub(crate) async fn run(self) {
        let (mut fetched, mut is_missing) = (None, false);
        loop {
            let began = self.clock.now();
            if self.refresh_if_due(&mut fetched, is_missing).await {
                self.clock.sleep(FETCH_INTERVAL_MIN).await;
            }
            is_missing = self.clock.timeout_at(began + REFRESH_INTERVAL, self.keys.missing()).await.is_ok();
        }
    }

    /// Fetches the keys if a refresh is due, and returns whether it contacted the provider. `fetched` holds the URL and
    /// time of the last successful fetch.
    async fn refresh_if_due(&self, fetched: &mut Option<(String, Instant)>, is_missing: bool) -> bool {
        let settings = self.settings.of_listener(&self.listener, self.protocol);
        let Some(url) = keys_url(&settings) else {
            self.keys.not_found();
            return false;
        };
        let refresh_ms = settings.get("sasl.oauthbearer.jwks.endpoint.refresh.ms");
        let refresh_ms = refresh_ms.and_then(|ms| ms.trim().parse().ok()).unwrap_or(REFRESH_MS);
        let now = self.clock.now();
        let is_fresh = |(from, at): &(String, Instant)| {
            // Always reread a file: it is cheap, and a removed key must no longer be trusted.
            from == url && !url.starts_with("file:") && now - *at < Duration::from_millis(refresh_ms)
        };
        if !is_missing && fetched.as_ref().is_some_and(is_fresh) {
            return false;
        }
        let text = match provider_access(&settings, url) {
            Ok(access) => fetch(self.fetcher.as_ref(), url, access).await,
            Err(error) => Err(error.to_string()),
        };
        match text.and_then(|text| self.keys.set(&text).map_err(|why| why.to_string())) {
            Ok(()) => *fetched = Some((url.to_owned(), now)),
            Err(why) => {
                self.keys.not_found();
                tracing::warn!(
                    listener = self.listener,
                    url,
                    why,
                    "cannot fetch the OAUTHBEARER signing keys; check sasl.oauthbearer.jwks.endpoint.url"
                );
            }
        }
        true
    }
}

#[allow(clippy::disallowed_methods)] // The operator's file, of a few kilobytes.
async fn fetch(
    fetcher: Option<&TextFetcher>,
    url: &str,
    access: Option<wire::client::ClientSecurity>,
) -> Result<String, String> {
    match (wire::client::file_of_url(url), fetcher) {
        (Some(path), _) => std::fs::read_to_string(path).map_err(|error| error.to_string()),
        (None, Some(TextFetcher(fetch))) => fetch(url.to_owned(), access).await,
        (None, None) => Err("this node has no HTTP client".to_owned()),
    }
}
