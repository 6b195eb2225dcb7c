//! The parts that all pages share: the document's head, the navigation and the footer.

use maud::DOCTYPE;
use security::console::User;

use super::menu;
use crate::http::cookies::Cookie;
use crate::http::incoming::Incoming;
use crate::prelude::*;

/// The characters of the cluster id that the header shows for a cluster without a name.
const SHORT_ID_CHARS: usize = 8;

pub(crate) fn assets() -> Vec<Route> {
    vec![
        Route::style(
            "/assets/console.css",
            concat!(
                include_str!("../../assets/console.css"),
                include_str!("../../assets/chart.css"),
                include_str!("../../assets/deliveries.css"),
                include_str!("../../assets/messages.css"),
                include_str!("../../assets/schemas.css")
            ),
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
            (cluster(visit))
            button.unfold type="button" popovertarget="navigation" { "Menu" }
            // Only narrow screens fold it.
            div id="navigation" popover {
                (menu::render(visit))
                div.account { (account(visit)) }
            }
        }
        main id="content" tabindex="-1" data-refresh[is_refreshing] { (content) }
        footer {
            span { "Weir " (env!("CARGO_PKG_VERSION")) ", node " (visit.settings().int("node.id")) }
            span { "Times in " (visit.zone_name()) }
            a href=(visit.url("/preferences")) { "Preferences" }
            span id="stale" role="status" {}
        }
    }
}

pub(crate) fn cluster_name(visit: &Visit) -> Option<String> {
    Some(visit.settings().string("weir.console.cluster.name")).filter(|name| !name.is_empty())
}

/// The name of the cluster, and an address to which its clients connect.
fn cluster(visit: &Visit) -> Markup {
    let image = visit.unfiltered_image();
    let id = &visit.request().console.cluster_id;
    let name = cluster_name(visit)
        .unwrap_or_else(|| format!("Cluster {}", id.chars().take(SHORT_ID_CHARS).collect::<String>()));
    let internal = visit.settings().opt_string("inter.broker.listener.name").unwrap_or_default();
    let broker = image.cluster.brokers().min_by_key(|broker| (broker.fenced, broker.id));
    let listener = broker
        .and_then(|broker| broker.listeners.iter().min_by_key(|it| it.name.eq_ignore_ascii_case(&internal)));
    html! {
        div id="cluster" {
            strong title={ "Cluster id " (id) } { (widgets::name(&name)) }
            @if let Some(listener) = listener {
                small title="The address for clients" { (widgets::name(&format::address(listener))) }
            }
        }
    }
}

fn brand(request: &Incoming) -> Markup {
    html! {
        a.brand href=(request.url("/")) {
            img src=(request.url("/assets/icon.svg")) alt="" width="26" height="26";
            span { "Weir" }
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
