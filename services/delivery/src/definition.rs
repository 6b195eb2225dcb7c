//! The settings of a delivery. Those that the runner does not know belong to the destination.

mod policy;
mod topic_settings;

use std::collections::BTreeMap;
use std::time::Duration;

use admin::deliveries::operations::group_in;
use admin::position::Position;
use metadata::deliveries::{self, Selection, TASKS_MAX};
use protocol::InternalTopic;
use wire::client::{EARLIEST, LATEST};

pub(crate) use self::policy::Policy;
use self::topic_settings::TopicSettings;
use crate::changes::{Changes, MODE, Mode};
use crate::destinations::error_output::{BACKUP, RETRY_TIME};
use crate::options::{Flag, Number, Options, SettingError, Table, Text, has_effect_on_output, settings};
use crate::unpacking::{self, Unpacking};
use crate::{decoding, destinations, function};

settings! { SETTINGS;
    TOPIC: Text = Text, "topic", Output, "The topic to read.";
    TOPIC_PATTERN: Text = Text, "topic.pattern", Operation,
        "In place of `topic`: a regular expression for the whole name of \
         [several topics](../guides/deliveries.md#first-steps-with-many-topics).";
    TO: Text = Text, "to", Output, "The URL of the destination.";
    FROM: Text = Text, "from" = "latest", Operation,
        "Where a new or reset delivery starts: `earliest`, `latest`, a time, an offset, `last:10`, or \
         `group:NAME` for the offsets of a consumer group.";
    INTERVAL: Text = Text, "interval" = "60s", Operation, "How long a batch waits after its first record, from `1s` to `1h`.";
    BATCH_BYTES: Number = Number(1 << 10..=1 << 30), "batch.bytes" = "33554432", Operation,
        "The size at which a batch is written earlier.";
    TASKS: Number = Number(1..=TASKS_MAX as u64), "tasks" = "1", Output, "How many tasks share the partitions.";
    DEAD_LETTER_TOPIC: Text = Text, "dead.letter.topic", Operation,
        "The topic for rejected records, by default `NAME.dead-letters`. It is created if it is missing.";
    NOTES: Text = Text, "notes", Operation,
        "Any text for readers of the definition. The AWS listener lists the options that have no effect here.";
    PAUSED: Flag = Flag, "paused", Operation, "Set by `weir delivery pause`.";
    CREDENTIALS: Text = Text, "credentials", Operation, "The name of credentials that the operator has granted.";
}

pub(crate) const TABLES: &[Table] = &[
    SETTINGS,
    unpacking::SETTINGS,
    policy::SETTINGS,
    destinations::ROUTE_SETTINGS,
    destinations::error_output::SETTINGS,
];

const NOT_FOR_FUNCTIONS: [&str; 6] = ["interval", "jq", "kpl.unpack", "schemas", "split", "transform"];

/// Not `Debug`, because it contains secrets.
#[derive(Clone)]
pub struct Definition {
    pub name: String,
    /// Empty with a pattern.
    pub topic: String,
    pub selection: Selection,
    pub to: String,
    /// A time in milliseconds, `EARLIEST` or `LATEST`. Only a reset uses it.
    pub from: i64,
    /// The offsets of this group come before `from`.
    pub from_group: Option<String>,
    /// An offset or `last:COUNT`. With it, `from` is `EARLIEST`.
    pub from_offset: Option<Position>,
    pub interval: Duration,
    pub batch_bytes: usize,
    pub tasks: u32,
    pub decoding: decoding::Settings,
    /// For the topics that have settings of their own.
    pub(crate) by_topic: BTreeMap<String, TopicSettings>,
    pub(crate) policy: Policy,
    pub(crate) unpacking: Unpacking,
    pub dead_letter_topic: String,
    pub is_paused: bool,
    /// The settings of the destination.
    pub options: Options,
    /// The settings that decide what a batch becomes, without secrets.
    output_settings: BTreeMap<String, String>,
}

const TABLE_KINDS: [&str; 4] = ["iceberg", "postgres", "redshift", "clickhouse"];
/// They can have stored a part of a batch that has failed.
const KINDS_WITH_PIECES: [&str; 2] = ["postgres", "clickhouse"];

impl Definition {
    pub fn parse(name: &str, settings: &BTreeMap<String, String>) -> Result<Definition, SettingError> {
        deliveries::check_name(name).map_err(SettingError::Name)?;
        let mut options = Options::new(settings.clone());
        let dead_letter_topic = options.find(&DEAD_LETTER_TOPIC)?.unwrap_or(format!("{name}.dead-letters"));
        let selection = read_selection(name, &dead_letter_topic, &mut options)?;
        let to = options.get(&TO)?;
        let is_function = function::is_url(&to);
        if is_function {
            check_function(&options)?;
        }
        options.find(&NOTES)?;
        let from = options.get(&FROM)?;
        let mut output_settings = settings.clone();
        output_settings.retain(|name, _| has_effect_on_output(name));
        let is_selected =
            |topic: &str| !is_function && selection.topic().is_none() && selection.matches(topic);
        let definition = Definition {
            by_topic: topic_settings::take(&mut options, is_selected)?,
            name: name.to_owned(),
            topic: selection.topic().unwrap_or_default().to_owned(),
            selection,
            to,
            from: start_time(&from)?,
            from_group: group_in(&from).map(str::to_owned),
            from_offset: Position::by_offset(&from),
            interval: interval_of(&options.get(&INTERVAL)?)?,
            batch_bytes: options.get(&BATCH_BYTES)? as usize,
            tasks: options.get(&TASKS)? as u32,
            decoding: if is_function {
                decoding::Settings::raw()
            } else {
                decoding::Settings::new(&mut options)?
            },
            policy: if is_function { Policy::default() } else { Policy::new(&mut options)? },
            unpacking: Unpacking::new(&mut options)?,
            dead_letter_topic,
            is_paused: options.get(&PAUSED)?,
            options,
            output_settings,
        };
        if definition.unpacking.is_on() {
            definition.check_appends(definition.unpacking.setting(), &TABLE_KINDS)?;
        }
        if definition.options.contains(RETRY_TIME.name) {
            definition.check_appends(RETRY_TIME.name, &KINDS_WITH_PIECES)?;
        }
        if definition.options.contains(BACKUP.name) {
            definition.check_no_stops(BACKUP.name)?;
        }
        Ok(definition)
    }

    /// Tables and stopped partitions remember their progress, so no records may share an offset or be left out.
    fn check_appends(&self, setting: &str, excluded: &[&str]) -> Result<(), SettingError> {
        if excluded.iter().any(|kind| self.to.starts_with(kind)) || self.is_keyed() {
            let kinds = excluded.join(", ");
            return Err(SettingError::conflict(format!(
                "{setting} is not possible for tables ({kinds}) and upserts"
            )));
        }
        self.check_no_stops(setting)
    }

    fn check_no_stops(&self, setting: &str) -> Result<(), SettingError> {
        if self.policy.waits() {
            return Err(SettingError::conflict(format!(
                "{setting} is not possible with on.reject=stop or reject.retry.time"
            )));
        }
        Ok(())
    }

    /// The group of the offsets. The transactional id of a task adds a dot and its number.
    pub fn group(&self) -> String {
        deliveries::group_of(&self.name)
    }

    pub(crate) fn has_pattern(&self) -> bool {
        self.selection.topic().is_none()
    }

    /// Whether records replace and delete rows.
    pub(crate) fn is_keyed(&self) -> bool {
        is_keyed(&self.options)
    }

    /// None for appends. The destination reports invalid settings.
    pub(crate) fn keyed_changes(&self) -> Option<Changes> {
        Changes::new(&mut self.options.clone()).ok().filter(|changes| changes.mode() != Mode::Append)
    }

    /// The text for the digest of a plan.
    pub(crate) fn output_text(&self) -> String {
        serde_json::json!(self.output_settings).to_string()
    }

    /// The same with another value of `tasks`, or none. Stored digests include it, although it changes no batch.
    pub(crate) fn output_text_with(&self, tasks: Option<u32>) -> String {
        let mut settings = self.output_settings.clone();
        settings.remove(TASKS.name);
        settings.extend(tasks.map(|count| (TASKS.name.to_owned(), count.to_string())));
        serde_json::json!(settings).to_string()
    }
}

fn is_keyed(options: &Options) -> bool {
    !matches!(options.peek(&MODE), Ok(None | Some(Mode::Append)))
}

fn read_selection(
    name: &str,
    dead_letter_topic: &str,
    options: &mut Options,
) -> Result<Selection, SettingError> {
    let topic = options.find(&TOPIC)?.unwrap_or_default();
    let pattern = options.find(&TOPIC_PATTERN)?.unwrap_or_default();
    let selection = Selection::new(name, &topic, &pattern, dead_letter_topic)
        .map_err(|why| SettingError::Name(why.to_string()))?;
    metadata::topic_name::check(dead_letter_topic)
        .map_err(|why| SettingError::Name(why).within(DEAD_LETTER_TOPIC.name))?;
    if selection.matches(dead_letter_topic) || InternalTopic::of(dead_letter_topic).is_some() {
        return Err(SettingError::invalid(
            DEAD_LETTER_TOPIC.name,
            "must differ from topic, and from the cluster's own topics",
        ));
    }
    Ok(selection)
}

fn check_function(options: &Options) -> Result<(), SettingError> {
    if options.contains(decoding::REGISTRY_URL.name) && !options.contains("decode") {
        return Err(SettingError::conflict("schema.registry.url has no effect on a function without decode"));
    }
    match NOT_FOR_FUNCTIONS.into_iter().find(|name| options.contains(name)) {
        Some(name) => Err(SettingError::conflict(format!(
            "{name} has no effect on a function, which has the settings window, decode and filter"
        ))),
        None => Ok(()),
    }
}

fn start_time(from: &str) -> Result<i64, SettingError> {
    match from {
        "latest" => Ok(LATEST),
        "earliest" => Ok(EARLIEST),
        _ if group_in(from).is_some() || Position::by_offset(from).is_some() => Ok(EARLIEST),
        time => {
            let time_ms = admin::moment::time_ms(time).ok().filter(|ms| *ms >= 0);
            time_ms.ok_or_else(|| {
                SettingError::value(
                    FROM.name,
                    time,
                    "be earliest, latest, a time, an offset, last:10 or group:NAME",
                )
            })
        }
    }
}

/// Reads the setting `interval`. Empty gives the default.
pub(crate) fn interval_of(text: &str) -> Result<Duration, SettingError> {
    let ms = if text.is_empty() { Ok(60_000) } else { admin::moment::duration_ms(text) };
    let ms = ms.ok().filter(|ms| (1000..=3_600_000).contains(ms));
    Ok(Duration::from_millis(
        ms.ok_or(SettingError::value("interval", text, "have a unit and be from 1s to 1h"))?.unsigned_abs(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decoding::Framing;

    fn with(name: &str, value: &str) -> Result<Definition, SettingError> {
        let settings = [("topic", "t"), ("to", "s3://b"), (name, value)];
        Definition::parse("d", &settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into())
    }

    #[test]
    fn an_invalid_setting_is_named() {
        for (name, value) in [
            ("interval", "2h"),
            ("tasks", "0"),
            ("from", "x"),
            ("on.reject", "x"),
            ("skip", "t:0"),
            ("batch.bytes", "1"),
            ("dead.letter.topic", "t"),
            ("dead.letter.topic", "a/b"),
            ("dead.letter.topic", "__consumer_offsets"),
        ] {
            assert!(with(name, value).err().unwrap().to_string().starts_with(name));
        }
    }

    #[test]
    fn a_topic_of_a_pattern_can_have_its_own_key() {
        let parse = |name: &str| {
            let settings =
                [("topic.pattern", "a.*"), ("to", "postgres://db"), ("mode", "upsert"), (name, "id")];
            Definition::parse("d", &settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into())
        };
        let definition = parse("key.fields.a.b").unwrap();
        assert_eq!(definition.by_topic["a.b"].changes.as_ref().unwrap().key_fields(), ["id"]);
        assert!(definition.keyed_changes().unwrap().key_fields().is_empty());
        assert!(parse("key.fields.b").is_err() && parse("column.types.a").is_err());
    }

    #[test]
    fn the_defaults_are_those_that_the_dispatcher_assumes() {
        let definition = with("tasks", "1").unwrap();
        assert_eq!(definition.batch_bytes as u64, deliveries::BATCH_BYTES_DEFAULT);
        assert_eq!(definition.interval, interval_of("").unwrap());
    }

    #[test]
    fn only_settings_that_change_the_output_count_for_a_plan() {
        let of = |name, value| with(name, value).unwrap().output_settings;
        assert_eq!(of("secret.key", "x"), of("interval", "5s"));
        assert_eq!(of("aws.access.key.id", "x"), of("interval", "5s"));
        assert_eq!(of("catalog.client.id", "x"), of("interval", "5s"));
        assert_ne!(of("schema", "x"), of("interval", "5s"));
        assert_ne!(of("prefix", "x"), of("interval", "5s"));
    }

    #[test]
    fn the_schemas_of_keys_are_loaded_only_if_the_destination_reads_keys() {
        let of = |name, value| with(name, value).unwrap().decoding.framing;
        assert_eq!([of("format", "json"), of("mode", "append")], [Framing::Values; 2]);
        assert_eq!([of("metadata.field", "m"), of("mode", "upsert")], [Framing::KeysAndValues; 2]);
    }
}
