//! The trial before a change, and the dry run: takes the first records along the path of a batch, up to the write.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::deliveries::{ColumnForecast, Outcome, Preview, TRIAL_TIME_MAX, TableForecast, Trial};
use futures_util::FutureExt;
use futures_util::future::join_all;
use protocol::CollectMap;
use rows::Value;
use wire::client::{EARLIEST, LATEST};

use super::arrangement::{Arrangement, Rules};
use super::ledger::{Input, Progress};
use super::pending::Pending;
use super::shared::Shared;
use super::source::{self, Source, offsets_of_topics};
use super::tables::{self, Part};
use super::topics::{self, Selected};
use super::{Task, TaskError, reset};
use crate::batch::{Batch, Decoded, Decoder, Record};
use crate::changes::{Change, Mode};
use crate::destination::{Destination, Failure, Forecast, ForecastColumn};
use crate::destinations::Fields;
use crate::function::Function;
use crate::function::transform::Verdict;

/// For the records of all topics, and again for their rows.
const BYTES_MAX: usize = 1 << 20;
const TOPICS_MAX: usize = 10;
const NOTES_MAX: usize = 50;
/// If only records name the tables, a test reads this many to find them.
const RECORDS_FOR_TEST: usize = 1000;
/// Enough to find a table that the test of the destination can use.
const TABLES_FOR_TEST: usize = 3;

/// The first records of a topic.
struct Sample {
    topic: String,
    /// That of a new delivery whose first batch has the records.
    progress: Progress,
    pending: Pending,
}

/// By partition, offset and part.
type Outcomes = BTreeMap<(i32, i64, Option<u32>), Outcome>;

struct DryRun {
    task: Arc<Shared>,
    /// With routes, it is that of the latest table.
    destination: Box<dyn Destination>,
    /// The topic and the fields of each known table of a delivery with routes.
    tables: Vec<(String, Fields)>,
    trial: Trial,
}

impl Task {
    /// Tests the destination, and shows what up to `count` records would become. It calls the transform, and changes
    /// nothing else. A delivery that `is_reset` starts at `from`, and any other at its offsets.
    pub async fn try_out(self, count: usize, is_reset: bool) -> Result<Trial, TaskError> {
        let clock = self.kafka.host.clock().clone();
        let deadline = clock.now() + TRIAL_TIME_MAX;
        let (task, destination) = Shared::new(self);
        let needs_records = count == 0 && task.splits_batches() && task.transform.is_none();
        let mut run = DryRun { task, destination, tables: Vec::new(), trial: Trial::default() };
        let read = Box::pin(run.read(if needs_records { RECORDS_FOR_TEST } else { count }, is_reset));
        let late = |_| TaskError::Unavailable("the topic cannot be read in time".to_owned());
        let samples = clock.timeout_at(deadline, read).await.map_err(late)??;
        match clock.timeout_at(deadline, Box::pin(run.try_all(samples, count))).await {
            Ok(result) => result?,
            Err(_) => {
                let seconds = TRIAL_TIME_MAX.as_secs();
                run.trial.destination_error =
                    Some(format!("the destination has not answered within {seconds} s"));
            }
        }
        Ok(run.trial)
    }
}

impl DryRun {
    fn note(&mut self, text: String) {
        if self.trial.notes.len() < NOTES_MAX && !self.trial.notes.contains(&text) {
            self.trial.notes.push(text);
        }
    }

    async fn select(&mut self) -> Result<BTreeMap<String, Selected>, TaskError> {
        let mut selected = topics::select(&self.task.kafka, &self.task.definition.selection).await?;
        for (name, _) in selected.extract_if(.., |_, topic| !topic.is_readable) {
            self.note(topics::unreadable(&name).to_string());
        }
        reset::check_topics(&self.task.definition, &selected)?;
        if self.task.definition.has_pattern() {
            self.note(format!(
                "topics that match topic.pattern and that the owner may read: {}",
                selected.len()
            ));
            if let Some(first) = selected.keys().find_map(|topic| tables::open(&self.task, topic, &[]).ok()) {
                self.destination = first;
            }
        }
        if !self.task.splits_batches() {
            self.tables = selected.keys().map(|topic| (topic.clone(), Fields::new())).collect();
        }
        Ok(selected)
    }

    /// If no record follows the start, it reads the earliest ones as examples.
    async fn read(&mut self, count: usize, is_reset: bool) -> Result<Vec<Sample>, TaskError> {
        let selected = self.select().await?;
        if count == 0 && !is_reset {
            return Ok(Vec::new());
        }
        let Shared { kafka, definition, .. } = &*self.task;
        let earliest = offsets_of_topics(kafka, &selected, EARLIEST).await?;
        let ends = offsets_of_topics(kafka, &selected, LATEST).await?;
        let mut starts = earliest.clone();
        if is_reset {
            starts = reset::starts(kafka, definition, &selected).await?;
            self.trial.skipped_records =
                starts.iter().map(|(topic, own)| distance(&earliest[topic], own)).sum();
        } else {
            reset::adopt_offsets(kafka, &definition.group(), &mut starts).await?;
        }
        if starts.iter().all(|(topic, own)| distance(own, &ends[topic]) == 0) {
            starts = earliest;
        }
        starts.retain(|topic, own| distance(own, &ends[topic]) > 0);
        let topics = starts.len().min(TOPICS_MAX).min(count);
        let mut samples = Vec::new();
        for (topic, starts) in starts.into_iter().take(topics) {
            let Selected { id, partitions, .. } = selected[&topic];
            let mut source = Source::new(kafka, &topic, id, source::options(0));
            source.assign_to_end(&starts).await?;
            let mut read = source.read_some(count / topics, BYTES_MAX / topics).await?;
            read.records = definition.unpacking.apply(read.records);
            read.records.truncate(count / topics);
            let new = Progress::new(kafka, &Input::records(definition, &topic), (id, partitions), 0);
            let progress = Progress { offsets: starts, ends: read.ends.clone(), ..new };
            samples.push(Sample { topic, progress, pending: Pending::new(read.records, read.ends) });
        }
        Ok(samples)
    }

    async fn try_all(&mut self, samples: Vec<Sample>, count: usize) -> Result<(), TaskError> {
        let shown_max = count / samples.len().max(1);
        let tables_max = if count == 0 { TABLES_FOR_TEST } else { usize::MAX };
        for mut sample in samples {
            let outcomes = match self.destination.function() {
                Some(function) => {
                    Box::pin(self.try_events(&function.for_topic(&sample.topic), &sample)).await?
                }
                None => Box::pin(self.try_sample(&mut sample, tables_max)).await?,
            };
            let topic = if self.task.definition.has_pattern() { sample.topic } else { String::new() };
            let mut shown = [0; 2];
            for ((partition, offset, _), outcome) in outcomes {
                // The rows of one record must not hide the rejections of later ones.
                let of_kind = &mut shown[usize::from(matches!(outcome, Outcome::DeadLetter(_)))];
                *of_kind += 1;
                self.trial.previews.extend((*of_kind <= shown_max).then(|| Preview {
                    topic: topic.clone(),
                    partition,
                    offset,
                    outcome,
                }));
            }
        }
        if let Err(failure) = self.test().await {
            self.trial.destination_error = Some(failure.to_string());
        }
        Ok(())
    }

    async fn test(&mut self) -> Result<(), Failure> {
        if let Some(transform) = &self.task.transform {
            transform.test().await?;
        }
        let of = &self.task.definition;
        if of.decoding.has_fixed_columns && !of.has_pattern() {
            let decoder = self.task.decoding(&of.topic).decoder(&[]).await?;
            decoder.declared_columns().map_err(|why| Failure::Refused(why.0))?;
        }
        self.destination.test().await?;
        self.check_declarations().await
    }

    /// A declaration applies to the tables of all topics, so the error names each one that cannot follow it.
    async fn check_declarations(&mut self) -> Result<(), Failure> {
        if self.task.routes.is_none() {
            return self.destination.check_declarations().await;
        }
        let task = &*self.task;
        let checks = self.tables.iter().filter_map(|(topic, fields)| {
            let mut destination = tables::open(task, topic, fields).ok()?;
            let check = async move { destination.check_declarations().await };
            Some(task.in_turn(Box::pin(check)).map(move |result| (task.table_name(topic, fields), result)))
        });
        let mut refusals = Vec::new();
        for (name, result) in join_all(checks.collect::<Vec<_>>()).await {
            match result {
                Err(Failure::Refused(why)) => refusals.push(format!("{name}: {why}")),
                result => result?,
            }
        }
        if refusals.is_empty() {
            return Ok(());
        }
        if task.definition.has_pattern() {
            refusals.push("column.types.TOPIC declares the types of only one topic".to_owned());
        }
        Err(Failure::Refused(refusals.join("; ")))
    }

    async fn try_events(&mut self, function: &Function, sample: &Sample) -> Result<Outcomes, TaskError> {
        let mut outcomes = Outcomes::new();
        for record in &sample.pending.records {
            function.filter_warning(record).into_iter().for_each(|text| self.note(text));
            outcomes.insert((record.partition, record.offset, None), function.preview(record).await?);
        }
        Ok(outcomes)
    }

    /// Only `tables_max` tables get a forecast.
    async fn try_sample(&mut self, sample: &mut Sample, tables_max: usize) -> Result<Outcomes, TaskError> {
        let task = Arc::clone(&self.task);
        let Sample { topic, progress, pending } = sample;
        let plan = progress.open_plan(&task.kafka, topic, 0, 0);
        let place = |it: &Record| (it.partition, it.offset, it.part());
        let mut outcomes: Outcomes =
            pending.records.iter().map(|it| (place(it), Outcome::Filtered)).collect_map();
        transform(&task, pending).await?;
        let decoder = task.decoding(topic).decoder(&pending.records).await?;
        let rules = Rules {
            task: &task,
            topic,
            decoder: &decoder,
            known_tables: &progress.header.tables,
            may_rearrange: true,
            stops_at_rejection: false,
            row_bytes_max: Some(BYTES_MAX),
        };
        let mut arrangement = Arrangement::new(pending, &rules).await;
        pending.records.drain(arrangement.count..).for_each(|record| drop(outcomes.remove(&place(&record))));
        let mut parts = arrangement.parts(pending, |_, records| Batch {
            is_sparse: task.splits_batches(),
            ..tables::batch(plan.clone(), progress, records, &decoder)
        });
        if task.splits_batches() {
            self.tables.extend(parts.iter().map(|part| (topic.clone(), part.fields.clone())));
        }
        parts.truncate(tables_max);
        for part in &mut parts {
            self.try_part(part).await;
            for row in &part.batch.records {
                outcomes.remove(&(row.partition, row.offset, None));
                outcomes.insert(place(row), self.outcome(&part.batch, row));
            }
            for rejection in part.rejections.iter().flatten() {
                outcomes.remove(&place(&part.batch.records[rejection.index]));
            }
        }
        for (index, rejected) in arrangement.finish(pending, parts) {
            outcomes.insert(place(&pending.records[index]), Outcome::DeadLetter(rejected.reason));
            if task.definition.policy.waits() {
                self.note("a partition waits at its first rejected record; see on.reject".to_owned());
            }
        }
        Ok(outcomes)
    }

    async fn try_part(&mut self, part: &mut Part) {
        let forecast = self.forecast(part).await.unwrap_or_else(|failure| {
            self.trial.destination_error.get_or_insert(failure.to_string());
            Forecast::default()
        });
        part.rejections = Some(forecast.rejections);
        forecast.notes.into_iter().for_each(|text| self.note(text));
        let counts = part.overflow_counts();
        let fields: Vec<_> = counts.iter().map(|(field, rows)| format!("{field:?} ({rows})")).collect();
        if !fields.is_empty() {
            self.note(format!(
                "these fields would have values in the overflow column: {}; declare them as json in column.types, or \
                 set nested.values=json if their objects and arrays vary",
                fields.join(", ")
            ));
        }
        if !forecast.columns.is_empty() {
            let Shared { routes, definition, .. } = &*self.task;
            let name = routes.as_ref().and_then(|it| it.label(&part.batch.plan.topic, &part.fields));
            let name = name
                .unwrap_or_else(|| definition.options.value("table").unwrap_or(&definition.to).to_owned());
            let column =
                |ForecastColumn { name, kind, is_changed }| ColumnForecast { name, kind, is_changed };
            self.trial
                .tables
                .push(TableForecast { name, columns: forecast.columns.into_iter().map(column).collect() });
        }
    }

    async fn forecast(&mut self, part: &Part) -> Result<Forecast, Failure> {
        if self.task.routes.is_none() {
            return self.destination.preview(&part.batch).await;
        }
        let mut destination = tables::open(&self.task, &part.batch.plan.topic, &part.fields)?;
        let forecast = destination.preview(&part.batch).await?;
        // A wrong name in a record must not fail the test.
        if forecast.rejections.len() < part.batch.records.len() {
            self.destination = destination;
        }
        Ok(forecast)
    }

    /// For a row that the destination has not rejected.
    fn outcome(&self, batch: &Batch, record: &Record) -> Outcome {
        let debezium =
            self.task.changes(&batch.plan.topic).filter(|changes| changes.mode() == Mode::Debezium);
        match (debezium.and_then(|it| it.change(&*batch.decoder, record).ok()), batch.decoder.value(record)) {
            (Some(Change::Upsert { row, .. }), _) | (None, Ok(Decoded::Row { row, .. })) => {
                Outcome::Row(Value::Struct(row).to_json())
            }
            (Some(Change::Skip), _) | (None, Ok(Decoded::Filtered)) => Outcome::Filtered,
            (Some(_), _) | (None, Ok(Decoded::Tombstone)) => Outcome::Tombstone,
            (None, Err(why)) if self.trial.destination_error.is_some() => Outcome::DeadLetter(why.0),
            // The destination takes the bytes as they are.
            (None, Err(_)) => Outcome::Row(
                Value::String(String::from_utf8_lossy(record.value.as_deref().unwrap_or_default())).to_json(),
            ),
        }
    }
}

/// The number of offsets between two positions in a topic.
fn distance(starts: &BTreeMap<i32, i64>, ends: &BTreeMap<i32, i64>) -> u64 {
    starts.iter().map(|(partition, start)| (ends[partition] - start).max(0).unsigned_abs()).sum()
}

async fn transform(task: &Shared, pending: &mut Pending) -> Result<(), Failure> {
    let Some(transform) = &task.transform else { return Ok(()) };
    let mut verdicts = Vec::new();
    while verdicts.len() < pending.records.len() {
        verdicts.extend(transform.apply_to_first(&task.kafka, &pending.records[verdicts.len()..]).await?);
    }
    let mut verdicts = verdicts.into_iter();
    pending.apply_verdicts(|_| verdicts.next().unwrap_or(Verdict::Unchanged));
    Ok(())
}
