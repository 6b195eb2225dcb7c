//! Translates a sink connector of Kafka Connect to the settings of a delivery.
//!
//! ```text
//! file -> Translation -> converters -> transforms -> Flow: topics, jq, key -> sinks -> Imported
//! ```
//!
//! **Invariant:** each setting of the connector is translated, or named in a finding. No result or error has a secret.

mod converters;
mod fields;
mod file;
mod flow;
mod imported;
mod sinks;
mod times;
mod topics;
mod transforms;
mod translation;
mod unwrap;

use protocol::text_file::TextFileError;

use self::file::Config;
use self::flow::Flow;
pub use self::imported::{Finding, Imported, Severity};
use self::topics::Topics;
use self::translation::Translation;

pub const FILE_BYTES_MAX: usize = 4 << 20;
const CLASS: &str = "connector.class";
const NAME: &str = "name";

/// What the user says in addition to the file.
#[derive(Clone, Copy, Debug, Default)]
pub struct Request<'a> {
    /// Selects one of several connectors, or names one that has no name.
    pub name: Option<&'a str>,
    /// Selects one of the connector's topics.
    pub topic: Option<&'a str>,
}

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("the file has more than {FILE_BYTES_MAX} bytes")]
    TooLarge,
    #[error(transparent)]
    Encoding(#[from] TextFileError),
    #[error("line {line} is not valid in a {format} file")]
    Syntax { line: usize, format: &'static str },
    #[error(
        "the file has no {CLASS} in JSON or properties; save the response to GET /connectors/NAME, or the \
         output of `kubectl get kafkaconnector NAME -o json`"
    )]
    NoConnector,
    #[error("select a connector with --name; the file has: {0}")]
    Selection(String),
    #[error(
        "the connector has more than {} settings, or one with more than {} bytes",
        file::SETTINGS_MAX,
        file::VALUE_BYTES_MAX
    )]
    LargeSettings,
    #[error(
        "{0} cannot be imported; Weir knows the sink connectors for S3, Iceberg, JDBC, Elasticsearch, \
         OpenSearch, ClickHouse and HTTP"
    )]
    Class(String),
    #[error("the connector must have either topics or topics.regex")]
    Topics,
    #[error("the connector does not read the topic {0}")]
    OtherTopic(String),
}

/// Does no I/O.
pub fn translate(file: &[u8], request: Request<'_>) -> Result<Imported, ImportError> {
    let mut work = Translation::new(select(file::connectors(file)?, request.name)?);
    let class = work.take(CLASS).unwrap_or_default();
    let sink = sinks::of(&class).ok_or_else(|| ImportError::Class(class.clone()))?;
    let name = work.take(NAME).or(request.name.map(str::to_owned));
    let mut flow = Flow::new(Topics::read(&mut work, request.topic)?);
    translate_position(&mut work, &class, name.as_deref());
    translate_errors(&mut work);
    converters::translate(&mut work, &mut flow);
    transforms::translate(&mut work, &mut flow);
    sink(&mut work, &mut flow);
    flow.finish(&mut work);
    if !sinks::is_compared(&class) {
        work.report(
            Severity::NotCompared,
            CLASS,
            "this connector was never run beside Weir; compare the output of both for your records",
        );
    }
    let label = [name.as_deref(), request.topic].map(Option::unwrap_or_default).join("-");
    Ok(work.finish(delivery_name(&label)))
}

fn select(mut connectors: Vec<Config>, name: Option<&str>) -> Result<Config, ImportError> {
    let names: Vec<&str> =
        connectors.iter().map(|it| it.get(NAME).map_or("(no name)", String::as_str)).collect();
    let ambiguous = ImportError::Selection(names.join(", "));
    match name {
        _ if connectors.is_empty() => return Err(ImportError::NoConnector),
        Some(name) if names.contains(&name) => {
            connectors.retain(|it| it.get(NAME).is_some_and(|own| own == name))
        }
        Some(_) => connectors.retain(|it| !it.contains_key(NAME)),
        None => {}
    }
    if connectors.len() > 1 {
        connectors.retain(|it| it.get(CLASS).is_some_and(|class| class.contains("Sink")));
    }
    connectors.pop().filter(|_| connectors.is_empty()).ok_or(ambiguous)
}

fn delivery_name(text: &str) -> String {
    let words: Vec<_> =
        text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|it| !it.is_empty()).collect();
    if words.is_empty() { "imported".to_owned() } else { words.join("-").chars().take(100).collect() }
}

fn translate_position(work: &mut Translation, class: &str, name: Option<&str>) {
    // Tabular's sink commits to a group of its own.
    let (setting, prefix) = match class.starts_with("io.tabular.") {
        true => ("iceberg.control.group-id", "cg-control-"),
        false => ("consumer.override.group.id", "connect-"),
    };
    match work.take(setting).or_else(|| Some(format!("{prefix}{}", name?))) {
        Some(group) => work.set("from", format!("group:{group}")),
        None => {
            work.unresolved(NAME, "is missing, so the connector's offsets are unknown; give it with --name")
        }
    }
    if work.take("consumer.override.bootstrap.servers").is_some() {
        work.differs(
            "consumer.override.bootstrap.servers",
            "a delivery reads only the topics of its own cluster",
        );
    }
    if work.word("consumer.override.isolation.level", "") == "read_uncommitted" {
        work.differs("consumer.override.isolation.level", "a delivery reads only committed records");
    }
    if work.word("tasks.max", "1") != "1" {
        work.differs(
            "tasks.max",
            "the delivery has one task; if it lags, raise tasks up to the number of partitions",
        );
    }
}

fn translate_errors(work: &mut Translation) {
    const TOPIC: &str = "errors.deadletterqueue.topic.name";
    let policy = work.choice("errors.tolerance", &[("none", "stop"), ("all", "dead-letter")]);
    work.set("on.reject", policy);
    if let Some(topic) = work.take(TOPIC) {
        work.set("dead.letter.topic", topic);
        work.differs(TOPIC, "dead letters have the headers weir.* instead of __connect.errors.*");
    }
}

/// The name of a Java class without its package.
fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or_default()
}
