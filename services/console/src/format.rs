//! Formats numbers of any integer type in the same way as the `weir` command.

use admin::words::{format_bytes, format_duration, grouped};

/// Every digit, in groups of three.
pub(crate) fn count(number: impl TryInto<i128>) -> String {
    let number = number.try_into().unwrap_or(i128::MAX);
    let digits = grouped(u64::try_from(number.unsigned_abs()).unwrap_or(u64::MAX));
    if number < 0 { format!("-{digits}") } else { digits }
}

/// A count with a noun that has a regular plural.
pub(crate) fn counted(number: impl TryInto<i128>, noun: &str) -> String {
    let count = count(number);
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

pub(crate) fn bytes(bytes: impl TryInto<u64>) -> String {
    format_bytes(bytes.try_into().unwrap_or(0))
}

pub(crate) fn duration(ms: impl TryInto<i64>) -> String {
    match ms.try_into().unwrap_or(i64::MAX) {
        ms @ 1..1000 => format!("{ms} ms"),
        ms => format_duration(ms),
    }
}

pub(crate) fn ago(ms: i64) -> String {
    if ms < 1000 { "just now".to_owned() } else { format!("{} ago", format_duration(ms)) }
}

/// A number per second.
pub(crate) fn rate(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 {
        format!("{rate:.1}/s")
    } else {
        format!("{}/s", count(rate.round() as i64))
    }
}

pub(crate) fn address(endpoint: &metadata::Endpoint) -> String {
    protocol::config::address_of(&endpoint.host, endpoint.port)
}
