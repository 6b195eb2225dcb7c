//! Entries that only some users or granted credentials may use: `PREFIX users=User:a;User:b credentials=lake`.
//!
//! **Invariant:** only an entry within a limited one can open a part of it.

use percent_encoding::percent_decode_str;
use wire::Principal;

use super::{AllowError, Url, UrlError, decoded, matches_name};

const USERS: &str = " users=";
const CREDENTIALS: &str = " credentials=";
/// Only for users. `credentials=*` is not valid, because an operator could take it for "any grant".
const ALL: &str = "*";

/// Among entries with the same prefix, the last variant decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Open,
    /// It has a limit that the delivery does not meet.
    Reserved,
    Permitted,
}

/// The text up to the next limit.
fn until_limit(text: &str) -> &str {
    &text[..[USERS, CREDENTIALS].iter().filter_map(|it| text.find(it)).min().unwrap_or(text.len())]
}

/// The prefix of an entry, and whether a delivery with this owner and these granted credentials may use it.
pub(super) fn parse<'a>(
    entry: &'a str,
    owner: Option<&Principal>,
    grant: Option<&str>,
) -> Result<(&'a str, Access), UrlError> {
    let prefix = until_limit(entry).trim();
    let lists =
        |limit: &'static str| entry.split(limit).skip(1).map(|it| until_limit(it).split(';').map(str::trim));
    // A misspelled limit would leave its prefix open.
    let lowercase = prefix.to_ascii_lowercase();
    let is_limit = |word: &str| ["user", "credential", "grant"].iter().any(|it| word.starts_with(it));
    if prefix.contains('=') && lowercase.split([' ', ';']).skip(1).any(is_limit)
        || lists(USERS).flatten().any(|name| name != ALL && Principal::parse(name).is_none())
        || lists(CREDENTIALS).flatten().any(|name| metadata::deliveries::check_name(name).is_err())
    {
        return Err(UrlError::Limit);
    }
    let is_owner = |name: &str| {
        owner.is_some_and(|owner| name == "User:*" || owner.is(&percent_decode_str(name).decode_utf8_lossy()))
    };
    // No delivery meets the names of a limit that the entry repeats.
    let users = lists(USERS)
        .enumerate()
        .map(|(at, mut names)| names.clone().all(|it| it == ALL) || at == 0 && names.any(is_owner));
    let grants =
        lists(CREDENTIALS).enumerate().map(|(at, mut names)| at == 0 && names.any(|it| Some(it) == grant));
    let access = match users.chain(grants).min() {
        None => Access::Open,
        Some(false) => Access::Reserved,
        Some(true) => Access::Permitted,
    };
    Ok((prefix, access))
}

pub(super) fn check(entries: &[(Url, Access)], url: &Url) -> Result<(), AllowError> {
    let is_opened = |reserved: &Url| {
        let mut within = entries.iter().filter(|(it, _)| reserved.contains(it) && it.contains(url));
        within.any(|(it, access)| *access == Access::Permitted || *access == Access::Open && it != reserved)
    };
    let found = entries
        .iter()
        .find(|(it, access)| *access == Access::Reserved && may_contain(it, url) && !is_opened(it));
    found.map_or(Ok(()), |(prefix, _)| Err(AllowError::Reserved(prefix.to_string())))
}

/// Whether any server or file system could take the URL for one below the prefix.
fn may_contain(prefix: &Url, url: &Url) -> bool {
    let has_host = matches_name(&prefix.host.to_ascii_lowercase(), &url.host.to_ascii_lowercase());
    prefix.port == url.port
        && (prefix.port.is_some() || prefix.scheme == url.scheme)
        && (has_host || prefix.is_loopback() && url.is_loopback())
        && plain_path(url).starts_with(&plain_path(prefix))
}

/// Iceberg's catalogs separate the levels of a namespace with the character 0x1F.
fn plain_path(url: &Url) -> Vec<String> {
    let path = String::from_utf8_lossy(&decoded(&url.segments.join("/"))).to_lowercase();
    let parts = path.split(['/', '\\', '\x1f']).filter_map(|part| part.split(';').next()).map(str::trim);
    parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
}
