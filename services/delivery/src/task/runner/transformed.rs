//! The step between reading and planning in a delivery with a transform: call the function, and store its results.
//!
//! **Invariant:** a plan names results that are already committed, so its repetition writes the same values.

use admin::deliveries::operations::transformed_topic;
use bytes::Bytes;

use super::Runner;
use crate::batch::Record;
use crate::destination::Failure;
use crate::function::transform::Verdict;
use crate::task::TaskError;
use crate::task::pending::Pending;
use crate::task::staging::{self, Staged, Staging};

const EXPIRED_RECORDS_MAX: usize = 10_000;

impl Runner {
    /// Writes several batches if the results exceed `batch.bytes`.
    pub(super) async fn write_transformed(&mut self, mut pending: Pending) -> Result<(), TaskError> {
        let of_topic = if self.input.is_matched { format!("{}/", self.input.topic) } else { String::new() };
        let staging = Staging {
            kafka: self.task.kafka.clone(),
            topic: transformed_topic(&self.task.definition.name).into(),
            key_prefix: format!("{}/{}/{of_topic}", self.input.group, self.lane),
        };
        if let Some(staged) = self.stored.header.staged.clone().filter(|_| !self.task.broken.transforms_again)
            && let Some(verdicts) = staging.read(&staged).await?
        {
            return self.write_verdicts(pending, verdicts, staged).await;
        }
        while !pending.records.is_empty() {
            let (verdicts, count) = self.transform(&pending.records).await?;
            let staged = Box::pin(self.stage(&staging, &verdicts)).await?;
            self.write_verdicts(pending.take_first(count), verdicts, staged).await?;
            pending.keep_open(&self.stored, &self.input);
        }
        Ok(())
    }

    async fn stage(&mut self, staging: &Staging, verdicts: &[u8]) -> Result<Staged, TaskError> {
        let session = self.session.clone().expect("the last commit has succeeded");
        let mut transaction = session.begin().await?;
        let result = staging.write(&mut transaction.producer, verdicts).await;
        transaction.end(result)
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
            let call = Box::pin(transform.apply_to_first(&self.task.kafka, &records[count..end]));
            let result = self.task.in_turn(call).await;
            match self.limit_retries(result, &records[count..end]) {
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

    /// Rejects the records if the function has been unreachable for too long.
    fn limit_retries(
        &mut self,
        result: Result<Vec<Verdict>, Failure>,
        records: &[Record],
    ) -> Result<Vec<Verdict>, Failure> {
        let Some(limit) = &mut self.transform_limit else { return result };
        let Err(failure) = &result else {
            limit.note_success();
            return result;
        };
        let id = ((records[0].partition as u128) << 64) | records[0].offset as u128;
        limit.expire(id, records, failure)?;
        let reason = format!("the transform was not reached within transform.retry.time: {failure}");
        // Each verdict has a copy of the reason. The other records get one more attempt.
        Ok(vec![Verdict::Failed(reason); records.len().min(EXPIRED_RECORDS_MAX)])
    }

    async fn write_verdicts(
        &mut self,
        mut pending: Pending,
        verdicts: Bytes,
        staged: Staged,
    ) -> Result<(), TaskError> {
        let mut verdicts = staging::decode(verdicts);
        pending.staged = Some(staged);
        pending.apply_verdicts(|record| {
            let found = verdicts.get_mut(&(record.partition, record.offset)).and_then(|all| all.pop_front());
            found.unwrap_or_else(|| Verdict::Failed("the result of the transform is missing".to_owned()))
        });
        self.write_batches(pending).await
    }
}
