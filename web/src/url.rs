//! Splits URLs into their parts.
//!
//! **Invariant:** each part is a slice of the text. Nothing is decoded or normalized, and the caller checks the parts.

/// `SCHEME://AUTHORITY/PATH?QUERY`. A `#` has no meaning. Not `Debug`, because it may contain a password.
#[derive(Clone, Copy)]
pub struct UrlParts<'a> {
    pub scheme: &'a str,
    /// All that follows `://`.
    pub rest: &'a str,
    pub authority: &'a str,
    /// Without its first slash.
    pub path: &'a str,
    pub query: Option<&'a str>,
}

impl UrlParts<'_> {
    /// None if the text has no `://`.
    pub fn of(url: &str) -> Option<UrlParts<'_>> {
        let (scheme, rest) = url.split_once("://")?;
        let (address, query) = split_query(rest);
        let (authority, path) = address.split_once('/').unwrap_or((address, ""));
        Some(UrlParts { scheme, rest, authority, path, query })
    }
}

pub fn split_query(text: &str) -> (&str, Option<&str>) {
    text.split_once('?').map_or((text, None), |(before, query)| (before, Some(query)))
}

/// Splits [`UrlParts::rest`] at its last `@`, because users often do not encode their passwords.
pub fn split_user(rest: &str) -> (Option<&str>, &str) {
    rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_stay_as_they_are_written() {
        for (url, expected) in [
            ("S3://Lake/a b/../%2e//é#", ("S3", "Lake", "a b/../%2e//é#", None)),
            ("iceberg+file:///data/", ("iceberg+file", "", "data/", None)),
            ("https://u:p@[::1]:443?/a?b://c", ("https", "u:p@[::1]:443", "", Some("/a?b://c"))),
        ] {
            let parts = UrlParts::of(url).unwrap();
            assert_eq!((parts.scheme, parts.authority, parts.path, parts.query), expected);
        }
        assert!(UrlParts::of("host:80/a").is_none());
    }

    #[test]
    fn a_password_may_contain_separators() {
        assert_eq!(split_user("u:a@b/c?@host:1"), (Some("u:a@b/c?"), "host:1"));
        assert_eq!(split_user("host:1"), (None, "host:1"));
    }
}
