//! Draws the conclusions from a walk through the other replicas, and has the missing records inserted.
//!
//! Only replicas in the ISR are compared. The others may still have to truncate records, or lack the later records
//! that explain a compaction.
//!
//! In a compacted log, the newest record of a key is not always the right one: a replica that was offline for longer
//! than `delete.retention.ms` has never seen the tombstone. Its record would bring a deleted key back. So a record is
//! inserted only if a replica has it and every later offset, or if all other replicas have it and are at least two.

use std::ops::Range;

use protocol::stored_batches::{DIFFERENT, MISSING, REPAIRED};
use replica::partition::comparison::Mismatch;

use super::gaps::{finding, overlap};
use super::keys::{Lacked, LackedKeys};
use super::walk::{Other, Walk, add_offset};
use super::{Comparison, Stop, moves};

/// A comparison follows each repair, because the inserted records may show that others are missing.
const REPAIRS_MAX: usize = 3;
/// The search for later records reads at most twice the size of the log plus this, in case producers are faster.
const SEARCH_EXTRA_BYTES: u64 = 64 << 20;

/// What one walk has shown.
#[derive(Default)]
struct Outcome {
    /// Offsets whose records this replica must get, each with the name of a copy that has them.
    lacked: Vec<(Range<i64>, String)>,
    /// The right and the own offset of a record.
    moved: Option<(i64, i64)>,
    differences: Vec<Mismatch>,
    omissions: Vec<String>,
}

impl Outcome {
    fn omit(&mut self, broker: i32, why: &str) {
        self.omissions.push(format!("not compared with broker {broker}: {why}"));
    }

    /// Sorts the records that compaction does not explain. `witnesses` were compared completely.
    fn add_keys(&mut self, unexplained: &[Lacked], witnesses: &[&Other]) {
        let all = witnesses.iter().fold(0, |bits, other| bits | other.bit);
        for (at, other) in witnesses.iter().enumerate() {
            let (mut certain, mut doubtful) = (Vec::new(), Vec::new());
            let is_first_holder =
                |lacked: &&Lacked| witnesses.iter().position(|w| lacked.holders & w.bit != 0) == Some(at);
            for lacked in unexplained.iter().filter(is_first_holder) {
                let has_all_later = |other: &&Other| {
                    lacked.holders & other.bit != 0
                        && other.gapless.start <= lacked.offset
                        && other.gapless.end >= other.compared_to
                };
                let is_certain = lacked.is_tombstone
                    || witnesses.len() >= 2 && lacked.holders & all == all
                    || witnesses.iter().any(has_all_later);
                add_offset(if is_certain { &mut certain } else { &mut doubtful }, lacked.offset);
            }
            let broker = other.broker;
            self.lacked.extend(certain.into_iter().map(|offsets| (offsets, format!("broker {broker}"))));
            let detail = format!(
                "broker {broker} has records that this replica has lost, or that were deleted without it"
            );
            self.differences
                .extend(doubtful.into_iter().map(|offsets| finding(offsets, DIFFERENT, detail.clone())));
        }
    }
}

impl Comparison<'_> {
    pub(super) async fn compare_replicas(&mut self) -> Result<(), Stop> {
        let mut outcome = self.find_differences().await?;
        for _ in 0..REPAIRS_MAX {
            if !self.move_back(outcome.moved).await? && !self.insert(&outcome.lacked).await? {
                break;
            }
            outcome = self.find_differences().await?;
        }
        let Outcome { lacked, differences, omissions, .. } = outcome;
        let findings = &mut self.report.findings;
        for (offsets, source) in lacked {
            findings.retain(|known| known.state != REPAIRED || !overlap(&known.offsets, &offsets));
            if !findings
                .iter()
                .any(|known| known.offsets.start <= offsets.start && offsets.end <= known.offsets.end)
            {
                findings.push(finding(offsets, MISSING, format!("{source} has these records")));
            }
        }
        findings.extend(differences);
        self.report.omissions = omissions;
        Ok(())
    }

    /// Why the replica of a broker cannot be compared now.
    fn obstacle(&self, broker: i32) -> Option<&'static str> {
        let (image, id) = (self.logs.metadata.current(), self.partition.id);
        let is_in_sync = |broker| {
            image.topics.partition(id.topic_id, id.partition).is_some_and(|p| p.isr.contains(&broker))
        };
        if !is_in_sync(self.logs.config.node_id) {
            return Some("this replica is not in sync");
        }
        (!is_in_sync(broker)).then_some("its replica is not in sync")
    }

    async fn find_differences(&mut self) -> Result<Outcome, Stop> {
        let (image, id) = (self.logs.metadata.current(), self.partition.id);
        let assigned = image.topics.partition(id.topic_id, id.partition).map(|p| p.replicas.clone());
        drop(image);
        let (mut outcome, mut others) = (Outcome::default(), Vec::new());
        for broker in assigned.into_iter().flatten().filter(|broker| *broker != self.logs.config.node_id) {
            match (self.obstacle(broker), 1_u32.checked_shl(others.len() as u32)) {
                (Some(why), _) => outcome.omit(broker, why),
                (None, None) => outcome.omit(broker, "the partition has too many replicas"),
                (None, Some(bit)) => others.push(Other::new(broker, bit)),
            }
        }
        let (began, cleaned_to) = (self.logs.host.clock().now(), self.partition.checkpoint().cleaned_to);
        let Walk { mut others, keys } = self.walk(others).await?;
        let unexplained = match keys {
            Some(keys) => self.search(keys).await?,
            None => Some(Vec::new()),
        };
        others.retain(|other| {
            self.obstacle(other.broker).inspect(|why| outcome.omit(other.broker, why)).is_none()
        });
        // This replica may have removed a tombstone that lies after the compared offsets.
        let retention_ms =
            self.logs.settings(self.partition, &self.logs.metadata.current()).delete_retention_ms;
        let is_slow =
            (self.logs.host.clock().now() - began).as_millis() >= retention_ms.unsigned_abs().into();
        let cleaned_to =
            if is_slow { cleaned_to.max(self.partition.checkpoint().cleaned_to) } else { cleaned_to };
        outcome.moved = moves::agreed(&others.iter().map(|other| &other.moves).collect::<Vec<_>>());
        let mut witnesses = Vec::new();
        for other in &others {
            let is_in_doubt = |all: &Vec<Lacked>| all.iter().any(|lacked| lacked.holders & other.bit != 0);
            match &other.failure {
                Some(why) => outcome.omit(other.broker, why),
                None if unexplained.is_some() && !other.has_holes && other.compared_to >= cleaned_to => {
                    witnesses.push(other);
                }
                None if unexplained.as_ref().is_none_or(is_in_doubt) => {
                    outcome.omit(
                        other.broker,
                        "a compacted log is damaged, or has changed during the comparison",
                    );
                }
                None => {}
            }
            outcome.lacked.extend(
                other.lacked().iter().map(|offsets| (offsets.clone(), format!("broker {}", other.broker))),
            );
            for (offsets, what) in &other.conflicts {
                let detail = format!("broker {} has other {what}", other.broker);
                outcome.differences.push(finding(offsets.clone(), DIFFERENT, detail));
            }
        }
        // Retention may have deleted the records meanwhile.
        let start = self.partition.local_start().max(self.partition.offsets().log_start).0;
        let mut unexplained = unexplained.unwrap_or_default();
        unexplained.retain(|lacked| lacked.offset >= start);
        outcome.add_keys(&unexplained, &witnesses);
        outcome.lacked.retain(|(offsets, _)| offsets.end > start);
        outcome.lacked.iter_mut().for_each(|(offsets, _)| offsets.start = offsets.start.max(start));
        Ok(outcome)
    }

    /// Reads the own records, and returns the lacked ones that they do not explain. None if it cannot read them all.
    async fn search(&mut self, mut keys: LackedKeys) -> Result<Option<Vec<Lacked>>, Stop> {
        if keys.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let mut budget = self.partition.measure().log.size_bytes.saturating_mul(2) + SEARCH_EXTRA_BYTES;
        let (mut from, mut end) = (keys.first_relevant(), self.partition.offsets().last_stable.0);
        while !keys.is_empty() && from < end {
            let own = self.partition.summarize_records(from..end).await?;
            own.entries.iter().for_each(|record| keys.explain(record));
            if own.offsets.end <= from || own.read_bytes > budget || !self.partition.damage().is_empty() {
                return Ok(None);
            }
            (from, budget) = (own.offsets.end, budget - own.read_bytes);
            if from >= end {
                // A compaction that has run meanwhile may have removed a record in favour of a newer one.
                end = self.partition.cleanable_end().await?;
            }
            self.pause(own.read_bytes).await?;
        }
        Ok(Some(keys.unexplained()))
    }
}
