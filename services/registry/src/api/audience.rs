//! Finds out which fields a client can read in a response.

use axum::http::HeaderMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// Confluent's Java client before 8.0 gets the fields of Confluent 7. Before 6.2, it fails at any other field.
    OldJava,
    Other,
    /// It has declared that it ignores unknown fields.
    Tolerant,
}

impl Audience {
    pub(super) fn of(headers: &HeaderMap) -> Audience {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        // That client uses `HttpURLConnection`, which appends its name to the agent of the application.
        let is_java = header("user-agent").split(' ').any(|product| product.starts_with("Java/"));
        if header("confluent-accept-unknown-properties").eq_ignore_ascii_case("true") {
            Audience::Tolerant
        } else if is_java {
            Audience::OldJava
        } else {
            Audience::Other
        }
    }
}
