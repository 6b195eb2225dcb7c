//! Reads server settings from `server.properties`, the environment and `--set`. A later source overrides an earlier
//! one.
//!
//!     file  <  WEIR_LOG_DIRS=/data  <  --set log.dirs=/data
//!
//! Settings have Kafka's names. Environment variables have the prefix `WEIR_` and, as in Kafka's container image, use
//! `_` for a dot, `__` for an underscore and `___` for a dash. An unknown name causes a warning but is kept, as Kafka
//! keeps it for plug-ins. An invalid value prevents start-up.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use protocol::CollectMap;
use protocol::properties::{self, PropertiesError, Property};
use protocol::text_file::{is_blank, trim};

mod container;
mod providers;

pub(crate) use container::is_alone;
pub use providers::resolve;

/// Environment variables that share the prefix but are not settings of a server.
const NOT_SETTINGS: &[&str] = &[
    "WEIR_BOOTSTRAP",
    "WEIR_COMMAND_CONFIG",
    "WEIR_PROFILE",
    "WEIR_SCHEMA_REGISTRY",
    container::VARIABLE,
    "WEIR_LOG",
    "WEIR_BINARY",
    "WEIR_CACHE",
    "WEIR_CMD",
    "WEIR_SIM_FIRST_SEED",
    "WEIR_SIM_SEED",
    "WEIR_SIM_SEEDS",
];

/// Why a server's settings cannot be read. The messages are written for operators.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the config file {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{}, {source}", path.display())]
    BadLine { path: PathBuf, source: PropertiesError },
    #[error("--set expects name=value, not {0:?}")]
    BadSet(String),
    #[error("{0}")]
    NotProvided(String),
    #[error("{0}")]
    Container(container::error::ContainerError),
}

/// The settings before validation, with variables resolved and white space trimmed as in Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub values: BTreeMap<String, String>,
    /// The origin of each value: a line of the file or an environment variable.
    places: BTreeMap<String, String>,
    /// No config file was given.
    pub no_file: bool,
    /// `weir server --dev`: the services get default addresses on loopback.
    pub is_dev: bool,
    /// Weir runs in its container image.
    is_container: bool,
    /// One message for each `KAFKA_...` variable that has no effect.
    pub notes: Vec<String>,
    /// Set in a container whose directories are not formatted.
    pub first_start: Option<FirstStart>,
}

/// What a Kafka image would pass to `kafka-storage format`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirstStart {
    /// Why the node cannot start before `weir storage format` has run.
    pub obstacle: Option<String>,
    pub initial_controllers: Option<String>,
    /// The mechanism, name and password of each.
    pub scram_users: BTreeSet<(String, String, String)>,
}

impl Settings {
    /// Reads the file (if any), then the environment, then `--set`.
    pub fn read(
        file: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Settings, Error> {
        Settings::read_under(Path::new("/"), file, environment, sets)
    }

    /// Like `read`, with the content of a file.
    pub fn read_text(
        text: &str,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Settings, Error> {
        let mut settings = Settings::default();
        let bad = |source| Error::BadLine { path: "--properties".into(), source };
        for Property { name, value, .. } in properties::read(text.as_bytes()).map_err(bad)? {
            settings.set(&name, &value, None);
        }
        settings.completed(Path::new("/"), &environment.collect_map(), sets)
    }

    /// `root` contains the files that were mounted for a Kafka image.
    fn read_under(
        root: &Path,
        file: Option<&Path>,
        environment: impl Iterator<Item = (String, String)>,
        sets: &[String],
    ) -> Result<Settings, Error> {
        let environment: BTreeMap<String, String> = environment.collect_map();
        let mut settings = Settings { no_file: file.is_none(), ..Settings::default() };
        let mounted = (is_container(&environment) && file.is_none())
            .then(|| container::mounted_config_file(root))
            .flatten();
        if let Some(path) = file.or(mounted.as_deref()) {
            for Property { name, value, line } in read_file(path)? {
                settings.set(&name, &value, Some(format!("{}, line {line}", path.display())));
            }
        }
        settings.completed(root, &environment, sets)
    }

    /// Adds the environment and `--set` to the settings of the file.
    fn completed(
        self,
        root: &Path,
        environment: &BTreeMap<String, String>,
        sets: &[String],
    ) -> Result<Settings, Error> {
        let is_container = is_container(environment);
        let mut settings = Settings { is_container, ..self };
        for (variable, value) in environment {
            match container::setting_of_kafkas(variable) {
                Some(name) if is_container => settings.set(&name, value, Some(variable.clone())),
                Some(_) => {
                    settings.notes.push(format!("{variable} is ignored: use the prefix WEIR_ instead"))
                }
                None => {}
            }
        }
        let log_dirs_of_kafka = settings.values.get("log.dirs").or(settings.values.get("log.dir")).cloned();
        for (variable, value) in environment {
            if let Some(name) = setting_of_variable(variable) {
                settings.set(&name, value, Some(variable.clone()));
            }
        }
        for set in sets {
            let (name, value) = set.split_once('=').ok_or_else(|| Error::BadSet(set.clone()))?;
            if trim(name).is_empty() {
                return Err(Error::BadSet(set.clone()));
            }
            settings.set(name, value, None);
        }
        let provided = providers::resolve(&mut settings.values);
        provided.map_err(|why| Error::NotProvided(settings.with_place(&why.to_string())))?;
        if is_container {
            let translated =
                container::translate(&mut settings, environment, root, log_dirs_of_kafka.as_deref());
            translated.map_err(Error::Container)?;
        }
        Ok(settings)
    }

    /// Whether the variables of a Kafka image define the quorum.
    pub fn has_quorum_of_kafka_image(&self) -> bool {
        let is_of_kafka =
            |name| self.places.get(name).is_some_and(|place: &String| place.starts_with("KAFKA_"));
        ["controller.quorum.voters", "controller.quorum.bootstrap.servers"].into_iter().any(is_of_kafka)
    }

    /// Without a config file, fills in the container defaults and then those of `alone`.
    pub fn fill_in(&self, values: &mut BTreeMap<String, String>, alone: &[(&str, &str)]) {
        if self.no_file && self.is_container {
            container::fill_in(values);
        }
        for (name, value) in alone.iter().filter(|_| self.no_file) {
            values.entry((*name).to_owned()).or_insert_with(|| (*value).to_owned());
        }
    }

    fn set(&mut self, name: &str, value: &str, place: Option<String>) {
        let name = trim(name).to_owned();
        match place {
            Some(place) => self.places.insert(name.clone(), place),
            None => self.places.remove(&name),
        };
        self.values.insert(name, trim(value).to_owned());
    }

    /// Prefixes a message with the origin of the first setting that it mentions. Also reports an invisible character in
    /// that setting's value, which usually comes from pasting.
    pub fn with_place(&self, sentence: &str) -> String {
        let mut words = sentence.split(|c: char| c.is_whitespace() || "\"':,;=".contains(c));
        let Some((name, value)) = words.find_map(|word| self.values.get_key_value(word)) else {
            return sentence.to_owned();
        };
        let place = self.places.get(name).map(|place| format!("{place}: ")).unwrap_or_default();
        let unseen = value.chars().find(|c| *c != ' ' && is_blank(*c));
        let unseen = unseen.map(|c| {
            format!("; the value contains the invisible character U+{:04X}: retype the value", u32::from(c))
        });
        format!("{place}{sentence}{}", unseen.unwrap_or_default())
    }
}

fn is_container(environment: &BTreeMap<String, String>) -> bool {
    environment.get(container::VARIABLE).is_some_and(|value| value == "true")
}

/// Reads the properties of a file in order, with names and values trimmed.
#[allow(clippy::disallowed_methods)] // Runs before the `Host` exists.
pub fn read_file(path: &Path) -> Result<Vec<Property>, Error> {
    let bytes = std::fs::read(path).map_err(|source| Error::Unreadable { path: path.to_owned(), source })?;
    let bad = |source| Error::BadLine { path: path.to_owned(), source };
    let mut read = properties::read(&bytes).map_err(bad)?;
    for property in &mut read {
        property.name = trim(&property.name).to_owned();
        property.value = trim(&property.value).to_owned();
    }
    Ok(read)
}

/// `WEIR_ADVERTISED_LISTENERS` is `advertised.listeners`; None for a variable that is not a setting.
fn setting_of_variable(variable: &str) -> Option<String> {
    if NOT_SETTINGS.contains(&variable) {
        return None;
    }
    setting_of(variable.strip_prefix("WEIR_")?)
}

/// `ADVERTISED_LISTENERS` is `advertised.listeners`.
fn setting_of(rest: &str) -> Option<String> {
    let mut name = String::with_capacity(rest.len());
    let mut underscores = 0;
    for c in rest.chars().chain(std::iter::once('\0')) {
        if c == '_' {
            underscores += 1;
            continue;
        }
        name.push_str(match underscores {
            0 => "",
            1 => ".",
            2 => "_",
            _ => "-",
        });
        underscores = 0;
        if c != '\0' {
            name.extend(c.to_lowercase());
        }
    }
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)]
    use super::*;

    fn variable(name: &str) -> Option<String> {
        setting_of_variable(name)
    }

    #[test]
    fn variables_are_named_as_in_kafkas_image() {
        assert_eq!(variable("WEIR_LOG_DIRS").as_deref(), Some("log.dirs"));
        assert_eq!(variable("WEIR_A__B").as_deref(), Some("a_b"));
        assert_eq!(variable("WEIR_A___B").as_deref(), Some("a-b"));
        assert_eq!(variable("KAFKA_LOG_DIRS"), None);
        assert_eq!(variable("WEIR_LOG"), None);
    }

    #[test]
    fn the_later_source_wins() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("server.properties");
        std::fs::write(
            &file,
            "# comment\nlog.dirs=/a\nnode.id = 3\nnum.partitions: 4\nlisteners=A://:1,\\\n  B://:2\n",
        )
        .expect("written");
        let environment = [("WEIR_LOG_DIRS".to_owned(), "/b".to_owned())];
        let s =
            Settings::read(Some(&file), environment.into_iter(), &["node.id=4".to_owned()]).expect("read");
        assert_eq!(s.values["log.dirs"], "/b");
        assert_eq!(s.values["node.id"], "4");
        assert_eq!(s.values["num.partitions"], "4");
        assert_eq!(s.values["listeners"], "A://:1,B://:2");
    }

    #[test]
    fn a_container_reads_the_variables_of_kafkas_images_and_is_reachable() {
        let root = tempfile::tempdir().expect("a directory");
        let read = |variables: &[(&str, &str)]| {
            let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let settings = Settings::read_under(root.path(), None, variables, &[]).expect("read");
            let mut values = settings.values.clone();
            settings.fill_in(&mut values, &[("listeners", "PLAINTEXT://127.0.0.1:9092")]);
            (values, settings.notes)
        };
        let (container, kafkas) = (("WEIR_CONTAINER", "true"), ("KAFKA_NUM_PARTITIONS", "7"));
        let (image, _) = read(&[container, kafkas, ("KAFKA_HEAP_OPTS", "-Xmx1g")]);
        assert_eq!((image["num.partitions"].as_str(), image.len()), ("7", 4));
        assert!(image["listeners"].starts_with("PLAINTEXT://:9092,"), "{image:?}");
        assert_eq!(image["advertised.listeners"], "PLAINTEXT://localhost:9092");
        let (own, _) = read(&[container, ("KAFKA_LISTENERS", "A://:1"), ("WEIR_LISTENERS", "B://:2")]);
        assert_eq!(
            (own["listeners"].as_str(), own["advertised.listeners"].as_str()),
            ("B://:2", "B://localhost:2")
        );
        let listeners = ("KAFKA_LISTENERS", "A://0.0.0.0:1,B://b:2,CONTROLLER://:3");
        let (alone, notes) =
            read(&[container, listeners, ("KAFKA_CREATE_TOPICS", "t"), ("KAFKA_SERVICE_HOST", "h")]);
        assert_eq!(alone["advertised.listeners"], "A://localhost:1,B://b:2");
        assert_eq!(notes, ["KAFKA_CREATE_TOPICS is ignored: it is not a broker setting"]);
        for of_cluster in
            [("KAFKA_PROCESS_ROLES", "broker"), ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:3,2@b:3")]
        {
            assert_eq!(read(&[container, listeners, of_cluster]).0.get("advertised.listeners"), None);
        }
        let (elsewhere, unread) = read(&[kafkas]);
        assert_eq!(
            (elsewhere.len(), unread),
            (1, vec!["KAFKA_NUM_PARTITIONS is ignored: use the prefix WEIR_ instead".to_owned()])
        );
    }

    #[test]
    fn a_message_about_a_setting_names_its_source() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("server.properties");
        std::fs::write(&file, "node.id=1\n\u{a0}num.partitions=1\u{a0}000 \nlog.dirs=/a\n").expect("written");
        let environment = [("WEIR_BROKER_RACK".to_owned(), " r ".to_owned())];
        let s = Settings::read(Some(&file), environment.into_iter(), &["log.dirs=/b".to_owned()]);
        let s = s.expect("read");
        let message = s.with_place("Invalid value for configuration num.partitions: no number");
        assert!(
            message.contains("server.properties, line 2: Invalid") && message.contains("U+00A0"),
            "{message}"
        );
        assert_eq!(s.with_place("broker.rack=r is odd"), "WEIR_BROKER_RACK: broker.rack=r is odd");
        assert_eq!(s.with_place("log.dirs names none"), "log.dirs names none", "the command line is at hand");
        assert_eq!(s.values["broker.rack"], "r");
    }

    #[test]
    fn a_bad_line_is_named_by_file_and_number() {
        let dir = tempfile::tempdir().expect("a directory");
        for (text, number) in [("a=1\njust words\n", 2), ("a=1\n\n= value\n", 3), ("a=\\uZZZZ\n", 1)] {
            let file = dir.path().join("bad.properties");
            std::fs::write(&file, text).expect("written");
            let error =
                Settings::read(Some(&file), std::iter::empty(), &[]).expect_err("refused").to_string();
            assert!(error.contains(&format!("line {number}")), "{text:?}: {error}");
        }
        assert!(Settings::read(None, std::iter::empty(), &["novalue".to_owned()]).is_err());
        assert!(Settings::read(Some(&dir.path().join("absent")), std::iter::empty(), &[]).is_err());
    }
}
