//! The stored definitions of deliveries, and the rules for changing them.
//!
//! A delivery is a config resource. This module knows only the settings that the cluster itself needs; the crate
//! `delivery` validates the others.
//!
//! **Invariant:** no user can make a delivery use another user's permissions or secrets for a source or destination
//! that this user has not chosen.

mod new_values;
mod selection;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use protocol::Str;
use protocol::access::Principal;

pub use self::selection::{Selection, SelectionError};
use crate::configs::{ResourceType, Values};
use crate::features::Features;
use crate::{ConfigResource, Image};

pub const TOPIC: &str = "topic";
/// A regular expression, instead of `TOPIC`.
pub const TOPIC_PATTERN: &str = "topic.pattern";
pub const DEAD_LETTER_TOPIC: &str = "dead.letter.topic";
pub const TASKS: &str = "tasks";
/// The release whose defaults apply: `NEW_DEFAULTS`, or `OLD_DEFAULTS` if it is not set.
pub const DEFAULTS: &str = "defaults";
pub const OLD_DEFAULTS: &str = "0.2";
pub const NEW_DEFAULTS: &str = "0.3";
/// Records that become dead letters instead of stopping the delivery, as `TOPIC:PARTITION:OFFSET,...`.
pub const SKIP: &str = "skip";
pub const TO: &str = "to";
pub const PAUSED: &str = "paused";
/// The principal whose permissions the delivery has. Only an administrator can name another user.
pub const OWNER: &str = "owner";
/// The address from which the owner defined the delivery, for ACLs that name hosts.
pub const OWNER_ADDRESS: &str = "owner.address";
/// The controller raises it with each change. It is a time, so that it also rises after a deletion or a restore.
pub const VERSION: &str = "version";
/// A change that sets it applies only to that version. 0 stands for a delivery that does not exist.
pub const PREVIOUS_VERSION: &str = "previous.version";
/// Work that a worker does once, and then deletes this setting: `RESET`, `RESEND` or `DISMISS`.
pub const PENDING: &str = "pending";
pub const RESET: &str = "reset";
pub const RESEND: &str = "resend";
/// Marks the waiting dead letters as handled.
pub const DISMISS: &str = "dismiss";
/// Set by a restore, until the delivery is resumed. A delivery that is created with it keeps its offsets.
pub const RESTORED: &str = "restored";
pub const SECRET_PREFIX: &str = "secret.";
/// The settings that describe the state of a delivery, and not what it does.
pub const STATE: [&str; 6] = [OWNER, OWNER_ADDRESS, VERSION, PREVIOUS_VERSION, PENDING, RESTORED];

pub const DELIVERIES_MAX: usize = 1000;
pub const TASKS_MAX: u32 = 256;
pub const BATCH_BYTES_DEFAULT: u64 = 32 << 20;
const GROUP_PREFIX: &str = "weir.delivery.";
const SETTINGS_MAX: usize = 100;
const SETTINGS_BYTES_MAX: usize = 64 << 10;

/// Any user who may change a delivery can change these without becoming its owner.
const OF_OPERATORS: [&str; 8] = [PAUSED, "interval", "batch.bytes", TASKS, "from", SKIP, PENDING, RESTORED];
/// The owner or an administrator can change these without giving the secrets again, because they do not decide who
/// receives a secret.
const OF_OWNER: &[&str] = &[
    "jq",
    "schemas",
    "schema.subject",
    "column.types",
    "metadata.columns",
    "overflow.column",
    "rounding",
    "names.ignore.case",
    "on.reject",
    "reject.retry.time",
    "key.check",
    "null.arrays",
    "order.check",
    "order.field",
    "tables.max",
    DEAD_LETTER_TOPIC,
    DEFAULTS,
    TOPIC_PATTERN,
];
/// Release 0.2 would stop a delivery that has one of these settings.
const OF_WEIR_VERSION_3: &str = "backup.output columns.fixed error.retry.time events.complete notes prefix.rules split \
    body.prefix body.separator body.suffix column.types connect.types content.type \
    decimal.format decode decode.format defaults deleted.field function.arn \
    guarantee jq.expand key.check key.format key.in.document metadata.columns method \
    missing.fields names.ignore.case null.arrays null.structs nulls oauth.url on.reject order.check order.field overflow.column \
    pipeline positions.index positions.table reject.retry.time retry.after.max rounding routing.field schema.rewrite \
    schema.subject skip table.identifier.fields table.location table.properties tables.max topic.pattern truncates \
    transform.retry.time secret.path types.convert types.decode update write.mode";

/// New values by name. None deletes a setting.
pub type Changes = BTreeMap<Str, Option<Str>>;

/// Not `Debug`, because it contains secrets.
#[derive(Clone, PartialEq)]
pub struct Delivery {
    pub name: Str,
    pub values: Arc<Values>,
}

impl Delivery {
    /// Sorted by name.
    pub fn all(image: &Image) -> impl Iterator<Item = Delivery> {
        let found = image.configs.of_kind(ResourceType::DELIVERY);
        found.map(|(name, values)| Delivery { name: name.clone(), values: Arc::clone(values) })
    }

    pub fn named(image: &Image, name: &str) -> Option<Delivery> {
        let resource = ConfigResource { kind: ResourceType::DELIVERY, name: Str::from(name) };
        let values = Arc::clone(image.configs.values(&resource)?);
        Some(Delivery { name: resource.name, values })
    }

    /// Empty if it is not set.
    pub fn value(&self, name: &str) -> &str {
        self.values.get(name).map_or("", Str::as_str)
    }

    pub fn version(&self) -> u64 {
        version_of(&self.values)
    }

    pub fn tasks(&self) -> u32 {
        self.value(TASKS).trim().parse().unwrap_or(1).clamp(1, TASKS_MAX)
    }

    pub fn batch_bytes(&self) -> u64 {
        self.value("batch.bytes").trim().parse().unwrap_or(BATCH_BYTES_DEFAULT)
    }

    /// It compiles the pattern, so keep the result.
    pub fn selection(&self) -> Result<Selection, SelectionError> {
        selection_of(&self.name, &self.values)
    }

    pub fn is_paused(&self) -> bool {
        self.value(PAUSED).trim().eq_ignore_ascii_case("true")
    }
}

/// The group that has the offsets of a delivery. Its ACLs also apply to the delivery itself.
pub fn group_of(name: &str) -> String {
    format!("{GROUP_PREFIX}{name}")
}

/// Such offsets have the state of one cluster's tasks, so a mirror must not copy them over those of another.
pub fn is_group(group: &str) -> bool {
    group.starts_with(GROUP_PREFIX)
}

pub fn check_name(name: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    match (1..=100).contains(&name.len()) && name.chars().all(is_legal) {
        true => Ok(()),
        false => Err("the name of a delivery must have 1 to 100 letters, digits, '-' or '_'".to_owned()),
    }
}

/// Whether a value must not appear in a log. A user may have put a password or a token into a URL by mistake.
pub fn is_secret(name: &str, value: &str) -> bool {
    name.starts_with(SECRET_PREFIX) || value.contains("://") && value.contains(['@', '?'])
}

/// Who changes a delivery, and when.
#[derive(Clone, Debug)]
pub struct Author {
    pub principal: Principal,
    pub address: IpAddr,
    /// Has Alter on the cluster, and could therefore get any permission.
    pub is_administrator: bool,
    /// Has authenticated with a delegation token, which a delivery would outlast.
    pub is_by_token: bool,
    pub now_ms: i64,
}

fn version_of(values: &Values) -> u64 {
    values.get(VERSION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn selection_of(name: &str, values: &Values) -> Result<Selection, SelectionError> {
    let value = |setting: &str| values.get(setting).map_or("", Str::as_str);
    Selection::new(name, value(TOPIC), value(TOPIC_PATTERN), value(DEAD_LETTER_TOPIC))
}

/// The values after a change. Deleting `topic` and `to` deletes the delivery, and gives no values.
pub fn decide_change(
    name: &str,
    present: &Values,
    changes: &Changes,
    author: &Author,
    has_formats_3: bool,
) -> Result<Values, String> {
    check_name(name)?;
    if [TOPIC, TO].iter().all(|name| changes.get(*name) == Some(&None)) {
        return Ok(Values::new());
    }
    check_version(name, present, changes)?;
    let mut values = present.clone();
    for (name, value) in changes {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            // `weir delivery apply` of release 0.2 deletes every setting that its file lacks.
            None if name.as_str() == DEFAULTS => None,
            None => values.remove(name),
        };
    }
    selection_of(name, &values).map_err(|why| why.to_string())?;
    check_values(&values)?;
    if !has_formats_3 && let Some(what) = use_of_formats_3(present, &values) {
        return Err(format!(
            "{what} is not possible while the upgrade can be rolled back: first run `weir cluster features set \
             weir.version=3`"
        ));
    }
    // A secret counts as changed even if it is the same, so that a guess cannot be tested.
    let is_changed = |name: &str| name.starts_with(SECRET_PREFIX) || values.get(name) != present.get(name);
    let has_other_topic = is_changed(TOPIC);
    let redefining: Vec<&str> = (changes.keys().map(Str::as_str))
        .filter(|name| is_changed(name) && !OF_OPERATORS.contains(name) && *name != PREVIOUS_VERSION)
        .collect();
    if !redefining.is_empty() {
        let owner = decide_owner(name, present, changes, author)?;
        let keeps_owner = present.get(OWNER) == Some(&owner);
        let is_harmless = |name: &&str| OF_OWNER.contains(name) || name.starts_with(SECRET_PREFIX);
        if !(keeps_owner && redefining.iter().all(is_harmless)) {
            check_secrets_are_given(present, changes)?;
        }
        // The owner may have other permissions at an administrator's address.
        if !keeps_owner || author.principal.is(&owner) {
            values.insert(Str::from_static(OWNER_ADDRESS), Str::from(author.address.to_string()));
        }
        values.insert(Str::from_static(OWNER), owner);
    }
    if present.is_empty() && !values.contains_key(RESTORED) {
        values.insert(Str::from_static(PENDING), Str::from_static(RESET));
        if has_formats_3 && !values.contains_key(DEFAULTS) {
            values.insert(Str::from_static(DEFAULTS), Str::from_static(NEW_DEFAULTS));
        }
    }
    if is_resetting(&values) {
        // The offsets may be those of a topic that was deleted since.
        values.remove(SKIP);
    } else if !present.is_empty()
        && (has_other_topic || (is_resetting(present) && values.contains_key(PENDING)))
    {
        return Err(
            "the delivery must be reset: a change of topic needs that, and a reset must end before dead \
                    letters are sent again or dismissed"
                .to_owned(),
        );
    }
    let version = version_of(present).saturating_add(1).max(author.now_ms.max(0).unsigned_abs());
    values.insert(Str::from_static(VERSION), Str::from(version.to_string()));
    Ok(values)
}

fn is_resetting(values: &Values) -> bool {
    values.get(PENDING).is_some_and(|it| it.as_str() == RESET)
}

/// The first part of a change that release 0.2 could not continue with.
fn use_of_formats_3(present: &Values, values: &Values) -> Option<String> {
    if !present.is_empty() && present.get(TASKS) != values.get(TASKS) && !is_resetting(values) {
        return Some("a change of tasks without a reset".to_owned());
    }
    let is_new = |name: &str, value: &str| match name {
        PENDING => value == DISMISS,
        "from" => value.starts_with("last:") || value.parse::<i64>().is_ok(),
        "jq" | "prefix.jq" => new_values::is_new_jq(value),
        "filter" => new_values::is_new_filter(value),
        "compression" | "format" => new_values::has_new_compression(values),
        TO | "table" | "schema" | "database" => value.contains("!{"),
        _ => OF_WEIR_VERSION_3.split(' ').any(|new| new == name),
    };
    first_changed(present, values, is_new)
}

/// A setting that release 0.3 would stop a delivery for.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} is not possible while the upgrade can be rolled back: first run `weir cluster features set weir.version=4`"
)]
pub struct NeedsFormats4(String);

/// `values` is the result of `decide_change`. A stored setting may stay or be deleted at any level.
pub fn check_formats_4(features: &Features, present: &Values, values: &Values) -> Result<(), NeedsFormats4> {
    let is_new = |name: &str, value: &str| match name {
        "nested.values" => true,
        "key.check" => value.trim().eq_ignore_ascii_case("record"),
        // It has a lookahead or a lookbehind.
        TOPIC_PATTERN => crate::mirrors::whole(value.trim()).is_err(),
        _ => name.starts_with("column.types.") || name.starts_with("key.fields."),
    };
    match first_changed(present, values, is_new) {
        Some(what) if !features.has_weir_formats_4() => Err(NeedsFormats4(what)),
        _ => Ok(()),
    }
}

/// The first setting with a new value that `is_new` accepts, as a message may show it.
fn first_changed(present: &Values, values: &Values, is_new: impl Fn(&str, &str) -> bool) -> Option<String> {
    let mut changed = values.iter().filter(|(name, value)| present.get(*name) != Some(*value));
    changed.find(|(name, value)| is_new(name.as_str(), value.as_str())).map(|(name, value)| {
        if is_secret(name, value) { name.to_string() } else { format!("{name}={value}") }
    })
}

fn check_version(name: &str, present: &Values, changes: &Changes) -> Result<(), String> {
    if let Some(name) = [VERSION, OWNER_ADDRESS].into_iter().find(|name| changes.contains_key(*name)) {
        return Err(format!("{name} cannot be set"));
    }
    let expected = changes.get(PREVIOUS_VERSION).and_then(|it| it.as_deref());
    match (expected, version_of(present)) {
        (Some(expected), version) if expected == version.to_string() => Ok(()),
        (Some("0"), _) => Err(format!("the delivery {name} already exists")),
        (Some(_), 1..) => Err(format!("the delivery {name} has just changed; try again")),
        (None, 1..) => Ok(()),
        (None, 0) if changes.contains_key(TOPIC) || changes.contains_key(TO) => Ok(()),
        (_, 0) => Err(format!("the delivery {name} does not exist")),
    }
}

fn check_values(values: &Values) -> Result<(), String> {
    if values.get(TO).is_none_or(|it| it.is_empty()) {
        return Err(format!("the setting {TO} is required"));
    }
    if values.get(DEFAULTS).is_some_and(|it| ![OLD_DEFAULTS, NEW_DEFAULTS].contains(&it.as_str())) {
        return Err(format!("{DEFAULTS} must be {OLD_DEFAULTS} or {NEW_DEFAULTS}"));
    }
    let bytes: usize = values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if values.len() > SETTINGS_MAX || bytes > SETTINGS_BYTES_MAX {
        return Err(format!(
            "a delivery can have at most {SETTINGS_MAX} settings with {SETTINGS_BYTES_MAX} bytes"
        ));
    }
    let is_legal = |c: char| c.is_ascii_alphanumeric() || ['.', '-', '_'].contains(&c);
    if values.keys().any(|name| name.is_empty() || name.len() > 100 || !name.chars().all(is_legal)) {
        return Err("the name of a setting must have 1 to 100 letters, digits, '.', '-' or '_'".to_owned());
    }
    let authority = values[TO].split_once("://").map_or("", |(_, rest)| rest.split('/').next().unwrap_or(""));
    if authority.contains('@') {
        return Err("to must not contain a user or password; give them as settings".to_owned());
    }
    match values.get(PENDING).map(Str::as_str) {
        None | Some(RESET | RESEND | DISMISS) => Ok(()),
        Some(_) => Err(format!("{PENDING} must be {RESET}, {RESEND} or {DISMISS}")),
    }
}

/// An administrator's change keeps the owner, who would otherwise control a delivery with all permissions.
fn decide_owner(name: &str, present: &Values, changes: &Changes, author: &Author) -> Result<Str, String> {
    if author.is_by_token {
        return Err(
            "a delegation token cannot define a delivery, because the delivery would outlast it".to_owned()
        );
    }
    match changes.get(OWNER).cloned().flatten() {
        None if author.is_administrator && present.contains_key(OWNER) => Ok(present[OWNER].clone()),
        None => match present.get(OWNER).filter(|former| !author.principal.is(former)) {
            // The former owner may still control the destination, so a user must lend permissions on purpose.
            Some(former) => Err(format!(
                "the delivery {name} belongs to {former}, and this change would give it your permissions; to take it \
                 over, use `weir delivery alter {name} --owner {}`",
                author.principal
            )),
            None => Ok(Str::from(author.principal.to_string())),
        },
        Some(owner)
            if !Principal::parse(&owner).is_some_and(|it| it.is_of_client() && !it.name.is_empty()) =>
        {
            Err("owner must have the form User:NAME".to_owned())
        }
        Some(owner) if author.is_administrator || author.principal.is(&owner) => Ok(owner),
        Some(_) => Err("naming another owner needs the permission Alter on the cluster".to_owned()),
    }
}

fn check_secrets_are_given(present: &Values, changes: &Changes) -> Result<(), String> {
    let secrets = present.keys().filter(|name| name.starts_with(SECRET_PREFIX));
    let missing: Vec<&str> = secrets.filter(|name| !changes.contains_key(*name)).map(Str::as_str).collect();
    match missing.is_empty() {
        true => Ok(()),
        false => Err(format!("this change needs the secrets again; set or delete {}", missing.join(", "))),
    }
}

#[cfg(test)]
mod tests;
