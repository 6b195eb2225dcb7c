//! Builds the response of a page: a whole document with heading, tabs and notes, or a fragment, or a file.

use std::fmt::Display;

use axum::http::{StatusCode, header};
use bytes::Bytes;

use crate::html::layout;
use crate::http::cookies::Cookie;
use crate::http::response;
use crate::prelude::*;
use crate::url::encoded;

/// Further notes about missing information are only counted.
const MISSING_SHOWN_MAX: usize = 8;

pub(crate) struct Page<'a> {
    visit: &'a Visit,
    title: String,
    crumbs: Vec<(String, Url)>,
    tabs: Vec<(String, Url)>,
    actions: Markup,
    menu: Vec<(&'static str, Url)>,
    summary: Option<Url>,
    head: Markup,
    problem: Option<Problem>,
    is_refreshing: bool,
}

impl<'a> Page<'a> {
    pub(crate) fn new(visit: &'a Visit, title: String) -> Page<'a> {
        Page {
            visit,
            title,
            crumbs: Vec::new(),
            tabs: Vec::new(),
            actions: Markup::default(),
            menu: Vec::new(),
            summary: None,
            head: Markup::default(),
            problem: None,
            is_refreshing: false,
        }
    }

    /// Adds a link to a parent page above the heading.
    pub(crate) fn crumb(mut self, label: impl Display, url: Url) -> Self {
        self.crumbs.push((label.to_string(), url));
        self
    }

    pub(crate) fn tab(mut self, label: impl Display, url: Url) -> Self {
        self.tabs.push((label.to_string(), url));
        self
    }

    /// Buttons beside the heading.
    pub(crate) fn actions(self, actions: Markup) -> Self {
        Page { actions, ..self }
    }

    /// Adds a rare or destructive action to the menu beside the heading.
    pub(crate) fn menu_item(mut self, label: &'static str, url: Url) -> Self {
        self.menu.push((label, url));
        self
    }

    /// A line beside the tabs. The browser loads it from this URL, so it does not delay the page.
    pub(crate) fn summary(self, url: Url) -> Self {
        Page { summary: Some(url), ..self }
    }

    /// The browser reloads the content periodically while the page is visible.
    pub(crate) fn refreshing(self) -> Self {
        Page { is_refreshing: !self.visit.is_post(), ..self }
    }

    pub(crate) fn script(self, path: &str) -> Self {
        Page { head: html! { (self.head) script type="module" src=(self.visit.url(path)) {} }, ..self }
    }

    pub(crate) fn style(self, path: &str) -> Self {
        Page { head: html! { (self.head) link rel="stylesheet" href=(self.visit.url(path)); }, ..self }
    }

    /// Shows why a form was rejected.
    pub(crate) fn error(self, error: Option<&str>) -> Self {
        self.problem(error.map(Problem::invalid))
    }

    /// Shows a problem above the content, and responds with its status.
    pub(crate) fn problem(self, problem: Option<Problem>) -> Self {
        Page { problem, ..self }
    }

    /// A page with one form that posts to the page itself. Only POST runs `submit`. If it fails, the form reappears.
    pub(crate) fn form(
        self,
        fields: Markup,
        submit: impl Future<Output = Outcome>,
    ) -> impl Future<Output = Outcome> {
        let submit = Box::pin(submit);
        async move {
            // Without the query, which could set fields that the user has cleared.
            let form = html! { div.card.narrow { (form::post(Url::new(self.visit.here().path), fields)) } };
            match self.visit.is_post() {
                true => submit.await.or_else(|problem| self.problem(Some(problem)).body(form)),
                false => self.body(form),
            }
        }
    }

    pub(crate) fn body(self, body: Markup) -> Outcome {
        let request = self.visit.request();
        let notice = request.cookie(Cookie::Notice).filter(|_| !request.is_from_script());
        let content = html! {
            (self.heading())
            @if let Some(notice) = &notice { div.note.good role="status" { (widgets::text(notice)) } }
            @if let Some(problem) = &self.problem { (widgets::alert(&self.visit.readable(&problem.text, self.visit.is_post()))) }
            (missing_note(self.visit))
            (body)
        };
        let frame = layout::frame(self.visit, self.is_refreshing, content);
        let status = self.problem.map_or(StatusCode::OK, |problem| problem.status);
        let title = match layout::cluster_name(self.visit) {
            Some(name) => format!("{} · {name}", self.title),
            None => self.title,
        };
        let response = response::html(status, layout::document(request, &title, self.head, frame));
        Ok(if notice.is_some() { request.without_cookie(response, Cookie::Notice) } else { response })
    }

    fn heading(&self) -> Markup {
        let here = self.visit.here();
        let is_here =
            |url: &&Url| url.path == here.path && url.query.iter().all(|it| here.query.contains(it));
        let current = self.tabs.iter().map(|(_, url)| url).filter(is_here).max_by_key(|url| url.query.len());
        html! {
            div.heading {
                div.title {
                    @if !self.crumbs.is_empty() {
                        nav.crumbs aria-label="Breadcrumb" {
                            @for (label, url) in &self.crumbs { a href=(url) { (widgets::name(label)) } }
                        }
                    }
                    h1 { (widgets::name(&self.title)) }
                    @if self.is_refreshing {
                        button.quiet id="updated" type="button" title="Pause or resume the updates" data-keep hidden {}
                    }
                }
                div.row {
                    (self.actions)
                    @if !self.menu.is_empty() {
                        details.menu {
                            summary.button { "More" }
                            div { @for (label, url) in &self.menu { a href=(url) { (label) } } }
                        }
                    }
                }
            }
            @if !self.tabs.is_empty() {
                div.tab-bar {
                    nav.tabs aria-label="Views" {
                        @for (label, url) in &self.tabs {
                            a href=(url) aria-current=[(current == Some(url)).then_some("page")] { (label) }
                        }
                    }
                    @if let Some(url) = &self.summary { p.muted id="summary" data-source=(url) data-keep {} }
                }
            }
        }
    }
}

/// Lists what the page could not find out. Empty if nothing is missing.
pub(crate) fn missing_note(visit: &Visit) -> Markup {
    let missing = visit.missing_parts();
    html! {
        @if !missing.is_empty() {
            div.note.warning.missing {
                strong { "Some information is missing" }
                ul {
                    @for (what, why) in missing.iter().take(MISSING_SHOWN_MAX) {
                        li { (widgets::name(what)) ": " (widgets::sentence(&visit.readable(why, false))) }
                    }
                    @if missing.len() > MISSING_SHOWN_MAX { li { (missing.len() - MISSING_SHOWN_MAX) " more" } }
                }
            }
        }
    }
}

/// The page that replaces one that failed.
pub(crate) fn of_problem(visit: &Visit, problem: Problem) -> Outcome {
    let advice = html! {
        @if problem.status == StatusCode::FORBIDDEN {
            p { "The console has the permissions of " (widgets::name(&visit.user().to_string())) "." }
        }
        p { a href=(visit.url("/")) { "Go to the overview" } }
    };
    visit.page(problem.title()).problem(Some(problem)).body(advice)
}

/// HTML that a script inserts into a page.
pub(crate) fn fragment(markup: Markup) -> Outcome {
    Ok(response::html(StatusCode::OK, markup))
}

/// A file that the browser saves and never displays.
pub(crate) fn download(file_name: &str, content: impl Into<Bytes>) -> Outcome {
    let response = response::of(StatusCode::OK, "application/octet-stream", content.into());
    let disposition = format!("attachment; filename=\"{}\"", encoded(file_name));
    Ok(response::with_header(response, header::CONTENT_DISPOSITION, &disposition))
}
