//! The result of an import, and its text.

use std::collections::BTreeMap;
use std::fmt;

/// The config providers that `--file` can resolve, by their usual names.
pub(super) const PROVIDERS: [(&str, &str); 4] =
    [("env", "EnvVar"), ("file", "File"), ("directory", "Directory"), ("dir", "Directory")];
/// No destination has this setting, so a definition with it is refused.
const UNRESOLVED: &str = "import.unresolved";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The delivery would write other data than the connector, or could not start.
    Unresolved,
    /// The user must provide the value again.
    Secret,
    NoEquivalent,
    Difference,
    /// The translation follows the connector's documentation.
    NotCompared,
    /// It tunes or monitors Connect.
    NotNeeded,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Unresolved => "unresolved",
            Severity::Secret => "secret",
            Severity::NoEquivalent => "no equivalent",
            Severity::Difference => "difference",
            Severity::NotCompared => "not compared",
            Severity::NotNeeded => "not needed",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub severity: Severity,
    /// Its name in the connector.
    pub setting: String,
    /// May be empty.
    pub text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.text.is_empty() { "" } else { ": " };
        let line = format!("{}: {}{separator}{}", self.severity.name(), self.setting, self.text);
        out.write_str(&line.replace(char::is_control, " "))
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Imported {
    /// A valid name for the delivery.
    pub name: String,
    /// A secret is a reference such as `${env:NAME}`.
    pub settings: BTreeMap<String, String>,
    /// The most severe are first.
    pub findings: Vec<Finding>,
}

impl Imported {
    pub fn is_complete(&self) -> bool {
        self.findings.iter().all(|it| it.severity != Severity::Unresolved)
    }

    /// The file for `weir delivery create --file`.
    pub fn properties(&self) -> String {
        let mut lines =
            vec![format!("# Stop the connector, and run: weir delivery create {} --file FILE", self.name)];
        lines.extend(self.settings.iter().map(|(name, value)| line(name, value)));
        let is_used = |name: &str| self.settings.values().any(|it| it.contains(&format!("${{{name}:")));
        let providers: Vec<_> = PROVIDERS.into_iter().filter(|(name, _)| is_used(name)).collect();
        if !providers.is_empty() {
            let names: Vec<_> = providers.iter().map(|(name, _)| *name).collect();
            lines.push(format!("\nconfig.providers={}", names.join(",")));
        }
        for (name, kind) in providers {
            lines.push(format!(
                "config.providers.{name}.class=org.apache.kafka.common.config.provider.{kind}ConfigProvider"
            ));
        }
        lines.push(String::new());
        if !self.is_complete() {
            lines
                .push(format!("{UNRESOLVED}=delete this line when you have handled the unresolved settings"));
        }
        lines.extend(self.findings.iter().map(|it| format!("# {it}")));
        lines.join("\n") + "\n"
    }
}

/// Leaves out the escapes that a value does not need, so that URLs and expressions stay legible.
fn line(name: &str, value: &str) -> String {
    protocol::properties::legible_line(name, value).trim_end_matches('\n').to_owned()
}
