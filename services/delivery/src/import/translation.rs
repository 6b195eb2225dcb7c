//! An import in progress: the remaining settings of the connector, those of the delivery, and the findings.

use std::collections::BTreeMap;

use admin::pasted;
use metadata::deliveries::{SECRET_PREFIX, is_secret};
use web::UrlParts;

use super::file::Config;
use super::imported::{Finding, Imported, PROVIDERS, Severity};
use crate::definition::Definition;

/// Patterns of settings that only tune or monitor Connect.
const NOT_NEEDED: &str = "consumer.* producer.* admin.* confluent.* kafka.* errors.log.* errors.retry.* \
    errors.deadletterqueue.* header.converter* config.action.reload tasks.max.enforce connector.plugin.version \
    topic.creation.* transforms.* predicates* batch.size linger.ms max.retries retry.backoff.ms _* //* #*";

/// Not `Debug`, because it contains secrets.
pub(super) struct Translation {
    config: Config,
    settings: BTreeMap<String, String>,
    findings: Vec<Finding>,
}

pub(super) fn split_list(text: &str) -> Vec<String> {
    text.split(',').map(pasted::name).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// Whether a text that follows `${` names a provider that `--file` can resolve.
fn has_provider(variable: &str) -> bool {
    variable.split_once(':').is_some_and(|(name, _)| PROVIDERS.iter().any(|(known, _)| *known == name))
}

fn is_reference(text: &str) -> bool {
    let variable = text.strip_prefix("${").and_then(|it| it.strip_suffix('}'));
    variable.is_some_and(|it| has_provider(it) && !it.contains('}') && !it.contains(":-"))
}

impl Translation {
    pub(super) fn new(config: Config) -> Translation {
        Translation { config, settings: BTreeMap::new(), findings: Vec::new() }
    }

    /// Connect trims all values.
    pub(super) fn take_even_empty(&mut self, name: &str) -> Option<String> {
        self.config.remove(name).map(|value| pasted::name(&value).to_owned())
    }

    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.take_even_empty(name).filter(|value| !value.is_empty())
    }

    /// For a setting whose name depends on the connector's version or vendor. The first name is the default.
    pub(super) fn spelling<'a>(&self, names: &[&'a str]) -> &'a str {
        names.iter().copied().find(|name| self.config.contains_key(*name)).unwrap_or(names[0])
    }

    pub(super) fn take_any(&mut self, names: &[&str]) -> Option<String> {
        self.take(self.spelling(names))
    }

    pub(super) fn require(&mut self, name: &str) -> Option<String> {
        let value = self.take(name);
        if value.is_none() {
            self.unresolved(name, "is missing");
        }
        value
    }

    /// In lower case.
    pub(super) fn word(&mut self, name: &str, default: &str) -> String {
        self.take(name).as_deref().unwrap_or(default).to_lowercase()
    }

    pub(super) fn list(&mut self, name: &str) -> Vec<String> {
        split_list(&self.take(name).unwrap_or_default())
    }

    /// The first choice is the default. A class matches without its package. Any other value is unresolved.
    pub(super) fn choice<T: Copy>(&mut self, name: &str, choices: &[(&str, T)]) -> T {
        let value = self.word(name, choices[0].0);
        let is_chosen = |word: &str| {
            word.eq_ignore_ascii_case(&value) || word.eq_ignore_ascii_case(super::simple_name(&value))
        };
        if let Some((_, choice)) = choices.iter().find(|(word, _)| is_chosen(word)) {
            return *choice;
        }
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        self.unresolved(name, format!("has an equivalent only if it is {}", words.join(" or ")));
        choices[0].1
    }

    /// The default is false.
    pub(super) fn flag(&mut self, name: &str) -> bool {
        self.choice(name, &[("false", false), ("true", true)])
    }

    /// Like `choice`, with the word itself as the result.
    pub(super) fn one_of<'a>(&mut self, name: &str, words: &[&'a str]) -> &'a str {
        self.choice(name, &words.iter().map(|it| (*it, *it)).collect::<Vec<_>>())
    }

    /// Spaces separate the patterns, which may end with `*`.
    pub(super) fn take_all(&mut self, patterns: &str) -> Config {
        let matches = |name: &str| {
            patterns
                .split(' ')
                .any(|it| it.strip_suffix('*').map_or(name == it, |start| name.starts_with(start)))
        };
        self.config
            .extract_if(.., |name, _| matches(name))
            .filter(|(_, value)| !value.trim().is_empty())
            .collect()
    }

    /// The names of the result lack the prefix.
    pub(super) fn take_below(&mut self, prefix: &str) -> Config {
        let taken = self.config.extract_if(.., |name, _| name.starts_with(prefix));
        taken
            .map(|(name, value)| (name[prefix.len()..].to_owned(), pasted::name(&value).to_owned()))
            .collect()
    }

    /// An empty value sets nothing.
    pub(super) fn set(&mut self, name: &str, value: impl Into<String>) {
        let value = Some(value.into()).filter(|it| !it.is_empty());
        self.settings.extend(value.map(|value| (name.to_owned(), value)));
    }

    /// A setting of the delivery, or empty.
    pub(super) fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.settings.contains_key(name)
    }

    /// Each pair has the names of a setting in the connector and in the delivery.
    pub(super) fn copy(&mut self, pairs: &[(&str, &str)]) {
        for (from, to) in pairs {
            match self.take(from) {
                Some(value) if is_secret(to, &value) && !is_reference(&value) => {
                    self.hide(from, "its value", to)
                }
                value => self.set(to, value.unwrap_or_default()),
            }
        }
    }

    /// Makes the setting `to` read an environment variable.
    pub(super) fn hide(&mut self, from: &str, content: &str, to: &str) {
        let variable =
            format!("DELIVERY_{}", to.trim_start_matches(SECRET_PREFIX).replace('.', "_").to_uppercase());
        self.set(to, format!("${{env:{variable}}}"));
        self.report(
            Severity::Secret,
            from,
            format!("put {content} into the environment variable {variable}"),
        );
    }

    /// Sets `to` to an HTTP URL, whose credentials and parameters become secrets.
    pub(super) fn set_endpoint(&mut self, from: &str, kind: &str, url: &str) {
        let Some(parts) = UrlParts::of(url).filter(|it| matches!(it.scheme, "http" | "https")) else {
            return match is_reference(url) {
                true => self.set("to", format!("{kind}{url}")),
                false => self.unresolved(from, "must start with http:// or https://"),
            };
        };
        let (user, rest) = web::split_user(parts.rest);
        if user.is_some_and(|it| it.contains(['/', '?'])) {
            return self.unresolved(from, "has an @ that may follow a password; percent-encode the URL");
        }
        if let Some(user) = user {
            match user.split_once(':').filter(|(_, password)| !password.is_empty()) {
                Some((name, _)) => {
                    self.set("user", percent_encoding::percent_decode_str(name).decode_utf8_lossy());
                    self.hide(from, "its password", "secret.password");
                }
                // A user without a password is often a token.
                None => self.hide(from, "its user", "user"),
            }
        }
        let (address, query) = web::split_query(rest);
        match query {
            Some(query) if query.contains("${") => {
                self.unresolved(from, "has a variable in its parameters; set secret.query")
            }
            Some(_) => self.hide(from, "the text after its ?", "secret.query"),
            None => {}
        }
        self.set("to", format!("{kind}{}://{address}", parts.scheme));
    }

    pub(super) fn set_interval(&mut self, from: &str, default_ms: u64) {
        let ms = self.take(from).and_then(|it| it.parse().ok()).unwrap_or(default_ms);
        let seconds = (ms / 1000).clamp(1, 3600);
        if seconds * 1000 != ms {
            self.differs(from, format!("the interval is {seconds} s"));
        }
        self.set("interval", format!("{seconds}s"));
    }

    pub(super) fn report(&mut self, severity: Severity, setting: &str, text: impl Into<String>) {
        self.findings.push(Finding { severity, setting: setting.to_owned(), text: text.into() });
    }

    pub(super) fn unresolved(&mut self, setting: &str, text: impl Into<String>) {
        self.report(Severity::Unresolved, setting, text);
    }

    pub(super) fn differs(&mut self, setting: &str, text: impl Into<String>) {
        self.report(Severity::Difference, setting, text);
    }

    /// Takes and reports the settings that match.
    pub(super) fn report_all(&mut self, severity: Severity, patterns: &str, text: &str) {
        for name in self.take_all(patterns).keys() {
            self.report(severity, name, text);
        }
    }

    pub(super) fn not_needed(&mut self, patterns: &str) {
        self.report_all(Severity::NotNeeded, patterns, "");
    }

    /// For settings that change the data.
    pub(super) fn refuse(&mut self, patterns: &str) {
        self.report_all(Severity::Unresolved, patterns, "has no equivalent, and affects what is written");
    }

    pub(super) fn finish(mut self, name: String) -> Imported {
        self.not_needed(NOT_NEEDED);
        self.report_all(Severity::NoEquivalent, "*", "");
        for (setting, value) in self.settings.clone() {
            if !value.split("${").skip(1).all(has_provider) {
                self.unresolved(&setting, "has a variable that a delivery does not know; replace it");
            }
        }
        if self.findings.iter().all(|it| it.severity != Severity::Unresolved)
            && let Err(why) = Definition::parse(&name, &self.settings)
        {
            self.unresolved("the definition", why.to_string());
        }
        self.findings.sort();
        self.findings.dedup();
        Imported { name, settings: self.settings, findings: self.findings }
    }
}
