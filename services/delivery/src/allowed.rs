//! The URL prefixes to which the operator allows deliveries.
//!
//! **Invariant:** a URL that two programs could read differently is rejected, never corrected. Errors do not repeat such
//! a URL, because it may contain a password.

use std::net::{Ipv4Addr, Ipv6Addr};

use percent_encoding::percent_decode;
use web::UrlParts;

const SETTING: &str = "weir.delivery.allowed.destinations";
/// The entry that allows every server on a loopback address, on any port.
pub const LOOPBACK: &str = "loopback";
const URL_BYTES_MAX: usize = 8192;
/// A proxy and the server behind it may each decode a path.
const DECODINGS_MAX: usize = 4;
/// The names of each scheme, and the default port if it names a server.
const SCHEMES: [(&[&str], Option<u16>); 8] = [
    (&["s3", "s3a", "s3n"], None),
    (&["gs"], None),
    (&["az"], None),
    (&["file"], None),
    (&["http"], Some(80)),
    (&["https"], Some(443)),
    (&["postgres", "postgresql"], Some(5432)),
    (&["redshift"], Some(5439)),
];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllowError {
    #[error("entry {number} of {SETTING} {why}")]
    Entry { number: usize, why: UrlError },
    #[error("the URL {0}")]
    Url(#[from] UrlError),
    #[error("the destination {0} is not allowed: an operator must add it to {SETTING}")]
    NotListed(String),
    #[error(
        "the endpoint {0} is not allowed, because it has a path, which can select another bucket: remove \
         the path, or an operator must add exactly this URL to {SETTING} and to the granted destinations"
    )]
    EndpointWithPath(String),
    #[error(
        "the endpoint {url} is not allowed, because its host can select the bucket {bucket}: remove the \
         bucket from the host, or an operator must set the endpoint in the file of the credentials"
    )]
    EndpointWithBucket { url: String, bucket: String },
}

/// Each text continues "the URL".
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("is longer than 8192 bytes")]
    TooLong,
    #[error("contains a backslash, a #, a control character or a space at its start or end")]
    Character,
    #[error("does not start with a scheme such as s3://")]
    NoScheme,
    #[error("must start with s3://, gs://, az://, file://, http://, https://, postgres:// or redshift://")]
    UnknownScheme,
    #[error("must not contain a user or a password: use the settings of the delivery")]
    Credentials,
    #[error("must not contain parameters: use the settings of the delivery")]
    Parameters,
    #[error("must be a URL prefix without ? and *")]
    Wildcard,
    #[error("has no valid host name")]
    Host,
    #[error("has no valid port")]
    Port,
    #[error("has no valid bucket name")]
    Bucket,
    #[error("has no absolute path: use file:///DIRECTORY")]
    RelativeDirectory,
    #[error("has an empty or relative part in its path")]
    Path,
}

/// The value of `weir.delivery.allowed.destinations`. The default allows nothing.
#[derive(Clone, Debug, Default)]
pub struct AllowedDestinations {
    prefixes: Vec<Url>,
    allows_loopback: bool,
    /// For granted credentials: the endpoints that the operator has set in their file.
    granted_endpoints: Option<Vec<Url>>,
}

impl AllowedDestinations {
    /// Each entry is a URL prefix or [`LOOPBACK`].
    pub fn parse(entries: &[&str]) -> Result<AllowedDestinations, AllowError> {
        let mut allowed = AllowedDestinations::default();
        for (at, entry) in entries.iter().map(|entry| entry.trim()).enumerate() {
            let invalid = |why| AllowError::Entry { number: at + 1, why };
            if entry == LOOPBACK {
                allowed.allows_loopback = true;
            } else if entry.contains(['?', '*']) {
                return Err(invalid(UrlError::Wildcard));
            } else if !entry.is_empty() {
                allowed.prefixes.push(Url::parse(entry).map_err(invalid)?);
            }
        }
        Ok(allowed)
    }

    /// A destination calls this for every URL that it did not get from the operator, before it connects. The kind of
    /// the destination, as in `iceberg+s3://`, is ignored.
    pub fn check(&self, url: &str) -> Result<(), AllowError> {
        let url = Url::parse(without_kind(url))?;
        if self.allows_loopback && url.is_loopback() || self.prefixes.iter().any(|it| it.contains(&url)) {
            Ok(())
        } else {
            Err(AllowError::NotListed(url.to_string()))
        }
    }

    /// Makes this the list of granted credentials, whose file sets these endpoints.
    pub(crate) fn of_grant<'a>(self, endpoints: impl Iterator<Item = &'a str>) -> AllowedDestinations {
        let endpoints = endpoints.filter_map(|text| Url::parse(text.trim()).ok());
        AllowedDestinations { granted_endpoints: Some(endpoints.collect()), ..self }
    }

    /// Like `check`, for the endpoint of an object store. The client appends the bucket and the key to it. If the
    /// endpoint names a bucket itself, they become a key in that bucket.
    pub fn check_endpoint(&self, url: &str) -> Result<(), AllowError> {
        self.check(url)?;
        let url = Url::parse(url)?;
        if self.granted_endpoints.as_ref().is_some_and(|endpoints| endpoints.contains(&url)) {
            return Ok(());
        }
        if !url.segments.is_empty() && !self.prefixes.contains(&url) {
            return Err(AllowError::EndpointWithPath(url.to_string()));
        }
        match self.partly_allowed_bucket(&url.host).filter(|_| self.granted_endpoints.is_some()) {
            None => Ok(()),
            Some(bucket) => {
                Err(AllowError::EndpointWithBucket { url: url.to_string(), bucket: bucket.to_owned() })
            }
        }
    }

    /// The bucket with whose name a host starts, if the list allows only some of its keys.
    fn partly_allowed_bucket(&self, host: &str) -> Option<&str> {
        let buckets = || self.prefixes.iter().filter(|it| ["s3", "gs"].contains(&it.scheme));
        let is_whole = |bucket: &Url| buckets().any(|it| it.segments.is_empty() && it.contains(bucket));
        let is_named = |bucket: &Url| host.starts_with(&format!("{}.", bucket.host.to_ascii_lowercase()));
        buckets().find(|it| is_named(it) && !is_whole(it)).map(|it| it.host.as_str())
    }
}

/// Turns `opensearch+https://host` into `https://host`.
pub fn without_kind(url: &str) -> &str {
    let is_kind = |kind: &str| kind.bytes().all(|byte| byte.is_ascii_alphabetic());
    url.split_once('+').filter(|(kind, _)| is_kind(kind)).map_or(url, |(_, rest)| rest)
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    scheme: &'static str,
    /// A server in lower case, or a bucket. Empty for a directory.
    host: String,
    /// None unless it names a server.
    port: Option<u16>,
    /// As written. Object stores and directories do not decode them.
    segments: Vec<String>,
}

impl Url {
    fn parse(text: &str) -> Result<Url, UrlError> {
        if text.len() > URL_BYTES_MAX {
            return Err(UrlError::TooLong);
        }
        if text.contains(|c: char| c.is_control() || c == '\\' || c == '#') || text.trim() != text {
            return Err(UrlError::Character);
        }
        let UrlParts { scheme, rest, authority, path, query } =
            UrlParts::of(text).ok_or(UrlError::NoScheme)?;
        let (names, default_port) = SCHEMES
            .into_iter()
            .find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(scheme)))
            .ok_or(UrlError::UnknownScheme)?;
        let scheme = names[0];
        if authority.contains('@') {
            return Err(UrlError::Credentials);
        }
        // The parameters of a database's URL can name another host.
        if query.is_some() && !scheme.starts_with("http") {
            return Err(UrlError::Parameters);
        }
        let (host, port) = match default_port {
            Some(default) => server(authority, default).map(|(host, port)| (host, Some(port)))?,
            None if scheme == "file" && rest.starts_with('/') => (String::new(), None),
            None if scheme == "file" => return Err(UrlError::RelativeDirectory),
            None if is_name(authority) => (authority.to_owned(), None),
            None => return Err(UrlError::Bucket),
        };
        let segments: Vec<_> = path.split_terminator('/').map(str::to_owned).collect();
        if segments.iter().any(|segment| segment.is_empty() || is_relative(segment, port.is_some())) {
            return Err(UrlError::Path);
        }
        Ok(Url { scheme, host, port, segments })
    }

    fn contains(&self, other: &Url) -> bool {
        (self.scheme, &self.host, self.port) == (other.scheme, &other.host, other.port)
            && other.segments.starts_with(&self.segments)
    }

    fn is_loopback(&self) -> bool {
        let is_local = self.host.parse::<Ipv4Addr>().is_ok_and(|address| address.is_loopback());
        self.port.is_some() && (is_local || ["localhost", "[::1]"].contains(&self.host.as_str()))
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}://{}", self.scheme, self.host)?;
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        self.segments.iter().try_for_each(|segment| write!(f, "/{segment}"))
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn server(authority: &str, default_port: u16) -> Result<(String, u16), UrlError> {
    let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, digits)) => {
            let port = digits.parse().ok().filter(|_| !digits.starts_with('+'));
            (host, port.ok_or(UrlError::Port)?)
        }
        None => (authority, default_port),
    };
    let address = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')?.parse::<Ipv6Addr>().ok());
    match address {
        Some(address) => Ok((format!("[{address}]"), port)),
        None if is_name(host) => Ok((host.to_ascii_lowercase(), port)),
        None => Err(UrlError::Host),
    }
}

/// Whether a segment can mean `.` or `..`. Servers may also take an encoded slash for a separator, and ignore what
/// follows a semicolon.
fn is_relative(segment: &str, is_of_server: bool) -> bool {
    let mut decoded = segment.as_bytes().to_vec();
    for _ in 0..DECODINGS_MAX {
        decoded = percent_decode(&decoded).collect();
    }
    let is_dots = |part: &[u8]| matches!(part.trim_ascii(), b"." | b"..");
    if !is_of_server {
        return is_dots(&decoded);
    }
    !percent_decode(&decoded).eq(decoded.iter().copied())
        || decoded.split(|byte| b"/\\;?#\0".contains(byte)).any(is_dots)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_rule(entries: &[&str], allowed: &[&str], denied: &[&str]) {
        let list = AllowedDestinations::parse(entries).unwrap();
        for url in allowed {
            assert_eq!(list.check(url), Ok(()), "{url}");
        }
        for url in denied {
            assert!(list.check(url).is_err(), "{url}");
        }
    }

    #[test]
    fn the_default_allows_nothing() {
        assert_rule(&[""], &[], &["s3://lake", "file:///", "http://127.0.0.1:1", ""]);
    }

    #[test]
    fn a_prefix_matches_whole_names_and_segments() {
        assert_rule(
            &["s3://lake/raw/", "gs://lake", "file:///data/out"],
            &["s3://lake/raw", "S3A://lake/raw/a/", "iceberg+s3://lake/raw/a=x%2F..%2Fy", "gs://lake/a+b"],
            &["s3://lake", "s3://lake/raw2", "s3://lake/RAW", "s3://LAKE/raw", "gs://lake2", "az://lake/raw"],
        );
        assert_rule(
            &["file:///data/out"],
            &["file:///data/out/", "iceberg+file:///data/out/a b"],
            &["file:///data/output", "file://data/out", "file://host/data/out", "file:///data/%6Fut"],
        );
    }

    #[test]
    fn a_server_matches_by_scheme_host_and_port() {
        assert_rule(
            &["https://Api.example/in", "postgres://db.example", "http://[0::2]:81"],
            &["HTTPS://API.example:443/in?a=/../b", "postgresql://db.example:5432/a", "http://[::2]:81/a"],
            &[
                "http://api.example/in",
                "https://api.example:444/in",
                "https://api.example:+443/in",
                "https://api.example.other.example/in",
                "https://api.example?/in",
                "https://api%2Eexample/in",
                "postgres://db.example,other.example/a",
                "postgres://db.example/a?host=other.example",
                "redshift://db.example:5432/a",
                "http://[::2]",
            ],
        );
    }

    #[test]
    fn a_path_cannot_leave_its_prefix() {
        for prefix in ["https://api.example/in", "s3://lake/in", "file:///in"] {
            for rest in ["..", "a/../..", ".", "%2e%2E", ".%2e/a", "%252e%252e", "/a", "..\\a", "a#", ".\t."]
            {
                assert_rule(&[prefix], &[&format!("{prefix}/..a")], &[&format!("{prefix}/{rest}")]);
            }
        }
        let prefix = "https://api.example/in";
        for rest in ["..%2Fa", "a%5c..%5c..", "..;a/b", "..%00", "%252525252e%252525252e"] {
            assert_rule(&[prefix], &[&format!("{prefix}/a%2Fb%1Fc")], &[&format!("{prefix}/{rest}")]);
        }
    }

    #[test]
    fn credentials_are_rejected_and_not_repeated() {
        let list = AllowedDestinations::parse(&["https://api.example", "s3://lake"]).unwrap();
        for url in [
            "https://api.example:hunter2@other.example",
            "https://user:hunter2@api.example",
            "https://api.example\\hunter2@other.example",
            "https://user:hunter2/x@api.example",
            "https://other.example/?key=hunter2",
            "s3://key:hunter2@lake",
        ] {
            assert!(!list.check(url).unwrap_err().to_string().contains("hunter2"), "{url}");
            assert!(
                !AllowedDestinations::parse(&[url]).unwrap_err().to_string().contains("hunter2"),
                "{url}"
            );
        }
    }

    #[test]
    fn loopback_allows_local_servers_on_any_port() {
        assert_rule(
            &[LOOPBACK],
            &[
                "http://127.0.0.1:9/a",
                "splunk+https://LOCALHOST",
                "postgres://[0::1]:7/a",
                "http://127.1.2.3",
            ],
            &["http://127.0.0.1.example", "http://localhost.example", "http://0127.0.0.1", "s3://localhost"],
        );
        assert_rule(&[LOOPBACK], &[], &["http://192.0.2.1", "http://127.0.0.1@a.example", "file:///a"]);
    }

    #[test]
    fn an_entry_that_could_never_match_is_an_error() {
        for entry in ["lake", "https://", "https://*.example", "s3://lake/*", "iceberg+s3://lake", "ftp://a"]
        {
            let why = AllowedDestinations::parse(&["s3://a", entry]).unwrap_err().to_string();
            assert!(why.starts_with("entry 2 of weir.delivery.allowed.destinations "), "{why}");
        }
    }

    #[test]
    fn an_endpoint_with_a_path_must_equal_an_entry() {
        let list = AllowedDestinations::parse(&["http://store/", "https://proxy/s3/", LOOPBACK]).unwrap();
        for url in ["http://store", "http://STORE:80/", "https://proxy/s3", "http://127.0.0.1:9"] {
            assert_eq!(list.check_endpoint(url), Ok(()), "{url}");
        }
        for url in ["http://store/a", "https://proxy/s3/a", "https://proxy", "http://127.0.0.1:9/a"] {
            assert!(list.check_endpoint(url).is_err(), "{url}");
        }
    }
}
