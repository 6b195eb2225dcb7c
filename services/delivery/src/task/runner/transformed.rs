//! The step between reading and planning in a delivery with a transform: call the function, and store its results.
//!
//! **Invariant:** a plan names results that are already committed, so its repetition writes the same values.

use std::collections::BTreeMap;

use admin::deliveries::operations::transformed_topic;
use bytes::Bytes;

use super::Runner;
use crate::batch::Record;
use crate::function::transform::Verdict;
use crate::task::TaskError;
use crate::task::staging::{self, Staged, Staging};

/// What a batch needs besides its new records. The default is for a delivery without a transform.
#[derive(Default)]
pub(super) struct Transformed {
    pub(super) staged: Option<Staged>,
    /// For each record of the batch, the one in the topic. Dead letters have that, so that a resend transforms it.
    pub(super) originals: Vec<Record>,
    pub(super) failed: Vec<(Record, String)>,
    pub(super) dropped: usize,
}

/// Removes and returns the ends of a batch that stops between these two records.
fn split_ends(ends: &mut BTreeMap<i32, i64>, last: &Record, next: &Record) -> BTreeMap<i32, i64> {
    let later = ends.split_off(&next.partition);
    let mut first = std::mem::replace(ends, later);
    first.extend((last.partition == next.partition).then_some((next.partition, next.offset)));
    first
}

impl Runner {
    /// Writes several batches if the results exceed `batch.bytes`.
    pub(super) async fn write_transformed(
        &mut self,
        mut records: Vec<Record>,
        mut ends: BTreeMap<i32, i64>,
    ) -> Result<(), TaskError> {
        let staging = Staging {
            kafka: self.task.kafka.clone(),
            topic: transformed_topic(&self.task.definition.name).into(),
            key_prefix: format!("{}/{}/", self.input.group, self.task.index),
        };
        if let Some(staged) = self.stored.header.staged.clone().filter(|_| !self.task.broken.transforms_again)
            && let Some(verdicts) = staging.read(&staged).await?
        {
            return self.write_verdicts(records, ends, verdicts, staged).await;
        }
        while !records.is_empty() {
            let (verdicts, count) = self.transform(&records).await?;
            let rest = records.split_off(count);
            let own_ends = match rest.first() {
                Some(next) => split_ends(&mut ends, &records[count - 1], next),
                None => std::mem::take(&mut ends),
            };
            let ledger = self.ledger.as_mut().expect("the last commit has succeeded");
            let staged = staging.write(&mut ledger.producer, &verdicts).await?;
            self.write_verdicts(std::mem::replace(&mut records, rest), own_ends, verdicts, staged).await?;
        }
        Ok(())
    }

    /// Returns the encoded verdicts of the first records, and their number.
    async fn transform(&mut self, records: &[Record]) -> Result<(Bytes, usize), TaskError> {
        let (mut encoded, mut count) = (Vec::new(), 0);
        let place = |at: usize| (records[at].partition, records[at].offset);
        while count < records.len() {
            // A full batch still takes the rest of its last aggregate.
            let end = match encoded.len() < self.task.definition.batch_bytes {
                true => records.len(),
                false => {
                    (count..records.len()).find(|at| place(*at) != place(count - 1)).unwrap_or(records.len())
                }
            };
            if end == count {
                break;
            }
            let transform = self.task.transform.as_ref().expect("the caller has checked it");
            match transform.apply_to_first(&self.task.kafka, &records[count..end]).await {
                Ok(verdicts) => {
                    records[count..]
                        .iter()
                        .zip(&verdicts)
                        .for_each(|(record, it)| staging::encode(record, it, &mut encoded));
                    count += verdicts.len();
                }
                Err(failure) => self.wait_with_batch(failure).await?,
            }
        }
        Ok((encoded.into(), count))
    }

    async fn write_verdicts(
        &mut self,
        originals: Vec<Record>,
        ends: BTreeMap<i32, i64>,
        verdicts: Bytes,
        staged: Staged,
    ) -> Result<(), TaskError> {
        let (mut verdicts, mut records) = (staging::decode(verdicts), Vec::new());
        let mut transformed = Transformed { staged: Some(staged), ..Transformed::default() };
        for original in originals {
            let missing = || Verdict::Failed("the result of the transform is missing".to_owned());
            match verdicts
                .get_mut(&(original.partition, original.offset))
                .and_then(|all| all.pop_front())
                .unwrap_or_else(missing)
                .apply(&original)
            {
                Ok(Some(record)) => {
                    records.push(record);
                    transformed.originals.push(original);
                }
                Ok(None) => transformed.dropped += 1,
                Err(reason) => transformed.failed.push((original, reason.0)),
            }
        }
        Box::pin(self.write_batch(records, ends, transformed)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_parts_of_a_batch_cover_each_offset_once() {
        let at = |partition, offset| Record { partition, offset, ..Record::default() };
        let mut ends = [(0, 9), (1, 9), (2, 9), (3, 9)].into();
        assert_eq!(split_ends(&mut ends, &at(1, 2), &at(1, 4)), [(0, 9), (1, 4)].into());
        assert_eq!(split_ends(&mut ends, &at(1, 7), &at(3, 0)), [(1, 9), (2, 9)].into());
        assert_eq!(ends, [(3, 9)].into());
    }
}
