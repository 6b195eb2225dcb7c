//! Validates and applies the acknowledgements of a member.

use std::ops::Range;

use protocol::ErrorCode;
use protocol::Str;

use super::acquire::OFFSETS_IN_FLIGHT_MAX;
use super::{Cause, DeliverySettings, RecordState, SharePartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl AcknowledgeType {
    /// In the order of their codes.
    pub const ALL: [AcknowledgeType; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<i64>,
    pub kind: AcknowledgeType,
    /// The end of the request's batch. A batch with several types becomes several acknowledgements.
    pub batch_end: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    #[error("The member does not hold offset {0}. Its lock may have timed out.")]
    NotHeld(i64),
    #[error("Offset {0} has not been delivered.")]
    NotDelivered(i64),
    #[error("share.renew.acknowledge.enable is false for this group.")]
    RenewDisabled,
}

impl AcknowledgeError {
    pub fn code(&self) -> ErrorCode {
        match self {
            AcknowledgeError::NotHeld(_) | AcknowledgeError::RenewDisabled => ErrorCode::InvalidRecordState,
            AcknowledgeError::NotDelivered(_) => ErrorCode::InvalidRequest,
        }
    }
}

impl Acknowledgement {
    /// Converts the batches of a request: first offset, last offset, and one type for all offsets or one for each.
    /// Returns None if they are malformed or make more ranges than a member can hold.
    pub fn parse<'a>(
        batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
        may_renew: bool,
    ) -> Option<Vec<Acknowledgement>> {
        let mut parsed = Vec::new();
        let mut previous_last = -1;
        for (first, last, types) in batches {
            let batch_end = last.saturating_add(1);
            let has_all_types = types.len() == 1 || last.saturating_sub(first) == types.len() as i64 - 1;
            if first > last || first < previous_last || !has_all_types {
                return None;
            }
            let mut start = first;
            for run in types.chunk_by(|a, b| a == b) {
                let kind = *AcknowledgeType::ALL.get(usize::try_from(run[0]).ok()?)?;
                if (kind == AcknowledgeType::Renew && !may_renew)
                    || parsed.len() as i64 == OFFSETS_IN_FLIGHT_MAX
                {
                    return None;
                }
                let end = if types.len() == 1 { batch_end } else { start.saturating_add(run.len() as i64) };
                parsed.push(Acknowledgement { offsets: start..end, kind, batch_end });
                start = end;
            }
            previous_last = last;
        }
        Some(parsed)
    }
}

impl SharePartition {
    /// Applies all acknowledgements or none. As in Kafka, offsets below the start offset are ignored. So are skipped
    /// offsets, such as the markers between two acquired ranges.
    pub fn acknowledge(
        &mut self,
        member: &Str,
        acknowledgements: &[Acknowledgement],
        settings: &DeliverySettings,
        now_ms: i64,
    ) -> Result<(), AcknowledgeError> {
        self.check(member, acknowledgements, settings)?;
        let delivered = |each: &Acknowledgement| {
            let kind = each.kind;
            let parts = self.ranges.within(each.offsets.clone());
            parts.filter(|(_, delivery)| !delivery.is_skipped()).map(move |(part, _)| (part, kind))
        };
        for (offsets, kind) in acknowledgements.iter().flat_map(delivered).collect::<Vec<_>>() {
            match kind {
                AcknowledgeType::Gap => self.transition(offsets, |_| RecordState::Archived),
                AcknowledgeType::Accept => self.transition(offsets, |_| RecordState::Acknowledged),
                AcknowledgeType::Release => {
                    self.transition(offsets, |count| settings.released(count, now_ms))
                }
                AcknowledgeType::Reject => self.transition(offsets, |_| settings.discarded(Cause::Rejected)),
                AcknowledgeType::Renew => {
                    self.ranges.update(offsets, |delivery| delivery.state = settings.locked(member, now_ms));
                }
            }
        }
        Ok(())
    }

    fn check(
        &self,
        member: &Str,
        acknowledgements: &[Acknowledgement],
        settings: &DeliverySettings,
    ) -> Result<(), AcknowledgeError> {
        let (start, end) = (self.start_offset(), self.end_offset());
        let mut previous_end = i64::MIN;
        for Acknowledgement { offsets, kind, batch_end } in
            acknowledgements.iter().filter(|each| each.offsets.end > start)
        {
            if start == end || offsets.start < previous_end {
                return Err(AcknowledgeError::NotHeld(offsets.start));
            }
            if *batch_end > end {
                return Err(AcknowledgeError::NotDelivered(batch_end - 1));
            }
            let mut parts =
                self.ranges.within(offsets.clone()).filter(|(_, delivery)| !delivery.is_skipped());
            if let Some((part, _)) = parts.find(|(_, delivery)| !delivery.state.is_held_by(member)) {
                return Err(AcknowledgeError::NotHeld(part.start));
            }
            if *kind == AcknowledgeType::Renew && !settings.may_renew {
                return Err(AcknowledgeError::RenewDisabled);
            }
            previous_end = offsets.end;
        }
        Ok(())
    }
}
