//! Checks the segments that the manifest of a partition lists. Only the leader does that, and its rounds of tiered
//! storage replace a segment with a flaw. It also fills the gaps of its own log from the bucket.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::batch::batches;
use protocol::stored_batches::{DAMAGED, DIFFERENT, REPAIRED};
use replica::partition::Role;
use replica::partition::comparison::Mismatch;
use tiered::{Flaw, FlawKind, Manifest, RemoteError, RemoteLog, RemoteSegment};

use super::{Comparison, Purpose, Stop};
use crate::maintenance::scrub;

/// A comparison stops after this many segments with a flaw.
const FLAWS_MAX: usize = 256;
/// The wait for the next replacement: this long, and the time that a segment takes at the rate below.
pub(super) const REPLACE_WAIT: Duration = Duration::from_secs(5);
pub(super) const REPLACE_BYTES_PER_MS: u64 = 16 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn finding(flaw: &Flaw, is_repaired: bool) -> Mismatch {
    let (state, detail) = match flaw.kind {
        FlawKind::Records | FlawKind::Index => (DAMAGED, "the object in the bucket is damaged or missing"),
        FlawKind::Lacks => (DAMAGED, "the object in the bucket lacks these records"),
        FlawKind::Aborts => (DAMAGED, "the object in the bucket lists wrong aborted transactions"),
        FlawKind::Differs => (DIFFERENT, "the object in the bucket has other records"),
    };
    let state = if is_repaired { REPAIRED } else { state };
    Mismatch { offsets: flaw.span(), state, object: flaw.key.clone(), detail: detail.to_owned() }
}

/// The segments that the manifest lists now in place of an earlier one. That is the same one unless it was replaced.
fn successors(remote: &RemoteLog, earlier: &RemoteSegment) -> Vec<RemoteSegment> {
    let manifest = remote.manifest().unwrap_or_default();
    let listed = manifest.segments_from(earlier.base_offset).iter();
    listed.take_while(|segment| segment.base_offset < earlier.end_offset).cloned().collect()
}

impl Comparison<'_> {
    pub(super) async fn compare_bucket(&mut self) -> Result<(), Stop> {
        let Some(remote) = self.partition.remote().filter(|_| self.partition.is_tiered()).map(Arc::clone)
        else {
            return self.check_backup().await;
        };
        if self.partition.role() != Role::Leader {
            return if self.purpose == Purpose::Request { Err(Stop::NotLeader) } else { Ok(()) };
        }
        self.check_bundles(&remote).await?;
        let remote_only = self.partition.offsets().log_start.0..self.partition.local_start().0;
        let Some(manifest) = self.load_manifest(&remote, &remote_only).await? else {
            let detail = "the bucket has no manifest of the partition; restore its objects, or give up these offsets with \
                          `weir topic delete-records`".to_owned();
            let missing = Mismatch { offsets: remote_only, state: DAMAGED, object: String::new(), detail };
            self.report.findings.extend(Some(missing).filter(|missing| !missing.offsets.is_empty()));
            return Ok(());
        };
        if !self.was_compacted() {
            let end = self.partition.confirmed_end(Arc::clone(&manifest)).await?;
            let lacked = self.find_lacked(manifest.start()..end.0).await?;
            self.insert(&lacked).await?;
        }
        let mut flawed = Vec::new();
        for segment in self.select(manifest.segments_from(remote_only.start)) {
            flawed.extend(self.check_object(segment).await?.map(|flaw| (segment, flaw)));
            if flawed.len() == FLAWS_MAX {
                self.report
                    .omissions
                    .push(format!("the check of the bucket has stopped after {FLAWS_MAX} objects"));
                break;
            }
        }
        self.wait_for_replacements(&remote, &flawed).await?;
        for (segment, flaw) in flawed {
            // Without successors, retention has deleted the segment.
            let (now, known) = (successors(&remote, segment), self.report.findings.len());
            for successor in &now {
                let left = if successor == segment {
                    Some(flaw.clone())
                } else {
                    self.check_object(successor).await?
                };
                self.report.findings.extend(left.map(|left| finding(&left, false)));
            }
            if !now.is_empty() && self.report.findings.len() == known {
                self.report.findings.push(finding(&flaw, true));
            }
        }
        Ok(())
    }

    /// The leader's next round copies the records of a damaged bundle again.
    async fn check_bundles(&mut self, remote: &RemoteLog) -> Result<(), Stop> {
        let (logs, manifest) = (self.logs, remote.manifest().unwrap_or_default());
        let tail = remote.tail(&manifest);
        let (Some(last), Some(store)) = (tail.last, &logs.replicas.remote) else { return Ok(()) };
        self.pause(tail.size_bytes).await?;
        let Some(flaw) = remote.verify_pieces(&manifest).await? else { return Ok(()) };
        let deadline = logs.host.clock().now() + REPLACE_WAIT;
        while remote.saved_end() < last.end() && logs.host.clock().now() < deadline {
            self.partition.request_tiering();
            store.hasten_bundle();
            logs.host.clock().sleep(POLL_INTERVAL).await;
            self.pause(0).await?;
        }
        self.report.findings.push(finding(&flaw, remote.saved_end() >= last.end()));
        Ok(())
    }

    /// Lets the leader's next round rebuild a manifest that is damaged, missing or out of date.
    async fn load_manifest(
        &mut self,
        remote: &RemoteLog,
        remote_only: &Range<i64>,
    ) -> Result<Option<Arc<Manifest>>, Stop> {
        let needed_end = if remote_only.is_empty() { 0 } else { remote_only.end };
        let needed_end = needed_end.max(remote.manifest().map_or(0, |known| known.end()));
        let is_lost = |loaded: &Result<Option<(Arc<Manifest>, _)>, RemoteError>| match loaded {
            Ok(found) => found.as_ref().map_or(0, |(manifest, _)| manifest.end()) < needed_end,
            Err(error) => matches!(error, RemoteError::Damaged { .. }),
        };
        let mut loaded = remote.load().await;
        let clock = self.logs.host.clock();
        let deadline = clock.now() + REPLACE_WAIT;
        while is_lost(&loaded) && clock.now() < deadline {
            remote.suspect(RemoteLog::MANIFEST);
            clock.sleep(POLL_INTERVAL).await;
            self.pause(0).await?;
            loaded = remote.load().await;
            if let Ok(Some((manifest, _))) = &loaded
                && !is_lost(&loaded)
            {
                let detail = "the manifest in the bucket was damaged, missing or out of date".to_owned();
                let offsets = manifest.start()..manifest.end();
                self.report.findings.push(Mismatch {
                    offsets,
                    state: REPAIRED,
                    object: String::new(),
                    detail,
                });
            }
        }
        Ok(loaded?.map(|(manifest, _)| manifest))
    }

    /// The gaps of the local log among these offsets for which the bucket has every record.
    async fn find_lacked(
        &mut self,
        Range { start: mut from, end }: Range<i64>,
    ) -> Result<Vec<(Range<i64>, String)>, Stop> {
        let (mut lacked, mut next) = (Vec::new(), from);
        while from < end && lacked.len() < FLAWS_MAX {
            let own = self.partition.summarize_batches(from..end, self.step_bytes()).await?;
            self.pause(own.read_bytes).await?;
            if own.offsets.end <= from {
                break;
            }
            next = if own.offsets.start > from { own.offsets.start } else { next };
            from = own.offsets.end;
            for batch in
                own.entries.into_iter().map(|batch| batch.offsets).chain((from == end).then_some(end..end))
            {
                if next < batch.start && self.has_in_bucket(next..batch.start).await? {
                    lacked.push((next..batch.start, "the bucket".to_owned()));
                }
                next = batch.end;
            }
        }
        Ok(lacked)
    }

    async fn has_in_bucket(&mut self, Range { start: mut next, end }: Range<i64>) -> Result<bool, Stop> {
        while next < end {
            // The check of the objects reports why they cannot be read.
            let Ok(range) = self.partition.copy_from_bucket(next).await else { return Ok(false) };
            self.pause(range.batches.len() as u64).await?;
            let before = next;
            for header in batches(range.batches).map_while(Result::ok).map(|batch| batch.header) {
                if header.record_count > 0 && (header.base_offset.0..header.next_offset().0).contains(&next) {
                    next = header.next_offset().0;
                }
            }
            if next == before {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The segments to check. The bucket can be far larger than the disks, so the scrub takes those that it can still
    /// copy again, those with earlier findings, and its share of the others from a random one on.
    fn select<'m>(&self, all: &'m [RemoteSegment]) -> Vec<&'m RemoteSegment> {
        if self.purpose == Purpose::Request {
            return all.iter().collect();
        }
        let (local_start, open) =
            (self.partition.local_start().0, self.partition.compared(self.with, |known| known.open.clone()));
        let (mut selected, mut others): (Vec<_>, Vec<_>) = all.iter().partition(|segment| {
            let has_finding =
                |found: &Mismatch| (segment.base_offset..segment.end_offset).contains(&found.offsets.start);
            segment.end_offset > local_start || open.iter().any(has_finding)
        });
        let first = self.logs.host.entropy().u64() as usize % others.len().max(1);
        others.rotate_left(first);
        let mut budget = if others.is_empty() { 0 } else { scrub::bucket_share(self.logs, self.partition) };
        for segment in others {
            selected.push(segment);
            budget = budget.saturating_sub(segment.size_bytes);
            if budget == 0 {
                break;
            }
        }
        selected
    }

    async fn check_object(&mut self, segment: &RemoteSegment) -> Result<Option<Flaw>, Stop> {
        let flaw = match Box::pin(self.partition.check_in_bucket(segment)).await {
            Err(_) if !self.partition.damage().is_empty() => {
                let omission =
                    "not compared with all objects in the bucket: this replica is damaged".to_owned();
                if !self.report.omissions.contains(&omission) {
                    self.report.omissions.push(omission);
                }
                None
            }
            flaw => flaw?,
        };
        self.pause(segment.size_bytes).await?;
        Ok(flaw)
    }

    /// Waits as long as the leader's rounds replace one segment after the other.
    async fn wait_for_replacements(
        &mut self,
        remote: &RemoteLog,
        flawed: &[(&RemoteSegment, Flaw)],
    ) -> Result<(), Stop> {
        let replaceable = flawed.iter().filter(|(_, flaw)| flaw.kind != FlawKind::Differs);
        let mut waiting: Vec<&RemoteSegment> = replaceable.map(|(segment, _)| *segment).collect();
        let largest = waiting.iter().map(|segment| segment.size_bytes).max().unwrap_or(0);
        let (clock, limit) =
            (self.logs.host.clock(), REPLACE_WAIT + Duration::from_millis(largest / REPLACE_BYTES_PER_MS));
        let mut deadline = clock.now() + limit;
        while !waiting.is_empty() && clock.now() < deadline {
            clock.sleep(POLL_INTERVAL).await;
            self.pause(0).await?;
            let before = waiting.len();
            waiting.retain(|segment| successors(remote, segment).contains(segment));
            if waiting.len() < before {
                deadline = clock.now() + limit;
            }
        }
        Ok(())
    }
}
