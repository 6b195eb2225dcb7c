//! The table from method and path to a page or an asset.

use axum::http::Method;
use percent_encoding::percent_decode_str;
use wire::BoxFuture;

use crate::problem::Outcome;
use crate::url::Pairs;
use crate::visit::Visit;

pub(crate) const FORM_BYTES_MAX: usize = 1 << 20;
/// Enough for a message of 10 MB in which every byte is escaped.
const LARGE_FORM_BYTES_MAX: usize = 32 << 20;

pub(crate) type Handler = Box<dyn Fn(Visit) -> BoxFuture<'static, Outcome> + Send + Sync>;

pub(crate) enum Content {
    /// Runs with the rights of a user.
    Page { handler: Handler, form_bytes_max: usize },
    /// A file that is built into the binary. It needs no log-in.
    Asset { media_type: &'static str, text: &'static str },
}

pub(crate) struct Route {
    methods: &'static [Method],
    /// A path, in which `{name}` matches one segment.
    pattern: &'static str,
    content: Content,
}

impl Route {
    /// A page that changes nothing. Other sites can link to it.
    pub(crate) fn get<F>(pattern: &'static str, page: fn(Visit) -> F) -> Route
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let handler: Handler = Box::new(move |visit| Box::pin(page(visit)));
        let content = Content::Page { handler, form_bytes_max: FORM_BYTES_MAX };
        Route { methods: &[Method::GET], pattern, content }
    }

    /// The target of a form. Only pages of the console can submit it.
    pub(crate) fn post<F>(pattern: &'static str, page: fn(Visit) -> F) -> Route
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        Route { methods: &[Method::POST], ..Route::get(pattern, page) }
    }

    /// A page that shows a form and is also its target.
    pub(crate) fn form<F>(pattern: &'static str, page: fn(Visit) -> F) -> Route
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        Route { methods: &[Method::GET, Method::POST], ..Route::get(pattern, page) }
    }

    /// For a form that contains a message or a list of partitions.
    pub(crate) fn with_large_form(mut self) -> Route {
        if let Content::Page { form_bytes_max, .. } = &mut self.content {
            *form_bytes_max = LARGE_FORM_BYTES_MAX;
        }
        self
    }

    pub(crate) fn script(path: &'static str, text: &'static str) -> Route {
        Route::asset(path, "text/javascript; charset=utf-8", text)
    }

    pub(crate) fn style(path: &'static str, text: &'static str) -> Route {
        Route::asset(path, "text/css; charset=utf-8", text)
    }

    pub(crate) fn asset(path: &'static str, media_type: &'static str, text: &'static str) -> Route {
        Route { methods: &[Method::GET], pattern: path, content: Content::Asset { media_type, text } }
    }

    /// The values of the pattern's placeholders, if the path matches.
    fn captures(&self, path: &str) -> Option<Pairs> {
        let (mut segments, mut captures) = (path.split('/'), Pairs::new());
        for expected in self.pattern.split('/') {
            let segment = segments.next()?;
            match expected.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
                Some(name) if !segment.is_empty() => {
                    let value = percent_decode_str(segment).decode_utf8().ok()?;
                    captures.push((name.to_owned(), value.into_owned()));
                }
                _ if segment == expected => {}
                _ => return None,
            }
        }
        segments.next().is_none().then_some(captures)
    }
}

/// Finds the matching route with the fewest placeholders.
pub(crate) fn find<'a>(routes: &'a [Route], method: &Method, path: &str) -> Option<(&'a Content, Pairs)> {
    let routes = routes.iter().filter(|route| route.methods.contains(method));
    let matching = routes.filter_map(|route| Some((&route.content, route.captures(path)?)));
    matching.min_by_key(|(_, captures)| captures.len())
}
