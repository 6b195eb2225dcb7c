//! Keeps temporary credentials in use until they expire.
//!
//! The library renews them in their last five minutes. By itself, it would make every request wait for that, and fail
//! it if the service that issues them fails.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use async_trait::async_trait;
use host::Mutex;
use jiff::Timestamp;
use object_store::CredentialProvider;

use crate::failure::Failure;
use crate::responses::element;
use crate::transport::Transport;

/// The library's value. It returns the same credentials before that.
const RENEWAL_PERIOD: Duration = Duration::from_secs(300);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
/// A request must reach the store before its credentials expire.
const MARGIN: Duration = Duration::from_secs(2);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// When the latest credentials that passed the transport expire. The library does not reveal it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expiry(Arc<Mutex<Option<SystemTime>>>);

impl Expiry {
    /// Reads the response of a credential service: Amazon's XML or JSON, or an OAuth token.
    pub(crate) fn observe(&self, body: &str) {
        let json = serde_json::from_str::<serde_json::Value>(body).unwrap_or_default();
        let date = json["Expiration"].as_str().or_else(|| element(body, "Expiration"));
        let seconds = |name: &str| {
            json[name].as_u64().or_else(|| json[name].as_str()?.parse().ok()).map(Duration::from_secs)
        };
        let expiry = date
            .and_then(|it| SystemTime::try_from(it.trim().parse::<Timestamp>().ok()?).ok())
            .or_else(|| SystemTime::UNIX_EPOCH.checked_add(seconds("expires_on")?))
            .or_else(|| SystemTime::now().checked_add(seconds("expires_in")?));
        *self.0.lock_anyway() = expiry;
    }

    fn get(&self) -> Option<SystemTime> {
        *self.0.lock_anyway()
    }
}

pub(crate) struct Lasting<T>(Arc<Shared<T>>);

struct Shared<T> {
    source: Provider<T>,
    expiry: Expiry,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// None for credentials without a known expiry.
    held: Option<(Arc<T>, SystemTime)>,
    /// None while a renewal runs.
    next_renewal: Option<Instant>,
    is_failing: bool,
}

impl<T: Send + Sync + 'static> Lasting<T> {
    /// `source` must send its requests through `transport`.
    pub(crate) fn provider(source: Provider<T>, transport: &Transport) -> Provider<T> {
        let state = Mutex::new(State { held: None, next_renewal: Some(Instant::now()), is_failing: false });
        Arc::new(Lasting(Arc::new(Shared { source, expiry: transport.expiry.clone(), state })))
    }

    /// Starts a renewal in the background when it is due.
    fn valid(&self) -> Option<Arc<T>> {
        let mut state = self.0.state.lock_anyway();
        let (credentials, expiry) = state.held.clone()?;
        let left = expiry.duration_since(SystemTime::now()).ok().filter(|left| *left > MARGIN)?;
        if left <= RENEWAL_PERIOD && state.next_renewal.take_if(|at| *at <= Instant::now()).is_some() {
            tokio::spawn(Arc::clone(&self.0).renew());
        }
        Some(credentials)
    }
}

impl<T> Shared<T> {
    async fn fetch(&self) -> object_store::Result<Arc<T>> {
        let credentials = self.source.get_credential().await?;
        self.state.lock_anyway().held = self.expiry.get().map(|expiry| (Arc::clone(&credentials), expiry));
        Ok(credentials)
    }

    async fn renew(self: Arc<Self>) {
        let error = self.fetch().await.err();
        let mut state = self.state.lock_anyway();
        if let Some(error) = error.as_ref().filter(|_| !state.is_failing) {
            let failure = Failure::of(error);
            tracing::warn!(
                service = failure.and_then(|it| it.credential_service.as_deref()),
                reason = failure.map(ToString::to_string),
                "cannot renew the credentials for the object store; the current ones stay in use until they expire"
            );
        }
        state.is_failing = error.is_some();
        state.next_renewal = Some(Instant::now() + RENEWAL_INTERVAL);
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Lasting<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        match self.valid() {
            Some(credentials) => Ok(credentials),
            None => self.0.fetch().await,
        }
    }
}

impl<T> std::fmt::Debug for Lasting<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lasting").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_service_names_the_expiry_in_its_own_way() {
        let expiry_of = |body| {
            let expiry = Expiry::default();
            expiry.observe(body);
            expiry.get()
        };
        let minute = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(60));
        assert_eq!(expiry_of("<R><Expiration>1970-01-01T00:01:00Z</Expiration></R>"), minute);
        assert_eq!(expiry_of(r#"{"Expiration": "1970-01-01T01:01:00.000+01:00"}"#), minute);
        assert_eq!(expiry_of(r#"{"expires_on": "60", "expires_in": "9"}"#), minute);
        assert!(expiry_of(r#"{"expires_in": 3600}"#).unwrap() > SystemTime::now() + RENEWAL_PERIOD);
        assert_eq!((expiry_of(r#"{"expires_in": 18446744073709551615}"#), expiry_of("role")), (None, None));
    }
}
