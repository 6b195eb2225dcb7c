//! Writes files to an object store: one for each prefix of a batch, or several if records grow much when they are decoded.
//!
//! **Invariant:** the key of an object depends only on the plan and the records that it covers, and an existing object is
//! never replaced. A repeated batch therefore adds only what is missing.

mod compression;
mod file;
mod shared_columns;
mod store;

use std::collections::BTreeMap;
use std::sync::Arc;

use bucket::Bucket;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use host::Entropy;
use percent_encoding::percent_encode_byte;
use rows::{COLUMNS_MAX, Column, Declarations, Expression, Row, RowError, Value};

use super::payload::{self, Payload, batch_id, derived_id};
use super::template::{Escape, Template, time_ms};
use crate::allowed::AllowedDestinations;
use crate::batch::{Batch, Record, share_thread};
use crate::destination::{Context, Destination, Failure, Forecast, ForecastColumn, Rejection};
use crate::fitting;
use crate::options::{Choice, Options, SettingError, Table, Text, settings};
pub(crate) use file::HAS_FIXED_COLUMNS;
use file::{File, Format};
use shared_columns::SharedColumns;
pub use store::credentials;
pub(crate) use store::{STORE_SETTINGS, create, shared_bucket, test};

/// Starts the reason of a rejection with the rules of Firehose, so that the error output can give it another prefix.
pub(super) const NO_PREFIX: &str = "cannot build the prefix: ";
const UNUSABLE_KEY: &str =
    "has a control character, or a part that is empty, has only dots or starts with .weir-";
/// Hive, Spark, Trino and DuckDB read this as null.
const MISSING_VALUE: &str = "__HIVE_DEFAULT_PARTITION__";
/// Stores allow keys of 1,024 bytes, including the path of the URL and the file name.
const PREFIX_BYTES_MAX: usize = 512;
/// The limit of file systems for one part of a path.
const SEGMENT_BYTES_MAX: usize = 255;
/// Of the delivery's name in a file name.
const NAME_BYTES_MAX: usize = 64;
/// Includes the name of the delivery, the numbers, the id and the extension.
const FILE_NAME_BYTES_MAX: usize = 140;
const EXTENSION_BYTES_MAX: usize = 32;
/// A file may always reach this size, and otherwise that of its batch's values plus `RECORD_GROWTH_BYTES` for each.
const FILE_BYTES_MIN: usize = 16 << 20;
/// Enough for `metadata.field`.
const RECORD_GROWTH_BYTES: usize = 192;
const WRITES_MAX: usize = 16;
/// How often one write lets the shared columns grow, if other tasks change them too.
const GROWTHS_MAX: usize = 20;
/// No further file is encoded while this many bytes are being written.
const WRITING_BYTES_MAX: usize = 8 << 20;

settings! { SETTINGS;
    PREFIX: Text = Text, "prefix" = "!{timestamp:yyyy/MM/dd/HH}/", Output,
        "The [start of each object's key](../guides/delivery-objects.md#prefixes).";
    PREFIX_JQ: Text = Text, "prefix.jq", Output,
        "An expression whose object gives `!{field:NAME}` its values. It does not change the record.";
    HAS_FIREHOSE_RULES: Choice<bool> = Choice(&[("hive", false), ("firehose", true)]), "prefix.rules" = "hive", Output,
        "`firehose` [encodes no values](../guides/delivery-objects.md#prefixes), and rejects a record without one.";
    TIME_ZONE: Text = Text, "time.zone" = "UTC", Output,
        "The zone of the times in prefixes, such as `Europe/Paris`.";
    EXTENSION: Text = Text, "file.extension", Output, "Replaces the extension of the format.";
}
pub(crate) const TABLES: &[Table] =
    &[file::SETTINGS, SETTINGS, payload::SETTINGS, fitting::SETTINGS, STORE_SETTINGS];

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    context.allowed.check(url)?;
    let declarations = fitting::declarations(options)?;
    let format = Format::new(options)?;
    let shares_columns = matches!(format, Format::Parquet(..)) && options.has_new_defaults();
    let payload = Payload::new(format.is_raw(), options)?;
    let prefix = parse_prefix(&options.get(&PREFIX)?, options)?;
    context.allowed.check_below(url, &[prefix.fixed_directory()])?;
    let compile = |text: String| {
        Expression::compile_with_time(&text)
            .map(|it| it.printing_like_1_6(prefix.has_firehose_rules()))
            .map_err(|why| SettingError::invalid("prefix.jq", format!("is invalid: {why}")))
    };
    let prefix_fields = options.find(&PREFIX_JQ)?.map(compile).transpose()?;
    let extension = options.find(&EXTENSION)?.unwrap_or_else(|| format.extension());
    if extension.len() > EXTENSION_BYTES_MAX
        || !extension.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    {
        return Err(SettingError::invalid(
            "file.extension",
            format!("may have {EXTENSION_BYTES_MAX} letters, digits and -_."),
        ));
    }
    let bucket = shared_bucket(url, &credentials(options), context)?;
    let mut name = String::new();
    escape(&context.name, &mut name);
    name.truncate(NAME_BYTES_MAX);
    let allowed = Arc::clone(&context.allowed);
    let layout =
        Layout { url: url.to_owned(), allowed, name, prefix, prefix_fields, extension, format, payload };
    Ok(Box::new(Objects {
        bucket,
        entropy: context.host.entropy().clone(),
        layout,
        declarations: shares_columns.then_some(declarations),
        topic_directory: options.topic_directory.clone(),
        shared: None,
        progress: Progress::default(),
        last_key: None,
    }))
}

/// Takes the settings `time.zone` and `prefix.rules`.
pub(super) fn parse_prefix(text: &str, options: &mut Options) -> Result<Template, SettingError> {
    let escape = (!options.get(&HAS_FIREHOSE_RULES)?).then_some(escape as Escape);
    let mut template = Template::new(text.trim_start_matches('/'), escape)
        .map_err(|why| SettingError::Template("prefix", why))?;
    if let Some(name) = options.find(&TIME_ZONE)? {
        template.zone = jiff::tz::TimeZone::get(&name)
            .map_err(|_| SettingError::value("time.zone", name, "be a name such as Europe/Paris"))?;
    }
    let example = template.example() + "0";
    if template.has_firehose_rules() {
        if !is_usable(&example) {
            return Err(SettingError::invalid("prefix", UNUSABLE_KEY));
        }
    } else if !example.chars().all(|c| c.is_ascii_alphanumeric() || "-_.=/".contains(c))
        || example.split('/').any(|segment| segment.is_empty() || segment.starts_with('.'))
    {
        return Err(SettingError::invalid(
            "prefix",
            "may contain only letters, digits and -_.=/, and no part of it may be empty or start \
                    with a dot",
        ));
    }
    if is_too_long(&template.example()) {
        return Err(SettingError::invalid("prefix", "is too long for the key of an object"));
    }
    Ok(template)
}

/// Whether every store takes a key that starts so, and keeps it below the URL. Azure also divides keys at backslashes.
fn is_usable(prefix: &str) -> bool {
    let parts = || prefix.rsplit(['/', '\\']);
    !prefix.contains(char::is_control)
        && !parts().any(|part| part.starts_with(".weir-"))
        && !parts().skip(1).any(|directory| directory.bytes().all(|byte| byte == b'.'))
}

fn directory_of(prefix: &str) -> &str {
    prefix.rsplit_once('/').map_or("", |(directory, _)| directory)
}

fn is_too_long(prefix: &str) -> bool {
    let mut lengths = prefix.rsplit('/').map(str::len);
    prefix.len() > PREFIX_BYTES_MAX
        || lengths.next().is_some_and(|length| length + FILE_NAME_BYTES_MAX > SEGMENT_BYTES_MAX)
        || lengths.any(|length| length > SEGMENT_BYTES_MAX)
}

/// Percent-encodes as Hive does. Readers skip names that start with `_` or `.`, and Azure removes a dot at the end.
fn escape(value: &str, name: &mut String) {
    if value.is_empty() {
        name.push_str(MISSING_VALUE);
    }
    for (at, byte) in value.bytes().enumerate() {
        let is_plain = match byte {
            b'_' => at > 0,
            b'.' => at > 0 && at + 1 < value.len(),
            _ => byte == b'-' || byte.is_ascii_alphanumeric(),
        };
        if is_plain {
            name.push(byte.into());
        } else {
            name.push_str(percent_encode_byte(byte));
        }
    }
}

struct Objects {
    bucket: Bucket,
    entropy: Entropy,
    layout: Layout,
    /// Only if the files share their columns.
    declarations: Option<Declarations>,
    topic_directory: Option<String>,
    /// As this task last read or stored them.
    shared: Option<SharedColumns>,
    progress: Progress,
    last_key: Option<String>,
}

/// Decides the keys and the content of the objects.
struct Layout {
    url: String,
    allowed: Arc<AllowedDestinations>,
    name: String,
    prefix: Template,
    /// Computes the fields for the prefix from a row.
    prefix_fields: Option<Expression>,
    extension: String,
    format: Format,
    payload: Payload,
}

/// Lets a batch with thousands of objects finish although some writes fail in each attempt.
#[derive(Default)]
struct Progress {
    /// The id of the batch and the number of its records, which compaction may reduce.
    batch: (u128, usize),
    /// The number of records and the rejections of each finished file, by its first record.
    written: BTreeMap<usize, (usize, Vec<Rejection>)>,
}

enum Interruption {
    /// The shared columns must grow first.
    LacksColumns,
    Failed(Failure),
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Interruption {
        Interruption::Failed(failure)
    }
}

impl From<Interruption> for Failure {
    fn from(interruption: Interruption) -> Failure {
        match interruption {
            Interruption::LacksColumns => {
                Failure::Unavailable("the columns of the files keep changing".to_owned())
            }
            Interruption::Failed(failure) => failure,
        }
    }
}

/// Records with the same prefix.
struct Group {
    prefix: String,
    indexes: Vec<usize>,
    /// The prefix may have further records in the batch.
    is_divided: bool,
}

impl Group {
    /// Keeps the first `count` records, and returns the others.
    fn divide(&mut self, count: usize) -> Option<Group> {
        let indexes = Some(self.indexes.split_off(count)).filter(|rest| !rest.is_empty())?;
        self.is_divided = true;
        Some(Group { prefix: self.prefix.clone(), indexes, is_divided: true })
    }
}

fn file_bytes_max(batch: &Batch) -> usize {
    let sizes = batch.records.iter().map(|it| it.value.as_ref().map_or(0, Bytes::len) + RECORD_GROWTH_BYTES);
    sizes.sum::<usize>().max(FILE_BYTES_MIN)
}

impl Layout {
    /// Groups the records before `end`. The first prefix comes last.
    async fn group(&self, batch: &Batch, end: usize, rejections: &mut Vec<Rejection>) -> Vec<Group> {
        let mut groups = BTreeMap::<String, Vec<usize>>::new();
        let mut prefix = String::new();
        for (index, record) in batch.records[..end].iter().enumerate() {
            share_thread(index).await;
            match self.render_prefix(batch, record, &mut prefix) {
                Ok(false) => {}
                Ok(true) => match groups.get_mut(&prefix) {
                    Some(group) => group.push(index),
                    None => match self.allowed.check_below(&self.url, &[directory_of(&prefix)]) {
                        Ok(()) => drop(groups.insert(prefix.clone(), vec![index])),
                        Err(why) => rejections.push(Rejection { index, reason: why.to_string() }),
                    },
                },
                Err(why) if self.prefix.has_firehose_rules() => {
                    rejections.push(Rejection { index, reason: format!("{NO_PREFIX}{why}") })
                }
                Err(RowError(reason)) => rejections.push(Rejection { index, reason }),
            }
        }
        groups
            .into_iter()
            .rev()
            .map(|(prefix, indexes)| Group { prefix, indexes, is_divided: end < batch.records.len() })
            .collect()
    }

    /// Encodes the records before `end` as a write does, and keeps no file.
    async fn forecast(
        &self,
        batch: &Batch,
        end: usize,
        shared: Option<&SharedColumns>,
    ) -> Result<Forecast, Interruption> {
        let mut forecast = Forecast::default();
        let mut groups = self.group(batch, end, &mut forecast.rejections).await;
        let bytes_max = file_bytes_max(batch);
        while let Some(mut group) = groups.pop() {
            let file = self.format.encode(&self.payload, batch, &group.indexes, bytes_max, shared).await?;
            groups.extend(group.divide(file.records));
            if forecast.notes.is_empty() && !file.bytes.is_empty() {
                forecast.notes.push(format!("the first object would have the prefix {:?}", group.prefix));
            }
            for Column { name, kind, .. } in file.columns {
                let column = ForecastColumn { name, kind: kind.to_string(), is_changed: true };
                if forecast.columns.len() < COLUMNS_MAX && !forecast.columns.contains(&column) {
                    forecast.columns.push(column);
                }
            }
            forecast.rejections.extend(file.rejections);
        }
        forecast.rejections.sort_by_key(|rejection| rejection.index);
        Ok(forecast)
    }

    /// An object cannot be taken back, so the rejection must be known before the first write.
    async fn first_rejection(
        &self,
        batch: &Batch,
        shared: Option<&SharedColumns>,
    ) -> Result<Option<Rejection>, Interruption> {
        let mut first = None;
        let mut end = batch.records.len();
        // Without the later records, a Parquet file may have no column, and reject earlier ones.
        while let Some(rejection) = self.forecast(batch, end, shared).await?.rejections.into_iter().next() {
            end = batch.record_start(rejection.index);
            first = Some(rejection);
        }
        Ok(first)
    }

    /// False if the record is skipped.
    fn render_prefix(&self, batch: &Batch, record: &Record, prefix: &mut String) -> Result<bool, RowError> {
        let mut row = Row::new();
        if self.prefix.has_fields() || record.value.is_none() {
            let Some((decoded, _)) = self.payload.row(batch, record)? else { return Ok(false) };
            row = match self.prefix_fields.as_ref() {
                None => decoded,
                Some(expression) => {
                    match expression.run_at(Value::Struct(decoded), time_ms(&batch.plan, record))? {
                        Some(Value::Struct(fields)) => fields,
                        _ => return Err(RowError("prefix.jq has not returned an object".to_owned())),
                    }
                }
            };
        }
        self.prefix.render(&batch.plan, record, &row, prefix)?;
        if is_too_long(prefix) {
            return Err(RowError("the prefix of the record is too long for the key of an object".to_owned()));
        }
        if self.prefix.has_firehose_rules() && !is_usable(prefix) {
            return Err(RowError(format!("it {UNUSABLE_KEY}")));
        }
        Ok(true)
    }

    /// The id differs for each prefix, because a file system may take `A/` and `a/` for the same directory.
    fn key(&self, batch: &Batch, batch_id: u128, Group { prefix, indexes, is_divided }: &Group) -> String {
        let mut id = derived_id(batch_id, prefix.as_bytes());
        for index in [indexes[0], indexes[indexes.len() - 1]].into_iter().filter(|_| *is_divided) {
            let record = &batch.records[index];
            id = derived_id(
                id,
                format!("{}-{}{}", record.partition, record.offset, record.part_suffix()).as_bytes(),
            );
        }
        let plan = &batch.plan;
        let id = id as u64;
        format!("{prefix}{}-{}-{:010}-{id:016x}{}", self.name, plan.task, plan.number, self.extension)
    }
}

impl Objects {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        for _ in 0..GROWTHS_MAX {
            if self.declarations.is_none() || self.shared.is_some() {
                match self.write_files(batch).await {
                    Err(Interruption::LacksColumns) => {}
                    result => return Ok(result?),
                }
            }
            self.shared = None;
            let Some(mut shared) = self.grown_columns(batch).await? else { break };
            if shared.store(&self.bucket).await? {
                self.shared = Some(shared);
            }
        }
        Err(Interruption::LacksColumns.into())
    }

    /// The stored columns, and those that the batch adds. None if each file has columns of its own.
    async fn grown_columns(&mut self, batch: &Batch) -> Result<Option<SharedColumns>, Failure> {
        let Layout { name, format, payload, .. } = &self.layout;
        let (Some(declarations), Format::Parquet(_, fitting)) = (&self.declarations, format) else {
            return Ok(None);
        };
        let mut shared =
            SharedColumns::load(&self.bucket, name, self.topic_directory.as_deref(), batch, declarations)
                .await?;
        shared.grow(batch, payload, fitting).await;
        Ok(Some(shared))
    }

    async fn write_files(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Interruption> {
        if batch.stops_at_rejection
            && let Some(rejection) = self.layout.first_rejection(batch, self.shared.as_ref()).await?
        {
            let others = self.write_before(batch, batch.record_start(rejection.index)).await?;
            assert!(others.is_empty(), "the same records have had no rejection");
            return Ok(vec![rejection]);
        }
        self.write_before(batch, batch.records.len()).await
    }

    async fn write_before(&mut self, batch: &Batch, end: usize) -> Result<Vec<Rejection>, Interruption> {
        let Objects { bucket, layout, shared, progress, last_key, .. } = self;
        let shared = shared.as_ref();
        let bucket = &*bucket;
        let id = batch_id(&batch.plan);
        if progress.batch != (id, end) {
            *progress = Progress { batch: (id, end), written: BTreeMap::new() };
        }
        let mut rejections = Vec::new();
        let mut groups = layout.group(batch, end, &mut rejections).await;
        let bytes_max = file_bytes_max(batch);
        let mut writes = FuturesUnordered::new();
        let mut writing_bytes = 0;
        loop {
            if writes.len() < WRITES_MAX
                && writing_bytes < WRITING_BYTES_MAX
                && let Some(mut group) = groups.pop()
            {
                let first = group.indexes[0];
                if let Some((records, _)) = progress.written.get(&first) {
                    groups.extend(group.divide(*records));
                    continue;
                }
                let File { bytes, records, rejections, .. } =
                    layout.format.encode(&layout.payload, batch, &group.indexes, bytes_max, shared).await?;
                groups.extend(group.divide(records));
                let key = layout.key(batch, id, &group);
                let size = bytes.len();
                if size > 0 {
                    *last_key = Some(key.clone());
                }
                writing_bytes += size;
                writes.push(async move {
                    if size > 0 {
                        create(bucket, &key, bytes).await?;
                    }
                    Ok::<_, Failure>((first, size, (records, rejections)))
                });
                continue;
            }
            let Some(written) = writes.next().await else { break };
            let (first, size, file) = written?;
            writing_bytes -= size;
            progress.written.insert(first, file);
        }
        rejections
            .extend(std::mem::take(&mut progress.written).into_values().flat_map(|(_, rejected)| rejected));
        rejections.sort_by_key(|rejection| rejection.index);
        Ok(rejections)
    }
}

impl Destination for Objects {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(test(&self.bucket, &self.entropy))
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn written_place(&self) -> Option<String> {
        self.last_key.clone()
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(async {
            let shared = self.grown_columns(batch).await?;
            Ok(self.layout.forecast(batch, batch.records.len(), shared.as_ref()).await?)
        })
    }
}
