//! The file of `weir apply` and `weir export`. Reading it needs no cluster.

mod access;
mod secret;
mod services;
pub(crate) mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use admin::claims::{Object, QuotaEntity};
use metadata::acls::Acl;
use protocol::config::{self, Definitions};

pub(crate) use self::access::{DEFAULT_ENTITY, QUOTA_ENTITIES, RESOURCES, User, is_of_a_topic};
pub(crate) use self::services::{Delivery, Schema};
use self::yaml::{Entry, Node};
use crate::output::printable;
use crate::user_files;

const FILE_BYTES_MAX: usize = 16 << 20;
const NAME_BYTES_MAX: usize = 250;

/// What is wrong with a file, or why the cluster refuses a part of it.
#[derive(Debug)]
pub(crate) struct Fault {
    /// 0 if no line is the cause.
    line: usize,
    why: String,
}

impl Fault {
    pub(crate) fn at(line: usize, why: impl Into<String>) -> Fault {
        Fault { line, why: why.into() }
    }

    /// Adds the consequence.
    pub(crate) fn and(self, text: &str) -> Fault {
        Fault { why: format!("{}; {text}", self.why.trim_end_matches('.')), ..self }
    }

    pub(crate) fn message(&self, path: &Path) -> String {
        let line = if self.line == 0 { String::new() } else { format!(", line {}", self.line) };
        printable(&format!("{}{line}: {}", user_files::name(path), self.why))
    }
}

impl From<admin::AdminError> for Fault {
    fn from(error: admin::AdminError) -> Fault {
        Fault::at(0, error)
    }
}

/// A part of the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared<T> {
    pub(crate) line: usize,
    pub(crate) value: T,
}

/// Settings by name. None deletes one.
pub(crate) type Settings = BTreeMap<String, Declared<Option<String>>>;

#[derive(Default)]
pub(crate) struct Topic {
    pub(crate) partitions: Option<Declared<i32>>,
    pub(crate) replication_factor: Option<Declared<i16>>,
    pub(crate) config: Settings,
}

#[derive(Default)]
pub(crate) struct ClusterFile {
    /// Identifies the file in the cluster.
    pub(crate) name: String,
    /// The keys at the top level, such as `users`.
    pub(crate) sections: BTreeSet<String>,
    pub(crate) topics: BTreeMap<String, Declared<Topic>>,
    pub(crate) groups: BTreeMap<String, Declared<Settings>>,
    /// Those with SCRAM credentials.
    pub(crate) users: BTreeMap<String, Declared<User>>,
    /// Each with its section.
    pub(crate) acls: BTreeMap<Acl, Declared<&'static str>>,
    pub(crate) quotas: BTreeMap<(QuotaEntity, String), Declared<f64>>,
    pub(crate) schemas: BTreeMap<String, Declared<Schema>>,
    pub(crate) deliveries: BTreeMap<String, Declared<Delivery>>,
}

impl ClusterFile {
    pub(crate) fn read(path: &Path) -> Result<ClusterFile, String> {
        let text = user_files::read_text_up_to(path, FILE_BYTES_MAX)?;
        ClusterFile::parse(&text, path).map_err(|fault| fault.message(path))
    }

    fn parse(text: &str, path: &Path) -> Result<ClusterFile, Fault> {
        let Some(root) = yaml::read(text)? else { return Ok(ClusterFile::default()) };
        let keys = ["name", "topics", "groups", "users", "acls", "quotas", "schemas", "deliveries"];
        let [name, topics, groups, users, acls, quotas, schemas, deliveries] =
            root.fields("the file", keys)?;
        let mut file = ClusterFile { name: name_of(name, path)?, ..ClusterFile::default() };
        for Entry { key, value } in root.entries("the file")?.iter().filter(|it| it.key != "name") {
            // The lines of a section may have been lost or commented out.
            if value.is_empty() {
                let empty = if ["acls", "quotas"].contains(&key.as_str()) { "[]" } else { "{}" };
                return Err(
                    value.fault(format!("{key} has no value; remove the line, or write `{key}: {empty}`"))
                );
            }
            file.sections.insert(key.clone());
        }
        let dir = path.parent().unwrap_or(Path::new(""));
        file.topics = by_name(topics, "topic", topic)?;
        file.groups = by_name(groups, "group", |what, node| settings(what, node, config::group()))?;
        file.schemas = by_name(schemas, "schema", |what, node| services::schema(what, node, dir))?;
        file.deliveries = by_name(deliveries, "delivery", |what, node| services::delivery(what, node, dir))?;
        access::read(&mut file, [users, acls, quotas], dir)?;
        Ok(file)
    }

    /// Each with its section.
    pub(crate) fn objects(&self) -> BTreeMap<Object, Declared<&'static str>> {
        fn named<'a, T>(
            all: &'a BTreeMap<String, Declared<T>>,
            object: fn(String) -> Object,
            section: &'static str,
        ) -> impl Iterator<Item = (Object, Declared<&'static str>)> + 'a {
            all.iter()
                .map(move |(name, it)| (object(name.clone()), Declared { line: it.line, value: section }))
        }
        let mut all = BTreeMap::new();
        all.extend(named(&self.topics, Object::Topic, "topics"));
        all.extend(named(&self.groups, Object::Group, "groups"));
        all.extend(named(&self.users, Object::User, "users"));
        all.extend(named(&self.schemas, Object::Schema, "schemas"));
        all.extend(named(&self.deliveries, Object::Delivery, "deliveries"));
        all.extend(self.acls.iter().map(|(acl, it)| (Object::of_acl(acl), it.clone())));
        for ((entity, name), it) in &self.quotas {
            let object = Object::Quota { entity: entity.clone(), name: name.clone() };
            all.insert(object, Declared { line: it.line, value: "quotas" });
        }
        all
    }
}

fn name_of(given: Option<&Node>, path: &Path) -> Result<String, Fault> {
    let Some(node) = given else {
        // The name of a pipe says nothing about its content.
        let is_pipe = path == Path::new("-") || ["/dev", "/proc"].iter().any(|dir| path.starts_with(dir));
        let stem = path.file_stem().filter(|_| !is_pipe).map(|stem| stem.to_string_lossy().into_owned());
        return stem.ok_or_else(|| Fault::at(0, "it needs a name: add a line such as `name: shop`"));
    };
    let name = Some(node.text("name")?.trim()).filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()));
    name.map(str::to_owned).ok_or_else(|| node.fault(format!("name must have 1 to {NAME_BYTES_MAX} bytes")))
}

/// Reads a section that has one entry for each object. `read` gets a name for errors, such as `topic orders`.
fn by_name<T>(
    section: Option<&Node>,
    kind: &str,
    mut read: impl FnMut(&str, &Node) -> Result<T, Fault>,
) -> Result<BTreeMap<String, Declared<T>>, Fault> {
    let mut all = BTreeMap::new();
    let entries = section.map(|node| node.entries(&format!("the section of each {kind}"))).transpose()?;
    for Entry { key, value } in entries.unwrap_or_default() {
        if key.is_empty() {
            return Err(value.fault(format!("a {kind} needs a name")));
        }
        all.insert(key.clone(), Declared { line: value.line, value: read(&format!("{kind} {key}"), value)? });
    }
    Ok(all)
}

fn topic(what: &str, node: &Node) -> Result<Topic, Fault> {
    let [partitions, replication_factor, config] =
        node.fields(what, ["partitions", "replication_factor", "config"])?;
    Ok(Topic {
        partitions: partitions.map(|it| count("partitions", it)).transpose()?,
        replication_factor: replication_factor.map(|it| count("replication_factor", it)).transpose()?,
        config: config.map(|it| settings(what, it, config::topic())).transpose()?.unwrap_or_default(),
    })
}

fn count<T: TryFrom<u32>>(what: &str, node: &Node) -> Result<Declared<T>, Fault> {
    let number = node.text(what)?.trim().parse::<u32>().ok().filter(|number| *number > 0);
    let value = number.and_then(|number| number.try_into().ok());
    let value = value
        .ok_or_else(|| node.fault(format!("{what} must be a whole number from 1, and not too large")))?;
    Ok(Declared { line: node.line, value })
}

/// The values have the form in which brokers report them.
fn settings(what: &str, node: &Node, definitions: &Definitions) -> Result<Settings, Fault> {
    let mut all = Settings::new();
    for Entry { key, value: node } in node.entries(&format!("the settings of {what}"))? {
        let definition =
            definitions.get(key).ok_or_else(|| node.fault(format!("{what} has no setting {key}")))?;
        let mut value = None;
        if !node.is_null() {
            let text =
                admin::units::setting(key, node.texts(key)?.join(",").trim()).map_err(|it| node.fault(it))?;
            value = Some(definition.parse(&text).map_err(|error| node.fault(error.to_string()))?.to_string());
        }
        all.insert(key.clone(), Declared { line: node.line, value });
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
