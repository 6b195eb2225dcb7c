//! The HTTP sinks of Confluent and Aiven.

use std::collections::BTreeMap;

use crate::import::Severity;
use crate::import::flow::Flow;
use crate::import::translation::Translation;

const RECORDS_MAX: u64 = 10_000;
/// The value of any other header may be a secret.
const OPEN_HEADERS: [&str; 3] = ["accept", "accept-language", "cache-control"];

pub(super) fn translate(work: &mut Translation, flow: &mut Flow) {
    translate_endpoint(work, flow, "http.api.url");
    let method = work.choice("request.method", &[("post", ""), ("put", "PUT"), ("patch", "PATCH")]);
    work.set("method", method);
    match work.one_of("auth.type", &["none", "basic", "oauth2"]) {
        "basic" => work.copy(&[("connection.user", "user"), ("connection.password", "secret.password")]),
        "oauth2" => {
            translate_oauth(work, "oauth2.token.url", "oauth2.client.auth.mode", "oauth2.token.property")
        }
        _ => {}
    }
    let separator = work.take("header.separator").unwrap_or_else(|| "|".to_owned());
    translate_headers(work, "headers", &separator);
    let is_json = work.choice("request.body.format", &[("string", false), ("json", true)]);
    let is_array = work.word("batch.json.as.array", "true") == "true";
    let count = batch_size(work, 1);
    let protocol = match is_json {
        true if is_array || count > 1 => "json",
        true => "single",
        false => translate_delimiters(work, count, ",", ""),
    };
    work.set("protocol", protocol);
    translate_values(work, flow, !is_json);
    if is_json == flow.has_raw_values() {
        work.differs("request.body.format", "the delivery sends the JSON of each value instead of a string");
    }
    let tombstones =
        work.choice("behavior.on.null.values", &[("ignore", "skip"), ("log", "skip"), ("fail", "reject")]);
    flow.append(work, tombstones);
    if work.word("behavior.on.error", "fail") != "fail" {
        work.set("on.reject", "dead-letter");
    }
    work.copy(&[("http.request.timeout.ms", "request.timeout.ms")]);
    work.refuse("regex.patterns regex.replacements batch.key.pattern");
    work.report_all(Severity::NoEquivalent, "https.ssl.truststore.*", super::NEEDS_PEM);
    work.report_all(
        Severity::NoEquivalent,
        "reporter.result.topic.name",
        "a delivery does not store responses",
    );
    work.report_all(Severity::NoEquivalent, "reporter.error.topic.name", "see dead.letter.topic");
    work.report_all(Severity::NoEquivalent, "retry.on.status.codes", "see reject.statuses");
    work.not_needed("reporter.* report.errors.as http.connect.timeout.ms retry.backoff.policy");
}

pub(super) fn translate_aiven(work: &mut Translation, flow: &mut Flow) {
    translate_endpoint(work, flow, "http.url");
    if work.choice("http.authorization.type", &[("none", false), ("static", false), ("oauth2", true)]) {
        translate_oauth(
            work,
            "oauth2.access.token.url",
            "oauth2.client.authorization.mode",
            "oauth2.response.token.property",
        );
    }
    translate_headers(work, "http.headers.additional", ",");
    if work.take("http.headers.authorization").is_some() {
        work.hide(
            "http.headers.authorization",
            "a JSON object with the header Authorization",
            "secret.headers",
        );
    }
    work.copy(&[("http.headers.content.type", "content.type")]);
    let protocol = match work.flag("batching.enabled") {
        true => {
            let count = batch_size(work, 500);
            translate_delimiters(work, count, "\n", "\n")
        }
        false => "single",
    };
    work.set("protocol", protocol);
    translate_values(work, flow, true);
    flow.append(work, "reject");
    work.not_needed("batch.* http.timeout max.outstanding.records");
}

fn translate_endpoint(work: &mut Translation, flow: &Flow, setting: &str) {
    let mut url = work.take(setting).unwrap_or_default();
    match flow.topics.only_name() {
        Ok(name) => url = url.replacen("${topic}", name, 4),
        Err(why) if url.contains("${topic}") => work.unresolved(setting, why.to_string()),
        Err(_) => {}
    }
    work.set_endpoint(setting, "", &url);
    work.set("interval", super::PROMPT_INTERVAL);
}

/// The arguments are names of settings.
fn translate_oauth(work: &mut Translation, url: &str, mode: &str, property: &str) {
    work.copy(&[
        (url, "oauth.url"),
        ("oauth2.client.id", "oauth.client.id"),
        ("oauth2.client.secret", "secret.oauth.client.secret"),
        ("oauth2.client.scope", "oauth.scope"),
    ]);
    let place = work.choice(mode, &[("header", ""), ("url", "body")]);
    work.set("oauth.client.auth", place);
    work.one_of(property, &["access_token"]);
}

fn translate_headers(work: &mut Translation, setting: &str, separator: &str) {
    let mut open = BTreeMap::new();
    for header in work.take(setting).iter().flat_map(|it| it.split(separator)) {
        let (name, value) = header.split_once(':').unwrap_or_default();
        let name = name.trim().to_lowercase();
        // With a wrong separator, a value contains the following headers.
        let is_single = !value.contains(':');
        if is_single && name == "content-type" {
            work.set("content.type", value.trim());
        } else if is_single && OPEN_HEADERS.contains(&name.as_str()) {
            open.insert(name, value.trim().to_owned());
        } else if !header.trim().is_empty() {
            work.hide(setting, "a JSON object with the headers that the definition lacks", "secret.headers");
        }
    }
    if !open.is_empty() {
        work.set("headers", serde_json::json!(open).to_string());
    }
}

fn batch_size(work: &mut Translation, default: u64) -> u64 {
    let count =
        work.take("batch.max.size").and_then(|it| it.parse().ok()).unwrap_or(default).clamp(1, RECORDS_MAX);
    work.set("request.records.max", count.to_string());
    count
}

/// Returns the protocol.
fn translate_delimiters(work: &mut Translation, count: u64, separator: &str, suffix: &str) -> &'static str {
    let [prefix, separator, suffix] =
        [("batch.prefix", ""), ("batch.separator", separator), ("batch.suffix", suffix)]
            .map(|(setting, default)| work.take(setting).unwrap_or_else(|| default.to_owned()));
    if count == 1 && prefix.is_empty() && suffix.is_empty() {
        return "single";
    }
    if suffix.is_empty() {
        work.differs("batch.suffix", "each body ends with a line break");
    }
    for (setting, text) in [("body.prefix", prefix), ("body.separator", separator), ("body.suffix", suffix)] {
        // A line break is the default.
        work.set(setting, text.trim());
    }
    "lines"
}

fn translate_values(work: &mut Translation, flow: &mut Flow, sends_text: bool) {
    if sends_text && flow.has_raw_values() {
        work.set("format", "raw");
        work.set("schemas", "none");
    } else {
        flow.write_json(work);
    }
}
