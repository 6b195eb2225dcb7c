//! The parts that all pages share: the document's head, the navigation and the footer.

use maud::DOCTYPE;
use security::console::User;

use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::prelude::*;

/// The label and path of each entry, and the prefixes of the paths that belong to it.
const NAVIGATION: [(&str, &str, &[&str]); 8] = [
    ("Overview", "/", &[]),
    ("Topics", "/topics", &["/topic", "/message"]),
    ("Groups", "/groups", &["/group"]),
    ("Transactions", "/transactions", &["/transaction"]),
    ("Mirrors", "/mirrors", &["/mirror"]),
    ("Brokers", "/brokers", &["/broker"]),
    ("Access", "/users", &["/user", "/acl", "/quota"]),
    ("Audit", "/audit", &["/audit"]),
];

pub(crate) fn assets() -> Vec<Route> {
    vec![
        Route::style(
            "/assets/console.css",
            concat!(include_str!("../../assets/console.css"), include_str!("../../assets/chart.css")),
        ),
        Route::script("/assets/console.js", include_str!("../../assets/console.js")),
        Route::asset("/assets/icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
    ]
}

pub(crate) fn document(request: &Incoming, title: &str, head: Markup, body: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" data-theme=[request.cookie(Cookie::Theme)] data-root=(request.url("/")) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title.replace(widgets::is_invisible, "\u{fffd}")) " · Weir" }
                link rel="icon" href=(request.url("/assets/icon.svg"));
                link rel="stylesheet" href=(request.url("/assets/console.css"));
                script type="module" src=(request.url("/assets/console.js")) {}
                (head)
            }
            body { (body) }
        }
    }
}

/// A document without navigation, for a visitor who is not logged in.
pub(crate) fn entrance(request: &Incoming, title: &str, content: Markup) -> Markup {
    let body =
        html! { main.entrance id="content" { (brand(request)) div.card.stack { h1 { (title) } (content) } } };
    document(request, title, Markup::default(), body)
}

/// Surrounds the content with the navigation and the footer.
pub(crate) fn frame(visit: &Visit, is_refreshing: bool, content: Markup) -> Markup {
    let request = visit.request();
    html! {
        header.top {
            a.skip href="#content" { "Skip to content" }
            (brand(request))
            nav aria-label="Main" {
                @for (label, path, prefixes) in NAVIGATION {
                    @let is_current = request.path == path || prefixes.iter().any(|it| request.path.starts_with(it));
                    a href=(visit.url(path)) aria-current=[is_current.then_some("true")] { (label) }
                }
            }
            div.account { (account(visit)) }
        }
        main id="content" tabindex="-1" data-refresh[is_refreshing] { (content) }
        footer {
            span { "Weir " (env!("CARGO_PKG_VERSION")) ", node " (visit.settings().int("node.id")) }
            span { "Times in " (visit.zone_name()) }
            a href=(visit.url("/preferences")) { "Preferences" }
            @if is_refreshing { button.quiet id="pause" type="button" hidden { "Pause updates" } }
            span id="stale" role="status" {}
        }
    }
}

fn brand(request: &Incoming) -> Markup {
    html! {
        a.brand href=(request.url("/")) {
            img src=(request.url("/assets/icon.svg")) alt="" width="26" height="26";
            "Weir"
        }
    }
}

fn account(visit: &Visit) -> Markup {
    match visit.account() {
        User::Anonymous => html! { span.muted { "No authentication" } },
        User::Certificate(name) => {
            html! { span id="user" { (widgets::name(name)) } span.muted { "by certificate" } }
        }
        User::Session(name) => html! {
            span id="user" { (widgets::name(name)) }
            form method="post" action=(visit.url("/logout")) { button.quiet { "Log out" } }
        },
    }
}
