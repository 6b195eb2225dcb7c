//! Parses `weir.remote.storage.url` and `weir.remote.storage.endpoint`.
//!
//! An error never repeats the value, because an operator may have put a password into it.

use std::path::PathBuf;

use hyper::Uri;
use object_store::path::Path;
use web::UrlParts;

const FORMS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Google,
    Azure,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    Bucket(BucketLocation),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketLocation {
    pub(crate) service: Service,
    pub(crate) bucket: String,
    /// Empty, or ends with `/`.
    pub(crate) prefix: String,
}

impl Location {
    pub(crate) fn parse(url: &str) -> Result<Location, String> {
        let invalid = |why: &str| format!("weir.remote.storage.url {why}: use {FORMS}");
        let UrlParts { scheme, rest, authority: bucket, path, .. } =
            UrlParts::of(url.trim()).ok_or_else(|| invalid("is not a URL"))?;
        let service = match scheme {
            "s3" => Service::S3,
            "gs" => Service::Google,
            "az" => Service::Azure,
            "file" if rest.starts_with('/') => return Ok(Location::Directory(PathBuf::from(rest))),
            "file" => return Err(invalid("has no absolute path")),
            "http" | "https" => {
                return Err(invalid("names a server, which belongs in weir.remote.storage.endpoint"));
            }
            _ => return Err(invalid("has an unknown scheme")),
        };
        if rest.contains(['@', '?', '#']) {
            return Err(
                "weir.remote.storage.url must not contain credentials or parameters: put credentials into \
                        the environment or weir.remote.storage.credentials.file"
                    .to_owned(),
            );
        }
        if !is_name(bucket) {
            return Err(invalid("has no valid bucket name"));
        }
        let prefix = Path::parse(path).map_err(|_| invalid("has an empty or relative part in its prefix"))?;
        let prefix = if prefix.as_ref().is_empty() { String::new() } else { format!("{prefix}/") };
        Ok(Location::Bucket(BucketLocation { service, bucket: bucket.to_owned(), prefix }))
    }
}

impl std::fmt::Display for BucketLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = ["s3", "gs", "az"][self.service as usize];
        let path = format!("{}/{}", self.bucket, self.prefix);
        write!(f, "{scheme}://{}", path.trim_end_matches('/'))
    }
}

/// Whether the name of a bucket, a region or an account can be a part of a URL.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.len() <= 255
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// The address of a bucket in S3's virtual-hosted style.
pub(crate) fn with_bucket_in_host(server: &str, bucket: &str) -> String {
    let url = UrlParts::of(server).expect("an endpoint has a scheme");
    format!("{}://{bucket}.{}", url.scheme, url.rest)
}

/// The address of a store's server, without a trailing `/`.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint(Uri);

impl Endpoint {
    /// `source` names the setting or variable that has this value.
    pub(crate) fn parse(text: &str, source: &str) -> Result<Endpoint, String> {
        let is_plain = |uri: &Uri| {
            let has_valid_port = |all: &str| uri.port_u16().is_some() || Some(all) == uri.host();
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| host.starts_with('[') || is_name(host))
                && uri.authority().is_some_and(|authority| has_valid_port(authority.as_str()))
        };
        let uri = text.trim().parse().ok().filter(|uri| !text.contains(['@', '?', '#']) && is_plain(uri));
        uri.map(Endpoint).ok_or_else(|| {
            format!(
                "{source} is not valid: use https://HOST[:PORT] or http://HOST[:PORT], without credentials"
            )
        })
    }

    pub(crate) fn host(&self) -> &str {
        self.0.host().unwrap_or_default()
    }

    pub(crate) fn path(&self) -> &str {
        self.0.path().trim_matches('/')
    }

    pub(crate) fn serves(&self, request: &Uri) -> bool {
        let port =
            |uri: &Uri| uri.port_u16().unwrap_or(if uri.scheme_str() == Some("http") { 80 } else { 443 });
        request.host().is_some_and(|host| host.eq_ignore_ascii_case(self.host()))
            && port(request) == port(&self.0)
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.to_string().trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_bucket_and_a_prefix() {
        for (url, prefix, shown) in [
            ("s3://logs", "", "s3://logs"),
            ("gs://logs/", "", "gs://logs"),
            (" az://logs/a/b/ ", "a/b/", "az://logs/a/b"),
        ] {
            let Ok(Location::Bucket(location)) = Location::parse(url) else { panic!("{url}") };
            assert_eq!((location.prefix.as_str(), location.to_string().as_str()), (prefix, shown));
        }
        assert_eq!(Location::parse("file:///mnt/tier"), Ok(Location::Directory("/mnt/tier".into())));
    }

    #[test]
    fn a_wrong_url_or_endpoint_is_rejected_without_its_value() {
        let urls =
            ["secret", "s3://", "s3://k:secret@b", "s3://b?secret", "s3://b/a//secret", "s3://b/../secret"];
        for url in
            urls.into_iter().chain(["ftp://secret", "https://secret", "file://secret", "s3://b:secret"])
        {
            let why = Location::parse(url).unwrap_err();
            assert!(why.starts_with("weir.remote.storage.url ") && !why.contains("secret"), "{url}: {why}");
        }
        for text in
            ["secret:9000", "http://k:secret@h", "https://h/?secret", "s3://secret", "http://h:secret"]
        {
            assert!(!Endpoint::parse(text, "it").unwrap_err().contains("secret"), "{text}");
        }
        assert_eq!(Endpoint::parse("http://[::1]:9000/", "it").unwrap().to_string(), "http://[::1]:9000");
    }
}
