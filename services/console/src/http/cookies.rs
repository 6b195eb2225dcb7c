//! The cookies of the console.

use axum::http::header::{COOKIE, SET_COOKIE};
use axum::response::Response;
use percent_encoding::percent_decode_str;

use super::incoming::Incoming;
use super::response;
use crate::url::encoded;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cookie {
    Session,
    /// The state of a single sign-on in progress.
    SignOn,
    /// The last user has logged out, but the identity provider may still have that user's session.
    SignedOut,
    /// The result of a change, for the next page.
    Notice,
    Theme,
    /// `console.js` sets it if the user has not.
    Zone,
}

impl Incoming {
    pub(crate) fn cookie(&self, cookie: Cookie) -> Option<String> {
        let prefix = format!("{}=", self.cookie_name(cookie));
        let all =
            self.headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|it| *it == b';'));
        let mut all = all.filter_map(|pair| std::str::from_utf8(pair).ok());
        let value = all.find_map(|pair| pair.trim().strip_prefix(prefix.as_str()))?;
        Some(percent_decode_str(value).decode_utf8().ok()?.into_owned())
    }

    pub(crate) fn with_cookie(&self, response: Response, cookie: Cookie, value: &str) -> Response {
        let seconds = match cookie {
            Cookie::Session => self.console.config.server.long("weir.console.session.ms") / 1000,
            Cookie::SignOn => 600,
            Cookie::Notice => 60,
            Cookie::SignedOut | Cookie::Theme | Cookie::Zone => 365 * 24 * 3600,
        };
        response::with_header(response, SET_COOKIE, &self.cookie_line(cookie, value, seconds))
    }

    pub(crate) fn without_cookie(&self, response: Response, cookie: Cookie) -> Response {
        response::with_header(response, SET_COOKIE, &self.cookie_line(cookie, "", 0))
    }

    /// Browsers share cookies between the ports of a host, so the name of the session contains the cluster id. They
    /// accept a name with the prefix `__Secure-` only over TLS.
    fn cookie_name(&self, cookie: Cookie) -> String {
        let secure = if self.source.is_https { "__Secure-" } else { "" };
        match cookie {
            Cookie::Session => format!("{secure}weir-session-{}", encoded(&self.console.cluster_id)),
            Cookie::SignOn => format!("{secure}weir-sign-on"),
            Cookie::SignedOut => format!("{secure}weir-signed-out"),
            Cookie::Notice => format!("{secure}weir-notice"),
            Cookie::Theme => "weir-theme".to_owned(),
            Cookie::Zone => "weir-zone".to_owned(),
        }
    }

    fn cookie_line(&self, cookie: Cookie, value: &str, seconds: i64) -> String {
        let (name, value, path) = (self.cookie_name(cookie), encoded(value), self.url("/"));
        let mut line = format!("{name}={value}; Path={path}; Max-Age={seconds}; SameSite=Lax");
        if !matches!(cookie, Cookie::Theme | Cookie::Zone) {
            line += if self.source.is_https { "; HttpOnly; Secure" } else { "; HttpOnly" };
        }
        let domain = &self.console.config.cookie_domain;
        let is_in_domain = format!(".{}", self.source.authority.host()).ends_with(&format!(".{domain}"));
        if matches!(cookie, Cookie::Session | Cookie::SignedOut) && !domain.is_empty() && is_in_domain {
            line += &format!("; Domain={domain}");
        }
        line
    }
}
