//! Fills the gaps in this replica for which another copy has records.

use std::ops::Range;
use std::time::Duration;

use protocol::stored_batches::{DAMAGED, REPAIRED};
use replica::partition::comparison::Mismatch;
use replica::partition::{CHECK_STEP_BYTES, PatchError};
use storage::{CheckPoint, Depth};

use super::{Comparison, Stop};

const REPAIR_WAIT: Duration = Duration::from_secs(120);

pub(super) fn finding(offsets: Range<i64>, state: &'static str, detail: String) -> Mismatch {
    Mismatch { offsets, state, object: String::new(), detail }
}

pub(super) fn overlap(one: &Range<i64>, other: &Range<i64>) -> bool {
    one.start < other.end && other.start < one.end
}

impl Comparison<'_> {
    /// Turns the gaps that hold these offsets into damage, and waits for its repair. Returns whether the log has changed.
    pub(super) async fn insert(&mut self, lacked: &[(Range<i64>, String)]) -> Result<bool, Stop> {
        let (mut gaps, mut segments) = (Vec::<(Range<i64>, &str)>::new(), Vec::new());
        for (offsets, source) in lacked {
            let mut offset = offsets.start;
            while offset < offsets.end {
                if let Some((gap, _)) = gaps.iter().find(|(gap, _)| gap.contains(&offset)) {
                    offset = gap.end;
                    continue;
                }
                let Some(gap) = self.partition.gap_at(offset).await? else { break };
                let (marked, segment) = (gap.offsets.clone(), gap.segment());
                match self.partition.mark_gap(gap).await {
                    Ok(true) => gaps.push((marked, source)),
                    Ok(false) => break,
                    Err(PatchError::Rewrite(error)) => {
                        let (topic, partition) = (&self.partition.topic, self.partition.id.partition);
                        logging::warn!( %topic, partition, offset, %error, "cannot insert missing records");
                        break;
                    }
                    Err(PatchError::Log(error)) => {
                        self.partition.operation_failed(&self.logs.log_dirs, &error);
                        return Err(error.into());
                    }
                }
                segments.push(segment);
            }
        }
        let is_left =
            |gap: &Range<i64>| self.partition.damage().iter().any(|left| overlap(&left.offsets, gap));
        // The first wait may end with a repair that began earlier.
        for _ in 0..2 {
            if gaps.iter().any(|(gap, _)| is_left(gap)) {
                self.partition.request_repair();
                self.partition.wait_for_repair(REPAIR_WAIT).await;
            }
        }
        for (gap, source) in &gaps {
            let state = if is_left(gap) { DAMAGED } else { REPAIRED };
            self.report.findings.retain(|known| known.offsets != *gap);
            self.report.findings.push(finding(
                gap.clone(),
                state,
                format!("found only by a comparison with {source}"),
            ));
        }
        segments.dedup();
        for segment in segments {
            self.check_segment(segment).await?;
        }
        Ok(!gaps.is_empty())
    }

    /// Reads a whole segment, which adds the inserted markers to its index of aborted transactions.
    async fn check_segment(&mut self, offsets: Range<i64>) -> Result<(), Stop> {
        let mut point = CheckPoint::at(offsets.start);
        while point.offset < offsets.end
            && let Some(step) = self.partition.check(point, CHECK_STEP_BYTES, Depth::Disk).await?
        {
            point = step.next;
            self.pause(step.bytes).await?;
        }
        Ok(())
    }
}
