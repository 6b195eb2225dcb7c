//! Gets access tokens with the client credentials grant of OAuth 2 (RFC 6749, section 4.4).

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use host::{Instant, Mutex};
use hyper::Method;
use hyper::header::AUTHORIZATION;
use serde_json::Value as Json;

use super::Endpoint;
use super::settings::{CLIENT_ID, CLIENT_SECRET, IS_SECRET_IN_BODY, PARAMETERS, SCOPE};
use crate::destination::{Context, Failure};
use crate::options::{Options, SettingError};

const LIFETIME_SECONDS_DEFAULT: u64 = 3600;
const LIFETIME_SECONDS_MAX: u64 = 86_400;
/// A response may quote a token that has been replaced since its request.
const RECENT_TOKENS_MAX: usize = 4;
const OWN_FIELDS: [&str; 4] = ["grant_type", "scope", "client_id", "client_secret"];

/// The tables of a task share it.
pub(super) struct Tokens {
    issuer: Endpoint,
    form: Bytes,
    /// When to replace the token. It is locked during a request, so that concurrent writes need only one.
    renewal: tokio::sync::Mutex<Option<Instant>>,
    /// The first is the current one.
    recent: Mutex<Vec<String>>,
}

fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

impl Tokens {
    pub(super) fn open(
        mut issuer: Endpoint,
        options: &mut Options,
        context: &Context,
    ) -> Result<Arc<Tokens>, SettingError> {
        let id = options.get(&CLIENT_ID)?;
        let secret = options.get(&CLIENT_SECRET)?.trim().to_owned();
        let parameters = options.get(&PARAMETERS)?;
        if let Some(name) = OWN_FIELDS.iter().find(|name| parameters.contains_key(**name)) {
            return Err(SettingError::invalid(PARAMETERS.name, format!("must not set {name}")));
        }
        let pair = STANDARD.encode(format!("{}:{}", encoded(&id), encoded(&secret)));
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials");
        if options.get(&IS_SECRET_IN_BODY)? {
            form.append_pair("client_id", &id).append_pair("client_secret", &secret);
        } else {
            issuer.set_secret(AUTHORIZATION, "Basic ", &pair, CLIENT_SECRET.name)?;
        }
        form.extend_pairs(options.find(&SCOPE)?.map(|scope| ("scope", scope)));
        let form = form.extend_pairs(&parameters).finish();
        issuer.secrets.extend([encoded(&secret), secret].into_iter().filter(|it| !it.is_empty()));
        let key = format!("{} {pair} {form}", issuer.url_of(""));
        let tokens =
            Tokens { issuer, form: form.into(), renewal: Default::default(), recent: Default::default() };
        Ok(context.pools.share(&key, tokens))
    }

    pub(super) fn recent(&self) -> Vec<String> {
        self.recent.lock().clone()
    }

    /// Replaces the current token after half of its lifetime, or if the destination has `denied` it.
    pub(super) async fn get(&self, denied: Option<&str>) -> Result<String, Failure> {
        // Cancellation is safe, because nothing changes before the response.
        let mut renewal = self.renewal.lock().await;
        let now = self.issuer.clock.now();
        let current = self.recent.lock().first().cloned();
        if let Some(token) = current
            && denied != Some(token.as_str())
            && renewal.is_some_and(|time| now < time)
        {
            return Ok(token);
        }
        let (token, lifetime) = self.request().await?;
        *renewal = Some(now + lifetime / 2);
        let mut recent = self.recent.lock();
        recent.insert(0, token.clone());
        recent.truncate(RECENT_TOKENS_MAX);
        Ok(token)
    }

    async fn request(&self) -> Result<(String, Duration), Failure> {
        let headers = [("content-type", "application/x-www-form-urlencoded"), ("accept", "application/json")];
        let response = self.issuer.send_once(&Method::POST, "", &headers, None, self.form.clone()).await?;
        let refused = |why: &str| {
            Failure::Refused(format!(
                "{} did not issue a token ({why}): check the OAuth settings",
                self.issuer.server
            ))
        };
        if !response.status().is_success() {
            return Err(match self.issuer.failure(&response) {
                Failure::Refused(_) => refused(&self.issuer.describe(&response)),
                failure => failure,
            });
        }
        // No error quotes this body, because it may have a token under another name.
        let body: Json = serde_json::from_slice(response.body()).unwrap_or_default();
        let is_valid = |token: &&str| !token.is_empty() && token.bytes().all(|it| it.is_ascii_graphic());
        let token = body["access_token"].as_str().filter(is_valid);
        let token = token.ok_or_else(|| refused("the response has no valid access_token"))?;
        let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        let seconds = seconds.unwrap_or(LIFETIME_SECONDS_DEFAULT).min(LIFETIME_SECONDS_MAX);
        Ok((token.to_owned(), Duration::from_secs(seconds)))
    }
}
