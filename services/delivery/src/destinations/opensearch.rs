//! Writes documents to OpenSearch or Elasticsearch with the bulk API.
//!
//! **Invariant:** a repeated action is a version conflict, which counts as done. An appended document has an id made of
//! its topic id, partition and offset. A document with a key has an external version of at least `Plan::version`.

mod bulk;
mod documents;
mod forms;
mod positions;
mod preview;
mod round;
mod server;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use host::Host;

use self::documents::{Documents, Edit, Step, Target, check_index};
use self::forms::Forms;
use self::positions::Positions;
use self::round::{Round, Store};
use self::server::Server;
use super::endpoint::{self, Endpoint};
use super::keyed::{Mark, Versions};
use super::payload::batch_id;
use super::rejections::Rejections;
use super::requests::{self, Limits};
use crate::batch::{Batch, share_thread};
use crate::changes::{self, Mode};
use crate::destination::{Context, Destination, Failure, Forecast, Rejection};
use crate::options::{Choice, Flag, Options, SettingError, Table, Text, settings};

settings! { SETTINGS;
    INDEX: Text = Text, "index" = "!{topic}", Output,
        "The index, alias or data stream, such as `logs-!{field:app}-!{timestamp:yyyy.MM.dd}`.";
    MERGES: Choice<bool> = Choice(&[("replace", false), ("merge", true)]), "update" = "replace", Output,
        "With `merge`, an upsert keeps the stored fields that its record lacks.";
    HAS_KEY: Flag = Flag, "key.in.document", Output,
        "Adds the fields of the key to the document. The default is true only with `defaults=0.2`.";
    ROUTING_FIELD: Text = Text, "routing.field", Output, "The field of the value or the key that selects the shard.";
    TIMESTAMP_FIELD: Text = Text, "timestamp.field", Output,
        "Adds the record's time under this name if the field is missing, such as `@timestamp`.";
    PIPELINE: Text = Text, "pipeline", Output, "The ingest pipeline, instead of the default one of the index.";
    POSITIONS_INDEX: Text = Text, "positions.index" = "weir-positions", Output,
        "The hidden index in which `order.check` stores the last change of each key.";
    API_KEY: Text = Text, "secret.api.key", Credential, "An encoded API key of Elasticsearch.";
}

pub(crate) const TABLES: &[Table] = &[SETTINGS, requests::SETTINGS, changes::SETTINGS, endpoint::SETTINGS];

const RECORDS_DEFAULT: u64 = 2000;
/// Amazon's smaller instances accept 10 MiB.
const BYTES_DEFAULT: u64 = 8 << 20;

struct OpenSearch {
    host: Host,
    documents: Documents,
    store: Store,
    progress: Progress,
    /// A schema has had a union. Until then, no record needs the mapping of its index.
    has_unions: bool,
}

/// Lets the next attempt at a batch continue. It changes only between requests, so a write may be cancelled.
#[derive(Default)]
struct Progress {
    /// The id of the batch and the number of its records, which compaction may reduce.
    batch: Option<(u128, usize)>,
    /// The first record that is not decoded yet.
    next: usize,
    versions: Versions,
    /// For at most one request.
    steps: Vec<Step>,
    /// The most steps in a round.
    steps_max: usize,
    round: Round,
    rejections: Rejections,
    /// The last truncate of each index when the batch first wrote to it.
    truncates: BTreeMap<Target, Option<Mark>>,
}

pub fn open(
    url: &str,
    options: &mut Options,
    context: &Context,
) -> Result<Box<dyn Destination>, SettingError> {
    let mut endpoint = Endpoint::open(url, options, context)?;
    if let Some(key) = options.find(&API_KEY)? {
        endpoint.set_secret(hyper::header::AUTHORIZATION, "ApiKey ", &key, API_KEY.name)?;
    }
    let limits = Limits::new(RECORDS_DEFAULT, BYTES_DEFAULT, options)?;
    // An error may quote a document several times.
    endpoint.response_bytes_max = Some(BYTES_DEFAULT as usize + 3 * limits.bytes_max);
    let documents = Documents::new(url, options, context)?;
    let index = options.get(&POSITIONS_INDEX)?;
    check_index(POSITIONS_INDEX.name, &index)?;
    let mut positions = None;
    if documents.changes.mode() != Mode::Append && documents.changes.keeps_positions() {
        context
            .allowed
            .check_below(url, &[&index])
            .map_err(|why| SettingError::from(why).within(POSITIONS_INDEX.name))?;
        positions = Some(Positions { index });
    }
    let pipeline = options.find(&PIPELINE)?.map(|name| format!(r#","pipeline":{}"#, serde_json::json!(name)));
    let clock = context.host.clock().clone();
    let store = Store {
        server: Server { endpoint, clock, limits, has_index_from_field: documents.index.has_fields() },
        positions,
        has_routing: documents.routing.is_some(),
        pipeline: pipeline.unwrap_or_default(),
    };
    Ok(Box::new(OpenSearch {
        host: context.host.clone(),
        documents,
        store,
        progress: Progress::default(),
        has_unions: false,
    }))
}

impl OpenSearch {
    async fn write_batch(&mut self, batch: &Batch) -> Result<Vec<Rejection>, Failure> {
        let id = Some((batch_id(&batch.plan), batch.records.len()));
        if self.progress.batch != id {
            self.progress = Progress { batch: id, ..Progress::default() };
        }
        self.progress.steps_max = usize::MAX;
        let mut forms = Forms::default();
        loop {
            self.finish_round(batch).await?;
            self.decode(batch, &mut forms).await?;
            if self.progress.steps.is_empty() {
                break;
            }
            self.start_round(batch).await?;
        }
        self.store.repeat_truncates(&self.progress.truncates).await?;
        Ok(std::mem::take(&mut self.progress).rejections.finish())
    }

    async fn decode(&mut self, batch: &Batch, forms: &mut Forms) -> Result<(), Failure> {
        let limits = self.store.server.limits;
        let Progress { next, versions, steps, rejections, .. } = &mut self.progress;
        let size_of = |steps: &[Step]| steps.iter().map(|it| it.document.len()).sum::<usize>();
        let mut size = size_of(steps);
        steps.retain(|step| rejections.allows(step.record));
        while *next < batch.records.len() && rejections.allows(*next) {
            if !steps.is_empty() && (steps.len() >= limits.records_max || size >= limits.bytes_max) {
                break;
            }
            share_thread(*next).await;
            let mut edit = self.documents.edit(batch, *next);
            self.has_unions |= self.store.pipeline.is_empty() && edit.as_ref().is_ok_and(Edit::has_union);
            if let Some(edit) = edit.as_mut().ok().filter(|_| self.has_unions) {
                // The earlier documents may add to the mapping.
                if forms.lacks(edit) && steps.iter().any(|it| it.target.index == edit.index) {
                    break;
                }
                forms.apply(&self.store.server, edit).await?;
            }
            match edit.and_then(|edit| self.documents.steps(batch, edit, versions)) {
                Ok(new) => {
                    size += size_of(&new);
                    steps.extend(new);
                }
                Err(why) => rejections.add(batch, *next, why.0),
            }
            *next += 1;
        }
        steps.retain(|step| rejections.allows(step.record));
        Ok(())
    }

    async fn start_round(&mut self, batch: &Batch) -> Result<(), Failure> {
        let progress = &mut self.progress;
        let length = round::length(&progress.steps).min(progress.steps_max);
        if length == 0 {
            self.store.truncate(&progress.steps[0]).await?;
            progress.steps.remove(0);
            return Ok(());
        }
        let steps = &progress.steps[..length];
        let reads = steps.iter().filter_map(Step::source).count();
        match self.store.plan(steps, batch.stops_at_rejection).await {
            // The stored documents may be too large for one response.
            Err(Failure::Refused(_)) if reads > 1 => progress.steps_max = length / 2,
            result => {
                progress.round = result?;
                progress.steps.drain(..length);
            }
        }
        Ok(())
    }

    async fn finish_round(&mut self, batch: &Batch) -> Result<(), Failure> {
        let Progress { round, rejections, truncates, .. } = &mut self.progress;
        self.store.server.write(&mut round.actions).await?;
        for (index, why) in round.rejections.drain(..) {
            rejections.add(batch, index, why.0);
        }
        for action in round.actions.drain(..) {
            if let Some(reason) = action.rejection() {
                rejections.add(batch, action.record, reason.to_owned());
            }
        }
        for (index, mark) in std::mem::take(&mut round.truncates) {
            truncates.entry(index).or_insert(mark);
        }
        round.cleanups.retain(|action| rejections.allows(action.record));
        self.store.server.write_all(&mut round.cleanups).await
    }
}

impl Destination for OpenSearch {
    fn test(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            self.store.server.test().await?;
            let Some(positions) = &self.store.positions else { return Ok(()) };
            positions.test(&self.store.server).await
        })
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Vec<Rejection>, Failure>> {
        Box::pin(self.write_batch(batch))
    }

    fn preview<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Forecast, Failure>> {
        Box::pin(self.forecast(batch))
    }
}
