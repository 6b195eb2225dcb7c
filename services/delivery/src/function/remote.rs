//! A handler behind a URL: Lambda's Invoke API (`lambda+`), or any HTTP service (`function+`).

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::Clock;
use hyper::{Method, Response, Uri};
use sigv4::{AwsCredentials, Signer};

use super::event::RESPONSE_BYTES_MAX;
use super::mapping::{CALL_TIMEOUT, CALL_TIMEOUT_MAX};
use super::reply::error_in;
use super::{CallError, Handler, is_url};
use crate::allowed::without_kind;
use crate::destination::{Context, Failure};
use crate::destinations::endpoint::{self, Endpoint};
use crate::destinations::http::parse_statuses;
use crate::options::{Options, SettingError, Text, settings};

settings! { SETTINGS;
    KEY_ID: Text = Text, "aws.access.key.id", Credential, "Signs the calls with this access key.";
    SECRET_KEY: Text = Text, "secret.aws.secret.access.key", Credential, "The secret of the access key.";
    SESSION_TOKEN: Text = Text, "secret.aws.session.token", Credential, "The token of a temporary access key.";
    REGION: Text = Text, "aws.region", Credential, "The region of the signature. The default is that of the URL.";
    REJECT_STATUSES: Text = Text, "reject.statuses", Output,
        "The statuses that count as an error of the handler, or `none`. The default is `400,413,422,500`, and `413` \
         for Lambda.";
}

/// Lambda's own time-out must come first, and a cold start adds to it.
const LAMBDA_MARGIN: Duration = Duration::from_secs(30);

pub(super) struct Remote {
    endpoint: Endpoint,
    clock: Clock,
    url: Uri,
    is_lambda: bool,
    /// The statuses with which the function itself fails.
    reject_statuses: Vec<u16>,
    signer: Option<Signer>,
    timeout: Duration,
}

/// The region in the names of Lambda's endpoints.
fn region_of(url: &Uri) -> Option<String> {
    let is_service = |label: &&str| ["lambda", "lambda-fips"].contains(label);
    url.host()?.split('.').skip_while(|label| !is_service(label)).nth(1).map(str::to_owned)
}

fn take_signer(
    url: &Uri,
    endpoint: &Endpoint,
    options: &mut Options,
) -> Result<Option<Signer>, SettingError> {
    let Some(id) = options.find(&KEY_ID)? else { return Ok(None) };
    if endpoint.query().is_some() || endpoint.has_credentials() {
        return Err(SettingError::conflict(
            "a signed call can have no parameters and no other credentials; write a version as NAME:VERSION",
        ));
    }
    Ok(Some(Signer {
        keys: AwsCredentials {
            key_id: id,
            secret: options.get(&SECRET_KEY)?,
            session_token: options.find(&SESSION_TOKEN)?,
        },
        region: options.get(&REGION).or_else(|why| region_of(url).ok_or(why))?,
        service: "lambda",
    }))
}

impl Remote {
    pub(super) fn open(to: &str, options: &mut Options, context: &Context) -> Result<Remote, SettingError> {
        let url: Uri = (without_kind(to).parse().ok().filter(|_| is_url(to))).ok_or(SettingError::Url(
            "the URL of a function must start with lambda+https:// or function+https://, or with http",
        ))?;
        if url.host().is_some_and(|host| host.to_ascii_lowercase().contains(".lambda-url.")) {
            return Err(SettingError::Url(
                "a function URL wraps each event, so the handler would see no records; use lambda+ with the Invoke API",
            ));
        }
        let is_lambda = to.starts_with("lambda+");
        if is_lambda && !url.path().ends_with("/invocations") {
            return Err(SettingError::Url(
                "a URL with lambda+ must have the path /2015-03-31/functions/NAME/invocations",
            ));
        }
        if options.find(&endpoint::TIMEOUT_MS)?.is_some() {
            return Err(SettingError::conflict("a function has call.timeout instead of request.timeout.ms"));
        }
        let default = if is_lambda { CALL_TIMEOUT_MAX + LAMBDA_MARGIN } else { Duration::from_secs(60) };
        let timeout = options.find(&CALL_TIMEOUT)?.unwrap_or(default);
        let statuses = options.find(&REJECT_STATUSES)?;
        let reject_statuses =
            parse_statuses(statuses.as_deref().unwrap_or(if is_lambda { "413" } else { "400,413,422,500" }))?;
        let mut endpoint = Endpoint::open(to, options, context)?;
        let signer = take_signer(&url, &endpoint, options)?;
        endpoint.timeout = 2 * timeout;
        endpoint.response_bytes_max = Some(RESPONSE_BYTES_MAX);
        endpoint.secrets.extend(signer.iter().flat_map(|it| it.keys.secrets()).cloned());
        Ok(Remote {
            endpoint,
            clock: context.host.clock().clone(),
            url,
            is_lambda,
            reject_statuses,
            signer,
            timeout,
        })
    }

    /// AWS's emulator serves only this name, and crashes at a second concurrent call.
    pub(super) fn is_emulator(&self) -> bool {
        self.url.path().ends_with("/functions/function/invocations")
    }

    async fn post(&self, header: (&'static str, &str), body: Bytes) -> Result<Response<Bytes>, Failure> {
        let own = vec![("content-type", "application/json".to_owned()), (header.0, header.1.to_owned())];
        let headers = match &self.signer {
            Some(signer) => signer.sign("POST", &self.url, own, &body, self.clock.wall_ms()),
            None => own,
        };
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        self.endpoint.send(Method::POST, "", &headers, body).await
    }

    fn classify(&self, response: Response<Bytes>) -> Result<Bytes, CallError> {
        let (has, body) = (|name| response.headers().contains_key(name), response.body());
        let failed = |text: &str| Err(CallError::Failed(self.endpoint.excerpt(text)));
        match response.status().as_u16() {
            // Lambda has only queued or checked the call.
            201..=299 if self.is_lambda => Err(CallError::Unreachable(self.endpoint.failure(&response))),
            200..=299 if has("x-amz-function-error") => {
                failed(&error_in(body).unwrap_or_else(|| self.endpoint.describe(&response)))
            }
            200..=299 if has("x-amz-executed-version") => Ok(response.into_body()),
            // AWS's emulator sends neither header. It reports a runtime that has exited with 502.
            200..=299 | 502 if let Some(error) = error_in(body) => failed(&error),
            200..=299 if body.starts_with(b"Task timed out after") => failed(&String::from_utf8_lossy(body)),
            200..=299 => Ok(response.into_body()),
            status if self.reject_statuses.contains(&status) => failed(&self.endpoint.describe(&response)),
            _ => Err(CallError::Unreachable(self.endpoint.failure(&response))),
        }
    }
}

impl Handler for Remote {
    fn excerpt(&self, text: &str) -> String {
        self.endpoint.excerpt(text)
    }

    fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            // The emulator would run the handler for any request with the path of the function.
            if !self.is_lambda || self.signer.is_none() || self.is_emulator() {
                return self.endpoint.test_server(if self.is_lambda { "/test" } else { "" }).await;
            }
            let response = self.post(("x-amz-invocation-type", "DryRun"), Bytes::from_static(b"{}")).await?;
            if response.status().is_success() { Ok(()) } else { Err(self.endpoint.failure(&response)) }
        })
    }

    fn call<'a>(&'a self, request_id: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            // A slow token endpoint must not count as a time-out of the handler.
            self.endpoint.renew_token().await.map_err(CallError::Unreachable)?;
            if let Ok(response) =
                self.clock.timeout(self.timeout, self.post(("x-request-id", request_id), event)).await
            {
                return self.classify(response.map_err(CallError::Unreachable)?);
            }
            let text = format!(
                "{} did not respond within {:?} (call.timeout)",
                self.endpoint.server(),
                self.timeout
            );
            Err(if self.is_lambda {
                CallError::Unreachable(Failure::Unavailable(text))
            } else {
                CallError::Failed(text)
            })
        })
    }
}
