//! One request of a user: its parameters, the user's Kafka client, and what the page could not find out.
//!
//! **Invariant:** pages learn about the cluster only through `Visit::client`, so brokers authorize all that they show.
//! `Visit::unfiltered_image` names the exceptions.

use std::any::Any;
use std::fmt::Display;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use admin::Client;
use axum::http::{Method, Request, StatusCode};
use bytes::Bytes;
use gateway::Lease;
use host::{Host, Instant, Mutex};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use protocol::InternalTopic;
use protocol::config::Configs;
use security::console::User;
use wire::Principal;
use wire::client::ClientSecurity;

use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::http::response;
use crate::page::Page;
use crate::problem::{self, Outcome, Problem};
use crate::url::{self, Pairs, Url};

/// Keeps the cookie that carries a notice below the 4 KiB that browsers and proxies accept.
const NOTICE_CHARS_MAX: usize = 250;

/// Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Visit(Arc<Inner>);

struct Inner {
    request: Arc<Incoming>,
    user: User,
    lease: Lease,
    /// From the path, the form and the query, in this order.
    params: Pairs,
    zone: TimeZone,
    deadline: Instant,
    missing: Mutex<Vec<(String, String)>>,
}

impl Visit {
    pub(crate) fn new(request: Arc<Incoming>, user: User, lease: Lease, mut params: Pairs) -> Visit {
        params.extend(request.query.iter().cloned());
        let of_cookie = || TimeZone::get(&request.cookie(Cookie::Zone)?).ok();
        let zone = TimeZone::get(url::value(&params, "tz")).ok().or_else(of_cookie).unwrap_or(TimeZone::UTC);
        let deadline = request.received + request.wait();
        let missing = Mutex::default();
        Visit(Arc::new(Inner { request, user, lease, params, zone, deadline, missing }))
    }

    /// A client with the user's rights. Its connections return to the pool when the last clone of the visit is dropped.
    pub(crate) fn client(&self) -> &Client {
        self.0.lease.client()
    }

    /// Allows later pages to reuse the connections, unless an abandoned request may still occupy one.
    pub(crate) fn finish(&self) {
        if self.missing_parts().is_empty() {
            self.0.lease.allow_reuse();
        }
    }

    pub(crate) fn host(&self) -> &Host {
        &self.request().console.host
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.host().clock().wall_ms()
    }

    pub(crate) fn request(&self) -> &Incoming {
        &self.0.request
    }

    pub(crate) fn account(&self) -> &User {
        &self.0.user
    }

    pub(crate) fn user(&self) -> &Principal {
        self.0.lease.principal()
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.request().source.address
    }

    pub(crate) fn is_post(&self) -> bool {
        self.request().method == Method::POST
    }

    /// A parameter of the path, the form or the query. Empty if it is absent.
    pub(crate) fn param(&self, name: &str) -> &str {
        url::value(&self.0.params, name)
    }

    /// All values of a parameter.
    pub(crate) fn params(&self, name: &str) -> Vec<&str> {
        self.0.params.iter().filter(|(other, _)| other == name).map(|(_, value)| value.as_str()).collect()
    }

    /// None if the parameter is absent or blank.
    pub(crate) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let text = self.param(name).trim();
        let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
        parsed.map_err(|_| Problem::invalid(format!("{text:?} is not a valid value for {name}.")))
    }

    /// Whether the user has seen the warnings of this form.
    pub(crate) fn is_confirmed(&self) -> bool {
        !self.param("confirmed").is_empty()
    }

    /// Checks the field of `form::confirmation`.
    pub(crate) fn confirm(&self, name: &str) -> Result<(), Problem> {
        match self.params("confirmation") == [name] {
            true => Ok(()),
            false => Err(Problem::invalid(format!("Nothing was changed. Type {name} to confirm."))),
        }
    }

    pub(crate) fn url(&self, path: &str) -> Url {
        self.request().url(path)
    }

    /// The URL of this page.
    pub(crate) fn here(&self) -> Url {
        self.request().here()
    }

    pub(crate) fn zone(&self) -> &TimeZone {
        &self.0.zone
    }

    pub(crate) fn zone_name(&self) -> &str {
        self.0.zone.iana_name().unwrap_or("UTC")
    }

    /// A time in the user's zone. The zone's abbreviation distinguishes the hour that repeats when clocks change.
    pub(crate) fn time(&self, ms: i64) -> Markup {
        let Ok(time) = Timestamp::from_millisecond(ms) else { return html! { (ms) " ms" } };
        let local = time.to_zoned_datetime(self.0.zone.clone()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string();
        let exact = time.to_string();
        html! { time datetime=(exact) title=(exact) { (local) } }
    }

    /// How much longer the page may wait for optional information.
    pub(crate) fn time_left(&self) -> Duration {
        self.0.deadline - self.host().clock().now().min(self.0.deadline)
    }

    /// Reads something that the page can do without. If that fails or takes too long, the page says so.
    pub(crate) fn part<T, E: Into<String>>(
        &self,
        what: &str,
        read: impl Future<Output = Result<T, E>>,
    ) -> impl Future<Output = Option<T>> {
        let read = Box::pin(read);
        async move {
            // A part that starts late still gets a moment, in which a healthy broker can respond.
            let limit = self.time_left().max(self.request().console.config.wait / 10);
            // Cancellation is safe: parts only read.
            let result = self.host().clock().timeout(limit, read).await;
            match result {
                Ok(Ok(found)) => return Some(found),
                Ok(Err(why)) => self.missing(what, why),
                Err(_) => self.missing(what, "no response in time"),
            }
            None
        }
    }

    /// An error in words for this page. `is_change` says whether the failed request was to change something.
    pub(crate) fn readable(&self, error: &str, is_change: bool) -> String {
        problem::readable(error, |kind| self.missing_permission(kind, is_change))
    }

    /// Adds a note about missing information to the page.
    pub(crate) fn missing(&self, what: &str, why: impl Into<String>) {
        let note = (what.to_owned(), why.into());
        let mut missing = self.0.missing.lock();
        if !missing.contains(&note) {
            missing.push(note);
        }
    }

    /// Adds a note if a partition of this topic has no leader. No broker then lists what that partition stores.
    pub(crate) fn check_coordinators(&self, what: &str, topic: InternalTopic) {
        let image = self.unfiltered_image();
        let stored = image.topics.by_name(topic.name());
        if stored.is_some_and(|stored| stored.partitions.values().any(|partition| partition.leader < 0)) {
            self.missing(what, "some may be missing, because a coordinator is offline");
        }
    }

    pub(crate) fn missing_parts(&self) -> Vec<(String, String)> {
        self.0.missing.lock().clone()
    }

    pub(crate) fn page(&self, title: impl Display) -> Page<'_> {
        Page::new(self, title.to_string())
    }

    pub(crate) fn redirect(&self, url: Url) -> Outcome {
        Ok(response::redirect(&url.to_string()))
    }

    /// Redirects after a change. The next page shows the notice.
    pub(crate) fn done(&self, url: Url, notice: impl Display) -> Outcome {
        let notice: String = notice.to_string().chars().take(NOTICE_CHARS_MAX).collect();
        Ok(self.request().with_cookie(self.redirect(url)?, Cookie::Notice, &notice))
    }

    /// The node's metadata. It ignores permissions, so a page may use it only for an action that a broker has
    /// authorized, or to show what needs no permission, such as the addresses for clients, or the service that owns a
    /// topic or group that the user can see.
    pub(crate) fn unfiltered_image(&self) -> Arc<metadata::Image> {
        (self.request().console.image)()
    }

    /// The static settings of this node.
    pub(crate) fn settings(&self) -> &Configs {
        &self.request().console.config.server
    }

    /// Sends a request to an external service. Its address must come from the settings, never from a user.
    pub(crate) async fn fetch(
        &self,
        request: Request<Bytes>,
        security: Option<ClientSecurity>,
    ) -> Result<(StatusCode, Bytes), String> {
        (self.request().console.http_client)(request, security).await
    }

    /// The node's only value of this type, such as a cache. All users share it.
    pub(crate) fn shared<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        self.shared_with(T::default)
    }

    /// Like `shared`. The first call creates the value.
    pub(crate) fn shared_with<T: Any + Send + Sync>(&self, create: impl FnOnce() -> T) -> Arc<T> {
        let mut shared = self.request().console.shared.lock();
        Arc::clone(shared.get_or_insert_with(|| Arc::new(create())))
    }
}
