//! The URL prefixes to which the operator allows deliveries.
//!
//! **Invariant:** a URL that two programs could read differently is rejected, never corrected. Errors do not repeat such
//! a URL, because it may contain a password.

mod limits;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, Ipv6Addr};

use percent_encoding::percent_decode;
use web::UrlParts;
use wire::Principal;

use self::limits::Access;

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
        "the destination {0} is not allowed: {SETTING} limits it to other users or to granted credentials"
    )]
    Reserved(String),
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
    #[error("must be a URL prefix without ? and *, except for one * in the name of a bucket")]
    Wildcard,
    #[error("may only end with users=TYPE:NAME;... and credentials=NAME;...")]
    Limit,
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
    /// The entries of the operator, also for granted credentials. Empty if none is reserved.
    limits: Vec<(Url, Access)>,
    allows_loopback: bool,
    /// For granted credentials: the endpoints that the operator has set in their file.
    granted_endpoints: Option<Vec<Url>>,
}

impl AllowedDestinations {
    /// Each entry is a URL prefix or [`LOOPBACK`]. A limited entry allows nothing.
    pub fn parse(entries: &[&str]) -> Result<AllowedDestinations, AllowError> {
        AllowedDestinations::parse_for(entries, None, None)
    }

    /// The list as it applies to a delivery with this owner and these granted credentials.
    pub(crate) fn parse_for(
        entries: &[impl AsRef<str>],
        owner: Option<&Principal>,
        grant: Option<&str>,
    ) -> Result<AllowedDestinations, AllowError> {
        let mut allowed = AllowedDestinations::default();
        let mut loopback = None;
        for (at, entry) in
            entries.iter().map(AsRef::as_ref).enumerate().filter(|(_, it)| !it.trim().is_empty())
        {
            let invalid = |why| AllowError::Entry { number: at + 1, why };
            let (prefix, access) = limits::parse(entry, owner, grant).map_err(invalid)?;
            if prefix == LOOPBACK {
                loopback = loopback.max(Some(access));
                continue;
            }
            let prefix = Url::parse_prefix(prefix).map_err(invalid)?;
            allowed.prefixes.extend((access != Access::Reserved).then(|| prefix.clone()));
            allowed.limits.push((prefix, access));
        }
        allowed.allows_loopback = loopback.is_some_and(|it| it != Access::Reserved);
        if allowed.limits.iter().all(|(_, access)| *access != Access::Reserved) {
            allowed.limits.clear();
        }
        Ok(allowed)
    }

    /// A destination calls this for every URL that it did not get from the operator, before it connects. The kind of
    /// the destination, as in `iceberg+s3://`, is ignored.
    pub fn check(&self, url: &str) -> Result<(), AllowError> {
        self.check_url(&Url::parse(without_kind(url))?)
    }

    fn check_url(&self, url: &Url) -> Result<(), AllowError> {
        limits::check(&self.limits, url)?;
        if self.allows_loopback && url.is_loopback() || self.prefixes.iter().any(|it| it.contains(url)) {
            Ok(())
        } else {
            Err(AllowError::NotListed(url.to_string()))
        }
    }

    /// Fails if a limited entry reserves the table, index or key with these names below a URL that `check` accepts.
    pub fn check_below(&self, url: &str, names: &[&str]) -> Result<(), AllowError> {
        if self.limits.is_empty() {
            return Ok(());
        }
        let mut url = Url::parse(without_kind(url))?;
        url.segments.extend(names.iter().flat_map(|name| name.split_terminator('/')).map(str::to_owned));
        limits::check(&self.limits, &url)
    }

    /// Makes this the list of granted credentials, whose file sets these endpoints. It must be within the operator's.
    pub(crate) fn of_grant<'a>(
        self,
        of_operator: AllowedDestinations,
        endpoints: impl Iterator<Item = &'a str>,
    ) -> Result<AllowedDestinations, AllowError> {
        if self.allows_loopback && !of_operator.allows_loopback {
            return Err(AllowError::NotListed(LOOPBACK.to_owned()));
        }
        // Another user of the grant may have a reserved prefix.
        let mut errors = self.prefixes.iter().filter_map(|prefix| of_operator.check_url(prefix).err());
        if let Some(error) = errors.find(|it| !matches!(it, AllowError::Reserved(_))) {
            return Err(error);
        }
        let granted_endpoints = Some(endpoints.filter_map(|text| Url::parse(text.trim()).ok()).collect());
        Ok(AllowedDestinations { granted_endpoints, limits: of_operator.limits, ..self })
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
        let partly_allowed =
            self.partly_allowed_bucket(&url.host).filter(|_| self.granted_endpoints.is_some());
        let mut reserved = self.limits.iter().filter(|(_, access)| *access == Access::Reserved);
        match partly_allowed
            .or_else(|| Some(reserved.find(|it| it.0.is_bucket_of(&url.host))?.0.host.as_str()))
        {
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
        buckets().find(|it| it.is_bucket_of(host) && !is_whole(it)).map(|it| it.host.as_str())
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

    /// The name of a bucket may have one `*`.
    fn parse_prefix(text: &str) -> Result<Url, UrlError> {
        let plain = text.replacen('*', "0", 1);
        if plain.contains(['?', '*']) {
            return Err(UrlError::Wildcard);
        }
        let url = Url::parse(&plain)?;
        match UrlParts::of(text).map(|it| it.authority) {
            _ if plain == text => Ok(url),
            Some(name) if name.contains('*') && url.port.is_none() => {
                Ok(Url { host: name.to_owned(), ..url })
            }
            _ => Err(UrlError::Wildcard),
        }
    }

    fn contains(&self, other: &Url) -> bool {
        (self.scheme, self.port) == (other.scheme, other.port)
            && matches_name(&self.host, &other.host)
            && other.segments.starts_with(&self.segments)
    }

    /// Whether the name of a server starts with that of this bucket.
    fn is_bucket_of(&self, server: &str) -> bool {
        let bucket = self.host.to_ascii_lowercase();
        ["s3", "gs"].contains(&self.scheme)
            && server.match_indices('.').any(|(at, _)| matches_name(&bucket, &server[..at]))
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

fn matches_name(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == name,
    }
}

fn decoded(segment: &str) -> Vec<u8> {
    (0..DECODINGS_MAX).fold(segment.as_bytes().to_vec(), |bytes, _| percent_decode(&bytes).collect())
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
    let decoded = decoded(segment);
    let is_dots = |part: &[u8]| matches!(part.trim_ascii(), b"." | b"..");
    if !is_of_server {
        return is_dots(&decoded);
    }
    !percent_decode(&decoded).eq(decoded.iter().copied())
        || decoded.split(|byte| b"/\\;?#\0".contains(byte)).any(is_dots)
}
