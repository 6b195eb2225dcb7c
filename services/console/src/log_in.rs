//! The log-in page, the log-in by password and the log-out. A broker checks the credentials and stores the session.

pub(crate) mod oidc;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::TryFutureExt;
use gateway::{GatewayError, Visitor};
use host::Instant;
use security::console::{Call, LogIn, Secret, SessionToken};
use tokio::sync::Mutex;

use crate::html::layout;
use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::http::response;
use crate::prelude::*;
use crate::url;

const FORM_BYTES_MAX: usize = 16 * 1024;
const USER_BYTES_MAX: usize = 1024;
/// The time between two failed attempts in one lane.
const FAILURE_DELAY: Duration = Duration::from_millis(500);
/// A successful attempt also costs a password hash, and it writes to the metadata log.
const SUCCESS_DELAY: Duration = Duration::from_millis(100);
const LANE_WAIT_MAX: Duration = Duration::from_secs(20);

/// Attempts from one address run one after the other. This limits password guessing and the CPU time for hashing.
/// Each lane holds the earliest time of its next attempt.
#[derive(Default)]
pub(crate) struct Lanes([Mutex<Instant>; 16]);

impl Lanes {
    fn of(&self, address: IpAddr) -> &Mutex<Instant> {
        let mut hasher = DefaultHasher::new();
        address.hash(&mut hasher);
        &self.0[hasher.finish() as usize % self.0.len()]
    }
}

/// Whether `respond` handles this path also for a user who is logged in.
pub(crate) fn has_path(path: &str) -> bool {
    ["/login", "/logout", oidc::BEGIN, oidc::CALLBACK, oidc::END].contains(&path)
}

/// Every other path shows the log-in page, which then leads back to it.
pub(crate) async fn respond(request: &Incoming, visitor: &Visitor, body: Body) -> Outcome {
    let is_post = request.method == Method::POST;
    let fields = if has_path(&request.path) { request.form(body, FORM_BYTES_MAX).await? } else { Vec::new() };
    let mut form = LogInForm {
        user: url::value(&fields, "user"),
        next: url::value(if is_post { &fields } else { &request.query }, "next").to_owned(),
        problem: None,
    };
    let outcome = match (is_post, request.path.as_str()) {
        (true, "/login") if form.user.len() > USER_BYTES_MAX => {
            Err(Problem::invalid("The user name is too long."))
        }
        (true, "/login") => {
            let password = url::value(&fields, "password").to_owned();
            let secret = async { Ok(vec![Secret::Password { user: form.user.to_owned(), password }]) };
            open_session(request, visitor, secret, &form.next).await
        }
        (true, "/logout") => return Ok(log_out(request, visitor).await),
        (true, _) => Err(Problem {
            status: StatusCode::UNAUTHORIZED,
            text: "Nothing was changed, because you are not logged in.".to_owned(),
        }),
        (false, oidc::BEGIN) => oidc::begin(request, visitor, &form.next).await,
        (false, oidc::CALLBACK) => oidc::finish(request, visitor).await,
        (false, oidc::END) => oidc::end(request, visitor).await,
        (false, "/login" | "/logout") => return Ok(form.page(request, visitor, StatusCode::OK)),
        (false, _) => {
            form.next = request.here().to_string();
            return Ok(form.page(request, visitor, StatusCode::UNAUTHORIZED));
        }
    };
    Ok(outcome.unwrap_or_else(|problem| {
        LogInForm { problem: Some(problem.text), ..form }.page(request, visitor, problem.status)
    }))
}

/// Logs in with the first of the secrets that a broker accepts.
async fn open_session(
    request: &Incoming,
    visitor: &Visitor,
    secrets: impl Future<Output = Result<Vec<Secret>, Problem>>,
    next: &str,
) -> Outcome {
    let console = &request.console;
    let token: SessionToken = in_lane(request, async {
        let mut refusal = Problem::denied("There are no credentials.");
        for secret in secrets.await? {
            let call = Call::LogIn(LogIn {
                secret,
                certificates: request.source.certificates.clone(),
                lifetime_ms: console.config.server.long("weir.console.session.ms"),
            });
            match console.gateway.call(request.source.address, visitor, &call).await {
                Err(denied @ GatewayError::Denied(_)) => refusal = denied.into(),
                result => return result.map_err(Problem::from),
            }
        }
        Err(refusal)
    })
    .await?;
    let root = request.url("/").to_string();
    let response = response::redirect(if is_within(&root, next) { next } else { &root });
    Ok(request.with_cookie(response, Cookie::Session, &token.0))
}

/// Runs an attempt when its lane allows it.
async fn in_lane<T>(
    request: &Incoming,
    attempt: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let clock = request.console.host.clock();
    let lane = clock.timeout(LANE_WAIT_MAX, request.console.lanes.of(request.source.address).lock()).await;
    let mut not_before =
        lane.map_err(|_| Problem::unavailable("There are too many log-ins. Try again later."))?;
    clock.sleep_until(*not_before).await;
    // The delay is set in advance, so that a client cannot avoid it by disconnecting.
    *not_before = clock.now() + FAILURE_DELAY;
    let result = Box::pin(attempt).await?;
    *not_before = clock.now() + SUCCESS_DELAY;
    Ok(result)
}

/// Whether a redirect to `target` stays in the console. Browsers ignore tabs, and read `//` and `/\` as another host.
fn is_within(root: &str, target: &str) -> bool {
    target.starts_with(root)
        && !target.starts_with("//")
        && target.chars().all(|c| c.is_ascii_graphic() && c != '\\')
}

async fn log_out(request: &Incoming, visitor: &Visitor) -> Response {
    let call = Call::LogOut(SessionToken(request.cookie(Cookie::Session).unwrap_or_default()));
    let attempt = request.console.gateway.call(request.source.address, visitor, &call);
    let response = match in_lane(request, attempt.map_err(Problem::from)).await {
        Ok(()) => response::redirect(&request.url("/login").to_string()),
        Err(Problem { text, .. }) => {
            let problem =
                Some(format!("This browser is logged out, but the cluster still has the session: {text}"));
            LogInForm { user: "", next: String::new(), problem }.page(
                request,
                visitor,
                StatusCode::SERVICE_UNAVAILABLE,
            )
        }
    };
    let response = request.without_cookie(response, Cookie::Session);
    if oidc::is_offered(request, visitor) {
        request.with_cookie(response, Cookie::SignedOut, "true")
    } else {
        response
    }
}

struct LogInForm<'a> {
    user: &'a str,
    /// The page to show after the log-in.
    next: String,
    problem: Option<String>,
}

impl LogInForm<'_> {
    fn page(&self, request: &Incoming, visitor: &Visitor, status: StatusCode) -> Response {
        let identity = &visitor.identity;
        let content = html! {
            p.muted { "Use the same account as for Kafka clients." }
            @if let Some(problem) = &self.problem { (widgets::alert(problem)) }
            @if identity.accepts_passwords { (form::post(request.url("/login"), self.fields())) }
            @if oidc::is_offered(request, visitor) {
                // A link, because the content security policy forbids a form to redirect to another site.
                (widgets::button(request.url(oidc::BEGIN).with("next", &self.next), "Use single sign-on"))
                @if request.cookie(Cookie::SignedOut).is_some() {
                    small { a href=(request.url(oidc::END)) { "Also log out at the identity provider" } }
                }
            } @else if identity.accepts_tokens && !identity.accepts_passwords {
                p { "Single sign-on needs the setting " code { "weir.console.oidc.client.id" } "." }
            }
            @if identity.accepts_certificates {
                small { "To log in with a client certificate, import it into your browser and connect with HTTPS." }
            }
        };
        response::html(status, layout::entrance(request, "Log in", content))
    }

    fn fields(&self) -> Markup {
        html! {
            label.field {
                span { "User" }
                input name="user" value=(self.user) required autofocus autocomplete="username" autocapitalize="off";
            }
            label.field {
                span { "Password" }
                input name="password" type="password" required autocomplete="current-password";
            }
            (form::hidden("next", &self.next))
            (form::submit("Log in"))
        }
    }
}
