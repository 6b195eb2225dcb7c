//! Reads an IAM policy. Unknown and repeated elements are errors, because they could hide a restriction.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use admin::pasted;
use protocol::text_file;
use serde_json::Value;
use serde_json::value::RawValue;

use super::arn::{self, Match};

/// IAM allows about 10,000 characters without white space.
const FILE_BYTES_MAX: usize = 256 * 1024;
/// The members in which the aws CLI prints a policy, from the outside in.
const WRAPPERS: [&str; 3] = ["PolicyVersion", "Document", "PolicyDocument"];
/// Elements that ACLs cannot express.
const UNSUPPORTED: [&str; 3] = ["NotResource", "Condition", "NotPrincipal"];

pub(super) struct Statement {
    /// The file, line and Sid, for messages.
    pub label: String,
    pub is_deny: bool,
    pub actions: Vec<String>,
    pub is_not_action: bool,
    /// `*` for a statement with NotResource, which can apply to any resource.
    pub resources: Vec<String>,
    /// Only in the policy of a cluster or a stream. It lacks the services of AWS.
    pub principals: Option<Vec<String>>,
    unsupported: Option<&'static str>,
}

impl Statement {
    /// An element that ACLs cannot express. `principals::select` removes a Principal that applies.
    pub(super) fn unsupported(&self) -> Option<&'static str> {
        self.unsupported.or(self.principals.as_ref().map(|_| "Principal"))
    }

    pub(super) fn has_action(&self, action: &str) -> bool {
        self.actions.iter().any(|pattern| action_matches(pattern, action)) != self.is_not_action
    }
}

pub(super) fn action_matches(pattern: &str, action: &str) -> bool {
    arn::matches(&pattern.to_ascii_lowercase(), &action.to_ascii_lowercase(), Match::Certain)
}

#[allow(clippy::disallowed_types)] // The user's file.
pub(super) fn read(path: &Path) -> Result<Vec<Statement>, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    parse(&path.display().to_string(), &bytes)
}

pub(super) fn parse(name: &str, bytes: &[u8]) -> Result<Vec<Statement>, String> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("{name}: a policy has at most {} KiB", FILE_BYTES_MAX / 1024));
    }
    let text = text_file::decode(bytes).map_err(|error| format!("{name}, line {}: {error}", error.line()))?;
    // JSON strings cannot span lines, so this changes no value.
    let text = text_file::lines(&text).map(pasted::name).collect::<Vec<_>>().join("\n");
    let mut root: &RawValue = serde_json::from_str(&text).map_err(|error| {
        let message = error.to_string();
        let reason = message.split(" at line ").next().unwrap_or_default();
        format!("{name}, line {}: invalid JSON: {reason}", error.line())
    })?;
    let file = PolicyFile { name, text: &text };
    for wrapper in WRAPPERS {
        let members = file.object(root)?;
        root = members.get(wrapper).filter(|_| !members.contains_key("Statement")).unwrap_or(&root);
    }
    let members = file.object(root)?;
    // The aws CLI prints the policy of a cluster or a stream as a string.
    if let Some(text) = members.get("Policy").filter(|_| !members.contains_key("Statement")) {
        let text: String =
            serde_json::from_str(text.get()).map_err(|_| file.at(text, "expected a policy in quotes"))?;
        return parse(name, text.as_bytes());
    }
    file.check_names(&members, &["Version", "Id", "Statement"])?;
    let statements = members.get("Statement").ok_or_else(|| file.at(root, "the policy has no Statement"))?;
    items(statements).into_iter().map(|statement| file.statement(statement)).collect()
}

/// IAM accepts a single value in place of a list.
fn items(value: &RawValue) -> Vec<&RawValue> {
    serde_json::from_str(value.get()).unwrap_or_else(|_| vec![value])
}

type Members<'a> = BTreeMap<String, &'a RawValue>;

/// All values are slices of `text`, which gives their lines.
struct PolicyFile<'a> {
    name: &'a str,
    text: &'a str,
}

impl<'a> PolicyFile<'a> {
    fn at(&self, value: &RawValue, message: &str) -> String {
        let before = &self.text[..value.get().as_ptr().addr() - self.text.as_ptr().addr()];
        format!("{}, line {}: {message}", self.name, before.matches('\n').count() + 1)
    }

    fn object(&self, value: &'a RawValue) -> Result<Members<'a>, String> {
        let members: Members =
            serde_json::from_str(value.get()).map_err(|_| self.at(value, "expected a JSON object"))?;
        // The map silently drops a repeated member, and with it at least one colon.
        let colons = |text: &str| text.matches(':').count();
        let retained: usize =
            members.iter().map(|(name, value)| colons(name) + 1 + colons(value.get())).sum();
        if retained < colons(value.get()) {
            return Err(self.at(value, "the object has the same element twice"));
        }
        Ok(members)
    }

    fn check_names(&self, members: &Members, known: &[&str]) -> Result<(), String> {
        members.iter().find(|(name, _)| !known.contains(&name.as_str())).map_or(Ok(()), |(name, value)| {
            Err(self.at(value, &format!("unknown element {name:?}; expected one of {}", known.join(", "))))
        })
    }

    fn string(&self, value: &RawValue, expected: &str, is_valid: fn(&str) -> bool) -> Result<String, String> {
        match serde_json::from_str::<String>(value.get()) {
            Ok(text) if is_valid(&text) && pasted::name(&text) == text => Ok(text),
            Ok(text) => Err(self.at(value, &format!("expected {expected}, found {text:?}"))),
            Err(_) => Err(self.at(value, &format!("expected {expected} in quotes"))),
        }
    }

    fn principals(&self, value: &'a RawValue) -> Result<Vec<String>, String> {
        if serde_json::from_str::<Value>(value.get()).is_ok_and(|json| json == "*") {
            return Ok(vec!["*".to_owned()]);
        }
        let members = self.object(value)?;
        self.check_names(&members, &["AWS", "Service", "Federated", "CanonicalUser"])?;
        let list = members.get("AWS").map(|list| items(list)).unwrap_or_default();
        list.iter()
            .map(|item| self.string(item, "an ARN, an account or *", |text| !text.is_empty()))
            .collect()
    }

    fn statement(&self, value: &'a RawValue) -> Result<Statement, String> {
        let members = self.object(value)?;
        let known =
            [&["Sid", "Effect", "Action", "NotAction", "Resource", "Principal"], &UNSUPPORTED[..]].concat();
        self.check_names(&members, &known)?;
        let effect = members.get("Effect").ok_or_else(|| self.at(value, "the statement has no Effect"))?;
        let effect = self.string(effect, "Allow or Deny", |text| ["Allow", "Deny"].contains(&text))?;
        let list = |name: &str, expected: &str, is_valid: fn(&str) -> bool| -> Result<Vec<String>, String> {
            match members.get(name).xor(members.get(&format!("Not{name}"))).map(|list| items(list)) {
                Some(list) if !list.is_empty() => {
                    list.iter().map(|item| self.string(item, expected, is_valid)).collect()
                }
                _ => {
                    Err(self.at(value, &format!("the statement needs values in either {name} or Not{name}")))
                }
            }
        };
        let resources = list("Resource", "an ARN or *", is_resource)?;
        let sid = members.get("Sid").map(|sid| format!(" {}", sid.get())).unwrap_or_default();
        Ok(Statement {
            label: self.at(value, &format!("{effect} statement{sid}")),
            is_deny: effect == "Deny",
            actions: list("Action", "SERVICE:ACTION or *", is_action)?,
            is_not_action: members.contains_key("NotAction"),
            resources: if members.contains_key("Resource") { resources } else { vec!["*".to_owned()] },
            principals: members.get("Principal").map(|value| self.principals(value)).transpose()?,
            unsupported: UNSUPPORTED.into_iter().find(|name| members.contains_key(*name)),
        })
    }
}

fn is_action(text: &str) -> bool {
    text == "*" || text.contains(':') && text.chars().all(|c| c.is_ascii_graphic())
}

fn is_resource(text: &str) -> bool {
    text == "*" || text.starts_with("arn:") && (text.ends_with('*') || text.matches(':').count() >= 5)
}
