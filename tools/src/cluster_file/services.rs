//! Reads the entries of the sections `schemas` and `deliveries`.

use std::collections::BTreeMap;
use std::path::Path;

use admin::registry::{Definition, VersionName};
use metadata::deliveries::SECRET_PREFIX;
use schemas::Format;
use schemas::compatibility::Level;

use super::secret::Secret;
use super::yaml::{Entry, Node};
use super::{Declared, Fault};
use crate::commands::delivery::settings::secret_name;
use crate::commands::schema::file;

pub(crate) struct Schema {
    /// Without its references. None if the file sets only the compatibility level.
    pub(crate) definition: Option<Definition>,
    pub(crate) references: Vec<(String, VersionName)>,
    pub(crate) compatibility: Option<Level>,
}

#[derive(Default)]
pub(crate) struct Delivery {
    pub(crate) settings: BTreeMap<String, Declared<String>>,
    /// By the name of their settings.
    pub(crate) secrets: BTreeMap<String, Secret>,
    /// Stores it although its destination fails the test.
    pub(crate) force: bool,
}

pub(super) fn schema(what: &str, node: &Node, dir: &Path) -> Result<Schema, Fault> {
    let [path, text, format, references, compatibility] =
        node.fields(what, ["file", "text", "format", "references", "compatibility"])?;
    let format_of = |it: &Node| {
        Format::from_name(it.text("format")?).ok_or_else(|| it.fault("format must be avro, protobuf or json"))
    };
    let format = format.map(format_of).transpose()?;
    let unknown = || node.fault(format!("{what} needs a format: avro, protobuf or json"));
    let definition = match (path, text) {
        (Some(at), None) => {
            let path = dir.join(at.text("file")?);
            let text = file::read(&path).map_err(|why| at.fault(why))?;
            Some(Definition::new(format.or(file::format_of(&path, &text).ok()).ok_or_else(unknown)?, text))
        }
        (None, Some(text)) => {
            Some(Definition::new(format.ok_or_else(unknown)?, text.text("text")?.to_owned()))
        }
        (None, None) if compatibility.is_some() && references.is_none() => None,
        _ => return Err(node.fault(format!("{what} needs either file or text"))),
    };
    let reference = |Entry { key, value }: &Entry| {
        Ok((key.clone(), VersionName::parse(value.text(key)?).map_err(|why| value.fault(why))?))
    };
    let references = references.map(|it| it.entries("references")).transpose()?.unwrap_or_default();
    let level_of = |it: &Node| {
        let expected =
            || it.fault(format!("compatibility must be one of {}", Level::ALL.map(Level::name).join(", ")));
        Level::from_name(it.text("compatibility")?).ok_or_else(expected)
    };
    Ok(Schema {
        definition,
        references: references.iter().map(reference).collect::<Result<_, Fault>>()?,
        compatibility: compatibility.map(level_of).transpose()?,
    })
}

pub(super) fn delivery(what: &str, node: &Node, dir: &Path) -> Result<Delivery, Fault> {
    let [settings, secrets, force] = node.fields(what, ["settings", "secrets", "force"])?;
    let force = force.map_or(Ok(false), |it| it.boolean("force"))?;
    let mut delivery = Delivery { force, ..Delivery::default() };
    let settings = settings.ok_or_else(|| node.fault(format!("{what} needs settings")))?;
    for Entry { key, value } in settings.entries("settings")? {
        if key.starts_with(SECRET_PREFIX) {
            return Err(value.fault(format!("{key} is a secret; refer to it in secrets")));
        }
        let text = value.text(key)?.trim().to_owned();
        delivery.settings.insert(key.clone(), Declared { line: value.line, value: text });
    }
    for Entry { key, value } in secrets.map(|it| it.entries("secrets")).transpose()?.unwrap_or_default() {
        delivery.secrets.insert(secret_name(key), Secret::parse(&format!("the secret {key}"), value, dir)?);
    }
    Ok(delivery)
}
