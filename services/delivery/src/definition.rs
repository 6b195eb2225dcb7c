//! The settings of a delivery. Those that the runner does not know belong to the destination.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin::deliveries::operations::group_in;
use metadata::deliveries::{self, BATCH_BYTES_DEFAULT, TASKS_MAX};
use protocol::InternalTopic;
use rows::Expression;
use wire::client::{EARLIEST, LATEST};

use crate::decoding::Framing;
use crate::options::{Options, SettingError};

/// These settings, and those that start with one and a dot, do not change what a batch becomes. Correcting a credential
/// during an outage therefore repeats no record.
const WITHOUT_EFFECT_ON_OUTPUT: &str = "from interval batch.bytes paused dead.letter.topic secret credentials user aws azure \
    google iam ssl catalog.aws catalog.client catalog.oauth catalog.vended schema.registry request.timeout ack.timeout \
    maintenance snapshots transform";

const NOT_FOR_FUNCTIONS: [&str; 6] =
    ["interval", "jq", "kpl.unpack", "schemas", "schema.registry.url", "transform"];

/// Not `Debug`, because it contains secrets.
#[derive(Clone)]
pub struct Definition {
    pub name: String,
    pub topic: String,
    pub to: String,
    /// A time in milliseconds, `EARLIEST` or `LATEST`. Only a reset uses it.
    pub from: i64,
    /// The offsets of this group come before `from`.
    pub from_group: Option<String>,
    pub interval: Duration,
    pub batch_bytes: usize,
    pub tasks: u32,
    pub expression: Option<Arc<Expression>>,
    pub framing: Framing,
    pub(crate) unpacks_aggregates: bool,
    pub dead_letter_topic: String,
    pub is_paused: bool,
    /// The settings of the destination.
    pub options: Options,
    /// The settings that decide what a batch becomes, without secrets.
    pub(crate) output_settings: String,
}

impl Definition {
    pub fn parse(name: &str, settings: &BTreeMap<String, String>) -> Result<Definition, SettingError> {
        deliveries::check_name(name).map_err(SettingError::Name)?;
        let mut options = Options::new(settings.clone());
        let topic = options.required("topic")?;
        let dead_letter_topic = options.text("dead.letter.topic").unwrap_or(format!("{name}.dead-letters"));
        metadata::topic_name::check(&dead_letter_topic)
            .map_err(|why| SettingError::Name(why).within("dead.letter.topic"))?;
        if dead_letter_topic == topic || InternalTopic::of(&dead_letter_topic).is_some() {
            return Err(SettingError::invalid(
                "dead.letter.topic",
                "must differ from topic, and from the cluster's own topics",
            ));
        }
        let (to, from) = (options.required("to")?, options.text("from"));
        let is_function = crate::function::is_url(&to);
        if let Some(name) = NOT_FOR_FUNCTIONS.into_iter().find(|it| is_function && options.text(it).is_some())
        {
            return Err(SettingError::conflict(format!(
                "{name} has no effect on a function, which has the settings window and filter"
            )));
        }
        let from_group = from.as_deref().and_then(group_in).map(str::to_owned);
        let from = match from.as_deref() {
            _ if from_group.is_some() => EARLIEST,
            None | Some("latest") => LATEST,
            Some("earliest") => EARLIEST,
            Some(time) => admin::moment::time_ms(time).ok().filter(|ms| *ms >= 0).ok_or_else(|| {
                SettingError::value("from", time, "be earliest, latest, a time or group:NAME")
            })?,
        };
        let compile = |text: String| {
            Expression::compile(&text)
                .map_err(|error| SettingError::invalid("jq", format!("is invalid: {error}")))
        };
        // The id of a key that nothing reads must not cost a request, or count as a change of the batch.
        let all = if reads_keys(options.clone()) { Framing::KeysAndValues } else { Framing::Values };
        let framings = [("all", all), ("values", Framing::Values), ("none", Framing::None)];
        // Tables remember their progress and their rejections by offset, which the records of an aggregate share.
        let unpacks_aggregates = options.flag("kpl.unpack")?;
        let is_table =
            ["iceberg", "postgres", "redshift", "clickhouse"].iter().any(|kind| to.starts_with(kind));
        if unpacks_aggregates && (is_table || options.clone().choice("mode", &[("append", ())]).is_err()) {
            return Err(SettingError::conflict("kpl.unpack is not possible for tables and upserts"));
        }
        let mut output = settings.clone();
        output.retain(|name, _| has_effect_on_output(name));
        Ok(Definition {
            name: name.to_owned(),
            topic,
            to,
            from,
            from_group,
            interval: interval_of(&options.text("interval").unwrap_or_default())?,
            batch_bytes: options.number_in("batch.bytes", 1 << 10..=1 << 30)?.unwrap_or(BATCH_BYTES_DEFAULT)
                as usize,
            tasks: options.number_in("tasks", 1..=TASKS_MAX.into())?.unwrap_or(1) as u32,
            expression: options.text("jq").map(compile).transpose()?.map(Arc::new),
            framing: if is_function { Framing::None } else { options.choice("schemas", &framings)? },
            unpacks_aggregates,
            dead_letter_topic,
            is_paused: options.flag("paused")?,
            options,
            output_settings: serde_json::json!(output).to_string(),
        })
    }

    /// The group of the offsets. The transactional id of a task adds a dot and its number.
    pub fn group(&self) -> String {
        deliveries::group_of(&self.name)
    }
}

fn reads_keys(mut options: Options) -> bool {
    options.text("metadata.field").is_some() || options.choice("mode", &[("append", ())]).is_err()
}

fn has_effect_on_output(name: &str) -> bool {
    let mut rests = WITHOUT_EFFECT_ON_OUTPUT.split(' ').filter_map(|start| name.strip_prefix(start));
    !rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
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
            ("batch.bytes", "1"),
            ("dead.letter.topic", "t"),
            ("dead.letter.topic", "a/b"),
            ("dead.letter.topic", "__consumer_offsets"),
        ] {
            assert!(with(name, value).err().unwrap().to_string().starts_with(name));
        }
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
        let of = |name, value| with(name, value).unwrap().framing;
        assert_eq!([of("format", "json"), of("mode", "append")], [Framing::Values; 2]);
        assert_eq!([of("metadata.field", "m"), of("mode", "upsert")], [Framing::KeysAndValues; 2]);
    }
}
