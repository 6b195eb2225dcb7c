//! The destination of a delivery with several topics or tables. It opens an ordinary destination for each.

mod name;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use metadata::deliveries::TO;
use protocol::Uuid;
use rows::{Row, RowError};

use self::name::{Field, Name, Style};
use super::payload::derived_id;
use crate::batch::{Batch, Plan};
use crate::definition::Definition;
use crate::destination::{Context, Destination, Failure, Rejection};
use crate::options::{Number, SettingError, settings};

settings! { SETTINGS;
    TABLES_MAX: Number = Number(0..=400), "tables.max" = "300", Output,
        "How many [tables or indexes a field may name](destinations.md#tables-from-a-field), for each topic \
         and task. 0 permits any number.";
}

/// The values of the fields that name a table.
pub(crate) type Fields = Vec<String>;

pub struct Routes {
    /// Without `tables.max`.
    definition: Definition,
    context: Context,
    names: Vec<Name>,
    fields: Vec<Field>,
    /// 0 is no limit.
    pub(crate) tables_max: usize,
}

impl Routes {
    /// None for one topic and one table.
    pub(super) fn new(of: &Definition, context: &Context) -> Result<Option<Routes>, SettingError> {
        let groups = of.selection.groups();
        let options = &of.options;
        let mut names = Vec::new();
        let mut fields = Vec::new();
        if of.to.starts_with("iceberg+") && !of.to.starts_with("iceberg+http") {
            names.push(Name::parse(TO, &of.to, None, groups, &mut fields)?);
        }
        for setting in ["database", "schema", "table", "index", "prefix"] {
            let Some(text) = options.value(setting) else { continue };
            let is_search_index = setting == "index" && !of.to.starts_with("splunk+");
            let inner = (is_search_index || setting == "prefix")
                .then_some(Style { keeps_dots: true, is_lower: is_search_index });
            let is_limited = inner.is_none()
                || is_search_index && (options.has_new_defaults() || options.contains(TABLES_MAX.name));
            let mut unlimited = Vec::new();
            names.push(Name::parse(
                setting,
                text,
                inner,
                groups,
                if is_limited { &mut fields } else { &mut unlimited },
            )?);
        }
        names.retain(|name| !name.is_constant());
        if fields.is_empty() && options.contains(TABLES_MAX.name) {
            return Err(SettingError::conflict("tables.max needs a table or an index with !{field:NAME}"));
        }
        if !of.has_pattern() && names.is_empty() && fields.is_empty() {
            return Ok(None);
        }
        // The other tables get the records after a rejected one again, which only upserts tolerate.
        if names.iter().any(Name::has_fields) && of.policy.waits() && !of.is_keyed() {
            return Err(SettingError::conflict(
                "appends to tables that a field names cannot have on.reject=stop or reject.retry.time",
            ));
        }
        check_shared_columns(of)?;
        let mut definition = of.clone();
        let tables_max = definition.options.get(&TABLES_MAX)? as usize;
        Ok(Some(Routes { definition, context: context.clone(), names, fields, tables_max }))
    }

    pub(super) fn into_destination(self) -> Result<Box<dyn Destination>, SettingError> {
        let example = self.open(&self.definition.topic, &[])?;
        Ok(Box::new(Routed { example, routes: Arc::new(self) }))
    }

    /// It does no I/O.
    pub(crate) fn open(&self, topic: &str, fields: &[String]) -> Result<Box<dyn Destination>, SettingError> {
        let mut to = self.definition.to.clone();
        let mut options = self.definition.options.clone();
        if let Some(own) = self.definition.by_topic.get(topic) {
            own.values.iter().for_each(|(name, value)| options.set(name, value));
        }
        options.topic_directory =
            self.definition.has_pattern().then(|| topic_directory(&self.definition, topic));
        for name in &self.names {
            let text = name.render(&self.definition.selection, topic, fields)?;
            if topic.is_empty() || name.has_fields() && fields.is_empty() {
                options.mark_as_example(name.setting);
            }
            match name.setting {
                TO => to = text,
                setting => options.set(setting, text),
            }
        }
        super::open_one(&to, options, &self.context)
    }

    /// The name of a table for users. None if all topics have the same.
    pub(crate) fn label(&self, topic: &str, fields: &[String]) -> Option<String> {
        let names =
            self.names.iter().filter_map(|name| name.render(&self.definition.selection, topic, fields).ok());
        names.reduce(|outer, inner| format!("{outer}.{inner}"))
    }

    pub(crate) fn reads_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    /// Whether the fields select the destination. Otherwise they only count towards `tables.max`.
    pub(crate) fn splits_batches(&self) -> bool {
        self.names.iter().any(Name::has_fields)
    }

    pub(crate) fn fields_of(&self, row: &Row<'_>) -> Result<Fields, RowError> {
        match self.splits_batches() {
            true => self.fields.iter().map(|field| field.name_in(row)).collect(),
            false => Ok(self.fields.iter().map(|field| field.text_in(row)).collect()),
        }
    }

    /// Gives each topic and table its own delivery id, under which the destination stores its progress.
    pub(crate) fn plan_for(&self, plan: &Plan, fields: &[String]) -> Plan {
        if !self.definition.has_pattern() && fields.is_empty() {
            return plan.clone();
        }
        let route = format!("{}/{}", plan.topic, fields.join("/"));
        Plan { delivery_id: Uuid(derived_id(plan.delivery_id.0, route.as_bytes())), ..plan.clone() }
    }
}

/// See `Options::topic_directory`. Other changes of the prefix keep the columns of Parquet files.
fn topic_directory(of: &Definition, topic: &str) -> String {
    let prefix = of.options.value("prefix").unwrap_or_default();
    let directories = prefix.rsplit_once('/').map_or("", |(directories, _)| directories);
    let parts = directories.split("!{topic").skip(1).map(|after| {
        let group = after.strip_prefix(':').and_then(|it| it.split(['|', '}']).next()?.parse().ok());
        of.selection.group(topic, group.unwrap_or(0)).unwrap_or_default()
    });
    parts.collect::<Vec<_>>().join("/")
}

/// One query reads the Parquet files of a directory, so a field must have one type in them.
fn check_shared_columns(of: &Definition) -> Result<(), SettingError> {
    let is_parquet = of.options.value("format").is_some_and(|it| it.trim().eq_ignore_ascii_case("parquet"));
    if is_parquet && of.by_topic.keys().any(|topic| topic_directory(of, topic).is_empty()) {
        return Err(SettingError::conflict(
            "the Parquet files of these topics share their columns: use column.types without a topic, or prefix=!{topic}/",
        ));
    }
    Ok(())
}

struct Routed {
    /// For the test of a delivery whose tables are not known yet.
    example: Box<dyn Destination>,
    routes: Arc<Routes>,
}

impl Destination for Routed {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        self.example.test()
    }

    fn write<'a>(&'a mut self, _: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        unreachable!("the runner writes through the routes")
    }

    fn routes(&self) -> Option<Arc<Routes>> {
        Some(Arc::clone(&self.routes))
    }
}
