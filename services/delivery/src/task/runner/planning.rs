//! Decides which of the pending records form the next batch, and opens its plan.

use super::{LOG_TARGET, Runner};
use crate::batch::{Plan, Record, ends_without};
use crate::decoding::RecordDecoder;
use crate::task::TaskError;
use crate::task::arrangement::{Arrangement, Rules};
use crate::task::ledger::{Progress, digest};
use crate::task::pending::Pending;

/// Changes the digest of a plan whose partitions were merged, or whose records have become several rows. Release 0.2 does
/// neither, so its plans are repeated as they were, and it does not take such a batch for its own.
const REARRANGED: u64 = 1;

pub(super) struct Planned {
    pub(super) plan: Plan,
    /// With the open plan.
    pub(super) progress: Progress,
    pub(super) decoder: RecordDecoder,
    pub(super) arrangement: Arrangement,
    /// The records for later batches.
    pub(super) rest: Vec<Record>,
}

/// Of all that decides the result of a batch, besides its records.
fn digest_of(settings: &str, decoder: &RecordDecoder, pending: &Pending) -> u64 {
    let unusable: Vec<String> = decoder.unusable_ids().map(|id| id.to_string()).collect();
    digest((unusable.join(",") + settings).as_bytes())
        ^ pending.staged.as_ref().map_or(0, |staged| staged.digest)
}

impl Runner {
    /// Leaves only the records of the batch in `pending`.
    pub(super) async fn plan(&mut self, pending: &mut Pending) -> Result<Planned, TaskError> {
        let mut decoder = self.decoder(&pending.records).await?;
        let was_rearranged = self.find_open_plan(&decoder, pending);
        let may_rearrange = was_rearranged != Some(false);
        let rules = Rules {
            task: &self.task,
            topic: &self.tables.topic,
            decoder: &decoder,
            known_tables: &self.stored.header.tables,
            may_rearrange,
            stops_at_rejection: self.stops_at_rejection(pending),
            row_bytes_max: was_rearranged.is_none().then_some(self.task.definition.batch_bytes),
        };
        let arrangement = Arrangement::new(pending, &rules).await;
        let rest = pending.records.split_off(arrangement.count);
        if !rest.is_empty() {
            // A repetition knows only the schemas of the records in the plan.
            decoder = self.decoder(&pending.records).await?;
        }
        let mut progress = self.stored.clone();
        progress.set_ends(ends_without(pending.ends.clone(), &rest));
        progress.header.staged.clone_from(&pending.staged);
        progress.header.tables.clone_from(&arrangement.known_tables);
        progress.header.limit_overflowed();
        if progress.header.plan.is_some() && (was_rearranged.is_none() || progress.ends != self.stored.ends) {
            // The destination must not skip the batch, because it may have rejected some of its records.
            progress.change_id(&self.task.kafka);
            tracing::warn!(
                target: LOG_TARGET,
                delivery = self.task.definition.name,
                "settings or schemas of a batch changed; it may appear twice"
            );
            self.task.status.send_modify(|status| status.changed_batches += 1);
        }
        let is_merged = may_rearrange && self.task.definition.is_keyed() && progress.ends.len() > 1;
        let mark = if is_merged || arrangement.has_expanded() { REARRANGED } else { 0 };
        let digest = digest_of(&self.task.definition.output_text(), &decoder, pending) ^ mark;
        let plan = progress.open_plan(&self.task.kafka, &self.tables.topic, self.lane, digest);
        assert_covers(&plan, &pending.records);
        Ok(Planned { plan, progress, decoder, arrangement, rest })
    }

    async fn decoder(&mut self, records: &[Record]) -> Result<RecordDecoder, TaskError> {
        loop {
            match self.decoding.decoder(records).await {
                Ok(decoder) => return Ok(decoder),
                Err(failure) => self.wait_with_batch(failure).await?,
            }
        }
    }

    /// Whether the open plan was rearranged. None if there is none with the present settings and schemas.
    fn find_open_plan(&self, decoder: &RecordDecoder, pending: &Pending) -> Option<bool> {
        let (_, planned) = self.stored.header.plan?;
        let of = &self.task.definition;
        let settings = [
            of.output_text(),
            of.output_text_with(Some(self.stored.header.tasks)),
            of.output_text_with(None),
        ];
        settings.iter().find_map(|text| match planned ^ digest_of(text, decoder, pending) {
            0 => Some(false),
            REARRANGED => Some(true),
            _ => None,
        })
    }
}

fn assert_covers(plan: &Plan, records: &[Record]) {
    let mut open = plan.offsets.clone();
    for run in records.chunk_by(|a, b| a.partition == b.partition && a.offset <= b.offset) {
        let range = open.get_mut(&run[0].partition).expect("the plan has the partition of each record");
        let last = run[run.len() - 1].offset;
        assert!(range.start <= run[0].offset && last < range.end, "each partition ascends within its plan");
        range.start = last + 1;
    }
}
